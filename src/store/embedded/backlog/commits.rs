//! The content of a file of the backlog, and of a segment in an archive: commits with their times
//! (`archive-format.md#segments`).

// Bytes from an archive are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::io::{self, ErrorKind, Read, Write};

use bytes::{Buf, BufMut, Bytes};

/// The checksum of all that follows it, the size of the entries, and the time.
const HEADER_BYTES: usize = 4 + 4 + 8;
const LENGTH_BYTES: usize = 4;

/// Entries of the write-ahead log that became durable together.
pub(crate) struct Commit {
    /// In microseconds since 1970.
    pub(crate) time_us: u64,
    /// Each entry after its length.
    entries: Bytes,
}

impl Commit {
    /// `None` at the end.
    ///
    /// # Errors
    /// When it is cut off or damaged.
    pub(crate) fn read(input: &mut impl Read) -> io::Result<Option<Self>> {
        let mut read = |count: usize| {
            let mut bytes = Vec::with_capacity(count.min(1024 * 1024));
            input.take(count as u64).read_to_end(&mut bytes).map(|_| Bytes::from(bytes))
        };
        let damaged = || io::Error::new(ErrorKind::InvalidData, "a commit is cut off or damaged");
        let mut header = match read(HEADER_BYTES)? {
            header if header.is_empty() => return Ok(None),
            header if header.len() < HEADER_BYTES => return Err(damaged()),
            header => header,
        };
        let (expected, size_bytes, time_us) = (header.get_u32(), header.get_u32(), header.get_u64());
        let entries = read(size_bytes as usize)?;
        let is_whole = split(&entries).map(|entry| LENGTH_BYTES + entry.len()).sum::<usize>() == size_bytes as usize;
        let is_sound = is_whole && checksum(size_bytes, time_us, &entries) == expected;
        if is_sound { Ok(Some(Self { time_us, entries })) } else { Err(damaged()) }
    }

    /// # Errors
    /// When the output fails.
    pub(crate) fn write(&self, out: &mut impl Write) -> io::Result<u64> {
        write(self.time_us, &self.entries, out)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = Bytes> {
        split(&self.entries).map(|entry| self.entries.slice_ref(entry))
    }

    pub(crate) fn count(&self) -> u64 {
        split(&self.entries).count() as u64
    }

    pub(crate) fn size_bytes(&self) -> usize {
        HEADER_BYTES + self.entries.len()
    }
}

/// Writes a commit, and returns its size.
pub(super) fn write(time_us: u64, entries: &[u8], out: &mut impl Write) -> io::Result<u64> {
    let size_bytes = u32::try_from(entries.len()).map_err(io::Error::other)?;
    let mut header = [0; HEADER_BYTES];
    let mut rest = &mut header[..];
    rest.put_u32(checksum(size_bytes, time_us, entries));
    rest.put_u32(size_bytes);
    rest.put_u64(time_us);
    out.write_all(&header)?;
    out.write_all(entries)?;
    Ok((HEADER_BYTES + entries.len()) as u64)
}

/// The entries without their lengths.
pub(super) fn split(mut entries: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = entries.try_get_u32().ok()?;
        entries.split_off(..length as usize)
    })
}

/// Cuts entries into parts of whole ones, each of which ends with the entry that reaches `bytes`.
pub(super) fn parts(mut entries: &[u8], bytes: usize) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let mut ends = split(entries).scan(0, |end, entry| {
            *end += LENGTH_BYTES + entry.len();
            Some(*end)
        });
        let end = if entries.len() > bytes { ends.find(|end| *end >= bytes)? } else { entries.len() };
        entries.split_off(..end).filter(|part| !part.is_empty())
    })
}

fn checksum(size_bytes: u32, time_us: u64, entries: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&size_bytes.to_be_bytes());
    hasher.update(&time_us.to_be_bytes());
    hasher.update(entries);
    hasher.finalize()
}
