//! The file around the records: a preamble, and compressed blocks with checksums (`dump-format.md#the-file`).

use std::io::{self, Read, Write};

use bytes::{Buf, BufMut, Bytes};
use crc32fast::Hasher;
use zstd::bulk::{Compressor, Decompressor};
use zstd::stream::Encoder;

use super::error::DumpError;
use crate::support::spill::Waiting;

/// The version of the format.
pub(crate) const VERSION: u32 = 1;

// The preamble and the header of each block are skippable frames of zstd, so `zstd -d` gives the records.
const MAGIC: &[u8] = b"\x5a\x2a\x4d\x18\x0c\0\0\0OMBAKDMP";
const BLOCK_MAGIC: &[u8] = b"\x5b\x2a\x4d\x18\x10\0\0\0";
const BLOCK_HEADER_BYTES: usize = 24;
const NUMBER_BYTES: usize = 4;

/// Compression takes most of a backup's time, so this is the fastest of the ordinary levels.
const LEVEL: i32 = 1;
/// Records that wait are compressed in one step up to this size.
const WHOLE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Writes blocks of encoded records.
pub struct BlockWriter<W> {
    out: W,
    compressor: Compressor<'static>,
    /// The checksum of the preamble and all headers so far. It ties each block to its place in this dump.
    chain: Hasher,
    written_bytes: u64,
}

impl<W: Write> BlockWriter<W> {
    /// Writes the preamble.
    pub fn new(mut out: W) -> io::Result<Self> {
        let (preamble, mut chain) = ([MAGIC, &VERSION.to_le_bytes()].concat(), Hasher::new());
        out.write_all(&preamble)?;
        chain.update(&preamble);
        Ok(Self { out, compressor: Compressor::new(LEVEL)?, chain, written_bytes: preamble.len() as u64 })
    }

    /// Writes whole records as one block.
    pub fn write(&mut self, records: &[u8]) -> io::Result<()> {
        let frame = self.compressor.compress(records)?;
        self.write_header((frame.len(), crc32fast::hash(&frame)), records.len())?;
        self.out.write_all(&frame)
    }

    /// Does the same with little memory. Large records are compressed twice for that, first for the header.
    pub(crate) fn write_waiting(&mut self, records: Waiting) -> io::Result<()> {
        if records.size_bytes() <= WHOLE_BYTES_MAX {
            return self.write(&records.into_vec()?);
        }
        let frame = compress(&records, &mut io::sink())?;
        self.write_header(frame, records.size_bytes())?;
        let is_same = compress(&records, &mut self.out)? == frame;
        if is_same { Ok(()) } else { Err(io::Error::other("a temporary file was modified unexpectedly")) }
    }

    fn write_header(&mut self, (frame_bytes, checksum): (usize, u32), records_bytes: usize) -> io::Result<()> {
        let mut header = BLOCK_MAGIC.to_vec();
        for size in [frame_bytes, records_bytes] {
            header.put_u32_le(size.try_into().map_err(io::Error::other)?);
        }
        header.put_u32_le(checksum);
        self.chain.update(&header);
        header.put_u32_le(self.chain.clone().finalize());
        self.written_bytes += (header.len() + frame_bytes) as u64;
        self.out.write_all(&header)
    }

    pub(crate) fn into_inner(self) -> W {
        self.out
    }

    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes
    }
}

/// Writes one frame, piece by piece. Returns its size and its checksum.
fn compress(records: &Waiting, out: &mut impl Write) -> io::Result<(usize, u32)> {
    let (mut encoder, mut hasher, mut frame_bytes) = (Encoder::new(Vec::new(), LEVEL)?, Hasher::new(), 0);
    let mut pass_on = |bytes: Vec<u8>| {
        hasher.update(&bytes);
        frame_bytes += bytes.len();
        out.write_all(&bytes)
    };
    encoder.set_pledged_src_size(Some(records.size_bytes() as u64))?;
    for piece in records.pieces() {
        encoder.write_all(&piece?)?;
        pass_on(std::mem::take(encoder.get_mut()))?;
    }
    pass_on(encoder.finish()?)?;
    Ok((frame_bytes, hasher.finalize()))
}

/// Reads blocks, and hands out only those that have their checksums.
pub(super) struct BlockReader<R> {
    input: R,
    decompressor: Decompressor<'static>,
    chain: Hasher,
    block_bytes_max: usize,
    read_bytes: u64,
    /// Where the last block begins.
    block_offset: u64,
}

impl<R: Read> BlockReader<R> {
    /// Reads the preamble.
    pub(super) fn new(input: R, block_bytes_max: usize) -> Result<Self, DumpError> {
        let (decompressor, chain) = Default::default();
        let mut reader = Self { input, decompressor, chain, block_bytes_max, read_bytes: 0, block_offset: 0 };
        if !MAGIC.starts_with(&reader.read_up_to(MAGIC.len())?) {
            return Err(reader.fault("the file is not a dump created by `ombak backup`"));
        }
        let version = reader.read(NUMBER_BYTES)?.get_u32_le();
        if version != VERSION {
            return Err(reader
                .fault(format!("the dump uses format {version}, but this release supports only format {VERSION}")));
        }
        reader.chain.update(&[MAGIC, &version.to_le_bytes()].concat());
        Ok(reader)
    }

    /// The records of the next block, which must be there.
    pub(super) fn next(&mut self) -> Result<Bytes, DumpError> {
        self.block_offset = self.read_bytes;
        let mut header = self.read(BLOCK_HEADER_BYTES)?;
        let checksum = header.split_off(BLOCK_HEADER_BYTES - NUMBER_BYTES).get_u32_le();
        self.chain.update(&header);
        if header.split_to(BLOCK_MAGIC.len()) != BLOCK_MAGIC || self.chain.clone().finalize() != checksum {
            return Err(self.fault("the block header is damaged, or the block is out of order"));
        }
        let (frame_bytes, records_bytes) = (header.get_u32_le() as usize, header.get_u32_le() as usize);
        if frame_bytes.max(records_bytes) > self.block_bytes_max {
            let bytes = frame_bytes.max(records_bytes);
            return Err(self
                .fault(format!("the block is {bytes} bytes long: raise frame_size_bytes_max to at least this size")));
        }
        let frame = self.read(frame_bytes)?;
        if crc32fast::hash(&frame) != header.get_u32_le() {
            return Err(self.fault(format!("the block that ends at byte {} is damaged", self.read_bytes)));
        }
        match self.decompressor.decompress(&frame, records_bytes) {
            Ok(records) if records.len() == records_bytes => Ok(records.into()),
            _ => Err(self.fault("the block does not decompress to the expected size")),
        }
    }

    /// Checks that nothing follows.
    pub(super) fn finish(&mut self) -> Result<(), DumpError> {
        self.block_offset = self.read_bytes;
        if self.read_up_to(1)?.is_empty() { Ok(()) } else { Err(self.fault("unexpected data after the manifest")) }
    }

    /// A fault of the last block.
    pub(super) fn fault(&self, reason: impl Into<String>) -> DumpError {
        DumpError::Unreadable { offset: self.block_offset, reason: reason.into() }
    }

    fn read(&mut self, count: usize) -> Result<Bytes, DumpError> {
        let bytes = self.read_up_to(count)?;
        if bytes.len() < count {
            let reason = "the file is cut off before the end of the manifest".to_owned();
            return Err(DumpError::Unreadable { offset: self.read_bytes, reason });
        }
        Ok(bytes.into())
    }

    fn read_up_to(&mut self, count: usize) -> Result<Vec<u8>, DumpError> {
        let mut bytes = Vec::with_capacity(count);
        let read = self.input.by_ref().take(count as u64).read_to_end(&mut bytes);
        self.read_bytes += bytes.len() as u64;
        read.map_err(|error| DumpError::Unreadable { offset: self.read_bytes, reason: error.to_string() })?;
        Ok(bytes)
    }
}
