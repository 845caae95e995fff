//! An archive in a directory whose mount fails or returns.

use super::{Site, wait_for_status};
use crate::archives::*;
use crate::company::{noise, put_bytes};
use crate::dumps::{expect_refusal, succeeded};
use crate::support::wait_until;

impl Site {
    /// Leaves an empty mount point.
    fn unmount(&self) {
        std::fs::rename(&self.pieces, self.path("mounted")).unwrap();
        std::fs::create_dir(&self.pieces).unwrap();
    }

    fn mount(&self) {
        std::fs::rename(self.path("mounted"), &self.pieces).expect("nothing was written below the mount point");
    }
}

#[test]
fn a_missing_mount_is_an_outage_and_leaves_no_gap() {
    let site = Site::in_directory();
    let mut primary = site.primary("data", &[]);
    let mut standby = site.standby("standby", &[]);
    site.unmount();
    wait_for_status(&primary, "archive: PROBLEM");
    wait_for_status(&standby, "standby: PROBLEM");
    make(&primary, 0..10);
    expect_refusal(standby.ombak(&["promote"]), "mount");
    primary.warnings();
    primary.kill();
    let mut primary = site.primary("data", &[]);
    make(&primary, 10..20);
    assert_eq!(metric(&primary, "failing"), Some(1.0));
    site.mount();
    wait_until_followed(&primary, &standby);
    assert_eq!((metric(&primary, "gaps_total"), site.times_of_bases().len()), (Some(0.0), 1));
    assert_eq!((State::of(&standby), site.restored(&[])), (State::after(20), State::after(20)));
    primary.warnings();
    standby.warnings();
}

#[test]
fn a_new_archive_url_is_created_and_leaves_a_gap_only_in_the_old_archive() {
    let site = Site::in_directory();
    let server = site.primary("data", &[]);
    wait_until_shipped(&server);
    make(&server, 0..10);
    let (url, log) = (site.url.clone(), site.pieces.join(history_of(&server)).join("log"));
    stop(server);
    let last_segment = files(&log).pop().unwrap();
    let site = Site { url: format!("{}-moved", site.url), ..site };
    let mut server = site.primary("data", &[]);
    server.expect_warning("former archive");
    wait_until_shipped(&server);
    assert_eq!((metric(&server, "gaps_total"), site.restored(&[])), (Some(0.0), State::after(10)));
    make(&server, 10..20);
    stop(server);
    let site = Site { url, ..site };
    let mut server = site.primary("data", &[]);
    make(&server, 20..30);
    wait_until("the old archive has a new base backup", || site.times_of_bases().len() == 2);
    server.warnings();
    stop(server);
    assert!(succeeded(site.archive(&["verify"])).contains("has a gap after"));
    // A lost segment next to the gap is still damage.
    std::fs::remove_file(last_segment).unwrap();
    assert_eq!(site.archive(&["verify"]).status.code(), Some(3));
}

#[test]
fn an_empty_store_does_not_take_a_missing_mount_for_a_new_archive() {
    let site = Site::in_directory();
    let env = [("OMBAK_ARCHIVE_URL", &site.url[..]), ("OMBAK_ARCHIVE_RESTORE_IF_EMPTY", "true")];
    let server = site.primary("data", &[env[1], ("OMBAK_ARCHIVE_ALLOW_EMPTY_START", "true")]);
    make(&server, 0..10);
    stop(server);
    std::fs::remove_dir_all(site.path("data")).unwrap();
    site.unmount();
    assert!(site.refusal_to_start("data", &env).contains("Check that it is mounted"));
    site.mount();
    assert_eq!(State::of(&site.start("data", &env)), State::after(10));
}

#[test]
fn a_server_that_cannot_remember_its_last_base_says_so_and_goes_on() {
    let site = Site::in_directory();
    let mut server = site.primary("data", &[("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1s")]);
    wait_until_shipped(&server);
    let spare = site.path("data/backlog/HISTORY.new");
    wait_until("a directory blocks the file", || {
        std::fs::remove_file(&spare).and_then(|()| std::fs::create_dir(&spare))
    });
    make(&server, 0..10);
    wait_until("it warns", || server.warnings().iter().any(|line| line.contains("the next start may not notice")));
    make(&server, 10..20);
    wait_until_shipped(&server);
    assert_eq!(site.restored(&[]), State::after(20));
}

#[test]
fn a_backlog_that_overflows_while_the_mount_is_missing_is_reported_as_a_gap() {
    let site = Site::in_directory();
    let mut server = site.primary("data", &[("OMBAK_ARCHIVE_BACKLOG_BYTES_MAX", "1MiB")]);
    wait_until_shipped(&server);
    site.unmount();
    put_bytes(&server, ("default", "large", "k"), noise(0, 2 << 20));
    assert_eq!(metric(&server, "gaps_total"), Some(1.0));
    assert!(server.warnings().iter().any(|line| line.contains("it has reached archive_backlog_bytes_max")));
    server.kill();
    let mut server = site.primary("data", &[]);
    assert!(server.failing_status().contains("it has a gap until its next base"));
    server.warnings();
}

#[test]
fn a_promotion_that_is_forced_without_the_mount_stops_the_primary_when_the_mount_returns() {
    let site = Site::in_directory();
    let (mut primary, mut standby) = (site.primary("data", &[]), site.standby("standby", &[]));
    site.unmount();
    standby.printed(&["promote", "--force"]);
    make(&primary, 1..2);
    site.mount();
    wait_until("the primary refuses writes", || metric(&primary, "replaced") == Some(1.0));
    wait_for_status(&standby, "stranded");
    primary.warnings();
    standby.warnings();
}

#[test]
fn a_forced_promotion_and_another_that_has_not_seen_it_are_reported_as_a_fork() {
    let site = Site::in_directory();
    let primary = site.primary("data", &[]);
    let [mut first, mut second] = ["first", "second"].map(|name| site.archiving_standby(name));
    stop(primary);
    site.unmount();
    first.printed(&["promote", "--force"]);
    first.signal("STOP");
    site.mount();
    second.printed(&["promote"]);
    first.signal("CONT");
    for server in [&mut first, &mut second] {
        wait_for_status(server, "PROBLEM: the database has forked");
        server.warnings();
    }
}
