//! Conditions on the values of a document.

use std::cmp::Ordering;
use std::fmt;

use bytes::Bytes;

use super::leaf::Leaf;
use super::list;
use super::stored::{Held, Stored, nested_by_dots};
use crate::domain::cell::{CellKey, Element, FieldKind, Path};
use crate::domain::dot::Time;
use crate::domain::key::quoted;
use crate::domain::selection::{LiveCells, Selection};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equals,
    NotEquals,
    OneOf,
    AtLeast,
    AtMost,
    GreaterThan,
    LessThan,
    Contains,
    Lacks,
    Exists,
}

impl Comparison {
    pub(crate) const NAMES: [(Self, &str); 10] = [
        (Self::Equals, "equals"),
        (Self::NotEquals, "not_equals"),
        (Self::OneOf, "one_of"),
        (Self::AtLeast, "at_least"),
        (Self::AtMost, "at_most"),
        (Self::GreaterThan, "greater_than"),
        (Self::LessThan, "less_than"),
        (Self::Contains, "contains"),
        (Self::Lacks, "lacks"),
        (Self::Exists, "exists"),
    ];

    pub(crate) fn name(self) -> &'static str {
        Self::NAMES[self as usize].1
    }
}

/// A condition without its path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Test {
    pub(crate) comparison: Comparison,
    /// Only `one_of` has more or less than one. `None` stands for the server's time.
    pub(crate) operands: Vec<Option<Leaf>>,
}

impl Test {
    /// Adds the cells that [`holds`](Self::holds) needs.
    pub(crate) fn plan(&self, path: &Path, selections: &mut Vec<Selection>) {
        for path in [Some(path.clone()), nested(path)].into_iter().flatten() {
            selections.extend(self.member_key(&path).map(Selection::Key));
            selections.extend(path.prefixes().skip(1).map(Selection::Name));
        }
    }

    pub(crate) fn holds(&self, path: &Path, seen: &LiveCells, now: Time) -> bool {
        resolve(path, seen).is_some_and(|(path, value)| {
            self.passes(&value, || self.member_key(&path).is_some_and(|key| !seen.at(&key).is_empty()), now)
        })
    }

    pub(super) fn operands(&self, now: Time) -> impl Iterator<Item = Leaf> {
        self.operands.iter().map(move |operand| operand.clone().unwrap_or_else(|| Leaf::now(now)))
    }

    /// `is_member` says whether a set contains the operand.
    pub(super) fn passes(&self, value: &Held, is_member: impl FnOnce() -> bool, now: Time) -> bool {
        let mut operands = self.operands(now);
        let mut is_ordered = |test: fn(Ordering) -> bool| operands.any(|it| compare(value, &it).is_some_and(test));
        match self.comparison {
            Comparison::Equals | Comparison::OneOf => is_ordered(Ordering::is_eq),
            Comparison::NotEquals => !is_ordered(Ordering::is_eq),
            Comparison::AtLeast => is_ordered(Ordering::is_ge),
            Comparison::AtMost => is_ordered(Ordering::is_le),
            Comparison::GreaterThan => is_ordered(Ordering::is_gt),
            Comparison::LessThan => is_ordered(Ordering::is_lt),
            Comparison::Exists => operands.any(|wanted| wanted == Leaf::Boolean(*value != Held::Nothing)),
            Comparison::Contains | Comparison::Lacks => {
                let contains = match value {
                    Held::Nothing => false,
                    Held::Set => is_member(),
                    Held::Leaf(Leaf::List(list)) => operands.any(|item| list::contains(list, &item)),
                    _ => return false,
                };
                contains == (self.comparison == Comparison::Contains)
            }
        }
    }

    fn member_key(&self, path: &Path) -> Option<CellKey> {
        let (Comparison::Contains | Comparison::Lacks, [Some(item)]) = (self.comparison, &self.operands[..]) else {
            return None;
        };
        Some(CellKey { path: path.with_kind(FieldKind::Set), element: Element::Member(item.as_member()?.clone()) })
    }
}

/// The path that a field means in a document, and its value. If the last name has dots and does not exist, the dots
/// select a nested value. A path into a list or a string is a mistake, which returns `None` instead of a missing value.
pub(super) fn resolve(path: &Path, seen: &LiveCells) -> Option<(Path, Held)> {
    let path = nested(path).filter(|_| !Stored::of(seen, path).exists()).unwrap_or_else(|| path.clone());
    let is_object = |depth: usize| {
        let stored = Stored::at(seen, &path.fields()[..depth], &path.fields()[depth].name);
        stored.has(FieldKind::Map) || matches!(stored.value(), Held::Nothing | Held::Leaf(Leaf::Null))
    };
    let value = (0..path.fields().len().saturating_sub(1)).all(is_object).then(|| Stored::of(seen, &path).value())?;
    Some((path, value))
}

pub(super) fn nested(path: &Path) -> Option<Path> {
    path.fields().split_last().and_then(|(last, map)| nested_by_dots(map, &last.name))
}

/// `None` if the types differ. A missing value counts as 0 or false, and null as 0.
fn compare(value: &Held, operand: &Leaf) -> Option<Ordering> {
    let value = match (value, operand) {
        (Held::Nothing | Held::Leaf(Leaf::Null), Leaf::Number(_)) => &Leaf::Number(Bytes::from_static(b"0")),
        (Held::Nothing, Leaf::Boolean(_)) => &Leaf::Boolean(false),
        (Held::Leaf(leaf), _) => leaf,
        _ => return None,
    };
    (value.type_name() == operand.type_name()).then(|| value.term().cmp(&operand.term()))
}

impl fmt::Display for Test {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut json = Vec::new();
        for operand in &self.operands {
            json.extend_from_slice(if json.is_empty() { b"" } else { b", " });
            match operand {
                Some(leaf) => leaf.write(&mut json),
                None => json.extend_from_slice(b"now"),
            }
        }
        write!(out, "{} {}", self.comparison.name(), quoted(&json))
    }
}
