//! Large answers, exports and imports in a server whose memory has a cap.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};

use ombak::internals::client::encode_request;
use ombak::internals::message::generated::MapUpdate;
use serde_json::json;

use super::{MIB, QUIET, bytes_of, noise, put_bytes};
use crate::export::any_store::{import, imported};
use crate::requests::{fetch, in_register, map, update};
use crate::support::{Connection, Env, Server, after_shell, many_sockets, ombak, serve, setting, sized, text};
use crate::v1::{Client, key};

const CAP: &str = "ulimit -d 1048576";
/// Keeps paused and waiting readers in place, however long a busy machine takes for the test.
const LONG_TIMEOUTS: [(&str, &str); 2] =
    [("OMBAK_WRITE_TIMEOUT_MS", "3600000"), ("OMBAK_REQUEST_TIMEOUT_MS_DEFAULT", "3600000")];

pub(super) fn capped(dir: &Path) -> Server {
    capped_with(dir, &[])
}

fn capped_with(dir: &Path, env: Env) -> Server {
    let (data, log) = (dir.join("data"), dir.join("data.log"));
    let mut command = after_shell(CAP, &serve(&data));
    command.envs(QUIET).envs(env.iter().copied());
    Server::try_spawn(command, &data, &log).unwrap()
}

#[test]
fn many_readers_of_large_objects_wait_for_their_memory() {
    // The values, the budget and the bound grow together. At 4, the budget is the default under the cap.
    let scale = setting("OMBAK_TEST_READERS_SCALE", sized(1, 4)) as usize;
    let dir = tempfile::tempdir().unwrap();
    let budget = (scale * 24 * MIB).to_string();
    let limits = [("OMBAK_BUFFERED_BYTES_MAX", budget.as_str()), ("OMBAK_WORKER_THREADS", "2")];
    let server = capped_with(dir.path(), &[limits, LONG_TIMEOUTS].concat());
    let idle = server.memory("VmHWM").unwrap();
    put_bytes(&server, ("default", "b", "k"), noise(0, scale * 5 * MIB));
    let members: Vec<_> = (0..scale * 60).map(|member| format!("{member:04}").repeat(25_000)).collect();
    imported(
        &server,
        json!({"bucket_type": "sets", "bucket": "b", "key": "k", "type": "set", "value": members}).to_string(),
    );
    for (bucket_type, size_bytes) in [("default", scale * 5 * MIB), ("sets", scale * 6_000_000)] {
        std::thread::scope(|scope| {
            for _ in 0..16 {
                scope.spawn(|| {
                    let (status, body) = Client::patient(&server).text("GET", &key(bucket_type, "k"), "");
                    assert!(status == 200 && body.len() > size_bytes, "{status}");
                });
            }
        });
    }
    let grown = (server.memory("VmHWM").unwrap() - idle) as usize / MIB;
    println!("the peak has grown by {grown} MiB");
    // Without the budget, the peak grows by more than 100 MiB at scale 1.
    assert!(grown < scale * 80);
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn pages_with_values_read_ahead_only_within_the_budget() {
    let server = Server::start_with(&[("OMBAK_BUFFERED_BYTES_MAX", "16MiB"), ("OMBAK_FRAME_SIZE_BYTES_MAX", "4MiB")]);
    let members: Vec<_> = (0..5).map(|member| member.to_string().repeat(11_000)).collect();
    let client = &mut Client::of(&server);
    (0..100).for_each(|name| client.write("POST", &key("sets", &name.to_string()), json!({ "add": members })));
    let before = server.memory("VmHWM").unwrap();
    let ask = |_| {
        let mut reader = std::net::TcpStream::connect(server.http.unwrap()).unwrap();
        reader.write_all(b"GET /v1/types/sets/buckets/b/keys?values=true HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        reader
    };
    let _sockets = many_sockets();
    let _readers: Vec<_> = (0..400).map(ask).collect();
    // These come after the first turn of each reader.
    (0..50).for_each(|_| drop(Client::patient(&server).get(&key("sets", "0"))));
    let grown = server.memory("VmHWM").unwrap() - before;
    assert!(grown < 250 * MIB as u64, "{grown}");
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn zero_bytes_are_read_exported_and_imported() {
    let dir = tempfile::tempdir().unwrap();
    let server = capped(dir.path());
    put_bytes(&server, ("default", "b", "k"), vec![0; 48 * MIB]);
    server.connect().ask(&update("maps", "k", map(&[], &[in_register("r", &"\0".repeat(40 * MIB))])));
    let lines = server.printed(&["export"]);
    assert!((88 * MIB..120 * MIB).contains(&lines.len()), "{}", lines.len());
    assert_eq!(imported(&server, lines), "Imported 2 objects\n");
    let mut client = Client::of(&server);
    assert!(bytes_of(&client.get(&key("default", "k"))["siblings"][0]["value"]) == vec![0; 48 * MIB]);
    assert!(bytes_of(&client.get(&key("maps", "k"))["value"]["r_register"]) == vec![0; 40 * MIB]);
    // Riak's JSON has no base64, so this answer would have 240 MiB.
    let (status, body) = crate::support::http_get(server.http.unwrap(), "/types/maps/buckets/b/datatypes/k", &[]);
    assert!(status == 500 && body.contains("exceeds the response size limit"), "{status} {body}");
}

#[test]
fn a_line_that_would_take_too_much_memory_is_refused_with_its_number() {
    let dir = tempfile::tempdir().unwrap();
    let server = capped(dir.path());
    let start = r#"{"bucket":"b","key":"k","siblings":[{"value":"v"}]}
{"bucket_type":"sets","bucket":"b","key":"k","type":"set","value":[""#;
    let refused = import(&server, format!("{start}{}\"]}}\n", "1234567\",\"".repeat(5_000_000)));
    assert!(text(&refused.stderr).contains("line 2: needs more than 402653184 bytes of memory"), "{refused:?}");

    let mut command = ombak();
    command.arg("--data-dir").arg(&server.data_dir).args(["import", "jsonl", "-"]);
    let mut child = after_shell(CAP, &command).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (mut input, piece) = (child.stdin.take().unwrap(), vec![b'x'; MIB]);
    input.write_all(start.as_bytes()).unwrap();
    assert!((0..520).try_for_each(|_| input.write_all(&piece)).is_err());
    let refused = child.wait_with_output().unwrap();
    assert!(refused.status.code() == Some(1) && text(&refused.stderr).contains("line 2: needs"), "{refused:?}");
    assert_eq!(Client::of(&server).get(&key("default", "k"))["siblings"][0]["value"], "v");
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn a_large_set_is_printed_by_fetch_and_refused_by_an_import_from_riak() {
    const SMALL_CAP: &str = "ulimit -d 262144";
    let dir = tempfile::tempdir().unwrap();
    let (source, data) = (capped(dir.path()), dir.path().join("target"));
    let target = Server::try_spawn(after_shell(SMALL_CAP, &serve(&data)), &data, &dir.path().join("log")).unwrap();
    let line = |number: u32| {
        let members = (0..100_000).map(|member| format!(r#"{{"base64":"////{:08}"}}"#, 100_000 * number + member));
        let (members, is_continued) = (members.collect::<Vec<_>>().join(","), number > 0);
        format!(
            r#"{{"bucket_type":"sets","bucket":"b","key":"k","type":"set","continued":{is_continued},"value":[{members}]}}"#
        ) + "\n"
    };
    imported(&source, (0..4).map(line).collect::<String>());
    source.printed(&["update", "sets/b", "small", r#"{"add":"m"}"#]);
    let from = source.address.to_string();
    let fetched = after_shell(SMALL_CAP, ombak().args(["fetch", "sets/b", "k", "--host", &from])).output().unwrap();
    assert_eq!(text(&fetched.stdout).matches("base64").count(), 400_000, "{}", text(&fetched.stderr));

    let refused = target.ombak(&["import", "riak", "--from", &from, "--type", "sets"]);
    let is_named = text(&refused.stdout).contains(
        "sets/b/k: the data type is too large to import: the value needs more than half of the server's spare memory",
    );
    assert!(is_named && !refused.status.success(), "{refused:?}");
    assert_eq!(target.printed(&["keys", "sets/b"]), "small\n");
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn heavy_lines_are_imported_beside_large_reads_and_writes() {
    let dir = tempfile::tempdir().unwrap();
    let server = capped(dir.path());
    put_bytes(&server, ("default", "b", "k"), noise(0, 45 * MIB));
    let body = format!(r#"{{"value":{{"base64":"{}"}}}}"#, "AQID".repeat(15 * MIB));
    let members = "1234567\",\"".repeat(2_300_000);
    let line = format!(r#"{{"bucket_type":"sets","bucket":"b","key":"k","type":"set","value":["{members}"]}}"#);
    let (begun, is_done) = (Barrier::new(7), AtomicBool::new(false));
    std::thread::scope(|scope| {
        for (method, body) in [("GET", ""), ("PUT", &body)].repeat(3) {
            let (server, begun, is_done) = (&server, &begun, &is_done);
            scope.spawn(move || {
                begun.wait();
                while !is_done.load(Ordering::Relaxed) {
                    let (status, _) = Client::patient(server).text(method, &key("default", "k"), body);
                    assert!([200, 204, 503].contains(&status), "{method} {status}");
                }
            });
        }
        begun.wait();
        let output = import(&server, line + "\n");
        is_done.store(true, Ordering::Relaxed);
        assert!(output.status.success(), "{output:?}");
    });
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn fetches_that_wait_for_memory_keep_no_old_values_alive() {
    let dir = tempfile::tempdir().unwrap();
    let server = capped_with(dir.path(), &LONG_TIMEOUTS);
    put_bytes(&server, ("default", "b", "k"), vec![0; 45 * MIB]);
    let mut paused = Connection::open(server.http.unwrap());
    paused.send(b"GET /buckets/b/keys/k HTTP/1.1\r\nHost: localhost\r\n\r\n");
    paused.stream.peek(&mut [0]).unwrap();
    let wait_behind_a_new_value = |number: u8| {
        let register = MapUpdate { register_op: Some(vec![number; 40 * MIB].into()), ..in_register("r", "") };
        server.connect().ask(&update("maps", "k", map(&[], &[register])));
        let mut waiting = server.connect();
        waiting.send(&encode_request(&fetch("maps", "k")).unwrap());
        waiting
    };
    let _waiting: Vec<_> = (0..24).map(wait_behind_a_new_value).collect();
    server.connect().expect_alive();
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn fetches_that_wait_for_memory_keep_few_flushed_rows_alive() {
    // A crowd of one moment, and then readers of many moments.
    for (moments, readers) in [(1, 100), (60, 1)] {
        let limits = [("OMBAK_STORE_MEMORY_BYTES_MAX", "64MiB"), ("OMBAK_BUFFERED_BYTES_MAX", "128MiB")];
        let server = super::start(&[limits, LONG_TIMEOUTS].concat());
        put_bytes(&server, ("default", "b", "k"), vec![0; 49 * MIB]);
        let mut paused = Connection::open(server.http.unwrap());
        paused.send(b"GET /buckets/b/keys/k HTTP/1.1\r\nHost: localhost\r\n\r\n");
        paused.stream.peek(&mut [0]).unwrap();
        let register = |number: u64| MapUpdate {
            register_op: Some(noise(number, 900).into()),
            ..in_register(&number.to_string(), "")
        };
        let write = update("maps", "k", map(&[], &(0..5000).map(register).collect::<Vec<_>>()));
        let (before, mut waiting) = (server.memory("VmHWM").unwrap(), Vec::new());
        for _ in 0..moments {
            server.connect().ask(&write);
            for _ in 0..readers {
                let mut reader = server.connect();
                reader.send(&encode_request(&fetch("maps", "k")).unwrap());
                waiting.push(reader);
            }
        }
        (0..10).for_each(|_| drop(server.connect().ask(&write)));
        let grown = server.memory("VmHWM").unwrap().saturating_sub(before);
        assert!(grown < 400 * MIB as u64, "{moments} moments: {grown}");
        waiting.truncate(1);
        drop(paused);
        assert!(waiting[0].receive().1.len() > 5000 * 900);
    }
}

#[test]
fn the_default_budget_shrinks_with_the_cap_and_another_does_not() {
    let dir = tempfile::tempdir().unwrap();
    for (configured, expected) in [("256MB", 96 * MIB), ("200MB", 200 * MIB)] {
        let data = dir.path().join(configured);
        let mut command = after_shell(CAP, &serve(&data));
        command.env("OMBAK_BUFFERED_BYTES_MAX", configured);
        let server = Server::try_spawn(command, &data, &dir.path().join("log")).unwrap();
        let (_, metrics) = crate::support::http_get(server.http.unwrap(), "/metrics", &[]);
        assert!(metrics.contains(&format!("\nombak_buffered_max_bytes {expected}\n")), "{configured}");
    }
}

#[test]
fn an_idle_server_leaves_its_cap_to_the_work() {
    let dir = tempfile::tempdir().unwrap();
    let (data, log) = (dir.path().join("data"), dir.path().join("data.log"));
    let server = Server::try_spawn(after_shell("ulimit -d 1200000", &serve(&data)), &data, &log).unwrap();
    assert!(server.memory("VmData").unwrap() < 500 * MIB as u64);
}
