//! An archive in a directory whose mount fails or returns.

use super::Site;
use crate::archives::*;
use crate::company::{noise, put_bytes};
use crate::dumps::expect_refusal;
use crate::support::wait_until;

const MOUNT: &str = "its last base is gone, as when a mount fails or returns";

#[test]
fn a_server_notices_at_once_that_the_mount_of_its_archive_has_failed_or_returned() {
    let site = Site::in_directory();
    let mut server = site.primary("data", &[]);
    wait_until_shipped(&server);
    let (mounted, below) = (site.path("mounted"), site.path("below"));
    std::fs::rename(&site.pieces, &mounted).unwrap();
    make(&server, 0..10);
    wait_until("the gap is counted", || metric(&server, "gaps_total") == Some(1.0));
    wait_until_shipped(&server);
    assert_eq!(site.restored(&[]), State::after(10));
    // Between the two steps, the server would make the directory again.
    server.signal("STOP");
    std::fs::rename(&site.pieces, below).and_then(|()| std::fs::rename(mounted, &site.pieces)).unwrap();
    server.signal("CONT");
    wait_until("the next gap is counted", || metric(&server, "gaps_total") == Some(2.0));
    wait_until_shipped(&server);
    assert_eq!(site.restored(&[]), State::after(10));
    assert_eq!(server.warnings().iter().filter(|line| line.contains(MOUNT)).count(), 2);
}

#[test]
fn a_stop_tells_that_the_mount_of_the_archive_has_just_failed() {
    let site = Site::in_directory();
    let mut server = site.primary("data", &[("OMBAK_ARCHIVE_INTERVAL_MS", "1h")]);
    wait_until_shipped(&server);
    std::fs::rename(&site.pieces, site.path("mounted")).unwrap();
    server.signal("TERM");
    assert!(server.wait().success());
    server.expect_warning(MOUNT);
}

#[test]
fn a_start_tells_of_it_also_if_the_copy_below_the_mount_point_has_all_writes() {
    let site = Site::in_directory();
    let server = site.primary("data", &[]);
    make(&server, 0..10);
    stop(server);
    std::fs::create_dir(site.path("away-1")).unwrap();
    for turn in 0..3 {
        std::fs::rename(&site.pieces, site.path(&format!("away-{}", turn % 2))).unwrap();
        std::fs::rename(site.path(&format!("away-{}", 1 - turn % 2)), &site.pieces).unwrap();
        let mut server = site.primary("data", &[]);
        wait_until_shipped(&server);
        assert_eq!(metric(&server, "gaps_total"), Some(1.0), "{turn}");
        assert!(server.warnings().last().unwrap().contains(MOUNT));
        stop(server);
    }
    let mut moved = site.primary("data", &[("OMBAK_ARCHIVE_URL", &format!("{}-moved", site.url))]);
    wait_until_shipped(&moved);
    // The log has all runs.
    assert_eq!((metric(&moved, "gaps_total"), moved.warnings().len()), (Some(0.0), 3));
}

#[test]
fn a_server_with_writes_in_each_interval_notices_it_too_and_blames_no_earlier_gap() {
    let site = Site::in_directory();
    let env = [("OMBAK_ARCHIVE_INTERVAL_MS", "1s"), ("OMBAK_ARCHIVE_BACKLOG_BYTES_MAX", "1MiB")];
    let mut server = site.primary("data", &env);
    wait_until_shipped(&server);
    put_bytes(&server, ("default", "large", "k"), noise(0, 2 << 20));
    wait_until_shipped(&server);
    make(&server, 0..1);
    std::fs::rename(&site.pieces, site.path("mounted")).unwrap();
    wait_until("the gap is counted", || {
        make(&server, 1..2);
        metric(&server, "gaps_total") == Some(2.0)
    });
    assert!(server.warnings().last().unwrap().contains(MOUNT), "{:?}", server.warnings());
}

#[test]
fn a_directory_that_cannot_be_read_is_told_without_a_write() {
    let site = Site::in_directory();
    let mut server = site.primary("data", &[]);
    wait_until_shipped(&server);
    let manifest = files(&site.pieces.join(history_of(&server)).join("bases")).remove(0);
    // A link to itself fails each read, also one of root.
    std::os::unix::fs::symlink(&manifest, site.path("link")).unwrap();
    std::fs::rename(site.path("link"), &manifest).unwrap();
    wait_until("it fails", || metric(&server, "failing") == Some(1.0));
    server.expect_warning("symbolic links");
}

#[test]
fn a_server_that_cannot_remember_its_last_base_says_so_and_goes_on() {
    let site = Site::in_directory();
    let mut server = site.primary("data", &[("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1s")]);
    wait_until_shipped(&server);
    std::fs::create_dir(site.path("data/backlog/HISTORY.new")).unwrap();
    make(&server, 0..10);
    wait_until("it warns", || server.warnings().iter().any(|line| line.contains("the next start may not notice")));
    make(&server, 10..20);
    wait_until_shipped(&server);
    assert_eq!(site.restored(&[]), State::after(20));
}

#[test]
fn a_backlog_that_overflows_while_the_directory_cannot_be_read_is_a_gap_at_once() {
    let site = Site::in_directory();
    let mut server = site.primary("data", &[("OMBAK_ARCHIVE_BACKLOG_BYTES_MAX", "1MiB")]);
    wait_until_shipped(&server);
    server.signal("STOP");
    std::fs::rename(&site.pieces, site.path("mounted")).and_then(|()| std::fs::write(&site.pieces, "")).unwrap();
    server.signal("CONT");
    wait_until("it no longer knows what the archive has", || metric(&server, "lag_seconds") > Some(0.5));
    put_bytes(&server, ("default", "large", "k"), noise(0, 2 << 20));
    assert_eq!(metric(&server, "gaps_total"), Some(1.0));
    assert!(server.warnings().last().unwrap().contains("it has reached archive_backlog_bytes_max"));
    server.kill();
    let mut server = site.primary("data", &[]);
    assert!(server.printed(&["status"]).contains("it has a gap until its next base"));
    server.warnings();
}

#[test]
fn a_promotion_below_the_mount_point_reaches_the_archive_when_that_returns() {
    for restarts in [false, true] {
        let site = Site::in_directory();
        let mut primary = site.primary("data", &[]);
        make(&primary, 0..10);
        wait_until_shipped(&primary);
        std::fs::rename(&site.pieces, site.path("mounted")).unwrap();
        wait_until("the gap is counted", || metric(&primary, "gaps_total") == Some(1.0));
        make(&primary, 10..20);
        wait_until_shipped(&primary);
        site.standby("first", &[]).printed(&["promote"]);
        let promoted_at = site.histories()[0]["promoted_at"].clone();
        primary.signal("STOP");
        std::fs::rename(&site.pieces, site.path("below")).unwrap();
        std::fs::rename(site.path("mounted"), &site.pieces).unwrap();
        if restarts {
            primary.warnings();
            primary.kill();
            primary = site.primary("data", &[]);
        }
        primary.signal("CONT");
        wait_until("the archive has the end", || site.pieces.join(history_of(&primary)).join("ended").exists());
        wait_until("it has a new base", || site.times_of_bases().len() > 1);
        assert!(promoted_at.is_string() && site.histories()[0]["promoted_at"] == promoted_at);
        let second = site.standby("second", &[]);
        expect_refusal(second.ombak(&["promote"]), "another standby was promoted");
        assert_eq!(State::of(&second), State::after(20));
        primary.warnings();
    }
}

#[test]
fn a_former_primary_confirms_no_promotion_that_has_come_first_after_the_return_of_the_mount() {
    let site = Site::in_directory();
    let mut primary = site.primary("data", &[]);
    // It waits long for an answer.
    let mut second = site.standby("second", &[("OMBAK_ARCHIVE_INTERVAL_MS", "1h")]);
    let note = site.pieces.join(history_of(&primary)).join("promoted");
    std::fs::rename(&site.pieces, site.path("mounted")).unwrap();
    wait_until("the gap is counted", || metric(&primary, "gaps_total") == Some(1.0));
    site.standby("first", &[]).printed(&["promote"]);
    primary.signal("STOP");
    std::fs::rename(&site.pieces, site.path("below")).unwrap();
    std::fs::rename(site.path("mounted"), &site.pieces).unwrap();
    std::thread::scope(|scope| {
        let promoted = scope.spawn(|| site.command("second").arg("promote").output().unwrap());
        wait_until("it has left its note", || note.exists());
        primary.signal("CONT");
        expect_refusal(promoted.join().unwrap(), "another standby was promoted");
    });
    primary.warnings();
    second.warnings();
}

#[test]
fn a_promotion_that_is_forced_on_an_empty_mount_point_reaches_the_archive_when_that_returns() {
    let site = Site::in_directory();
    let primary = site.primary("data", &[]);
    let mut standby = site.standby("standby", &[]);
    let history = history_of(&primary);
    drop(primary);
    std::fs::rename(&site.pieces, site.path("mounted")).unwrap();
    standby.printed(&["promote", "--force"]);
    wait_until("the note is below the mount point", || site.pieces.join(&history).join("promoted").exists());
    std::fs::rename(&site.pieces, site.path("below")).unwrap();
    std::fs::rename(site.path("mounted"), &site.pieces).unwrap();
    wait_until("the archive has the note", || site.histories()[0]["promoted_at"].is_string());
    std::fs::write(site.pieces.join(&history).join("promoted"), "damaged").unwrap();
    let mut primary = site.primary("data", &[]);
    wait_until("the primary takes no writes", || metric(&primary, "replaced") == Some(1.0));
    primary.warnings();
    standby.warnings();
}

#[test]
fn a_promoted_server_stops_and_reports_a_second_promotion_that_has_not_seen_its_note() {
    let site = Site::in_directory();
    let primary = site.primary("data", &[]);
    // The second waits long for an answer.
    let (mut first, mut second) =
        (site.standby("first", &[]), site.standby("second", &[("OMBAK_ARCHIVE_INTERVAL_MS", "3s")]));
    let note = site.pieces.join(history_of(&primary)).join("promoted");
    drop(primary);
    std::fs::rename(&site.pieces, site.path("mounted")).unwrap();
    first.printed(&["promote", "--force"]);
    wait_until("the note is below the mount point", || note.exists());
    assert!(!first.printed(&["status"]).contains("PROBLEM"));
    first.signal("STOP");
    std::fs::rename(&site.pieces, site.path("below")).unwrap();
    std::fs::rename(site.path("mounted"), &site.pieces).unwrap();
    std::thread::scope(|scope| {
        let promoted = scope.spawn(|| site.command("second").arg("promote").output().unwrap());
        wait_until("it has left its note", || note.exists());
        first.signal("CONT");
        expect_refusal(promoted.join().unwrap(), "another standby was promoted");
    });
    wait_until("the status reports the second promotion", || {
        first.printed(&["status"]).contains("standby: PROBLEM: another standby has begun a promotion")
    });
    wait_until("the log reports it", || {
        first.warnings().last().is_some_and(|line| line.contains("make sure that it takes no writes"))
    });
    second.warnings();
}
