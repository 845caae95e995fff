//! What a server reports when it replaces a primary on the same host and path, and lacks some of its archived writes.

use std::fs;

use super::lines::{copy, ignore_warnings, wait_until_healthy_with};
use super::{Site, wait_for_status};
use crate::archives::*;
use crate::dumps::succeeded;
use crate::support::Server;

/// Starts the replacement, which has `kept` of the old history's four writes. The last two must be reported.
#[track_caller]
fn expect_stranded_writes(site: &Site, old: &str, kept: u64) {
    let server = site.primary("primary", &[]);
    wait_for_status(&server, &format!("up to 2 writes are stranded in history {old}"));
    let history = site.histories().remove(0);
    assert_eq!(history["stranded_writes"], 2);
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
    for (option, stranded) in [("--history", 2), ("--at", 0)] {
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

#[test]
fn a_checkpoint_warns_that_it_may_lack_writes_and_reports_later_uploads() {
    for end in [drop, stop] {
        let site = Site::in_directory();
        let primary = site.primary("primary", &[]);
        make(&primary, 0..2);
        primary.printed(&["backup", "--checkpoint", site.path("checkpoint").to_str().unwrap()]);
        let old = history_of(&primary);
        let deliver = delay_last_uploads(&site, primary, end);
        fs::rename(site.path("checkpoint"), site.path("primary")).unwrap();
        let mut server = site.primary("primary", &[]);
        wait_until_shipped(&server);
        let warnings = server.warnings().concat();
        assert!(warnings.contains("may lack some of its writes") && warnings.contains(&old), "{warnings}");
        stop(server);
        deliver();
        expect_stranded_writes(&site, &old, 2);
    }
}

#[test]
fn a_restore_from_another_archive_reports_later_uploads() {
    let [site, other] = [Site::in_directory(), Site::in_directory()];
    let [primary, source] = [&site, &other].map(|site| site.primary("primary", &[]));
    make(&primary, 0..2);
    make(&source, 0..1);
    stop(source);
    succeeded(other.restore("restored", &[]));
    let old = history_of(&primary);
    let deliver = delay_last_uploads(&site, primary, drop);
    fs::rename(other.path("restored"), site.path("primary")).unwrap();
    let server = site.primary("primary", &[]);
    wait_until_shipped(&server);
    ignore_warnings([server]);
    deliver();
    expect_stranded_writes(&site, &old, 1);
}

#[test]
fn a_checkpoint_does_not_report_the_inherited_writes_of_a_history_without_a_base_backup() {
    let site = Site::in_directory();
    let first = site.primary("first", &[]);
    make(&first, 0..2);
    first.printed(&["backup", "--checkpoint", site.path("checkpoint").to_str().unwrap()]);
    stop(first);
    succeeded(site.restore("primary", &[]));
    let primary = site.primary("primary", &[]);
    wait_until_shipped(&primary);
    let old = site.pieces.join(history_of(&primary));
    stop(primary);
    // This is the state of a history whose server stops before it has uploaded any data.
    for path in ["bases", "parts", "log"].iter().flat_map(|folder| files(&old.join(folder))) {
        fs::remove_file(path).unwrap();
    }
    fs::remove_dir_all(site.path("primary")).unwrap();
    fs::rename(site.path("checkpoint"), site.path("primary")).unwrap();

    let server = site.primary("primary", &[]);
    wait_until_shipped(&server);
    assert_eq!(site.histories().iter().map(|it| &it["stranded_writes"]).collect::<Vec<_>>(), [0, 0, 0]);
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
