//! The header of an object. It is the row under the object's name, and describes the object without its cells.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use smallvec::SmallVec;

use super::packed::{ActorList, Packed};
use super::packed_v4::PackedRows;
use crate::domain::content::Content;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::expiry::last_update;
use crate::store::embedded::options::RowLimits;
use crate::store::embedded::row_key::{self, RowId, RowKey};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::memtable::{Memtable, SequenceNumber};
use crate::store::embedded::tree::view::View;
use crate::store::encoding::cell_tree::{CellTree, Edit, TreeSize};
use crate::store::encoding::payload::take_bool;
use crate::store::encoding::varint::{put_string, put_varint, take_string, take_varint};
use crate::support::receipt::StoreError;
use crate::support::sorting::CollectTree;

/// The description of an object.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Header {
    /// The id in the keys of its siblings.
    pub(crate) id: RowId,
    /// The id in the keys of its data type. It exists as long as a presence cell of the root is live. After a removal,
    /// a new data type gets a new id. So it can begin before the old rows are deleted.
    pub(crate) data_type: Option<RowId>,
    /// The number of floors among the rows of the data type.
    pub(crate) floors: u32,
    /// All actors that have ever written the data type. With them, a cell can be looked up by its key, without a scan.
    /// Each actor has the time of its presence cell at the root, as long as this cell is live. Every update writes this
    /// cell. In the header, it needs no row of its own.
    pub(crate) actors: ActorList,
    /// The plain values. With this list they can be looked up. A scan would have to step over all their older versions.
    pub(crate) siblings: Vec<SiblingEntry>,
    pub(crate) body: Body,
}

/// Where the siblings and cells of an object are.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Body {
    /// Each has a row of its own.
    Spread,
    Packed(Packed),
    /// A header must be [upgraded](Header::upgrade) from this before it is changed.
    PackedV4(PackedRows),
}

/// One plain value in the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SiblingEntry {
    pub(crate) dot: Dot,
    /// The number of its row. Numbers are used again, so a new value overwrites the one that it replaces.
    pub(crate) slot: u32,
    /// Whether it is a tombstone.
    pub(crate) deleted: bool,
    /// Whether it has index entries. If so, it must be read before it is deleted.
    pub(crate) indexed: bool,
    /// Values that the format 3 or an earlier one has stored have none.
    pub(crate) summary: Option<Summary>,
}

/// What is known of a plain value without reading it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    modified_us: u64,
    value_bytes: u32,
}

impl Summary {
    pub(crate) fn of(content: &Content) -> Option<Self> {
        let modified_us = content.modified.as_micros().try_into().ok()?;
        Some(Self { modified_us, value_bytes: content.value.len().try_into().ok()? })
    }

    pub(crate) fn modified(self) -> Duration {
        Duration::from_micros(self.modified_us)
    }

    pub(crate) fn value_bytes(self) -> usize {
        self.value_bytes as usize
    }
}

impl Header {
    /// The header of a new object.
    pub(crate) fn new(id: RowId) -> Self {
        let body = Body::Packed(Packed::default());
        Self { id, data_type: None, floors: 0, actors: ActorList::new(), siblings: Vec::new(), body }
    }

    /// The header that was read as `stored`, with the writes that the active memtable has received since. With this,
    /// background work can change the header of a busy object under the commit lock. `None` if the object no longer has
    /// that spread data type.
    pub(crate) fn latest(
        active: &Memtable,
        name: &RowKey,
        stored: Option<Bytes>,
        data_type: RowId,
    ) -> Result<Option<Self>, StoreError> {
        let row = active.get(&name.row, SequenceNumber(u64::MAX)).map_or(stored, |version| version.value);
        let header = row.as_ref().map(Self::of_row).transpose()?;
        Ok(header.filter(|header| header.spread_data_type() == Some(data_type)))
    }

    pub(crate) fn is_spread(&self) -> bool {
        matches!(self.body, Body::Spread)
    }

    /// The value of a sibling's row, from the header or from the store.
    pub(crate) fn sibling_row(&self, store: &dyn View, slot: u32) -> Result<Option<Bytes>, StoreError> {
        match &self.body {
            Body::Spread => store.get(&row_key::sibling(self.id, slot)),
            Body::Packed(packed) => Ok(packed.sibling(slot).cloned()),
            Body::PackedV4(rows) => rows.get(&row_key::sibling(self.id, slot)),
        }
    }

    /// Converts the packed rows of an earlier format.
    #[cold]
    pub(crate) fn upgrade(&mut self) -> Result<(), StoreError> {
        let Body::PackedV4(rows) = &self.body else { return Ok(()) };
        let (cells, mut packed) = (rows.cells()?, Packed::default());
        for &SiblingEntry { slot, .. } in &self.siblings {
            packed.siblings.extend(rows.get(&row_key::sibling(self.id, slot))?.map(|value| (slot, value)));
        }
        // Servers have packed at most 128 cells, which cannot be nested more deeply than a tree allows.
        if !packed.tree.edit(&self.actors, Edit::Put(self.id.dot()), &mut cells.iter().collect(), TreeSize::MAX)? {
            return Err(StoreError::failed(
                "this object was packed in an earlier format, and is nested too deeply to convert",
            ));
        }
        self.body = Body::Packed(packed);
        Ok(())
    }

    /// The id of the data type, if its cells have rows of their own.
    pub(crate) fn spread_data_type(&self) -> Option<RowId> {
        self.data_type.filter(|_| self.is_spread())
    }

    /// Packs a spread object that consists of `rows`, if they take at most half of the limits. The margin keeps the
    /// next write from spreading the object again.
    pub(crate) fn try_pack(&mut self, rows: &[(Bytes, Bytes)], limits: RowLimits) -> Result<bool, StoreError> {
        let half = TreeSize { cells: limits.packed_cells_max / 2, bytes: limits.packed_size_bytes_max / 2 };
        if rows.len() > half.cells || self.floors > 0 || !self.siblings.is_empty() {
            return Ok(false);
        }
        let (mut cells, mut packed) = (Vec::new(), Packed::default());
        for (key, value) in rows {
            cells.extend(row_value::decode_cell(key, value)?);
        }
        let fits = packed.tree.edit(&self.actors, Edit::Put(self.id.dot()), &mut cells.iter().collect(), half)?;
        if fits {
            self.body = Body::Packed(packed);
        }
        Ok(fits)
    }

    /// Whether the object has no content left.
    pub(crate) fn is_empty(&self) -> bool {
        self.data_type.is_none() && self.siblings.is_empty()
    }

    /// All actors that may have cells in the object.
    pub(crate) fn all_actors(&self) -> BTreeSet<ActorId> {
        let of_siblings = self.siblings.iter().map(|sibling| sibling.dot.actor);
        self.actors.iter().map(|(actor, _)| *actor).chain(of_siblings).collect_tree()
    }

    /// The dots of the root's live presence cells.
    pub(crate) fn presence(&self) -> impl Iterator<Item = Dot> + Clone {
        self.actors.iter().filter_map(|&(actor, time)| Some(Dot { actor, time: time? }))
    }

    /// The value of the header's row.
    pub(crate) fn encode(&self, key: &RowKey) -> Bytes {
        let packed = match &self.body {
            Body::Spread => None,
            Body::Packed(packed) => Some(packed),
            Body::PackedV4(_) => unreachable!("a header is upgraded before it is changed"),
        };
        let own_id = self.data_type.filter(|id| *id != self.id);
        let creator_time = match self.actors[..] {
            [(actor, time)] if actor == self.id.dot().actor => time,
            _ => None,
        };
        let listed_bytes = self.actors.len() * ACTOR_BYTES + self.siblings.len() * (SIBLING_BYTES + SUMMARY_BYTES + 2);
        let other_bytes = own_id.map_or(0, |id| id.0.len()) + packed.map_or(0, Packed::size_bytes);
        let mut out = row_value::begin(Some(key), FIXED_BYTES + listed_bytes + other_bytes);
        out.put_slice(&self.id.0);
        let flags = [
            (self.data_type.is_some(), HAS_DATA_TYPE),
            (own_id.is_some(), HAS_OWN_ID),
            (creator_time.is_some(), ONLY_CREATOR),
            (packed.is_some(), IS_PACKED),
        ];
        out.put_u8(flags.iter().fold(COMPACT, |flags, &(is_set, flag)| if is_set { flags | flag } else { flags }));
        own_id.iter().for_each(|id| out.put_slice(&id.0));
        put_varint(&mut out, self.floors.into());
        if let Some(time) = creator_time {
            out.put_u64(time.0);
        } else {
            put_varint(&mut out, self.actors.len() as u128);
            for (actor, presence) in &self.actors {
                out.put_u64(actor.0);
                out.put_u8(u8::from(presence.is_some()));
                out.put_u64(presence.unwrap_or_default().0);
            }
        }
        put_varint(&mut out, self.siblings.len() as u128);
        for sibling in &self.siblings {
            out.put_u64(sibling.dot.time.0);
            out.put_u64(sibling.dot.actor.0);
            out.put_u32(sibling.slot);
            let marks = u8::from(sibling.deleted) * SIBLING_DELETED + u8::from(sibling.indexed) * SIBLING_INDEXED;
            out.put_u8(marks + u8::from(sibling.summary.is_some()) * SIBLING_SUMMARY);
            if let Some(Summary { modified_us, value_bytes }) = sibling.summary {
                out.put_u64(modified_us);
                out.put_u32(value_bytes);
            }
        }
        if let Some(packed) = packed {
            for sibling in &self.siblings {
                put_string(&mut out, packed.sibling(sibling.slot).map_or(&[], |value| value));
            }
            if self.data_type.is_some() {
                packed.tree.put(&mut out, self.id.dot().time);
            }
        }
        out.into()
    }

    /// Decodes the value of a row for a request. Packed cells are not looked at before they are used.
    #[inline]
    pub(crate) fn of_row(value: &Bytes) -> Result<Self, StoreError> {
        Self::decode_part(value, row_value::split(value)?.1)
    }

    /// Decodes the value of a row without its version, and checks all of it.
    pub(crate) fn decode(value: Bytes) -> Result<Self, StoreError> {
        let header = Self::decode_part(&value, &value)?;
        match &header.body {
            Body::Spread => {}
            Body::Packed(packed) => packed.tree.check(&header.actors)?,
            Body::PackedV4(rows) => drop(rows.cells()?),
        }
        Ok(header)
    }

    #[inline(always)]
    fn decode_part(whole: &Bytes, part: &[u8]) -> Result<Self, StoreError> {
        Self::try_decode(whole, part).ok_or(StoreError::Damaged { what: "object header" })
    }

    /// Whether an object is listed: whether it has a data type, or a value that is not a tombstone. `value` is that of
    /// the header's row, without its version. Listings read many headers, so this decodes only the necessary parts.
    pub(crate) fn is_listed_in(value: &[u8]) -> Result<bool, StoreError> {
        Self::try_is_listed(value).ok_or(StoreError::Damaged { what: "object header" })
    }

    fn try_is_listed(mut value: &[u8]) -> Option<bool> {
        if value.get(size_of::<RowId>())? & HAS_DATA_TYPE != 0 {
            return Some(true);
        }
        for _ in 0..Beginning::take(&mut value, |_| {})?.sibling_count {
            if !take_sibling(&mut value)?.deleted {
                return Some(true);
            }
        }
        Some(false)
    }

    /// The time of the [last write](crate::domain::expiry::Lifetime::written), by the value of the header's row
    /// without its version. `None` if the header alone does not tell it.
    pub(crate) fn last_write_in(mut value: &[u8]) -> Option<Duration> {
        let mut presence = SmallVec::<Dot, 4>::new();
        let beginning = Beginning::take(&mut value, |(actor, time)| {
            time.into_iter().for_each(|time| presence.push(Dot { actor, time }))
        })?;
        let mut last = last_update(presence.iter().copied()).map(|time| Duration::from_micros(time.0));
        for _ in 0..beginning.sibling_count {
            last = last.max(Some(take_sibling(&mut value)?.summary?.modified()));
        }
        last
    }

    /// The same for a decoded header.
    pub(crate) fn last_write(&self) -> Option<Duration> {
        let updated = last_update(self.presence()).map(|time| Duration::from_micros(time.0));
        self.siblings.iter().try_fold(updated, |last, sibling| Some(last.max(Some(sibling.summary?.modified()))))?
    }

    /// The size of the plain values, as far as the header tells it, in bytes.
    pub(crate) fn values_bytes(&self) -> usize {
        self.siblings.iter().filter_map(|sibling| sibling.summary).map(Summary::value_bytes).sum()
    }

    #[inline(always)]
    fn try_decode(whole: &Bytes, mut value: &[u8]) -> Option<Self> {
        let mut actors = ActorList::new();
        let Beginning { id, flags, data_type, floors, sibling_count } =
            Beginning::take(&mut value, |actor| actors.push(actor))?;
        // A damaged count must not use much memory.
        let mut siblings = Vec::with_capacity((sibling_count as usize).min(value.len() / SIBLING_BYTES));
        for _ in 0..sibling_count {
            siblings.push(take_sibling(&mut value)?);
        }
        let body = if flags & IS_PACKED != 0 {
            let mut values = SmallVec::new();
            for sibling in &siblings {
                values.push((sibling.slot, whole.slice_ref(take_string(&mut value)?)));
            }
            let tree = if data_type.is_some() {
                CellTree::take(whole, &mut value, id.dot().time)?
            } else {
                CellTree::default()
            };
            Body::Packed(Packed { siblings: values, tree })
        } else if flags & COMPACT == 0 && take_bool(&mut value)? {
            let size_bytes = value.try_get_u32().ok()? as usize;
            Body::PackedV4(PackedRows::new(whole.slice_ref(value.split_off(..size_bytes)?)))
        } else {
            Body::Spread
        };
        value.is_empty().then_some(Self { id, data_type, floors, actors, siblings, body })
    }
}

/// The part of an encoded header before its siblings.
struct Beginning {
    id: RowId,
    flags: u8,
    data_type: Option<RowId>,
    floors: u32,
    sibling_count: u32,
}

impl Beginning {
    #[inline(always)]
    fn take(value: &mut &[u8], mut add_actor: impl FnMut((ActorId, Option<Time>))) -> Option<Self> {
        let id = take_id(value)?;
        let flags = value.try_get_u8().ok().filter(|flags| *flags <= HAS_DATA_TYPE || flags & 0xf0 == COMPACT)?;
        let take_count =
            |value: &mut &[u8]| if flags & COMPACT == 0 { value.try_get_u32().ok() } else { take_varint(value) };
        let data_type = match flags & HAS_DATA_TYPE {
            0 => None,
            _ if flags & (COMPACT | HAS_OWN_ID) == COMPACT => Some(id),
            _ => Some(take_id(value)?),
        };
        let floors = take_count(value)?;
        if flags & ONLY_CREATOR != 0 {
            add_actor((id.dot().actor, Some(Time(value.try_get_u64().ok()?))));
        } else {
            for _ in 0..take_count(value)? {
                add_actor(take_actor(value)?);
            }
        }
        Some(Self { id, flags, data_type, floors, sibling_count: take_count(value)? })
    }
}

// The flags that follow the id. Formats 3 and 4 have only the first.
const HAS_DATA_TYPE: u8 = 1;
/// The id of the data type differs from that of the object.
const HAS_OWN_ID: u8 = 2;
/// The only actor is the one in the object's id, and its presence is live.
const ONLY_CREATOR: u8 = 4;
const IS_PACKED: u8 = 8;
/// The header has format 5.
const COMPACT: u8 = 0x80;

/// The usual size of the id, the flags, three counts and the beginning of a tree.
const FIXED_BYTES: usize = 16 + 1 + 3 + 12;
/// The size of an actor, a mark and a time.
const ACTOR_BYTES: usize = 8 + 1 + 8;
/// The size of a dot, a slot and the marks.
const SIBLING_BYTES: usize = 16 + 4 + 1;
const SIBLING_DELETED: u8 = 1;
const SIBLING_INDEXED: u8 = 2;
const SIBLING_SUMMARY: u8 = 4;
/// The size of a time and a length.
const SUMMARY_BYTES: usize = 8 + 4;

fn take_actor(value: &mut &[u8]) -> Option<(ActorId, Option<Time>)> {
    let actor = ActorId(value.try_get_u64().ok()?);
    let is_present = take_bool(value)?;
    let time = Time(value.try_get_u64().ok()?);
    Some((actor, is_present.then_some(time)))
}

fn take_sibling(value: &mut &[u8]) -> Option<SiblingEntry> {
    let time = Time(value.try_get_u64().ok()?);
    let actor = ActorId(value.try_get_u64().ok()?);
    let slot = value.try_get_u32().ok()?;
    let marks =
        value.try_get_u8().ok().filter(|marks| marks & !(SIBLING_DELETED | SIBLING_INDEXED | SIBLING_SUMMARY) == 0)?;
    let (deleted, indexed) = (marks & SIBLING_DELETED != 0, marks & SIBLING_INDEXED != 0);
    let summary = match marks & SIBLING_SUMMARY {
        0 => None,
        _ => Some(Summary { modified_us: value.try_get_u64().ok()?, value_bytes: value.try_get_u32().ok()? }),
    };
    Some(SiblingEntry { dot: Dot { actor, time }, slot, deleted, indexed, summary })
}

fn take_id(value: &mut &[u8]) -> Option<RowId> {
    let mut id = [0; 16];
    value.try_copy_to_slice(&mut id).ok()?;
    Some(RowId(id))
}
#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;
    use crate::store::embedded::row_value::tests::{dot, name};
    use crate::store::encoding::content_record::tests::bytes;

    fn header() -> impl Strategy<Value = Header> {
        let id = || any::<[u8; 16]>().prop_map(RowId);
        let summary = any::<(u64, u32)>().prop_map(|(modified_us, value_bytes)| Summary { modified_us, value_bytes });
        let sibling = (dot(), any::<u32>(), any::<(bool, bool)>(), option::of(summary));
        let sibling = sibling.prop_map(|(dot, slot, (deleted, indexed), summary)| SiblingEntry {
            dot,
            slot,
            deleted,
            indexed,
            summary,
        });
        let actors = vec((any::<u64>().prop_map(ActorId), option::of(any::<u64>().prop_map(Time))), 0..4);
        let parts = (id(), option::of(id()), any::<u32>(), actors, vec(sibling, 0..4), option::of(bytes()));
        parts.prop_map(|(id, data_type, floors, actors, siblings, value)| {
            let body = value.map_or(Body::Spread, |value| {
                let siblings = siblings.iter().map(|sibling| (sibling.slot, value.clone())).collect();
                Body::Packed(Packed { siblings, ..Packed::default() })
            });
            Header { id, data_type, floors, actors: actors.into(), siblings, body }
        })
    }

    proptest! {
        #[test]
        fn headers_come_back(header in header(), name in name()) {
            let value = header.encode(&name);
            let (key, value) = row_value::open(&name.row, value).unwrap();
            prop_assert_eq!(&key, name.whole.as_ref().unwrap_or(&name.row));
            prop_assert_eq!(&Header::decode(value.clone()).unwrap(), &header);
            let is_listed = header.data_type.is_some() || header.siblings.iter().any(|sibling| !sibling.deleted);
            prop_assert_eq!(Header::is_listed_in(&value), Ok(is_listed));
            let modified = header.siblings.iter().map(|sibling| sibling.summary.map(Summary::modified));
            let updated = header.presence().map(|dot| Some(Duration::from_micros(dot.time.0)));
            let times: Option<Vec<_>> = modified.chain(updated).collect();
            prop_assert_eq!(Header::last_write_in(&value), header.last_write());
            prop_assert_eq!(header.last_write(), times.and_then(|times| times.into_iter().max()));
            for end in 0..value.len() {
                let cut = Header::decode(value.slice(..end));
                prop_assert_eq!(cut, Err(StoreError::Damaged { what: "object header" }));
            }
        }

        #[test]
        fn strange_headers_are_damage_and_no_panic(value in vec(any::<u8>(), 0..60)) {
            let value = Bytes::from(value);
            let _ = Header::decode(value.clone());
            let _ = Header::is_listed_in(&value);
        }
    }

    #[test]
    fn unknown_flags_are_damage() {
        let mut value = Header::new(RowId([0; 16])).encode(&row_key::record(b"k")).to_vec();
        value[17] = 2;
        assert!(Header::decode(Bytes::from(value).slice(1..)).is_err());
    }
}
