//! What the store remembers of an object that an import has met (`disk-format.md#the-import-ledger`).

use bytes::{Buf, BufMut, Bytes};

use super::generation::Generation;
use crate::domain::cell::Cell;
use crate::domain::dot::Time;
use crate::domain::riak_object::RiakObject;

const VERSION: u8 = 1;
/// The source is stored as a last clock entry with this prefix and a count of 0, which earlier releases ignore.
const SOURCE_PREFIX: &[u8] = b"\0from ";

/// What the import did last with an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Last {
    /// It found an object that was written here, and left it alone.
    #[default]
    Refused,
    /// It copied the values with this digest.
    Copied(u128),
    /// It removed its copy, because Riak no longer had the object.
    Removed,
}

/// The entry of an object in the ledger. It stays when the object is removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) last: Last,
    /// Whether a client has overwritten or deleted the copy.
    pub(crate) is_written_here: bool,
    pub(crate) generation: Generation,
    /// The time of Riak's last write.
    pub(crate) written: Time,
    /// Riak's vclock, as it came.
    pub(super) vclock: Bytes,
    /// The clock of its set or map, in the order of the actors' numbers.
    pub(super) clock: Vec<(Bytes, u64)>,
    /// The address at which an import last found the object. Releases up to 0.4.0 did not record it.
    pub(crate) source: Option<Bytes>,
}

/// An object as the source has it now.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(crate) object: RiakObject,
    pub(crate) vclock: Bytes,
    /// It changes with every write. A vclock does not in all buckets.
    pub(crate) digest: u128,
}

impl Arrival {
    /// The cells of a new copy, and its record.
    pub(crate) fn copy(self, generation: Generation, now: Time) -> (Vec<Cell>, Record) {
        let clock = self.object.clock.clone();
        let (cells, written) = generation.stamp(self.object, now);
        let last = Last::Copied(self.digest);
        (cells, Record { last, is_written_here: false, generation, written, vclock: self.vclock, clock, source: None })
    }
}

impl Record {
    pub(crate) fn refused(generation: Generation) -> Self {
        Self { last: Last::Refused, generation, ..Self::default() }
    }

    pub(crate) fn removed(generation: Generation) -> Self {
        Self { last: Last::Removed, generation, ..Self::default() }
    }

    pub(crate) fn is_from(&self, source: &str) -> bool {
        self.source.as_deref() == Some(source.as_bytes())
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        match self.last {
            Last::Refused => out.put_u8(0),
            Last::Copied(digest) => {
                out.put_u8(if self.is_written_here { 3 } else { 1 });
                out.put_u128(digest);
            }
            Last::Removed => out.put_u8(2),
        }
        out.put_u32(self.generation.0);
        out.put_u64(self.written.0);
        put_bytes(&self.vclock, &mut out);
        for (name, count) in &self.clock {
            put_bytes(name, &mut out);
            out.put_u64(*count);
        }
        if let Some(source) = &self.source {
            put_bytes(&[SOURCE_PREFIX, source].concat(), &mut out);
            out.put_u64(0);
        }
        out.into()
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let head = bytes.try_get_u16().ok()?.to_be_bytes();
        let last = match head {
            [VERSION, 0] => Last::Refused,
            [VERSION, 1 | 3] => Last::Copied(bytes.try_get_u128().ok()?),
            [VERSION, 2] => Last::Removed,
            _ => return None,
        };
        let (generation, written) = (Generation(bytes.try_get_u32().ok()?), Time(bytes.try_get_u64().ok()?));
        let (vclock, mut clock) = (take_bytes(&mut bytes)?, Vec::new());
        while !bytes.is_empty() {
            clock.push((take_bytes(&mut bytes)?, bytes.try_get_u64().ok()?));
        }
        let source = clock.pop_if(|(name, count)| *count == 0 && name.starts_with(SOURCE_PREFIX));
        let source = source.map(|(name, _)| name.slice(SOURCE_PREFIX.len()..));
        Some(Self { last, is_written_here: head[1] == 3, generation, written, vclock, clock, source })
    }
}

/// Appends bytes behind their length. They come from one frame, so the length fits.
pub(crate) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.put_u32(bytes.len() as u32);
    out.put_slice(bytes);
}

pub(crate) fn take_bytes(from: &mut Bytes) -> Option<Bytes> {
    let length = from.try_get_u32().ok()? as usize;
    (length <= from.len()).then(|| from.split_to(length))
}
