//! `/v1`: the time for a part of a thousand and of a million, for many maps at once, and the memory of idle watchers. It needs
//! Linux.
//!
//! `cargo bench --bench v1 [parts] [many] [watchers]`

#[path = "../tests/support/mod.rs"]
mod support;
#[path = "../tests/support/v1.rs"]
#[allow(dead_code, reason = "this bench uses its part")]
mod v1;

use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use self::support::Server;
use self::v1::{Client, Watcher, key};

const SIZES: [usize; 2] = [1000, 1_000_000];
const REQUESTS: usize = 3000;
const WATCHERS: usize = 5000;

fn name(number: usize) -> String {
    format!("{number:07}")
}

fn parts() {
    let server = Server::start();
    let mut client = Client::of(&server);
    for size in SIZES {
        for first in (0..size).step_by(1000) {
            let names = || (first..first + 1000).map(name);
            client.write("POST", &key("sets", &size.to_string()), json!({ "add": names().collect::<Json>() }));
            let fields: Json = names().map(|name| (name + "_counter", 1)).collect();
            client.write("POST", &key("maps", &size.to_string()), json!({ "update": fields }));
        }
    }
    println!("| part | read from | in 1,000 | in 1,000,000 | ratio |\n|---|---|---|---|---|");
    for source in ["as written", "tables"] {
        for (part, bucket_type, path) in [
            ("a member", "sets", "members/NAME"),
            ("a field", "maps", "value?field=NAME_counter"),
            ("100 members", "sets", "members?after=NAME"),
            ("100 fields", "maps", "fields?after=NAME_counter"),
        ] {
            // The sizes take turns, so that both meet the same noise.
            let mut times = [Vec::new(), Vec::new()];
            for _ in 0..REQUESTS {
                for (size, times) in SIZES.into_iter().zip(&mut times) {
                    let path = path.replace("NAME", &name(fastrand::usize(..size - 300)));
                    let (path, began) = (key(bucket_type, &format!("{size}/{path}")), Instant::now());
                    assert_eq!(client.text("GET", &path, "").0, 200);
                    times.push(began.elapsed());
                }
            }
            let [small, large] = times.map(|mut times| *times.select_nth_unstable(REQUESTS / 2).1);
            println!("| {part} | {source} | {small:.0?} | {large:.0?} | {:.2} |", large.div_duration_f64(small));
        }
        server.printed(&["compact"]);
    }
}

fn many() {
    const BUCKET: &str = "/v1/types/maps/buckets/b";
    let server = Server::start();
    let (mut client, names): (_, Vec<_>) = (Client::of(&server), (0..1000).map(name).collect());
    let profile = json!({ "update": { "name_register": "Ann", "visits_counter": 1, "vip_flag": true } });
    names.iter().for_each(|name| client.write("POST", &key("maps", name), profile.clone()));
    let singly: Vec<_> = names.iter().map(|name| ("GET", key("maps", name), String::new())).collect();
    let by_name = vec![("POST", format!("{BUCKET}/get"), json!({ "keys": names }).to_string())];
    let as_page = vec![("GET", format!("{BUCKET}/keys?values=true&limit=1000"), String::new())];
    let mut time = |requests: &Vec<(&str, String, String)>| {
        let began = Instant::now();
        requests.iter().for_each(|(method, path, body)| assert_eq!(client.text(method, path, body).0, 200));
        began.elapsed()
    };
    let mut rounds: Vec<_> = (0..51).map(|_| [&singly, &by_name, &as_page].map(&mut time)).collect();
    let [singly, by_name, as_page] = [0, 1, 2].map(|at| rounds.select_nth_unstable_by_key(25, |round| round[at]).1[at]);
    for (how, time) in [("singly", singly), ("by their names", by_name), ("as a page", as_page)] {
        println!(
            "1,000 small maps {how}: {time:.1?}, {:.1} times the rate of single requests",
            singly.div_duration_f64(time)
        );
    }
}

fn watchers() {
    rlimit::increase_nofile_limit(u64::MAX).unwrap();
    for keys in [1, WATCHERS] {
        let server = Server::start();
        let mut client = Client::of(&server);
        let mut write_all = || {
            (0..keys).for_each(|number| {
                client.write("POST", &key("maps", &name(number)), json!({ "update": { "n_counter": 1 } }))
            });
        };
        write_all();
        let before = server.memory("VmRSS").unwrap();
        let mut watchers: Vec<_> =
            (0..WATCHERS).map(|number| Watcher::of(&server, &key("maps", &name(number % keys)))).collect();
        write_all();
        watchers.iter_mut().for_each(|watcher| drop(watcher.until(|state| state["value"]["n_counter"] == 2)));
        // Each gets a comment meanwhile.
        std::thread::sleep(Duration::from_secs(6));
        let each = (server.memory("VmRSS").unwrap() - before) as f64 / WATCHERS as f64 / 1024.0;
        println!("{WATCHERS} idle watchers of {keys} keys: {each:.1} KiB each");
    }
}

fn main() {
    let wanted: Vec<_> = std::env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    for (name, bench) in [("parts", parts as fn()), ("many", many), ("watchers", watchers)] {
        if wanted.is_empty() || wanted.iter().any(|word| word == name) {
            bench();
        }
    }
}
