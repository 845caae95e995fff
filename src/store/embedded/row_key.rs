//! The encoding of row keys, from names, cells, floors and index entries.
//!
//! All rows lie in one ordered key space. The first byte of a key is its table, and for maps the first two are:
//!
//! | table | rest of the key | row |
//! |---|---|---|
//! | `m` | a record's name | the record |
//! | `o` | `actor`, `clock`, `position`, `log`, `garbage`, `expiry` | what the store notes [of itself](super::metadata) |
//! | `o` | `deferred`, log position, number | a write that the [replay](super::replay) could not make yet |
//! | `n` | type, bucket, key | the object's [`Header`](super::objects::header::Header) |
//! | `s` | object id, slot | one sibling, which the header lists |
//! | `c` | data type id, path, element, actor | one cell, or a floor |
//! | `i` | type, bucket, index, term, key | an index entry; the row is empty |
//! | `u` | id | an idempotency key that was used |
//! | `f` | bucket id, position | [entries](super::change_rows) of a change feed |
//! | `g` | bucket id | the position up to which they are deleted |
//! | `q` | data type id, path | work for the sweep |
//! | `x` | second, type, bucket, key | an entry of the [expiry queue](super::expiry_queue); the row is empty |
//! | `p` `e` | partition, map, key | what a key of a map holds, or that it was removed |
//! | `p` `o` | partition, position | the keys of a partition in the order of their last changes |
//! | `p` `t` | partition, time, position | removed keys by their age |
//! | `p` `m` | partition | the partition's numbers |
//! | `ff` | id, number | a [piece](super::tree::pieces) of a large value; only the tables have these |
//!
//! Keys have the same order as the things that they name: see [`encoding`](crate::store::encoding). A key longer than
//! [`KEY_BYTES_MAX`] is cut there, and ends with the SHA-256 of the whole key. The value of the row then begins with
//! the whole key. So a scan uses the cut prefix, and compares whole keys.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::borrow::Cow;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use crate::domain::atomix::{MapKey, MapName, Partition};
use crate::domain::cell::{CellKey, Path};
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::feed::BucketId;
use crate::domain::idempotency::KeyId;
use crate::domain::index::{Posting, Term, TermKind};
use crate::domain::key::{BucketName, ObjectName};
use crate::store::encoding::parts::{PART_END_BYTES, put_part, put_term, take_part, take_term};
use crate::store::encoding::place::{
    self, BorrowedElement, borrow_element, element_bytes, path_bytes, put_element, put_path, take_path,
};
use crate::support::receipt::StoreError;

/// The greatest length of a key, in bytes. The crate for the tables allows 65,535 bytes. But long keys make every index
/// larger.
pub(super) const KEY_BYTES_MAX: usize = 8 * 1024;

const RECORDS: u8 = b'm';
const OWN: u8 = b'o';
const NAMES: u8 = b'n';
pub(super) const SIBLINGS: u8 = b's';
pub(super) const CELLS: u8 = b'c';
const INDEXES: u8 = b'i';
pub(super) const QUEUE: u8 = b'q';
const USED_KEYS: u8 = b'u';
const CHANGES: u8 = b'f';
const TRIMMED_CHANGES: u8 = b'g';
const EXPIRY: u8 = b'x';
const MAPS: u8 = b'p';
const MAP_ENTRIES: u8 = b'e';
const MAP_ORDER: u8 = b'o';
const MAP_TOMBSTONES: u8 = b't';
const MAP_NUMBERS: u8 = b'm';

/// The keys of siblings, of cells and of the sweep's queue begin with their table and a [`RowId`]. This is the size of
/// both together, in bytes.
pub(super) const PREFIX_BYTES: usize = 1 + 16;
/// The size of an actor at the end of a key, in bytes.
const ACTOR_BYTES: usize = 8;
/// The size of the key of most cells, in bytes.
const CELL_KEY_BYTES: usize = 128;

/// The tag of a floor. It sorts before the tags of all elements at the same path, and before the fields inside the
/// path. So a scan finds the floor first.
const FLOOR: u8 = 0x08;

/// The id in the keys of an object's siblings, or of its data type. It is the dot of the first write of these rows,
/// unless a cleanup has replaced its last four bytes with a random number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RowId(pub(super) [u8; 16]);

impl RowId {
    /// The id of a copy. It keeps its beginning, so that a repair can find it.
    pub(super) fn with_suffix(mut self, suffix: u32) -> Self {
        self.0[12..].copy_from_slice(&suffix.to_be_bytes());
        self
    }

    pub(super) fn dot(self) -> Dot {
        let both = u128::from_be_bytes(self.0);
        Dot { actor: ActorId(both as u64), time: Time((both >> u64::BITS) as u64) }
    }

    pub(super) fn of(dot: Dot) -> Self {
        Self((u128::from(dot.time.0) << u64::BITS | u128::from(dot.actor.0)).to_be_bytes())
    }
}

/// The key of a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RowKey {
    /// The key in the store.
    pub(super) row: Bytes,
    /// The whole key, if it had to be cut.
    pub(super) whole: Option<Bytes>,
}

impl RowKey {
    fn of(key: Vec<u8>) -> Self {
        match key.split_at_checked(KEY_BYTES_MAX) {
            Some((beginning, [_, ..])) => {
                let row = [beginning, &Sha256::digest(&key)].concat();
                Self { row: row.into(), whole: Some(key.into()) }
            }
            _ => Self { row: key.into(), whole: None },
        }
    }
}

/// The bytes that name the table of a row. For maps there are two.
pub(super) fn table(row: &[u8]) -> &[u8] {
    let bytes = if row.first() == Some(&MAPS) { 2 } else { 1 };
    row.get(..bytes).unwrap_or(row)
}

/// Whether rows of this kind are scanned often: headers, cells, index entries and the expiry queue.
pub(super) fn is_scanned(row: &[u8]) -> bool {
    matches!(row.first(), Some(&(NAMES | CELLS | INDEXES | EXPIRY)))
}

/// Whether a row is an entry of a secondary index.
pub(super) fn is_index_entry(row: &[u8]) -> bool {
    row.first() == Some(&INDEXES)
}

/// Whether a key was cut. If several keys were cut to the same bytes, they are in the order of their hashes.
pub(super) fn is_cut(row: &[u8]) -> bool {
    row.len() > KEY_BYTES_MAX
}

/// The prefix of a scan for all keys that begin with `key`.
pub(super) fn scan_prefix(key: &[u8]) -> &[u8] {
    key.get(..KEY_BYTES_MAX).unwrap_or(key)
}

/// The key of a record.
pub(super) fn record(key: &[u8]) -> RowKey {
    RowKey::of([&[RECORDS], key].concat())
}

/// The key of the row of an idempotency key.
pub(super) fn used_key(id: &KeyId) -> RowKey {
    RowKey::of([used_keys(), id].concat())
}

/// The prefix of all idempotency keys.
pub(super) fn used_keys() -> &'static [u8] {
    &[USED_KEYS]
}

/// The prefix of the chunks of all change feeds.
pub(super) fn change_chunks() -> &'static [u8] {
    &[CHANGES]
}

/// The key of the chunk that begins at a position.
pub(super) fn change_chunk(id: &BucketId, first: u64) -> RowKey {
    RowKey::of([change_chunks(), id, &first.to_be_bytes()].concat())
}

/// The key of the position of a feed's last deleted entry.
pub(super) fn trimmed_changes(id: &BucketId) -> RowKey {
    RowKey::of([&[TRIMMED_CHANGES], &id[..]].concat())
}

/// The prefix of the expiry queue.
pub(super) fn expiry_entries() -> &'static [u8] {
    &[EXPIRY]
}

/// The prefix of the entries that are due at a second.
pub(super) fn expiry_entries_at(due_s: u64) -> Vec<u8> {
    [expiry_entries(), &due_s.to_be_bytes()].concat()
}

pub(super) fn expiry_entry(due_s: u64, name: &ObjectName) -> RowKey {
    let header = parts(NAMES, &[&name.bucket.bucket_type, &name.bucket.bucket, &name.key]);
    RowKey::of([expiry_entries(), &due_s.to_be_bytes(), &header].concat())
}

/// The time at which the entry of a row is due.
pub(super) fn due_time(row: &[u8]) -> Option<std::time::Duration> {
    Some(std::time::Duration::from_secs(u64::from_be_bytes(*row.get(expiry_entries().len()..)?.first_chunk()?)))
}

/// The name in the whole key of an entry.
pub(super) fn parse_expiry_entry(key: &[u8]) -> Result<ObjectName, StoreError> {
    parse_name(key.get(expiry_entries().len() + size_of::<u64>()..).unwrap_or_default())
}

/// The key of the progress of the expiry queue's rebuild.
pub(super) fn own_expiry_progress() -> RowKey {
    RowKey::of([&[OWN], &b"expiry"[..]].concat())
}

/// The prefix of all records.
pub(super) fn records() -> &'static [u8] {
    &[RECORDS]
}

/// The name in the whole key of a record.
pub(super) fn record_name(key: &Bytes) -> Result<Bytes, StoreError> {
    if key.is_empty() { Err(StoreError::Damaged { what: "record key" }) } else { Ok(key.slice(1..)) }
}

/// The key of the store's actor.
pub(super) fn own_actor() -> RowKey {
    RowKey::of([&[OWN], &b"actor"[..]].concat())
}

/// The key of the log position up to which the tables are complete.
pub(super) fn own_position() -> RowKey {
    RowKey::of([&[OWN], &b"position"[..]].concat())
}

/// The key of the log's name.
pub(super) fn own_log() -> RowKey {
    RowKey::of([&[OWN], &b"log"[..]].concat())
}

/// The key of the estimate of garbage in the tables.
pub(super) fn own_garbage() -> RowKey {
    RowKey::of([&[OWN], &b"garbage"[..]].concat())
}

/// The prefix of the deferred writes.
pub(super) fn all_deferred() -> &'static [u8] {
    b"odeferred"
}

/// The key of a deferred write. It is a part of the entry at a position of the log.
pub(super) fn deferred(position: u64, part: u64) -> RowKey {
    RowKey::of([all_deferred(), &position.to_be_bytes(), &part.to_be_bytes()].concat())
}

/// The prefix of the store's metadata.
pub(super) fn own() -> &'static [u8] {
    &[OWN]
}

/// The prefixes of the rows that belong to the header of an object, or to the entry of a map.
pub(super) const DEPENDENTS: [&[u8]; 5] =
    [&[CELLS], &[INDEXES], &[MAPS, MAP_ORDER], &[MAPS, MAP_TOMBSTONES], &[SIBLINGS]];

/// The part of such a row's key that its owner knows: the whole key, or for a cell the id of its data type.
pub(super) fn owned_part(row: &[u8]) -> &[u8] {
    row.get(..PREFIX_BYTES).filter(|_| row.first() == Some(&CELLS)).unwrap_or(row)
}

/// The key of the clock's bound.
pub(super) fn own_clock() -> RowKey {
    RowKey::of([&[OWN], &b"clock"[..]].concat())
}

/// The prefix of all names.
pub(super) fn names() -> &'static [u8] {
    &[NAMES]
}

/// The key of an object's header.
pub(super) fn name(name: &ObjectName) -> RowKey {
    RowKey::of(parts(NAMES, &[&name.bucket.bucket_type, &name.bucket.bucket, &name.key]))
}

/// The keys of many headers in one bucket. They are in one piece of memory, since a query makes one for each result.
pub(super) struct NameRows {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl NameRows {
    pub(super) fn of(of_bucket: &BucketName, keys: &mut dyn Iterator<Item = &[u8]>) -> Self {
        let (prefix, mut bytes, mut ends) = (bucket(of_bucket), Vec::new(), Vec::new());
        for key in keys {
            let start = bytes.len();
            bytes.extend_from_slice(&prefix);
            put_part(&mut bytes, key);
            if bytes.len() - start > KEY_BYTES_MAX {
                let cut = RowKey::of(bytes.split_off(start));
                bytes.extend_from_slice(&cut.row);
            }
            ends.push(bytes.len());
        }
        Self { bytes, ends }
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        let mut start = 0;
        self.ends.iter().map(move |&end| self.bytes.get(std::mem::replace(&mut start, end)..end).unwrap_or_default())
    }
}

/// The prefix of the names in a bucket.
pub(super) fn bucket(bucket: &BucketName) -> Vec<u8> {
    parts(NAMES, &[&bucket.bucket_type, &bucket.bucket])
}

/// The prefix of the names in a bucket type.
pub(super) fn bucket_type(bucket_type: &[u8]) -> Vec<u8> {
    parts(NAMES, &[bucket_type])
}

/// The posting for a name, in the index of its bucket's keys. `rest` is the whole key after the prefix of the bucket.
pub(super) fn parse_name_in_bucket(rest: &[u8]) -> Result<Posting, StoreError> {
    let (key, rest) = take_part(rest).ok_or(StoreError::Damaged { what: "name" })?;
    if rest.is_empty() { Ok(Posting { term: None, key }) } else { Err(StoreError::Damaged { what: "name" }) }
}

/// The name of the object in a whole key.
pub(super) fn parse_name(key: &[u8]) -> Result<ObjectName, StoreError> {
    let damaged = StoreError::Damaged { what: "name" };
    let rest = key.strip_prefix(&[NAMES]).ok_or(damaged.clone())?;
    let (bucket_type, rest) = take_part(rest).ok_or(damaged.clone())?;
    let (bucket, rest) = take_part(rest).ok_or(damaged.clone())?;
    let (key, rest) = take_part(rest).ok_or(damaged.clone())?;
    if !rest.is_empty() {
        return Err(damaged);
    }
    Ok(ObjectName { bucket: BucketName { bucket_type, bucket }, key })
}

/// The bucket in the key of a header. `None` if the key is cut before the end of the bucket's name.
pub(super) fn parse_bucket(key: &[u8]) -> Option<BucketName> {
    let (bucket_type, rest) = take_part(key.strip_prefix(&[NAMES])?)?;
    Some(BucketName { bucket_type, bucket: take_part(rest)?.0 })
}

/// The prefix of all indexes of a bucket.
pub(super) fn indexes(bucket: &BucketName) -> Vec<u8> {
    parts(INDEXES, &[&bucket.bucket_type, &bucket.bucket])
}

pub(super) fn all_indexes() -> &'static [u8] {
    &[INDEXES]
}

/// The bucket and the index in the whole key of an index entry.
pub(super) fn parse_index(key: &[u8]) -> Option<(BucketName, Bytes)> {
    let (bucket_type, rest) = take_part(key.strip_prefix(&[INDEXES])?)?;
    let (bucket, rest) = take_part(rest)?;
    Some((BucketName { bucket_type, bucket }, take_part(rest)?.0))
}

/// The prefix of an index.
pub(super) fn index(bucket: &BucketName, index: &[u8]) -> Vec<u8> {
    parts(INDEXES, &[&bucket.bucket_type, &bucket.bucket, index])
}

/// The prefix of the entries of an index that have a term.
pub(super) fn index_term(bucket: &BucketName, index: &[u8], term: &Term) -> Vec<u8> {
    let mut key = self::index(bucket, index);
    put_term(&mut key, term);
    key
}

/// The key of an index entry.
pub(super) fn posting(name: &ObjectName, index: &[u8], term: &Term) -> RowKey {
    let mut key = index_term(&name.bucket, index, term);
    put_part(&mut key, &name.key);
    RowKey::of(key)
}

/// The posting in the key of an index entry. `rest` is the whole key after the prefix of the index.
pub(super) fn parse_posting(rest: &[u8], kind: TermKind) -> Result<Posting, StoreError> {
    try_parse_posting(rest, kind).ok_or(StoreError::Damaged { what: "index entry" })
}

fn try_parse_posting(rest: &[u8], kind: TermKind) -> Option<Posting> {
    let (term, rest) = take_term(rest, kind)?;
    let (key, rest) = take_part(rest)?;
    rest.is_empty().then_some(Posting { term: Some(term), key })
}

/// The key of a sibling.
pub(super) fn sibling(id: RowId, slot: u32) -> [u8; PREFIX_BYTES + 4] {
    let mut key = [0; PREFIX_BYTES + 4];
    key[..PREFIX_BYTES].copy_from_slice(&table_of(SIBLINGS, id));
    key[PREFIX_BYTES..].copy_from_slice(&slot.to_be_bytes());
    key
}

/// The key of a cell.
pub(super) fn cell(id: RowId, key: &CellKey, actor: ActorId) -> RowKey {
    let mut bytes = cells(id, key);
    bytes.extend_from_slice(&actor.0.to_be_bytes());
    RowKey::of(bytes)
}

/// Makes the keys of cells in a buffer. Cells that follow each other at a path share its encoding.
#[derive(Default)]
pub(super) struct CellKeys<'a> {
    buffer: Vec<u8>,
    /// The last id and path, and where they end in the buffer.
    last: Option<(RowId, &'a Path, usize)>,
}

impl<'a> CellKeys<'a> {
    /// The whole key of a cell.
    #[inline(always)]
    pub(super) fn whole(&mut self, id: RowId, key: &'a CellKey, actor: ActorId) -> &[u8] {
        match self.last {
            Some((last, path, end)) if path.is_clone_of(&key.path) && last == id => self.buffer.truncate(end),
            _ => self.begin(id, &key.path),
        }
        put_element(&mut self.buffer, &key.element);
        self.buffer.extend_from_slice(&actor.0.to_be_bytes());
        &self.buffer
    }

    #[inline(always)]
    fn begin(&mut self, id: RowId, path: &'a Path) {
        if self.last.is_none_or(|(last, ..)| last != id) {
            self.buffer = Vec::with_capacity(CELL_KEY_BYTES);
            self.buffer.extend_from_slice(&table_of(CELLS, id));
        }
        self.buffer.truncate(PREFIX_BYTES);
        put_path(&mut self.buffer, path);
        self.last = Some((id, path, self.buffer.len()));
    }

    /// The key of a cell's row.
    #[inline]
    pub(super) fn row(&mut self, id: RowId, key: &'a CellKey, actor: ActorId) -> Cow<'_, [u8]> {
        let whole = self.whole(id, key, actor);
        if is_cut(whole) { Cow::Owned(RowKey::of(whole.to_vec()).row.into()) } else { Cow::Borrowed(whole) }
    }
}

/// The prefix of all actors' cells at a key. It has enough capacity to add an actor.
pub(super) fn cells(id: RowId, key: &CellKey) -> Vec<u8> {
    let mut bytes = subtree_with(id, &key.path, element_bytes(&key.element) + ACTOR_BYTES);
    put_element(&mut bytes, &key.element);
    bytes
}

/// The key of a floor.
pub(super) fn floor(id: RowId, path: &Path, actor: ActorId) -> RowKey {
    let mut bytes = subtree_with(id, path, 1 + ACTOR_BYTES);
    bytes.push(FLOOR);
    bytes.extend_from_slice(&actor.0.to_be_bytes());
    RowKey::of(bytes)
}

/// The prefix of everything at and under a path.
pub(super) fn subtree(id: RowId, path: &Path) -> Vec<u8> {
    subtree_with(id, path, 0)
}

/// The same prefix, with capacity for more bytes.
fn subtree_with(id: RowId, path: &Path, following_bytes: usize) -> Vec<u8> {
    let table = table_of(CELLS, id);
    let mut key = Vec::with_capacity(table.len() + path_bytes(path) + following_bytes);
    key.extend_from_slice(&table);
    put_path(&mut key, path);
    key
}

/// The content of a whole key in the table of cells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CellRow {
    Cell(CellKey, ActorId),
    Floor(Path, ActorId),
}

/// Parses a whole key in the table of cells.
pub(super) fn parse_cell(key: &[u8]) -> Result<CellRow, StoreError> {
    let (path, rest) = key.get(PREFIX_BYTES..).and_then(take_path).ok_or(DAMAGED_CELL)?;
    Ok(match parse_after_path(rest, &mut Vec::new())? {
        (None, actor) => CellRow::Floor(path, actor),
        (Some(element), actor) => CellRow::Cell(CellKey { path, element: element.to_element() }, actor),
    })
}

/// Parses what follows the path in such a key: the element, which a floor does not have, and the actor.
#[inline(always)]
pub(super) fn parse_after_path<'a>(
    rest: &'a [u8],
    unescaped: &'a mut Vec<u8>,
) -> Result<(Option<BorrowedElement<'a>>, ActorId), StoreError> {
    let parsed = match rest.strip_prefix(&[FLOOR]) {
        Some(rest) => Some((None, rest)),
        None => borrow_element(rest, unescaped).map(|(element, rest)| (Some(element), rest)),
    };
    match parsed.map(|(element, actor)| (element, actor.try_into())) {
        Some((element, Ok(actor))) => Ok((element, ActorId(u64::from_be_bytes(actor)))),
        _ => Err(DAMAGED_CELL),
    }
}

/// The member in what follows the path in such a key, if there is one and it has no escaped bytes.
#[inline(always)]
pub(super) fn plain_member(rest: &[u8]) -> Option<&[u8]> {
    place::plain_member(rest.split_last_chunk::<ACTOR_BYTES>()?.0)
}

pub(super) const DAMAGED_CELL: StoreError = StoreError::Damaged { what: "cell key" };

/// The key in the sweep's queue for a path of a data type. If the whole data type was removed, the path is the root.
pub(super) fn queue(id: RowId, path: &Path) -> RowKey {
    let mut key = subtree(id, path);
    if let Some(table) = key.first_mut() {
        *table = QUEUE;
    }
    RowKey::of(key)
}

/// The prefix of the sweep's queue.
pub(super) fn queues() -> &'static [u8] {
    &[QUEUE]
}

/// The data type and the path in a whole key of the sweep's queue.
pub(super) fn parse_queue(key: &[u8]) -> Result<(RowId, Path), StoreError> {
    let damaged = StoreError::Damaged { what: "queue key" };
    let id: [u8; 16] = key.get(1..PREFIX_BYTES).and_then(|id| id.try_into().ok()).ok_or(damaged.clone())?;
    // This key is the beginning of a floor's key, which goes on after the path.
    let floor = [key, &[FLOOR], &[0; 8]].concat();
    match parse_cell(&floor)? {
        CellRow::Floor(path, _) => Ok((RowId(id), path)),
        CellRow::Cell(..) => Err(damaged),
    }
}

/// The prefix of a partition's entries.
pub(super) fn map_entries(partition: Partition) -> Vec<u8> {
    map_table(MAP_ENTRIES, partition)
}

/// The prefix of all partitions' entries.
pub(super) fn all_map_entries() -> &'static [u8] {
    &[MAPS, MAP_ENTRIES]
}

/// The partition in the key of an entry.
pub(super) fn parse_map_partition(row: &[u8]) -> Result<Partition, StoreError> {
    parse_map_numbers(row.get(..6).unwrap_or(row))
}

/// The key of an entry.
pub(super) fn map_entry(partition: Partition, key: &MapKey) -> RowKey {
    let mut row = map_entries(partition);
    key.map.parts().into_iter().chain([&key.key]).for_each(|part| put_part(&mut row, part));
    RowKey::of(row)
}

/// The key of a map in the whole key of its row.
pub(super) fn parse_map_entry(key: &[u8]) -> Result<MapKey, StoreError> {
    try_parse_map_entry(key).ok_or(StoreError::Damaged { what: "map key" })
}

fn try_parse_map_entry(key: &[u8]) -> Option<MapKey> {
    let mut rest = key.strip_prefix(&[MAPS, MAP_ENTRIES])?.get(4..)?;
    let mut part = || {
        let (part, after) = take_part(rest)?;
        rest = after;
        Some(part)
    };
    let map = MapName {
        protocol_namespace: part()?,
        protocol_name: part()?,
        primitive_namespace: part()?,
        primitive_name: part()?,
    };
    let key = part()?;
    rest.is_empty().then_some(MapKey { map, key })
}

/// The prefix of a partition's changes.
pub(super) fn map_order(partition: Partition) -> Vec<u8> {
    map_table(MAP_ORDER, partition)
}

/// The key of a change.
pub(super) fn map_change(partition: Partition, position: u64) -> Bytes {
    [&map_order(partition)[..], &position.to_be_bytes()].concat().into()
}

/// The position in the key of a change.
pub(super) fn parse_map_change(row: &[u8]) -> Result<u64, StoreError> {
    let position = row.last_chunk().ok_or(StoreError::Damaged { what: "map change" })?;
    Ok(u64::from_be_bytes(*position))
}

/// The prefix of a partition's removed keys.
pub(super) fn map_tombstones(partition: Partition) -> Vec<u8> {
    map_table(MAP_TOMBSTONES, partition)
}

/// The key of a removed key. These keys are in the order of the removals' times, in milliseconds since 1970.
pub(super) fn map_tombstone(partition: Partition, removed_ms: u64, position: u64) -> Bytes {
    [&map_tombstones(partition)[..], &removed_ms.to_be_bytes(), &position.to_be_bytes()].concat().into()
}

/// The key of a partition's numbers.
pub(super) fn map_numbers(partition: Partition) -> Bytes {
    map_table(MAP_NUMBERS, partition).into()
}

/// The prefix of all partitions' numbers.
pub(super) fn all_map_numbers() -> &'static [u8] {
    &[MAPS, MAP_NUMBERS]
}

/// The partition in the key of its numbers.
pub(super) fn parse_map_numbers(row: &[u8]) -> Result<Partition, StoreError> {
    let number = row.get(2..).and_then(|number| number.try_into().ok()).map(u32::from_be_bytes);
    number.and_then(Partition::of_number).ok_or(StoreError::Damaged { what: "map partition" })
}

fn map_table(table: u8, partition: Partition) -> Vec<u8> {
    [&[MAPS, table][..], &partition.number().to_be_bytes()].concat()
}

/// The same whole key with another id.
pub(super) fn with_id(key: &[u8], id: RowId) -> RowKey {
    RowKey::of([table(key), &id.0, key.get(PREFIX_BYTES..).unwrap_or_default()].concat())
}

/// Whether a row is a cell or a floor.
pub(super) fn is_cell(row: &[u8]) -> bool {
    row.first() == Some(&CELLS)
}

/// The beginning of the keys with an id.
pub(super) fn table_of(table: u8, id: RowId) -> [u8; PREFIX_BYTES] {
    let mut key = [table; PREFIX_BYTES];
    key[1..].copy_from_slice(&id.0);
    key
}

/// A key that consists of parts. Every request makes keys, so this allocates exactly the bytes that a key needs.
#[inline(always)]
fn parts(table: u8, parts: &[&[u8]]) -> Vec<u8> {
    // Few parts have escaped bytes, so these are not counted first.
    let mut key = Vec::with_capacity(1 + parts.iter().map(|part| part.len() + PART_END_BYTES).sum::<usize>());
    key.push(table);
    for part in parts {
        put_part(&mut key, part);
    }
    key.shrink_to_fit();
    key
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::domain::cell::{Element, FieldKind, FieldName};
    use crate::domain::index::Integer;
    use crate::store::encoding::place::kind_of;

    fn bytes() -> impl Strategy<Value = Bytes> {
        prop_oneof![
            proptest::collection::vec(prop_oneof![Just(0_u8), Just(1), Just(0xff), any::<u8>()], 0..6),
            proptest::collection::vec(any::<u8>(), 9_000..9_050),
        ]
        .prop_map(Bytes::from)
    }

    fn kind() -> impl Strategy<Value = FieldKind> {
        (1_u8..=5).prop_map(|byte| kind_of(byte).unwrap())
    }

    fn cell_key() -> impl Strategy<Value = CellKey> {
        let fields =
            proptest::collection::vec((bytes(), kind()).prop_map(|(name, kind)| FieldName { name, kind }), 0..3);
        let element = prop_oneof![
            Just(Element::Presence),
            Just(Element::Counter),
            Just(Element::Register),
            Just(Element::Flag),
            Just(Element::Hll),
            bytes().prop_map(Element::Member),
        ];
        (fields, element).prop_map(|(fields, element)| CellKey { path: Path::from(fields), element })
    }

    fn term(kind: TermKind) -> BoxedStrategy<Term> {
        match kind {
            TermKind::Binary => bytes().prop_map(Term::Binary).boxed(),
            TermKind::Integer => "-?[0-9]{1,3}|-?[0-9]{1,80}"
                .prop_map(|text| Term::Integer(Integer::parse(&Bytes::from(text)).unwrap()))
                .boxed(),
        }
    }

    const ID: RowId = RowId([7; 16]);

    proptest! {
        #[test]
        fn cell_keys_come_back_and_sort_as_cells_do(a in cell_key(), b in cell_key()) {
            let (row_a, row_b) = (cell(ID, &a, ActorId(1)), cell(ID, &b, ActorId(1)));
            for (key, row) in [(&a, &row_a), (&b, &row_b)] {
                let whole = row.whole.as_ref().unwrap_or(&row.row);
                prop_assert_eq!(parse_cell(whole).unwrap(), CellRow::Cell(key.clone(), ActorId(1)));
                prop_assert!(row.row.len() <= KEY_BYTES_MAX + 32);
                prop_assert!(row.row.starts_with(scan_prefix(&subtree(ID, &key.path))));
            }
            if row_a.whole.is_none() && row_b.whole.is_none() {
                prop_assert_eq!(a.cmp(&b), row_a.row.cmp(&row_b.row));
            }
            prop_assert_eq!(a == b, row_a.row == row_b.row);
        }

        #[test]
        fn names_come_back_and_sort_as_names_do(a in (bytes(), bytes(), bytes()), b in (bytes(), bytes(), bytes())) {
            let object = |(bucket_type, bucket, key): (Bytes, Bytes, Bytes)| {
                ObjectName { bucket: BucketName { bucket_type, bucket }, key }
            };
            let (a, b) = (object(a), object(b));
            let (row_a, row_b) = (name(&a), name(&b));
            prop_assert_eq!(parse_name(row_a.whole.as_ref().unwrap_or(&row_a.row)).unwrap(), a.clone());
            if row_a.whole.is_none() && row_b.whole.is_none() {
                prop_assert_eq!(a.cmp(&b), row_a.row.cmp(&row_b.row));
            }
            prop_assert_eq!(a == b, row_a.row == row_b.row);
        }

        #[test]
        fn postings_come_back_and_sort_as_terms_and_keys_do(
            (a, b) in prop_oneof![
                (term(TermKind::Integer), term(TermKind::Integer)),
                (term(TermKind::Binary), term(TermKind::Binary)),
            ],
            (key_a, key_b) in (bytes(), bytes()),
        ) {
            let bucket = BucketName::new(None, Bytes::from_static(b"b\0"));
            let index = b"x\0_bin";
            let row = |term: &Term, key: &Bytes| {
                posting(&ObjectName { bucket: bucket.clone(), key: key.clone() }, index, term)
            };
            let (row_a, row_b) = (row(&a, &key_a), row(&b, &key_b));
            let prefix = self::index(&bucket, index);
            for (row, term, key) in [(&row_a, &a, &key_a), (&row_b, &b, &key_b)] {
                let whole = row.whole.as_ref().unwrap_or(&row.row);
                let kind = if matches!(term, Term::Integer(_)) { TermKind::Integer } else { TermKind::Binary };
                let found = parse_posting(whole.strip_prefix(&prefix[..]).unwrap(), kind).unwrap();
                prop_assert_eq!(found, Posting { term: Some(term.clone()), key: key.clone() });
                prop_assert!(row.row.starts_with(scan_prefix(&index_term(&bucket, index, term))));
                prop_assert_eq!(is_cut(&row.row), row.whole.is_some());
            }
            let (whole_a, whole_b) = (row_a.whole.as_ref().unwrap_or(&row_a.row), row_b.whole.as_ref().unwrap_or(&row_b.row));
            prop_assert_eq!((&a, &key_a).cmp(&(&b, &key_b)), whole_a.cmp(whole_b));
            prop_assert_eq!((&a, &key_a) == (&b, &key_b), row_a.row == row_b.row);
        }

        #[test]
        fn strange_keys_are_damage_and_no_panic(key in proptest::collection::vec(any::<u8>(), 0..60)) {
            let _ = parse_cell(&key);
            let _ = parse_name(&key);
            let _ = record_name(&Bytes::copy_from_slice(&key));
            let _ = parse_queue(&key);
            let _ = parse_posting(&key, TermKind::Integer);
            let _ = parse_posting(&key, TermKind::Binary);
            let _ = parse_name_in_bucket(&key);
        }
    }

    #[test]
    fn cut_short_keys_are_damage() {
        let path = Path::root().child(FieldName { name: Bytes::from_static(b"a\0b"), kind: FieldKind::Map });
        let key = CellKey { path: path.clone(), element: Element::Member(Bytes::from_static(b"m\0")) };
        let object = ObjectName { bucket: BucketName::new(None, Bytes::new()), key: Bytes::from_static(b"k") };
        let (cell, floor, name) = (cell(ID, &key, ActorId(1)).row, floor(ID, &path, ActorId(1)).row, name(&object).row);
        for key in [&cell, &floor] {
            assert!((0..key.len()).all(|end| parse_cell(&key[..end]).is_err()));
        }
        assert!((0..name.len()).all(|end| parse_name(&name[..end]).is_err()));
        assert_eq!(record_name(&Bytes::new()), Err(StoreError::Damaged { what: "record key" }));
        assert_eq!(record_name(&record(b"r").row), Ok(Bytes::from_static(b"r")));
    }

    proptest! {
        #[test]
        fn map_keys_come_back_and_sort_as_they_do(a in map_key(), b in map_key()) {
            let partition = Partition::of_number(3).unwrap();
            let whole = |key: &MapKey| {
                let row = map_entry(partition, key);
                row.whole.unwrap_or(row.row)
            };
            prop_assert_eq!(parse_map_entry(&whole(&a)).unwrap(), a.clone());
            prop_assert_eq!(whole(&a).cmp(&whole(&b)), a.cmp(&b));
            prop_assert!(whole(&a).starts_with(&map_entries(partition)));
            let cut = whole(&a);
            prop_assert!((0..cut.len().min(64)).all(|end| parse_map_entry(&cut[..end]).is_err()));
        }
    }

    fn map_key() -> impl Strategy<Value = MapKey> {
        (bytes(), bytes(), bytes(), bytes(), bytes()).prop_map(|(a, b, c, d, key)| MapKey {
            map: MapName { protocol_namespace: a, protocol_name: b, primitive_namespace: c, primitive_name: d },
            key,
        })
    }

    #[test]
    fn numbers_in_map_rows_come_back() {
        let partition = Partition::of_number(0x0102_0304).unwrap();
        assert_eq!(parse_map_change(&map_change(partition, 7)).unwrap(), 7);
        assert_eq!(parse_map_numbers(&map_numbers(partition)).unwrap(), partition);
        assert!(parse_map_numbers(&map_numbers(partition)[..5]).is_err());
        assert!(parse_map_numbers(&[b'p', b'm', 0, 0, 0, 0]).is_err());
        assert!(map_tombstone(partition, 5, 9) < map_tombstone(partition, 6, 1));
    }

    #[test]
    fn queue_keys_come_back() {
        let path = Path::root().child(FieldName { name: Bytes::from_static(b"a\0b"), kind: FieldKind::Map });
        for path in [Path::root(), path] {
            assert_eq!(parse_queue(&queue(ID, &path).row).unwrap(), (ID, path));
        }
    }
}
