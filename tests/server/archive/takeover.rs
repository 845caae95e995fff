//! What a server reports when it replaces a primary on the same host and path, and lacks some of its archived writes.

use std::fs;

use super::lines::{copy, ignore_warnings, wait_until_healthy_with};
use super::{Site, wait_for_status};
use crate::archives::*;
use crate::dumps::{expect_refusal, succeeded};
use crate::support::{Server, text};

/// Starts the replacement, which has `kept` of the old history's four writes. The last two must be reported, and
/// so must the layout mark that the first update of a map writes.
#[track_caller]
fn expect_stranded_writes(site: &Site, old: &str, kept: u64) {
    let server = site.primary("primary", &[]);
    wait_for_status(&server, &format!("up to 3 writes are stranded in history {old}"));
    let history = site.histories().remove(0);
    assert_eq!(history["stranded_writes"], 3);
    let since = history["stranded_since"].as_str().unwrap();
    assert!(succeeded(site.archive(&["status"])).contains(&format!("the stranded writes begin at {since}")));
    assert_eq!(site.restored(&["--history", old, "--at", since]), State::after(3));
    assert_eq!([site.restored(&["--history", old]), site.restored(&[])], [4, kept].map(State::after));
    succeeded(site.archive(&["dismiss", "--history", old]));
    wait_until_healthy_with(&server, kept);
    ignore_warnings([server]);
}

/// Makes the last two writes, ends the primary and deletes its directory. The returned function delivers their segments.
fn delay_last_uploads(site: &Site, primary: Server, end: fn(Server)) -> impl FnOnce() {
    wait_until_shipped(&primary);
    let log = site.pieces.join(history_of(&primary)).join("log");
    let earlier = files(&log);
    make(&primary, 2..4);
    wait_until_shipped(&primary);
    end(primary);
    fs::remove_dir_all(site.path("primary")).unwrap();
    let delayed = files(&log).into_iter().filter(|path| !earlier.contains(path));
    let delayed: Vec<_> = delayed.map(|path| (fs::read(&path).unwrap(), path)).collect();
    delayed.iter().for_each(|(_, path)| fs::remove_file(path).unwrap());
    move || delayed.iter().for_each(|(content, path)| fs::write(path, content).unwrap())
}

#[test]
fn uploads_that_arrive_after_a_restore_are_reported_as_stranded() {
    for option in [None, Some("--history"), Some("--at")] {
        let site = Site::in_directory();
        let primary = site.primary("primary", &[]);
        make(&primary, 0..2);
        let old = history_of(&primary);
        let deliver = delay_last_uploads(&site, primary, drop);
        let value = if option == Some("--at") { now() } else { old.clone() };
        succeeded(site.restore("primary", &option.map_or(Vec::new(), |option| vec![option, &value])));
        deliver();
        expect_stranded_writes(&site, &old, 2);
    }
}

#[test]
fn writes_that_an_outdated_copy_lacks_are_reported_as_stranded() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    make(&primary, 0..2);
    stop(primary);
    copy(&site, "primary", "copy");
    let primary = site.primary("primary", &[]);
    make(&primary, 2..4);
    let old = history_of(&primary);
    stop(primary);
    fs::remove_dir_all(site.path("primary")).unwrap();
    fs::rename(site.path("copy"), site.path("primary")).unwrap();
    expect_stranded_writes(&site, &old, 2);
}

#[test]
fn a_restore_of_an_earlier_history_discards_later_writes_only_with_a_time() {
    for (option, stranded) in [("--history", 3), ("--at", 0)] {
        let site = Site::in_directory();
        let primary = site.primary("old", &[]);
        make(&primary, 0..2);
        let old = history_of(&primary);
        stop(primary);
        let value = if option == "--at" { now() } else { old };
        copy(&site, "old", "primary");
        let primary = site.primary("primary", &[]);
        make(&primary, 2..4);
        wait_until_shipped(&primary);
        drop(primary);
        fs::remove_dir_all(site.path("primary")).unwrap();

        succeeded(site.restore("primary", &[option, &value]));
        let server = site.primary("primary", &[]);
        wait_until_shipped(&server);
        assert_eq!(site.histories().iter().map(|it| &it["stranded_writes"]).collect::<Vec<_>>(), [0, stranded, 0]);
        ignore_warnings([server]);
    }
}

#[test]
fn a_rollback_discards_only_the_writes_that_were_archived_when_it_ran() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    make(&primary, 0..1);
    wait_until_shipped(&primary);
    let before = now();
    make(&primary, 1..2);
    let old = history_of(&primary);
    let deliver = delay_last_uploads(&site, primary, stop);
    succeeded(site.restore("primary", &["--at", &before]));
    deliver();
    expect_stranded_writes(&site, &old, 1);
}

/// Checks that every report covers the whole replaced history, and then dismisses it.
#[track_caller]
pub(super) fn dismiss_replaced_history(site: &Site, server: &Server, old: &str, writes_min: u64) {
    let report = "an unknown number of writes may be stranded in";
    wait_for_status(server, &format!("{report} history {old}"));
    assert!(text(&site.archive(&["status"]).stdout).contains(report));
    let history = site.histories().into_iter().find(|it| it["history"] == old).unwrap();
    assert!(
        history["stranded_writes"].as_u64() >= Some(writes_min) && history["stranded_since"].is_null(),
        "{history}"
    );
    succeeded(site.archive(&["dismiss", "--history", old]));
}

#[test]
fn a_checkpoint_reports_the_replaced_history_until_it_is_dismissed_and_then_reports_later_uploads() {
    for end in [drop, stop] {
        let site = Site::in_directory();
        let primary = site.primary("primary", &[]);
        make(&primary, 0..1);
        primary.printed(&["backup", "--checkpoint", site.path("checkpoint").to_str().unwrap()]);
        make(&primary, 1..2);
        let old = history_of(&primary);
        let deliver = delay_last_uploads(&site, primary, end);
        fs::rename(site.path("checkpoint"), site.path("primary")).unwrap();
        let server = site.primary("primary", &[]);
        wait_until_shipped(&server);
        ignore_warnings([server]);

        let server = site.primary("primary", &[]);
        dismiss_replaced_history(&site, &server, &old, 2);
        wait_until_healthy_with(&server, 1);
        ignore_warnings([server]);
        deliver();
        expect_stranded_writes(&site, &old, 1);
    }
}

#[test]
fn a_forced_promotion_between_a_checkpoint_and_a_running_primary_reports_the_other_history() {
    for winner in 0..2 {
        let site = Site::in_directory();
        let primary = site.primary("primary", &[]);
        make(&primary, 0..2);
        primary.printed(&["backup", "--checkpoint", site.path("checkpoint").to_str().unwrap()]);
        let servers = [primary, site.primary("checkpoint", &[])];
        let (kept, replaced) = (&servers[winner], &servers[1 - winner]);
        make(replaced, 2..4);
        servers.iter().for_each(wait_until_shipped);
        let old = history_of(replaced);
        wait_for_status(kept, "several current histories");
        kept.printed(&["promote", "--force"]);
        wait_for_status(replaced, "is a former primary");
        dismiss_replaced_history(&site, kept, &old, 2);
        wait_until_healthy_with(kept, 2);
        ignore_warnings(servers);
    }
}

#[test]
fn dismissing_a_current_history_needs_a_rival_and_does_not_hide_later_losses() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    make(&primary, 0..2);
    for name in ["rival", "checkpoint"] {
        primary.printed(&["backup", "--checkpoint", site.path(name).to_str().unwrap()]);
    }
    make(&primary, 2..4);
    wait_until_shipped(&primary);
    let old = history_of(&primary);
    expect_refusal(site.archive(&["dismiss", "--history", &old]), "is the only current history");
    let rival = site.primary("rival", &[]);
    wait_until_shipped(&rival);
    assert!(succeeded(site.archive(&["dismiss", "--history", &old])).contains("counts as a separate database"));
    ignore_warnings([primary, rival]);

    fs::remove_dir_all(site.path("primary")).unwrap();
    fs::rename(site.path("checkpoint"), site.path("primary")).unwrap();
    let server = site.primary("primary", &[]);
    wait_until_shipped(&server);
    dismiss_replaced_history(&site, &server, &old, 4);
    ignore_warnings([server]);
}

#[test]
fn a_dump_keeps_the_report_about_writes_that_were_already_stranded() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    make(&primary, 0..2);
    succeeded(site.command("primary").args(["backup", "--to"]).arg(site.path("dump")).output().unwrap());
    let first = history_of(&primary);
    let deliver = delay_last_uploads(&site, primary, drop);
    succeeded(site.restore("primary", &[]));
    deliver();
    let primary = site.primary("primary", &[]);
    wait_until_shipped(&primary);
    let second = history_of(&primary);
    ignore_warnings([primary]);
    fs::remove_dir_all(site.path("primary")).unwrap();

    succeeded(site.command("primary").args(["restore", "--from"]).arg(site.path("dump")).output().unwrap());
    let server = site.primary("primary", &[]);
    wait_until_shipped(&server);
    dismiss_replaced_history(&site, &server, &second, 1);
    ignore_warnings([server]);
    expect_stranded_writes(&site, &first, 2);
}

#[test]
fn a_restore_from_another_archive_reports_the_replaced_history_including_late_uploads() {
    let [site, other] = [Site::in_directory(), Site::in_directory()];
    let [primary, source] = [&site, &other].map(|site| site.primary("primary", &[]));
    make(&primary, 0..2);
    make(&source, 0..1);
    stop(source);
    succeeded(other.restore("restored", &[]));
    let old = history_of(&primary);
    let deliver = delay_last_uploads(&site, primary, stop);
    fs::rename(other.path("restored"), site.path("primary")).unwrap();
    let server = site.primary("primary", &[]);
    wait_until_shipped(&server);
    deliver();
    dismiss_replaced_history(&site, &server, &old, 4);
    assert_eq!(site.restored(&["--history", &old]), State::after(4));
    wait_until_healthy_with(&server, 1);
    ignore_warnings([server]);
}

#[test]
fn a_checkpoint_reports_the_inherited_writes_of_a_history_that_has_uploaded_nothing() {
    let site = Site::in_directory();
    let first = site.primary("first", &[]);
    make(&first, 0..2);
    first.printed(&["backup", "--checkpoint", site.path("checkpoint").to_str().unwrap()]);
    make(&first, 2..4);
    stop(first);
    succeeded(site.restore("primary", &[]));
    let primary = site.primary("primary", &[]);
    wait_until_shipped(&primary);
    let old = history_of(&primary);
    drop(primary);
    // This is the state of a history whose server crashes before it has uploaded any data.
    for path in ["bases", "parts", "log"].iter().flat_map(|folder| files(&site.pieces.join(&old).join(folder))) {
        fs::remove_file(path).unwrap();
    }
    fs::remove_dir_all(site.path("primary")).unwrap();
    fs::rename(site.path("checkpoint"), site.path("primary")).unwrap();

    let server = site.primary("primary", &[]);
    wait_until_shipped(&server);
    dismiss_replaced_history(&site, &server, &old, 1);
    assert_eq!(site.restored(&["--history", &old]), State::after(4));
    wait_until_healthy_with(&server, 2);
    ignore_warnings([server]);
}

#[test]
fn the_start_of_stranded_writes_is_shown_for_a_log_that_is_too_long_to_count() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[("OMBAK_ARCHIVE_INTERVAL_MS", "50")]);
    make(&primary, 0..2);
    wait_until_shipped(&primary);
    succeeded(site.restore("restored", &[]));
    let old = history_of(&primary);
    let log = site.pieces.join(&old).join("log");
    let earlier = files(&log).len();
    for number in (2..).take_while(|_| files(&log).len() - earlier <= 256) {
        make(&primary, number..number + 1);
        wait_until_shipped(&primary);
    }
    stop(primary);
    fs::remove_dir_all(site.path("primary")).unwrap();
    fs::rename(site.path("restored"), site.path("primary")).unwrap();

    let server = site.primary("primary", &[]);
    wait_for_status(&server, &format!("writes are stranded in history {old}"));
    let history = site.histories().remove(0);
    assert!(history["stranded_writes"].as_u64().unwrap() > 256, "{history}");
    let since = history["stranded_since"].as_str().unwrap();
    assert_eq!(site.restored(&["--history", &old, "--at", since]), State::after(3));
    ignore_warnings([server]);
}
