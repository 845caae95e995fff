//! Parses map operations and detects their layout.

use std::ops::Range;

use bytes::Bytes;
use prost::{DecodeError, Message};

use super::error::{MapOpDefect, MapOpError};
use super::layout::MapOpLayout;
use super::parts::{FieldParts, UpdateParts};
use super::wire::MapOp;
use crate::api::pbc::message::generated::map_field::MapFieldType;
use crate::api::pbc::message::generated::map_update::FlagOp;
use crate::api::pbc::message::generated::{MapField, MapUpdate, SetOp};
use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::datatype::{FieldOperation, FieldUpdate, MapOperation, SetOperation};
use crate::support::slices::{narrow, range_in};

/// Parses an operation, and remembers the layout that its parts reveal.
pub(super) struct Reader {
    pub(super) depth_max: usize,
    pub(super) evidence: Option<MapOpLayout>,
}

impl Reader {
    /// Parses an operation at this depth. It returns the elements of field 1 as adds, since the layout is not known
    /// yet.
    pub(super) fn map_op(&mut self, map_op: MapOp, depth: usize) -> Result<MapOperation, MapOpError> {
        if depth > self.depth_max {
            return Err(MapOpError::TooDeep { depth_max: self.depth_max });
        }
        let updates = Vec::with_capacity(map_op.second.len() + map_op.third.len());
        let mut operation = MapOperation { adds: Vec::new(), removes: Vec::new(), updates };
        for element in &map_op.first {
            let field = FieldParts::decode(element).map_err(|error| named::<MapField>(element, error))?;
            operation.adds.push(field_name(element, field)?);
        }
        for element in map_op.second {
            // At number 2, a `MapField` has a varint, and a `MapUpdate` has a message.
            let mut update = UpdateParts::default();
            match update.merge(&element) {
                Ok(()) => {
                    self.note(MapOpLayout::Released)?;
                    let (name, parsed) = self.update(&element, &mut update, depth)?;
                    operation.updates.push(FieldUpdate { name: narrow(element, name), operation: parsed });
                }
                Err(error) => {
                    let field = FieldParts::decode(&element).ok().filter(|field| field.kind.is_some());
                    let field = field.ok_or_else(|| named::<MapUpdate>(&element, error))?;
                    self.note(MapOpLayout::Preview)?;
                    operation.removes.push(field_name(&element, field)?);
                }
            }
        }
        for element in map_op.third {
            self.note(MapOpLayout::Preview)?;
            let mut update = UpdateParts::default();
            update.merge(&element).map_err(|error| named::<MapUpdate>(&element, error))?;
            let (name, parsed) = self.update(&element, &mut update, depth)?;
            operation.updates.push(FieldUpdate { name: narrow(element, name), operation: parsed });
        }
        Ok(operation)
    }

    fn note(&mut self, found: MapOpLayout) -> Result<(), MapOpDefect> {
        match self.evidence.replace(found) {
            Some(before) if before != found => Err(MapOpDefect::MixedLayouts),
            _ => Ok(()),
        }
    }

    /// Parses the update of a field, and locates the field's name in the element. Like Riak, it ignores operations for
    /// other types than the field's.
    #[inline(always)]
    fn update(
        &mut self,
        element: &Bytes,
        update: &mut UpdateParts<'_>,
        depth: usize,
    ) -> Result<(Range<usize>, FieldOperation), MapOpError> {
        let field = update.field.ok_or(MapOpDefect::FieldMissing)?;
        let (name, kind) = name_and_type(field)?;
        let missing = MapOpDefect::OperationMissing { kind };
        let operation = match kind {
            MapFieldType::Counter => FieldOperation::Counter(update.increment.ok_or(missing)?.unwrap_or(1)),
            MapFieldType::Set => {
                let SetOp { adds, removes } = update.set_op.take().ok_or(missing)?;
                FieldOperation::Set(SetOperation { adds, removes })
            }
            // Only this operation may be missing: clients leave it out for a null value.
            MapFieldType::Register => FieldOperation::Register(update.register.map(|value| element.slice_ref(value))),
            MapFieldType::Flag => {
                let number = update.flag.ok_or(missing)?;
                match FlagOp::try_from(number) {
                    Ok(FlagOp::Enable) => FieldOperation::Flag(true),
                    Ok(FlagOp::Disable) => FieldOperation::Flag(false),
                    Err(_) => return Err(MapOpDefect::FlagOperationUnknown { number }.into()),
                }
            }
            MapFieldType::Map => {
                let nested = update.map_op.take().ok_or(missing)?;
                FieldOperation::Map(self.map_op(*nested, depth + 1)?)
            }
        };
        Ok((range_in(element, name), operation))
    }
}

fn field_name(element: &Bytes, field: FieldParts<'_>) -> Result<FieldName, MapOpDefect> {
    let (name, wire_type) = name_and_type(field)?;
    Ok(FieldName { name: element.slice_ref(name), kind: field_kind(wire_type) })
}

pub(crate) fn field_kind(wire_type: MapFieldType) -> FieldKind {
    match wire_type {
        MapFieldType::Counter => FieldKind::Counter,
        MapFieldType::Set => FieldKind::Set,
        MapFieldType::Register => FieldKind::Register,
        MapFieldType::Flag => FieldKind::Flag,
        MapFieldType::Map => FieldKind::Map,
    }
}

#[inline]
fn name_and_type(field: FieldParts<'_>) -> Result<(&[u8], MapFieldType), MapOpDefect> {
    let name = field.name.ok_or(MapOpDefect::NameMissing)?;
    let number = field.kind.ok_or(MapOpDefect::TypeMissing)?;
    let kind = MapFieldType::try_from(number).map_err(|_| MapOpDefect::TypeUnknown { number })?;
    Ok((name, kind))
}

/// The error of an element in the words of the generated decoder, which name the field.
#[cold]
fn named<M: Message + Default>(element: &Bytes, error: DecodeError) -> MapOpDefect {
    M::decode(element.clone()).err().unwrap_or(error).into()
}
