//! The entries of a cell tree. Each is a tag byte, a length and a body, so any entry can be skipped without decoding it.

use std::cmp::Ordering;

use bytes::Bytes;

use crate::domain::cell::{Cell, CounterShare, Element, FieldKind, FieldName, Payload, RegisterValue};
use crate::domain::dot::{ActorId, Dot, Time};
use crate::store::encoding::payload::{decode_payload, encode_payload};
use crate::store::encoding::place::{kind_byte, kind_of};
use crate::store::encoding::varint::{put_string, put_varint, take_string, take_varint, time_at, time_offset};
use crate::support::slices::share;

// The low three bits of a tag are the entry's type. The types are in the order of `CellKey`.
pub(super) const PRESENCE: u8 = 0;
pub(super) const COUNTER: u8 = 1;
const REGISTER: u8 = 2;
pub(super) const FLAG: u8 = 3;
const HLL: u8 = 4;
pub(super) const MEMBER: u8 = 5;
pub(super) const FIELD: u8 = 6;
/// The cell also stands for the presence of its field, with the same dot. It is then the field's only entry.
pub(super) const WITH_PRESENCE: u8 = 0x08;
/// The next three bits are the kind of a field, or the size of a cell's time.
const DETAIL_SHIFT: u8 = 4;
/// The body begins with the index of the cell's actor. Otherwise that index is zero.
const HAS_ACTOR: u8 = 0x80;

const LONG_STRIDE_ENTRIES: usize = 16;
const SHORT_STRIDE_ENTRIES: usize = 4;
/// A shorter list is searched entry by entry. The unit tests use strides in small trees too.
const STRIDE_BYTES_MIN: usize = if cfg!(test) { 0 } else { 512 };

/// The actors of an object as its header lists them. A tree ignores their times.
pub(crate) type Actors = [(ActorId, Option<Time>)];

/// The values to which the dots in a tree refer.
#[derive(Clone, Copy)]
pub(super) struct Dots<'a> {
    pub(super) actors: &'a Actors,
    pub(super) base: Time,
}

#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) tag: u8,
    pub(super) body: &'a [u8],
}

/// The body of a cell's entry.
#[derive(Clone, Copy)]
pub(super) struct CellBody<'a> {
    actor_index: usize,
    time_offset: &'a [u8],
    /// The member or the payload.
    pub(super) content: &'a [u8],
}

/// The type and the member by which an element is sorted. No entry has the type of a sibling.
#[inline(always)]
pub(super) fn sort_key(element: &Element) -> (u8, &[u8]) {
    match element {
        Element::Presence => (PRESENCE, &[]),
        Element::Counter => (COUNTER, &[]),
        Element::Register => (REGISTER, &[]),
        Element::Flag => (FLAG, &[]),
        Element::Hll => (HLL, &[]),
        Element::Member(member) => (MEMBER, member),
        Element::Sibling(_) => (FIELD + 1, &[]),
    }
}

/// Most names differ in their first byte, and need no call of `memcmp`.
#[inline(always)]
pub(super) fn compare_names(a: &[u8], b: &[u8]) -> Ordering {
    match (a, b) {
        ([a, ..], [b, ..]) if a != b => a.cmp(b),
        _ => a.cmp(b),
    }
}

/// Advances past the entries that sort before some key. Returns the next entry if it has that key, with the bytes after it.
// In a debug build, inlining would enlarge the frames of a recursive merge until the stack overflows.
#[cfg_attr(not(debug_assertions), inline(always))]
pub(super) fn seek<'a>(
    entries: &mut &'a [u8],
    compare: impl Fn(Entry<'a>) -> Option<Ordering> + Copy,
) -> Option<Option<(Entry<'a>, &'a [u8])>> {
    // Skipping an entry costs much less than comparing it.
    if entries.len() > STRIDE_BYTES_MIN {
        skip_strides::<LONG_STRIDE_ENTRIES>(entries, compare)?;
        skip_strides::<SHORT_STRIDE_ENTRIES>(entries, compare)?;
    }
    while !entries.is_empty() {
        let mut after = *entries;
        let entry = Entry::take(&mut after)?;
        match compare(entry)? {
            Ordering::Less => *entries = after,
            Ordering::Equal => return Some(Some((entry, after))),
            Ordering::Greater => break,
        }
    }
    Some(None)
}

/// Advances up to `N` entries at a time, while the last of them sorts before the key.
#[inline(always)]
fn skip_strides<'a, const N: usize>(
    entries: &mut &'a [u8],
    compare: impl Fn(Entry<'a>) -> Option<Ordering>,
) -> Option<()> {
    while let Some((last, after)) = stride::<N>(entries)
        && compare(last)?.is_lt()
    {
        *entries = after;
    }
    Some(())
}

/// The last entry of a stride, and the bytes after it. A stride ends after `N` entries, or at an entry whose length takes
/// several bytes. `None` if the list ends first.
#[inline(always)]
fn stride<const N: usize>(entries: &[u8]) -> Option<(Entry<'_>, &[u8])> {
    let mut length_at = 1;
    for _ in 1..N {
        let Some(&length @ ..0x80) = entries.get(length_at) else { break };
        length_at += 2 + usize::from(length);
    }
    let mut rest = entries.get(length_at - 1..)?;
    Some((Entry::take(&mut rest)?, rest))
}

impl<'a> Entry<'a> {
    #[inline(always)]
    pub(super) fn take(entries: &mut &'a [u8]) -> Option<Self> {
        Some(Self { tag: *entries.split_off_first()?, body: take_string(entries)? })
    }

    #[inline(always)]
    pub(super) fn entry_type(self) -> u8 {
        self.tag & 7
    }

    #[inline(always)]
    fn detail(self) -> u8 {
        self.tag >> DETAIL_SHIFT & 7
    }

    #[inline(always)]
    pub(super) fn has_presence(self) -> bool {
        self.entry_type() == PRESENCE || self.tag & WITH_PRESENCE != 0
    }

    /// The presence cell that has the same dot as this cell.
    pub(super) fn presence(self) -> Option<Self> {
        let body = self.body.get(..self.body.len() - self.cell()?.content.len())?;
        Some(Self { tag: self.tag >> DETAIL_SHIFT << DETAIL_SHIFT, body })
    }

    /// The name, the kind and the entries of a field.
    #[inline(always)]
    pub(super) fn field(mut self) -> Option<(&'a [u8], FieldKind, &'a [u8])> {
        Some((take_string(&mut self.body)?, kind_of(self.detail())?, self.body))
    }

    #[inline(always)]
    pub(super) fn cell(mut self) -> Option<CellBody<'a>> {
        let actor_index = if self.tag & HAS_ACTOR == 0 { 0 } else { take_varint(&mut self.body)? };
        let (time_offset, content) = self.body.split_at_checked(time_bytes(self.detail()))?;
        Some(CellBody { actor_index, time_offset, content })
    }

    #[inline(always)]
    pub(super) fn compare_with_field(self, field: &FieldName) -> Option<Ordering> {
        Some(self.compare_with_name(&field.name)?.then_with(|| self.detail().cmp(&kind_byte(field.kind))))
    }

    #[inline(always)]
    pub(super) fn compare_with_name(mut self, name: &[u8]) -> Option<Ordering> {
        if self.entry_type() != FIELD {
            return Some(Ordering::Less);
        }
        Some(compare_names(take_string(&mut self.body)?, name))
    }

    #[inline(always)]
    pub(super) fn compare_with_element(self, (entry_type, member): (u8, &[u8])) -> Option<Ordering> {
        Some(match (self.entry_type(), entry_type) {
            (MEMBER, MEMBER) => self.cell()?.content.cmp(member),
            (own, other) => own.cmp(&other),
        })
    }

    /// Decodes a cell. Its member or value shares `buffer` if the entry is part of it.
    #[inline(always)]
    pub(super) fn decode(self, dots: Dots<'_>, buffer: &Bytes) -> Option<(Element, Dot, Payload)> {
        let body = self.cell()?;
        let (dot, mut content) = (Dot { actor: body.actor(dots)?, time: body.time(dots) }, body.content);
        Some(match self.entry_type() {
            PRESENCE if content.is_empty() => (Element::Presence, dot, Payload::Mark),
            FLAG if content.is_empty() => (Element::Flag, dot, Payload::Mark),
            MEMBER => (Element::Member(share(buffer, content)), dot, Payload::Mark),
            COUNTER => {
                let share =
                    CounterShare { incremented: take_varint(&mut content)?, decremented: take_varint(&mut content)? };
                (Element::Counter, dot, Payload::Counter(content.is_empty().then_some(share)?))
            }
            REGISTER => {
                let head: u128 = take_varint(&mut content)?;
                let assigned = time_at(dot.time, (head >> 1).try_into().ok()?);
                let value = (head & 1 == 1).then(|| share(buffer, content));
                (Element::Register, dot, Payload::Register(RegisterValue { assigned, value }))
            }
            HLL => (Element::Hll, dot, decode_payload(&Element::Hll, share(buffer, content)).ok()?),
            _ => return None,
        })
    }

    pub(super) fn put(self, out: &mut Vec<u8>) {
        out.push(self.tag);
        put_string(out, self.body);
    }
}

impl CellBody<'_> {
    #[inline(always)]
    pub(super) fn actor(self, dots: Dots<'_>) -> Option<ActorId> {
        dots.actors.get(self.actor_index).map(|(actor, _)| *actor)
    }

    #[inline(always)]
    pub(super) fn time(self, dots: Dots<'_>) -> Time {
        time_at(dots.base, self.time_offset.iter().rfold(0, |offset, &byte| offset << 8 | u64::from(byte)))
    }
}

/// A time takes no bytes, or two to eight.
#[inline(always)]
fn time_bytes(code: u8) -> usize {
    usize::from(code) + usize::from(code > 0)
}

/// Appends the entry of a cell, with further bits in its tag. `None` if its actor is not listed.
#[inline(always)]
pub(super) fn put_cell(out: &mut Vec<u8>, cell: &Cell, dots: Dots<'_>, flags: u8) -> Option<()> {
    let (entry_type, member) = sort_key(&cell.key.element);
    let offset = time_offset(dots.base, cell.dot.time);
    let time_code = offset.checked_ilog2().map_or(0, |bits| (bits / 8).max(1) as u8);
    let (tag, start) = (entry_type | flags | time_code << DETAIL_SHIFT, out.len());
    match dots.actors.iter().position(|(actor, _)| *actor == cell.dot.actor)? {
        0 => out.extend_from_slice(&[tag, 0]),
        index => {
            out.extend_from_slice(&[tag | HAS_ACTOR, 0]);
            put_varint(out, index as u128);
        }
    }
    let time_end = out.len() + time_bytes(time_code);
    out.extend_from_slice(&offset.to_le_bytes());
    out.truncate(time_end);
    match &cell.payload {
        _ if entry_type == MEMBER => out.extend_from_slice(member),
        Payload::Counter(share) => {
            put_varint(out, share.incremented);
            put_varint(out, share.decremented);
        }
        Payload::Register(RegisterValue { assigned, value }) => {
            put_varint(out, u128::from(time_offset(cell.dot.time, *assigned)) << 1 | u128::from(value.is_some()));
            out.extend_from_slice(value.as_deref().unwrap_or_default());
        }
        payload => encode_payload(payload, out),
    }
    end_entry(out, start)
}

/// Begins the entry of a field. Its own entries follow.
#[inline(always)]
pub(super) fn begin_field(out: &mut Vec<u8>, field: &FieldName) {
    out.extend_from_slice(&[FIELD | kind_byte(field.kind) << DETAIL_SHIFT, 0]);
    put_string(out, &field.name);
}

/// Writes the length of the entry at `start`, for which one byte was reserved.
#[inline(always)]
pub(super) fn end_entry(out: &mut Vec<u8>, start: usize) -> Option<()> {
    let (mut at, mut length) = (start + 1, out.len() - start - 2);
    while length >= 0x80 {
        out.insert(at, length as u8 | 0x80);
        (at, length) = (at + 1, length >> 7);
    }
    out.get_mut(at).map(|byte| *byte = length as u8)
}
