//! A change of a document.

use bytes::Bytes;

use super::leaf::Leaf;

/// The changes of one object of a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Patch {
    /// Sorted by name. No name repeats.
    pub(crate) changes: Vec<(Bytes, Change)>,
    /// Whether all other names are removed. Every change must then be an assignment.
    pub(crate) replaces: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Assign(Leaf),
    /// Assigns the server's time.
    Now,
    AssignSet(Vec<Bytes>),
    Object(Patch),
    /// Assigns values of different kinds to one name, so that a client can write back what it has read.
    Siblings(Vec<Change>),
    Unset,
    /// Adds a number, given as JSON text.
    Increment(Bytes),
    Items(Box<Items>),
}

/// Changes a set or a list. The removals come first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Items {
    /// Set if the value must be a set.
    pub(crate) added: Option<Vec<Bytes>>,
    /// Set if the value must be a list.
    pub(crate) appended: Option<Vec<Leaf>>,
    pub(crate) removed: Vec<Leaf>,
}

impl Items {
    pub(crate) fn removed_members(&self) -> impl Iterator<Item = &Bytes> {
        self.removed.iter().filter(|_| self.appended.is_none()).filter_map(Leaf::as_member)
    }
}

impl Change {
    fn only_removes(&self) -> bool {
        match self {
            Self::Unset => true,
            Self::Items(items) => items.added.is_none() && items.appended.is_none(),
            Self::Object(patch) => patch.only_removes(),
            _ => false,
        }
    }

    /// The change itself, or the values of siblings.
    pub(crate) fn parts(&self) -> &[Self] {
        if let Self::Siblings(siblings) = self { siblings } else { std::slice::from_ref(self) }
    }
}

impl Patch {
    pub(crate) fn get(&self, name: &[u8]) -> Option<&Change> {
        self.changes.binary_search_by(|(own, _)| own[..].cmp(name)).ok().map(|at| &self.changes[at].1)
    }

    /// Whether a change at any depth, other than a nested object, has this property.
    fn any(&self, test: &impl Fn(&Change) -> bool) -> bool {
        self.changes
            .iter()
            .any(|(_, change)| if let Change::Object(inner) = change { inner.any(test) } else { test(change) })
    }

    pub(crate) fn only_removes(&self) -> bool {
        !self.replaces && !self.changes.is_empty() && self.changes.iter().all(|(_, change)| change.only_removes())
    }

    pub(super) fn only_assigns(&self) -> bool {
        !self.any(&|change| matches!(change, Change::Unset | Change::Increment(_) | Change::Items(_)))
    }

    /// Whether the patch is certain to compute a register from its stored value.
    pub(crate) fn edits_register(&self) -> bool {
        self.any(&|change| match change {
            Change::Items(items) => items.appended.is_some(),
            Change::Increment(amount) => integer(amount).is_none(),
            _ => false,
        })
    }
}

/// The number, if a counter can hold it.
pub(super) fn integer(number: &[u8]) -> Option<i64> {
    str::from_utf8(number).ok()?.parse().ok()
}
