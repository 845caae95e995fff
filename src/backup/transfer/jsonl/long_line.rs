//! Collects a line. Most of a long one waits on the disk, so that a slow sender holds no memory.

use std::{io, mem};

use crate::engine::decode_aside;
use crate::support::spill::{Spill, Waiting};

/// A line that grows beyond so many bytes is put aside in parts of this size.
const PART_BYTES: usize = 2 * 1024 * 1024;

pub(super) struct LongLine {
    spill: Spill,
    parts: Vec<Waiting>,
    kept_bytes: usize,
    end: Vec<u8>,
}

impl LongLine {
    pub(super) fn new(spill: Spill) -> Self {
        Self { spill, parts: Vec::new(), kept_bytes: 0, end: Vec::new() }
    }

    pub(super) fn push(&mut self, piece: &[u8]) {
        if self.end.len() >= PART_BYTES && !piece.is_empty() {
            self.end.shrink_to_fit();
            let part = decode_aside(self.end.len(), || self.spill.hold(mem::take(&mut self.end)));
            if let Waiting::InMemory(bytes) = &part {
                self.kept_bytes += bytes.len();
            }
            self.parts.push(part);
        }
        self.end.extend_from_slice(piece);
    }

    /// The size of the parts that the disk could not take.
    pub(super) fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }

    /// The last bytes. There are none only if the line is empty.
    pub(super) fn end(&self) -> &[u8] {
        &self.end
    }

    /// Returns the line, and begins the next one.
    pub(super) fn take(&mut self) -> io::Result<Vec<u8>> {
        let (parts, end) = (mem::take(&mut self.parts), mem::take(&mut self.end));
        if parts.is_empty() {
            return Ok(end);
        }
        let _ = self.spill.end_round();
        self.kept_bytes = 0;
        let size_bytes = parts.iter().map(Waiting::size_bytes).sum::<usize>() + end.len();
        decode_aside(size_bytes, || {
            let mut line = Vec::with_capacity(size_bytes);
            for part in parts {
                part.pieces().try_for_each(|piece| piece.map(|piece| line.extend_from_slice(&piece)))?;
            }
            line.extend_from_slice(&end);
            Ok(line)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn long_lines_come_back_whole_with_or_without_a_disk() {
        let dir = tempfile::tempdir().unwrap();
        let text: Vec<_> = (0..3 * PART_BYTES).map(|at| (at % 251) as u8).collect();
        for (spill, kept_bytes) in [(Spill::in_dir(dir.path()), 0), (Spill::default(), 2 * PART_BYTES)] {
            let mut line = LongLine::new(spill);
            for _ in 0..2 {
                text.chunks(4096).chain([&[][..]]).for_each(|piece| line.push(piece));
                assert_eq!((line.kept_bytes(), line.end().len()), (kept_bytes, PART_BYTES));
                assert!(line.take().unwrap() == text && line.end().is_empty());
            }
        }
    }
}
