//! Upgrades of archives in which release 0.3.0 left several histories.

use std::fs;
use std::path::Path;

use serde_json::Value as Json;

use super::lines::{RESTORE_IF_EMPTY, copy, ignore_warnings, wait_until_healthy_with};
use super::takeover::dismiss_replaced_history;
use super::{Site, wait_for_status};
use crate::archives::*;
use crate::dumps::{expect_refusal, succeeded};
use crate::support::{Server, wait_until};

fn edit(file: &Path, change: impl FnOnce(&mut Json)) {
    let mut json = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    change(&mut json);
    fs::write(file, json.to_string()).unwrap();
}

/// Stops a primary and returns its history.
fn retire(mut server: Server) -> String {
    let (history, lineage) = (history_of(&server), server.data_dir.join("backlog/HISTORY"));
    server.warnings();
    stop(server);
    edit(&lineage, |json| json["record"] = Json::Null);
    history
}

/// Removes the files that 0.3.0 does not write.
fn remove_marks(site: &Site) {
    files(&site.pieces)
        .iter()
        .filter(|file| file.parent().unwrap().ends_with("marks"))
        .for_each(|file| fs::remove_file(file).unwrap());
}

/// Promotes a new standby as 0.3.0 does: its history's ID differs from the number in the promotion marker.
fn fail_over(site: &Site, primary: Server, name: &str, history: u64) -> Server {
    let mut standby = site.standby(name, &[]);
    standby.printed(&["promote", "--lossless"]);
    standby.warnings();
    stop(standby);
    retire(primary);
    retire(site.start(name, &[("OMBAK_ARCHIVE_URL", &format!("{}-{name}", site.url))]));
    edit(&site.path(name).join("backlog/HISTORY"), |json| {
        (json["history"], json["last_base"]) = (history.into(), Json::Null);
        json["archive"] = Json::Null;
    });
    remove_marks(site);
    let promoted = site.primary(name, &[]);
    wait_until_shipped(&promoted);
    promoted
}

#[test]
fn two_promotions_form_one_line_in_any_order_of_upgrades() {
    let site = Site::in_directory();
    let second = fail_over(&site, site.primary("first", &[]), "second", 2);
    make(&second, 0..10);
    let (between, behind) = (now(), site.standby("behind", &[]));
    ignore_warnings([behind]);
    let third = fail_over(&site, second, "third", 3);
    make(&third, 10..20);
    retire(third);
    for order in [["third", "second"], ["second", "third"]] {
        remove_marks(&site);
        assert_eq!([site.restored(&["--at", &between]), site.restored(&[])], [10, 20].map(State::after));
        let servers = order.map(|name| site.primary(name, &[]));
        assert_eq!([site.restored(&["--at", &between]), site.restored(&[])], [10, 20].map(State::after));
        drop(servers.map(retire));
    }
    remove_marks(&site);
    let behind = site.standby("behind", &[]);
    wait_for_status(&behind, "upgrade that server");
    let third = site.primary("third", &[]);
    [&third, &behind].into_iter().for_each(|server| wait_until_healthy_with(server, 20));
    ignore_warnings([third, behind]);
}

#[test]
fn a_promotion_is_recognized_after_its_first_base_backup_was_pruned() {
    let site = Site::in_directory();
    let first = site.primary("first", &[]);
    let history = history_of(&first);
    let marker = site.pieces.join(&history).join("promoted");
    let second = fail_over(&site, first, "second", 2);
    make(&second, 0..10);
    retire(second);
    remove_marks(&site);
    edit(&marker, |json| json["time"] = (json["time"].as_u64().unwrap() - 3_600_000_000).into());
    expect_refusal(site.restore("unknown", &[]), &format!("Name one with --history:\nhistory {history}"));
    let second = site.primary("second", &[]);
    wait_until_healthy_with(&second, 10);
    assert_eq!(site.restored(&[]), State::after(10));
    ignore_warnings([second]);
}

#[test]
fn the_log_is_complete_across_a_promotion() {
    let site = Site::in_directory();
    let (first, second) = (site.primary("first", &[]), site.archiving_standby("second"));
    second.printed(&["promote", "--lossless"]);
    make(&second, 0..10);
    wait_until_shipped(&second);
    edit(&site.pieces.join(history_of(&second)).join("marks/history"), |json| json["start"] = Json::Null);
    succeeded(site.archive(&["log", "b"]));
    ignore_warnings([first, second]);
}

#[test]
fn a_move_is_reported_until_it_is_forced_or_dismissed() {
    for is_same_database in [true, false] {
        let site = Site::in_directory();
        let old = site.primary("old", &[]);
        make(&old, 0..10);
        let history = retire(old);
        ignore_warnings([site.standby("standby", &[])]);
        copy(&site, "old", "new");
        fs::remove_dir_all(site.path("new/backlog")).unwrap();
        let new = site.primary("new", &[]);
        make(&new, 10..20);
        retire(new);
        remove_marks(&site);
        let (new, standby) = (site.primary("new", &[]), site.standby("standby", &[]));
        [&new, &standby].into_iter().for_each(|server| wait_for_status(server, "several current histories"));
        expect_refusal(standby.ombak(&["promote"]), "several current histories");
        let old = site.primary("old", &[]);
        if is_same_database {
            new.printed(&["promote", "--force"]);
            wait_until("the other primary refuses writes", || metric(&old, "replaced") == Some(1.0));
            wait_for_status(&standby, "does not follow that history");
            assert_eq!(site.restored(&[]), State::after(20));
            dismiss_replaced_history(&site, &new, &history, 10);
        } else {
            succeeded(site.archive(&["dismiss", "--history", &history]));
            expect_refusal(new.ombak(&["promote", "--force"]), "not a standby");
            [&old, &standby].into_iter().for_each(|server| wait_until_healthy_with(server, 10));
        }
        wait_until_healthy_with(&new, 20);
        ignore_warnings([old, new, standby]);
    }
}

#[test]
fn a_restore_in_place_replaces_the_earlier_history() {
    let site = Site::in_directory();
    for count in [0, 10] {
        let server = site.primary("data", &[RESTORE_IF_EMPTY, ("OMBAK_ARCHIVE_ALLOW_EMPTY_START", "true")]);
        make(&server, count..count + 10);
        retire(server);
        fs::remove_dir_all(site.path("data")).unwrap();
    }
    remove_marks(&site);
    let server = site.primary("data", &[RESTORE_IF_EMPTY]);
    wait_until_healthy_with(&server, 20);
    ignore_warnings([server]);
}
