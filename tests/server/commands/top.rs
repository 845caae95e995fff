//! `ombak top`.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};

use fastrand::Rng;
use ombak::internals::message::{Reply, Request};
use serde_json::{Value as Json, json};

use super::{json_of, printed};
use crate::requests::{get, put, set, update};
use crate::support::{Connection, Server, frame, ombak, seed, sized, wait_until};
use crate::{grpc_client, v1};

/// Repeats `load` on another thread while `observe` runs.
pub fn under_load<T>(mut load: impl FnMut() + Send, observe: impl FnOnce() -> T) -> T {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let has_stopped = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = Stop(&has_stopped);
        scope.spawn(|| {
            while !has_stopped.load(Ordering::Relaxed) {
                load();
            }
        });
        observe()
    })
}

fn pipeline(connection: &mut Connection, requests: impl Iterator<Item = Request>) {
    let mut requests = requests.map(|request| frame(request.code().number(), &request.encode())).peekable();
    while requests.peek().is_some() {
        let frames: Vec<_> = requests.by_ref().take(200).collect();
        connection.send(&frames.concat());
        for _ in &frames {
            let (code, payload) = connection.receive();
            let reply = Reply::decode(code, payload.into()).unwrap();
            assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
        }
    }
}

/// The entries of a list in a sample that have all of these fields.
pub fn matching<'a>(list: &'a Json, fields: &Json) -> Vec<&'a Json> {
    let matches = |entry: &&Json| fields.as_object().unwrap().iter().all(|(name, value)| entry[name] == *value);
    list.as_array().unwrap().iter().filter(matches).collect()
}

#[test]
fn top_names_the_hottest_keys_and_estimates_the_size_of_each_bucket() {
    let keys = sized(4_000, 1_000_000);
    let server = Server::start();
    let mut connection = server.connect();
    let mut random = Rng::with_seed(seed());
    let mut text = |bytes: usize| std::iter::repeat_with(|| random.alphanumeric()).take(bytes).collect::<String>();
    // The true size of a bucket is what it adds to the compacted tables.
    let mut sizes: Vec<(&str, f64)> = Vec::new();
    let mut fill = |bucket, requests: &mut dyn Iterator<Item = Request>| {
        pipeline(&mut connection, requests);
        printed(&server, "compact");
        let earlier_bytes: f64 = sizes.iter().map(|(_, bytes)| bytes).sum();
        sizes.push((bucket, server.metric("ombak_store_tables_bytes") - earlier_bytes));
    };
    let object = |bucket, number: usize, value: String| put("default", bucket, &format!("k{number}"), &value);
    // The store lays out each of these differently.
    fill("default/small", &mut (0..keys).map(|number| object("small", number, text(100))));
    fill("default/medium", &mut (0..keys / 50).map(|number| object("medium", number, text(10_000))));
    fill("default/large", &mut (0..keys / 1000).map(|number| object("large", number, text(500_000))));
    fill("default/repetitive", &mut (0..keys / 20).map(|number| object("repetitive", number, text(500).repeat(40))));
    let large_set = |number: usize| {
        let members: Vec<_> = (0..500).map(|_| text(30)).collect();
        update("sets", &format!("k{number}"), set(&members.iter().map(String::as_str).collect::<Vec<_>>(), &[]))
    };
    fill("sets/b", &mut (0..keys / 500).map(large_set));

    let skewed_gets = || {
        let numbers = (0..100).map(|turn| match turn {
            0..8 => 1001,
            8..12 => 1002,
            12..14 => 1003,
            _ => random.usize(..keys),
        });
        pipeline(&mut connection, numbers.map(|number| get("default", "small", &format!("k{number}"))));
    };
    let (sample, shown) = under_load(skewed_gets, || {
        let sample = wait_until("a sample has enough requests and the bucket sizes", || {
            let sample = json_of(&server, "top --once --json");
            let is_ready = sample["total"]["per_second"].as_f64().unwrap() >= 500.0 && !sample["disk"].is_null();
            if is_ready { Ok(sample) } else { Err(sample) }
        });
        (
            sample,
            wait_until("the text has keys", || Some(printed(&server, "top --once")).filter(|it| it.contains("k1003"))),
        )
    });
    println!("{shown}\ntrue sizes: {sizes:?}");
    let hottest: Vec<_> = (0..3).map(|rank| &sample["busiest_keys"][rank]["key"]).collect();
    assert_eq!(hottest, ["k1001", "k1002", "k1003"], "{sample}");
    assert_eq!(sample["busiest_buckets"][0]["bucket"], "default/small");
    assert_eq!(sample["requests"][0]["request"], "RpbGetReq");
    assert!(sample["total"]["p99_us"].is_u64() && sample["syncs"]["per_second"].is_number(), "{sample}");
    for (bucket, true_bytes) in sizes {
        let found = matching(&sample["disk"]["buckets"], &json!({ "bucket": bucket }));
        let ratio = found.first().map_or(0.0, |size| size["bytes"].as_f64().unwrap()) / true_bytes;
        assert!((0.5..=2.0).contains(&ratio) && shown.contains(bucket), "{bucket} has {true_bytes} bytes: {sample}");
    }
}

#[test]
fn top_counts_the_keys_and_clients_of_every_protocol_and_of_batches() {
    let server = Server::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut grpc = runtime.block_on(grpc_client::connect(server.grpc.unwrap()));
    let mut http = v1::Client::of(&server);
    let mut pbc = server.connect();
    let mut idle = server.connect();
    idle.expect_alive();
    let _watcher = v1::Watcher::of(&server, &v1::key("maps", "watched"));
    let hostile = "\x1b[2J\n<b>";
    let load = || {
        pbc.refused(&get("none", "b", hostile));
        http.text("GET", "/buckets/b/keys/riak", "");
        http.text("POST", "/v1/types/maps/buckets/b/get", r#"{"keys":["read"]}"#);
        http.text("POST", "/v1/types/maps/buckets/b/write", r#"{"writes":[{"key":"batch","update":{}}]}"#);
        let transaction = r#"{"atomic":true,"writes":[{"bucket":"other","key":"transaction","update":{}}]}"#;
        http.text("POST", "/v1/types/maps/buckets/b/write", transaction);
        runtime.block_on(grpc_client::put(&mut grpc, "atomix", "v", 0)).unwrap();
    };
    let expected = [
        ("busiest_keys", json!({ "bucket": "none/b", "key": hostile })),
        ("busiest_keys", json!({ "bucket": "default/b", "key": "riak" })),
        ("busiest_keys", json!({ "bucket": "maps/b", "key": "read" })),
        ("busiest_keys", json!({ "bucket": "maps/b", "key": "batch" })),
        ("busiest_keys", json!({ "bucket": "maps/other", "key": "transaction" })),
        ("busiest_keys", json!({ "atomix": true, "key": "atomix" })),
        ("busiest_buckets", json!({ "bucket": "maps/other" })),
        ("clients", json!({ "address": "127.0.0.1", "door": "pbc", "connections": 2 })),
        ("clients", json!({ "address": "127.0.0.1", "door": "http", "connections": 2 })),
        ("clients", json!({ "address": "127.0.0.1", "door": "grpc", "connections": 1 })),
    ];
    under_load(load, || {
        let sample = wait_until("a sample has all requests", || {
            let sample = json_of(&server, "top --once --json");
            let missing = expected.iter().find(|(list, fields)| matching(&sample[list], fields).is_empty());
            missing.map_or_else(|| Ok(sample.clone()), |(_, fields)| Err(format!("no {fields} in {sample}")))
        });
        assert!(sample["total"]["errors_per_second"].as_f64().unwrap() > 0.0, "{sample}");
        assert!(matching(&sample["clients"], &json!({ "per_second": 0.0 })).is_empty(), "{sample}");
        assert!(matching(&sample["running"], &json!({ "request": "GET v1_watch" })).is_empty(), "{sample}");
        wait_until("the key is escaped", || printed(&server, "top --once").contains(r"\u001b[2J\n<b>"));
    });
    drop((pbc, idle, http));
    wait_until("closed connections and finished requests are gone", || {
        let sample = json_of(&server, "top --once --json");
        let is_quiet = sample["connections"] == 2 && sample["running"] == json!([]);
        if is_quiet && sample["busiest_keys"] == json!([]) { Ok(()) } else { Err(sample) }
    });
}

#[test]
fn top_keeps_printing_samples_and_lists_a_paused_export_until_it_ends() {
    let server = Server::start();
    let value = "v".repeat(1_000_000);
    pipeline(&mut server.connect(), (0..8).map(|number| put("default", "b", &number.to_string(), &value)));
    let start = |arguments: &[&str]| {
        ombak().arg("--data-dir").arg(&server.data_dir).args(arguments).stdout(Stdio::piped()).spawn().unwrap()
    };
    let export = start(&["export"]);
    let mut top = start(&["top", "--json"]);
    let mut lines = BufReader::new(top.stdout.take().unwrap()).lines();
    let mut lists_export = || {
        let sample: Json = serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap();
        !matching(&sample["background"], &json!({ "name": "ombak export" })).is_empty()
    };
    wait_until("the export is listed", &mut lists_export);
    assert!(export.wait_with_output().unwrap().status.success());
    wait_until("the export is no longer listed", || !lists_export());
    drop(lines);
    assert!(top.wait().unwrap().success());
}
