//! Idempotency keys, on the store that the environment names.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::Duration;

use serde_json::json;

use crate::dumps::{backup, embedded, restored};
use crate::requests::{counter, idempotency_key, update};
use crate::support::{PATIENCE, Server, cluster_env, error_frame, seed, sized, wait_until};
use crate::v1::{Client, key};

pub fn status(server: &Server, method: &str, path: &str, idempotency_key: &str, body: &str) -> u16 {
    Client::of(server).send(method, path, &[&format!("Idempotency-Key: {idempotency_key}")], body).0
}

/// Adds 1 to the counter, and returns its value.
#[track_caller]
pub fn increment(server: &Server, idempotency_key: &str) -> u64 {
    assert_eq!(status(server, "POST", &key("counters", "k"), idempotency_key, "1"), 204);
    Client::of(server).get(&key("counters", "k"))["value"].as_u64().unwrap()
}

#[test]
fn an_update_counts_once_through_every_front_end() {
    let server = &Server::start();
    let (ours, riaks) = (&key("counters", "k"), "/types/counters/buckets/b/datatypes/k");
    let over_pbc = |amount, name| {
        server
            .connect()
            .call(82, &[&update("counters", "k", counter(amount)).encode()[..], &idempotency_key(name)].concat())
    };
    thread::scope(|scope| (0..8).for_each(|_| drop(scope.spawn(|| assert_eq!(increment(server, "a"), 1)))));
    assert_eq!(status(server, "POST", riaks, "\"a\"", r#"{"increment": 1}"#), 204);
    assert_eq!(over_pbc(1, "a").0, 83);
    assert!(
        server
            .printed(&["update", "counters/b", "k", "1", "--idempotency-key", "a", "--return-body"])
            .contains("\"value\": 1")
    );

    assert_eq!([ours, riaks].map(|path| status(server, "POST", path, "a", "2")), [422; 2]);
    assert_eq!(status(server, "DELETE", ours, "a", ""), 422);
    assert_eq!(over_pbc(2, "a"), error_frame("this idempotency key was used for another request to this object"));
    assert_eq!(over_pbc(1, ""), error_frame("an idempotency key must be 1 to 255 bytes long"));
    assert_eq!([ours, riaks].map(|path| status(server, "POST", path, &"k".repeat(256), "1")), [400; 2]);
    assert_eq!(status(server, "POST", "/types/counters/buckets/b/datatypes", "a", "1"), 400);
    assert_eq!(status(server, "POST", &key("counters", "other"), "a", "2"), 204);
    // A refusal leaves its key free.
    assert_eq!(status(server, "POST", ours, "b", &i64::MAX.to_string()), 409);
    assert_eq!(increment(server, "b"), 2);

    let add = json!({ "key": "k", "increment": 1 });
    let batch =
        json!({ "writes": [{ "key": "k", "increment": 1, "idempotency_key": "\"b\"", "if_match": null }, add, add] })
            .to_string();
    server.connect().ask(&crate::requests::allow_siblings("b"));
    for fields in [r#""a_counter":1,"b_counter":2"#, r#""b_counter":2,"a_counter":1"#] {
        assert_eq!(status(server, "POST", "/v1/types/counters/buckets/b/write", "c", &batch), 200);
        assert_eq!(status(server, "POST", "/buckets/b/counters/old", "a", "5"), 204);
        assert_eq!(status(server, "POST", &key("maps", "k"), "a", &format!(r#"{{"update":{{{fields}}}}}"#)), 204);
    }
    let part = json!({ "writes": [add] }).to_string();
    let answer =
        Client::of(server).send("POST", "/v1/types/counters/buckets/b/write", &["Idempotency-Key: c"], &part).1;
    assert!(answer.contains("idempotency_key_reused"), "{answer}");
    assert_eq!(
        [r#"{"add":[1,2]}"#, r#"{"add":[2,1]}"#].map(|body| status(server, "POST", &key("sets", "k"), "a", body)),
        [204; 2]
    );
    let values =
        [ours, &key("default", "old"), &key("maps", "k")].map(|path| Client::of(server).get(path)["value"].take());
    assert_eq!(values, [json!(4), json!(5), json!({ "a_counter": 1, "b_counter": 2 })]);
}

/// Sends a request that must succeed. Returns whether the response is marked as a replay, and its body.
fn send_keyed(server: &Server, request: &str, idempotency_key: &str, body: &str) -> (bool, String) {
    let (mut stream, mut response) = (dial(server.http.unwrap()).unwrap(), String::new());
    let headers = format!("Host: localhost\r\nOrigin: {ORIGIN}\r\nIdempotency-Key: {idempotency_key}");
    let content = format!("Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.get_mut().write_all(format!("{request} HTTP/1.0\r\n{headers}\r\n{content}").as_bytes()).unwrap();
    let head = head(&mut stream).unwrap();
    stream.read_to_string(&mut response).unwrap();
    assert_eq!(&head[9..11], "20", "{request}: {response}");
    let is_replayed = head.contains("\r\nIdempotent-Replayed: true\r\n");
    let exposed = head.lines().find(|line| line.starts_with("Access-Control-Expose-Headers")).unwrap();
    assert!(!is_replayed || exposed.contains("Idempotent-Replayed"), "{head}");
    (is_replayed, response)
}

const ORIGIN: &str = "http://localhost:3000";
const ALLOW_ORIGIN: (&str, &str) = ("OMBAK_HTTP_ALLOWED_ORIGINS", ORIGIN);

#[test]
fn every_route_marks_a_replay() {
    let server = &Server::start_with(&[ALLOW_ORIGIN]);
    server.connect().ask(&crate::requests::allow_siblings("b"));
    for (request, body) in [
        ("POST /v1/types/counters/buckets/b/keys/k", "1"),
        ("POST /v1/types/counters/buckets/b/keys/k?return_body=true", "1"),
        ("POST /v1/types/counters/buckets/b/write", r#"{"writes":[{"key":"k","increment":1}]}"#),
        ("PUT /v1/types/default/buckets/plain/keys/k", r#"{"value":"v"}"#),
        ("DELETE /v1/types/default/buckets/plain/keys/k", ""),
        ("POST /types/counters/buckets/b/datatypes/k", "1"),
        ("POST /types/counters/buckets/b/datatypes/k?returnbody=true", "1"),
        ("POST /buckets/b/counters/old?returnvalue=true", "1"),
        ("PUT /buckets/plain/keys/k?returnbody=true", "1"),
        ("POST /types/default/buckets/plain/keys/k", "1"),
        ("PUT /riak/plain/k", "1"),
        ("DELETE /buckets/plain/keys/k", ""),
    ] {
        assert_eq!([(); 2].map(|()| send_keyed(server, request, request, body).0), [false, true], "{request}");
    }
}

/// Sends a batch of writes to one counter. Returns the result of each write, and the counter's value.
fn batch_results(server: &Server, name: &str, writes: &[&str]) -> String {
    let writes: Vec<_> = writes.iter().map(|write| format!(r#"{{"key":"{name}",{write}}}"#)).collect();
    let batch = format!(r#"{{"writes":[{}]}}"#, writes.join(","));
    let (is_replayed, body) = send_keyed(server, "POST /v1/types/counters/buckets/b/write", "x", &batch);
    let body: serde_json::Value = serde_json::from_str(&body).unwrap();
    let results = body["results"].as_array().unwrap().iter();
    let results: Vec<_> = results
        .map(|result| if result["replayed"] == true { "replayed".into() } else { result["status"].to_string() })
        .collect();
    assert_eq!(is_replayed, results.iter().all(|result| result == "replayed"));
    format!("{} = {}", results.join(" "), Client::of(server).get(&key("counters", name))["value"])
}

#[test]
fn a_changed_batch_counts_nothing_twice() {
    let server = &Server::start_with(&[ALLOW_ORIGIN]);
    let (one, ten, own_key) = (r#""increment":1"#, r#""increment":10"#, r#""increment":5,"idempotency_key":"y""#);
    let (malformed, unmet) = (r#""increment":1,"if_match":"x""#, r#""increment":100,"if_match":"\"x\"""#);
    let (if_present, reordered) = (r#""increment":100,"if_match":"*""#, r#""if_match": "*", "increment": 100"#);
    let own_if_present = r#""increment":100,"if_match":"*","idempotency_key":"y""#;
    for (name, writes, expected) in [
        ("longer", &[one][..], "204 = 1"),
        ("longer", &[ten, one], "422 422 = 1"),
        ("longer", &[malformed, one], "400 422 = 1"),
        ("longer", &[ten, own_key, one], "422 204 422 = 6"),
        ("longer", &[own_key, one], "replayed replayed = 6"),
        ("shorter", &[malformed, unmet, one], "400 412 204 = 1"),
        ("shorter", &[one], "422 = 1"),
        ("shorter", &[unmet, one], "422 422 = 1"),
        ("shorter", &[malformed, unmet, one], "400 409 replayed = 1"),
        ("moved", &[one, unmet, ten], "204 412 204 = 11"),
        ("moved", &[one, ten, unmet], "replayed 422 422 = 11"),
        ("met-later", &[if_present, one], "412 204 = 1"),
        ("met-later", &[reordered, one], "409 replayed = 1"),
        ("deleted-later", &[r#""delete":true,"if_match":"*""#, one], "412 204 = 1"),
        ("deleted-later", &[r#""delete":true,"if_match":"*""#, one], "409 replayed = 1"),
        ("own-key-last", &[if_present, own_key], "412 204 = 5"),
        ("own-key-last", &[if_present, own_key], "409 replayed = 5"),
        ("own-key-first", &[own_if_present, one], "412 204 = 1"),
        ("own-key-first", &[own_if_present, one], "409 replayed = 1"),
        ("own-key-reused", &[own_key], "204 = 5"),
        ("own-key-reused", &[own_if_present, one], "422 204 = 6"),
        ("corrected", &[one, unmet], "204 412 = 1"),
        ("corrected", &[one, ten], "replayed 204 = 11"),
    ] {
        assert_eq!(batch_results(server, name, writes), expected, "{name}: {writes:?}");
    }
    assert_eq!(status(server, "POST", &key("counters", "shorter"), "x", "1"), 422);
}

#[test]
fn a_retried_batch_keeps_its_order_if_only_its_writes_have_keys() {
    let server = &Server::start();
    let client = &mut Client::of(server);
    let batch = json!({ "writes": [
        { "key": "k", "increment": 100, "if_match": "*", "idempotency_key": "a" },
        { "key": "k", "increment": 1, "idempotency_key": "b" },
    ] });
    for expected in [412, 409] {
        let (_, body) = client.text("POST", "/v1/types/counters/buckets/b/write", &batch.to_string());
        assert_eq!(serde_json::from_str::<serde_json::Value>(&body).unwrap()["results"][0]["status"], expected);
        assert_eq!(client.get(&key("counters", "k"))["value"], 1);
    }
}

#[test]
fn a_batch_is_refused_if_its_header_is_the_own_key_of_another_write_to_the_same_object() {
    let server = &Server::start_with(&[ALLOW_ORIGIN]);
    let path = "/v1/types/counters/buckets/b/write";
    let batch = |other: &str| {
        let own = json!({ "key": "k", "increment": 1, "idempotency_key": "x" });
        json!({ "writes": [{ "key": other, "increment": 1 }, own] }).to_string()
    };
    let (status, body, _) = Client::of(server).send("POST", path, &["Idempotency-Key: x"], &batch("k"));
    assert!(status == 422 && body.contains("writes[1].idempotency_key equals"), "{body}");
    assert_eq!(Client::of(server).text("GET", &key("counters", "k"), "").0, 404);
    send_keyed(server, &format!("POST {path}"), "x", &batch("other"));
    assert_eq!(["k", "other"].map(|name| Client::of(server).get(&key("counters", name))["value"].take()), [1, 1]);
}

#[test]
fn a_retry_succeeds_without_effect_whatever_has_happened_since() {
    let server = &Server::start_with(&[("OMBAK_DELETE_MODE", "immediate")]);
    server.create_type("strong", r#"{"consistent":true}"#);
    for path in [&key("default", "k"), "/buckets/b/keys/riak", &key("strong", "k")] {
        let client = &mut Client::of(server);
        let mut send = |method, headers: &[&str]| {
            client.send(method, path, headers, if method == "PUT" { r#"{"value":"v"}"# } else { "" })
        };
        let (early, create) = (["Idempotency-Key: early"], ["Idempotency-Key: create", "If-None-Match: *"]);
        assert_eq!([send("DELETE", &early).0, send("PUT", &create).0], [204; 2], "{path}");
        let created = send("GET", &[]);
        assert_eq!([send("DELETE", &early).0, send("PUT", &create).0], [204; 2], "{path}");
        assert_eq!(send("GET", &[]), created);
        let delete = ["Idempotency-Key: delete", &format!("If-Match: {}", created.2)];
        assert_eq!(send("DELETE", &[delete[0], "If-Match: \"other\""]).0, 412);
        assert_eq!([send("DELETE", &delete).0, send("DELETE", &delete).0, send("PUT", &create).0], [204; 3], "{path}");
        assert_eq!([send("GET", &[]).0, send("PUT", &create[..1]).0], [404, 422]);
    }
}

#[test]
fn a_retry_succeeds_although_new_properties_make_the_write_invalid() {
    let server = &Server::start();
    for (bucket_type, method, field, body) in [
        ("maps", "POST", "until_register", r#"{"update":{"until_register":"soon"}}"#),
        ("default", "PUT", "until", r#"{"value":"v","meta":[["until","soon"]]}"#),
    ] {
        let send = |idempotency_key| status(server, method, &key(bucket_type, "k"), idempotency_key, body);
        assert_eq!(send("first"), 204);
        let props = json!({ "props": { "expire_at_field": field } }).to_string();
        server.printed(&["props", "set", &format!("{bucket_type}/b"), &props]);
        assert_eq!([send("first"), send("second")], [204, 422], "{bucket_type}");
    }
}

#[test]
fn keys_survive_a_backup_and_a_full_table_forgets_none() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
    let mut server = Server::start_on(&first, &[("OMBAK_IDEMPOTENCY_KEYS_MAX", "2")]);
    assert_eq!(["a", "b"].map(|name| increment(&server, name)), [1, 2]);
    assert_eq!((status(&server, "POST", &key("counters", "k"), "c", "1"), increment(&server, "a")), (503, 2));
    assert!(server.failing_status().contains("idempotency keys: 2 of 2"));
    assert_eq!(server.logged("raise idempotency_keys_max request=").len(), 1);
    status(&server, "POST", "/v1/types/counters/buckets/b/write", "c", r#"{"writes":[{"key":"k","increment":1}]}"#);
    assert!(server.warnings().iter().any(|warning| warning.contains("a write in the batch failed")));
    let restored = restored(&second, &backup(embedded(&first), &[]));
    assert_eq!(["a", "b", "c"].map(|name| increment(&restored, name)), [2, 2, 3]);
}

#[test]
fn a_large_batch_keeps_the_order_of_its_results_and_of_the_writes_to_a_key() {
    let server = Server::start_with(&[("OMBAK_WORKER_THREADS", "3")]);
    for (bucket, keys) in [("apart", 301), ("repeated", 200)] {
        let name = |at: usize| (at % keys).to_string();
        // Each write expects the one before it.
        let write = |at| json!({ "key": name(at), "increment": 1, "require": [{ "equals": at / keys + usize::from(at == 299) }] });
        let body = json!({ "writes": (0..301).map(write).collect::<Vec<_>>() }).to_string();
        for is_retry in [false, true] {
            let path = format!("/v1/types/counters/buckets/{bucket}/write");
            let (_, answer, _) = Client::of(&server).send("POST", &path, &["Idempotency-Key: a"], &body);
            let results = serde_json::from_str::<serde_json::Value>(&answer).unwrap()["results"].take();
            for at in 0..301 {
                let found = json!([results[at]["key"], results[at]["status"], results[at]["replayed"] == true]);
                assert_eq!(found, json!([name(at), if at == 299 { 412 } else { 204 }, is_retry && at != 299]));
            }
        }
    }
}

#[test]
fn a_put_or_delete_of_a_batch_can_be_repeated_alone() {
    let server = Server::start();
    let writes = r#"{"writes":[{"key":"a","value":{"n_counter":1}},{"key":"b","delete":true}]}"#;
    assert_eq!(status(&server, "POST", "/v1/types/maps/buckets/b/write?ignore_absent=true", "k", writes), 200);
    assert_eq!(status(&server, "PUT", &key("maps", "a"), "k", r#"{"value":{"n_counter":1}}"#), 204);
    assert_eq!(status(&server, "DELETE", &key("maps", "b"), "k", ""), 204);
}

#[test]
fn a_write_that_may_be_retried_stops_the_later_writes_to_its_object() {
    let mut server = Server::start_with(&[("OMBAK_IDEMPOTENCY_KEYS_MAX", "0")]);
    let near = format!("until={}:a", std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 200);
    let writes = [("k", "ordinary"), ("k", &near), ("other", &near)]
        .map(|(key, idempotency_key)| json!({ "key": key, "increment": 1, "idempotency_key": idempotency_key }));
    let body = json!({ "writes": writes }).to_string();
    let (_, answer, _) = Client::of(&server).send("POST", "/v1/types/counters/buckets/b/write", &[], &body);
    let results = serde_json::from_str::<serde_json::Value>(&answer).unwrap()["results"].take();
    assert_eq!(json!([0, 1, 2].map(|at| &results[at]["status"])), json!([503, 503, 204]));
    assert_eq!(increment(&server, &near), 1);
    server.expect_warning("idempotency_keys_max");
}

#[test]
fn a_key_with_a_near_deadline_ignores_the_limit_and_is_refused_afterwards() {
    let mut server = Server::start_with(&[("OMBAK_IDEMPOTENCY_KEYS_MAX", "0")]);
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let [past, near, distant] = [now - 1, now + 200, now + 2000].map(|deadline| format!("until={deadline}:a"));
    assert_eq!([&near, &near].map(|name| increment(&server, name)), [1, 1]);
    assert_eq!(status(&server, "POST", &key("counters", "k"), &distant, "1"), 503);
    assert_eq!(server.metric("ombak_idempotency_keys"), 0.0);
    assert_eq!(status(&server, "POST", &key("counters", "k"), &past, "1"), 409);
    server.expect_warning("idempotency_keys_max");

    let server = Server::start();
    let (status, problem, _) =
        Client::of(&server).send("POST", &key("counters", "k"), &[&format!("Idempotency-Key: {past}")], "1");
    let problem: serde_json::Value = serde_json::from_str(&problem).unwrap();
    assert_eq!(
        json!([status, problem["code"], problem["outcome"]]),
        json!([409, "idempotency_key_expired", "unknown"])
    );
}

#[test]
fn after_a_backup_under_load_a_retry_counts_once_or_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
    let server = Server::start_on(&first, &[]);
    let add = |server: &Server, number: usize| status(server, "POST", &key("counters", &number.to_string()), "a", "1");
    let mut count = 0;
    let dump = thread::scope(|scope| {
        let dump = scope.spawn(|| backup(embedded(&first), &[]));
        while count < 20 || !dump.is_finished() {
            assert_eq!(add(&server, count), 204);
            count += 1;
        }
        dump.join().unwrap()
    });
    let restored = restored(&second, &dump);
    for number in 0..count {
        match add(&restored, number) {
            204 => assert_eq!(Client::of(&restored).get(&key("counters", &number.to_string()))["value"], 1),
            status => assert_eq!((status, cluster_env().is_empty()), (409, false)),
        }
    }
}

/// The head of a request or an answer. `None` if the connection ends before.
fn head(stream: &mut impl BufRead) -> Option<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        stream.read_line(&mut head).ok().filter(|bytes| *bytes > 0)?;
    }
    Some(head)
}

fn dial(address: SocketAddr) -> Option<BufReader<TcpStream>> {
    let stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(3 * PATIENCE)).unwrap();
    Some(BufReader::new(stream))
}

/// Passes each request, whose body is `1`, on to any server. It drops a third of the answers, as a gateway that times out.
fn relay(client: TcpStream, servers: &Mutex<Vec<Option<SocketAddr>>>, mut random: fastrand::Rng) {
    let (mut client, mut connections) = (BufReader::new(client), [None, None]);
    while let Some(request) = head(&mut client) {
        client.skip_until(b'1').unwrap();
        let at = random.usize(..servers.lock().unwrap().len());
        let answer = connections[at].take().or_else(|| dial(servers.lock().unwrap()[at]?)).and_then(|mut server| {
            server.get_mut().write_all((request + "1").as_bytes()).ok()?;
            let answer = head(&mut server)?;
            connections[at] = answer.contains(" 204 ").then_some(server);
            Some(answer)
        });
        if answer.is_none() {
            thread::sleep(Duration::from_millis(20));
        }
        let answer = answer.filter(|_| random.u8(..3) > 0).unwrap_or("HTTP/1.1 504 Gateway Timeout\r\n\r\n".into());
        client.get_mut().write_all(answer.as_bytes()).unwrap();
    }
}

/// Over Cassandra there are two servers. `OMBAK_TEST_REQUESTS` is the number of increments.
#[test]
fn sixteen_clients_that_retry_count_exactly_through_lost_answers_and_kills() {
    let (servers_count, usual) = if cluster_env().is_empty() { (1, sized(1000, 3000)) } else { (2, 400) };
    let total: u64 = std::env::var("OMBAK_TEST_REQUESTS").map_or(usual, |count| count.parse().unwrap());
    let (dir, keyspace) = (tempfile::tempdir().unwrap(), format!("once_{}", std::process::id()));
    let start =
        |at: usize| Server::start_on(&dir.path().join(at.to_string()), &[("OMBAK_CASSANDRA_KEYSPACE", &keyspace)]);
    let mut servers: Vec<_> = (0..servers_count).map(start).collect();
    let addresses = &Mutex::new(servers.iter().map(|server| server.http).collect::<Vec<_>>());
    let (proxy, next) = (TcpListener::bind("127.0.0.1:0").unwrap(), AtomicU64::new(0));
    let client = |mut proxy: BufReader<TcpStream>| {
        while let Some(number) = Some(next.fetch_add(1, SeqCst)).filter(|number| *number < total) {
            let headers = format!(
                "Host: localhost\r\nIdempotency-Key: {number}\r\nContent-Type: application/json\r\nContent-Length: 1"
            );
            let request = format!("POST {} HTTP/1.1\r\n{headers}\r\n\r\n1", key("counters", "k"));
            let mut statuses = (0..10_000).map(|_| {
                proxy.get_mut().write_all(request.as_bytes()).unwrap();
                head(&mut proxy).unwrap()[9..12].parse::<u16>().unwrap()
            });
            assert_eq!(statuses.find(|status| *status < 503), Some(204));
        }
    };
    thread::scope(|scope| {
        for number in 0..16 {
            let (to_proxy, (accepted, _)) = (dial(proxy.local_addr().unwrap()).unwrap(), proxy.accept().unwrap());
            scope.spawn(move || relay(accepted, addresses, fastrand::Rng::with_seed(seed() + number)));
            scope.spawn(|| client(to_proxy));
        }
        let kills = if total > usual { 10 } else { 2 };
        for kill in 1..=kills {
            while next.load(SeqCst) < total * kill / (kills + 1) {
                let before = next.load(SeqCst);
                wait_until("the clients go on", || next.load(SeqCst) > before || before >= total);
            }
            let at = kill as usize % servers_count;
            addresses.lock().unwrap()[at] = None;
            servers[at].kill();
            servers[at].warnings();
            servers[at] = start(at);
            addresses.lock().unwrap()[at] = servers[at].http;
        }
    });
    for server in &mut servers {
        assert_eq!(Client::of(server).get(&key("counters", "k"))["value"], total);
        server.warnings();
    }
}
