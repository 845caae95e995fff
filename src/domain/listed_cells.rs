//! Identifies single cells that a client was shown, although its causal context cannot cover them.
//!
//! A context that covers a write also covers the earlier writes of the same actor, which may not have reached the
//! reader's datacenter. A list of dots would not be exact either, because a write can arrive in parts.

use bytes::{Buf, BufMut};
use xxhash_rust::xxh3::xxh3_64;

use super::cell::{CellKey, Element};
use super::dot::{ActorId, Dot, Time};

const CELLS_MAX: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ListedCells {
    /// Identifies the datacenter that showed the cells, and therefore has them.
    pub(crate) datacenter: u64,
    /// The latest dot of each actor among the cells, sorted by actor.
    latest: Vec<Dot>,
    /// The sorted hashes of the cells. Empty if the list is [incomplete](Self::is_complete).
    hashes: Vec<u64>,
}

impl ListedCells {
    /// The greatest encoded size of a complete list.
    pub(crate) const BYTES_MAX: usize = 16 + CELLS_MAX * (16 + 8);

    pub(crate) fn new(datacenter: u64) -> Self {
        Self { datacenter, latest: Vec::new(), hashes: Vec::new() }
    }

    pub(crate) fn latest(&self) -> &[Dot] {
        &self.latest
    }

    /// An incomplete list only knows the [latest](Self::latest) dots of the cells.
    pub(crate) fn is_complete(&self) -> bool {
        self.latest.is_empty() || !self.hashes.is_empty()
    }

    pub(crate) fn add(&mut self, key: &CellKey, dot: Dot) {
        let hash = hash_of(key, dot);
        let Err(at) = self.hashes.binary_search(&hash) else { return };
        if !self.is_complete() || self.hashes.len() == CELLS_MAX {
            return self.add_unknown(dot);
        }
        self.hashes.insert(at, hash);
        self.raise(dot);
    }

    /// Notes that the client may be shown any cells of an actor up to a dot. This makes the list incomplete.
    pub(crate) fn add_unknown(&mut self, dot: Dot) {
        self.hashes.clear();
        self.raise(dot);
    }

    fn raise(&mut self, dot: Dot) {
        match self.latest.binary_search_by_key(&dot.actor, |latest| latest.actor) {
            Ok(at) => self.latest[at] = dot.max(self.latest[at]),
            Err(at) => self.latest.insert(at, dot),
        }
    }

    /// Whether the client may have been shown a cell. The answer is exact if the list is complete.
    pub(crate) fn may_contain(&self, key: &CellKey, dot: Dot) -> bool {
        self.latest.iter().any(|latest| latest.actor == dot.actor && latest.time >= dot.time)
            && (!self.is_complete() || self.hashes.binary_search(&hash_of(key, dot)).is_ok())
    }

    /// Appends a multiple of 8 bytes.
    pub(super) fn encode(&self, out: &mut impl BufMut) {
        out.put_u64(self.datacenter);
        out.put_u32(self.latest.len() as u32);
        out.put_u32(self.hashes.len() as u32);
        let dots = self.latest.iter().flat_map(|dot| [dot.actor.0, dot.time.0]);
        dots.chain(self.hashes.iter().copied()).for_each(|number| out.put_u64(number));
    }

    pub(super) fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let datacenter = bytes.try_get_u64().ok()?;
        let (actors, cells) = (bytes.try_get_u32().ok()? as usize, bytes.try_get_u32().ok()? as usize);
        if cells > CELLS_MAX || bytes.len().checked_sub(cells * 8)? / 16 < actors {
            return None;
        }
        let latest =
            (0..actors).map(|_| Dot { actor: ActorId(bytes.get_u64()), time: Time(bytes.get_u64()) }).collect();
        Some(Self { datacenter, latest, hashes: (0..cells).map(|_| bytes.get_u64()).collect() })
    }
}

/// Clients keep contexts across upgrades, so this hash must never change.
fn hash_of(key: &CellKey, dot: Dot) -> u64 {
    let mut bytes = [dot.actor.0, dot.time.0].map(u64::to_be_bytes).concat();
    for field in key.path.fields() {
        bytes.put_u8(field.kind as u8);
        bytes.put_u64(field.name.len() as u64);
        bytes.put_slice(&field.name);
    }
    match &key.element {
        Element::Presence => bytes.push(b'p'),
        Element::Counter => bytes.push(b'c'),
        Element::Register => bytes.push(b'r'),
        Element::Flag => bytes.push(b'f'),
        Element::Hll => bytes.push(b'h'),
        Element::Sibling(_) => bytes.push(b's'),
        Element::Member(member) => bytes.extend(b"m".iter().chain(member)),
    }
    xxh3_64(&bytes)
}
