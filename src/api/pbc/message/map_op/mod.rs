//! Map operations. They arrive in two layouts, which use the same field numbers.

mod error;
mod layout;
mod operation;
mod parts;
mod read;
mod wire;

use bytes::Bytes;
use prost::Message;

use self::read::Reader;
use super::generated::{MapField, MapUpdate};

pub use self::error::{MapOpDefect, MapOpError};
pub use self::layout::{MapOpLayout, MapOpLayoutOption, MapOpOptions};
pub use self::operation::{FieldName, FieldOperation, FieldUpdate, MapOperation};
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

    /// Detects the layout, and decodes the operation with all nested ones.
    ///
    /// A field 3, or a field 2 with a `MapField`, means the preview layout. A field 2 with a `MapUpdate` means the
    /// released layout. An operation with only field 1 could be either. It is read in the layout that the connection
    /// has used before, or else in the released one.
    ///
    /// # Errors
    /// When the operation is malformed, is nested too deep, or has a layout that is not accepted.
    pub fn interpret(&self, options: MapOpOptions) -> Result<MapOpInterpretation, MapOpError> {
        let mut reader = Reader { depth_max: options.depth_max, evidence: None };
        let mut operation = reader.map_op(self, 1)?;
        let evidence = reader.evidence;
        let accepted = match options.layout {
            MapOpLayoutOption::Auto => evidence.or(options.remembered).unwrap_or(MapOpLayout::Released),
            MapOpLayoutOption::Released => MapOpLayout::Released,
            MapOpLayoutOption::Preview => MapOpLayout::Preview,
        };
        if let Some(found) = evidence
            && found != accepted
        {
            return Err(MapOpError::LayoutRefused { accepted, found });
        }
        if accepted == MapOpLayout::Released {
            operation.turn_adds_into_removes();
        }
        Ok(MapOpInterpretation { operation, remember: evidence.or(options.remembered) })
    }

    /// Whether this removes fields in the released layout, and adds them in the other.
    pub(crate) fn is_ambiguous(&self) -> bool {
        !self.first.is_empty() && self.second.is_empty() && self.third.is_empty()
    }
}

/// The result of [`MapOp::interpret`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MapOpInterpretation {
    /// The operation.
    pub operation: MapOperation,
    /// The value of [`MapOpOptions::remembered`] for the next request of the connection.
    pub remember: Option<MapOpLayout>,
}

fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

#[cfg(test)]
mod tests;
