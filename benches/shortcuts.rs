//! What the store's shortcuts into `lsm-tree` gain over the crate's documented calls: `cargo bench --bench shortcuts`.
//! Both ways take turns, and each figure is the median of the rounds.
//!
//! Without the copied table list, lookups take 1.2 times as long, and without the internal flush, 1.4 times. Without
//! incremental syncs of new tables, the slowest log sync takes 18 times as long.

use std::fs::File;
use std::hint::black_box;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread;
use std::time::Instant;

use lsm_tree::config::{CompressionPolicy, PartitioningPolicy};
use lsm_tree::table::filter::standard_bloom::Builder as Filter;
use lsm_tree::{
    AbstractTree, AnyTree, CompressionType, Config, InternalValue, SequenceNumberCounter, Table, ValueType,
};

#[path = "../src/store/embedded/tree/writeback.rs"]
#[allow(unused_imports, dead_code, reason = "the file's tests and the store are not built here")]
mod writeback;

const ROUNDS: usize = 7;
const RUNS: u64 = 8;
const ROWS: u64 = 8000;
const READS: u64 = 200_000;

fn open(dir: &Path) -> AnyTree {
    Config::new(dir, SequenceNumberCounter::default(), SequenceNumberCounter::default())
        .data_block_compression_policy(CompressionPolicy::new([CompressionType::None, CompressionType::Lz4]))
        .filter_block_partitioning_policy(PartitioningPolicy::new([false, true]))
        .index_block_partitioning_policy(PartitioningPolicy::all(true))
        .open()
        .unwrap()
}

fn flush(tree: &AnyTree, keys: impl Iterator<Item = u64>, value: &[u8]) {
    let rows = keys.map(|key| Ok(InternalValue::from_components(key.to_be_bytes(), value, 0, ValueType::Value)));
    let (tables, _) = tree.flush_to_tables(rows).unwrap().unwrap();
    tree.register_tables(&tables, None, None, &[], 0).unwrap();
}

fn ingest(tree: &AnyTree, keys: impl Iterator<Item = u64>, value: &[u8]) {
    let mut ingestion = tree.ingestion().unwrap();
    keys.for_each(|key| ingestion.write(key.to_be_bytes(), value).unwrap());
    ingestion.finish().unwrap();
}

/// The seconds for the reads of two threads.
fn reads(read: impl Fn([u8; 8]) -> bool + Sync) -> f64 {
    let began = Instant::now();
    let read_all = || (0..READS).for_each(|number| assert!(black_box(read((number * 7919 % ROWS).to_be_bytes()))));
    thread::scope(|scope| {
        scope.spawn(read_all);
        read_all();
    });
    began.elapsed().as_secs_f64()
}

/// The seconds of the longest sync of a log while a table of 60 MB is written.
fn longest_sync(in_pieces: bool) -> f64 {
    let dir = tempfile::tempdir().unwrap();
    let (tree, log) = (open(dir.path()), File::create(dir.path().join("log")).unwrap());
    let mut writeback = writeback::Writeback::new(&writeback::Syncs::new(&dir.path().join("tables")));
    let keys = (0..60_000).inspect(move |_| _ = in_pieces && writeback.note(1000, || 0.0).unwrap());
    thread::scope(|scope| {
        let (flusher, mut longest) = (scope.spawn(|| flush(&tree, keys, &[7; 1000])), 0.0);
        while !flusher.is_finished() {
            let began = Instant::now();
            log.write_all_at(&[1; 4096], 0).and_then(|()| log.sync_data()).unwrap();
            longest = began.elapsed().as_secs_f64().max(longest);
        }
        longest
    })
}

fn compare(what: &str, documented: impl Fn() -> f64, shortcut: impl Fn() -> f64) {
    let mut ratios = [(); ROUNDS].map(|()| documented() / shortcut());
    ratios.sort_by(f64::total_cmp);
    println!("{what}: {:.2} times as long without the shortcut", ratios[ROUNDS / 2]);
}

fn main() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [flushed, ingested] = dirs.each_ref().map(|dir| open(dir.path()));
    for run in 0..RUNS {
        let keys = (run..ROWS).step_by(RUNS as usize);
        flush(&flushed, keys.clone(), &[7; 100]);
        ingest(&ingested, keys, &[7; 100]);
    }
    let by_crate = |tree: &AnyTree| reads(|key| tree.get(key, u64::MAX).unwrap().is_some());
    let tables: Vec<Table> = flushed.current_version().iter_tables().cloned().collect();
    let by_tables = |key: [u8; 8]| {
        let hash = Filter::get_hash(&key);
        let mut tables = tables.iter().filter(|table| table.metadata.key_range.contains_key(&key));
        tables.any(|table| table.get(&key, u64::MAX, hash).unwrap().is_some())
    };
    compare("look-ups in a list of tables", || by_crate(&flushed), || reads(by_tables));
    compare("look-ups in flushed tables instead of ingested ones", || by_crate(&ingested), || by_crate(&flushed));
    compare(
        "the longest sync of a log beside a table that is synced in pieces",
        || longest_sync(false),
        || longest_sync(true),
    );
}
