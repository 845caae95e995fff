//! Replaces the whole value of a data type in one delta. `seen` must have the cells of `Selection::values`.

use std::collections::{BTreeMap, BTreeSet};

use super::update::{self, UpdateInput};
use super::value::{Folder, ValueBuilder};
use super::{
    DataType, FieldOperation, FieldUpdate, FieldValue, MapOperation, Operation, SetOperation, UpdateError, Value,
};
use crate::domain::cell::{FieldName, Path};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::floor::{Floor, FloorTarget};
use crate::domain::object;
use crate::domain::selection::LiveCells;
use crate::domain::tag::Tag;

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
pub(crate) fn resolve(operation: Operation, request: UpdateInput<'_>, seen: &LiveCells) -> Result<Delta, UpdateError> {
    let mut delta = update::resolve(operation, UpdateInput { context: None, ..request }, LiveCells::default(), false)?;
    let context = seen.data_type_clock();
    if !context.is_empty() {
        delta.floors.push(Floor { target: FloorTarget::Subtree(Path::root()), context });
    }
    delta.floors.extend(seen.siblings().filter(|(_, content)| content.deleted).map(|(dot, _)| Floor::of_sibling(dot)));
    Ok(delta)
}

/// Turns a replacement into an update of only the values that differ. `seen` must have all cells of the map. Fails
/// if a stored counter is out of range.
///
/// Unlike [`resolve`], such an update merges well with concurrent ones. Adding a member again would override its removal,
/// and another server's increment would bring back that server's share of a removed counter.
pub(crate) fn edit(replacement: &Operation, seen: &LiveCells) -> Result<Operation, UpdateError> {
    let mut builder = ValueBuilder::new(DataType::Map);
    let mut folder = Folder::new(DataType::Map, &mut builder);
    // The builder has no size limit, so it never reports that it is full.
    _ = seen.all().iter().try_for_each(|cell| folder.push(cell)).and_then(|()| folder.close());
    folder.check_exact()?;
    Ok(match (builder.finish(), replacement) {
        (Value::Map(stored), Operation::Map(replacement)) => Operation::Map(difference(stored, replacement)),
        _ => replacement.clone(),
    })
}

fn difference(stored: Vec<(FieldName, FieldValue)>, replacement: &MapOperation) -> MapOperation {
    let (mut stored, mut edit) = (BTreeMap::from_iter(stored), MapOperation::default());
    for update in &replacement.updates {
        let change = match (stored.remove(&update.field()), &update.operation) {
            (Some(FieldValue::Counter(old)), FieldOperation::Counter(new)) => match new.checked_sub(old) {
                Some(amount) => (amount != 0).then_some(FieldOperation::Counter(amount)),
                None => {
                    edit.removes.push(update.field());
                    Some(FieldOperation::Counter(*new))
                }
            },
            (Some(FieldValue::Set(old)), FieldOperation::Set(new)) => {
                let (old, new) = (BTreeSet::from_iter(old), BTreeSet::from_iter(new.adds.clone()));
                let [adds, mut removes] = [&new - &old, &old - &new].map(Vec::from_iter);
                // If no member remains, one floor is enough. Otherwise the remaining members must keep their dots.
                if !old.is_empty() && removes.len() == old.len() {
                    edit.removes.push(update.field());
                    removes.clear();
                }
                (old != new).then_some(FieldOperation::Set(SetOperation { adds, removes }))
            }
            (Some(FieldValue::Map(old)), FieldOperation::Map(new)) => {
                Some(difference(old, new)).filter(|inner| *inner != MapOperation::default()).map(FieldOperation::Map)
            }
            (Some(FieldValue::Register(old)), FieldOperation::Register(new)) if old == *new => None,
            // The suffixed form does not show types, so an unchanged text keeps its type.
            (Some(FieldValue::Typed(old)), FieldOperation::Register(Some(new))) if old.text == new => None,
            (Some(FieldValue::Typed(old)), FieldOperation::Typed(new)) if old.text == new.text => None,
            (Some(FieldValue::Register(Some(old))), FieldOperation::Typed(new))
                if old == new.text && Tag::of_string(&old).is_none() =>
            {
                None
            }
            (Some(FieldValue::Flag(old)), FieldOperation::Flag(new)) if old == *new => None,
            (_, operation) => Some(operation.clone()),
        };
        edit.updates.extend(change.map(|operation| FieldUpdate { name: update.name.clone(), operation }));
    }
    edit.removes.extend(stored.into_keys());
    edit
}
