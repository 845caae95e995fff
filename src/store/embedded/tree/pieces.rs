//! Stores large values in pieces, so that no block of a table is large.
//!
//! A look-up reads a whole block, and a compaction holds one of each run. So a flush puts a short *head* in the place of
//! a large value, and its pieces in rows of their own behind all others. Nothing above the tables sees either.
//!
//! The key of a piece is written once, and never deleted. A compaction drops the pieces to which the last version of
//! their owner's row does not refer. Their keys begin with a hash of the owner's key, so a new value and the one that it
//! replaces meet in a compaction, as two versions of a row do.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::iter;
use std::ops::Bound;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use lsm_tree::compaction::filter::{ItemAccessor, Verdict};
use lsm_tree::{AbstractTree, AnyTree, SeqNo};
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64;

use super::view::{Range, bound_key};
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;

/// The size of a piece, and of the largest value that stays whole, in bytes.
const PIECE_BYTES: usize = 64 * 1024;
/// The first byte of a head, and of the key of a piece. No other value or key begins with it.
pub(in crate::store::embedded) const MARK: u8 = 0xff;

/// The beginning of the keys of a value's pieces: the mark, the hash of the owner's key, and a random number.
type Id = [u8; 1 + 8 + 8];

type Row = (Bytes, Option<Bytes>);

/// What the tables have in the place of a large value: the id, and the size in eight bytes.
#[derive(Clone, Copy)]
pub(super) struct Head {
    id: Id,
    size_bytes: usize,
}

impl Head {
    #[inline]
    pub(super) fn of(row: &[u8]) -> Option<Self> {
        let (id, size): (&Id, _) = row.split_first_chunk().filter(|_| is_piece(row))?;
        Some(Self { id: *id, size_bytes: u64::from_be_bytes(size.try_into().ok()?).try_into().ok()? })
    }

    fn new(owner: &[u8], number: u64, size_bytes: usize) -> Self {
        let mut id = Id::default();
        let mut rest = &mut id[..];
        rest.put_u8(MARK);
        rest.put_u64(xxh3_64(owner));
        rest.put_u64(number);
        Self { id, size_bytes }
    }

    fn encode(self) -> Bytes {
        [&self.id[..], &(self.size_bytes as u64).to_be_bytes()].concat().into()
    }

    /// The keys of the pieces.
    pub(super) fn pieces(self) -> Range {
        Range::prefix(&self.id)
    }

    /// Joins the rows in that range. `None` if one is missing.
    pub(super) fn join(
        self,
        mut next: impl FnMut() -> Result<Option<(Bytes, Bytes)>, StoreError>,
    ) -> Result<Option<Bytes>, StoreError> {
        let mut value = Vec::new();
        while value.len() < self.size_bytes {
            let Some((_, piece)) = next()? else { return Ok(None) };
            let Some((_, part)) = split_piece(&piece) else { return Ok(None) };
            value.reserve_exact(self.size_bytes - value.len());
            value.extend_from_slice(part);
        }
        Ok((value.len() == self.size_bytes).then(|| value.into()))
    }
}

/// The size of the value that a row of the tables stands for, in bytes.
#[inline]
pub(super) fn value_bytes(row: &[u8]) -> usize {
    Head::of(row).map_or(row.len(), |head| head.size_bytes)
}

/// The prefix of the pieces of all versions of a row.
pub(super) fn owner_prefix(owner: &[u8]) -> Vec<u8> {
    [&[MARK][..], &xxh3_64(owner).to_be_bytes()].concat()
}

pub(super) fn is_piece(key: &[u8]) -> bool {
    key.first() == Some(&MARK)
}

/// The part of a range before all pieces. `None` if that is all of it.
pub(super) fn before_pieces(range: &Range) -> Option<Range> {
    let has_pieces = bound_key(&range.end).is_none_or(is_piece);
    has_pieces.then(|| Range { start: range.start.clone(), end: Bound::Excluded(vec![MARK]) })
}

/// The key of the owner, which comes first behind its length, and the part of the value.
fn split_piece(mut piece: &[u8]) -> Option<(&[u8], &[u8])> {
    let owner_bytes = piece.try_get_u32().ok()? as usize;
    piece.split_at_checked(owner_bytes)
}

fn pieces_of(head: Head, owner: Bytes, value: Bytes) -> impl Iterator<Item = (Bytes, Bytes)> {
    (0_u32..).zip((0..value.len()).step_by(PIECE_BYTES)).map(move |(number, at)| {
        let part = value.slice(at..value.len().min(at + PIECE_BYTES));
        // A key has little more than 8 KiB.
        let piece = [&(owner.len() as u32).to_be_bytes()[..], &owner, &part].concat();
        ([&head.id[..], &number.to_be_bytes()].concat().into(), piece.into())
    })
}

/// Whether a value is stored in pieces.
pub(super) fn is_large(value: &[u8]) -> bool {
    value.len() > PIECE_BYTES
}

/// The head and the pieces of a large value. No other value of its owner may have the same number.
pub(super) fn cut(owner: Bytes, value: Bytes, number: u64) -> (Bytes, impl Iterator<Item = (Bytes, Bytes)>) {
    let head = Head::new(&owner, number, value.len());
    (head.encode(), pieces_of(head, owner, value))
}

/// The rows of a flush as the tables get them, in order. Large values are not kept until their pieces are due,
/// because they may be far larger than the bulk that they come from. `read_again` must return the same value for a key.
pub(super) fn split(
    rows: impl Iterator<Item = Row>,
    read_again: impl Fn(&[u8]) -> Bytes + Copy,
) -> Result<impl Iterator<Item = Row>, StoreError> {
    let mut number =
        getrandom::u64().map_err(|error| StoreError::failed(format!("cannot generate random numbers: {error}")))?;
    let (mut rows, mut large, mut pieces) = (rows.fuse(), Vec::new(), None);
    Ok(iter::from_fn(move || match rows.next() {
        Some((key, Some(value))) if is_large(&value) => {
            number = number.wrapping_add(1);
            let head = Head::new(&key, number, value.len());
            large.push((head, key.clone()));
            Some((key, Some(head.encode())))
        }
        Some(row) => Some(row),
        None => {
            let pieces = pieces.get_or_insert_with(|| {
                large.dyn_sort_by_key(|(head, ..)| head.id);
                std::mem::take(&mut large).into_iter().flat_map(move |(head, owner)| {
                    let value = read_again(&owner);
                    pieces_of(head, owner, value)
                })
            });
            pieces.next().map(|(key, piece)| (key, Some(piece)))
        }
    }))
}

/// Lets compactions look up the owners of pieces. The crate needs this before it opens the tables.
#[derive(Clone, Default)]
pub(super) struct Owners(Arc<Mutex<Option<AnyTree>>>);

/// The tables and their compactions refer to each other until this is dropped.
pub(super) struct KnownOwners(Owners);

impl Owners {
    fn replace(&self, tables: Option<AnyTree>) {
        *self.0.lock() = tables;
    }

    pub(super) fn know(&self, tables: AnyTree) -> KnownOwners {
        self.replace(Some(tables));
        KnownOwners(self.clone())
    }

    pub(super) fn collector(&self) -> Collector {
        Collector { tables: self.0.lock().clone(), last: None }
    }
}

impl Drop for KnownOwners {
    fn drop(&mut self) {
        self.0.replace(None);
    }
}

/// Finds the pieces that a compaction can drop.
pub(super) struct Collector {
    tables: Option<AnyTree>,
    /// The id of the last piece, and whether its owner refers to it.
    last: Option<(Id, bool)>,
}

impl Collector {
    pub(super) fn verdict(&mut self, row: &ItemAccessor<'_>) -> lsm_tree::Result<Verdict> {
        let Some(id @ [MARK, ..]): Option<&Id> = row.key().first_chunk() else { return Ok(Verdict::Keep) };
        let is_live = match self.last {
            Some((last, is_live)) if last == *id => is_live,
            _ => self.is_live(id, &row.value()?),
        };
        self.last = Some((*id, is_live));
        Ok(if is_live { Verdict::Keep } else { Verdict::Destroy })
    }

    /// A head is flushed together with its pieces. So if the tables no longer have it, they never will again. Readers of
    /// an earlier moment hold their own tables.
    fn is_live(&self, id: &Id, piece: &[u8]) -> bool {
        let (Some(tables), Some((owner, _))) = (&self.tables, split_piece(piece)) else { return true };
        // An owner that cannot be read may come back with a sound file.
        tables
            .get(owner, SeqNo::MAX)
            .map_or(true, |row| row.and_then(|row| Head::of(&row)).is_some_and(|it| it.id == *id))
    }
}
