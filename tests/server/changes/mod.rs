//! Change feeds in the embedded store and its copies, and `ombak changes`.

mod any_store;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use serde_json::{Value as Json, json};

pub use self::any_store::retain;
use self::any_store::{FEED, HOUR, Mirror, status, write};
use crate::archives::{stop, wait_until_followed};
use crate::dumps::{embedded, succeeded};
use crate::support::{PATIENCE, Server, many_sockets, ombak, reserved_address, sized, text, wait_until};
use crate::v1::{Client, key};

fn metric(server: &Server, name: &str) -> Option<f64> {
    serde_json::from_str::<Json>(&server.printed(&["status", "--json"])).unwrap()["metrics"][name].as_f64()
}

fn now(server: &Server) -> String {
    Client::patient(server).get(&format!("{FEED}?since=now"))["next"].as_str().unwrap().to_owned()
}

#[test]
fn a_token_lasts_exactly_as_long_as_its_feed_stays_on() {
    let dir = tempfile::tempdir().unwrap();
    let start = || Server::start_on(&dir.path().join("data"), &[]);
    let (mut server, mut random) = (start(), fastrand::Rng::with_seed(1));
    let (mut of_type, mut own, mut tokens) = (0, None, Vec::<(String, u16)>::new());
    for step in 0..sized(50, 120) {
        let (ms, client) = (HOUR * random.u64(..3), &mut Client::of(&server));
        let props = json!({ "props": { "changes_retention_ms": ms } });
        match random.u8(..3) {
            0 => {
                client.write("PUT", "/types/maps/props", props);
                of_type = ms;
            }
            1 => {
                client.write("PUT", "/types/maps/buckets/b/props", props);
                own = Some(ms);
            }
            _ => {
                client.write("DELETE", "/types/maps/buckets/b/props", Json::Null);
                own = None;
            }
        }
        if step % 10 == 0 {
            server.kill();
            server = start();
        }
        match own.unwrap_or(of_type) {
            0 => tokens.iter_mut().for_each(|(_, expected)| *expected = 410),
            _ => tokens.push((now(&server), 200)),
        }
        for (token, expected) in tokens.iter().rev().take(10) {
            assert_eq!(status(&server, token), *expected, "step {step}");
        }
    }
    for value in [json!(-1), json!("1h"), json!(HOUR * 24 * 400)] {
        let props = json!({ "props": { "changes_retention_ms": value } }).to_string();
        assert_eq!(Client::of(&server).text("PUT", "/types/maps/props", &props).0, 400);
    }
}

#[test]
fn old_entries_go_and_a_longer_retention_does_not_hide_that() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = Server::start_on(&dir.path().join("data"), &[]);
    ["maps/b", "maps/kept"].iter().for_each(|bucket| retain(&server, bucket, HOUR));
    let (kept, client) = ("/v1/types/maps/buckets/kept", &mut Client::of(&server));
    let of_kept = client.get(&format!("{kept}/changes"))["next"].as_str().unwrap().to_owned();
    client.write("POST", &format!("{kept}/keys/k"), json!({}));
    let behind = now(&server);
    (0..300).for_each(|number| write(&server, &format!("{number:600}"), "v"));
    let caught_up = now(&server);
    retain(&server, "maps/b", 500);
    wait_until("it is too old", || status(&server, &caught_up) == 410);
    wait_until("all are deleted", || metric(&server, "ombak_store_rows_deleted_total") == Some(300.0));
    retain(&server, "maps/b", HOUR);
    server.kill();
    let server = Server::start_on(&dir.path().join("data"), &[]);
    assert_eq!([&behind, &caught_up, &of_kept].map(|token| status(&server, token)), [410, 200, 410]);
    assert_eq!(Client::of(&server).get(&format!("{kept}/changes?since={of_kept}"))["changes"][0]["key"], "k");
}

#[test]
fn pages_end_at_their_size_and_lose_no_key() {
    let server = Server::start_with(&[("OMBAK_FRAME_SIZE_BYTES_MAX", "100000")]);
    retain(&server, "maps/b", HOUR);
    let mirrors = [None, Some(now(&server))].map(|token| Mirror { token, ..Mirror::default() });
    let long_keys = (0..9).map(|number| (number.to_string().repeat(20_000), "v".to_owned()));
    let all: Vec<_> = long_keys.chain((0..600).map(|number| (format!("k{number}"), "v".repeat(number)))).collect();
    all.iter().for_each(|(name, value)| write(&server, name, value));
    for mut mirror in mirrors {
        assert!((0..).take_while(|_| mirror.step(&server, 1000)).count() > 3);
        assert!(json!(mirror.values) == all.iter().cloned().collect::<Json>());
    }
}

#[test]
fn a_copy_a_failover_and_a_repair_each_begin_another_history() {
    let dir = tempfile::tempdir().unwrap();
    let checkpoint = dir.path().join("checkpoint");
    let (url, interval) = (format!("file://{}/archive", dir.path().display()), ("OMBAK_ARCHIVE_INTERVAL_MS", "100"));
    let stale_reads = ("OMBAK_STANDBY_STALE_READS", "true");
    let mut primary = Server::start_with(&[("OMBAK_ARCHIVE_URL", &url), interval, stale_reads]);
    let mut standby = Server::start_with(&[("OMBAK_STANDBY_OF_ARCHIVE", &url), interval, stale_reads]);
    retain(&primary, "maps/b", HOUR);
    wait_until_followed(&primary, &standby);
    let (token, mut mirror) = (now(&primary), Mirror { token: Some(now(&standby)), ..Mirror::default() });
    write(&primary, "a", "v");
    wait_until_followed(&primary, &standby);
    primary.printed(&["backup", "--checkpoint", checkpoint.to_str().unwrap()]);
    standby.printed(&["promote"]);
    write(&standby, "b", "v");
    mirror.reach(&standby, json!({ "a": "v", "b": "v" }));
    wait_until("the primary has heard of it", || status(&primary, &token) == 410);
    assert_eq!(status(&primary, "now"), 503);
    let mut copy = Server::start_on(&checkpoint, &[]);
    assert_eq!([status(&standby, &token), status(&copy, &token)], [410; 2]);
    primary.warnings();
    standby.warnings();

    let token = now(&copy);
    write(&copy, "lost", "v");
    copy.kill();
    std::fs::remove_dir_all(checkpoint.join("log")).unwrap();
    embedded(&checkpoint).arg("repair").output().unwrap();
    let mut repaired = Server::start_on(&checkpoint, &[]);
    (0..20).for_each(|_| write(&repaired, "later", "v"));
    assert_eq!(status(&repaired, &token), 410);
    repaired.warnings();
}

#[test]
fn with_relaxed_durability_a_change_is_synced_before_it_shows() {
    let server = Server::start_with(&[("OMBAK_DURABILITY", "relaxed:5000")]);
    retain(&server, "maps/b", HOUR);
    let syncs = || metric(&server, "ombak_store_syncs_total").unwrap();
    let (mut mirror, before) = (Mirror::default(), syncs());
    for number in 0..20 {
        write(&server, "k", &number.to_string());
        mirror.reach(&server, json!({ "k": number.to_string() }));
    }
    assert!(syncs() >= before + 19.0);
}

#[test]
fn readers_that_wait_are_limited_and_do_not_delay_a_stop() {
    let mut server = Server::start_with(&[("OMBAK_WATCHERS_MAX", "1")]);
    retain(&server, "maps/b", HOUR);
    retain(&server, "b", HOUR);
    Client::of(&server).text("PUT", &key("default", "k"), "{\"json\": [1,\n\n2]}");
    let lines = Client::of(&server).events("/v1/types/default/buckets/b/changes?values=true&json=true", "");
    assert_eq!(Client::of(&server).refused("GET", &format!("{FEED}?wait_ms=1"), ""), "503 unavailable");
    server.expect_warning("watchers_max");
    stop(server);
    assert_eq!(lines.filter(|line| line.contains("[1,  2]")).count(), 1);
}

fn begin_request(server: &Server, query: &str, accept: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server.http.unwrap()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    write!(stream, "GET {FEED}?{query} HTTP/1.1\r\nHost: localhost\r\nAccept: {accept}\r\n\r\n").unwrap();
    stream
}

#[test]
fn a_long_poll_ends_when_its_client_does_and_before_its_token_is_too_old() {
    let server = Server::start();
    retain(&server, "maps/b", HOUR);
    let (mut poll, mut answer) = (begin_request(&server, "wait_ms=300000", "*/*"), String::new());
    poll.shutdown(Shutdown::Write).unwrap();
    poll.read_to_string(&mut answer).unwrap();
    assert!(answer.contains("\"changes\":[]"), "{answer}");
    retain(&server, "maps/b", 1000);
    assert_eq!(Client::of(&server).get(&format!("{FEED}?wait_ms=300000"))["changes"], json!([]));
}

#[test]
fn one_write_reaches_more_readers_than_there_are_turns() {
    let server = Server::start();
    retain(&server, "maps/b", HOUR);
    let kinds = [("wait_ms=300000", "*/*"), ("limit=1", "text/event-stream")];
    let readers: Vec<_> =
        kinds.repeat(100).iter().map(|(query, accept)| begin_request(&server, query, accept)).collect();
    Mirror::default().reach(&server, json!({}));
    write(&server, "awaited", "v");
    assert!(readers.iter().all(|reader| BufReader::new(reader).lines().any(|line| line.unwrap().contains("awaited"))));
}

#[test]
fn readers_that_take_nothing_do_not_hold_up_others() {
    let mut server = Server::start_with(&[
        ("OMBAK_BUFFERED_BYTES_MAX", "8MiB"),
        ("OMBAK_FRAME_SIZE_BYTES_MAX", "8MiB"),
        ("OMBAK_WRITE_TIMEOUT_MS", "3600000"),
        ("OMBAK_REQUEST_TIMEOUT_MS_DEFAULT", "3600000"),
    ]);
    retain(&server, "maps/b", HOUR);
    write(&server, "large", &"v".repeat(8_000_000));
    let mut mirror = Mirror { token: Some(now(&server)), ..Mirror::default() };
    let _sockets = many_sockets();
    let stalled: Vec<_> = (0..150).map(|_| begin_request(&server, "values=true", "text/event-stream")).collect();
    (0..200).for_each(|number| write(&server, &format!("k{number}"), "v"));
    while mirror.step(&server, 1000) {}
    assert_eq!(mirror.values.len(), 200);
    assert!(stalled.iter().any(|reader| reader.set_nonblocking(true).and_then(|()| reader.peek(&mut [0])).is_err()));
    server.kill();
    server.warnings();
}

#[test]
fn the_command_keeps_its_token_and_connects_again() {
    let dir = tempfile::tempdir().unwrap();
    let [data, file] = ["data", "token"].map(|name| dir.path().join(name));
    let mut server = Server::start_on(&data, &[("OMBAK_HTTP_LISTEN", &reserved_address())]);
    let address = server.http.unwrap().to_string();
    let changes = || {
        let mut command = ombak();
        command.args(["changes", "maps/b", "--host", &address, "--token-file"]).arg(&file);
        command
    };
    retain(&server, "maps/b", HOUR);
    write(&server, "a", "v");
    assert_eq!([0; 2].map(|_| succeeded(changes().output().unwrap())), ["{\"key\":\"a\",\"deleted\":false}\n", ""]);
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o640)).unwrap();
    let mut follower = changes().arg("--follow").stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    for name in ["b", "c"] {
        write(&server, name, "v");
        assert_eq!(lines.next().unwrap().unwrap(), format!(r#"{{"key":"{name}","deleted":false}}"#));
        server.kill();
        server = Server::start_on(&data, &[("OMBAK_HTTP_LISTEN", &address)]);
    }
    retain(&server, "maps/b", 0);
    assert_eq!(follower.wait().unwrap().code(), Some(3));
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o640);
    std::fs::write(&file, "notes").unwrap();
    assert!(text(&changes().output().unwrap().stderr).contains("does not contain a valid token"));
}
