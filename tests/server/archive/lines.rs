//! Which history is current after failovers, moves, restores, repairs, drills and lost volumes.

use std::fs;
use std::process::Command;

use super::s3::Fault;
use super::takeover::dismiss_replaced_history;
use super::{Site, status, wait_for_status};
use crate::archives::*;
use crate::dumps::{expect_refusal, succeeded};
use crate::support::{Server, text, wait_until};

pub(super) const RESTORE_IF_EMPTY: (&str, &str) = ("OMBAK_ARCHIVE_RESTORE_IF_EMPTY", "true");

pub(super) fn copy(site: &Site, from: &str, to: &str) {
    assert!(Command::new("cp").arg("-a").args([site.path(from), site.path(to)]).status().unwrap().success());
}

#[track_caller]
pub(super) fn wait_until_healthy_with(server: &Server, count: u64) {
    wait_until("the server has all writes and no problem", || {
        let status = status(server);
        if State::of(server) == State::after(count) && !status.contains("PROBLEM") { Ok(()) } else { Err(status) }
    });
}

pub(super) fn ignore_warnings<const N: usize>(servers: [Server; N]) {
    servers.into_iter().for_each(|mut server| drop(server.warnings()));
}

#[test]
fn standbys_and_restores_follow_a_failover_and_a_failback() {
    let site = Site::in_any_storage();
    let mut first = site.primary("first", &[]);
    let [second, third] = ["second", "third"].map(|name| site.archiving_standby(name));
    make(&first, 0..10);
    let before = now();
    assert_eq!(text(&second.ombak(&["promote", "--lossless"]).stderr), "");
    make(&second, 10..20);
    let between = now();
    first.warnings();
    stop(first);
    let backup = site.command("first").args(["backup", "--to"]).arg(site.path("dump")).output().unwrap();
    assert!(succeeded(backup).contains("this is a former primary"));
    let first = site.archiving_standby("first");
    wait_until_healthy_with(&first, 20);
    first.printed(&["promote", "--lossless"]);
    make(&first, 20..30);
    [&first, &second, &third].into_iter().for_each(|server| wait_until_healthy_with(server, 30));
    assert_eq!(
        [&["--at", &before][..], &["--at", &between], &[]].map(|at| site.restored(at)),
        [10, 20, 30].map(State::after)
    );
    let histories = site.histories();
    assert_eq!(histories.iter().map(|it| &it["state"]).collect::<Vec<_>>(), ["superseded", "superseded", "current"]);
    assert!(histories[2]["parent"] == histories[1]["history"] && histories[2]["reason"] == "promotion");
    ignore_warnings([first, second, third]);
}

#[test]
fn a_standby_follows_a_moved_directory_including_its_unarchived_writes() {
    for is_clean_stop in [true, false] {
        let site = Site::in_directory();
        let primary = site.primary("old", &[("OMBAK_ARCHIVE_INTERVAL_MS", "1h")]);
        let standby = site.standby("standby", &[]);
        make(&primary, 0..10);
        let before = now();
        if is_clean_stop {
            stop(primary)
        } else {
            drop(primary)
        }
        copy(&site, "old", "new");
        let moved = site.primary("new", &[]);
        make(&moved, 10..20);
        [&moved, &standby].into_iter().for_each(|server| wait_until_healthy_with(server, 20));
        assert_eq!([site.restored(&["--at", &before]), site.restored(&[])], [10, 20].map(State::after));
        standby.printed(&["promote", "--lossless"]);
        assert_eq!(metric(&moved, "replaced"), Some(1.0));
        ignore_warnings([moved, standby]);
    }
}

#[test]
fn a_drill_beside_a_running_primary_never_becomes_current() {
    let site = Site::in_directory();
    let (primary, standby) = (site.primary("primary", &[]), site.standby("standby", &[]));
    make(&primary, 0..10);
    wait_until_shipped(&primary);
    succeeded(site.restore("drill", &[]));
    let drill = site.primary("drill", &[]);
    make(&drill, 10..30);
    wait_until_shipped(&drill);
    wait_for_status(&drill, "PROBLEM: this server writes a side branch");
    stop(primary);
    assert_eq!([site.restored(&[]), site.restored_of(&drill)], [10, 30].map(State::after));
    standby.printed(&["promote", "--lossless"]);
    wait_until_healthy_with(&standby, 10);
    succeeded(site.archive(&["dismiss", "--history", &history_of(&drill)]));
    wait_until_healthy_with(&drill, 30);
    ignore_warnings([drill, standby]);
}

#[test]
fn a_primary_that_returns_after_its_copy_is_a_fork_until_one_is_forced() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    make(&primary, 0..10);
    stop(primary);
    copy(&site, "primary", "copy");
    let [other, primary] = ["copy", "primary"].map(|name| site.primary(name, &[]));
    make(&other, 10..15);
    make(&primary, 10..20);
    [&other, &primary].into_iter().for_each(|server| wait_for_status(server, "PROBLEM: the database has forked"));
    assert_eq!(primary.ombak(&["status"]).status.code(), Some(3));
    expect_refusal(site.restore("which", &[]), "has several histories. Name one with --history");
    primary.printed(&["promote", "--force"]);
    wait_until("the copy refuses writes", || metric(&other, "replaced") == Some(1.0));
    wait_for_status(&primary, &format!("stranded in history {}", history_of(&other)));
    wait_until_shipped(&primary);
    assert_eq!((site.restored(&[]), metric(&primary, "conflict")), (State::after(20), Some(0.0)));
    ignore_warnings([other, primary]);
}

#[test]
fn a_lossless_promotion_waits_for_a_primary_that_cannot_reach_the_archive() {
    let site = Site::new();
    let own = site.s3.another_endpoint();
    let primary = site.primary("primary", &[("OMBAK_ARCHIVE_S3_ENDPOINT", &own.endpoint)]);
    let standby = site.standby("standby", &[]);
    own.set(Fault::Refuses);
    make(&primary, 0..10);
    expect_refusal(standby.ombak(&["promote"]), "run `ombak promote --accept-loss`");
    assert!(site.histories()[0]["promoted_at"].is_null(), "a failed promotion must not stop the primary");
    std::thread::scope(|scope| {
        let promoted = scope.spawn(|| standby.printed(&["promote", "--lossless"]));
        wait_until("the standby asks again", || site.s3.requests(&["PUT", "/ping-"]).len() > 1);
        own.set(Fault::None);
        promoted.join().unwrap();
    });
    wait_until_healthy_with(&standby, 10);
    ignore_warnings([primary, standby]);
}

#[test]
fn stranded_writes_are_reported_restored_and_dismissed() {
    let site = Site::new();
    let own = site.s3.another_endpoint();
    let mut primary = site.primary("primary", &[("OMBAK_ARCHIVE_S3_ENDPOINT", &own.endpoint)]);
    let [standby, other] = ["standby", "other"].map(|name| site.archiving_standby(name));
    own.set(Fault::Refuses);
    make(&primary, 0..3);
    assert!(text(&standby.ombak(&["promote", "--accept-loss"]).stderr).contains("has not answered"));
    own.set(Fault::None);
    let old = history_of(&primary);
    wait_for_status(&standby, &format!("up to 3 writes are stranded in history {old}"));
    assert_eq!(metric(&standby, "stranded_writes"), Some(3.0));
    assert!(succeeded(site.archive(&["verify"])).contains("up to 3 writes are stranded"));
    assert_eq!([site.restored(&["--history", &old]), site.restored(&[])], [3, 0].map(State::after));
    primary.warnings();
    stop(primary);
    let primary = site.archiving_standby("primary");
    wait_for_status(&primary, "does not become a standby");
    assert_eq!(State::of(&primary), State::after(3));
    stop(standby);
    let standby = site.standby("standby", &[("OMBAK_ARCHIVE_URL", &site.url), ("OMBAK_ARCHIVE_RETENTION_MS", "1s")]);
    let passes = || site.s3.requests(&["list-type", &old, "parts"]).len();
    let before = passes();
    wait_until("retention has examined the old history many times", || passes() > before + 24);
    assert_eq!(site.restored(&["--history", &old]), State::after(3));
    succeeded(site.archive(&["dismiss", "--history", &old]));
    wait_until("the old history is pruned", || site.histories()[0]["pruned"] == true);
    make(&standby, 0..2);
    [&standby, &other].into_iter().for_each(|server| wait_until_healthy_with(server, 2));
    ignore_warnings([primary, standby, other]);
}

#[test]
fn a_history_without_a_base_backup_is_restored_through_its_parent_despite_retention() {
    let site = Site::new();
    let own = site.s3.another_endpoint();
    own.set(Fault::HangsFor("PUT", "/parts/"));
    let slow = [("OMBAK_ARCHIVE_S3_ENDPOINT", &own.endpoint[..]), ("OMBAK_ARCHIVE_URL", &site.url)];
    let primary = site.primary("primary", &[]);
    make(&primary, 0..10);
    wait_until_shipped(&primary);
    succeeded(site.restore("drill", &[]));
    let drill = site.start("drill", &slow);
    make(&drill, 10..15);
    stop(primary);
    let primary = site.primary("primary", &[("OMBAK_ARCHIVE_RETENTION_MS", "1s")]);
    let mut count = 10;
    wait_until("retention would have deleted the branch point", || {
        make(&primary, count..count + 1);
        count += 1;
        site.s3.requests(&["PUT", "/bases/"]).len() > 5
    });
    assert_eq!(site.restored_of(&drill), State::after(15));

    let standby = site.standby("standby", &slow);
    standby.printed(&["promote", "--lossless"]);
    make(&standby, count..count + 4);
    wait_until("the new primary's writes are restored", || site.restored(&[]) == State::after(count + 4));
    assert!(own.requests(&["PUT", "/bases/"]).is_empty());
    ignore_warnings([primary, drill, standby]);
}

#[test]
fn a_lost_volume_is_refused_or_restored_every_time() {
    let site = Site::new();
    let mut primary = site.primary("primary", &[RESTORE_IF_EMPTY]);
    let standby = site.standby("standby", &[]);
    for count in [10, 20] {
        make(&primary, count - 10..count);
        stop(primary);
        fs::remove_dir_all(site.path("primary")).unwrap();
        let refusal = site.refusal_to_start("primary", &[("OMBAK_ARCHIVE_URL", &site.url)]);
        assert!(refusal.contains("archive_allow_empty_start"), "{refusal}");
        primary = site.primary("primary", &[RESTORE_IF_EMPTY]);
        [&primary, &standby].into_iter().for_each(|server| wait_until_healthy_with(server, count));
    }
    let second = site.primary("second", &[RESTORE_IF_EMPTY]);
    assert_eq!(metric(&second, "replaced"), Some(1.0), "a second automatic restore must not accept writes");
    let elsewhere = site.empty_primary("elsewhere", &[]);
    wait_for_status(&elsewhere, "PROBLEM: this server started with an empty store");
    wait_for_status(&primary, "PROBLEM: the archive has several current histories");
    succeeded(site.archive(&["dismiss", "--history", &history_of(&elsewhere)]));
    primary.warnings();

    stop(primary);
    fs::remove_dir_all(site.path("primary")).unwrap();
    let empty = site.primary("primary", &[("OMBAK_ARCHIVE_ALLOW_EMPTY_START", "true")]);
    wait_until_healthy_with(&empty, 0);
    wait_for_status(&standby, "PROBLEM: this standby may have data");
    standby.printed(&["promote", "--force"]);
    wait_until("the empty server refuses writes", || metric(&empty, "replaced") == Some(1.0));
    assert_eq!(State::of(&standby), State::after(20));
    ignore_warnings([second, elsewhere, empty, standby]);
}

#[test]
fn the_loss_of_a_renamed_directory_is_noticed() {
    let site = Site::in_directory();
    stop(site.primary("old", &[]));
    fs::rename(site.path("old"), site.path("new")).unwrap();
    stop(site.primary("new", &[]));
    fs::remove_dir_all(site.path("new")).unwrap();
    assert!(site.refusal_to_start("new", &[("OMBAK_ARCHIVE_URL", &site.url)]).contains("the data directory is empty"));
}

#[test]
fn a_checkpoint_on_another_path_replaces_a_lost_primary_only_by_force() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    make(&primary, 0..10);
    primary.printed(&["backup", "--checkpoint", site.path("checkpoint").to_str().unwrap()]);
    let old = history_of(&primary);
    stop(primary);
    let server = site.primary("checkpoint", &[]);
    wait_for_status(&server, "promote --force");
    server.printed(&["promote", "--force"]);
    make(&server, 10..20);
    wait_until_shipped(&server);
    dismiss_replaced_history(&site, &server, &old, 10);
    wait_until_healthy_with(&server, 20);
    assert_eq!(site.restored(&[]), State::after(20));
    ignore_warnings([server]);
}

#[test]
fn an_automatic_restore_waits_for_the_archive() {
    let site = Site::new();
    let primary = site.primary("primary", &[]);
    make(&primary, 0..10);
    stop(primary);
    site.s3.set(Fault::Refuses);
    std::thread::scope(|scope| {
        let started = scope.spawn(|| site.primary("new", &[RESTORE_IF_EMPTY]));
        let before = site.s3.requests(&["list-type"]).len();
        wait_until("the server has tried several times", || site.s3.requests(&["list-type"]).len() > before + 10);
        assert!(!started.is_finished());
        site.s3.set(Fault::None);
        let primary = started.join().unwrap();
        wait_until_healthy_with(&primary, 10);
        ignore_warnings([primary]);
    });
}

#[test]
fn a_promoted_server_can_be_rolled_back_without_changing_its_configuration() {
    let site = Site::in_directory();
    let first = site.primary("first", &[]);
    let [mut second, third] = ["second", "third"].map(|name| site.archiving_standby(name));
    second.printed(&["promote", "--lossless"]);
    make(&second, 0..10);
    let before = now();
    make(&second, 10..20);
    wait_until_healthy_with(&third, 20);
    second.warnings();
    stop(second);
    fs::remove_dir_all(site.path("second")).unwrap();
    succeeded(site.restore("second", &["--at", &before]));
    let second = site.archiving_standby("second");
    make(&second, 10..12);
    wait_until_shipped(&second);
    wait_until_healthy_with(&second, 12);
    wait_for_status(&third, "PROBLEM: this standby may have data");
    assert_eq!([site.restored(&[]), State::of(&third)], [12, 20].map(State::after));
    ignore_warnings([first, second, third]);
}

#[test]
fn a_standby_keeps_its_data_after_a_repair_of_the_primary() {
    let site = Site::in_directory();
    let (primary, standby) = (site.primary("primary", &[]), site.standby("standby", &[]));
    make(&primary, 0..20);
    site.damage_and_repair("primary", primary);
    let primary = site.primary("primary", &[]);
    wait_for_status(&standby, "PROBLEM: this standby may have data that the current history");
    assert!(status(&standby).contains("a repair") && State::of(&standby) == State::after(20));
    make(&primary, 0..1);
    standby.printed(&["promote", "--force"]);
    wait_for_status(&standby, "stranded in history");
    // The count includes the bucket types that the repaired server has created again.
    assert!(metric(&standby, "stranded_writes") < Some(10.0), "inherited writes are not stranded");
    assert!(site.histories()[0]["promoted_at"].is_null(), "the repair replaced the first history");
    ignore_warnings([primary, standby]);
}

#[test]
fn a_full_archive_is_pruned() {
    let site = Site::new();
    let server = site.primary("data", &[("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1s")]);
    wait_until_shipped(&server);
    let history = site.pieces.join(history_of(&server));
    let part = files(&history.join("parts")).remove(0);
    make(&server, 0..5);
    wait_until("there is a second base backup", || site.times_of_bases().len() > 1);
    make(&server, 5..10);
    stop(server);
    site.s3.set(Fault::Full);
    let server = site.primary("data", &[("OMBAK_ARCHIVE_RETENTION_MS", "1s")]);
    make(&server, 10..20);
    wait_until("the first base backup is deleted", || !part.exists());
    site.s3.set(Fault::None);
    wait_until_shipped(&server);
    assert_eq!(site.restored(&[]), State::after(20));
    ignore_warnings([server]);
}

#[test]
fn an_import_into_a_stopped_primary_withdraws_its_clean_stop() {
    let site = Site::in_directory();
    let (primary, standby) = (site.primary("primary", &[]), site.standby("standby", &[]));
    stop(primary);
    let lines = site.path("lines");
    fs::write(&lines, r#"{"bucket_type":"counters","bucket":"b","key":"k","type":"counter","value":5}"#).unwrap();
    let mut import = site.command("primary");
    succeeded(import.env("OMBAK_ARCHIVE_URL", &site.url).args(["import", "jsonl"]).arg(lines).output().unwrap());
    assert!(text(&standby.ombak(&["promote", "--accept-loss"]).stderr).contains("has not answered"));
    ignore_warnings([standby]);
}

#[test]
fn a_former_primary_rejoins_after_a_move_but_never_starts_empty() {
    let site = Site::new();
    let (mut first, second) = (site.primary("first", &[]), site.archiving_standby("second"));
    make(&first, 0..10);
    second.printed(&["promote", "--lossless"]);
    make(&second, 10..20);
    first.warnings();
    stop(first);
    copy(&site, "first", "moved");
    fs::remove_dir_all(site.path("first")).unwrap();
    let moved = site.archiving_standby("moved");
    wait_until_healthy_with(&moved, 20);

    let allow = "OMBAK_ARCHIVE_ALLOW_EMPTY_START";
    for value in ["false", "true"] {
        let refusal = site.refusal_to_start("first", &[("OMBAK_ARCHIVE_URL", &site.url), (allow, value)]);
        assert!(refusal.contains("Set standby_of_archive") && refusal.contains(&history_of(&second)), "{refusal}");
    }
    // During an outage, the server cannot know about the promotion.
    let own = site.s3.another_endpoint();
    own.set(Fault::Refuses);
    let empty = site.primary("first", &[("OMBAK_ARCHIVE_S3_ENDPOINT", &own.endpoint), (allow, "true")]);
    own.set(Fault::None);
    wait_for_status(&empty, "this server writes a side branch");
    wait_until_shipped(&empty);
    assert_eq!(site.restored(&[]), State::after(20));
    ignore_warnings([second, moved, empty]);
}

#[test]
fn a_standby_of_an_idle_primary_does_not_look_current_after_a_gap() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    make(&primary, 0..5);
    stop(primary);
    let mut unarchived = site.start("primary", &[]);
    make(&unarchived, 5..10);
    unarchived.warnings();
    stop(unarchived);
    let standby = site.standby("standby", &[("OMBAK_ARCHIVE_INTERVAL_MS", "1s")]);
    let primary = site.primary("primary", &[]);
    wait_until_followed(&primary, &standby);
    assert_eq!(State::of(&standby), State::after(10));
    ignore_warnings([primary, standby]);
}
