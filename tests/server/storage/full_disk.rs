//! The disk is full. No acknowledged write is lost, every client gets an error, and a restart with free space works.

use std::sync::LazyLock;

use ombak::internals::message::Reply;

use crate::requests::{counter, get, put, update};
use crate::support::{Connection, Server, broken_pipe, http_get, text};
use crate::v1::{Client, key};

pub(super) const MIB: usize = 1024 * 1024;

/// Each file of the log fits into this, but the first table does not.
const DISK_BYTES: u64 = 32 * MIB as u64;
/// This is more than the memory holds before the store writes a table.
const VALUES_MAX: usize = 1000;

/// A value of one MiB that does not compress. Each number has its own.
pub(super) fn value(number: usize) -> String {
    // The values can share their random part, because the store's compression looks back only 64 KiB.
    static RANDOM: LazyLock<String> = LazyLock::new(|| {
        let mut random = fastrand::Rng::with_seed(0);
        std::iter::repeat_with(|| random.alphanumeric()).take(2 * MIB).collect()
    });
    format!("{number} {}", &RANDOM[number..][..MIB])
}

/// Puts values until one is refused. Returns the number of acknowledged puts, and the error.
fn fill(connection: &mut Connection) -> (usize, String) {
    let mut acknowledged = 0;
    let refusal = loop {
        match connection.ask(&put("default", "b", &acknowledged.to_string(), &value(acknowledged))) {
            Reply::Put(_) => acknowledged += 1,
            Reply::Error(error) => break text(&error.errmsg),
            reply => panic!("{reply:?}"),
        }
        assert!(acknowledged < VALUES_MAX, "the disk is never full");
    };
    assert!(acknowledged > 10);
    (acknowledged, refusal)
}

/// `ombak status` has an exit code for a store that failed. It is neither that of a running server (0) nor that of no
/// server (1).
pub(super) fn assert_status_of_failure(server: &Server, refusal: &str) {
    let status = server.ombak(&["status"]);
    assert_eq!(status.status.code(), Some(3), "{status:?}");
    let printed = text(&status.stdout);
    assert!(printed.contains(refusal), "{printed}");
    assert!(!printed.contains("is running"), "{printed}");
}

#[test]
fn a_full_disk_makes_the_store_read_only_until_there_is_room() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let mut server = Server::start_on_small_disk(&data, DISK_BYTES);
    let mut connection = server.connect();
    let (acknowledged, refusal) = fill(&mut connection);
    assert!(refusal.contains("failed"), "{refusal}");

    // Every later write gets this error, on every connection. Reads still work.
    let refusal = connection.refused(&put("default", "b", "more", "x"));
    assert!(refusal.starts_with("the store is read-only since a write failed: "), "{refusal}");
    let mut other = server.connect();
    assert_eq!(other.refused(&update("counters", "c", counter(1))), refusal);
    other.expect_alive();
    let transaction = r#"{"atomic": true, "writes": [{"key": "a", "increment": 1}, {"key": "b", "increment": 1}]}"#;
    let client = &mut Client::of(&server);
    assert_eq!(client.refused("POST", "/v1/types/counters/buckets/b/write", transaction), "503 unavailable");
    assert_eq!(client.refused("GET", &key("counters", "a"), ""), "404 not_found");
    for number in [0, acknowledged - 1] {
        match other.ask(&get("default", "b", &number.to_string())) {
            Reply::Get(reply) => assert_eq!(reply.content[0].value, value(number)),
            reply => panic!("{reply:?}"),
        }
    }
    assert_status_of_failure(&server, &refusal);
    let http = server.http.unwrap();
    assert_eq!(http_get(http, "/livez", &[]).0, 200, "a restart makes no room");
    assert_eq!(http_get(http, "/readyz", &[]), (503, "not ready\n".to_owned()));
    let (status, checks) = http_get(http, "/readyz?verbose", &[]);
    assert!(status == 503 && checks.starts_with(&format!("store: {refusal}\n")), "{checks}");
    assert!(http_get(http, "/metrics", &[]).1.contains("\nombak_store_failed 1\n"));
    server.signal("TERM");
    assert!(server.wait().success());
    drop(server);

    // While the disk stays full, a server starts all the same, and leaves nothing of the table that it could not write.
    let server = Server::start_on_small_disk(&data, DISK_BYTES);
    let mut connection = server.connect();
    for number in [0, acknowledged - 1] {
        let reply = connection.ask(&get("default", "b", &number.to_string()));
        assert!(matches!(reply, Reply::Get(reply) if reply.content[0].value == value(number)));
    }
    for refusal in [refusal, connection.refused(&put("default", "b", "more", "x"))] {
        let needed = refusal.split_once("the server needs ").and_then(|(_, rest)| rest.split_once(" bytes"));
        assert!(needed.expect(&refusal).0.parse::<usize>().unwrap() > acknowledged * MIB, "{refusal}");
    }
    let mut tables = std::fs::read_dir(data.join("rows/tables")).unwrap();
    assert!(tables.all(|table| table.unwrap().metadata().unwrap().len() < MIB as u64));
    drop(server);

    // The next server must not fail because of the warnings of this one.
    std::fs::remove_file(data.with_extension("log")).unwrap();
    let server = Server::start_on(&data, &[]);
    let mut connection = server.connect();
    for number in 0..acknowledged {
        match connection.ask(&get("default", "b", &number.to_string())) {
            Reply::Get(reply) => assert_eq!(reply.content[0].value, value(number), "{number} of {acknowledged}"),
            reply => panic!("{reply:?}"),
        }
    }
    assert!(matches!(connection.ask(&put("default", "b", "more", "x")), Reply::Put(_)));
    assert!(server.printed(&["status"]).contains("is running"));
}

/// The server cannot write the log line about the failure. This once ended the thread that had to report the failure to
/// clients.
#[test]
fn a_store_that_fails_while_nobody_reads_its_log_answers_tells_its_status_and_stops() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let mut server = Server::start_on_small_disk_logging_to(&data, DISK_BYTES, broken_pipe());
    let mut connection = server.connect();
    let (acknowledged, refusal) = fill(&mut connection);
    assert!(refusal.contains("failed"), "{refusal}");
    let refusal = server.connect().refused(&put("default", "b", "more", "x"));
    assert!(refusal.starts_with("the store is read-only since a write failed: "), "{refusal}");
    let last = acknowledged - 1;
    match connection.ask(&get("default", "b", &last.to_string())) {
        Reply::Get(reply) => assert_eq!(reply.content[0].value, value(last)),
        reply => panic!("{reply:?}"),
    }
    assert_status_of_failure(&server, &refusal);
    server.signal("TERM");
    assert_eq!(server.wait().code(), Some(0));
}
