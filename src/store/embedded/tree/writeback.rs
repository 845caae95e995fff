//! Syncs new tables piece by piece while they are written.
//!
//! One sync for a whole table of 64 MiB keeps the disk busy for a fifth of a second. The commit log would wait for it,
//! and so would all writers. With small pieces, the log waits for one piece at most.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// The size of a piece, in bytes.
const PIECE_BYTES: usize = 2 * 1024 * 1024;
/// The greatest number of tables that are written at the same time: one by the flusher and one by the merger.
const WRITTEN_AT_ONCE: usize = 2;

/// Counts the bytes that one thread writes to tables.
pub(crate) struct Writeback {
    dir: PathBuf,
    written_bytes: usize,
}

impl Writeback {
    /// Counts bytes for the tables in a directory. The names of their files are rising numbers.
    pub(crate) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), written_bytes: 0 }
    }

    /// Counts bytes. After each piece, this syncs the newest tables, and returns true.
    pub(crate) fn note(&mut self, bytes: usize) -> bool {
        self.written_bytes += bytes;
        let is_piece = self.written_bytes >= PIECE_BYTES;
        if is_piece {
            self.written_bytes = 0;
            self.push();
        }
        is_piece
    }

    fn push(&self) {
        // Errors do not matter here. Every table is synced again at its end, and that sync then fails too.
        let Ok(entries) = fs::read_dir(&self.dir) else { return };
        let number = |name: std::ffi::OsString| name.to_str()?.parse::<u64>().ok();
        let mut numbers: Vec<_> = entries.filter_map(|entry| number(entry.ok()?.file_name())).collect();
        numbers.sort_unstable();
        for number in numbers.into_iter().rev().take(WRITTEN_AT_ONCE) {
            let _ = File::open(self.dir.join(number.to_string())).and_then(|table| table.sync_data());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_lies_beside_tables_is_no_obstacle() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("7"), b"table").unwrap();
        fs::write(dir.path().join("notes"), b"none").unwrap();
        let mut writeback = Writeback::new(dir.path());
        writeback.note(PIECE_BYTES - 1);
        assert_eq!(writeback.written_bytes, PIECE_BYTES - 1);
        writeback.note(1);
        assert_eq!(writeback.written_bytes, 0);
        Writeback::new(&dir.path().join("gone")).note(PIECE_BYTES);
    }
}
