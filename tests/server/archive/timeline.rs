//! Which history `restore --at` selects.

use std::fs;

use super::lines::{copy, ignore_warnings, wait_until_healthy_with};
use super::{Site, wait_for_status};
use crate::archives::*;
use crate::dumps::{expect_refusal, succeeded};
use crate::support::text;

#[test]
fn a_forced_side_branch_is_restored_for_its_whole_period() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    wait_until_shipped(&primary);
    make(&primary, 0..11);
    let before = now();
    make(&primary, 11..12);
    let discarded = now();
    stop(primary);
    succeeded(site.restore("other", &["--at", &before]));
    let other = site.primary("other", &[]);
    make(&other, 11..13);
    let (during, side) = (now(), history_of(&other));
    // Archive these writes in the side branch. Otherwise, the promotion could move them to the new history.
    wait_until_shipped(&other);
    make(&other, 13..15);
    let after = now();
    other.printed(&["promote", "--force"]);
    wait_for_status(&other, "1 write may be stranded");
    wait_until_shipped(&other);
    let restored = [&before, &discarded, &during, &after].map(|at| site.restored(&["--at", at]));
    assert_eq!(restored, [11, 12, 13, 15].map(State::after));
    fs::remove_dir_all(site.pieces.join(&side)).unwrap();
    expect_refusal(site.restore("deleted", &["--at", &during]), &format!("{side} was deleted"));
    ignore_warnings([other]);
}

#[test]
fn the_period_of_a_deleted_history_is_refused() {
    let (site, too_early) = (Site::in_directory(), now());
    let [first, second, third] = [0, 10, 20].map(|count| {
        let server = site.primary(&count.to_string(), &[]);
        wait_until_shipped(&server);
        make(&server, count..count + 10);
        let history = history_of(&server);
        stop(server);
        copy(&site, &count.to_string(), &(count + 10).to_string());
        (history, now())
    });
    let earliest = format!("reaches back only to {}", site.times_of_bases()[0]);
    expect_refusal(site.restore("early", &["--at", &too_early]), &earliest);
    let named = site.restore("named", &["--at", &first.1]);
    assert!(named.stderr.is_empty() && text(&named.stdout).contains(&first.0), "{named:?}");
    fs::remove_dir_all(site.pieces.join(&second.0)).unwrap();
    expect_refusal(site.restore("deleted", &["--at", &second.1]), &format!("{} was deleted", second.0));
    assert_eq!([&first.1, &third.1].map(|at| site.restored(&["--at", at])), [10, 30].map(State::after));
}

#[test]
fn a_rollback_across_a_failover_strands_nothing_and_can_be_undone() {
    let site = Site::in_directory();
    let (mut first, mut second) = (site.primary("first", &[]), site.archiving_standby("second"));
    make(&first, 0..5);
    let before = now();
    make(&first, 5..10);
    second.printed(&["promote", "--lossless"]);
    make(&second, 10..15);
    let after = now();
    make(&second, 15..20);
    first.warnings();
    stop(first);
    let first = site.primary("first", &[]);
    for (at, count) in [(&before, 5), (&after, 15)] {
        second.warnings();
        stop(second);
        fs::remove_dir_all(site.path("second")).unwrap();
        succeeded(site.restore("second", &["--at", at]));
        second = site.primary("second", &[]);
        assert!(site.histories().iter().all(|history| history["stranded_writes"] == 0));
        wait_until_healthy_with(&second, count);
    }
    assert!(*site.histories()[0]["restorable"][0]["until"].as_str().unwrap() < *after);
    ignore_warnings([first, second]);
}
