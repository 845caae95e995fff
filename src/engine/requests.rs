//! Writes of plain objects as front ends pass them to the engine, and what a client can demand of any write.

use std::time::Duration;

use bytes::Bytes;

use super::{ReadOptions, WriteOptions};
use crate::domain::content::Content;
use crate::domain::datatype::condition::Conditions;
use crate::domain::idempotency::IdempotencyKey;
use crate::domain::object::PutCondition;
use crate::domain::precondition::Preconditions;
use crate::domain::props::SyncOnWrite;
use crate::domain::quorum::Quorum;

/// What a client can demand of a write. The conditions are decided under the object's lock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Guarantees {
    pub(crate) preconditions: Preconditions,
    /// The context that the object must have. It fails like [`PutCondition::if_not_modified`].
    pub(crate) if_context: Option<Bytes>,
    /// Whether a put is refused if the object has changed since its context was read.
    pub(crate) needs_current_context: bool,
    pub(crate) sync_on_write: Option<SyncOnWrite>,
    pub(crate) idempotency_key: Option<IdempotencyKey>,
    /// Whether a refusal that depends on the stored data uses the idempotency key, so that retries get it too.
    pub(crate) is_final: bool,
    /// Whether the write is known to be a retry. Its key is then looked up in every datacenter.
    pub(crate) is_retry: bool,
    /// Whether an update may remove what is not there. Its removals then create neither the object nor any field.
    pub(crate) ignores_absent: bool,
    /// Whether a put without a context replaces the state that its preconditions name.
    pub(crate) infers_context: bool,
    /// Whether a write is refused if it has a mistaken [dotted name](crate::domain::datatype::dotted), or needs a context
    /// and has that of another object. Riak accepts both.
    pub(crate) refuses_mistakes: bool,
    /// Whether an update returns an [`UpdatedObject`](super::UpdatedObject), and leaves its sink empty.
    pub(crate) returns_object: bool,
}

impl Guarantees {
    #[inline]
    pub(super) fn is_conditional(&self) -> bool {
        !self.preconditions.is_empty() || self.if_context.is_some() || self.needs_current_context
    }
}

/// What a client can demand of an update, in addition to the guarantees of any write.
#[derive(Debug, Default)]
pub struct UpdateGuarantees {
    pub(crate) write: Guarantees,
    /// Conditions on the value of a data type before an update.
    pub(crate) conditions: Conditions,
    /// Whether an update is refused if it adds a field that exists.
    pub(crate) adds_only_new_fields: bool,
    /// Whether an update replaces the whole value. Its context, if it has one, must then be current.
    pub(crate) replaces_value: bool,
    /// The expiry time that a replacement repeats from a read. The replacement is refused if the client has edited it.
    pub(crate) expires_at: Option<Duration>,
}

impl From<Guarantees> for UpdateGuarantees {
    fn from(write: Guarantees) -> Self {
        Self { write, ..Self::default() }
    }
}

/// A put, as a front end passes it to the engine.
#[derive(Debug)]
pub(crate) struct PutRequest {
    /// The new value with its metadata. The engine sets the modification time and the index entries.
    pub content: Content,
    /// The index entries as the client gave them. An entry may lack its value.
    pub indexes: Vec<(Bytes, Option<Bytes>)>,
    /// The context's bytes, if the client sent any.
    pub context: Option<Bytes>,
    pub condition: PutCondition,
    /// Quorums and timeout.
    pub options: WriteOptions,
    /// Whether the client wants to see the object afterwards.
    pub return_view: bool,
}

/// A delete, as a front end passes it to the engine.
#[derive(Debug)]
pub(crate) struct DeleteRequest {
    /// The context's bytes, if the client sent any. With an empty context all values stay, and the tombstone becomes
    /// another sibling.
    pub context: Option<Bytes>,
    /// The quorum of the read and of the write, where these have none of their own.
    pub rw: Option<Quorum>,
    /// The options for the read. A delete without a context reads first.
    pub read: ReadOptions,
    /// The options for the write.
    pub write: WriteOptions,
}
