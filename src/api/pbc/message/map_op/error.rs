//! The errors of map operations.

use thiserror::Error;

use super::layout::MapOpLayout;
use crate::api::pbc::message::generated::map_field::MapFieldType;

/// A map operation cannot be interpreted.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MapOpError {
    /// The bytes are not a valid map operation in any layout.
    #[error("malformed map operation: {0}")]
    Malformed(#[from] MapOpDefect),
    /// The server does not accept the layout of the operation.
    #[error("map operation in the {found:?} layout, only {accepted:?} is accepted here")]
    LayoutRefused {
        /// The layout that is accepted.
        accepted: MapOpLayout,
        /// The layout of the operation.
        found: MapOpLayout,
    },
    /// The operation has only field 1, and nothing shows which layout the client means.
    #[error(
        "ambiguous MapOp: field 1 means `removes` in the released layout and `adds` in the preview layout, so nothing \
         was changed. Include an update in the same message, or set map_op_layout on the server"
    )]
    Ambiguous,
    /// The operations are nested too deep.
    #[error("map operations are nested more than {depth_max} levels deep")]
    TooDeep {
        /// The largest depth that is allowed.
        depth_max: usize,
    },
}

/// The reason why a map operation is malformed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MapOpDefect {
    /// An element is not a valid protobuf message.
    #[error(transparent)]
    Undecodable(#[from] prost::DecodeError),
    /// Some parts have the released layout, and others the preview layout.
    #[error("the operation mixes the released and preview MapOp layouts: use only one layout")]
    MixedLayouts,
    /// An update names no field.
    #[error("an update must specify a field")]
    FieldMissing,
    /// A field has no name.
    #[error("a field must have a name")]
    NameMissing,
    /// A field has no type.
    #[error("a field must have a type")]
    TypeMissing,
    /// A field has a type that does not exist.
    #[error("unknown field type {number}")]
    TypeUnknown {
        /// The type's number.
        number: i32,
    },
    /// An update has no operation for its field's type.
    #[error("an update of a {kind:?} field without its operation")]
    OperationMissing {
        /// The field's type.
        kind: MapFieldType,
    },
    /// The operation of a flag is neither enable nor disable.
    #[error("unknown flag operation {number}")]
    FlagOperationUnknown {
        /// The number of the operation.
        number: i32,
    },
}
