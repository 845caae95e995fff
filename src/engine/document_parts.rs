//! Reads parts of a map by the names of a document, which do not say what kind of field they select.

use bytes::Bytes;

use super::parts::Fields;
use super::{Engine, InspectError, PageRequest};
use crate::domain::cell::{CellKey, FieldKind, FieldName, Path};
use crate::domain::datatype::FieldValue;
use crate::domain::key::ObjectName;
use crate::domain::part::{PartContext, Shown, is_collection, name_after};
use crate::support::receipt::Receipt;

/// What a name holds.
pub(crate) enum Named {
    /// A set or an object at this path. It has not been read.
    Collection(Path),
    /// The counter, register or flag of the name.
    Scalars(Vec<(FieldName, FieldValue)>, PartContext),
}

fn first_of(name: Bytes) -> FieldName {
    FieldName { name, kind: FieldKind::ALL[0] }
}

impl Engine {
    /// Looks up the last name of a path. The root is a collection.
    pub(crate) async fn named_part(
        &self,
        name: &ObjectName,
        path: Path,
        receipt: &mut Receipt,
    ) -> Result<Named, InspectError> {
        let Some((last, map)) = path.fields().split_last() else { return Ok(Named::Collection(path)) };
        let from = (Some(first_of(last.name.clone())), true);
        let (page, context) = self.fields_from(name, map.to_vec().into(), from, (1, usize::MAX), receipt).await?;
        match &page.fields[..] {
            fields if fields.first().is_none_or(|(field, _)| field.name != last.name) => Err(InspectError::NoSuchField),
            [(field, _)] if is_collection(field) => Ok(Named::Collection(path.with_kind(field.kind))),
            fields if fields.iter().any(|(field, _)| is_collection(field)) => Err(InspectError::Siblings),
            _ => Ok(Named::Scalars(page.fields, PartContext { path, shown: Shown::Value, ..context })),
        }
    }

    /// Reads a page of the names of an object, with all fields of each name.
    pub(crate) async fn part_names(
        &self,
        name: &ObjectName,
        path: Path,
        request: PageRequest<Bytes>,
        receipt: &mut Receipt,
    ) -> Result<(Fields, PartContext), InspectError> {
        let from = request.after.map(|after| first_of(name_after(&after)));
        self.fields_from(name, path, (from, true), (request.count_max, request.size_bytes_max), receipt).await
    }

    /// Counts the members of a set, or the names of an object.
    pub(crate) async fn count_names(
        &self,
        name: &ObjectName,
        path: Path,
        receipt: &mut Receipt,
    ) -> Result<u64, InspectError> {
        let Named::Collection(path) = self.named_part(name, path, receipt).await? else {
            return Err(InspectError::NotACollection);
        };
        let is_same = |a: &CellKey, b: &CellKey| {
            a.element == b.element
                && a.path.fields().last().map(|it| &it.name) == b.path.fields().last().map(|it| &it.name)
        };
        self.count_distinct(name, &path, is_same, receipt).await
    }
}
