//! Decodes a `MapOp` into the domain's `MapOperation`. The message has two layouts with conflicting field numbers:
//!
//! | layout | field 1 | field 2 | field 3 |
//! |---|---|---|---|
//! | released, which Riak's clients send | removes | updates | |
//! | preview, which the published specification shows | adds | removes | updates |

mod error;
mod layout;
mod parts;
mod read;
mod wire;

use bytes::Bytes;
use prost::Message;

use self::read::Reader;
use super::generated::map_field::MapFieldType;
use super::generated::{MapField, MapUpdate};
use crate::domain::cell::FieldKind;
use crate::domain::datatype::{FieldOperation, MapOperation};

pub use self::error::MapOpError;
pub use self::layout::{MapOpLayout, MapOpLayoutOption, MapOpOptions};
pub(super) use self::parts::merge_set;
pub(crate) use self::read::field_kind;
pub use self::wire::MapOp;

impl MapOp {
    /// Builds an operation in the released layout, which clients send.
    pub fn released(removes: &[MapField], updates: &[MapUpdate]) -> MapOp {
        MapOp {
            first: removes.iter().map(encode).collect(),
            second: updates.iter().map(encode).collect(),
            third: Vec::new(),
        }
    }

    /// Decodes the operation with all nested operations. Also returns the layout, if the bytes reveal it.
    ///
    /// Field 3, or a `MapField` in field 2, identifies the preview layout. A `MapUpdate` in field 2 identifies the
    /// released layout. An operation with only field 1 could be either, so `options` decides.
    pub fn into_operation(self, options: MapOpOptions) -> Result<(MapOperation, Option<MapOpLayout>), MapOpError> {
        let mut reader = Reader { depth_max: options.depth_max, evidence: None };
        let mut operation = reader.map_op(self, 1)?;
        let accepted = options.layout_for(reader.evidence);
        if let Some(found) = reader.evidence.filter(|found| *found != accepted) {
            return Err(MapOpError::LayoutRefused { accepted, found });
        }
        if accepted == MapOpLayout::Released {
            turn_adds_into_removes(&mut operation);
        }
        Ok((operation, reader.evidence))
    }

    /// Whether this removes fields in the released layout, and adds them in the other.
    pub(crate) fn is_ambiguous(&self) -> bool {
        !self.first.is_empty() && self.second.is_empty() && self.third.is_empty()
    }
}

/// The protocol's name for a kind of field.
pub fn field_type(kind: FieldKind) -> MapFieldType {
    match kind {
        FieldKind::Counter => MapFieldType::Counter,
        FieldKind::Set => MapFieldType::Set,
        FieldKind::Register => MapFieldType::Register,
        FieldKind::Flag => MapFieldType::Flag,
        FieldKind::Map => MapFieldType::Map,
    }
}

/// The reader collects field 1 as adds before it knows the layout. In the released layout, field 1 contains removes.
fn turn_adds_into_removes(operation: &mut MapOperation) {
    std::mem::swap(&mut operation.adds, &mut operation.removes);
    for update in &mut operation.updates {
        if let FieldOperation::Map(nested) = &mut update.operation {
            turn_adds_into_removes(nested);
        }
    }
}

fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

#[cfg(test)]
mod tests;
