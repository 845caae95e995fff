//! A *component* is the part of an index term that stands for one field. Components sort as their values do, and each
//! ends with the only zero byte in it, so terms sort by their fields in turn.

use std::ops::Range;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::condition::{Comparison, Test, nested, resolve};
use super::leaf::Leaf;
use super::list;
use super::stored::{Held, cells_within};
use super::term::{NUMBER_TERM, STRING_TERM};
use crate::domain::cell::{Element, FieldKind, Path};
use crate::domain::dot::Time;
use crate::domain::selection::{LiveCells, Selection};

/// A longer string is represented by its beginning and its hash.
pub(crate) const ORDERED_BYTES_MAX: usize = 512;
const HASH_BYTES: usize = 16;

const MISSING: &[u8] = b"\0";
const NULL: &[u8] = b"0\0";
/// A whole list or set.
const COLLECTION: &[u8] = b"6\0";
/// Stands for all members of a set or list that has too many.
pub(crate) const MANY_MEMBERS: &[u8] = b"7\0";
/// Any object, siblings, or a list inside a list.
pub(crate) const NESTED: &[u8] = b"8\0";

pub(crate) type Component = Vec<u8>;

/// The content of a value, after a character for its type. Strings and bytes have the same character.
fn spelled(leaf: &Leaf) -> Vec<u8> {
    match leaf {
        Leaf::String(text) | Leaf::Bytes(text) => [STRING_TERM.as_bytes(), text].concat(),
        Leaf::List(_) | Leaf::Object(_) => COLLECTION[..1].to_vec(),
        _ => leaf.term().into_bytes(),
    }
}

fn is_long(spelled: &[u8]) -> bool {
    spelled.starts_with(STRING_TERM.as_bytes()) && spelled.len() > 1 + ORDERED_BYTES_MAX
}

/// Replaces the bytes 0 and 1 with pairs that keep the order.
fn escaped(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes.len() + 1);
    for &byte in bytes {
        if byte < 2 { out.extend([1, byte + 1]) } else { out.push(byte) }
    }
    out
}

pub(crate) fn of_leaf(leaf: &Leaf) -> Component {
    let mut text = spelled(leaf);
    if is_long(&text) {
        let hash = Sha256::digest(&text);
        text.splice(1 + ORDERED_BYTES_MAX.., hash[..HASH_BYTES].iter().copied());
    }
    let mut component = escaped(&text);
    component.push(0);
    component
}

/// The string or number in a component. `None` for other types, and for a string that is not stored whole.
pub(crate) fn to_leaf(component: &[u8]) -> Option<Leaf> {
    let (mut bytes, mut text) = (component.strip_suffix(&[0])?.iter(), Vec::new());
    while let Some(&byte) = bytes.next() {
        text.push(if byte == 1 { bytes.next()?.checked_sub(1)? } else { byte });
    }
    if text.starts_with(NUMBER_TERM.as_bytes()) {
        return Some(Leaf::of_term(str::from_utf8(&text).ok()?));
    }
    let string = text.strip_prefix(STRING_TERM.as_bytes()).filter(|_| !is_long(&text))?;
    Some(Leaf::of_text(Bytes::copy_from_slice(string)))
}

/// Whether a unique index allows the component only once.
pub(crate) fn is_distinctive(component: &[u8]) -> bool {
    ![MISSING, NULL, COLLECTION, MANY_MEMBERS, NESTED].contains(&component)
}

/// The paths that a field's name can mean.
pub(crate) fn readings(field: &Path) -> impl Iterator<Item = Path> + use<> {
    [Some(field.clone()), nested(field)].into_iter().flatten()
}

/// Adds the cells that [`of_field`] needs.
pub(crate) fn plan(field: &Path, selections: &mut Vec<Selection>) {
    readings(field).for_each(|path| selections.extend(path.prefixes().skip(1).map(Selection::Name)));
}

/// The component of a field's whole value.
pub(crate) fn of_field(field: &Path, seen: &LiveCells) -> Component {
    match resolve(field, seen) {
        Some((_, Held::Nothing)) => MISSING.to_vec(),
        Some((_, Held::Leaf(leaf))) => of_leaf(&leaf),
        Some((_, Held::Object | Held::Siblings)) => NESTED.to_vec(),
        Some((_, Held::Set)) | None => COLLECTION.to_vec(),
    }
}

fn of_member(member: &Leaf) -> Component {
    if matches!(member, Leaf::List(_) | Leaf::Object(_)) { NESTED.to_vec() } else { of_leaf(member) }
}

/// The components of the members of a set or list. `seen` must have the members of a set.
pub(crate) fn of_members(field: &Path, seen: &LiveCells, visit: &mut dyn FnMut(Component) -> bool) {
    match resolve(field, seen) {
        Some((_, Held::Leaf(Leaf::List(json)))) => _ = list::items(&json).all(|(_, item)| visit(of_member(&item))),
        Some((path, Held::Set)) => {
            _ = cells_within(seen, &path.with_kind(FieldKind::Set)).all(|cell| match &cell.key.element {
                Element::Member(member) => visit(of_leaf(&Leaf::Bytes(member.clone()))),
                _ => true,
            });
        }
        _ => {}
    }
}

/// A range of terms that begin with certain components. No term equals the end of a range.
pub(crate) type Span = Range<Vec<u8>>;

/// The terms that begin with these components.
pub(crate) fn span_of(components: &[u8]) -> Span {
    let end = components.split_last().map_or(vec![u8::MAX], |(_, rest)| [rest, &[1]].concat());
    components.to_vec()..end
}

/// Whether a span has exactly one component.
pub(crate) fn is_point(span: &Span) -> bool {
    span.start.ends_with(&[0]) && *span == span_of(&span.start)
}

/// The smallest span that has all values of the operand's type on one side of the operand.
fn beyond(operand: &Leaf, is_above: bool, includes_operand: bool) -> Span {
    let text = spelled(operand);
    let of_operand = if is_long(&text) {
        let beginning = escaped(&text[..1 + ORDERED_BYTES_MAX]);
        beginning.clone()..[&beginning[..], &[u8::MAX; HASH_BYTES + 1]].concat()
    } else {
        // Without its last byte, the component is before its own terms, and is not itself a term.
        escaped(&text)..span_of(&of_leaf(operand)).end
    };
    match (is_above, includes_operand || is_long(&text)) {
        (true, true) => of_operand.start..vec![text[0] + 1],
        (true, false) => of_operand.end..vec![text[0] + 1],
        (false, true) => vec![text[0]]..of_operand.end,
        (false, false) => vec![text[0]]..of_operand.start,
    }
}

impl Test {
    /// Disjoint spans, in order, that contain an index entry of every value that passes. `None` if that is nearly all.
    pub(crate) fn spans(&self, now: Time) -> Option<Vec<Span>> {
        let operands = self.operands(now);
        let mut spans: Vec<Span> = match self.comparison {
            Comparison::NotEquals | Comparison::Lacks => return None,
            Comparison::Equals | Comparison::OneOf => operands.map(|it| span_of(&of_leaf(&it))).collect(),
            Comparison::Contains => {
                operands.map(|it| span_of(&of_member(&it))).chain([span_of(MANY_MEMBERS)]).collect()
            }
            Comparison::AtLeast => operands.map(|it| beyond(&it, true, true)).collect(),
            Comparison::GreaterThan => operands.map(|it| beyond(&it, true, false)).collect(),
            Comparison::AtMost => operands.map(|it| beyond(&it, false, true)).collect(),
            Comparison::LessThan => operands.map(|it| beyond(&it, false, false)).collect(),
            Comparison::Exists if self.passes(&Held::Nothing, || false, now) => Vec::new(),
            Comparison::Exists => return Some(vec![NULL[..1].to_vec()..vec![u8::MAX]]),
        };
        for (value, component) in [(Held::Nothing, MISSING), (Held::Leaf(Leaf::Null), NULL)] {
            spans.extend(self.passes(&value, || false, now).then(|| span_of(component)));
        }
        spans.sort_by(|a, b| a.start.cmp(&b.start));
        spans.dedup();
        Some(spans)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn terms_sort_by_their_fields_in_turn(pairs in any::<[([u8; 2], usize, i16); 2]>()) {
            let [a, b] = pairs.map(|(bytes, length, number)| (bytes.map(|it| it % 4)[..length % 3].to_vec(), number));
            let leaves = |(text, number): &(Vec<u8>, i16)| {
                [Leaf::of_text(text.clone().into()), Leaf::Number(number.to_string().into())]
            };
            let term = |pair| leaves(pair).map(|leaf| of_leaf(&leaf)).concat();
            prop_assert_eq!(term(&a).cmp(&term(&b)), a.cmp(&b));
            prop_assert_eq!(leaves(&a).map(|leaf| to_leaf(&of_leaf(&leaf))), leaves(&a).map(Some));
        }
    }
}
