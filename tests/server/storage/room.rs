//! A full disk gets room again. Writes resume without a restart, and a compaction leaves room for them.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use ombak::internals::message::Reply;
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use super::full_disk::{MIB, assert_status_of_failure, value};
use crate::requests::{get, put};
use crate::support::{Server, http_get, serve, skip, text, wait_until};

fn limit_files(server: &Server, bytes: Option<u64>) {
    let limit = Rlimit { current: bytes, maximum: None };
    prlimit(Pid::from_raw(server.pid().try_into().unwrap()), Resource::Fsize, limit).unwrap();
}

fn is_put(server: &Server, number: usize) -> bool {
    matches!(server.connect().ask(&put("default", "b", &number.to_string(), &value(number))), Reply::Put(_))
}

#[track_caller]
fn assert_has(server: &Server, numbers: impl IntoIterator<Item = usize>) {
    for number in numbers {
        let reply = server.connect().ask(&get("default", "b", &number.to_string()));
        assert!(matches!(reply, Reply::Get(reply) if reply.content[0].value == value(number)), "{number}");
    }
}

fn has_metric(server: &Server, line: &str) -> bool {
    http_get(server.http.unwrap(), "/metrics", &[]).1.contains(&format!("\n{line}\n"))
}

#[track_caller]
fn assert_refuses(server: &Server) {
    let refusal = server.connect().refused(&put("default", "b", "refused", "v"));
    assert!(refusal.starts_with("the store is read-only since a write failed: "), "{refusal}");
    assert_status_of_failure(server, &refusal);
    assert_eq!(http_get(server.http.unwrap(), "/readyz", &[]).0, 503);
    assert!(has_metric(server, "ombak_store_failed 1"));
}

#[track_caller]
fn assert_resumes(server: &Server) {
    wait_until("the server is ready", || http_get(server.http.unwrap(), "/readyz", &[]).0 == 200);
    assert!(server.printed(&["status"]).contains("is running") && has_metric(server, "ombak_store_failed 0"));
    assert!(matches!(server.connect().ask(&get("default", "b", "refused")), Reply::Get(got) if got.content.is_empty()));
    server.printed(&["put", "b", "resumed", "v"]);
    server.printed(&["map", "put", "m", "k", "v"]);
}

/// Kills the server. The next one must have the values.
#[track_caller]
fn assert_kept(mut server: Server, count: usize) {
    server.kill();
    fs::remove_file(server.data_dir.with_extension("log")).unwrap();
    let server = Server::start_on(&server.data_dir, &[]);
    assert_has(&server, 0..count);
    server.printed(&["get", "b", "resumed"]);
}

/// A server whose flush of ten values has failed.
fn with_failed_flush(data: &Path) -> Server {
    let server = Server::start_on_small_disk(data, 9 * MIB as u64);
    assert!((0..10).all(|number| is_put(&server, number)));
    assert!(!server.ombak(&["compact"]).status.success());
    server
}

#[test]
fn writes_resume_after_a_flush_had_no_room() {
    let dir = tempfile::tempdir().unwrap();
    let server = with_failed_flush(&dir.path().join("data"));
    assert_refuses(&server);
    assert_has(&server, 0..10);
    assert!(!text(&server.ombak(&["status"]).stdout).contains("restarted"));
    limit_files(&server, None);
    assert_resumes(&server);
    server.printed(&["compact"]);
    assert!(server.log().contains("disk space is available again"));
    assert_kept(server, 10);
}

#[test]
fn writes_resume_after_the_log_had_no_room_and_a_change_of_unknown_outcome_takes_effect() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start_on_small_disk(&dir.path().join("data"), 9 * MIB as u64);
    assert!(is_put(&server, 0));
    // The seal of the last frame may be the first to lack room. The change is then refused.
    wait_until("a change fails with an unknown outcome", || {
        limit_files(&server, None);
        wait_until("the store accepts writes", || has_metric(&server, "ombak_store_failed 0"));
        limit_files(&server, Some(MIB as u64));
        let failed = server.ombak(&["bucket-type", "create", "late", r#"{"props": {}}"#]);
        assert!(text(&failed.stderr).contains("write-ahead log"), "{failed:?}");
        !text(&failed.stderr).contains("read-only")
    });
    assert_refuses(&server);
    assert_has(&server, [0]);
    limit_files(&server, None);
    assert_resumes(&server);
    wait_until("the bucket type exists", || server.printed(&["bucket-type", "list"]).contains("late"));
    assert_kept(server, 1);
}

#[test]
fn a_server_that_started_on_a_full_disk_resumes_and_removes_its_tombstones() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let mut server = Server::start_on(&data, &[("OMBAK_DELETE_MODE", "keep")]);
    assert!((0..11).all(|number| is_put(&server, number)));
    server.printed(&["del", "b", "10"]);
    server.kill();
    let server = Server::start_on_small_disk(&data, 9 * MIB as u64);
    assert_refuses(&server);
    assert_has(&server, 0..10);
    let deleted = || {
        let metrics = http_get(server.http.unwrap(), "/metrics", &[]).1;
        metrics.lines().find(|line| line.starts_with("ombak_store_rows_deleted_total")).unwrap().to_owned()
    };
    let before = deleted();
    limit_files(&server, None);
    assert_resumes(&server);
    wait_until("the tombstone is removed", || deleted() != before);
    assert_kept(server, 10);
}

/// A server with little memory on a file system of its own, and a file that takes the space that it must not have.
fn on_own_disk(dir: &Path) -> Option<(Server, PathBuf)> {
    let disk = dir.join("disk");
    fs::create_dir(&disk).unwrap();
    let unshared = || {
        let mut command = Command::new("unshare");
        command.args(["-rm", "sh", "-c", "mount -t tmpfs -o size=200m disk \"$0\" && exec \"$@\""]).arg(&disk);
        command
    };
    if !unshared().arg("true").output().is_ok_and(|output| output.status.success()) {
        skip("mounting a small file system needs user namespaces (`unshare -rm`)");
        return None;
    }
    let (mut command, serve) = (unshared(), serve(&disk.join("data")));
    command.arg(serve.get_program()).args(serve.get_args());
    command.envs(serve.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.env("OMBAK_STORE_MEMORY_BYTES_MAX", "64MB");
    let mut server = Server::try_spawn(command, &disk.join("data"), &dir.join("log")).unwrap();
    let disk = PathBuf::from(format!("/proc/{}/root{}", server.pid(), disk.display()));
    server.data_dir = disk.join("data");
    assert_eq!(server.warnings(), [""; 0]);
    Some((server, disk.join("ballast")))
}

fn leave_free(ballast: &Path, bytes: usize) {
    let mut file = File::create(ballast).unwrap();
    while file.write_all(&[1; 64 * 1024]).is_ok() {}
    file.set_len(file.metadata().unwrap().len() - bytes as u64).unwrap();
}

#[test]
fn privileged_a_disk_that_is_really_full_refuses_writes_until_there_is_room() {
    let dir = tempfile::tempdir().unwrap();
    let Some((server, ballast)) = on_own_disk(dir.path()) else { return };
    let (mut numbers, mut acknowledged) = (0.., Vec::new());
    // The log is the first to lack room, and later the flush, since the log has files to use again.
    for free_bytes in [0, 12 * MIB, 0, MIB] {
        leave_free(&ballast, free_bytes);
        acknowledged.extend(numbers.by_ref().take_while(|&number| is_put(&server, number)));
        leave_free(&ballast, 0);
        assert_has(&server, acknowledged.last().copied());
        let copy = dir.path().join(format!("checkpoint {}", acknowledged.len()));
        server.printed(&["backup", "--to", copy.with_extension("dump").to_str().unwrap()]);
        server.printed(&["backup", "--checkpoint", copy.to_str().unwrap()]);
        assert_has(&Server::start_on(&copy, &[]), acknowledged.last().copied());
        fs::remove_file(&ballast).unwrap();
        assert_resumes(&server);
    }
    assert_has(&server, acknowledged);
}

#[test]
fn privileged_a_compaction_that_cannot_fit_changes_nothing_and_one_that_can_needs_no_fixed_reserve() {
    let dir = tempfile::tempdir().unwrap();
    let Some((server, ballast)) = on_own_disk(dir.path()) else { return };
    assert!((0..30).all(|number| is_put(&server, number)));
    server.printed(&["compact"]);
    leave_free(&ballast, 35 * MIB);
    let refused = server.ombak(&["compact"]);
    assert!(text(&refused.stderr).contains("not enough disk space for compaction"), "{refused:?}");
    assert!((30..35).all(|number| is_put(&server, number)));
    leave_free(&ballast, 62 * MIB);
    server.printed(&["compact"]);
    assert_has(&server, 0..35);
}
