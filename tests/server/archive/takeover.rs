//! What a server reports when it replaces a primary on the same host and path, and lacks some of its archived writes.

use std::fs;

use super::lines::{copy, ignore_warnings, wait_until_healthy_with};
use super::{Site, wait_for_status};
use crate::archives::*;
use crate::dumps::succeeded;

/// Starts the replacement, which has the first two of the old history's four writes.
#[track_caller]
fn expect_stranded_writes(site: &Site, old: &str) {
    let server = site.primary("primary", &[]);
    wait_for_status(&server, &format!("up to 2 writes are stranded in history {old}"));
    assert_eq!(site.histories()[0]["stranded_writes"], 2);
    assert_eq!([site.restored(&["--history", old]), site.restored(&[])], [4, 2].map(State::after));
    succeeded(site.archive(&["dismiss", "--history", old]));
    wait_until_healthy_with(&server, 2);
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
        // Neither value asks the restore to omit a write.
        let value = if option == Some("--at") { now() } else { old.clone() };
        succeeded(site.restore("primary", &option.map_or(Vec::new(), |option| vec![option, &value])));
        delayed.iter().for_each(|(content, path)| fs::write(path, content).unwrap());
        expect_stranded_writes(&site, &old);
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
    expect_stranded_writes(&site, &old);
}

#[test]
fn a_rollback_to_an_earlier_history_strands_nothing() {
    for option in ["--history", "--at"] {
        let site = Site::in_directory();
        let primary = site.primary("old", &[]);
        make(&primary, 0..2);
        let old = history_of(&primary);
        stop(primary);
        let value = if option == "--at" { now() } else { old };
        copy(&site, "old", "primary");
        let primary = site.primary("primary", &[]);
        make(&primary, 2..4);
        stop(primary);
        fs::remove_dir_all(site.path("primary")).unwrap();

        succeeded(site.restore("primary", &[option, &value]));
        let server = site.primary("primary", &[]);
        wait_until_shipped(&server);
        wait_until_healthy_with(&server, 2);
        assert_eq!(site.histories().iter().map(|it| &it["stranded_writes"]).collect::<Vec<_>>(), [0, 0, 0]);
    }
}
