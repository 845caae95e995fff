//! Members are added and removed repeatedly. Their remains must not pile up.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path as DirPath;

use crate::domain::datatype::DataType;
use crate::domain::datatype::value::Value;
use crate::store::embedded::{Durability, EmbeddedOptions, RowLimits};

use crate::tests::workbench::*;

/// How often a member is removed and added again.
const PAIRS: u64 = 20_000;
const MEMBERS: u64 = 1_000;

#[test]
fn members_that_come_and_go_leave_neither_rows_nor_files() {
    let dir = tempfile::tempdir().unwrap();
    // The number of writes, the memory for unflushed rows and the limits on files shrink together.
    let divisor = crate::tests::sized(4, 1);
    let unflushed_bytes = 64 * 1024 * 1024 / divisor;
    let bench = Workbench::open(EmbeddedOptions {
        unflushed_size_bytes_max: unflushed_bytes as usize,
        // These writes hardly fill the memtable, so only the growth of the log causes flushes.
        log_file_size_bytes: unflushed_bytes / 128,
        durability: Durability::NoneForBenches,
        rows: RowLimits::default(),
        ..options(dir.path())
    });
    let name = object("sets", "k");
    bench.grow_set(&name, MEMBERS);
    let rows = bench.store.row_count().unwrap();
    for pair in 0..PAIRS / divisor {
        let member = number(pair % MEMBERS);
        bench.update(&name, remove([member.clone()].into_iter()));
        bench.update(&name, add([member].into_iter()));
    }
    assert_eq!(bench.store.row_count().unwrap(), rows);
    let before = bench.store.counts();
    assert_eq!(bench.fetch(&name, DataType::Set), Value::Set((0..MEMBERS).map(number).collect()));
    assert_eq!(bench.store.counts().since(before).scanned, MEMBERS);
    // By now the store has flushed its rows, and has kept only the live ones. The files of the log do not count.
    let (tables, logs) = (disk(dir.path(), false), disk(dir.path(), true));
    assert!(tables > 0, "no table was written");
    assert!(tables < 2 * 1024 * 1024 / divisor, "{tables} bytes in tables");
    assert!(logs <= 2 * unflushed_bytes, "{logs} bytes in the log");
}

/// How many bytes the files below a directory take. Counts either the files of the log or all others.
fn disk(dir: &DirPath, logs: bool) -> u64 {
    let entries = fs::read_dir(dir).unwrap().map(Result::unwrap);
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => disk(&entry.path(), logs),
        Ok(metadata) if is_log(&entry.path()) == logs => metadata.blocks() * 512,
        _ => 0,
    };
    entries.map(size).sum()
}

/// Whether a file is one of the commit log.
fn is_log(path: &DirPath) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}
