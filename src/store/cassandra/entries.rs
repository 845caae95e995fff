//! Secondary indexes. An index entry is a row, and is in another partition than its object.
//!
//! The entries of a new value are written before the value, and the entries of replaced values are removed after it. So
//! a query finds every value that exists. After a failure, there may be an entry without a value, but never a value
//! without its entries.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::database::{Change, Mutation, Part, Partition, Row, RowKey, Slice, Table};
use super::long_names::{NAME_BYTES_KEPT, beginning, cut, cut_name, end, partition_of, place, shard_of};
use super::milestones;
use super::names::share_of;
use super::reads::Reader;
use super::requests::{Directed, Effort, Merged, Stream};
use super::rows::StoredSibling;
use crate::domain::cell::{Element, Payload};
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::floor::FloorTarget;
use crate::domain::index::{IndexEntry, IndexRange, Order, Posting, Term, TermKind};
use crate::domain::key::{BucketName, ObjectName};
use crate::store::encoding::parts::{put_term, take_term};
use crate::support::receipt::StoreError;
use crate::support::sorting::{CollectTree, DynSort};

/// Index entries with the actor and the time of their values.
pub(super) type Dated = BTreeMap<(IndexEntry, ActorId), Time>;

/// The changes of the indexes by one write.
#[derive(Debug, Default)]
pub(super) struct EntryChanges {
    /// The entries of the new values.
    pub(super) added: Vec<Mutation>,
    /// The removal of the entries of replaced values.
    pub(super) removed: Vec<Mutation>,
    /// The entries of both. If the write fails, either may be left without a value.
    pub(super) touched: Dated,
}

/// The changes of the indexes for a delta. `siblings` are the current values of the object.
pub(super) fn entry_changes(name: &ObjectName, shards: u16, delta: &Delta, siblings: &[StoredSibling]) -> EntryChanges {
    let ends = |dot: Dot| {
        delta.floors.iter().any(|floor| match &floor.target {
            FloorTarget::Siblings => floor.context.covers(dot),
            FloorTarget::Element(key) => key.element == Element::Sibling(dot.time) && floor.context.covers(dot),
            FloorTarget::Subtree(_) => false,
        })
    };
    // An entry stays if another value of the same actor has it too.
    let (mut removed, mut kept) = (Dated::new(), BTreeSet::new());
    for sibling in siblings {
        let entries = sibling.content.index_entries();
        if ends(sibling.dot) {
            add(&mut removed, entries, sibling.dot);
        } else {
            kept.extend(entries.map(|entry| (entry, sibling.dot.actor)));
        }
    }
    let added = entries_of(delta);
    removed.retain(|entry, time| !kept.contains(entry) && added.get(entry) <= Some(time));
    EntryChanges {
        touched: removed.clone().into_iter().chain(added.clone()).collect_tree(),
        added: puts(name, shards, added),
        removed: deletions(name, shards, removed),
    }
}

pub(super) fn puts(name: &ObjectName, shards: u16, entries: Dated) -> Vec<Mutation> {
    mutations(name, shards, entries, |row, whole, time| Change::Put { row, columns: [Some(whole), None], time })
}

pub(super) fn deletions(name: &ObjectName, shards: u16, entries: Dated) -> Vec<Mutation> {
    mutations(name, shards, entries, |row, _, time| milestones::delete_row(row, time))
}

/// The entries of the values that a delta puts.
fn entries_of(delta: &Delta) -> Dated {
    let mut entries = Dated::new();
    for cell in &delta.puts {
        if let Payload::Content(content) = &cell.payload {
            add(&mut entries, content.index_entries(), cell.dot);
        }
    }
    entries
}

/// The entries of the current values of an object.
pub(super) fn of_siblings(name: &ObjectName, shards: u16, siblings: &[StoredSibling]) -> Vec<Mutation> {
    puts(name, shards, living(siblings))
}

/// The same entries with a later time, which also restores those that were deleted.
pub(super) fn renewed(name: &ObjectName, shards: u16, siblings: &[StoredSibling], time: Time) -> Vec<Mutation> {
    mutations(name, shards, living(siblings), |row, whole, _| Change::Put { row, columns: [Some(whole), None], time })
}

fn living(siblings: &[StoredSibling]) -> Dated {
    let mut entries = Dated::new();
    siblings.iter().for_each(|sibling| add(&mut entries, sibling.content.index_entries(), sibling.dot));
    entries
}

/// Whether a failed write has renewed an entry of an earlier value.
pub(super) fn outlast(touched: &Dated, siblings: &[StoredSibling]) -> bool {
    living(siblings).iter().any(|(entry, of_value)| touched.get(entry).is_some_and(|time| time > of_value))
}

/// The removal of the entries that a failed write has touched. Entries stay if a value of the same actor has them.
pub(super) fn undone(
    name: &ObjectName,
    shards: u16,
    mut added: Dated,
    siblings: &[StoredSibling],
    spares_living: bool,
) -> Vec<Mutation> {
    if spares_living {
        for sibling in siblings {
            for entry in sibling.content.index_entries() {
                added.remove(&(entry, sibling.dot.actor));
            }
        }
    }
    deletions(name, shards, added)
}

fn add(dated: &mut Dated, entries: impl Iterator<Item = IndexEntry>, dot: Dot) {
    for entry in entries {
        let time = dated.entry((entry, dot.actor)).or_default();
        *time = dot.time.max(*time);
    }
}

/// Groups changes of entries by partition.
fn mutations(
    name: &ObjectName,
    shards: u16,
    entries: Dated,
    change: impl Fn(RowKey, Bytes, Time) -> Change,
) -> Vec<Mutation> {
    let mut changes: BTreeMap<Bytes, Vec<Change>> = BTreeMap::new();
    for ((IndexEntry { index, term }, actor), time) in entries {
        let (row, whole) = row_of(&term, &name.key, actor);
        changes.entry(index).or_default().push(change(row, whole, time));
    }
    let shard = LazyCell::new(|| shard_of(&name.key, shards));
    let mutation = |(index, changes)| Mutation { partition: partition(&name.bucket, &index, *shard), changes };
    changes.into_iter().map(mutation).collect()
}

fn partition(bucket: &BucketName, index: &Bytes, shard: u16) -> Partition {
    partition_of(Table::Terms, bucket, vec![cut_name(index).0, Part::Number(shard.into())])
}

/// The partition that has an object's entries in an index.
pub(super) fn partition_of_key(name: &ObjectName, index: &Bytes, shards: u16) -> Partition {
    partition(&name.bucket, index, shard_of(&name.key, shards))
}

/// The rows of all actors for an entry with a binary term.
pub(super) fn rows_of_entry(term: &Bytes, key: &Bytes) -> Slice {
    Slice::of([term, key].map(|name| Part::Blob(cut(name, NAME_BYTES_KEPT))).into())
}

/// Encodes a term so that the bytes have the order of the terms.
fn spelled(term: &Term) -> Bytes {
    match term {
        Term::Binary(value) => value.clone(),
        Term::Integer(_) => {
            let mut spelled = Vec::new();
            put_term(&mut spelled, term);
            spelled.into()
        }
    }
}

/// The row of an entry. If the term or the key had to be shortened, the value has both as a whole.
fn row_of(term: &Term, key: &Bytes, actor: ActorId) -> (RowKey, Bytes) {
    let term = spelled(term);
    let mut whole = BytesMut::new();
    if term.len() > NAME_BYTES_KEPT || key.len() > NAME_BYTES_KEPT {
        whole.put_u32(u32::try_from(term.len()).unwrap_or(u32::MAX));
        whole.put_slice(&term);
        whole.put_slice(key);
    }
    let names = [&term, key].map(|name| Part::Blob(cut(name, NAME_BYTES_KEPT)));
    let row = names.into_iter().chain([Part::Number(actor.0.cast_signed())]).collect();
    (row, whole.freeze())
}

/// The term of an entry as its row has it, and the key of its object. Both are whole.
fn term_and_key(row: &Row) -> Option<(Bytes, Bytes)> {
    let [Part::Blob(term), Part::Blob(key), _] = &row.key[..] else { return None };
    let mut whole = row.columns[0].as_ref()?.value.clone();
    if whole.is_empty() {
        return Some((term.clone(), key.clone()));
    }
    let length = usize::try_from(whole.try_get_u32().ok()?).ok()?;
    (length <= whole.len()).then(|| (whole.split_to(length), whole))
}

const DAMAGED: StoreError = StoreError::Damaged { what: "index entry" };

/// The key of the object of an entry.
pub(super) fn key_of(row: &Row) -> Result<Bytes, StoreError> {
    term_and_key(row).map(|(_, key)| key).ok_or(DAMAGED)
}

pub(super) fn term_of(row: &Row) -> Result<Bytes, StoreError> {
    term_and_key(row).map(|(term, _)| term).ok_or(DAMAGED)
}

/// The time of the last of the current values of an object that has this entry.
pub(super) fn value_time(index: &Bytes, row: &Row, siblings: &[StoredSibling]) -> Result<Option<Time>, StoreError> {
    let (term, _) = term_and_key(row).ok_or(DAMAGED)?;
    let is_same = |entry: IndexEntry| entry.index == *index && spelled(&entry.term) == term;
    let actor = row.key.last();
    let is_of_actor = |sibling: &&StoredSibling| actor == Some(&Part::Number(sibling.dot.actor.0.cast_signed()));
    let values = siblings.iter().filter(is_of_actor).filter(|sibling| sibling.content.index_entries().any(is_same));
    Ok(values.map(|sibling| sibling.dot.time).max())
}

fn posting(row: &Row, kind: TermKind) -> Result<Posting, StoreError> {
    let read = || {
        let (term, key) = term_and_key(row)?;
        let term = match kind {
            TermKind::Binary => Term::Binary(term),
            TermKind::Integer => take_term(&term, kind).filter(|(_, rest)| rest.is_empty())?.0,
        };
        Some(Posting { term: Some(term), key })
    };
    read().ok_or(DAMAGED)
}

/// The place of a row among the others. Shortened names with the same beginning share a place.
fn place_of(row: &Row) -> ((Bytes, bool), (Bytes, bool)) {
    let part = |part: &Part| if let Part::Blob(name) = part { place(name) } else { (Bytes::new(), false) };
    let term = part(&row.key[0]);
    let key = if term.1 { (Bytes::new(), false) } else { part(&row.key[1]) };
    (term, key)
}

/// Returns up to `limit` postings of a range of terms after `after`, in order.
pub(super) async fn postings(
    reader: &Arc<Reader>,
    shards: u16,
    bucket: &BucketName,
    (range, order): (&IndexRange, Order),
    after: Option<&Posting>,
    limit: usize,
    effort: Effort,
) -> Result<Vec<Posting>, StoreError> {
    let (IndexRange::Terms { index, from, to }, Some(kind)) = (range, range.term_kind()) else { return Ok(Vec::new()) };
    let mut postings = Vec::new();
    for slice in slices([spelled(from), spelled(to)], order, after) {
        let stream = |shard| {
            Stream::new(partition(bucket, index, shard), slice.clone(), share_of(limit, shards)).in_order(order)
        };
        let streams = (0..shards).map(stream).collect();
        let mut rows = match order {
            Order::Ascending => Merged::new(streams, |row| Directed::Ascending(place_of(row))),
            Order::Descending => Merged::new(streams, |row| Directed::Descending(Reverse(place_of(row)))),
        };
        while postings.len() < limit {
            let rows = rows.next(&reader.requests, effort).await?;
            if rows.is_empty() {
                break;
            }
            let mut found = rows.iter().map(|row| posting(row, kind)).collect::<Result<Vec<_>, _>>()?;
            found.retain(|found| range.contains(found) && order.follows(found, after));
            found.dyn_sort_by(|a, b| order.compare(a, b));
            found.dedup();
            postings.extend(found);
        }
    }
    postings.truncate(limit);
    Ok(postings)
}

/// The rows of a range after the last posting: first the remaining keys of its term, and then the following terms.
fn slices([from, to]: [Bytes; 2], order: Order, after: Option<&Posting>) -> Vec<Slice> {
    let lowest = |name: &Bytes| Bound::Included(Part::Blob(beginning(name)));
    let highest = |name: &Bytes| Bound::Included(Part::Blob(end(name)));
    let all = Slice { prefix: Vec::new(), from: lowest(&from), to: highest(&to) };
    // A shortened name shares its place with others, so that place is read again.
    let starting_at = |slice: Slice, name: &Bytes| match order {
        Order::Ascending => Slice { from: lowest(name), ..slice },
        Order::Descending => Slice { to: highest(name), ..slice },
    };
    let (first, last) = if order == Order::Ascending { (&from, &to) } else { (&to, &from) };
    match after.and_then(|after| Some((spelled(after.term.as_ref()?), &after.key))) {
        Some((term, _)) if order.compare(&term, last).is_gt() => Vec::new(),
        Some((term, key)) if order.compare(&term, first).is_ge() => {
            if term.len() > NAME_BYTES_KEPT {
                return vec![starting_at(all, &term)];
            }
            let same = starting_at(Slice::of(vec![Part::Blob(term.clone())]), key);
            let beyond = Bound::Excluded(Part::Blob(term));
            vec![
                same,
                if order == Order::Ascending { Slice { from: beyond, ..all } } else { Slice { to: beyond, ..all } },
            ]
        }
        _ => vec![all],
    }
}
