//! Scans and merges over a table with a damaged block.

use std::{fs, iter};

use super::super::tree::merge_control::Priority;
use super::*;

fn key(number: usize) -> Bytes {
    format!("row {number:05}").into()
}

fn flush(tables: &Tables, numbers: impl Iterator<Item = usize>, value: Option<&str>) {
    tables.flush(numbers.map(|number| (key(number), value.map(|value| value.to_owned().into())))).unwrap();
}

/// Flips a bit in a block of rows. The second call mends it.
fn flip(dir: &DirPath, table: u64) {
    let path = dir.join(format!("tables/{table}"));
    let mut bytes = fs::read(&path).unwrap();
    bytes[10_000] ^= 1;
    fs::write(path, bytes).unwrap();
}

/// Old values in the last level, and new ones in a damaged table, whose number this returns.
fn damaged(dir: &DirPath) -> (Tables, u64) {
    let tables = Tables::open(dir, 1).unwrap();
    flush(&tables, 0..3000, Some("old"));
    tables.merge_some().unwrap();
    let table = tables.next_id();
    flush(&tables, 0..3000, Some("new"));
    flip(dir, table);
    (tables, table)
}

#[test]
fn a_scan_goes_on_behind_a_damaged_block_without_older_versions() {
    let dir = tempfile::tempdir().unwrap();
    let set = damaged(dir.path()).0.current();
    let mut rows = set.range(&Range::all(), |_| true);
    let (rows, errors): (Vec<_>, Vec<_>) = iter::from_fn(|| rows.next().transpose()).partition(Result::is_ok);
    let readable = (0..3000).map(key).filter(|key| set.get(key).is_ok()).map(|key| Ok((key, "new".into())));
    assert_eq!((errors.len(), rows), (1, readable.collect()));
}

#[test]
fn merges_go_on_above_a_damaged_table_until_it_is_sound_again() {
    let dir = tempfile::tempdir().unwrap();
    let (mut tables, table) = damaged(dir.path());
    let mut random = fastrand::Rng::with_seed(1);
    for round in 0..60 {
        flush(&tables, round..=round, None);
        let noise: String = iter::repeat_with(|| random.alphanumeric()).take(20_000).collect();
        flush(&tables, [100, 5000 + round].into_iter(), Some(&noise));
        while tables.merge_some().unwrap() {}
        let set = tables.current();
        assert!(set.new_runs() < NEW_RUNS_MERGED);
        assert_eq!(set.get(&key(100)).unwrap().unwrap(), noise);
        assert!((0..=round).all(|number| set.get(&key(number)) == Ok(None)));
        if round == 30 {
            assert_eq!(set.damaged_files(), [format!("rows/tables/{table}")], "a merge has found it");
            let files = fs::read_dir(dir.path().join("tables")).unwrap().count();
            assert_eq!(files as u64, tables.counts(&set).tables, "and has left no file");
            tables = Tables::open(dir.path(), 1).unwrap();
        }
    }
    let unreadable = || {
        let set = tables.current();
        (101..3000)
            .filter(|&number| set.get(&key(number)).map(|value| assert_eq!(value.unwrap(), "new")).is_err())
            .count()
    };
    assert!((1..500).contains(&unreadable()) && tables.layout().iter().any(|(level, _)| *level == 2));
    assert!(matches!(tables.merge_all(Priority::Ordered), Err(StoreError::Damaged { .. })));
    flip(dir.path(), table);
    assert_eq!(tables.merge_all(Priority::Ordered), Ok(true));
    assert!(unreadable() == 0 && !tables.current().has_quarantine() && tables.current().damaged_files().is_empty());
}

#[test]
fn no_more_runs_are_flushed_than_the_list_of_tables_can_count() {
    let dir = tempfile::tempdir().unwrap();
    let tables = Tables::open(dir.path(), 1).unwrap();
    let flushed =
        (0..300).take_while(|&number| tables.flush([(key(0), Some(key(number)))].into_iter()).is_ok()).count();
    assert_eq!(flushed, 255);
    let tree = Tree::new(Tables::open(dir.path(), 1).unwrap(), 0, tempfile::tempfile().unwrap());
    super::super::replay::merge_if_behind(&tree).unwrap();
    assert_eq!((tree.new_runs(), tree.view().get(&key(0))), (0, Ok(Some(key(254)))));
}
