//! What a patch needs before it runs: memory, stored cells, and the scope of its context.

use bytes::Bytes;

use super::leaf::Leaf;
use super::patch::{Change, Items, Patch};
use super::stored::nested_by_dots;
use crate::domain::cell::{CellKey, Element, FieldKind, FieldName, Path};
use crate::domain::datatype::{ELEMENT_BYTES, FieldOperation, FieldUpdate, MapOperation, SetOperation, paths};
use crate::domain::selection::Selection;

impl Change {
    fn size_bytes(&self) -> usize {
        let members = |members: &[Bytes]| members.iter().map(|member| ELEMENT_BYTES + member.len()).sum::<usize>();
        let leaves = |leaves: &[Leaf]| leaves.iter().map(|leaf| ELEMENT_BYTES + leaf.content().len()).sum::<usize>();
        match self {
            Self::Assign(leaf) => leaf.content().len(),
            Self::Now | Self::Unset | Self::Increment(_) => 0,
            Self::AssignSet(set) => members(set),
            Self::Object(patch) => patch.size_bytes(),
            Self::Siblings(siblings) => siblings.iter().map(Self::size_bytes).sum(),
            Self::Items(items) => {
                let Items { added, appended, removed } = &**items;
                added.as_deref().map_or(0, members) + appended.as_deref().map_or(0, leaves) + leaves(removed)
            }
        }
    }
}

impl Patch {
    pub(crate) fn size_bytes(&self) -> usize {
        self.changes.iter().map(|(name, change)| ELEMENT_BYTES + name.len() + change.size_bytes()).sum()
    }

    /// Adds the cells that [`lower`](Self::lower) and the resulting operation need.
    pub(crate) fn plan(&self, map: &Path, with_context: bool, selections: &mut Vec<Selection>) {
        for (name, change) in &self.changes {
            selections.push(Selection::Name(paths::child(map, name, FieldKind::Register)));
            if !self.replaces {
                selections.extend(nested_by_dots(map.fields(), name).map(Selection::Name));
            }
            for part in change.parts() {
                match part {
                    Change::Object(inner) => {
                        inner.plan(&paths::child(map, name, FieldKind::Map), with_context, selections)
                    }
                    Change::Items(items) if !with_context && !items.removed.is_empty() => {
                        let path = paths::child(map, name, FieldKind::Set);
                        let key =
                            |member: &Bytes| CellKey { path: path.clone(), element: Element::Member(member.clone()) };
                        selections.extend(items.removed_members().map(key).map(Selection::Key));
                    }
                    _ => {}
                }
            }
        }
    }

    /// Everything that the patch may remove with a context.
    pub(crate) fn removals(&self) -> MapOperation {
        let mut removals = MapOperation::default();
        for (name, change) in &self.changes {
            let operation = match change {
                Change::Unset => {
                    removals.removes.extend(FieldKind::ALL.map(|kind| FieldName { name: name.clone(), kind }));
                    continue;
                }
                Change::Items(items) => FieldOperation::Set(SetOperation {
                    adds: Vec::new(),
                    removes: items.removed_members().cloned().collect(),
                }),
                Change::Object(inner) => FieldOperation::Map(inner.removals()),
                _ => continue,
            };
            removals.updates.push(FieldUpdate { name: name.clone(), operation });
        }
        removals
    }
}
