//! Stores a plain value. [`Engine::put_with`] lists the steps in order.

use std::pin::pin;

use bytes::Bytes;

use super::datacenters::RemoteSteps;
use super::idempotency::Once;
use super::import::riak_contexts::Use;
use super::large::{LARGE_BYTES_MIN, LARGE_ELEMENTS_MIN, Turn};
use super::objects::count_entries;
use super::reads::unhurried;
use super::{
    Engine, EngineError, Guarantees, ObjectPermit, ObjectView, PutRequest, ReadOptions, WriteOptions, check_hooks,
    consistent,
};
use crate::domain::content::Content;
use crate::domain::context::CausalContext;
use crate::domain::datatype::value::ValueSink;
use crate::domain::delta::Delta;
use crate::domain::expiry::Expiry;
use crate::domain::key::ObjectName;
use crate::domain::metadata::MetadataSize;
use crate::domain::object::{self, ObjectError, Put, PutCondition, Written};
use crate::domain::precondition::Unmet;
use crate::domain::props::BucketProps;
use crate::domain::selection::{LiveCells, Selection};
use crate::domain::{index, object_size};
use crate::store::{Demand, OtherDatacenters};
use crate::support::receipt::Receipt;
use crate::support::telemetry::operation::Operation;
use crate::support::telemetry::tally::{self, Event};

/// The result of a valid put or delete. A retry with a used idempotency key counts as applied.
#[must_use]
pub(crate) enum WriteOutcome {
    Applied,
    /// The put is applied, and the caller asked for the object.
    AppliedAndRead(ObjectView),
    /// A precondition failed, and nothing was written.
    Unmet(Unmet),
}

impl WriteOutcome {
    /// The returned object, or the precondition that failed.
    pub(crate) fn into_result(self) -> Result<Option<ObjectView>, Unmet> {
        match self {
            Self::Applied => Ok(None),
            Self::AppliedAndRead(view) => Ok(Some(view)),
            Self::Unmet(unmet) => Err(unmet),
        }
    }
}

impl Engine {
    /// Stores a value, if the preconditions in `guarantees` hold.
    pub(crate) async fn put_with(
        &self,
        name: &ObjectName,
        mut request: PutRequest,
        guarantees: &Guarantees,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<WriteOutcome, EngineError> {
        let _timer = tally::begin(Operation::Put);
        let (inner, props) = (&self.inner, &*self.plain_props(&name.bucket)?);
        if props.is_consistent() {
            consistent::put(&mut request);
        }
        let return_view = request.return_view;
        let replaces_all =
            guarantees.infers_context && request.context.is_none() && guarantees.preconditions.name_a_state();

        let keyed =
            guarantees.keyed(name, |hash| hash.put(&request.content, &request.indexes).optional(&request.context));
        let is_conditional = request.condition != PutCondition::default() || guarantees.is_conditional();
        let reservation =
            inner.once(keyed, (props, guarantees), request.options.timeout, is_conditional, receipt).await?;
        if reservation.is_repeated() {
            inner.replicate_retry(name, props, request.options).await?;
            let view = if return_view { Some(Box::pin(self.look(name, sink, receipt)).await?) } else { None };
            return Ok(view
                .filter(|view| !view.is_deleted())
                .map_or(WriteOutcome::Applied, WriteOutcome::AppliedAndRead));
        }
        inner.adopt(name, &mut request.context, Use::Vclock, receipt).await?;
        let guarantees = &*self.adopted(name, guarantees, receipt).await?;
        let (mut valid, mut put) =
            ValidPut::validate(self, name, props, request, replaces_all, guarantees, receipt).await?;

        let remote = match self.datacenters() {
            Some(datacenters) => Some(Box::pin(valid.prepare_remote(datacenters, &mut put.context)).await?),
            None => None,
        };
        let (turn, permit) = valid.admit(&put.content).await?;
        let may_be_late = props.is_consistent() && !guarantees.is_conditional();
        if may_be_late && Box::pin(self.is_late(name, props, (put.condition, &put.context), receipt)).await? {
            return Ok(WriteOutcome::Unmet(Unmet::Stale));
        }
        let is_tombstone = put.content.deleted;
        let _sync_on_return = inner.sync_on_write(props, guarantees.sync_on_write, receipt);
        if let Some(unmet) = valid.write(put, turn, reservation, receipt).await? {
            return Ok(WriteOutcome::Unmet(unmet));
        }

        let mut permit = Some(permit);
        if let Some(mut remote) = remote {
            remote.finish(&mut permit).await?;
        }
        if return_view && !props.is_write_once() {
            return valid.read_result(permit, sink, receipt).await.map(WriteOutcome::AppliedAndRead);
        }
        if is_tombstone {
            self.notice_tombstones(name, &inner.store.inspect(name, valid.demand, receipt).await?.values.cells);
        }
        Ok(WriteOutcome::Applied)
    }

    /// Stores a value. If the request asks for it, returns the object afterwards, and the sink gets the value of data
    /// type content.
    ///
    /// # Errors
    /// When the request is refused, or the store fails. After [`EngineError::ValueTooLarge`] the value is stored all
    /// the same.
    pub async fn put(
        &self,
        name: &ObjectName,
        request: PutRequest,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<Option<ObjectView>, EngineError> {
        self.put_with(name, request, &Guarantees::default(), sink, receipt)
            .await?
            .into_result()
            .map_err(|_| ObjectError::Modified.into())
    }

    /// Makes the checks of a put that need no look at the object. Puts the index entries in order, and returns the
    /// context.
    pub(super) fn check_put(
        &self,
        name: &ObjectName,
        props: &BucketProps,
        content: &mut Content,
        indexes: Vec<(Bytes, Option<Bytes>)>,
        context: &[u8],
        options: WriteOptions,
    ) -> Result<CausalContext, EngineError> {
        self.inner.check_name(name)?;
        // Buckets that are written once ignore this option (`riak-behaviour.md#special-buckets`).
        let n_val = options.n_val.filter(|_| !props.is_write_once());
        WriteOptions { n_val, ..options }.check(props)?;
        check_hooks(props)?;
        self.metadata_limits().check(MetadataSize::of(name, content, &indexes))?;
        if !content.user_metadata.is_empty() {
            self.inner.note_deadline(props, self.inner.expiry(props).check_content(content)?);
        }
        content.indexes_unchecked = props.is_write_once();
        content.indexes = if content.indexes_unchecked {
            // Riak stores the word for a missing value here, as it does in metadata.
            let given = |(name, value): (Bytes, Option<Bytes>)| (name, value.unwrap_or("undefined".into()));
            indexes.into_iter().map(given).collect()
        } else {
            index::normalize(indexes)?
        };
        self.inner.context(name, context)
    }

    /// Checks a put's condition against the object as it is now. A malformed context is an error only if the condition
    /// needs the context.
    async fn check_condition(
        &self,
        name: &ObjectName,
        props: &BucketProps,
        context: &[u8],
        condition: PutCondition,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        let seen = self.inner.inspect_unexpired(name, props, receipt).await?.0.values.cells;
        match self.inner.context(name, context) {
            Ok(context) => Ok(condition.check(&context, &seen, props)?),
            Err(undecodable) => match condition.check(&CausalContext::new(), &seen, props) {
                Err(ObjectError::Modified) => Err(undecodable),
                checked => Ok(checked?),
            },
        }
    }

    /// Counts the size of an object that is written. Logs a warning if an object becomes so large that reads are slow.
    fn note_size(&self, name: &ObjectName, written: &Written) {
        let Written { siblings, size_bytes, .. } = *written;
        tally::note_object(true, siblings, size_bytes);
        let warnings = self.inner.options.object_warnings;
        if siblings > warnings.siblings_max || size_bytes > warnings.object_size_bytes_max {
            tally::note(Event::LargeObject, 1);
            let key = String::from_utf8_lossy(&name.key);
            let bucket = String::from_utf8_lossy(&name.bucket.bucket);
            tracing::warn!(
                target: "ombak::engine::objects",
                bucket = &*bucket,
                key = &*key,
                siblings,
                size_bytes,
                "an object is large or has many siblings, which slows down reads"
            );
        }
    }
}

/// The state that the steps of one put share.
struct ValidPut<'a> {
    engine: &'a Engine,
    name: &'a ObjectName,
    props: &'a BucketProps,
    options: WriteOptions,
    guarantees: &'a Guarantees,
    demand: Demand,
    metadata: MetadataSize,
    /// Whether the put replaces all stored values, because its preconditions take the place of a context.
    replaces_all: bool,
}

impl<'a> ValidPut<'a> {
    /// Runs the checks that need no lock on the object.
    async fn validate(
        engine: &'a Engine,
        name: &'a ObjectName,
        props: &'a BucketProps,
        request: PutRequest,
        replaces_all: bool,
        guarantees: &'a Guarantees,
        receipt: &mut Receipt,
    ) -> Result<(Self, Put), EngineError> {
        let PutRequest { mut content, indexes, context, condition, options, .. } = request;
        let condition = if replaces_all { PutCondition::default() } else { condition };
        // Riak first checks the condition, with a separate read (`riak-behaviour.md#put`). So if this read fails, the
        // client gets its error, even if the put has another fault too. For `if_none_match`, a failed read means that
        // there is no object.
        let read = ReadOptions { n_val: options.n_val, ..ReadOptions::default() }.check(props);
        if condition.if_not_modified && !condition.if_none_match {
            read?;
        }
        let context = context.unwrap_or_default();
        let context = match engine.check_put(name, props, &mut content, indexes, &context, options) {
            Ok(context) => context,
            Err(refusal) => {
                if read.is_ok() && !props.is_consistent() {
                    // This needs no permit, because nothing will be written.
                    Box::pin(engine.check_condition(name, props, &context, condition, receipt)).await?;
                }
                return Err(refusal);
            }
        };
        let is_conditional = condition.if_none_match || condition.if_not_modified || guarantees.is_conditional();
        let demand = engine.inner.demand(options.level(&engine.inner, props), options.timeout);
        let demand = Demand { is_conditional, ..demand };
        let metadata = MetadataSize::of(name, &content, &content.indexes);
        let valid = Self { engine, name, props, options, guarantees, demand, metadata, replaces_all };
        Ok((valid, Put { content, context, condition }))
    }

    /// Runs the steps that may wait for other datacenters before the object is locked.
    async fn prepare_remote(
        &mut self,
        datacenters: &'a dyn OtherDatacenters,
        context: &mut CausalContext,
    ) -> Result<Box<RemoteSteps<'a>>, EngineError> {
        *context = datacenters.fetch_replaced(self.name, Some(context.clone()), self.demand).await?;
        RemoteSteps::begin(datacenters, self.name, self.props, self.options, &mut self.demand).await
    }

    /// Waits for write memory and the object's lock. A large put first queues behind other large writes.
    async fn admit(&self, content: &Content) -> Result<(Turn, ObjectPermit<'a>), EngineError> {
        let (inner, MetadataSize { elements, names_bytes }) = (&self.engine.inner, self.metadata);
        let is_large = content.value.len().max(names_bytes) > LARGE_BYTES_MIN || elements > LARGE_ELEMENTS_MIN;
        let turn = inner.large.permit(is_large, names_bytes, self.demand.timeout).await?;
        let size_bytes = object_size::content_bytes(content).saturating_add(names_bytes);
        Ok((turn, inner.permit(self.name, self.props, size_bytes, self.demand).await?))
    }

    /// Commits the value together with the idempotency key, or returns the precondition that failed.
    async fn write(
        &self,
        put: Put,
        turn: Turn,
        mut reservation: Once<'_>,
        receipt: &mut Receipt,
    ) -> Result<Option<Unmet>, EngineError> {
        let Self { engine, name, props, demand, .. } = *self;
        let mut unmet = None;
        let resolve = |seen: LiveCells| {
            let is_stale = || props.is_consistent() && put.condition.check(&put.context, &seen, props).is_err();
            unmet = engine
                .unmet(name, props, &seen, self.guarantees, false)?
                .or_else(|| is_stale().then_some(Unmet::Stale));
            if unmet.is_some() { Ok(None) } else { self.resolve(put, &seen).map(Some) }
        };
        let (inner, race, attempt) = (&engine.inner, engine.race(name, props), reservation.attempt());
        let written =
            turn.run(pin!(inner.overwrite(name, Selection::values(), demand, attempt, receipt, resolve))).await;
        drop(reservation);
        if let Some(race) = race {
            Box::pin(race.end(written.as_ref().copied(), demand)).await;
        }
        written.map_err(|error| self.options.failure(props, error))?;
        Ok(unmet)
    }

    /// Assigns a dot to the value, and computes its delta from the cells that were read.
    fn resolve(&self, mut put: Put, seen: &LiveCells) -> Result<Delta, EngineError> {
        let inner = &self.engine.inner;
        let dot = inner.clock.draw()?;
        put.content.modified = inner.clock.wall();
        if self.replaces_all {
            put.context = object::context_of(seen);
        }
        let may_lag = self.engine.datacenters().is_some();
        let written = put.resolve_with(seen, dot, self.props, inner.options.object_limits, may_lag)?;
        if self.metadata.elements > 0 && written.siblings > 1 {
            // One read or delete handles the metadata of all siblings.
            let kept = written.kept(seen).map(|kept| MetadataSize::of(self.name, kept, &kept.indexes));
            self.engine.metadata_limits().check(kept.fold(self.metadata, |sum, size| sum + size))?;
        }
        self.engine.note_size(self.name, &written);
        count_entries(&written);
        Ok(written.delta)
    }

    /// Reads the object. If no read memory is free, the lock is released before waiting for it.
    async fn read_result(
        &self,
        permit: Option<ObjectPermit<'a>>,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<ObjectView, EngineError> {
        let Self { engine, name, props, demand, .. } = *self;
        engine.inner.hurry(receipt);
        let seen = engine.inner.read_values(name, &Expiry::off(), demand, receipt).await;
        drop(permit);
        let seen = match unhurried(seen, demand, receipt)? {
            Some(seen) => seen,
            None => engine.inner.read_values(name, &Expiry::off(), demand, receipt).await?,
        };
        engine.notice_tombstones(name, &seen.cells);
        engine.view(name, props, seen, sink, demand, receipt).await
    }
}
