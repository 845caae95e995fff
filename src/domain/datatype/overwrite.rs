//! Replaces the whole value of a data type in one delta. These functions need the cells of `Selection::values`.

use super::update::{self, Request};
use super::{Operation, UpdateError};
use crate::domain::cell::Path;
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::floor::{Floor, FloorTarget};
use crate::domain::object;
use crate::domain::selection::LiveCells;

/// Whether the object is unchanged since the read that returned `context`. Another object's context is empty, so it
/// allows a client to create a copy, but not to overwrite anything.
pub(crate) fn is_unchanged(context: &CausalContext, seen: &LiveCells) -> bool {
    if !object::exists(seen) {
        return context.is_empty();
    }
    context.covers_all(&seen.data_type_clock())
        && seen.siblings().all(|(dot, content)| content.deleted || context.covers(dot))
}

/// Removes the current value, and applies the operation to an empty one. As in an update, plain siblings remain.
pub(crate) fn resolve(operation: Operation, request: Request<'_>, seen: &LiveCells) -> Result<Delta, UpdateError> {
    let mut delta = update::resolve(operation, Request { context: None, ..request }, LiveCells::default())?;
    let context = seen.data_type_clock();
    if !context.is_empty() {
        delta.floors.push(Floor { target: FloorTarget::Subtree(Path::root()), context });
    }
    delta.floors.extend(seen.siblings().filter(|(_, content)| content.deleted).map(|(dot, _)| Floor::of_sibling(dot)));
    Ok(delta)
}
