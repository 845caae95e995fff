//! The encoding of a cell's place in its object: the fields on its path, then its element. Encoded keys have the order
//! in which a fetch returns the cells.

use bytes::Bytes;

use super::parts::{borrow_part, part_bytes, plain_part, put_part};
use crate::domain::cell::{Element, FieldKind, FieldName, Path};

// The tags are in the order of `Element`, and the tag of a field is the last one. So rows are in the order of a fetch.
const PRESENCE: u8 = 0x10;
const COUNTER: u8 = 0x11;
const REGISTER: u8 = 0x12;
const FLAG: u8 = 0x13;
const HLL: u8 = 0x14;
const MEMBER: u8 = 0x20;
const FIELD: u8 = 0x40;

/// The size of an encoded path, in bytes.
pub(crate) fn path_bytes(path: &Path) -> usize {
    path.fields().iter().map(|field| 2 + part_bytes(&field.name)).sum()
}

/// Appends a path.
#[inline(always)]
pub(crate) fn put_path(key: &mut Vec<u8>, path: &Path) {
    for field in path.fields() {
        key.push(FIELD);
        put_part(key, &field.name);
        key.push(kind_byte(field.kind));
    }
}

/// The path at the beginning of a key, and the rest.
pub(crate) fn take_path(key: &[u8]) -> Option<(Path, &[u8])> {
    take_path_with(key, Bytes::copy_from_slice)
}

/// The same, where `keep` gives each name memory of its own, or a share of the key's.
#[inline]
pub(crate) fn take_path_with(key: &[u8], keep: impl Fn(&[u8]) -> Bytes) -> Option<(Path, &[u8])> {
    let (mut rest, mut unescaped) = (key, Vec::new());
    let (mut outer, mut last) = (Vec::new(), None);
    while let Some(after) = rest.strip_prefix(&[FIELD]) {
        let (name, after) = borrow_part(after, &mut unescaped)?;
        let (&kind, after) = after.split_first()?;
        if let Some(before) = last.replace(FieldName { name: keep(name), kind: kind_of(kind)? }) {
            outer.push(before);
        }
        rest = after;
    }
    Some((last.map_or_else(Path::root, |last| Path::of(outer, last)), rest))
}

/// The rest of a key whose path is exactly the encoded one.
#[inline]
pub(crate) fn after_path<'a>(key: &'a [u8], path: &[u8]) -> Option<&'a [u8]> {
    key.strip_prefix(path).filter(|rest| rest.first() != Some(&FIELD))
}

/// The size of an encoded element, in bytes.
pub(crate) fn element_bytes(element: &Element) -> usize {
    match element {
        Element::Member(member) => 1 + part_bytes(member),
        _ => 1,
    }
}

/// Appends an element of a data type. Siblings are never passed in, since every store has other rows for them.
#[inline(always)]
pub(crate) fn put_element(key: &mut Vec<u8>, element: &Element) {
    match element {
        Element::Presence => key.push(PRESENCE),
        Element::Counter => key.push(COUNTER),
        Element::Register => key.push(REGISTER),
        Element::Flag => key.push(FLAG),
        Element::Hll => key.push(HLL),
        Element::Member(member) => {
            key.push(MEMBER);
            put_part(key, member);
        }
        Element::Sibling(_) => unreachable!("siblings are rows of their own table"),
    }
}

/// An element whose member is not copied out of its key.
pub(crate) enum BorrowedElement<'a> {
    Member(&'a [u8]),
    Other(Element),
}

impl BorrowedElement<'_> {
    pub(crate) fn to_element(&self) -> Element {
        match self {
            Self::Member(member) => Element::Member(Bytes::copy_from_slice(member)),
            Self::Other(element) => element.clone(),
        }
    }
}

/// The element at the beginning of a key, and the rest.
pub(crate) fn take_element(key: &[u8]) -> Option<(Element, &[u8])> {
    borrow_element(key, &mut Vec::new()).map(|(element, rest)| (element.to_element(), rest))
}

/// The same without a copy. Only a member with escaped bytes is put together, in `unescaped`.
#[inline(always)]
pub(crate) fn borrow_element<'a: 'b, 'b>(
    key: &'a [u8],
    unescaped: &'b mut Vec<u8>,
) -> Option<(BorrowedElement<'b>, &'a [u8])> {
    let (&tag, rest) = key.split_first()?;
    let element = match tag {
        PRESENCE => Element::Presence,
        COUNTER => Element::Counter,
        REGISTER => Element::Register,
        FLAG => Element::Flag,
        HLL => Element::Hll,
        MEMBER => return borrow_part(rest, unescaped).map(|(member, rest)| (BorrowedElement::Member(member), rest)),
        _ => return None,
    };
    Some((BorrowedElement::Other(element), rest))
}

/// The member that an encoded element is, if it has no escaped bytes.
#[inline(always)]
pub(crate) fn plain_member(element: &[u8]) -> Option<&[u8]> {
    plain_part(element.strip_prefix(&[MEMBER])?)
}

/// The byte for a kind of field.
pub(crate) fn kind_byte(kind: FieldKind) -> u8 {
    match kind {
        FieldKind::Counter => 1,
        FieldKind::Register => 2,
        FieldKind::Map => 3,
        FieldKind::Flag => 4,
        FieldKind::Set => 5,
    }
}

/// The kind of field that a byte stands for.
pub(crate) fn kind_of(byte: u8) -> Option<FieldKind> {
    Some(match byte {
        1 => FieldKind::Counter,
        2 => FieldKind::Register,
        3 => FieldKind::Map,
        4 => FieldKind::Flag,
        5 => FieldKind::Set,
        _ => return None,
    })
}
