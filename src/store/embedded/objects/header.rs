//! The header of an object. It is the row under the object's name, and describes the object without its cells.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};

use super::packed::PackedRows;
use crate::domain::content::Content;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::store::embedded::options::RowLimits;
use crate::store::embedded::row_key::{self, RowId, RowKey};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::view::{Borrowed, Range, View, Visitor};
use crate::store::encoding::payload::take_bool;
use crate::support::receipt::StoreError;
use crate::support::sorting::CollectTree;

/// The description of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    pub(crate) actors: Vec<(ActorId, Option<Time>)>,
    /// The plain values. With this list they can be looked up. A scan would have to step over all their older versions.
    pub(crate) siblings: Vec<SiblingEntry>,
    /// The rows of the object, while it is small.
    pub(crate) packed: Option<PackedRows>,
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
        let packed = Some(PackedRows::default());
        Self { id, data_type: None, floors: 0, actors: Vec::new(), siblings: Vec::new(), packed }
    }

    /// The header of an object, if the object exists.
    ///
    /// # Errors
    /// When the row cannot be read.
    pub(crate) fn find(view: &dyn View, name: &RowKey) -> Result<Option<Self>, StoreError> {
        view.get(&name.row)?.as_ref().map(Self::of_row).transpose()
    }

    /// The view for reads of the object's rows: the header if it is packed, or else the store.
    pub(crate) fn rows<'a>(&'a self, store: &'a dyn View) -> ObjectRows<'a> {
        ObjectRows { header: self, store }
    }

    /// The id in the keys of its rows in a table.
    pub(crate) fn id_in(&self, table: u8) -> Option<RowId> {
        if table == row_key::SIBLINGS { Some(self.id) } else { self.data_type }
    }

    /// The id of the data type, if its cells have rows of their own.
    pub(crate) fn spread_data_type(&self) -> Option<RowId> {
        self.data_type.filter(|_| self.packed.is_none())
    }

    /// Packs a spread object that consists of `cells`, if they take at most half of the limits. The margin keeps the
    /// next write from spreading the object again.
    pub(crate) fn try_pack(&mut self, cells: &[(Bytes, Bytes)], limits: RowLimits) -> Result<bool, StoreError> {
        let size_bytes: usize = cells.iter().map(|(key, value)| key.len() - row_key::PREFIX_BYTES + value.len()).sum();
        let is_small = cells.len() <= limits.packed_cells_max / 2 && size_bytes <= limits.packed_size_bytes_max / 2;
        if !is_small || self.floors > 0 || !self.siblings.is_empty() {
            return Ok(false);
        }
        let packed = self.packed.insert(PackedRows::default());
        for (key, value) in cells {
            packed.put(key, value.len())?.copy_from_slice(value);
        }
        Ok(true)
    }

    /// Whether the object has no content left.
    pub(crate) fn is_empty(&self) -> bool {
        self.data_type.is_none() && self.siblings.is_empty()
    }

    /// Adds a presence cell of the root.
    pub(crate) fn see(&mut self, dot: Dot) {
        match self.actors.iter_mut().find(|(actor, _)| *actor == dot.actor) {
            Some((_, presence)) => *presence = Some(dot.time),
            None => self.actors.push((dot.actor, Some(dot.time))),
        }
    }

    /// All actors that may have cells in the object.
    pub(crate) fn all_actors(&self) -> BTreeSet<ActorId> {
        let of_siblings = self.siblings.iter().map(|sibling| sibling.dot.actor);
        self.actors.iter().map(|(actor, _)| *actor).chain(of_siblings).collect_tree()
    }

    /// The dots of the root's live presence cells.
    pub(crate) fn presence(&self) -> impl Iterator<Item = Dot> {
        self.actors.iter().filter_map(|&(actor, time)| Some(Dot { actor, time: time? }))
    }

    /// The value of the header's row.
    pub(crate) fn encode(&self, key: &RowKey) -> Bytes {
        #[expect(clippy::expect_used, reason = "a request has fewer bytes than that")]
        let count = |items: usize| u32::try_from(items).expect("a header has counts of four bytes");
        let listed_bytes = self.actors.len() * ACTOR_BYTES + self.siblings.len() * (SIBLING_BYTES + SUMMARY_BYTES);
        let packed_bytes = self.packed.as_ref().map_or(0, |packed| packed.encoded().len());
        let mut out = row_value::begin(Some(key), FIXED_BYTES + listed_bytes + packed_bytes);
        out.put_slice(&self.id.0);
        match self.data_type {
            None => out.put_u8(0),
            Some(data_type) => {
                out.put_u8(1);
                out.put_slice(&data_type.0);
            }
        }
        out.put_u32(self.floors);
        out.put_u32(count(self.actors.len()));
        for (actor, presence) in &self.actors {
            out.put_u64(actor.0);
            out.put_u8(u8::from(presence.is_some()));
            out.put_u64(presence.unwrap_or_default().0);
        }
        out.put_u32(count(self.siblings.len()));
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
        out.put_u8(u8::from(self.packed.is_some()));
        if let Some(packed) = &self.packed {
            out.put_u32(count(packed_bytes));
            debug_assert_eq!(packed.check(|table| self.id_in(table)), Ok(()));
            out.put_slice(&packed.encoded());
        }
        out.into()
    }

    /// Decodes the value of a row for a request. Packed rows are not looked at before they are used.
    ///
    /// # Errors
    /// When the value is damaged.
    #[inline]
    pub(crate) fn of_row(value: &Bytes) -> Result<Self, StoreError> {
        Self::decode_part(value, row_value::split(value)?.1)
    }

    /// Decodes the value of a row without its version, and checks all of it.
    ///
    /// # Errors
    /// When the value is damaged.
    pub(crate) fn decode(value: Bytes) -> Result<Self, StoreError> {
        let header = Self::decode_part(&value, &value)?;
        header.packed.iter().try_for_each(|packed| packed.check(|table| header.id_in(table)))?;
        Ok(header)
    }

    #[inline(always)]
    fn decode_part(whole: &Bytes, part: &[u8]) -> Result<Self, StoreError> {
        let Some((mut header, packed)) = Self::try_decode(part) else {
            return Err(StoreError::Damaged { what: "object header" });
        };
        if let Some(packed) = packed {
            header.packed = Some(PackedRows::new(whole.slice_ref(packed)));
        }
        Ok(header)
    }

    /// Whether an object is listed: whether it has a data type, or a value that is not a tombstone. `value` is that of
    /// the header's row, without its version. Listings read many headers, so this decodes only the necessary parts.
    ///
    /// # Errors
    /// When the value is damaged.
    pub(crate) fn is_listed_in(value: &[u8]) -> Result<bool, StoreError> {
        Self::try_is_listed(value).ok_or(StoreError::Damaged { what: "object header" })
    }

    fn try_is_listed(mut value: &[u8]) -> Option<bool> {
        take_id(&mut value)?;
        if take_bool(&mut value)? {
            return Some(true);
        }
        value.try_get_u32().ok()?;
        let actors = value.try_get_u32().ok()? as usize;
        value = value.get(actors.checked_mul(ACTOR_BYTES)?..)?;
        let siblings = value.try_get_u32().ok()?;
        for _ in 0..siblings {
            if !take_sibling(&mut value)?.deleted {
                return Some(true);
            }
        }
        Some(false)
    }

    /// The time of the [last write](crate::domain::expiry::Lifetime::written), by the value of the header's row
    /// without its version. `None` if the header alone does not tell it.
    pub(crate) fn last_write_in(mut value: &[u8]) -> Option<Duration> {
        take_id(&mut value)?;
        if take_bool(&mut value)? {
            take_id(&mut value)?;
        }
        value.try_get_u32().ok()?;
        let mut last = None;
        for _ in 0..value.try_get_u32().ok()? {
            last = last.max(take_actor(&mut value)?.1.map(|time| Duration::from_micros(time.0)));
        }
        for _ in 0..value.try_get_u32().ok()? {
            last = last.max(Some(take_sibling(&mut value)?.summary?.modified()));
        }
        last
    }

    /// The size of the plain values, as far as the header tells it, in bytes.
    pub(crate) fn values_bytes(&self) -> usize {
        self.siblings.iter().filter_map(|sibling| sibling.summary).map(Summary::value_bytes).sum()
    }

    /// The header without its packed rows, and their bytes.
    #[inline(always)]
    fn try_decode(mut value: &[u8]) -> Option<(Self, Option<&[u8]>)> {
        let id = take_id(&mut value)?;
        let data_type = if take_bool(&mut value)? { Some(take_id(&mut value)?) } else { None };
        let floors = value.try_get_u32().ok()?;
        let count = value.try_get_u32().ok()? as usize;
        // This check keeps a damaged count from using much memory.
        if value.len() / ACTOR_BYTES < count {
            return None;
        }
        let mut actors = Vec::with_capacity(count);
        for _ in 0..count {
            actors.push(take_actor(&mut value)?);
        }
        let count = value.try_get_u32().ok()? as usize;
        if value.len() / SIBLING_BYTES < count {
            return None;
        }
        let mut siblings = Vec::with_capacity(count);
        for _ in 0..count {
            siblings.push(take_sibling(&mut value)?);
        }
        let is_packed = take_bool(&mut value)?;
        let packed_bytes = if is_packed { value.try_get_u32().ok()? as usize } else { 0 };
        if value.len() != packed_bytes {
            return None;
        }
        let packed = is_packed.then_some(value);
        Some((Self { id, data_type, floors, actors, siblings, packed: None }, packed))
    }
}

/// The rows of one object.
pub(crate) struct ObjectRows<'a> {
    header: &'a Header,
    store: &'a dyn View,
}

impl View for ObjectRows<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match &self.header.packed {
            Some(packed) => Ok(packed.get(key)?.map(Borrowed::to_bytes)),
            None => self.store.get(key),
        }
    }

    fn scan(&self, range: Range, visit: &mut Visitor<'_>) -> Result<(), StoreError> {
        match &self.header.packed {
            Some(packed) => packed.scan(&range, |table| self.header.id_in(table), visit),
            None => self.store.scan(range, visit),
        }
    }
}

/// The size of the id, the mark and the id of the data type, the number of floors, the number of actors, the number of
/// siblings, and the mark and the size of the packed rows.
const FIXED_BYTES: usize = 16 + 17 + 4 + 4 + 4 + 5;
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
        let parts = (
            id(),
            option::of(id()),
            any::<u32>(),
            actors,
            vec(sibling, 0..4),
            option::of(vec((bytes(), bytes()), 0..4)),
        );
        parts.prop_map(|(id, data_type, floors, actors, siblings, rows)| {
            let mut header = Header { id, data_type, floors, actors, siblings, packed: None };
            if let Some(rows) = rows {
                let packed = header.packed.insert(PackedRows::default());
                for (suffix, value) in rows {
                    let key = [&[row_key::SIBLINGS], &id.0[..], &suffix].concat();
                    packed.put(&key, value.len()).unwrap().copy_from_slice(&value);
                }
            }
            header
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
            prop_assert_eq!(Header::last_write_in(&value), times.and_then(|times| times.into_iter().max()));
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
    fn a_flag_byte_is_zero_or_one() {
        let mut value = Header::new(RowId([0; 16])).encode(&row_key::record(b"k")).to_vec();
        value[17] = 2;
        assert!(Header::decode(Bytes::from(value).slice(1..)).is_err());
    }
}
