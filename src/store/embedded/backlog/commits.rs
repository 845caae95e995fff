//! The content of a file of the backlog, and of a segment in an archive: commits with their times
//! (`archive-format.md#segments`).

// Bytes from an archive are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};

use bytes::{Buf, BufMut, Bytes};
use crc32fast::Hasher;

/// The checksum of all that follows it, the size of the entries, and the time.
const HEADER_BYTES: usize = 4 + 4 + 8;
const LENGTH_BYTES: usize = 4;
/// A size may be damaged, so a larger commit gets its memory as its bytes come.
const RESERVED_BYTES_MAX: usize = 64 * 1024 * 1024;
const PIECE_BYTES: usize = 128 * 1024;

/// Entries of the write-ahead log that became durable together.
pub(crate) struct Commit {
    /// In microseconds since 1970.
    pub(crate) time_us: u64,
    /// Each entry after its length.
    entries: Bytes,
}

/// A commit without its entries.
pub(crate) struct Checked {
    pub(crate) time_us: u64,
    pub(crate) count: u64,
    pub(super) size_bytes: u64,
}

impl Commit {
    /// `None` at the end.
    pub(crate) fn read(input: &mut impl BufRead) -> io::Result<Option<Self>> {
        let Some(header) = Header::read(input)? else { return Ok(None) };
        let mut entries = Vec::with_capacity(RESERVED_BYTES_MAX.min(header.size_bytes as usize));
        header.copy_entries(input, &mut entries)?;
        Ok(Some(Self { time_us: header.time_us, entries: entries.into() }))
    }

    /// Does the same in little memory.
    pub(crate) fn check(input: &mut impl BufRead) -> io::Result<Option<Checked>> {
        let Some(header) = Header::read(input)? else { return Ok(None) };
        let count = header.copy_entries(input, &mut io::sink())?;
        Ok(Some(Checked {
            time_us: header.time_us,
            count,
            size_bytes: HEADER_BYTES as u64 + u64::from(header.size_bytes),
        }))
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

struct Header {
    checksum: u32,
    size_bytes: u32,
    time_us: u64,
}

impl Header {
    fn read(input: &mut impl BufRead) -> io::Result<Option<Self>> {
        if input.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut rest = &read_array::<HEADER_BYTES>(input)?[..];
        Ok(Some(Self { checksum: rest.get_u32(), size_bytes: rest.get_u32(), time_us: rest.get_u64() }))
    }

    fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let mut header = [0; HEADER_BYTES];
        let mut rest = &mut header[..];
        rest.put_u32(self.checksum);
        rest.put_u32(self.size_bytes);
        rest.put_u64(self.time_us);
        out.write_all(&header)
    }

    /// Checks them on their way, and returns their number.
    fn copy_entries(&self, input: &mut impl Read, out: &mut impl Write) -> io::Result<u64> {
        let (mut left, mut count) = (u64::from(self.size_bytes), 0);
        let tee = Tee { input: input.take(left), out, hasher: hasher(self.size_bytes, self.time_us) };
        let mut entries = BufReader::with_capacity(PIECE_BYTES.min(self.size_bytes as usize), tee);
        while left > 0 {
            let mut length = u32::from_be_bytes(read_array(&mut entries)?) as usize;
            left = left.checked_sub(LENGTH_BYTES as u64 + length as u64).ok_or_else(damaged)?;
            while length > 0 {
                let passed @ 1.. = entries.fill_buf()?.len().min(length) else { return Err(damaged()) };
                entries.consume(passed);
                length -= passed;
            }
            count += 1;
        }
        if entries.into_inner().hasher.finalize() == self.checksum { Ok(count) } else { Err(damaged()) }
    }
}

/// Hashes and writes all that is read.
struct Tee<R, W> {
    input: R,
    out: W,
    hasher: Hasher,
}

impl<R: Read, W: Write> Read for Tee<R, W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        let bytes = buffer.get(..count).unwrap_or_default();
        self.hasher.update(bytes);
        self.out.write_all(bytes).map(|()| count)
    }
}

fn read_array<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    match input.read_exact(&mut bytes) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Err(damaged()),
        read => read.map(|()| bytes),
    }
}

fn damaged() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "a commit is truncated or damaged")
}

/// Writes a commit, and returns its size.
pub(super) fn write(time_us: u64, entries: &[u8], out: &mut impl Write) -> io::Result<u64> {
    let size_bytes = u32::try_from(entries.len()).map_err(io::Error::other)?;
    let mut hasher = hasher(size_bytes, time_us);
    hasher.update(entries);
    Header { checksum: hasher.finalize(), size_bytes, time_us }.write(out)?;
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

/// The checksum of a commit, up to its entries.
fn hasher(size_bytes: u32, time_us: u64) -> Hasher {
    let mut hasher = Hasher::new();
    hasher.update(&size_bytes.to_be_bytes());
    hasher.update(&time_us.to_be_bytes());
    hasher
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(lengths: &[usize]) -> Vec<u8> {
        let entries =
            lengths.iter().flat_map(|&length| [&(length as u32).to_be_bytes()[..], &vec![7; length]].concat());
        let mut bytes = Vec::new();
        write(5, &entries.collect::<Vec<_>>(), &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn a_commit_is_read_exactly_wherever_its_pieces_end() {
        for first in PIECE_BYTES - 10..PIECE_BYTES {
            let bytes = [commit(&[first, 0, 3 * PIECE_BYTES]), commit(&[1])].concat();
            let mut input = &bytes[..];
            let check =
                |()| Commit::check(&mut input).unwrap().map(|it| (it.time_us, it.count, it.size_bytes as usize));
            assert_eq!([(); 3].map(check), [Some((5, 3, bytes.len() - 21)), Some((5, 1, 21)), None]);
            assert!(Commit::read(&mut &bytes[..]).unwrap().unwrap().entries == bytes[HEADER_BYTES..bytes.len() - 21]);
        }
    }

    #[test]
    fn each_cut_and_each_flipped_bit_is_damage() {
        let bytes = commit(&[3, 0, 9]);
        let flipped = (0..8 * bytes.len()).map(|bit| {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            bytes
        });
        for bad in flipped.chain((1..bytes.len()).map(|end| bytes[..end].to_vec())) {
            assert_eq!(Commit::check(&mut &bad[..]).err().unwrap().kind(), ErrorKind::InvalidData);
        }
    }
}
