//! Reads the rows of memtables in order. Each ordered list and each bulk has a cursor, which is placed once and then only
//! steps on.

use std::cmp::Reverse;
use std::convert::Infallible;
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use super::counts::note_visit;
use super::memtable::{Entry, Linked, Memtable, SequenceNumber};
use super::view::{Borrowed, is_before};
use crate::support::receipt::watermark::LogPosition;

/// Values up to this size are copied out of their rows, in bytes. To share one for the first time would allocate.
const COPIED_BYTES_MAX: usize = 48;

/// The rows of several lists and bulks as of one sequence number, each in its newest version.
pub(super) struct Cursors<'a> {
    /// The cursors that are at a row, by its key. Of several at the same key, the newest comes first.
    cursors: Vec<Cursor<'a>>,
    end: Bound<&'a [u8]>,
    sequence: SequenceNumber,
}

/// A place in a list or in a bulk, and the version of the row there.
pub(super) struct Cursor<'a> {
    place: Place<'a>,
    pub(super) sequence: SequenceNumber,
    /// The position of the write with which the version becomes durable.
    pub(super) position: LogPosition,
    value: Value,
    copied: [u8; COPIED_BYTES_MAX],
}

enum Place<'a> {
    List(Entry<'a>),
    Bulk { linked: Linked, at: usize, key: Vec<u8> },
}

enum Value {
    Deleted,
    /// The value is in the cursor, with this size.
    Copied(usize),
    Shared(Bytes),
}

impl<'a> Cursors<'a> {
    pub(super) fn new(end: Bound<&'a [u8]>, sequence: SequenceNumber) -> Self {
        Self { cursors: Vec::new(), end, sequence }
    }

    /// Adds the rows of a memtable from `start` on.
    pub(super) fn add(&mut self, memtable: &'a Memtable, start: Bound<&[u8]>) {
        if let Some(first) = memtable.first_listed(start, self.end) {
            self.add_cursor(Place::List(first));
        }
        let ControlFlow::Continue(()) = memtable.visit_bulks::<Infallible>(self.sequence, |linked| {
            if !linked.bulk.is_apart(start, self.end) {
                self.add_cursor(Place::Bulk {
                    linked: linked.clone(),
                    at: linked.bulk.position(start),
                    key: Vec::new(),
                });
            }
            ControlFlow::Continue(())
        });
    }

    fn add_cursor(&mut self, place: Place<'a>) {
        let mut cursor =
            Cursor { place, sequence: self.sequence, position: LogPosition(0), value: Value::Deleted, copied: [0; _] };
        if cursor.read(self.end, self.sequence) {
            self.cursors.insert(0, cursor);
            self.sort_in(0);
        }
    }

    /// The next row.
    pub(super) fn first(&self) -> Option<&Cursor<'a>> {
        self.cursors.first()
    }

    /// Steps over the next row, in all its versions.
    pub(super) fn advance(&mut self) {
        let older = self.cursors[1..].iter().take_while(|older| *older.key() == *self.cursors[0].key()).count();
        // From the oldest on, cursors that meet at the next key too are already in order.
        (0..=older).rev().for_each(|at| self.step(at));
    }

    fn step(&mut self, at: usize) {
        note_visit();
        let cursor = &mut self.cursors[at];
        if cursor.step() && cursor.read(self.end, self.sequence) {
            self.sort_in(at);
        } else {
            self.cursors.remove(at);
        }
    }

    /// Moves a cursor behind those that come before it.
    #[inline(always)]
    fn sort_in(&mut self, mut at: usize) {
        while matches!(&self.cursors[at..], [moved, next, ..] if next.rank() < moved.rank()) {
            self.cursors.swap(at, at + 1);
            at += 1;
        }
    }
}

impl Cursor<'_> {
    pub(super) fn key(&self) -> Borrowed<'_> {
        match &self.place {
            Place::List(entry) => entry.key().into(),
            Place::Bulk { key, .. } => key[..].into(),
        }
    }

    /// The value, unless the row is deleted.
    pub(super) fn value(&self) -> Option<Borrowed<'_>> {
        match &self.value {
            Value::Deleted => None,
            Value::Copied(size_bytes) => Some(self.copied[..*size_bytes].into()),
            Value::Shared(value) => Some(value.into()),
        }
    }

    fn rank(&self) -> (&[u8], Reverse<SequenceNumber>) {
        (self.key().bytes(), Reverse(self.sequence))
    }

    /// Goes to the next place. Returns false if there is none.
    fn step(&mut self) -> bool {
        match &mut self.place {
            Place::List(entry) => entry.move_next(),
            Place::Bulk { at, .. } => {
                *at += 1;
                true
            }
        }
    }

    /// Reads the first row from this place on that exists as of `sequence`. Returns false if none is before `end`.
    fn read(&mut self, end: Bound<&[u8]>, sequence: SequenceNumber) -> bool {
        match &mut self.place {
            Place::List(entry) => {
                while is_before(entry.key(), end) {
                    let found = entry.value().read(sequence, |version| {
                        (self.sequence, self.position) = (version.sequence, version.position);
                        self.value = match &version.value {
                            None => Value::Deleted,
                            Some(value) if value.len() <= COPIED_BYTES_MAX => {
                                self.copied[..value.len()].copy_from_slice(value);
                                Value::Copied(value.len())
                            }
                            Some(value) => Value::Shared(value.clone()),
                        };
                    });
                    if found.is_some() || !entry.move_next() {
                        return found.is_some();
                    }
                }
                false
            }
            Place::Bulk { linked, at, key } => {
                let Some([shared, own]) = linked.bulk.key_parts(*at) else { return false };
                shared.clone_into(key);
                key.extend_from_slice(own);
                (self.sequence, self.position) = (linked.sequence, linked.position);
                self.value = linked.bulk.value(*at).map_or(Value::Deleted, Value::Shared);
                is_before(key, end)
            }
        }
    }
}
