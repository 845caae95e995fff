//! The metrics show why writes are slow. Each test makes one cause, and checks that only the metrics of this cause
//! rise. `docs/operating/monitoring.md#diagnose-slow-writes` has the table of causes.

use std::collections::BTreeMap;
use std::process::Command;
use std::thread;

use ombak::internals::message::Request;

use crate::requests::{put, set, update};
use crate::support::{Server, can_trace, http_get, serve, skip};

/// The metrics of the causes.
const LOCK: &str = "ombak_lock_wait_seconds_count";
const ROOM: &str = "ombak_room_wait_seconds_count";
const DISK: &str = "ombak_store_sync_duration_seconds_sum";
const SCANS: &str = "ombak_scan_duration_seconds_count";

/// The current metrics, by their names and labels.
fn scrape(server: &Server) -> BTreeMap<String, f64> {
    let (_, text) = http_get(server.http.unwrap(), "/metrics", &[]);
    let samples = text.lines().filter(|line| !line.starts_with('#'));
    samples
        .map(|line| line.rsplit_once(' ').unwrap())
        .map(|(name, value)| (name.into(), value.parse().unwrap()))
        .collect()
}

/// The difference of each metric before and after `done`.
fn risen(server: &Server, done: impl FnOnce()) -> BTreeMap<String, f64> {
    let before = scrape(server);
    done();
    let after = scrape(server);
    after
        .into_iter()
        .map(|(name, value)| (name.clone(), value - before.get(&name).copied().unwrap_or_default()))
        .collect()
}

/// Sends requests on several connections at once, and waits for all answers.
fn send(server: &Server, connections: usize, requests: usize, request: impl Fn(usize, usize) -> Request + Sync) {
    thread::scope(|scope| {
        for connection in 0..connections {
            let request = &request;
            scope.spawn(move || {
                let mut client = server.connect();
                (0..requests).for_each(|number| drop(client.ask(&request(connection, number))));
            });
        }
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs strace")]
fn privileged_a_slow_disk() {
    if !can_trace() {
        return skip("strace needs permission to use ptrace");
    }
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let server = serve(&data);
    // Each sync of the log takes 10 ms more. With `-D` the child process is the server, and not strace.
    let delay =
        ["-D", "-f", "-qq", "-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_enter=10000", "-o", "/dev/null"];
    let mut command = Command::new("strace");
    command.args(delay).arg(server.get_program()).args(server.get_args()).current_dir("/");
    for (name, value) in server.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    let server = match Server::try_spawn(command, &data, &dir.path().join("log")) {
        Ok(server) => server,
        Err(why) => panic!("this test needs strace: {why}"),
    };
    let risen = risen(&server, || send(&server, 1, 20, |_, number| put("default", "b", &number.to_string(), "v")));
    assert!(risen[DISK] >= 0.2 && risen["ombak_durability_wait_seconds_sum"] >= 0.1, "{risen:?}");
    assert_eq!([risen[LOCK], risen[ROOM], risen[SCANS]], [0.0; 3]);
}

#[test]
fn many_clients_at_one_object() {
    let server = Server::start_with(&[("OMBAK_WORKER_THREADS", "4")]);
    let members: Vec<_> = (0..2000).map(|number| number.to_string()).collect();
    let members: Vec<_> = members.iter().map(String::as_str).collect();
    let of_one_object = risen(&server, || send(&server, 8, 10, |_, _| update("sets", "hot", set(&members, &[]))));
    assert!(of_one_object[LOCK] > 0.0 && of_one_object["ombak_lock_wait_seconds_sum"] > 0.0, "{of_one_object:?}");
    assert_eq!([of_one_object[ROOM], of_one_object[SCANS]], [0.0; 2]);
}

#[test]
fn too_many_siblings() {
    let server = Server::start_with(&[("OMBAK_SIBLINGS_WARN", "100")]);
    server.create_type("plain", r#"{"allow_mult":true}"#);
    let risen = risen(&server, || send(&server, 1, 80, |_, number| put("plain", "b", "k", &number.to_string())));
    let siblings = |up_to: &str| risen[&format!("ombak_object_siblings_bucket{{operation=\"put\",le=\"{up_to}\"}}")];
    assert_eq!([siblings("1"), siblings("64"), siblings("128")], [1.0, 64.0, 80.0]);
    assert_eq!([risen[LOCK], risen[ROOM], risen[SCANS]], [0.0; 3]);
}

#[test]
fn more_writes_than_memory_holds() {
    let memory = (32 * 1024 * 1024).to_string();
    let server = Server::start_with(&[("OMBAK_STORE_MEMORY_BYTES_MAX", &memory)]);
    // Together the values need more memory than the store has.
    let value = "v".repeat(1024 * 1024);
    let key = |connection: usize, number: usize| format!("{connection}-{number}");
    let risen = risen(&server, || {
        send(&server, 16, 4, |connection, number| put("default", "b", &key(connection, number), &value));
    });
    assert!(risen[ROOM] > 0.0 && risen["ombak_store_flush_duration_seconds_count"] > 0.0, "{risen:?}");
    // Two of these objects may share a lock, so the clients may also wait for each other.
    assert_eq!(risen[SCANS], 0.0);
}

#[test]
fn scans() {
    let server = Server::start();
    send(&server, 1, 300, |_, number| put("default", "b", &number.to_string(), "v"));
    let risen = risen(&server, || {
        assert_eq!(http_get(server.http.unwrap(), "/buckets/b/keys?keys=true", &[]).0, 200);
    });
    assert!(risen[SCANS] > 0.0 && risen["ombak_store_rows_scanned_total"] >= 300.0, "{risen:?}");
    assert_eq!(risen["ombak_listings_total{listed=\"keys\"}"], 1.0);
    assert_eq!([risen[LOCK], risen[ROOM]], [0.0; 2]);
}
