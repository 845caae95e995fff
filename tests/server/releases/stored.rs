//! What a release has stored opens whole, and the contexts that it has handed out still count.

use std::fs;

use super::released::{
    RELEASES, RELEASES_SINCE_0_3_0, RELEASES_SINCE_0_5_0, Target, fixture, make_original, start, unpack, unzipped,
};
use crate::dumps::{embedded, succeeded};
use crate::support::sized;

/// The log tells of a new actor with these words.
const IS_COPY: &str = "is a copy";

fn check_data_directory(release: &str, is_copy: bool) {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    unpack(release, "data.tar.gz", &data);
    if is_copy {
        // The steps then read what the first start and a compaction have made of it.
        start(&data, &[]).printed(&["compact"]);
    } else {
        make_original(&data);
    }
    let mut server = start(&data, &[]);
    Target::of(&server).play(release, "embedded.steps.gz");
    let log = fs::read_to_string(data.with_extension("log")).unwrap();
    assert_eq!(log.contains(IS_COPY), is_copy, "{log}");
    server.kill();
    server.printed(&["check"]);
}

#[test]
fn a_released_data_directory_is_upgraded_in_its_place() {
    RELEASES.into_iter().for_each(|release| check_data_directory(release, false));
}

#[test]
fn a_copy_of_a_released_data_directory_is_whole_after_a_compaction_and_a_crash() {
    RELEASES.into_iter().rev().take(sized(1, RELEASES.len())).for_each(|release| check_data_directory(release, true));
}

/// `tests/fixtures/record/cleanup.py` describes the two states.
#[test]
fn an_unfinished_cleanup_of_a_release_changes_no_value() {
    for (release, state) in
        RELEASES_SINCE_0_5_0.iter().flat_map(|release| [(release, "copying"), (release, "sweeping")])
    {
        let fixtures = format!("{release}/cleanups");
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        unpack(&fixtures, &format!("{state}.tar.gz"), &data);
        make_original(&data);
        let mut server = start(&data, &[]);
        Target::of(&server).play(&fixtures, &format!("{state}.steps.gz"));
        server.kill();
        server.printed(&["check"]);
    }
}

#[test]
fn a_released_dump_is_restored() {
    // Other tests restore smaller dumps of the later releases.
    for release in RELEASES.into_iter().take(sized(1, RELEASES.len())) {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        succeeded(embedded(&data).args(["restore", "--from"]).arg(fixture(release, "backup.dump")).output().unwrap());
        Target::of(&start(&data, &[])).play(release, "embedded.steps.gz");
    }
}

#[test]
fn a_released_export_is_imported() {
    for release in RELEASES.into_iter().take(sized(1, RELEASES.len())) {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("export.jsonl"), unzipped(release, "export.jsonl.gz")).unwrap();
        Target::of(&start(&dir.path().join("data"), &[])).play(release, "export.steps.gz");
    }
}

#[test]
fn a_released_dump_of_one_group_is_restored_and_names_its_missing_partitions() {
    for release in RELEASES_SINCE_0_3_0 {
        let dir = tempfile::tempdir().unwrap();
        let (data, dump) = (dir.path().join("data"), fixture(release, "partial.dump"));
        let printed = succeeded(embedded(&data).args(["restore", "--from"]).arg(dump).output().unwrap());
        assert!(printed.contains("lacks the partitions 5-8"), "{printed}");
        let mut server = start(&data, &[]);
        Target::of(&server).play(release, "partial.steps.gz");
        server.expect_warning("5-8");
    }
}
