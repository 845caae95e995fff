//! The change feed on the embedded store: what it costs writers, how fast a reader catches up, the delay of a change, and the
//! time for a page in a small and a large bucket.
//!
//! `cargo bench --bench changes [rates] [delay] [pages]`. `KEYS` is the size of the large bucket.

#[path = "../tests/support/mod.rs"]
mod support;
#[path = "../tests/support/v1.rs"]
#[allow(dead_code, reason = "this bench uses its part")]
mod v1;

use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use self::support::Server;
use self::v1::Client;

const ROUNDS: usize = 7;
const LOADED: &str = "/v1/types/maps/buckets/b";

fn with_feeds() -> Server {
    let server = Server::start();
    server.printed(&["bucket-type", "update", "maps", r#"{"props":{"changes_retention_ms":3600000}}"#]);
    server
}

/// Updates maps, and returns the figures of `ombak bench`.
fn load(server: &Server, seconds: &str) -> Json {
    let bench =
        ["bench", "map", "--bucket", "b", "--connections", "64", "--keys", "10000", "--seconds", seconds, "--json"];
    serde_json::from_str(&server.printed(&bench)).unwrap()
}

fn now(client: &mut Client, bucket: &str) -> String {
    client.get(&format!("{bucket}/changes?since=now"))["next"].as_str().unwrap().to_owned()
}

fn quantile(mut figures: Vec<f64>, share: f64) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures[(figures.len() as f64 * share) as usize]
}

fn rates() {
    let (off, on) = (Server::start(), with_feeds());
    let round = |_| {
        let client = &mut Client::of(&on);
        let mut token = Some(now(client, LOADED));
        let [off, on] = [&off, &on].map(|server| load(server, "4"));
        let began = Instant::now();
        while let Some(since) = token {
            let (status, page) = client.text("GET", &format!("{LOADED}/changes?limit=1000&since={since}"), "");
            assert_eq!(status, 200);
            token = page.ends_with("true}\n").then(|| page.rsplit('"').nth(3).unwrap().to_owned());
        }
        let read = on["requests_with_warm_up"].as_f64().unwrap() / began.elapsed().as_secs_f64();
        let [off, on] = [off, on].map(|figures| figures["requests_per_second"].as_f64().unwrap());
        println!("a second: {off:.0} updates without the feed, {on:.0} with it, {read:.0} entries read");
        (on / off, read / on)
    };
    let (written, read) = (0..ROUNDS).map(round).unzip();
    println!(
        "with the feed, updates run at {:.2}; a reader catches up at {:.1} times their rate",
        quantile(written, 0.5),
        quantile(read, 0.5)
    );
}

/// The time from the sending of an update to its event.
fn delay() {
    let server = &with_feeds();
    let (client, mut lines) =
        (&mut Client::of(server), Client::of(server).events(&format!("{LOADED}/changes?prefix=probe"), ""));
    let mut measure = |when: &str| {
        let probe = |_| {
            thread::sleep(Duration::from_millis(fastrand::u64(..10)));
            let began = Instant::now();
            client.write("POST", &format!("{LOADED}/keys/probe"), json!({ "update": { "n_counter": 1 } }));
            lines.find(|line| line.starts_with("data: ")).unwrap();
            1000.0 * began.elapsed().as_secs_f64()
        };
        let times: Vec<_> = (0..1000).map(probe).collect();
        println!("the delay {when}: p50 {:.1} ms, p99 {:.1} ms", quantile(times.clone(), 0.5), quantile(times, 0.99));
    };
    measure("of an idle server");
    thread::scope(|scope| {
        scope.spawn(|| load(server, "20"));
        measure("under full load");
    });
}

fn pages() {
    let (server, large) = (with_feeds(), std::env::var("KEYS").map_or(10_000_000, |keys| keys.parse().unwrap()));
    let client = &mut Client::patient(&server);
    let paths = [1000, large].map(|size| {
        let bucket = format!("/v1/types/maps/buckets/{size}");
        let write = |client: &mut Client, keys: Vec<usize>| {
            let writes: Vec<_> =
                keys.iter().map(|key| format!(r#"{{"key":"{key:08}","update":{{"n_counter":1}}}}"#)).collect();
            assert!(
                !client
                    .text("POST", &format!("{bucket}/write"), &format!(r#"{{"writes":[{}]}}"#, writes.join(",")))
                    .1
                    .contains("detail")
            );
        };
        (0..size).step_by(1000).for_each(|first| write(client, (first..first + 1000).collect()));
        let since = now(client, &bucket);
        write(client, (0..size).step_by(size / 100).collect());
        [format!("{bucket}/changes"), format!("{bucket}/changes?since={since}")]
    });
    // Then both are read from the same tables.
    server.printed(&["compact"]);
    for (at, what) in ["present keys", "changes"].into_iter().enumerate() {
        let mut time = |path: &str| {
            let began = Instant::now();
            assert_eq!(client.text("GET", path, "").0, 200);
            1e6 * began.elapsed().as_secs_f64()
        };
        let times: (Vec<_>, Vec<_>) = (0..2000).map(|_| (time(&paths[0][at]), time(&paths[1][at]))).unzip();
        println!(
            "100 {what}: {:.0} µs among 1,000, and {:.0} µs among {large}",
            quantile(times.0, 0.5),
            quantile(times.1, 0.5)
        );
    }
}

fn main() {
    let wanted: Vec<_> = std::env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    for (name, bench) in [("rates", rates as fn()), ("delay", delay), ("pages", pages)] {
        if wanted.is_empty() || wanted.iter().any(|word| word == name) {
            bench();
        }
    }
}
