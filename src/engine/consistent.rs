//! Strongly consistent buckets (`riak-behaviour.md#special-buckets`). Their requests are ordinary ones: a write gets a
//! condition, and the quorums that a client names give way to a majority.

use std::sync::Arc;

use super::{DeleteRequest, Engine, EngineError, Inner, PutRequest, ReadOptions, WriteOptions};
use crate::domain::key::BucketName;
use crate::domain::object::PutCondition;
use crate::domain::props::BucketProps;
use crate::domain::riak_clock;
use crate::support::telemetry::tally::{self, Event};

impl Inner {
    /// The properties of a bucket as they hold for plain objects.
    pub(super) fn object_props(&self, bucket: &BucketName) -> Option<Arc<BucketProps>> {
        let props = self.buckets.props(bucket)?;
        Some(if props.is_consistent() { Arc::new(props.as_consistent()) } else { props })
    }
}

impl Engine {
    /// Checks that conditional writes exclude each other across all servers.
    pub(crate) fn check_consistency(&self) -> Result<(), EngineError> {
        let are_global = self.inner.store.mode().shared().is_none_or(|shared| shared.has_global_conditions());
        if are_global { Ok(()) } else { Err(EngineError::ConsistentUnavailable) }
    }
}

pub(super) fn read(options: ReadOptions) -> ReadOptions {
    tally::note(Event::ConsistentGet, 1);
    ReadOptions { timeout: options.timeout, ..ReadOptions::default() }
}

/// A put needs the current context, or none if there is no value. Its own conditions do not count.
pub(super) fn put(request: &mut PutRequest) {
    tally::note(Event::ConsistentPut, 1);
    let has_context = request.context.as_deref().is_some_and(|context| !riak_clock::is_empty(context));
    request.condition = PutCondition { if_none_match: !has_context, if_not_modified: has_context };
    request.options = WriteOptions { timeout: request.options.timeout, ..WriteOptions::default() };
}

/// A delete with a context needs the current one. Returns that condition.
pub(super) fn delete(request: &mut DeleteRequest) -> PutCondition {
    tally::note(Event::ConsistentPut, 1);
    (request.rw, request.read) = (None, ReadOptions::default());
    request.write = WriteOptions { timeout: request.write.timeout, ..WriteOptions::default() };
    PutCondition { if_none_match: false, if_not_modified: request.context.is_some() }
}
