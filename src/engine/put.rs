//! Stores a plain value.

use std::mem;

use bytes::Bytes;

use super::coordinator::{Change, Coordinator, Ending, Kind, Planned, Resolution, Size, Write};
use super::large::{LARGE_BYTES_MIN, LARGE_ELEMENTS_MIN};
use super::objects::count_entries;
use super::{
    Engine, EngineError, Guarantees, ObjectView, PutRequest, ReadOptions, WriteOptions, check_hooks, consistent,
};
use crate::domain::cell::Path;
use crate::domain::content::Content;
use crate::domain::datatype::value::ValueSink;
use crate::domain::delta::Delta;
use crate::domain::dot::Dot;
use crate::domain::expiry::Expiry;
use crate::domain::floor::{Floor, FloorTarget};
use crate::domain::key::ObjectName;
use crate::domain::metadata::MetadataSize;
use crate::domain::object::{self, ObjectError, Put, PutCondition, Written};
use crate::domain::precondition::Unmet;
use crate::domain::props::BucketProps;
use crate::domain::selection::LiveCells;
use crate::domain::{deadline, index, object_size};
use crate::support::receipt::Receipt;
use crate::support::telemetry::operation::Operation;
use crate::support::telemetry::rate_limit;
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
    pub(crate) async fn put(
        &self,
        name: &ObjectName,
        request: PutRequest,
        guarantees: &Guarantees,
        mut sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<WriteOutcome, EngineError> {
        let _timer = tally::begin(Operation::Put);
        let (inner, props) = (&self.inner, &*self.plain_props(&name.bucket)?);
        let return_view = request.return_view;
        let is_tombstone = request.content.deleted;
        let Planned { mut write, change: mut put, key } = self.plan_put(name, props, request, guarantees);

        let mut coordinator = Coordinator::default();
        match coordinator.run(&mut write, &mut put, key, sink.as_deref_mut().filter(|_| return_view), receipt).await? {
            Ending::Written | Ending::Unchanged => {}
            Ending::Unmet(unmet) => return Ok(WriteOutcome::Unmet(*unmet)),
            Ending::Invalid(error) => return Box::pin(put.check_condition(&mut write, receipt)).await.and(Err(*error)),
            Ending::Replayed => {
                let view = if return_view { Some(Box::pin(self.look(name, sink, receipt)).await?) } else { None };
                let view = view.filter(|view| !view.is_deleted());
                return Ok(view.map_or(WriteOutcome::Applied, WriteOutcome::AppliedAndRead));
            }
        }
        if return_view && !props.is_write_once() {
            inner.hurry(receipt);
            let read = inner.read_values(name, &Expiry::off(), write.demand, receipt).await;
            let seen = match coordinator.unlock_after(read, &write, receipt)? {
                Some(seen) => seen,
                None => inner.read_values(name, &Expiry::off(), write.demand, receipt).await?,
            };
            self.notice_tombstones(name, &seen.cells);
            return self.view(name, props, seen, sink, write.demand, receipt).await.map(WriteOutcome::AppliedAndRead);
        }
        if is_tombstone {
            self.notice_tombstones(name, &inner.store.inspect(name, write.demand, receipt).await?.values.cells);
        }
        Ok(WriteOutcome::Applied)
    }

    #[inline(always)]
    pub(super) fn plan_put<'a>(
        &'a self,
        name: &'a ObjectName,
        props: &'a BucketProps,
        mut request: PutRequest,
        guarantees: &'a Guarantees,
    ) -> Planned<'a, PutChange> {
        if props.is_consistent() {
            consistent::put(&mut request);
        }
        let PutRequest { content, indexes, context, condition, options, .. } = request;
        let key = guarantees.keyed(name, None, |hash| hash.put(&content, &indexes).optional(&context));
        let replaces_all = guarantees.infers_context && context.is_none() && guarantees.preconditions.name_a_state();
        let condition = if replaces_all { PutCondition::default() } else { condition };
        let change = PutChange { content, indexes, condition, replaces_all, metadata: MetadataSize::default() };
        let mut write = Write::new(self, Kind::Put, name, props, context, options, guarantees);
        write.demand.is_conditional |= condition != PutCondition::default();
        write.consistency = props.is_consistent().then_some(condition);
        Planned { write, change, key }
    }

    /// Makes the checks of a put that need no look at the object. Puts the index entries in order.
    pub(super) fn check_put(
        &self,
        name: &ObjectName,
        props: &BucketProps,
        content: &mut Content,
        indexes: Vec<(Bytes, Option<Bytes>)>,
        options: WriteOptions,
    ) -> Result<(), EngineError> {
        self.inner.check_name(name)?;
        // Buckets that are written once ignore this option (`riak-behaviour.md#special-buckets`).
        let n_val = options.n_val.filter(|_| !props.is_write_once());
        WriteOptions { n_val, ..options }.check(props)?;
        check_hooks(props)?;
        self.metadata_limits().check(MetadataSize::of(name, content, &indexes))?;
        content.indexes_unchecked = props.is_write_once();
        content.indexes = if content.indexes_unchecked {
            // Riak stores the word for a missing value here, as it does in metadata.
            let given = |(name, value): (Bytes, Option<Bytes>)| (name, value.unwrap_or("undefined".into()));
            indexes.into_iter().map(given).collect()
        } else {
            index::normalize(indexes)?
        };
        Ok(())
    }

    /// Counts the size of an object that is written. Logs a warning if an object becomes so large that reads are slow.
    fn note_size(&self, name: &ObjectName, written: &Written) {
        let Written { siblings, size_bytes, .. } = *written;
        tally::note_object(true, siblings, size_bytes);
        let warnings = self.inner.options.object_warnings;
        if siblings > warnings.siblings_max || size_bytes > warnings.object_size_bytes_max {
            tally::note(Event::LargeObject, 1);
            let Some(suppressed) = rate_limit::admit(name) else { return };
            let key = String::from_utf8_lossy(&name.key);
            let bucket = String::from_utf8_lossy(&name.bucket.bucket);
            tracing::warn!(
                bucket = &*bucket,
                key = &*key,
                siblings,
                size_bytes,
                suppressed,
                "an object is large or has many siblings, which slows down reads"
            );
        }
    }
}

pub(super) struct PutChange {
    content: Content,
    /// The index entries as the client sent them. Validation moves them into the content.
    indexes: Vec<(Bytes, Option<Bytes>)>,
    condition: PutCondition,
    /// Whether the put replaces all stored values, because its preconditions take the place of a context.
    replaces_all: bool,
    metadata: MetadataSize,
}

impl PutChange {
    /// Checks the condition of an invalid put. Riak checks the condition first, with a separate read, so the client gets
    /// that error (`riak-behaviour.md#put`).
    async fn check_condition(&self, write: &mut Write<'_>, receipt: &mut Receipt) -> Result<(), EngineError> {
        if check_read(write).is_err() || write.props.is_consistent() {
            return Ok(());
        }
        write.translate_contexts(receipt).await?;
        let seen = write.engine.inner.inspect_unexpired(write.name, write.props, receipt).await?.0.values.cells;
        let decoded = write.decode_context();
        let checked = self.condition.check(&write.context.take().unwrap_or_default(), &seen, write.props);
        // A malformed context is an error only if the condition needs the context.
        if let Err(ObjectError::Modified) = checked {
            decoded?;
        }
        Ok(checked?)
    }
}

/// Checks the quorums of the read with which Riak would check the condition.
fn check_read(write: &Write<'_>) -> Result<(), EngineError> {
    Ok(ReadOptions { n_val: write.options.n_val, ..ReadOptions::default() }.check(write.props)?)
}

impl Change for PutChange {
    fn validate(&mut self, write: &mut Write<'_>) -> Result<(), EngineError> {
        // For `if_none_match`, a failed read means that there is no object.
        if self.condition.if_not_modified && !self.condition.if_none_match {
            check_read(write)?;
        }
        let indexes = mem::take(&mut self.indexes);
        write.engine.check_put(write.name, write.props, &mut self.content, indexes, write.options)?;
        if !self.content.user_metadata.is_empty() {
            deadline::check_new(write.expiry.check_content(&self.content)?)?;
        }
        self.metadata = MetadataSize::of(write.name, &self.content, &self.content.indexes);
        write.decode_context()
    }

    fn validate_early(&self, Write { engine, props, .. }: &Write<'_>) -> Result<(), EngineError> {
        let size_bytes = object_size::object_bytes([&self.content], props.dvv_enabled);
        Ok(engine.inner.options.object_limits.check(1, size_bytes, props)?)
    }

    fn size(&self) -> Size {
        let MetadataSize { elements, names_bytes } = self.metadata;
        let is_large = self.content.value.len().max(names_bytes) > LARGE_BYTES_MIN || elements > LARGE_ELEMENTS_MIN;
        Size {
            elements,
            has_edit: false,
            content_bytes: object_size::content_bytes(&self.content),
            names_bytes,
            is_large,
        }
    }

    fn preview(&self, write: &Write<'_>, dot: Dot, seen: LiveCells) -> Result<Delta, EngineError> {
        let context = seen.data_type_clock();
        let is_seen = write.context.as_ref().is_some_and(|sent| sent.covers_all(&context));
        let floor = Floor { target: FloorTarget::Subtree(Path::root()), context };
        let is_replaced = is_seen || self.replaces_all || !write.props.keeps_siblings();
        Ok(Delta { dot, puts: Vec::new(), floors: Vec::from_iter(is_replaced.then_some(floor)) })
    }

    fn resolve(&mut self, write: &Write<'_>, seen: LiveCells) -> Result<Resolution, EngineError> {
        if let Some(unmet) = write.unmet(&seen)? {
            return Ok(Err(unmet));
        }
        if write.has_foreign_context() && object::exists(&seen) {
            return Ok(Err(Unmet::ForeignContext));
        }
        let Write { engine, name, props, .. } = *write;
        let dot = engine.inner.clock.draw()?;
        self.content.modified = engine.inner.clock.wall();
        let context =
            if self.replaces_all { object::context_of(&seen) } else { write.context.clone().unwrap_or_default() };
        let put = Put { content: mem::take(&mut self.content), context, condition: self.condition };
        let may_lag = engine.datacenters().is_some();
        let written = put.resolve(&seen, dot, props, engine.inner.options.object_limits, may_lag)?;
        if self.metadata.elements > 0 && written.siblings > 1 {
            // One read or delete handles the metadata of all siblings.
            let kept = written.kept(&seen).map(|kept| MetadataSize::of(name, kept, &kept.indexes));
            engine.metadata_limits().check(kept.fold(self.metadata, |sum, size| sum + size))?;
        }
        engine.note_size(name, &written);
        count_entries(&written);
        Ok(Ok(Some(written.delta)))
    }
}
