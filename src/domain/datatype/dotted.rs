//! Finds field names such as `stock_map.left_counter`, whose author probably meant a nested field.
//!
//! Search names nested fields in this way, but such a name is also valid for a field of its own. It counts as a mistake
//! only if the nested map exists and the field with the dotted name does not. A removal that may be repeated counts as
//! a mistake only if the nested field exists too.

use thiserror::Error;

use super::condition::{Conditions, Predicate};
use super::{FieldOperation, MapOperation, Operation};
use crate::domain::cell::{CellKey, Element, FieldKind, FieldName, Path};
use crate::domain::key::quoted;
use crate::domain::selection::{LiveCells, Selection};

const SEPARATOR: &[u8] = b"_map.";
/// A name with more maps in it is checked only this deep, because each map needs more memory than its name.
const NESTED_MAPS_MAX: usize = 8;

/// A field whose name starts with the name of a map and a dot.
#[derive(Debug)]
pub(crate) struct DottedField {
    field: Path,
    /// The nested map, or the field inside it, whose existence shows that the name is a mistake.
    nested: Path,
}

/// A request uses a dotted name for a field of this nested map.
#[derive(Debug, Error)]
#[error(
    r#"nothing was written, because a dot in a field name does not select a field inside `{0}`: nest the operation, as in {{"update": {{"{0}": {{"update": ...}}}}}}, and use a list in a condition, as in ["{0}", "FIELD"]"#
)]
pub(crate) struct DottedName(String);

/// The removals that are valid if their target is missing, so that a client can repeat them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeatable {
    Nothing,
    /// Removals of whole fields. A removal inside a missing field would create that field.
    FieldRemovals,
    AllRemovals,
}

/// All dotted fields that an update or its conditions name.
pub(crate) fn fields(
    operation: Option<&Operation>,
    repeatable: Repeatable,
    conditions: &Conditions,
) -> Vec<DottedField> {
    let mut found = Vec::new();
    if let Some(Operation::Map(map)) = operation {
        collect(&Path::root(), map, repeatable, &mut found);
    }
    let suffixed = conditions.all().iter().filter(|condition| !matches!(condition.predicate, Predicate::Document(_)));
    for fields in suffixed.map(|condition| condition.path.fields()) {
        found.extend((0..fields.len()).find_map(|depth| dotted(&fields[..depth], &fields[depth], false)));
    }
    found
}

/// Fails with the first of these fields that is a mistake in the stored map.
pub(crate) fn check(fields: &[DottedField], exists: impl Fn(&Path) -> bool) -> Result<(), DottedName> {
    let mistake = fields.iter().find(|dotted| exists(&dotted.nested) && !exists(&dotted.field));
    let map = mistake.and_then(|dotted| dotted.nested.fields().get(dotted.field.fields().len() - 1));
    map.map_or(Ok(()), |map| Err(DottedName(format!("{}_map", quoted(&map.name)))))
}

/// Adds the cells that [`check_cells`] needs.
pub(crate) fn plan(fields: &[DottedField], selections: &mut Vec<Selection>) {
    selections.extend(fields.iter().flat_map(|it| [&it.field, &it.nested]).map(presence).map(Selection::Key));
}

#[inline]
pub(crate) fn check_cells(fields: &[DottedField], seen: &LiveCells) -> Result<(), DottedName> {
    check(fields, |path| !seen.at(&presence(path)).is_empty())
}

fn presence(path: &Path) -> CellKey {
    CellKey { path: path.clone(), element: Element::Presence }
}

fn collect(path: &Path, map: &MapOperation, repeatable: Repeatable, found: &mut Vec<DottedField>) {
    found.extend(map.removes.iter().filter_map(|it| dotted(path.fields(), it, repeatable != Repeatable::Nothing)));
    for update in &map.updates {
        if update.name.contains(&b'.') {
            let is_repeatable = repeatable == Repeatable::AllRemovals && update.operation.only_removes();
            found.extend(dotted(path.fields(), &update.field(), is_repeatable));
        }
        if let FieldOperation::Map(inner) = &update.operation {
            collect(&path.child(update.field()), inner, repeatable, found);
        }
    }
}

fn dotted(outer: &[FieldName], field: &FieldName, is_repeatable: bool) -> Option<DottedField> {
    let mut ends = memchr::memmem::find_iter(&field.name, SEPARATOR).peekable();
    ends.peek()?;
    let (mut nested, mut start) = (outer.to_vec(), 0);
    for end in ends.by_ref().take(if is_repeatable { NESTED_MAPS_MAX } else { 1 }) {
        nested.push(FieldName { name: field.name.slice(start..end), kind: FieldKind::Map });
        start = end + SEPARATOR.len();
    }
    if is_repeatable && ends.next().is_none() {
        nested.push(FieldName { name: field.name.slice(start..), kind: field.kind });
    }
    Some(DottedField { field: Path::of(outer.to_vec(), field.clone()), nested: nested.into() })
}
