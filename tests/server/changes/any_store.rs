//! Change feeds, on the store that the environment names.

use std::collections::BTreeMap;
use std::io::Read;

use serde_json::{Value as Json, json};

use crate::dumps::{backup, embedded, restored};
use crate::requests::{in_register, map, update};
use crate::support::{Connection, Server, wait_until};
use crate::v1::{Client, key};

pub const HOUR: u64 = 3_600_000;
pub const FEED: &str = "/v1/types/maps/buckets/b/changes";

pub fn retain(server: &Server, bucket: &str, ms: u64) {
    server.printed(&["props", "set", bucket, &json!({ "props": { "changes_retention_ms": ms } }).to_string()]);
}

pub fn write(server: &Server, name: &str, value: &str) {
    server.connect().ask(&update("maps", name, map(&[], &[in_register("r", value)])));
}

pub fn status(server: &Server, token: &str) -> u16 {
    Client::of(server).text("GET", &format!("{FEED}?since={token}"), "").0
}

/// A copy of the bucket that comes only from its feed.
#[derive(Default)]
pub struct Mirror {
    pub values: BTreeMap<String, Json>,
    pub token: Option<String>,
}

impl Mirror {
    /// Takes a page. Returns whether more follow.
    pub fn step(&mut self, server: &Server, limit: usize) -> bool {
        let since = self.token.as_ref().map_or(String::new(), |token| format!("&since={token}"));
        let page = Client::patient(server).get(&format!("{FEED}?values=true&limit={limit}{since}"));
        assert!(page["changes"].get(limit).is_none(), "{page}");
        for change in page["changes"].as_array().unwrap() {
            let name = change["key"].as_str().unwrap().to_owned();
            match change["deleted"].as_bool().unwrap() {
                true => self.values.remove(&name),
                false => self.values.insert(name, change["value"]["r_register"].clone()),
            };
        }
        self.token = page["next"].as_str().map(str::to_owned);
        page["more"] == true
    }

    pub fn reach(&mut self, server: &Server, expected: Json) {
        wait_until("the mirror is complete", || !self.step(server, 3) && json!(self.values) == expected);
    }
}

#[test]
fn the_present_keys_hand_over_to_changes_through_a_kill_but_not_a_restore() {
    let dir = tempfile::tempdir().unwrap();
    let [data, copy, lines] = ["data", "copy", "lines"].map(|name| dir.path().join(name));
    let (mut server, mut mirror) = (Server::start_on(&data, &[]), Mirror::default());
    ["b", "c", "d", "e"].iter().for_each(|name| write(&server, name, "old"));
    assert_eq!(Client::of(&server).refused("GET", FEED, ""), "409 no_feed");
    retain(&server, "maps/b", HOUR);
    assert!(mirror.step(&server, 2));
    // This one is compressed in the log.
    let large = "v".repeat(300_000);
    write(&server, "a", &large);
    let client = &mut Client::of(&server);
    assert_eq!(client.send("DELETE", &key("maps", "b"), &["Idempotency-Key: k"], "").0, 204);
    client.write("POST", "/v1/types/maps/buckets/other/keys/c", json!({}));
    let line =
        json!({ "bucket_type": "maps", "bucket": "b", "key": "c", "type": "map", "value": { "r_register": "new" } });
    std::fs::write(&lines, line.to_string()).unwrap();
    server.printed(&["import", "jsonl", lines.to_str().unwrap()]);
    server.kill();
    let (mut server, expected) =
        (Server::start_on(&data, &[]), json!({ "a": large, "c": "new", "d": "old", "e": "old" }));
    mirror.reach(&server, expected.clone());
    server.warnings();

    let restored = restored(&copy, &backup(embedded(&data), &[]));
    assert_eq!(
        Client::of(&restored).refused("GET", &format!("{FEED}?since={}", mirror.token.unwrap()), ""),
        "410 gone"
    );
    Mirror::default().reach(&restored, expected);
}

#[test]
fn a_long_poll_and_a_stream_wait_for_their_prefix_and_tell_of_expiry() {
    let server = &Server::start();
    retain(server, "maps/b", HOUR);
    let start = Client::patient(server).get(&format!("{FEED}?prefix=a&since=now"));
    let path = format!("{FEED}?prefix=a&since={}", start["next"].as_str().unwrap());
    let stream = |id: &str| Client::patient(server).events(&path, id).take(400);
    let mut lines = stream("");
    std::thread::scope(|scope| {
        let poll = scope.spawn(|| Client::patient(server).get(&format!("{path}&wait_ms=60000&limit=1")));
        write(server, "b", "v");
        let idle: Vec<_> = lines.by_ref().take(8).collect();
        // Clients written for 0.3.0 may parse every `data:` line as a change.
        assert!(idle.chunks(4).all(|event| event[..2] == ["event: position", "data"]), "{idle:?}");
        let ids = [&idle[2], &idle[6]];
        assert!(ids[1].starts_with("id: ") && ids[0] != ids[1] && !poll.is_finished(), "{ids:?}");
        ["a1", "a2"].iter().for_each(|name| write(server, name, "v"));
        assert_eq!(poll.join().unwrap()["changes"], json!([{ "key": "a1", "deleted": false }]));
    });
    lines.find(|line| line.contains("\"a2\"")).unwrap();
    let mut id = String::new();
    for name in ["a1", "a2"] {
        let event: Vec<_> = stream(&id).skip_while(|line| line != "event: change").take(4).collect();
        assert_eq!([&event[1], &event[3]], [&format!(r#"data: {{"key":"{name}","deleted":false}}"#), ""]);
        id = event[2].replace("id: ", "");
    }
    server.printed(&["props", "set", "maps/b", r#"{"props":{"expire_after_ms":1}}"#]);
    lines.find(|line| line == r#"data: {"key":"a1","deleted":true,"expired":true}"#).unwrap();
    server.printed(&["props", "set", "maps/b", r#"{"props":{"expire_after_ms":0}}"#]);
    let end: Vec<_> = lines.skip_while(|line| line != "event: error").collect();
    assert!(end.len() == 3 && end[1].contains(r#""code":"gone""#), "{end:?}");
    id += "&prefix=a";
    assert_eq!([status(server, &id), status(server, &id[1..]), status(server, "")], [200, 400, 400]);
}

#[test]
fn a_token_is_refused_with_a_different_prefix() {
    let server = &Server::start();
    retain(server, "maps/b", HOUR);
    ["a1", "a2", "b"].iter().for_each(|name| write(server, name, "v"));
    let (client, prefixes) = (&mut Client::patient(server), ["", "a", "a1", "b"]);
    for (start, issued_for) in [("limit=1", "a"), ("since=now", "a"), ("since=now", "")] {
        let page = client.get(&format!("{FEED}?{start}&prefix={issued_for}"));
        let token = page["next"].as_str().unwrap();
        let statuses = prefixes.map(|prefix| status(server, &format!("{token}&prefix={prefix}")));
        assert_eq!(statuses, prefixes.map(|prefix| if prefix == issued_for { 200 } else { 410 }));
        let headers = ["Accept: text/event-stream", &format!("Last-Event-ID: {token}")];
        assert!(client.send("GET", &format!("{FEED}?prefix=b"), &headers, "").1.contains("a different prefix"));
    }
}

#[test]
fn paused_readers_of_pages_and_batches_do_not_block_other_reads() {
    // The response pool has 12 MiB, and its reserve has 3 MiB.
    let mut server = Server::start_with(&[
        ("OMBAK_BUFFERED_BYTES_MAX", "32MiB"),
        ("OMBAK_FRAME_SIZE_BYTES_MAX", "16MiB"),
        ("OMBAK_WRITE_TIMEOUT_MS", "3600000"),
        ("OMBAK_REQUEST_TIMEOUT_MS_DEFAULT", "3600000"),
    ]);
    retain(&server, "maps/b", HOUR);
    let (client, bucket) = (&mut Client::of(&server), "/v1/types/maps/buckets/b");
    let names: Vec<_> = (100..300).map(|number| number.to_string()).collect();
    names.iter().for_each(|name| write(&server, name, &"v".repeat(40_000)));
    let large = "v".repeat(600_000);
    client.write("PUT", &key("default", "large"), json!({ "value": large }));
    let send = |method: &str, route: &str, body: &str| {
        let mut connection = Connection::open(server.http.unwrap());
        let headers = format!("Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
        connection.send(format!("{method} {bucket}/{route} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes());
        connection.stream
    };
    let page = || send("GET", "keys?values=true&limit=1000", "");
    let batch = || send("POST", "get", &json!({ "keys": names }).to_string());
    let paused = [(); 2].map(|()| {
        let stream = page();
        stream.peek(&mut [0]).unwrap();
        stream
    });
    let writes: Vec<_> = names.iter().map(|name| json!({ "key": name, "update": { "n_counter": 1 } })).collect();
    let (_, response) =
        client.text("POST", &format!("{bucket}/write?return_body=true"), &json!({ "writes": writes }).to_string());
    assert_eq!(response.matches(r#""status":204"#).count(), 200);
    assert!(response.contains("r_register") && response.contains("buffered_bytes_max"));
    let waiting = [page(), batch()];
    for _ in 0..5 {
        assert!(client.get(&key("default", "large"))["siblings"][0]["value"] == large);
        for (route, list) in [("keys", "objects"), ("changes", "changes")] {
            let path = format!("{bucket}/{route}?values=true&limit=5");
            wait_until("a small page is complete", || client.get(&path)[list].as_array().unwrap().len() == 5);
        }
    }
    drop(paused);
    std::thread::scope(|scope| {
        for mut stream in waiting {
            scope.spawn(move || {
                let mut response = String::new();
                stream.read_to_string(&mut response).unwrap();
                assert_eq!(response.matches("r_register").count(), 200);
            });
        }
    });
    server.warnings();
}
