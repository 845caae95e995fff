//! A store whose data is far larger than its memory. `benches/large.sh --phases grow` does the same at real sizes.

use fastrand::Rng;

use super::super::tree::changes::ChangedRows;
use super::super::tree::merge_control::Priority;
use super::*;
use crate::support::test_sizes::sized;

/// With this memory, tables have their usual size in unit tests, and the indexes' share is 24 KiB.
const MEMORY_BYTES: u64 = 192 * 1024;
const VALUE_BYTES: usize = 1000;

fn small_store() -> Bench {
    let bench = Bench::new();
    bench.tree.tables().hurry();
    bench.tree.tables().sizing.set_memory(MEMORY_BYTES);
    bench
}

/// Flushes random rows, as many at a time as fit into the memtable, until the tables have the given size. Returns the
/// most bytes that a single merge has written.
fn grow(bench: &Bench, random: &mut Rng, key_bytes: usize, size_bytes: u64) -> u64 {
    let Bench { tree, commits, .. } = bench;
    let mut largest_merge = 0;
    while tree.stored().size_bytes() < size_bytes {
        let mut bytes = |count| Bytes::from_iter(std::iter::repeat_with(|| random.u8(b'a'..=b'z')).take(count));
        let rows: ChangedRows = (0..21).map(|_| (bytes(key_bytes), Some(bytes(VALUE_BYTES)))).collect();
        tree.write(&tree.active(), rows, LogPosition(0));
        bench.flush();
        loop {
            commits.tables_changed();
            let before = tree.table_counts().merged_bytes;
            if !tree.tables().merge_some().unwrap() {
                break;
            }
            tree.show_tables();
            largest_merge = largest_merge.max(tree.table_counts().merged_bytes - before);
        }
        tree.let_go();
        assert!(tree.new_runs() < NEW_RUNS_MERGED);
    }
    largest_merge
}

fn written_per_stored_byte(tree: &Tree) -> f64 {
    let counts = tree.table_counts();
    (counts.flushed_bytes + counts.merged_bytes) as f64 / counts.disk_bytes as f64
}

#[test]
fn compaction_stays_leveled_when_the_indexes_outgrow_their_memory() {
    // The longest keys fill the indexes' share soonest.
    let cases: &[_] = sized(&[(950, 3)][..], &[(16, 30), (200, 30), (950, 3)]);
    for &(key_bytes, times) in cases {
        let bench = small_store();
        let mut random = Rng::with_seed(1);
        grow(&bench, &mut random, key_bytes, times * MEMORY_BYTES);
        let lacks_memory = || bench.commits.long_keys.memory_needed_bytes() > MEMORY_BYTES;
        assert!(key_bytes > 16 || !lacks_memory());
        let amplification = written_per_stored_byte(&bench.tree);
        let largest_merge = grow(&bench, &mut random, key_bytes, 10 * times * MEMORY_BYTES);
        let counts = bench.tree.table_counts();
        let index_bytes = bench.tree.stored().pinned_index_bytes();
        let later = written_per_stored_byte(&bench.tree);
        println!("keys of {key_bytes}: {amplification:.1} to {later:.1}, {largest_merge}, {index_bytes}, {counts:?}");
        assert!(times < 30 || later <= 2.0 * amplification);
        assert!(largest_merge < counts.disk_bytes / 2);
        assert!(counts.tables < counts.disk_bytes / (MEMORY_BYTES / 12));
        assert!(lacks_memory());
    }
}

#[test]
fn blocks_grow_to_keep_the_indexes_small_and_the_needed_memory_is_still_known() {
    let bench = Bench::new();
    grow(&bench, &mut Rng::with_seed(1), 950, 16 * MEMORY_BYTES);
    let Bench { tree, commits, .. } = &bench;
    let [ample, short] = [u64::MAX, MEMORY_BYTES].map(|memory_bytes| {
        tree.tables().sizing.set_memory(memory_bytes);
        tree.tables().merge_all(Priority::Ordered).unwrap();
        tree.show_tables();
        commits.tables_changed();
        (tree.stored().pinned_index_bytes(), commits.long_keys.memory_needed_bytes())
    });
    assert_eq!(ample.1, 8 * ample.0);
    assert!(short.0 < ample.0 / 2 && (ample.1 / 2..ample.1 * 2).contains(&short.1), "{ample:?}, {short:?}");
}

#[test]
fn tiny_tables_are_rewritten_once() {
    let bench = Bench::new();
    let tree = &bench.tree;
    grow(&bench, &mut Rng::with_seed(1), 16, 2 * 1024 * 1024);
    // Release 0.5.0 wrote tables of this size when the indexes were too large.
    lsm_tree::AbstractTree::major_compact(&tree.tables().tree(), 512, 0).unwrap();
    tree.show_tables();
    tree.tables().sizing.set_memory(1 << 30);
    let tiny = tree.table_counts().tables;
    assert_eq!([(); 2].map(|()| tree.tables().merge_some().unwrap()), [true, false]);
    tree.show_tables();
    assert!(tree.table_counts().tables < tiny / 8);
}

#[test]
fn tables_whose_indexes_are_far_too_large_are_rewritten_once() {
    let bench = Bench::new();
    let tree = &bench.tree;
    grow(&bench, &mut Rng::with_seed(1), 950, 16 * MEMORY_BYTES);
    tree.tables().merge_all(Priority::Ordered).unwrap();
    let before = tree.tables().current().pinned_index_bytes();
    tree.tables().sizing.set_memory(MEMORY_BYTES);
    assert_eq!([(); 2].map(|()| tree.tables().merge_some().unwrap()), [true, false]);
    assert!(tree.tables().current().pinned_index_bytes() < before / 2);
}

#[test]
fn compaction_goes_on_above_tables_that_are_far_too_large() {
    let bench = Bench::new();
    let mut random = Rng::with_seed(1);
    grow(&bench, &mut random, 16, 1024 * 1024);
    lsm_tree::AbstractTree::major_compact(&bench.tree.tables().tree(), u64::MAX, 0).unwrap();
    bench.tree.show_tables();
    // The crate never chooses a merge with a table of more than 50 times the table size.
    bench.tree.tables().sizing.set_memory(16 * 1024);
    grow(&bench, &mut random, 16, 2 * 1024 * 1024);
}
