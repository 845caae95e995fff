//! Watches on one server: what they tell, their limits, and `ombak watch`.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use serde_json::{Value as Json, json};

use crate::company::noise_text;
use crate::http::{TEXT, ask, expect_status};
use crate::support::{Server, ombak, reserved_address};
use crate::v1::{Client, Watcher, key};

#[test]
fn states_never_go_back_and_the_last_is_not_missed() {
    let server = Server::start();
    let counter = key("counters", "k");
    let value = |state: &Json| state["value"].as_i64().unwrap_or(0);
    let mut early = Watcher::of(&server, &counter);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let mut client = Client::of(&server);
                for _ in 0..25 {
                    client.write("POST", &counter, json!(1));
                    // A new watcher begins with all that was acknowledged, although the others still wait for it.
                    let acknowledged = value(&client.get(&counter));
                    assert!(value(&Watcher::of(&server, &counter).state()) >= acknowledged);
                }
            });
        }
    });
    let mut last = -1;
    while last < 100 {
        let next = value(&early.state());
        assert!(next > last, "{next} after {last}");
        last = next;
    }
}

#[test]
fn a_large_object_has_a_small_event_for_each_change() {
    let server = Server::start();
    let (mut client, set, plain) = (Client::of(&server), key("sets", "k"), key("default", "k"));
    let mut watcher = Watcher::of(&server, &set);
    watcher.state();
    // This is the largest event: JSON takes six bytes for each of these.
    client.write("POST", &set, json!({ "add": "\u{1}".repeat(32_000) }));
    assert_eq!(watcher.state(), client.get(&set));
    for member in ["a", "b"] {
        client.write("POST", &set, json!({ "add": member.repeat(1000) }));
        assert_eq!(watcher.state(), json!({ "type": "set", "too_large": true }));
    }
    client.write("PUT", &plain, json!({ "value": "v".repeat(33_000) }));
    assert_eq!(Watcher::of(&server, &plain).state(), json!({ "type": "object", "too_large": true }));
}

#[test]
fn a_watcher_that_does_not_read_holds_up_nobody() {
    let server = Server::start();
    let (mut client, plain) = (Client::of(&server), key("default", "k"));
    let (mut slow, mut quick) = (Watcher::of(&server, &plain), Watcher::of(&server, &plain));
    quick.state();
    // These events are 15 MB, which is more than the buffers of a socket hold.
    let value = |round: usize| format!("{round}{}", "\u{1}".repeat(32_000));
    for round in 0..80 {
        client.write("PUT", &plain, json!({ "value": value(round) }));
        assert!(quick.state()["siblings"][0]["value"] == value(round));
    }
    slow.until(|state| state["siblings"][0]["value"] == value(79));
}

#[test]
fn a_write_that_does_not_reach_the_disk_is_not_told() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start_on_small_disk(&dir.path().join("data"), 9 * 1024 * 1024);
    let mut watcher = Watcher::of(&server, &key("default", "k"));
    watcher.state();
    let noise = noise_text(0, 12 * 1024 * 1024);
    expect_status(503, &ask(&server, "PUT /buckets/b/keys/k", &[TEXT], &noise));
    let (name, problem) = watcher.event().unwrap();
    assert_eq!((&name[..], &problem["status"], watcher.event()), ("error", &json!(503), None));
}

#[test]
fn watchers_have_a_limit_and_do_not_delay_a_stop() {
    let env =
        [("OMBAK_WATCHERS_MAX", "2"), ("OMBAK_REQUESTS_IN_FLIGHT_MAX", "1"), ("OMBAK_DRAIN_TIMEOUT_MS", "3600000")];
    let mut server = Server::start_with(&env);
    let (mut client, map) = (Client::of(&server), key("maps", "k"));
    let mut first = Watcher::of(&server, &map);
    for _ in 0..3 {
        let once = ask(&server, &format!("GET {map}/watch?events=1"), &[], "");
        assert!(once.ends_with("event: state\ndata: {\"type\":null}\n\n\r\n0\r\n\r\n"), "{once}");
    }
    let _second = Watcher::of(&server, &key("maps", "other"));
    assert_eq!(client.refused("GET", &format!("{map}/watch"), ""), "503 unavailable");
    server.expect_warning("watchers_max");
    first.state();
    server.signal("TERM");
    assert_eq!(first.event(), None);
    assert!(server.wait().success());
}

#[test]
fn the_command_prints_events_and_outlives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let mut server = Server::start_on(&data, &[("OMBAK_HTTP_LISTEN", &reserved_address())]);
    let host = server.http.unwrap().to_string();
    let refused = server.ombak(&["watch", "none/b", "k", "--host", &host]);
    assert_eq!((refused.status.code(), &refused.stderr[..]), (Some(1), &b"ombak: there is no such bucket type\n"[..]));
    let mut watch = ombak();
    watch.args(["watch", "sets/b", "..", "--events", "4"]).env("OMBAK_HTTP_LISTEN", &host);
    let mut watch = watch.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), r#"{"type":null}"#);
    server.printed(&["update", "sets/b", "..", r#"{"add":"\u009b"}"#]);
    assert!(lines.next().unwrap().starts_with(r#"{"type":"set","value":["\u009b"]"#));
    server.kill();
    let away = Server::start_on(&data, &[]);
    away.printed(&["update", "sets/b", "..", r#"{"add":"missed"}"#]);
    drop(away);
    let server = Server::start_on(&data, &[("OMBAK_HTTP_LISTEN", &host)]);
    assert!(lines.next().unwrap().contains("missed"));
    server.printed(&["del", "sets/b", ".."]);
    assert_eq!(lines.collect::<Vec<_>>(), [r#"{"type":null}"#]);
    assert!(watch.wait().unwrap().success());
}
