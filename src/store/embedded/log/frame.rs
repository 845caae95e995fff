//! Frames: the encoding of entries in the commit log. A frame has all entries that are written together.
//!
//! | bytes | content |
//! |---|---|
//! | 4 | a magic number |
//! | 4 | the checksum of the rest of the header |
//! | 4 | the checksum of the entries |
//! | 8 | the position of the first entry |
//! | 8 | the position up to which the log was known to be synced |
//! | 4 | the number of entries |
//! | 4 | the size of the entries |
//! | … | the entries, each after its length in 4 bytes |
//!
//! Numbers are big-endian.
//!
//! A frame begins at a multiple of its file's block size, so that it can be found without an index. Zeros fill its last
//! block.
//!
//! A frame without entries is a *seal*. It only records how far the log was synced when the seal was written. In the
//! first version, a frame has one checksum over everything, and there are no seals.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use bytes::{Buf, BufMut};
use crc32fast::Hasher;

use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;

/// The smallest block. Files of the first version use it.
pub(crate) const BLOCK_BYTES_MIN: usize = 512;
/// The largest block size that is used.
pub(crate) const BLOCK_BYTES_MAX: usize = 64 * 1024;

/// The size of a frame's header, in bytes. It is smaller in the first version.
pub(crate) const HEADER_BYTES: usize = 4 + 4 + 4 + 8 + 8 + 4 + 4;
/// The checksum of the header covers everything from here on.
const CHECKED_FROM: usize = 8;
const MAGIC: u32 = 0x4f6d_4c67;

const HEADER_BYTES_1: usize = 4 + 4 + 8 + 8 + 4 + 4;
const MAGIC_1: u32 = 0x4f6d_4c66;

/// The versions of frames. All frames of a file have the same version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameVersion {
    /// The version of the first release with a commit log.
    First,
    /// The version of this release.
    Current,
}

/// The limits of a frame. Sizes are written in four bytes, and a start reads each entry as a whole.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameLimits {
    /// The greatest size of an entry, in bytes.
    pub(crate) entry_size_bytes_max: usize,
    /// The greatest size of all entries in a frame together, in bytes.
    pub(crate) size_bytes_max: usize,
}

impl Default for FrameLimits {
    fn default() -> Self {
        Self { entry_size_bytes_max: 1024 * 1024 * 1024, size_bytes_max: 2 * 1024 * 1024 * 1024 }
    }
}

impl FrameLimits {
    /// Checks the size of an entry.
    ///
    /// # Errors
    /// [`StoreError::TooLarge`] if it is too large for a frame.
    pub(crate) fn check_entry(&self, size_bytes: usize) -> Result<(), StoreError> {
        let size_bytes_max = self.entry_size_bytes_max;
        if size_bytes > size_bytes_max { Err(StoreError::TooLarge { size_bytes_max }) } else { Ok(()) }
    }
}

/// A frame that is being built.
#[derive(Debug)]
pub(crate) struct FrameBuilder {
    bytes: Vec<u8>,
    count: u32,
    limits: FrameLimits,
    /// Large entries, each with its offset in `bytes`.
    whole: Vec<(usize, Vec<u8>)>,
    whole_bytes: usize,
    /// The end of the entries, once the frame is finished.
    end: Option<usize>,
}

impl Default for FrameBuilder {
    fn default() -> Self {
        Self::new(FrameLimits::default())
    }
}

impl FrameBuilder {
    /// An empty frame.
    pub(crate) fn new(limits: FrameLimits) -> Self {
        Self { bytes: vec![0; HEADER_BYTES], count: 0, limits, whole: Vec::new(), whole_bytes: 0, end: None }
    }

    /// Adds an entry.
    ///
    /// # Errors
    /// When the entry is too large, or the frame is full. The frame is then unchanged.
    pub(crate) fn add(&mut self, entry: &[u8]) -> Result<(), StoreError> {
        self.begin_entry(entry.len())?;
        self.bytes.extend_from_slice(entry);
        Ok(())
    }

    /// Adds a large entry. It is copied only when the frame is finished.
    pub(crate) fn add_whole(&mut self, entry: Vec<u8>) -> Result<(), StoreError> {
        self.begin_entry(entry.len())?;
        self.whole_bytes += entry.len();
        self.whole.push((self.bytes.len(), entry));
        Ok(())
    }

    /// Adds the length of an entry. Fails if the entry does not fit.
    fn begin_entry(&mut self, entry_bytes: usize) -> Result<(), StoreError> {
        self.limits.check_entry(entry_bytes)?;
        let size_bytes_max = self.limits.size_bytes_max;
        let is_full = self.size_bytes() - HEADER_BYTES + 4 + entry_bytes > size_bytes_max;
        let length = u32::try_from(entry_bytes).ok().filter(|_| !is_full);
        let Some(length) = length else { return Err(StoreError::Crowded { size_bytes_max }) };
        self.bytes.put_u32(length);
        self.count += 1;
        Ok(())
    }

    /// The number of entries.
    pub(crate) fn count(&self) -> u32 {
        self.count
    }

    /// The current size of the frame, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes.len() + self.whole_bytes
    }

    /// Begins the next frame. If the buffer has grown beyond `kept_bytes_max`, it is freed.
    pub(crate) fn clear(&mut self, kept_bytes_max: usize) {
        if self.bytes.capacity() > kept_bytes_max {
            self.bytes = vec![0; HEADER_BYTES];
        }
        self.bytes.truncate(HEADER_BYTES);
        self.count = 0;
        self.whole.clear();
        self.whole_bytes = 0;
        self.end = None;
    }

    /// Copies the large entries to their offsets. The first large entry's buffer becomes the frame's buffer.
    #[expect(clippy::indexing_slicing, reason = "each place is that of an entry that was added")]
    fn put_whole_in_place(&mut self, block_bytes: usize) {
        let size_bytes = self.size_bytes().next_multiple_of(block_bytes);
        let mut whole = self.whole.drain(..);
        let Some((mut done, mut bytes)) = whole.next() else { return };
        bytes.reserve_exact(size_bytes - bytes.len());
        bytes.splice(..0, self.bytes[..done].iter().copied());
        for (place, entry) in whole {
            bytes.extend_from_slice(&self.bytes[done..place]);
            bytes.extend_from_slice(&entry);
            done = place;
        }
        bytes.extend_from_slice(&self.bytes[done..]);
        (self.bytes, self.whole_bytes) = (bytes, 0);
    }

    /// The finished frame. It fills complete blocks. This may be repeated, but no entry may be added in between.
    #[expect(clippy::indexing_slicing, reason = "the bytes begin with the header")]
    pub(crate) fn finish(&mut self, log: u64, first: LogPosition, synced: LogPosition, block_bytes: usize) -> &[u8] {
        self.put_whole_in_place(block_bytes);
        let end = *self.end.get_or_insert(self.bytes.len());
        // A frame is not larger than `size_bytes_max`, so its size fits.
        let size = (end - HEADER_BYTES) as u32;
        let mut entries = hasher(log);
        entries.update(&self.bytes[HEADER_BYTES..end]);
        // `resize` would write one byte at a time in an unoptimized build.
        static PADDING: [u8; BLOCK_BYTES_MAX] = [0; _];
        self.bytes.truncate(end);
        self.bytes.extend_from_slice(&PADDING[..end.next_multiple_of(block_bytes) - end]);
        let mut header = &mut self.bytes[..HEADER_BYTES];
        header.put_u32(MAGIC);
        header.put_u32(0);
        header.put_u32(entries.finalize());
        header.put_u64(first.0);
        header.put_u64(synced.0);
        header.put_u32(self.count);
        header.put_u32(size);
        let mut checked = hasher(log);
        checked.update(&self.bytes[CHECKED_FROM..HEADER_BYTES]);
        self.bytes[4..CHECKED_FROM].copy_from_slice(&checked.finalize().to_be_bytes());
        &self.bytes
    }

    /// The entries of a finished frame, each after its length.
    pub(crate) fn entries(&self) -> &[u8] {
        self.end.and_then(|end| self.bytes.get(HEADER_BYTES..end)).unwrap_or_default()
    }
}

/// Every checksum includes the log's name. So if another log has left a frame at the same offset, it is not valid.
fn hasher(log: u64) -> Hasher {
    let mut hasher = Hasher::new();
    hasher.update(&log.to_be_bytes());
    hasher
}

/// The header of a frame.
#[derive(Clone, Debug)]
pub(crate) struct FrameHeader {
    /// The position of the first entry.
    pub(crate) first: LogPosition,
    /// The position up to which the log was synced when the frame was written.
    pub(crate) synced: LogPosition,
    /// The number of entries. A seal has none.
    pub(crate) count: u32,
    /// The size of the header, in bytes.
    pub(crate) header_bytes: usize,
    /// The size of the entries, in bytes.
    pub(crate) entries_bytes: u32,
    /// The checksum of the entries.
    checksum: u32,
    /// The state of that checksum before the entries.
    hasher: Hasher,
}

#[deny(clippy::indexing_slicing)]
impl FrameHeader {
    /// Decodes the header at the beginning of the bytes. `None` if there is none. In the first version, a damaged
    /// header may pass, and only the checksum of the entries shows the damage.
    pub(crate) fn decode(bytes: &[u8], log: u64, version: FrameVersion) -> Option<Self> {
        let header_bytes = match version {
            FrameVersion::First => HEADER_BYTES_1,
            FrameVersion::Current => HEADER_BYTES,
        };
        let mut header = bytes.get(..header_bytes)?;
        let checked = header.get(CHECKED_FROM..)?;
        let magic = header.get_u32();
        let mut checksum = header.get_u32();
        let mut entries = hasher(log);
        match version {
            FrameVersion::First if magic == MAGIC_1 => entries.update(checked),
            FrameVersion::Current if magic == MAGIC => {
                let mut hasher = hasher(log);
                hasher.update(checked);
                if hasher.finalize() != checksum {
                    return None;
                }
                checksum = header.get_u32();
            }
            _ => return None,
        }
        let (first, synced) = (LogPosition(header.get_u64()), LogPosition(header.get_u64()));
        let (count, entries_bytes) = (header.get_u32(), header.get_u32());
        // Each entry takes at least four bytes, and the first version has no seals.
        if u64::from(count) * 4 > entries_bytes.into() || count == 0 && version == FrameVersion::First {
            return None;
        }
        Some(Self { first, synced, count, header_bytes, entries_bytes, checksum, hasher: entries })
    }

    /// The size of the frame without the zeros at its end, in bytes.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.header_bytes as u64 + u64::from(self.entries_bytes)
    }

    /// The position of the last entry. For a seal, it is that of the last entry before it.
    pub(crate) fn last(&self) -> LogPosition {
        LogPosition(self.first.0.saturating_add(self.count.into()).saturating_sub(1))
    }

    /// Begins a check of the entries.
    pub(crate) fn check(&self) -> EntriesCheck {
        EntriesCheck { hasher: self.hasher.clone(), expected: self.checksum }
    }
}

/// Checks the entries of a frame while they are read.
#[derive(Debug)]
pub(crate) struct EntriesCheck {
    hasher: Hasher,
    expected: u32,
}

impl EntriesCheck {
    /// Takes the next bytes of the entries.
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
    }

    /// Whether the entries are undamaged.
    pub(crate) fn holds(self) -> bool {
        self.hasher.finalize() == self.expected
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    fn frame(entries: &[&[u8]]) -> Vec<u8> {
        let mut builder = FrameBuilder::default();
        entries.iter().for_each(|entry| builder.add(entry).unwrap());
        builder.finish(7, LogPosition(10), LogPosition(9), BLOCK_BYTES_MIN).to_vec()
    }

    /// A frame in the first version.
    pub(in super::super) fn frame_of_the_first_version(
        log: u64,
        first: LogPosition,
        synced: LogPosition,
        entries: &[&[u8]],
    ) -> Vec<u8> {
        let mut checked = Vec::new();
        checked.put_u64(first.0);
        checked.put_u64(synced.0);
        checked.put_u32(entries.len() as u32);
        checked.put_u32(entries.iter().map(|entry| 4 + entry.len() as u32).sum());
        for entry in entries {
            checked.put_u32(entry.len() as u32);
            checked.extend_from_slice(entry);
        }
        let mut hasher = hasher(log);
        hasher.update(&checked);
        let mut frame = Vec::new();
        frame.put_u32(MAGIC_1);
        frame.put_u32(hasher.finalize());
        frame.extend_from_slice(&checked);
        frame.resize(frame.len().next_multiple_of(BLOCK_BYTES_MIN), 0);
        frame
    }

    /// The header of a whole frame.
    fn decode(bytes: &[u8], log: u64, version: FrameVersion) -> Option<FrameHeader> {
        let header = FrameHeader::decode(bytes, log, version)?;
        let mut check = header.check();
        check.update(bytes.get(header.header_bytes..header.size_bytes() as usize)?);
        check.holds().then_some(header)
    }

    #[test]
    fn a_frame_comes_back() {
        let long = [5; 600];
        let entries: [&[u8]; 3] = [b"a", b"", &long];
        let first_version = frame_of_the_first_version(7, LogPosition(10), LogPosition(9), &entries);
        for (bytes, version) in [(frame(&entries), FrameVersion::Current), (first_version, FrameVersion::First)] {
            assert_eq!(bytes.len(), 2 * BLOCK_BYTES_MIN);
            let found = decode(&bytes, 7, version).unwrap();
            assert_eq!((found.first, found.last(), found.synced), (LogPosition(10), LogPosition(12), LogPosition(9)));
            assert_eq!(found.entries_bytes, 3 * 4 + 601);
        }
    }

    #[test]
    fn entries_that_are_handed_over_stand_in_their_order() {
        let large = vec![7; 2000];
        let copied = frame(&[b"a", &large, b"b", &large, &large]);
        let mut builder = FrameBuilder::default();
        for entry in [&b"a"[..], &large, b"b", &large, &large] {
            match entry.len() {
                ..=1 => builder.add(entry).unwrap(),
                _ => builder.add_whole(entry.to_vec()).unwrap(),
            }
        }
        assert_eq!(builder.size_bytes(), HEADER_BYTES + 5 * 4 + 2 + 3 * large.len());
        assert_eq!(builder.finish(7, LogPosition(10), LogPosition(9), BLOCK_BYTES_MIN), copied);
        builder.clear(1 << 20);
        assert_eq!((builder.count(), builder.size_bytes()), (0, HEADER_BYTES));
    }

    #[test]
    fn a_frame_that_is_not_whole_is_none() {
        let entries: [&[u8]; 2] = [b"abc", b"def"];
        let first_version = frame_of_the_first_version(7, LogPosition(10), LogPosition(9), &entries);
        for (bytes, version, header_bytes) in [
            (frame(&entries), FrameVersion::Current, HEADER_BYTES),
            (first_version, FrameVersion::First, HEADER_BYTES_1),
        ] {
            let size = header_bytes + 4 + 3 + 4 + 3;
            for end in 0..size {
                assert!(decode(&bytes[..end], 7, version).is_none(), "cut at {end}");
            }
            for at in 0..size {
                let mut changed = bytes.clone();
                changed[at] ^= 1;
                assert!(decode(&changed, 7, version).is_none(), "changed at {at}");
            }
            assert!(decode(&bytes, 8, version).is_none(), "of another log");
            assert!(decode(&[0; BLOCK_BYTES_MIN], 7, version).is_none());
        }
    }

    #[test]
    fn a_seal_has_no_entries() {
        let seal = decode(&frame(&[]), 7, FrameVersion::Current).unwrap();
        assert_eq!((seal.count, seal.last(), seal.synced), (0, LogPosition(9), LogPosition(9)));
    }

    #[test]
    fn a_frame_fills_units_of_its_file() {
        for (block_bytes, payload_bytes, expected) in
            [(512, 1, 512), (4096, 1, 4096), (4096, 4096 - HEADER_BYTES - 4, 4096), (4096, 4096, 8192)]
        {
            let mut builder = FrameBuilder::default();
            builder.add(&vec![1; payload_bytes]).unwrap();
            assert_eq!(builder.finish(1, LogPosition(1), LogPosition(0), block_bytes).len(), expected);
        }
    }

    #[test]
    fn a_builder_begins_anew() {
        let mut builder = FrameBuilder::default();
        builder.add(b"first").unwrap();
        builder.finish(1, LogPosition(1), LogPosition(0), BLOCK_BYTES_MIN);
        builder.clear(4096);
        assert_eq!(builder.count(), 0);
        builder.add(b"second").unwrap();
        let bytes = builder.finish(1, LogPosition(2), LogPosition(1), BLOCK_BYTES_MIN);
        let found = decode(bytes, 1, FrameVersion::Current).unwrap();
        assert_eq!((found.first, found.count), (LogPosition(2), 1));
        assert_eq!(&bytes[HEADER_BYTES..][4..10], b"second");
    }

    #[test]
    fn what_is_too_large_is_refused_and_changes_nothing() {
        let limits = FrameLimits { entry_size_bytes_max: 10, size_bytes_max: 30 };
        let mut builder = FrameBuilder::new(limits);
        assert_eq!(builder.add(&[0; 11]), Err(StoreError::TooLarge { size_bytes_max: 10 }));
        builder.add(&[1; 10]).unwrap();
        builder.add(&[2; 10]).unwrap();
        let before = (builder.count(), builder.size_bytes());
        assert_eq!(builder.add(&[3; 1]), Err(StoreError::Crowded { size_bytes_max: 30 }));
        assert_eq!(builder.add_whole(vec![3; 1]), Err(StoreError::Crowded { size_bytes_max: 30 }));
        assert_eq!((builder.count(), builder.size_bytes()), before);
        for add in [FrameBuilder::add_whole, |builder: &mut FrameBuilder, entry: Vec<u8>| builder.add(&entry)] {
            builder.clear(4096);
            assert_eq!(add(&mut builder, vec![0; 11]), Err(StoreError::TooLarge { size_bytes_max: 10 }));
            add(&mut builder, vec![1; 10]).unwrap();
            builder.add_whole(vec![2; 10]).unwrap();
            assert_eq!(add(&mut builder, vec![3; 1]), Err(StoreError::Crowded { size_bytes_max: 30 }));
            assert_eq!((builder.count(), builder.size_bytes()), before);
        }
        assert!(FrameLimits::default().size_bytes_max <= u32::MAX as usize);
    }
}
