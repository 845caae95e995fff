//! Transactions, atomic reads, and batches whose client leaves.

use std::io::Write;
use std::net::TcpStream;

use serde_json::{Value as Json, json};

use crate::support::{Server, sized, wait_until};
use crate::v1::{Client, Watcher, key};

const BUCKET: &str = "/v1/types/maps/buckets/b";

fn post(server: &Server, route: &str, headers: &[&str], body: &Json) -> (u16, Json) {
    let (status, body, _) =
        Client::patient(server).send("POST", &format!("{BUCKET}/{route}"), headers, &body.to_string());
    (status, serde_json::from_str(&body).unwrap())
}

fn transact(server: &Server, writes: Json) -> (u16, Json) {
    post(server, "write", &[], &json!({ "atomic": true, "writes": writes }))
}

fn add(key: &str, amount: i64) -> Json {
    json!({ "key": key, "update": { "n_counter": amount } })
}

fn at_least(amount: i64) -> Json {
    json!([{ "field": "n_counter", "at_least": amount }])
}

#[test]
fn a_transaction_applies_all_kinds_of_writes_or_none() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = Server::start_on(&dir.path().join("data"), &[]);
    assert_eq!(transact(&server, json!([add("updated", 1), add("deleted", 1), add("checked", 1)])).0, 200);
    let all = json!([
        add("updated", 1),
        { "key": "deleted", "delete": true, "require": at_least(1) },
        { "key": "replaced", "value": { "r_register": "new" } },
        { "bucket_type": "default", "bucket": "other", "key": "plain", "value": "v", "if_none_match": "*" },
        { "key": "checked", "require": at_least(1) },
        { "key": "absent", "if_none_match": "*" },
    ]);
    let plain = json!({ "bucket_type": "default", "bucket": "other", "key": "plain" });
    let read = |server: &Server| {
        let keys = json!(["updated", "deleted", "replaced", plain, "checked", "absent"]);
        post(server, "get?etags=true", &[], &json!({ "atomic": true, "keys": keys })).1["objects"].take()
    };
    let before = read(&server);
    for (last, expected) in [
        (json!({ "key": "x", "require": at_least(1) }), "precondition_failed"),
        (json!({ "key": "x", "if_match": "*", "delete": true }), "precondition_failed"),
        (json!({ "key": "x", "remove": "n_counter" }), "not_present"),
        (json!({ "key": "x", "update": { "n_counter": 0.5 } }), "invalid"),
        (json!({ "key": "x", "idempotency_key": "own" }), "invalid"),
        (json!({ "key": "x", "bucket_type": "none" }), "no_such_type"),
        (json!({ "key": "updated", "bucket": "b" }), "invalid"),
    ] {
        let writes: Json = all.as_array().unwrap().iter().chain([&last]).cloned().collect();
        let problem = transact(&server, writes).1;
        assert_eq!((&problem["code"], &problem["entry"]), (&json!(expected), &json!(6)), "{problem}");
        assert_eq!(read(&server), before);
    }

    let mut watcher = Watcher::of(&server, &key("maps", "replaced"));
    let syncs = server.metric("ombak_store_sync_writes_count");
    let (status, body) =
        post(&server, "write?return_body=true&etags=true", &[], &json!({ "atomic": true, "writes": all }));
    assert_eq!((status, server.metric("ombak_store_sync_writes_count") - syncs), (200, 1.0), "{body}");
    watcher.until(|state| state["type"] == "map");
    let after = read(&server);
    assert_eq!(body["results"].as_array().unwrap().iter().map(|it| it["object"].clone()).collect::<Json>(), after);
    assert_eq!([&after[0]["value"]["n_counter"], &after[1]["type"]], [&json!(2), &Json::Null]);
    assert_eq!([&after[2]["value"]["r_register"], &after[3]["siblings"][0]["value"]], ["new", "v"]);
    assert_eq!([&after[4], &after[5]], [&before[4], &before[5]], "a check has written");
    server.kill();
    assert_eq!(read(&Server::start_on(&dir.path().join("data"), &[])), after);
}

#[test]
fn the_idempotency_key_of_a_transaction_keeps_its_success_or_its_refusal() {
    let server = Server::start();
    let send = |id: &str, to: &str| {
        let writes = json!([add(to, 5), { "key": "ann", "require": at_least(5), "update": { "n_counter": -5 } }]);
        post(&server, "write", &[&format!("Idempotency-Key: {id}")], &json!({ "atomic": true, "writes": writes }))
    };
    let refusal = send("1", "bob");
    assert_eq!((refusal.0, &refusal.1["entry"], &refusal.1["condition"]), (412, &json!(1), &json!(0)));
    transact(&server, json!([add("ann", 5)]));
    assert_eq!(send("1", "bob"), refusal);
    assert_eq!(send("2", "bob").1["results"][0], json!({ "key": "bob", "status": 204 }));
    assert_eq!(send("2", "bob").1["results"][0], json!({ "key": "bob", "status": 204, "replayed": true }));
    assert_eq!(["1", "2"].map(|id| send(id, "eve").0), [422, 422]);
    let elsewhere = r#"{"atomic": true, "writes": [{"bucket": "b", "key": "bob", "update": {"n_counter": 1}}]}"#;
    for url in [BUCKET, "/v1/types/maps/buckets/other"] {
        assert_eq!(
            Client::of(&server).send("POST", &format!("{url}/write"), &["Idempotency-Key: 3"], elsewhere).0,
            200
        );
    }
    assert_eq!(Client::of(&server).get(&key("maps", "bob"))["value"]["n_counter"], 6);
}

#[test]
fn a_changed_retry_is_refused_whichever_buckets_it_names() {
    let server = Server::start();
    for (day, status) in [(5, 200), (6, 422), (5, 200)] {
        let audit = json!({ "bucket": format!("audit-{day}"), "key": "k", "update": { "n_counter": 1 } });
        let debit = json!({ "bucket": "b", "key": "ann", "update": { "n_counter": -30 } });
        let body = json!({ "atomic": true, "writes": [audit, debit] }).to_string();
        // The libraries use the URL of the first write's bucket.
        for url in [BUCKET, &format!("/v1/types/maps/buckets/audit-{day}")] {
            let sent = Client::of(&server).send("POST", &format!("{url}/write"), &["Idempotency-Key: 17"], &body);
            assert_eq!(sent.0, status, "{sent:?}");
        }
    }
    assert_eq!(Client::of(&server).get(&key("maps", "ann"))["value"]["n_counter"], -30);
}

#[test]
fn a_transaction_fails_if_an_outdated_context_would_keep_it_from_removing() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let path = &key("maps", "old");
    let in_set = |verb: &str, member: &str| json!({ "update": { "s_set": { verb: member } } });
    let (delete, increment) = (json!({ "delete": true }), json!({ "update": { "n_counter": 1 } }));
    let mut credits = 0;
    for (concurrent, removal, status) in [
        (json!({ "update": { "new_flag": true } }), delete.clone(), 412),
        (delete.clone(), delete.clone(), 412),
        (increment.clone(), json!({ "remove": "n_counter" }), 412),
        (json!({ "remove": "n_counter" }), json!({ "remove": "n_counter" }), 412),
        (in_set("add", "x"), in_set("remove", "x"), 412),
        (in_set("remove", "x"), in_set("remove", "x"), 412),
        (in_set("add", "y"), json!({ "remove": "s_set" }), 412),
        (json!({ "update": { "on_flag": true } }), json!({ "update": { "on_flag": false } }), 412),
        (in_set("add", "y"), in_set("remove", "x"), 200),
        (increment, json!({ "remove": "s_set", "update": { "off_flag": false } }), 200),
        (json!({ "if_match": "*" }), delete, 200),
    ] {
        client.write("PUT", path, json!({ "value": { "n_counter": 50, "s_set": ["x"], "on_flag": true } }));
        let [mut concurrent, mut removal] = [concurrent, removal];
        removal["context"] = client.get(path)["context"].take();
        (concurrent["key"], removal["key"]) = ("old".into(), "old".into());
        assert_eq!(transact(&server, json!([add("new", 0), concurrent])).0, 200);
        let before = client.text("GET", path, "");
        let (found, body) = transact(&server, json!([add("new", 1), removal]));
        assert_eq!(found, status, "{removal} after {concurrent}: {body}");
        assert_eq!(client.text("GET", path, "") == before, status == 412);
        credits += i64::from(status == 200);
        assert_eq!(client.get(&key("maps", "new"))["value"]["n_counter"], credits);
    }

    let plain = &key("default", "plain");
    client.write("PUT", plain, json!({ "value": "50" }));
    let context = client.get(plain)["context"].take();
    client.write("PUT", plain, json!({ "value": "70" }));
    let delete = json!({ "bucket_type": "default", "key": "plain", "delete": true, "context": context });
    assert_eq!(transact(&server, json!([add("new", 50), delete])).0, 412);
}

#[test]
fn the_limit_on_changed_rows_names_the_transaction() {
    let server = Server::start_with(&[("OMBAK_SLOW_REQUEST_MS", "0")]);
    // The row of each index entry repeats the object's key.
    let indexes: Json = (0..66_000).map(|term| json!(["n_int", term])).collect();
    let put = |key| json!({ "bucket_type": "default", "key": format!("{key:0230}"), "value": "", "indexes": indexes });
    let (status, problem) = transact(&server, (0..3).map(put).collect());
    assert_eq!(status, 413, "{problem}");
    assert!(problem["detail"].as_str().unwrap().contains("the transaction would add, change or remove"), "{problem}");
}

#[test]
fn a_feed_has_a_token_between_any_two_keys_of_a_transaction() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = Server::start_on(&dir.path().join("data"), &[]);
    server.printed(&["props", "set", "maps/b", r#"{"props":{"changes_retention_ms":"1h"}}"#]);
    let start = Client::of(&server).get(&format!("{BUCKET}/changes?since=now"))["next"].take();
    let other = json!({ "bucket": "without-feed", "key": "x" });
    assert_eq!(transact(&server, json!([add("a", 1), other, add("b", 1), add("c", 1), add("d", 1)])).0, 200);
    for _ in 0..2 {
        let mut token = start.clone();
        let next = |_| {
            let mut page =
                Client::of(&server).get(&format!("{BUCKET}/changes?limit=1&since={}", token.as_str().unwrap()));
            token = page["next"].take();
            page["changes"][0]["key"].clone()
        };
        assert_eq!((0..5).map(next).collect::<Json>(), json!(["a", "b", "c", "d", null]));
        server.kill();
        server = Server::start_on(&dir.path().join("data"), &[]);
    }
}

#[test]
fn the_largest_transaction_is_replayed_and_flushed_within_the_memory_and_a_larger_one_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let elements_max = sized(10_000, 250_000);
    let env = [("OMBAK_STORE_MEMORY_BYTES_MAX", "256MiB"), ("OMBAK_UPDATE_ELEMENTS_MAX", &*elements_max.to_string())];
    let mut server = Server::start_on(&dir.path().join("data"), &env);
    let sets = |objects: usize, members: usize| -> Json {
        let members: Vec<_> = (0..members).map(|member| format!("{member:060}")).collect();
        (0..objects).map(|key| json!({ "bucket_type": "sets", "key": key.to_string(), "add": members })).collect()
    };
    let members = elements_max / 100;
    assert_eq!(
        [(101, 1), (100, members + 1)].map(|(objects, members)| transact(&server, sets(objects, members)).0),
        [413; 2]
    );
    assert_eq!(Client::of(&server).text("GET", &key("sets", "0"), "").0, 404);
    assert_eq!(transact(&server, sets(100, members)).0, 200);
    for _ in 0..2 {
        let peak = server.memory("VmHWM");
        println!("peak memory: {peak:?}");
        assert!(peak < Some(1 << 30));
        server.kill();
        server = Server::start_on(&dir.path().join("data"), &env);
    }
    for name in ["0", "99"] {
        assert_eq!(Client::of(&server).get(&format!("{}/count", key("sets", name)))["count"], members);
    }
}

#[test]
fn a_batch_that_has_begun_survives_its_client_and_delays_a_shutdown() {
    const WRITES: usize = 1000;
    let dir = tempfile::tempdir().unwrap();
    let start = || Server::start_on(&dir.path().join("data"), &[("OMBAK_DRAIN_TIMEOUT_MS", "1")]);
    let mut server = start();
    let members: Vec<_> = (0..20).collect();
    let write = |key: usize| json!({ "key": key.to_string(), "update": { "s_set": { "add": members } } });
    let body = json!({ "stop_on_failure": true, "writes": (0..WRITES).map(write).collect::<Json>() }).to_string();
    let mut stream = TcpStream::connect(server.http.unwrap()).unwrap();
    let head = format!("Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    // Closing a socket with an unread response resets the connection.
    write!(stream, "GET /ping HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    write!(stream, "POST {BUCKET}/write HTTP/1.1\r\n{head}\r\n\r\n{body}").unwrap();
    let client = &mut Client::of(&server);
    wait_until("the batch begins", || client.text("GET", &key("maps", "0"), "").0 == 200);
    drop(stream);
    server.signal("TERM");
    assert!(server.wait().success());
    server.warnings();
    let mut server = start();
    server.warnings();
    assert_eq!(server.printed(&["keys", "maps/b"]).lines().count(), WRITES);
}
