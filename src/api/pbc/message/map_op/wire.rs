//! The part of the message `MapOp` that both layouts share.

use bytes::Bytes;
use prost::Message;

/// A map operation on the wire. Its elements are still encoded.
///
/// This message is declared by hand, because the layouts use the same field numbers for different messages. The layout
/// is known only after the whole operation was read: see [`MapOp::into_operation`].
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct MapOp {
    /// Released layout: removes. Preview layout: adds. Both are `MapField`.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(super) first: Vec<Bytes>,
    /// Released layout: updates, which are `MapUpdate`. Preview layout: removes, which are `MapField`.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(crate) second: Vec<Bytes>,
    /// Preview layout: updates, which are `MapUpdate`.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(crate) third: Vec<Bytes>,
}
