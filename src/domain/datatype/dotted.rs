//! Finds field names such as `stock_map.left_counter`, whose author probably meant a nested field.
//!
//! Search names nested fields in this way, but such a name is also valid for a field of its own. It counts as a mistake
//! only if the nested map exists and the field with the dotted name does not.

use thiserror::Error;

use super::condition::Conditions;
use super::{FieldOperation, MapOperation, Operation};
use crate::domain::cell::{CellKey, Element, FieldKind, FieldName, Path};
use crate::domain::key::quoted;
use crate::domain::selection::{LiveCells, Selection};

const SEPARATOR: &[u8] = b"_map.";

/// A field whose name starts with the name of a map and a dot.
#[derive(Debug)]
pub(crate) struct DottedField {
    pub(crate) field: Path,
    pub(crate) map: Path,
}

/// A request uses a dotted name for a field of this nested map.
#[derive(Debug, Error)]
#[error(
    r#"nothing was written, because a dot in a field name does not select a field inside `{0}`: nest the operation, as in {{"update": {{"{0}": {{"update": ...}}}}}}, and use a list in a condition, as in ["{0}", "FIELD"]"#
)]
pub(crate) struct DottedName(String);

/// The removals that are not checked, because repeating them is valid but would look like a mistake.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exempt {
    Nothing,
    /// Removals of whole fields. A removal inside a missing field would create that field.
    FieldRemovals,
    AllRemovals,
}

/// All dotted fields that an update or its conditions name.
pub(crate) fn fields(operation: Option<&Operation>, exempt: Exempt, conditions: &Conditions) -> Vec<DottedField> {
    let mut found = Vec::new();
    if let Some(Operation::Map(map)) = operation {
        collect(&Path::root(), map, exempt, &mut found);
    }
    for fields in conditions.all().iter().map(|condition| condition.path.fields()) {
        found.extend((0..fields.len()).find_map(|depth| dotted(&fields[..depth], &fields[depth])));
    }
    found
}

/// Fails with the first of these fields that is a mistake in the stored map.
pub(crate) fn check(fields: &[DottedField], exists: impl Fn(&Path) -> bool) -> Result<(), DottedName> {
    let mistake = fields.iter().find(|dotted| exists(&dotted.map) && !exists(&dotted.field));
    let map = mistake.and_then(|dotted| dotted.map.fields().last());
    map.map_or(Ok(()), |map| Err(DottedName(format!("{}_map", quoted(&map.name)))))
}

/// Adds the cells that [`check_cells`] needs.
pub(crate) fn plan(fields: &[DottedField], selections: &mut Vec<Selection>) {
    selections.extend(fields.iter().flat_map(|it| [&it.field, &it.map]).map(presence).map(Selection::Key));
}

#[inline]
pub(crate) fn check_cells(fields: &[DottedField], seen: &LiveCells) -> Result<(), DottedName> {
    check(fields, |path| !seen.at(&presence(path)).is_empty())
}

fn presence(path: &Path) -> CellKey {
    CellKey { path: path.clone(), element: Element::Presence }
}

fn collect(path: &Path, map: &MapOperation, exempt: Exempt, found: &mut Vec<DottedField>) {
    if exempt == Exempt::Nothing {
        found.extend(map.removes.iter().filter_map(|field| dotted(path.fields(), field)));
    }
    for update in &map.updates {
        if update.name.contains(&b'.') && !(exempt == Exempt::AllRemovals && update.operation.only_removes()) {
            found.extend(dotted(path.fields(), &update.field()));
        }
        if let FieldOperation::Map(inner) = &update.operation {
            collect(&path.child(update.field()), inner, exempt, found);
        }
    }
}

fn dotted(outer: &[FieldName], field: &FieldName) -> Option<DottedField> {
    let end = field.name.windows(SEPARATOR.len()).position(|part| part == SEPARATOR)?;
    let map = FieldName { name: field.name.slice(..end), kind: FieldKind::Map };
    Some(DottedField { field: Path::of(outer.to_vec(), field.clone()), map: Path::of(outer.to_vec(), map) })
}
