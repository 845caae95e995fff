//! A map operation, independent of its layout.

use bytes::Bytes;

use crate::api::pbc::message::generated::map_field::MapFieldType;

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

impl MapOperation {
    /// Corrects an operation in the released layout. The parser takes the elements of field 1 for adds until it knows
    /// the layout. In the released layout they are removes.
    pub(super) fn turn_adds_into_removes(&mut self) {
        std::mem::swap(&mut self.adds, &mut self.removes);
        for update in &mut self.updates {
            if let FieldOperation::Map(nested) = &mut update.operation {
                nested.turn_adds_into_removes();
            }
        }
    }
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
