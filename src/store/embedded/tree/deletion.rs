//! Gives the space of a deleted table back in pieces.
//!
//! A file system that discards freed blocks keeps the disk busy for 35 ms when a table of 64 MiB is deleted, and the commit
//! log waits for that. A file that has no name any more can shrink step by step instead.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const PIECE_BYTES: usize = 1024 * 1024;

/// Calls `delete`, which may remove the file's name, and then `rest` after each piece.
pub(super) fn in_pieces(path: &Path, delete: impl FnOnce(), mut rest: impl FnMut()) {
    let file = File::options().write(true).open(path).ok().filter(counts_names);
    delete();
    if let Some(file) = file {
        shrink(&file, &mut rest);
    }
    rest();
}

/// Whether the number of a file's names can be trusted. Some network file systems make it up.
#[cfg(target_os = "linux")]
fn counts_names(file: &File) -> bool {
    // These stand for ext4 and XFS.
    rustix::fs::fstatfs(file).is_ok_and(|system| matches!(system.f_type, 0xEF53 | 0x5846_5342))
}

#[cfg(not(target_os = "linux"))]
fn counts_names(_: &File) -> bool {
    false
}

/// A file that still has a name, as in a checkpoint, stays whole. After an error, the system frees the rest at once.
fn shrink(file: &File, mut rest: impl FnMut()) {
    let size_bytes = file.metadata().ok().filter(|file| file.nlink() == 0).map_or(0, |file| file.len());
    for piece in (0..size_bytes.div_ceil(PIECE_BYTES as u64)).rev() {
        if file.set_len(piece * PIECE_BYTES as u64).is_err() {
            return;
        }
        rest();
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_a_file_without_any_name_shrinks() {
        let dir = tempfile::tempdir().unwrap();
        let [table, link] = ["table", "link"].map(|name| dir.path().join(name));
        fs::write(&table, vec![1; 2 * PIECE_BYTES + 1]).unwrap();
        fs::hard_link(&table, &link).unwrap();
        let (file, mut sizes) = (File::options().write(true).open(&table).unwrap(), Vec::new());
        for (path, expected) in [(table, &[][..]), (link, &[2 * PIECE_BYTES, PIECE_BYTES, 0])] {
            fs::remove_file(path).unwrap();
            shrink(&file, || sizes.push(file.metadata().unwrap().len() as usize));
            assert_eq!(sizes, expected);
        }
    }
}
