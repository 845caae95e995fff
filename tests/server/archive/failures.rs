//! The ways in which other programs for continuous backups have failed.

use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use ombak::internals::message::Reply;

use super::Site;
use super::s3::{Fault, KEY_ID, SECRET};
use crate::archives::*;
use crate::company::{noise, noise_text, put_bytes};
use crate::dumps::{done, expect_refusal, succeeded};
use crate::requests::{counter, get, put, update};
use crate::support::{Server, after_shell, http_get, serve, sized, text, wait_until, with_sufficient_timeout};

fn wait_for_problem(server: &Server, problem: &str) {
    let has_it = |line: &str| line.starts_with("archive: PROBLEM: ") && line.contains(problem);
    wait_until(problem, || super::status(server).lines().any(has_it));
}

#[test]
fn a_restore_that_has_begun_outlasts_the_retention() {
    const RETENTION: Duration = Duration::from_secs(3);
    let site = Site::new();
    let server = site.primary("data", &[]);
    wait_until_shipped(&server);
    let of_history = site.pieces.join(history_of(&server));
    let (manifest, part) = (files(&of_history.join("bases")).remove(0), files(&of_history.join("parts")).remove(0));
    make(&server, 0..20);
    let moment = now();
    wait_until_shipped(&server);
    let mut restore = site.command("restored");
    let restore = restore.args(["restore", "--from-archive", &site.url, "--at", &moment]).stdout(Stdio::null());
    let slow = site.s3.another_endpoint();
    slow.set(Fault::HangsFor("GET", "/parts/"));
    let mut restore = restore.env("OMBAK_ARCHIVE_S3_ENDPOINT", &slow.endpoint).spawn().unwrap();
    wait_until("the restore has read the manifest", || !slow.requests(&["GET", "/parts/"]).is_empty());
    stop(server);

    // The server may delete the parts one retention period after the manifest. From then on, deletes wait for the
    // restore, however slow it is. Earlier deletes take effect.
    let (restoring, restore_end) = mpsc::channel::<()>();
    let (report_delay, delays) = mpsc::channel();
    let watched_manifest = manifest.clone();
    let watched_part = part.clone();
    let mut withdrawn = Instant::now();
    site.s3.intercept(move |line| {
        if line.starts_with("POST") && line.contains("delete") && watched_part.exists() {
            if watched_manifest.exists() {
                withdrawn = Instant::now();
            }
            let _ = report_delay.send(withdrawn.elapsed());
            if withdrawn.elapsed() >= RETENTION {
                let _ = restore_end.recv();
            }
        }
        None
    });
    let retention = RETENTION.as_millis().to_string();
    let _server =
        site.primary("data", &[("OMBAK_ARCHIVE_RETENTION_MS", &retention), ("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1000")]);
    wait_until("the base is withdrawn", || !manifest.exists());
    assert!(part.exists());
    slow.set(Fault::None);
    assert!(restore.wait().unwrap().success());
    drop(restoring);
    assert_eq!(State::of(&site.start("restored", &[])), State::after(20));
    wait_until("its parts are deleted", || !part.exists());
    assert!(delays.try_iter().last() >= Some(RETENTION));
}

#[test]
fn a_restored_or_copied_directory_is_archived_in_a_history_of_its_own() {
    let site = Site::in_any_storage();
    let original = site.primary("data", &[]);
    make(&original, 0..30);
    wait_until_shipped(&original);
    succeeded(site.restore("restored", &[]));
    stop(original);
    assert!(Command::new("cp").arg("-a").args([site.path("data"), site.path("copy")]).status().unwrap().success());
    let servers = ["data", "restored", "copy"].map(|name| site.primary(name, &[]));
    for (server, count) in servers.iter().zip([40, 50, 60]) {
        make(server, 30..count);
        wait_until_shipped(server);
    }
    assert_eq!(servers.each_ref().map(|server| site.restored_of(server)), [40, 50, 60].map(State::after));
    assert_eq!(site.restored(&[]), State::after(40));
    let refusal = site.restore("which", &["--history", "0123456789abcdef"]);
    assert!(
        servers.iter().all(|server| text(&refusal.stderr).contains(&format!("history {}, of ", history_of(server))))
    );
    expect_refusal(refusal, "has no history 0123456789abcdef");
    servers.into_iter().skip(1).for_each(|mut server| server.expect_warning("side branch"));
}

#[test]
fn a_clone_that_passes_for_its_original_does_not_spoil_its_history() {
    let (site, original, history, mut early) = with_sufficient_timeout(|interval_ms| {
        let began = Instant::now();
        let site = Site::in_any_storage();
        let mut original = site.primary("data", &[]);
        make(&original, 0..30);
        wait_until_shipped(&original);
        let history = history_of(&original);
        // Without this file a copy counts as the original, as the snapshot of a disk does.
        for name in ["early", "late"] {
            assert!(
                Command::new("cp").arg("-a").args([site.path("data"), site.path(name)]).status().unwrap().success()
            );
            std::fs::remove_file(site.path(name).join("IDENTITY")).unwrap();
        }
        let mut early = site.primary("early", &[("OMBAK_ARCHIVE_BASE_INTERVAL_MS", &interval_ms.to_string())]);
        let mut connection = early.connect();
        (0..50).for_each(|_| drop(done(&mut connection, &put("default", "b", "0", "999"))));
        wait_until_shipped(&early);
        make(&original, 30..40);
        wait_until_shipped(&original);
        if began.elapsed() >= Duration::from_millis(interval_ms) {
            original.warnings();
            early.warnings();
            return None;
        }
        Some((site, original, history, early))
    });
    assert_eq!(site.restored(&["--history", &history]), State::after(40));
    let mut late = site.primary("late", &[]);
    make(&late, 30..35);
    for clone in [&mut early, &mut late] {
        wait_until("the clone has its own history", || history_of(clone) != history);
        wait_until_shipped(clone);
        assert_eq!(site.restored_of(clone), State::of(clone));
        assert!(clone.warnings()[0].contains("another data directory writes this history"));
    }
    make(&original, 40..200);
    wait_until_shipped(&original);
    assert_eq!((history_of(&original), site.restored_of(&original)), (history, State::after(200)));
    succeeded(site.archive(&["verify"]));
}

#[test]
fn writes_wait_for_an_absent_archive_over_flushes_crashes_and_imports() {
    let site = Site::new();
    let mut server = site.primary("data", &[]);
    wait_until_shipped(&server);
    site.s3.set(Fault::Refuses);
    make(&server, 0..30);
    server.printed(&["compact"]);
    wait_for_problem(&server, r"SlowDown: the test\u001b wants it");
    assert!(metric(&server, "failing") == Some(1.0) && metric(&server, "lag_seconds") > Some(0.0));
    let (_, status) = http_get(server.http.unwrap(), "/v1/status", &[]);
    assert!(status.contains(r#""ready":true"#) && status.contains("SlowDown"), "{status}");
    make(&server, 30..60);
    server.expect_warning("archiving has failed");
    server.kill();
    let lines = site.path("lines");
    std::fs::write(&lines, r#"{"bucket_type":"counters","bucket":"b","key":"imported","type":"counter","value":5}"#)
        .unwrap();
    succeeded(
        site.command("data").env("OMBAK_ARCHIVE_URL", &site.url).args(["import", "jsonl"]).arg(lines).output().unwrap(),
    );
    let mut server = site.primary("data", &[]);
    server.warnings();
    make(&server, 60..90);
    site.s3.set(Fault::LosesAnswers);
    wait_until_shipped(&server);
    assert_eq!((metric(&server, "gaps_total"), site.histories()[0]["bases"].as_array().unwrap().len()), (Some(0.0), 1));
    succeeded(site.restore("restored", &[]));
    let restored = site.start("restored", &[]);
    assert!(
        State::of(&restored) == State::after(90)
            && restored.printed(&["fetch", "counters/b", "imported"]).contains('5')
    );
}

#[test]
fn writes_without_the_archive_are_a_gap_that_is_reported() {
    let site = Site::in_any_storage();
    let server = site.primary("data", &[]);
    make(&server, 0..30);
    stop(server);
    let mut server = site.start("data", &[]);
    server.expect_warning("former archive");
    make(&server, 30..60);
    let inside = now();
    stop(server);
    let mut server = site.primary("data", &[]);
    make(&server, 60..70);
    wait_until_shipped(&server);
    assert!(matches!(&server.warnings()[..], [_, gap] if gap.contains("the archive has a gap")));
    assert_eq!(site.restored(&[]), State::after(70));
    let history = site.histories().remove(0);
    assert_eq!(site.restored(&["--at", history["gaps_after"][0].as_str().unwrap()]), State::after(30));
    expect_refusal(site.restore("inside", &["--at", &inside]), "has a gap after");
    assert!(succeeded(site.archive(&["verify"])).contains("has a gap after"));
}

#[test]
fn uploads_that_hang_hold_up_no_write_and_the_backlog_is_bounded() {
    let site = Site::new();
    let mut server = site.primary("data", &[("OMBAK_ARCHIVE_BACKLOG_BYTES_MAX", "1MiB")]);
    make(&server, 0..10);
    wait_until_shipped(&server);
    site.s3.set(Fault::HangsFor("PUT", ""));
    let uploads = || site.s3.requests(&["PUT", "/log/"]).len();
    let completed = uploads();
    // If the backlog overflowed before an upload began, there would be no segment to retry.
    make(&server, 10..12);
    wait_until("an upload hangs", || uploads() > completed);
    let mut connection = server.connect();
    for key in 0..50 {
        done(&mut connection, &put("default", "large", &key.to_string(), &"v".repeat(100_000)));
        assert!(metric(&server, "backlog_bytes") <= Some(1024.0 * 1024.0));
    }
    make(&server, 12..30);
    let on_disk =
        || files(&site.path("data/backlog")).iter().flat_map(|file| file.metadata()).map(|it| it.len()).sum::<u64>();
    wait_until("the backlog is small", || on_disk() < 1100 * 1024);
    wait_for_problem(&server, "it has a gap until its next base backup is complete");
    assert!(metric(&server, "gaps_total") == Some(1.0) && metric(&server, "lag_seconds") > Some(0.0));
    assert!(server.warnings()[0].contains("it has reached archive_backlog_bytes_max"));
    wait_until("the upload is given up, and tried again", || uploads() > completed + 1);
    site.s3.set(Fault::None);
    wait_until_shipped(&server);
    succeeded(site.restore("restored", &[]));
    let restored = site.start("restored", &[]);
    assert_eq!((State::of(&restored), restored.printed(&["keys", "large"]).lines().count()), (State::after(30), 50));
    assert!(!site.histories()[0]["gaps_after"][0].is_null());
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn a_large_value_is_in_memory_in_pieces_for_a_segment_and_twice_for_a_base() {
    let (site, value) = (Site::new(), noise(0, 96 << 20));
    let env =
        [("OMBAK_OBJECT_SIZE_BYTES_MAX", "100MiB"), ("OMBAK_CACHE_SIZE_BYTES", "1MiB"), ("MIMALLOC_PURGE_DELAY", "0")];
    let mut server = site.primary("data", &env);
    wait_until_shipped(&server);
    let idle = server.memory("VmHWM").unwrap();
    site.s3.set(Fault::HangsFor("PUT", ""));
    put_bytes(&server, ("default", "b", "k"), value.clone());
    server.warnings();
    stop(server);
    site.s3.set(Fault::None);
    for (piece, copies_max) in [("log", 0.5), ("parts", 2.5)] {
        let mut server = site.primary("data", &env);
        wait_until_shipped(&server);
        let copies = (server.memory("VmHWM").unwrap() - idle) as f64 / value.len() as f64;
        assert!(copies < copies_max, "{piece}: {copies}");
        let history = site.pieces.join(history_of(&server));
        assert!(files(&history.join(piece)).iter().map(|file| file.metadata().unwrap().len()).sum::<u64>() > 96 << 20);
        server.warnings();
        stop(server);
        succeeded(site.restore(piece, &[]));
        let mut restored = site.start(piece, &env);
        let answer = restored.connect().ask(&get("default", "b", "k"));
        assert!(matches!(answer, Reply::Get(got) if got.content[0].value == value));
        restored.warnings();
        stop(restored);
        std::fs::remove_dir_all(history).unwrap();
    }
}

#[test]
fn an_idle_server_uploads_only_heartbeats_and_a_busy_one_once_in_an_interval() {
    let site = Site::new();
    let env = [
        ("OMBAK_ARCHIVE_INTERVAL_MS", "50"),
        ("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1000"),
        ("OMBAK_DELETE_MODE", "keep"),
    ];
    let server = site.primary("data", &env);
    wait_until_shipped(&server);
    let began = Instant::now();
    make(&server, 0..300);
    wait_until_shipped(&server);
    let (segments, bases) = (site.s3.requests(&["PUT", "/log/"]).len(), site.s3.requests(&["PUT", "/bases/"]).len());
    assert!(segments as u128 <= began.elapsed().as_millis() / 50 + 3 * bases as u128 + 1);
    // The time of a base does not tell: it lacks the writes that came during its flush.
    let history = site.pieces.join(history_of(&server));
    let last_position = |folder| {
        let name = files(&history.join(folder)).pop().unwrap().file_name().unwrap().to_owned();
        u64::from_str_radix(&name.to_str().unwrap()[..16], 16).unwrap()
    };
    wait_until("a base has all writes", || last_position("bases") >= last_position("log"));
    let count = |folder| site.s3.requests(&["PUT", folder]).len();
    let (uploads, heartbeats) = (|| ["/log/", "/parts/", "/bases/", "/marks/"].map(count), count("/alive/"));
    let (puts, looks) = (uploads(), site.s3.requests(&["/promoted"]).len());
    State::of(&server);
    wait_until("fifty intervals have passed", || site.s3.requests(&["/promoted"]).len() > looks + 50);
    wait_until("a heartbeat has replaced the last one", || {
        count("/alive/") > heartbeats && files(&history.join("alive")).len() == 1
    });
    assert_eq!((uploads(), site.s3.requests(&["/log/", "\"if-"]).len()), (puts, 0));
    assert!(metric(&server, "lag_seconds") == Some(0.0) && metric(&server, "restorable_age_seconds") > Some(1.0));
    assert!(server.printed(&["status"]).contains("restores all writes; the last was "));
}

#[test]
fn a_server_notices_that_its_archive_has_lost_a_piece() {
    let (site, mut server) = with_sufficient_timeout(|interval_ms| {
        let site = Site::in_directory();
        let began = Instant::now();
        let mut server = site.primary("data", &[("OMBAK_ARCHIVE_BASE_INTERVAL_MS", &interval_ms.to_string())]);
        server.warnings();
        wait_until_shipped(&server);
        make(&server, 0..30);
        wait_until_shipped(&server);
        std::fs::remove_file(files(&site.pieces.join(history_of(&server)).join("log")).pop()?).unwrap();
        (began.elapsed() < Duration::from_millis(interval_ms)).then_some((site, server))
    });
    wait_until("the gap is counted", || metric(&server, "gaps_total") == Some(1.0));
    wait_until_shipped(&server);
    server.expect_warning("files are missing from the archive");
    assert_eq!(site.restored(&[]), State::after(30));
}

#[test]
fn credentials_come_from_a_file_that_may_change() {
    let site = Site::new();
    let (file, keys) = (site.path("credentials"), |secret| {
        format!("[default]\naws_access_key_id={KEY_ID}\naws_secret_access_key={secret}\n")
    });
    std::fs::write(&file, keys("wrong-secret")).unwrap();
    let mut server = site.primary(
        "data",
        &[("OMBAK_ARCHIVE_S3_CREDENTIALS_FILE", file.to_str().unwrap()), ("OMBAK_ARCHIVE_ALLOW_EMPTY_START", "true")],
    );
    make(&server, 0..10);
    wait_for_problem(&server, "SignatureDoesNotMatch");
    std::fs::write(&file, keys(SECRET)).unwrap();
    wait_until_shipped(&server);
    assert!(!server.warnings().is_empty() && server.logged("-secret").is_empty());
    assert_eq!(site.restored(&[]), State::after(10));
}

#[test]
fn a_backlog_that_is_lost_during_a_base_leaves_a_gap_and_no_fault() {
    let (site, mut server) = with_sufficient_timeout(|interval_ms| {
        let site = Site::new();
        let interval = interval_ms.to_string();
        let env = [("OMBAK_ARCHIVE_BACKLOG_BYTES_MAX", "1MiB"), ("OMBAK_ARCHIVE_BASE_INTERVAL_MS", &interval)];
        let began = Instant::now();
        let mut server = site.primary("data", &env);
        server.warnings();
        wait_until_shipped(&server);
        let puts = |folder| site.s3.requests(&["PUT", folder]).len();
        let parts = puts("/parts/");
        make(&server, 0..10);
        wait_until_shipped(&server);
        site.s3.set(Fault::HangsFor("PUT", "/log/"));
        let segments = puts("/log/");
        make(&server, 10..20);
        wait_until("a segment hangs", || puts("/log/") > segments);
        make(&server, 20..30);
        if began.elapsed() >= Duration::from_millis(interval_ms) {
            return None;
        }
        wait_until("the next base has begun", || puts("/parts/") > parts);
        Some((site, server))
    });
    put_bytes(&server, ("default", "large", "k"), noise(0, 2 << 20));
    wait_until("the gap is reported", || metric(&server, "gaps_total") > Some(0.0));
    site.s3.set(Fault::None);
    wait_until_shipped(&server);
    assert!(server.warnings().iter().any(|line| line.contains("it has reached archive_backlog_bytes_max")));
    succeeded(site.archive(&["verify"]));
    assert!(!site.histories()[0]["gaps_after"][0].is_null());
    assert_eq!(site.restored(&[]), State::after(30));
}

#[test]
fn a_base_alone_has_the_writes_up_to_its_time() {
    let site = Site::new();
    let server = site.primary("data", &[("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1s")]);
    wait_until_shipped(&server);
    let (history, mut connection, mut acknowledged) = (history_of(&server), server.connect(), Vec::new());
    wait_until("there are some bases", || {
        for _ in 0..300 {
            done(&mut connection, &update("counters", "n", counter(1)));
            acknowledged.push(now());
        }
        site.s3.requests(&["PUT", "/bases/"]).len() > sized(2, 4)
    });
    stop(server);
    let times = site.times_of_bases();
    std::fs::remove_dir_all(site.pieces.join(history).join("log")).unwrap();
    for time in times {
        let (count, found) = (acknowledged.partition_point(|at| *at < time), site.restored(&["--at", &time]).counter);
        assert!((count..=count + 1).contains(&found.try_into().unwrap()), "{found} of {count} at {time}");
    }
}

#[test]
fn the_idle_time_before_the_last_base_before_a_gap_can_be_restored() {
    let site = Site::in_any_storage();
    let server = site.primary("data", &[]);
    wait_until_shipped(&server);
    make(&server, 0..1);
    stop(server);
    let env = [("OMBAK_ARCHIVE_BACKLOG_BYTES_MAX", "1MiB"), ("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "2s")];
    let mut server = site.primary("data", &env);
    wait_until("there is a second base", || site.times_of_bases().len() > 1);
    let just_before = humantime::parse_rfc3339(&site.times_of_bases()[1]).unwrap() - Duration::from_micros(1);
    put_bytes(&server, ("default", "large", "k"), noise(0, 2 << 20));
    wait_until_shipped(&server);
    assert!(server.warnings().iter().any(|line| line.contains("has a gap")));
    assert_eq!(site.restored(&["--at", &humantime::format_rfc3339_micros(just_before).to_string()]), State::after(1));
}

#[test]
fn a_moment_after_the_end_of_the_archive_is_restored_with_a_warning() {
    let site = Site::in_directory();
    let server = site.primary("data", &[("OMBAK_ARCHIVE_INTERVAL_MS", "1h")]);
    wait_until_shipped(&server);
    make(&server, 0..5);
    let moment = now();
    assert!(succeeded(site.restore("early", &["--at", &moment])).contains("before --at: if its server accepted"));
    assert_eq!(text(&site.restore("last", &[]).stderr), "");
    make(&server, 5..10);
    stop(server);
    assert_eq!(text(&site.restore("late", &["--at", &moment]).stderr), "");
    assert_eq!(State::of(&site.start("late", &[])), State::after(5));
}

#[test]
#[cfg(target_os = "linux")]
fn a_store_that_has_failed_ships_its_last_writes_at_its_stop() {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    let site = Site::in_directory();
    let mut command = serve(&site.path("data"));
    command.env("OMBAK_ARCHIVE_URL", &site.url).env("OMBAK_ARCHIVE_INTERVAL_MS", "1h");
    let command = after_shell("trap '' XFSZ", &command);
    let mut server = Server::try_spawn(command, &site.path("data"), &site.path("log")).unwrap();
    wait_until_shipped(&server);
    make(&server, 0..10);
    let limit = Rlimit { current: Some(1 << 20), maximum: None };
    prlimit(Pid::from_raw(server.pid().try_into().unwrap()), Resource::Fsize, limit).unwrap();
    let large = noise_text(0, 2 << 20);
    assert!(matches!(server.connect().ask(&put("default", "large", "k", &large)), Reply::Error(_)));
    server.signal("TERM");
    assert!(server.wait().success() && server.warnings().iter().any(|line| line.contains("the disk is full")));
    assert_eq!(site.restored(&[]), State::after(10));
}

#[test]
fn a_restore_on_a_full_disk_gives_no_advice_for_servers() {
    let site = Site::in_directory();
    let server = site.primary("data", &[]);
    wait_until_shipped(&server);
    put_bytes(&server, ("default", "large", "k"), noise(0, 4 << 20));
    stop(server);
    let mut restore = site.command("restored");
    restore.args(["restore", "--from-archive", &site.url]);
    let refusal = after_shell("trap '' XFSZ; ulimit -f 2048", &restore).output().unwrap();
    expect_refusal(refusal, "(os error 27). No server starts on this store until a restore is complete");
    succeeded(restore.output().unwrap());
}

#[test]
fn the_base_after_a_gap_does_not_wait_for_a_long_interval() {
    let site = Site::in_directory();
    let env = [("OMBAK_ARCHIVE_INTERVAL_MS", "1h"), ("OMBAK_ARCHIVE_BACKLOG_BYTES_MAX", "1MiB")];
    let mut server = site.primary("data", &env);
    wait_until_shipped(&server);
    make(&server, 0..10);
    put_bytes(&server, ("default", "large", "k"), noise(0, 2 << 20));
    wait_until("a base follows", || site.times_of_bases().len() > 1);
    server.expect_warning("has a gap");
    assert_eq!(site.restored(&[]), State::after(10));
}
