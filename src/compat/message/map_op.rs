//! Map operations. They arrive in two layouts, which use the same field numbers.

use bytes::Bytes;
use prost::Message;

use crate::api::pbc::message::generated::MapUpdate;
use crate::api::pbc::message::generated::map_field::MapFieldType;
pub use crate::api::pbc::message::map_op::*;
use crate::domain::{cell, datatype};

impl MapOp {
    /// Detects the layout, and decodes the operation with all nested ones. An operation that does not reveal its layout
    /// is read in the layout that the connection has used before, or else in the released one.
    ///
    /// # Errors
    /// When the operation is malformed, is nested too deep, or has a layout that is not accepted.
    pub fn interpret(&self, options: MapOpOptions) -> Result<MapOpInterpretation, MapOpError> {
        let (operation, detected) = self.clone().into_operation(options)?;
        Ok(MapOpInterpretation { operation: convert(operation, self)?, remember: detected.or(options.remembered) })
    }
}

/// Needs the encoded operation too, because only the public type distinguishes a missing increment from 1.
fn convert(operation: datatype::MapOperation, encoded: &MapOp) -> Result<MapOperation, MapOpDefect> {
    let field = |field: cell::FieldName| FieldName { name: field.name, kind: field_type(field.kind) };
    let encoded_updates = if encoded.third.is_empty() { &encoded.second } else { &encoded.third };
    Ok(MapOperation {
        adds: operation.adds.into_iter().map(field).collect(),
        removes: operation.removes.into_iter().map(field).collect(),
        updates: operation.updates.into_iter().zip(encoded_updates).map(convert_update).collect::<Result<_, _>>()?,
    })
}

fn convert_update((update, encoded): (datatype::FieldUpdate, &Bytes)) -> Result<FieldUpdate, MapOpDefect> {
    let message = MapUpdate::decode(encoded.clone())?;
    let operation = match update.operation {
        datatype::FieldOperation::Counter(amount) => {
            FieldOperation::Counter(message.counter_op.and_then(|op| op.increment).and(Some(amount)))
        }
        datatype::FieldOperation::Set(set) => FieldOperation::Set { adds: set.adds, removes: set.removes },
        datatype::FieldOperation::Register(value) => FieldOperation::Register(value),
        datatype::FieldOperation::Flag(is_enabled) => FieldOperation::Flag(is_enabled),
        datatype::FieldOperation::Map(map) => FieldOperation::Map(convert(map, &message.map_op.unwrap_or_default())?),
    };
    Ok(FieldUpdate { name: update.name, operation })
}

/// The result of [`MapOp::interpret`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MapOpInterpretation {
    /// The operation.
    pub operation: MapOperation,
    /// The value of [`MapOpOptions::remembered`] for the next request of the connection.
    pub remember: Option<MapOpLayout>,
}

/// A decoded map operation. Adds are carried out first, then removes, then updates. Each list keeps its order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MapOperation {
    /// Fields to create with the empty value of their type. Only the preview layout has them.
    pub adds: Vec<FieldName>,
    /// Fields to remove.
    pub removes: Vec<FieldName>,
    /// Operations on fields. They create fields that do not exist.
    pub updates: Vec<FieldUpdate>,
}

/// The name of a map field. Two fields may have the same name if their kinds differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldName {
    /// The name: any bytes, or none.
    pub name: Bytes,
    /// The type of the field's value.
    pub kind: MapFieldType,
}

/// An operation on one field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldUpdate {
    /// The name: any bytes, or none.
    pub name: Bytes,
    /// The operation. Its variant gives the kind of the field.
    pub operation: FieldOperation,
}

/// An operation on the value of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FieldOperation {
    /// Adds an amount to a counter. `None` means 1.
    Counter(Option<i64>),
    /// Changes a set. Adds are carried out first.
    Set {
        /// Members to add.
        adds: Vec<Bytes>,
        /// Members to remove.
        removes: Vec<Bytes>,
    },
    /// Assigns a register. `None` removes its value.
    Register(Option<Bytes>),
    /// Enables or disables a flag.
    Flag(bool),
    /// Changes a nested map.
    Map(MapOperation),
}
