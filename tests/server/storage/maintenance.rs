//! Damage and deletes as an operator meets them: `status`, `check`, `repair` and `compact`, and tombstones that go.

use std::path::Path;
use std::{fs, iter};

use ombak::internals::message::generated::RpbGetReq;
use ombak::internals::message::{Reply, Request};

use crate::requests::{delete, get, put};
use crate::support::{Connection, Server, http_get, ombak, stop, text, wait_until};

const KEYS: u64 = 300;

/// The exit code of a command, and all that it prints.
fn run(data: &Path, command: &str) -> (i32, String) {
    let output = ombak().arg(command).arg("--data-dir").arg(data).output().unwrap();
    (output.status.code().unwrap(), text(&output.stdout) + &text(&output.stderr))
}

fn key(number: u64) -> String {
    format!("{number:03}\x1b")
}

fn value(number: u64) -> String {
    let mut random = fastrand::Rng::with_seed(number);
    iter::repeat_with(|| random.alphanumeric()).take(1000).collect()
}

fn fill(connection: &mut Connection) {
    for number in 0..KEYS {
        assert!(matches!(connection.ask(&put("default", "b", &key(number), &value(number))), Reply::Put(_)));
    }
}

fn delete_all(connection: &mut Connection) {
    (0..KEYS).for_each(|number| assert!(!matches!(connection.ask(&delete("default", &key(number))), Reply::Error(_))));
}

/// Whether each key has its value, or the error. Another value fails the test.
fn read_all(connection: &mut Connection) -> Vec<Result<bool, String>> {
    let read = |number| match connection.ask(&get("default", "b", &key(number))) {
        Reply::Get(reply) => {
            Ok(reply.content.first().inspect(|found| assert_eq!(found.value, value(number))).is_some())
        }
        Reply::Error(error) => Err(text(&error.errmsg)),
        reply => panic!("{reply:?}"),
    };
    (0..KEYS).map(read).collect()
}

/// The path of the largest table in a data directory, and its size.
fn largest_table(data: &Path) -> (String, u64) {
    let tables = fs::read_dir(data.join("rows/tables")).unwrap().map(Result::unwrap);
    let sized =
        |file: fs::DirEntry| (format!("rows/tables/{}", file.file_name().display()), file.metadata().unwrap().len());
    tables.map(sized).max_by_key(|(_, size)| *size).unwrap()
}

#[test]
fn a_damaged_table_is_named_stops_no_writes_and_is_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let server = Server::start_on(&data, &[]);
    fill(&mut server.connect());
    for command in ["check", "repair"] {
        assert!(matches!(run(&data, command), (1, said) if said.contains("stop the server first")));
    }
    stop(server);
    assert_eq!(run(&data, "check").0, 0);
    let (table, size) = largest_table(&data);
    let mut bytes = fs::read(data.join(&table)).unwrap();
    bytes[size as usize / 2] ^= 1;
    fs::write(data.join(&table), bytes).unwrap();

    let mut server = Server::start_on(&data, &[("OMBAK_STORE_MEMORY_BYTES_MAX", "33554432")]);
    let mut connection = server.connect();
    // These are enough flushes for a merge.
    let large = "v".repeat(4_800_000);
    for number in 0..30 {
        assert!(matches!(connection.ask(&put("default", "other", &number.to_string(), &large)), Reply::Put(_)));
    }
    assert!(matches!(run(&data, "compact"), (1, said) if said.contains(&table)));
    let damaged = read_all(&mut connection);
    assert!((1..=5).contains(&damaged.iter().filter(|read| **read != Ok(true)).count()));
    assert!(damaged.iter().all(|read| read.as_ref().map_or_else(|error| error.contains(&table), |is_found| *is_found)));
    assert!(server.failing_status().contains(&format!("\n{table} is damaged")));
    assert!(
        http_get(server.http.unwrap(), "/metrics", &[])
            .1
            .contains(&format!("ombak_store_damaged{{file=\"{table}\"}} 1"))
    );
    assert!(server.warnings().iter().any(|line| line.contains("a table is damaged") && line.contains(&table)));
    stop(server);

    assert!(matches!(run(&data, "check"), (3, said) if said.contains(&table)));
    let (code, said) = run(&data, "repair");
    let before = damaged.iter().position(Result::is_err).unwrap() - 1;
    assert!(
        code == 0 && said.contains(&format!(r#"may be lost: objects between "default/b" "{before:03}\u{{1b}}""#)),
        "{said}"
    );
    assert_eq!(run(&data, "check").0, 0);
    fs::remove_file(data.with_extension("log")).unwrap();
    let server = Server::start_on(&data, &[]);
    assert_eq!(read_all(&mut server.connect()), damaged.iter().map(|read| Ok(read.is_ok())).collect::<Vec<_>>());
}

#[test]
fn a_repair_locks_a_server_that_was_secured_and_no_other() {
    for (is_secured, is_killed) in [(true, true), (true, false), (false, true), (false, false)] {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let mut server = Server::start_on(&data, &[]);
        if is_secured {
            server.printed(&["security", "enable"]);
        }
        if is_killed {
            server.kill();
            fs::remove_dir_all(data.join("log")).unwrap();
        } else {
            stop(server);
            fs::remove_file(data.join(largest_table(&data).0)).unwrap();
        }
        assert!(matches!(run(&data, "repair"), (0, said) if said.contains("nobody can log in") == is_secured));
        let server = Server::start_on(&data, &[]);
        assert_eq!(matches!(server.connect().ask(&get("default", "b", "k")), Reply::Error(_)), is_secured);
    }
}

#[test]
fn these_commands_make_no_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    for command in ["check", "repair", "compact"] {
        for data in [dir.path(), &dir.path().join("data")] {
            assert!(matches!(run(data, command), (1, said) if said.contains("there is no data directory")));
        }
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn compact_gives_space_back_whether_the_server_runs_or_not() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let server = Server::start_on(&data, &[]);
    fill(&mut server.connect());
    assert!(server.printed(&["compact"]).starts_with("The tables took"));
    assert!(largest_table(&data).1 > KEYS * 1000);
    assert_eq!(read_all(&mut server.connect()), vec![Ok(true); KEYS as usize]);
    delete_all(&mut server.connect());
    stop(server);
    assert_eq!(run(&data, "compact").0, 0);
    assert!(largest_table(&data).1 < KEYS * 100);
    assert_eq!(read_all(&mut Server::start_on(&data, &[]).connect()), vec![Ok(false); KEYS as usize]);
}

/// Waits without a read, which would itself queue the tombstones.
fn assert_tombstones_go(server: &Server) {
    wait_until("the tombstones are removed", || server.metric("ombak_store_rows_deleted_total") == KEYS as f64);
    assert_eq!(tombstones(server), 0);
}

fn tombstones(server: &Server) -> u64 {
    let mut connection = server.connect();
    let has_tombstone = |&number: &u64| {
        let Request::Get(request) = get("default", "b", &key(number)) else { unreachable!() };
        let reply = connection.ask(&Request::Get(RpbGetReq { deletedvclock: Some(true), ..request }));
        matches!(reply, Reply::Get(reply) if reply.vclock.is_some())
    };
    (0..KEYS).filter(has_tombstone).count() as u64
}

#[test]
fn tombstones_go_after_a_restart_but_not_before_their_time() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let an_hour = [("OMBAK_DELETE_MODE", "3600000")];
    let server = Server::start_on(&data, &an_hour);
    fill(&mut server.connect());
    delete_all(&mut server.connect());
    drop(server);
    assert_eq!(tombstones(&Server::start_on(&data, &an_hour)), KEYS);
    assert_tombstones_go(&Server::start_on(&data, &[]));
}

#[test]
fn tombstones_go_although_the_queue_had_no_room_for_them() {
    let server = Server::start_with(&[("OMBAK_TOMBSTONES_WAITING_BYTES_MAX", "4096")]);
    fill(&mut server.connect());
    delete_all(&mut server.connect());
    assert_tombstones_go(&server);
}
