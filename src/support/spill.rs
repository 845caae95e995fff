//! Job: keep many bytes in a temporary file while a peer, who may pause for days, takes its time.
//! Knows: bytes, and a directory.
//! Must not know: what the bytes are, any other module.

use std::borrow::Cow;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// So many bytes of one round stay in memory.
const KEPT_BYTES_MAX: usize = 1024 * 1024;
/// The last free bytes of a disk are left to the store.
const FREE_BYTES_MIN: u64 = 256 * 1024 * 1024;
const PIECE_BYTES: usize = 256 * 1024;

/// Takes output in rounds. The default keeps all of it in memory.
#[derive(Debug, Default)]
pub(crate) struct Spill {
    dir: Option<PathBuf>,
    /// The file has no name, so it is gone when its last bytes are dropped.
    file: Option<Arc<File>>,
    file_bytes: u64,
    round_bytes: usize,
    is_overfull: bool,
}

/// Bytes that wait for their reader.
#[derive(Debug)]
pub(crate) enum Waiting {
    InMemory(Vec<u8>),
    InFile { file: Arc<File>, offset: u64, size_bytes: usize },
}

impl Spill {
    pub(crate) fn in_dir(dir: &Path) -> Self {
        Self { dir: Some(dir.to_owned()), ..Self::default() }
    }

    /// Takes bytes. This may wait for the disk. If the disk cannot take them, they stay in memory.
    pub(crate) fn hold(&mut self, bytes: Vec<u8>) -> Waiting {
        self.round_bytes += bytes.len();
        let written = (self.round_bytes > KEPT_BYTES_MAX).then(|| self.write(&bytes));
        self.is_overfull |= matches!(written, Some(None));
        written.flatten().unwrap_or(Waiting::InMemory(bytes))
    }

    /// Begins the next round. The caller passes on all that it was given, before it brings more. Returns whether
    /// bytes had to stay in memory, which the caller must then account for.
    #[must_use]
    pub(crate) fn end_round(&mut self) -> bool {
        let next = Self { dir: self.dir.take(), ..Self::default() };
        std::mem::replace(self, next).is_overfull
    }

    fn write(&mut self, bytes: &[u8]) -> Option<Waiting> {
        if self.file.is_none() {
            self.file = tempfile::tempfile_in(self.dir.as_ref()?).ok().map(Arc::new);
        }
        let (file, offset) = (self.file.clone()?, self.file_bytes);
        let disk = rustix::fs::fstatvfs(&file).ok()?;
        if disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < FREE_BYTES_MIN + bytes.len() as u64 {
            return None;
        }
        if file.write_all_at(bytes, offset).is_err() {
            // The disk is probably full, and others need what this write has taken.
            let _ = file.set_len(offset);
            return None;
        }
        self.file_bytes += bytes.len() as u64;
        Some(Waiting::InFile { file, offset, size_bytes: bytes.len() })
    }
}

impl Waiting {
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            Self::InMemory(bytes) => bytes.len(),
            Self::InFile { size_bytes, .. } => *size_bytes,
        }
    }

    /// The bytes, a few at a time.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = io::Result<Cow<'_, [u8]>>> {
        (0..self.size_bytes()).step_by(PIECE_BYTES).map(|start| {
            let length = PIECE_BYTES.min(self.size_bytes() - start);
            match self {
                Self::InMemory(bytes) => Ok(bytes[start..start + length].into()),
                Self::InFile { file, offset, .. } => {
                    let mut piece = vec![0; length];
                    file.read_exact_at(&mut piece, offset + start as u64).map(|()| piece.into())
                }
            }
        })
    }

    /// All bytes at once.
    pub(crate) fn into_vec(self) -> io::Result<Vec<u8>> {
        match self {
            Self::InMemory(bytes) => Ok(bytes),
            in_file => Ok(in_file.pieces().collect::<io::Result<Vec<_>>>()?.concat()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_exceeds_a_round_goes_to_the_disk_if_there_is_one() {
        let dir = tempfile::tempdir().unwrap();
        let bytes = |seed: usize| (0..700_000).map(|at| (at % 251 + seed) as u8).collect::<Vec<_>>();
        for (dir, has_disk) in [(dir.path().to_owned(), true), (dir.path().join("missing"), false)] {
            let mut spill = Spill::in_dir(&dir);
            let mut held = Vec::from([0, 1, 2].map(|seed| spill.hold(bytes(seed))));
            assert_eq!(spill.end_round(), !has_disk);
            held.push(spill.hold(bytes(3)));
            let in_file: Vec<_> = held.iter().map(|it| matches!(it, Waiting::InFile { .. })).collect();
            assert_eq!(in_file, [false, has_disk, has_disk, false]);
            assert!(held.into_iter().enumerate().all(|(seed, it)| it.into_vec().unwrap() == bytes(seed)));
        }
    }
}
