//! What a server reports when it replaces a primary on the same host and path, and lacks some of its archived writes.

use std::fs;

use super::lines::{copy, ignore_warnings, wait_until_healthy_with};
use super::{Site, wait_for_status};
use crate::archives::*;
use crate::dumps::succeeded;
use crate::support::Server;

/// Stops the primary, moves another directory to its path, and returns the primary's history.
fn replace_directory(site: &Site, primary: Server, replacement: &str) -> String {
    let history = history_of(&primary);
    stop(primary);
    fs::remove_dir_all(site.path("primary")).unwrap();
    fs::rename(site.path(replacement), site.path("primary")).unwrap();
    history
}

/// Starts the replacement, which has `kept` of the old history's four writes. The last two must be reported.
#[track_caller]
fn expect_stranded_writes(site: &Site, old: &str, kept: u64) {
    let server = site.primary("primary", &[]);
    wait_for_status(&server, &format!("up to 2 writes are stranded in history {old}"));
    assert_eq!(site.histories()[0]["stranded_writes"], 2);
    assert_eq!([site.restored(&["--history", old]), site.restored(&[])], [4, kept].map(State::after));
    succeeded(site.archive(&["dismiss", "--history", old]));
    wait_until_healthy_with(&server, kept);
    ignore_warnings([server]);
}

#[test]
fn uploads_that_arrive_after_a_restore_are_reported_as_stranded() {
    for option in [None, Some("--history"), Some("--at")] {
        let site = Site::in_directory();
        let primary = site.primary("primary", &[]);
        make(&primary, 0..2);
        wait_until_shipped(&primary);
        let old = history_of(&primary);
        let log = site.pieces.join(&old).join("log");
        let earlier = files(&log);
        make(&primary, 2..4);
        wait_until_shipped(&primary);
        drop(primary);
        fs::remove_dir_all(site.path("primary")).unwrap();

        let delayed = files(&log).into_iter().filter(|path| !earlier.contains(path));
        let delayed: Vec<_> = delayed.map(|path| (fs::read(&path).unwrap(), path)).collect();
        delayed.iter().for_each(|(_, path)| fs::remove_file(path).unwrap());
        let value = if option == Some("--at") { now() } else { old.clone() };
        succeeded(site.restore("primary", &option.map_or(Vec::new(), |option| vec![option, &value])));
        delayed.iter().for_each(|(content, path)| fs::write(path, content).unwrap());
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
    let old = replace_directory(&site, primary, "copy");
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
    wait_until_shipped(&primary);
    succeeded(site.restore("rollback", &["--at", &before]));
    make(&primary, 2..4);
    let old = replace_directory(&site, primary, "rollback");
    expect_stranded_writes(&site, &old, 1);
}

#[test]
fn a_checkpoint_warns_that_it_may_lack_writes() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    make(&primary, 0..2);
    primary.printed(&["backup", "--checkpoint", site.path("checkpoint").to_str().unwrap()]);
    make(&primary, 2..4);
    let old = replace_directory(&site, primary, "checkpoint");
    let mut server = site.primary("primary", &[]);
    wait_until_shipped(&server);
    let warnings = server.warnings().concat();
    assert!(warnings.contains("may lack some of its writes") && warnings.contains(&old), "{warnings}");
    assert_eq!([site.restored(&["--history", &old]), site.restored(&[])], [4, 2].map(State::after));
}
