//! The presence that belongs to the cells of a data type.

use std::collections::BTreeMap;

use super::cell::{Cell, CellKey, Element, Path, Payload};
use super::dot::{ActorId, Dot, Time};

/// The presence that the writes of these cells would have put, at their fields and around them. Without it, no context
/// would cover the cells, and they would outlive the removal of their field.
pub(crate) fn presence_of(cells: &[Cell]) -> Vec<Cell> {
    let mut latest = BTreeMap::<(&Path, ActorId), Time>::new();
    for cell in cells.iter().filter(|cell| !matches!(cell.key.element, Element::Sibling(_))) {
        let time = latest.entry((&cell.key.path, cell.dot.actor)).or_default();
        *time = cell.dot.time.max(*time);
    }
    let presence = latest.into_iter().flat_map(|((path, actor), time)| {
        let keys = path.prefixes().map(|path| CellKey { path, element: Element::Presence });
        keys.map(move |key| Cell { key, dot: Dot { actor, time }, payload: Payload::Mark })
    });
    presence.collect()
}
