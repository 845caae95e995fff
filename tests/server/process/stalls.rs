//! A server whose disk, log reader or process stalls, or whose connections are used up.

use std::io::{BufRead, BufReader, PipeReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ombak::internals::control::ControlRequest;
use serde_json::json;
use tempfile::TempDir;

use crate::dumps::{expect_refusal, succeeded};
use crate::in_process::request;
use crate::requests::put;
use crate::support::{Env, Server, http_get, ombak, serve, skip, stop, wait_until};
use crate::v1::{Client, key};

const HANG: &str = r#"
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_hung(void) { return access(getenv("HANG_FILE"), F_OK) == 0; }
static void hang(void) { while (is_hung()) usleep(10000); }
"#;
const SYNCS: &str = "
int fdatasync(int file) { hang(); return syscall(SYS_fdatasync, file); }
int fsync(int file) { hang(); return syscall(SYS_fsync, file); }
";
/// The system has cached nothing.
const READS: &str = "
long pread64(int file, void *to, size_t size, long at) { hang(); return syscall(SYS_pread64, file, to, size, at); }
long preadv64v2() { errno = EAGAIN; return -1; }
long preadv2() { errno = EAGAIN; return -1; }
";

const BLOCKED_LINES: &str = r#"ombak_log_lines_dropped_total{reason="blocked"}"#;

fn probe(server: &Server, path: &str) -> u16 {
    http_get(server.http.unwrap(), path, &[]).0
}

/// Starts a server in which some calls hang while the file `hang` exists in `dir`.
fn server_with_hanging(calls: &str, dir: &Path, env: Env) -> Option<Server> {
    if ombak().env("LD_TRACE_LOADED_OBJECTS", "1").arg("--version").output().unwrap().stdout.starts_with(b"ombak ") {
        skip("a statically linked program ignores LD_PRELOAD");
        return None;
    }
    let [source, library, hang] = ["disk.c", "disk.so", "hang"].map(|name| dir.join(name));
    std::fs::write(&source, [HANG, calls].concat()).unwrap();
    let mut compiler = Command::new(std::env::var("CC").unwrap_or_else(|_| "cc".into()));
    succeeded(compiler.args(["-shared", "-fPIC", "-o"]).args([&library, &source]).output().unwrap());
    let [library, hang] = [&library, &hang].map(|path| path.to_str().unwrap());
    Some(Server::start_with(
        &[&[("LD_PRELOAD", library), ("HANG_FILE", hang), ("OMBAK_WORKER_THREADS", "1")], env].concat(),
    ))
}

#[test]
#[cfg(target_env = "gnu")]
fn a_hung_read_stalls_only_the_requests_that_need_it() {
    let dir = tempfile::tempdir().unwrap();
    // So little memory keeps no large flushed memtable.
    let Some(mut server) = server_with_hanging(READS, dir.path(), &[("OMBAK_STORE_MEMORY_BYTES_MAX", "32MiB")]) else {
        return;
    };
    let client = &mut Client::of(&server);
    let members: Vec<_> = (0..20_000).map(|number| format!("{number:05}{:0400}", 0)).collect();
    client.write("POST", &key("sets", "large"), json!({ "add_all": members }));
    server.printed(&["compact"]);
    client.write("POST", &key("counters", "hot"), json!(1));
    // The header of the set is cached now, but not its members.
    client.get(&(key("sets", "large") + "/members?limit=1"));

    std::thread::scope(|scope| {
        // A failed assertion also ends the hang.
        let hang = tempfile::Builder::new().prefix("hang").rand_bytes(0).tempfile_in(dir.path()).unwrap();
        let server = &server;
        let read = |path: String| scope.spawn(move || Client::patient(server).get(&path));
        let lookups: Vec<_> = (0..40).map(|_| read(key("sets", "large") + "/members/" + &members[15_000])).collect();
        let scan = read(key("sets", "large"));
        wait_until("the file is logged", || {
            server.logged("a disk read is slow").iter().any(|it| it.contains("tables"))
        });
        assert_eq!(["/livez", "/readyz", "/metrics"].map(|path| probe(server, path)), [200; 3]);
        client.write("POST", &key("counters", "hot"), json!(1));
        assert_eq!(client.get(&key("counters", "hot"))["value"], 2);
        assert!(server.failing_status().contains("check the disk"));
        assert!(!scan.is_finished() && lookups.iter().all(|lookup| !lookup.is_finished()));
        drop(hang);
        assert_eq!(scan.join().unwrap()["value"], json!(members));
    });
    assert!(server.warnings().iter().all(|warning| warning.contains("a disk read is slow")));
}

#[test]
fn a_hung_disk_fails_the_health_checks_until_it_responds() {
    let dir = tempfile::tempdir().unwrap();
    let (hang, archive) = (dir.path().join("hang"), format!("file://{}/archive", dir.path().display()));
    let Some(mut server) = server_with_hanging(SYNCS, dir.path(), &[("OMBAK_ARCHIVE_URL", &archive)]) else { return };
    let (_, alert) = include_str!("../../../deploy/prometheus/alerts.yml").split_once("sync_age_seconds >= ").unwrap();
    let limit: f64 = alert.split(' ').next().unwrap().parse().unwrap();
    let is_alerting = || server.metric("ombak_store_sync_age_seconds") >= limit;
    let mut connection = server.connect();
    connection.ask(&put("default", "b", "before", "v"));

    std::fs::write(&hang, "").unwrap();
    let write = put("default", "b", "during", "v");
    connection.send_frame(write.code().number(), &write.encode());
    wait_until("the slow sync is logged", || !server.logged("a disk sync is slow").is_empty());
    wait_until("/writez fails", || probe(&server, "/writez") == 503);
    assert!(is_alerting(), "a sync that is merely slow must not fail /writez");
    assert_eq!(["/readyz", "/livez"].map(|path| probe(&server, path)), [503, 200]);
    let status = server.failing_status();
    assert!(status.contains("a disk sync has not finished") && status.contains("until then"), "{status}");
    wait_until("the stall is logged", || server.logged("a disk sync has not finished").len() == 1);

    std::fs::remove_file(&hang).unwrap();
    assert_eq!(connection.receive().0, write.code().number() + 1);
    wait_until("the server recovers", || {
        probe(&server, "/writez") == 200 && !is_alerting() && server.ombak(&["status"]).status.success()
    });
    wait_until("the recovery is logged", || server.logged("the disk responds again").len() == 1);
    server.expect_warning("a disk sync has not finished");

    std::fs::write(&hang, "").unwrap();
    connection.send_frame(write.code().number(), &write.encode());
    wait_until("the next sync hangs", || server.metric("ombak_store_sync_age_seconds") > 1.0);
    let stopped = std::thread::scope(|scope| {
        let stopping = scope.spawn(|| server.ombak(&["stop"]));
        drop(connection);
        wait_until("the server gives up its last upload", || !server.logged("may lack the last writes").is_empty());
        std::fs::remove_file(&hang).unwrap();
        stopping.join().unwrap()
    });
    assert_eq!(stopped.status.code(), Some(3), "{stopped:?}");
}

/// Starts a server whose log nobody reads yet, and sends requests until it has dropped lines.
fn server_with_blocked_log() -> (TempDir, PipeReader, Server) {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    std::fs::write(data.with_extension("log"), "").unwrap();
    let (reader, writer) = std::io::pipe().unwrap();
    let mut command = serve(&data);
    command.env("OMBAK_ACCESS_LOG", "true");
    let server = Server::spawn(command, &data, writer.into());
    let mut connection = server.connect();
    let write = put("default", &"b".repeat(20_000), "k", "v");
    wait_until("lines are dropped", || {
        (0..100).for_each(|_| drop(connection.ask(&write)));
        server.metric(BLOCKED_LINES) > 0.0
    });
    (dir, reader, server)
}

#[test]
fn a_blocked_log_delays_neither_requests_nor_a_shutdown() {
    let (_dir, _reader, server) = server_with_blocked_log();
    assert_eq!(probe(&server, "/writez"), 200);
    server.printed(&["test"]);
    stop(server);
}

#[test]
fn a_log_that_resumes_reports_the_dropped_lines_and_gets_the_last_ones() {
    let (_dir, reader, server) = server_with_blocked_log();
    let mut reader = BufReader::new(reader);
    let report = (&mut reader).lines().map(Result::unwrap).find(|line| line.contains("lines were dropped")).unwrap();
    assert!(report.ends_with(&format!("lines={}", server.metric(BLOCKED_LINES))), "{report}");
    server.signal("TERM");
    let mut rest = String::new();
    reader.read_to_string(&mut rest).unwrap();
    assert!(rest.contains("no longer accepting requests"), "{rest}");
}

#[test]
fn warnings_about_one_object_are_limited_and_hide_no_others() {
    let mut server = Server::start_with(&[("OMBAK_OBJECT_SIZE_BYTES_WARN", "1")]);
    let mut connection = server.connect();
    for key in [&["hot"; 50][..], &["other"]].concat() {
        connection.ask(&put("default", "b", key, "value"));
    }
    let warnings = server.warnings();
    assert!(warnings.len() <= 11 && warnings.last().unwrap().contains("other"), "{warnings:?}");
    assert_eq!(server.metric(r#"ombak_log_lines_dropped_total{reason="repeated"}"#) as usize, 51 - warnings.len());
}

#[test]
fn the_connection_limit_is_reported_with_the_addresses_of_the_clients() {
    let mut server = Server::start_with(&[("OMBAK_CONNECTIONS_MAX", "2"), ("OMBAK_METRICS_LISTEN", "127.0.0.1:0")]);
    let blocked = || server.metric(r#"ombak_connections_blocked{door="pbc"}"#);
    let mut open = [server.connect(), server.connect()];
    open.iter_mut().for_each(|connection| connection.expect_alive());
    assert_eq!(blocked(), 0.0);
    let mut waiting = server.connect();
    wait_until("a client waits", || blocked() == 1.0);
    let status = server.failing_status();
    assert!(status.contains("pbc connections: 2 from 127.0.0.1") && status.contains("connections_max"), "{status}");
    drop(open);
    waiting.expect_alive();
    assert_eq!(blocked(), 0.0);
    server.printed(&["status"]);
    server.expect_warning("2 from 127.0.0.1");
}

fn paused_server() -> Server {
    let server = Server::start();
    server.signal("STOP");
    wait_until("all threads are stopped", || {
        let mut threads = std::fs::read_dir(format!("/proc/{}/task", server.pid())).unwrap();
        threads.all(|thread| std::fs::read_to_string(thread.unwrap().path().join("stat")).unwrap().contains(") T "))
    });
    server
}

/// The paused clock skips the default timeout.
#[tokio::test(start_paused = true)]
async fn control_requests_to_a_paused_server_time_out_and_have_no_effect() {
    let server = paused_server();
    let create = ControlRequest::BucketTypeCreate { name: "late".to_owned(), props_json: None };
    let result = tokio::time::timeout(Duration::from_secs(600), request(&server.data_dir, &create)).await.unwrap();
    let error = result.unwrap_err().to_string();
    assert!(error.ends_with("did not respond within 60s; the request was not sent"), "{error}");
    for command in ["status", "ping", "test", "ringready"] {
        expect_refusal(server.ombak(&[command, "--timeout", "50ms"]), "did not respond within 50ms");
    }
    server.signal("CONT");
    assert!(!server.printed(&["bucket-type", "list"]).contains("late"));
}

/// The request is sent without a probe, as if the server had stalled just after the probe.
#[test]
fn an_abandoned_stop_has_no_effect() {
    let server = paused_server();
    let mut stream = UnixStream::connect(server.data_dir.join("control.sock")).unwrap();
    stream.write_all(b"{\"version\":1,\"body\":{\"request\":\"stop\"}}\n").unwrap();
    drop(stream);
    server.signal("CONT");
    wait_until("the server has closed that connection", || {
        server.metric(r#"ombak_connections_accepted_total{door="control"}"#) == 1.0
            && server.metric(r#"ombak_connections{door="control"}"#) == 0.0
    });
    assert_eq!(probe(&server, "/readyz"), 200);
}
