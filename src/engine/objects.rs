//! Plain objects: get, put, delete.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use md5::{Digest, Md5};
use xxhash_rust::xxh3::xxh3_64;

use super::idempotency::Once;
use super::import::riak_contexts::Use;
use super::large::{LARGE_BYTES_MIN, LARGE_ELEMENTS_MIN};
use super::reads::{send_value, unhurried};
use super::{
    DeleteRequest, Engine, EngineError, Guarantees, PutRequest, ReadOptions, WriteOptions, check_hooks, consistent,
};
use crate::domain::content::Content;
use crate::domain::context::{CausalContext, ObjectIdentity};
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::ValueSink;
use crate::domain::dot::{ActorId, Dot};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::metadata::{MetadataLimits, MetadataSize};
use crate::domain::object::{self, Delete, ObjectError, Put, PutCondition, Written};
use crate::domain::precondition::{Unmet, Version};
use crate::domain::props::BucketProps;
use crate::domain::quorum::Quorum;
use crate::domain::selection::{LiveCells, Selection};
use crate::domain::{base62, index, object_size};
use crate::store::{Demand, Seen};
use crate::support::budget::Allowance;
use crate::support::receipt::Receipt;
use crate::support::telemetry::operation::Operation;
use crate::support::telemetry::tally::{self, Event};

/// A plain object as a client sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObjectView {
    /// The values side by side, in a stable order. The list is empty when there is no object.
    pub siblings: Vec<(Dot, Content)>,
    /// Data type content, which an object can have besides its values.
    pub typed: Option<TypedContent>,
    /// The context that says what the client has now seen.
    pub context: CausalContext,
}

/// Data type content as plain requests see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TypedContent {
    /// Its last update. If several actors have written, the actor is a hash of all their last updates.
    pub dot: Dot,
    /// The data type.
    pub data_type: DataType,
}

impl ObjectView {
    /// Whether there is nothing, or nothing but tombstones.
    pub fn is_deleted(&self) -> bool {
        self.typed.is_none() && self.siblings.iter().all(|(_, content)| content.deleted)
    }

    /// The context of a deleted object for a client, as long as it has a tombstone.
    pub(crate) fn tombstone_context(&self, name: &ObjectName) -> Option<Bytes> {
        (!self.siblings.is_empty()).then(|| self.context.encode(ObjectIdentity::of(name)))
    }

    /// The entity tag and the time of the last change. They depend on the values alone: where several servers write,
    /// two readers of the same values may get different contexts.
    pub(crate) fn version(&self, name: &ObjectName) -> Version {
        let typed = self.typed.map(|typed| (typed.dot, Duration::from_micros(typed.dot.time.0)));
        let values = || self.siblings.iter().map(|(dot, content)| (*dot, content.modified)).chain(typed);
        let mut dots = values().map(|(dot, _)| dot);
        let tag = if values().count() > 1 {
            let context = dots.collect::<CausalContext>().encode(ObjectIdentity::of(name));
            // A reader whose context omits a sibling may also lack an earlier sibling of the same actor.
            let is_whole = self.siblings.iter().all(|(dot, _)| self.context.covers(*dot));
            let hash = Md5::new_with_prefix(context).chain_update(if is_whole { "" } else { "partial" });
            Some(base62::encode(hash.finalize().into()).into())
        } else {
            dots.next().map(Dot::vtag)
        };
        Version { tag, modified: values().map(|(_, modified)| modified).max() }
    }
}

impl Engine {
    /// Does the same as [`get`](Self::get) for the conditions of a write, which must not wait for the memory of answers.
    /// Of each plain value, the view has only the media type, the encodings and the time.
    ///
    /// # Errors
    /// The same.
    pub(crate) async fn get_versions(
        &self,
        name: &ObjectName,
        options: ReadOptions,
        receipt: &mut Receipt,
    ) -> Result<ObjectView, EngineError> {
        let patience = options.timeout.unwrap_or(self.inner.options.request_timeout_default);
        receipt.memory = Allowance::new(&self.inner.budget.comparisons, patience);
        let mut view = self.get(name, options, None, receipt).await;
        for (_, content) in view.iter_mut().flat_map(|view| &mut view.siblings) {
            // A slice would keep the whole row in memory.
            let texts = [&content.content_type, &content.charset, &content.content_encoding];
            let [content_type, charset, content_encoding] =
                texts.map(|text| text.as_deref().map(Bytes::copy_from_slice));
            let Content { modified, deleted, .. } = *content;
            *content = Content { content_type, charset, content_encoding, modified, deleted, ..Content::default() };
        }
        receipt.memory = Allowance::default();
        view
    }

    /// The limits on the metadata of an object. A put beyond them fails with [`EngineError::UpdateLimit`].
    pub(crate) fn metadata_limits(&self) -> MetadataLimits {
        MetadataLimits::beside(self.inner.options.update_limits)
    }

    /// Reads an object. If a sink is given, it gets the value of data type content.
    ///
    /// # Errors
    /// [`EngineError::ValueTooLarge`] when the sink takes no more, and all that a read can meet.
    pub async fn get(
        &self,
        name: &ObjectName,
        options: ReadOptions,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<ObjectView, EngineError> {
        let _counted = tally::begin(Operation::Get);
        let inner = &self.inner;
        let props = self.plain_props(&name.bucket)?;
        let options = if props.is_consistent() { consistent::read(options) } else { options };
        options.check(&props)?;
        let demand = inner.demand(options.level(inner, &props), options.timeout);
        if props.is_consistent() {
            inner.consult_datacenters(name).await?;
        }
        let seen = inner.read_values(name, demand, receipt).await;
        let seen = inner.unexpired(&props, seen.map_err(|error| options.failure(&props, error))?);
        options.check_confirmed(&props, &seen.cells)?;
        self.notice_tombstones(name, &seen.cells);
        let view = self.view(name, &props, seen, sink, demand, receipt).await?;
        if !view.siblings.is_empty() {
            let contents = view.siblings.iter().map(|(_, content)| content);
            tally::note_object(false, view.siblings.len(), object_size::object_bytes(contents, false));
        }
        Ok(view)
    }

    /// Reads an object for a request that reads many, such as a MapReduce job. It asks for no quorum, whatever the
    /// bucket says.
    ///
    /// # Errors
    /// [`EngineError::ValueTooLarge`] when the sink takes no more, and all that a read can meet.
    pub async fn look(
        &self,
        name: &ObjectName,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<ObjectView, EngineError> {
        let props = self.plain_props(&name.bucket)?;
        let demand = self.inner.majority_of(&props);
        if props.is_consistent() {
            self.inner.consult_datacenters(name).await?;
        }
        let seen = self.inner.read_values(name, demand, receipt).await?;
        self.view(name, &props, self.inner.unexpired(&props, seen), sink, demand, receipt).await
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
            .map_err(|_| ObjectError::Modified.into())
    }

    /// [`put`](Self::put) with guarantees. If a precondition is unmet, nothing is written.
    pub(crate) async fn put_with(
        &self,
        name: &ObjectName,
        mut request: PutRequest,
        guarantees: &Guarantees,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<Result<Option<ObjectView>, Unmet>, EngineError> {
        let _counted = tally::begin(Operation::Put);
        let inner = &self.inner;
        let props = self.plain_props(&name.bucket)?;
        if props.is_consistent() {
            consistent::put(&mut request);
        }
        let PutRequest { mut content, indexes, mut context, condition, options, return_view } = request;
        let replaces_all = guarantees.infers_context && context.is_none() && guarantees.preconditions.name_a_state();
        let condition = if replaces_all { PutCondition::default() } else { condition };
        let mut once = match guarantees.keyed(name, |hash| hash.put(&content, &indexes).optional(&context)) {
            Some(keyed) => Box::pin(inner.once(keyed, (&props, guarantees), options.timeout, receipt)).await?,
            None => Once::Unkeyed,
        };
        if once.is_repeated() {
            let view = if return_view { Some(Box::pin(self.look(name, sink, receipt)).await?) } else { None };
            return Ok(Ok(view.filter(|view| !view.is_deleted())));
        }
        inner.adopt(name, &mut context, Use::Vclock, receipt).await?;
        let guarantees = &*self.adopted(name, guarantees, receipt).await?;
        // Riak first checks the condition, with a separate read (`riak-behaviour.md#put`). So if this read fails, the
        // client gets its error, even if the put has another fault too. For `if_none_match`, a failed read means that
        // there is no object.
        let read = ReadOptions { n_val: options.n_val, ..ReadOptions::default() }.check(&props);
        if condition.if_not_modified && !condition.if_none_match {
            read?;
        }
        let context = context.unwrap_or_default();
        let context = match self.check_put(name, &props, &mut content, indexes, &context, options) {
            Ok(context) => context,
            Err(refusal) => {
                if read.is_ok() && !props.is_consistent() {
                    // This needs no permit, because nothing will be written.
                    self.check_condition(name, &props, &context, condition, receipt).await?;
                }
                return Err(refusal);
            }
        };
        let is_conditional = condition.if_none_match || condition.if_not_modified || guarantees.is_conditional();
        let demand = Demand { is_conditional, ..inner.demand(options.level(inner, &props), options.timeout) };
        let patience = demand.timeout;
        let metadata = MetadataSize::of(name, &content, &content.indexes);
        let size_bytes = object_size::content_bytes(&content).saturating_add(metadata.names_bytes);
        let is_large =
            content.value.len().max(metadata.names_bytes) > LARGE_BYTES_MIN || metadata.elements > LARGE_ELEMENTS_MIN;

        let large = inner.large.permit(is_large, metadata.names_bytes, patience).await?;
        let permit = inner.permit(name, &props, size_bytes, demand).await?;
        let may_be_late = props.is_consistent() && !guarantees.is_conditional();
        if may_be_late && Box::pin(self.is_late(name, &props, (condition, &context), receipt)).await? {
            return Ok(Err(Unmet::Stale));
        }
        let deleted = content.deleted;
        let _sync = inner.sync_on_write(&props, guarantees.sync_on_write, receipt);
        let mut unmet = None;
        let resolve = |seen: LiveCells| {
            let is_stale = || props.is_consistent() && condition.check(&context, &seen, &props).is_err();
            unmet = self.unmet(name, &props, &seen, guarantees, false)?.or_else(|| is_stale().then_some(Unmet::Stale));
            if unmet.is_some() {
                return Ok(None);
            }
            let dot = inner.clock.draw()?;
            content.modified = inner.clock.wall();
            let context = if replaces_all { object::context_of(&seen) } else { context };
            let put = Put { content, context, condition };
            let written = put.resolve(&seen, dot, &props, inner.options.object_limits)?;
            if metadata.elements > 0 && written.siblings > 1 {
                // One read or delete handles the metadata of all siblings.
                let kept = written.kept(&seen).map(|kept| MetadataSize::of(name, kept, &kept.indexes));
                self.metadata_limits().check(kept.fold(metadata, |sum, size| sum + size))?;
            }
            self.note_size(name, &written);
            count_entries(&written);
            Ok(Some(written.delta))
        };
        let race = self.race(name, &props);
        let written =
            large.run(pin!(inner.overwrite(name, Selection::values(), demand, once.attempt(), receipt, resolve))).await;
        drop(once);
        if let Some(race) = race {
            Box::pin(race.end(written.as_ref().copied(), demand)).await;
        }
        written.map_err(|error| options.failure(&props, error))?;
        if unmet.is_some() || (!return_view && !deleted) {
            return Ok(unmet.map_or(Ok(None), Err));
        }
        if !return_view || props.is_write_once() {
            let seen = inner.store.inspect(name, demand, receipt).await?.values;
            self.notice_tombstones(name, &seen.cells);
            return Ok(Ok(None));
        }
        inner.hurry(receipt);
        let seen = inner.read_values(name, demand, receipt).await;
        drop(permit);
        let seen = match unhurried(seen, demand, receipt)? {
            Some(seen) => seen,
            None => inner.read_values(name, demand, receipt).await?,
        };
        self.notice_tombstones(name, &seen.cells);
        self.view(name, &props, seen, sink, demand, receipt).await.map(|view| Ok(Some(view)))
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
        let demand = self.inner.majority_of(props);
        let seen = self.inner.store.inspect(name, demand, receipt).await?.values;
        let seen = self.inner.unexpired(props, seen).cells;
        match self.inner.context(name, context) {
            Ok(context) => Ok(condition.check(&context, &seen, props)?),
            Err(undecodable) => match condition.check(&CausalContext::new(), &seen, props) {
                Err(ObjectError::Modified) => Err(undecodable),
                checked => Ok(checked?),
            },
        }
    }

    /// Removes an object. If it does not exist, this is not an error.
    ///
    /// # Errors
    /// When the request is refused, or the store fails.
    pub async fn delete(
        &self,
        name: &ObjectName,
        request: DeleteRequest,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        self.delete_with(name, request, &Guarantees::default(), receipt)
            .await?
            .map_err(|_| ObjectError::Modified.into())
    }

    /// [`delete`](Self::delete) with guarantees. If it has conditions, the object must exist.
    pub(crate) async fn delete_with(
        &self,
        name: &ObjectName,
        mut request: DeleteRequest,
        guarantees: &Guarantees,
        receipt: &mut Receipt,
    ) -> Result<Result<(), Unmet>, EngineError> {
        let _counted = tally::begin(Operation::Put);
        let inner = &self.inner;
        let props = self.plain_props(&name.bucket)?;
        let condition = props.is_consistent().then(|| consistent::delete(&mut request));
        let DeleteRequest { mut context, rw, mut read, mut write } = request;
        let mut once = match guarantees.keyed(name, |hash| hash.bytes(b"delete").optional(&context)) {
            Some(keyed) => Box::pin(inner.once(keyed, (&props, guarantees), write.timeout, receipt)).await?,
            None => Once::Unkeyed,
        };
        if once.is_repeated() {
            return Ok(Ok(()));
        }
        inner.adopt(name, &mut context, Use::Vclock, receipt).await?;
        let guarantees = &*self.adopted(name, guarantees, receipt).await?;
        let rw = rw.filter(|rw| *rw != Quorum::DEFAULT).unwrap_or(Quorum(props.rw));
        if read.r.is_none() && write.w.is_none() {
            // Once the client gives r or w, rw no longer counts for the read.
            read.r = Some(rw);
        }
        write.w = write.w.or(Some(rw));
        if context.is_none() {
            read.check(&props)?;
        }
        let context = match context {
            Some(bytes) => Some(inner.context(name, &bytes)?),
            None => None,
        };
        if name.key.len() > inner.options.key_size_bytes_max {
            // No such key can exist. With a context, Riak tries to store a tombstone and never answers.
            let bytes_max = inner.options.key_size_bytes_max;
            return if context.is_some() { Err(EngineError::KeyTooLarge { bytes_max }) } else { Ok(Ok(())) };
        }
        inner.check_lookup(&name.bucket, name.key.len())?;
        // What is removed depends on what was read, so both must meet.
        let demand = inner.demand(write.level(inner, &props).at_least_majority(), write.timeout);
        let demand = Demand { is_conditional: guarantees.is_conditional() || condition.is_some(), ..demand };

        let _permit = inner.permit(name, &props, 0, demand).await?;
        let _sync = inner.sync_on_write(&props, guarantees.sync_on_write, receipt);
        let mut unmet = None;
        let resolve = |seen: LiveCells| {
            let is_stale =
                condition.zip(context.as_ref()).is_some_and(|(it, held)| it.check(held, &seen, &props).is_err());
            unmet = self.unmet(name, &props, &seen, guarantees, true)?.or(is_stale.then_some(Unmet::Stale));
            if unmet.is_some() {
                return Ok(None);
            }
            if context.is_none() {
                read.check_confirmed(&props, &seen)?;
            }
            let delete = Delete { context, deleted_at: inner.clock.wall() };
            let Some(tombstone) = delete.tombstone(&seen, &props) else {
                // The tombstone may hide the loser of a race, or a sibling from a time with `allow_mult`.
                return inner.without_losers(&seen, &props);
            };
            // Riak checks the write only when there is something to write.
            write.check(&props)?;
            check_hooks(&props)?;
            let dot = inner.clock.draw()?;
            let written = tombstone.resolve(&seen, dot, &props, inner.options.object_limits)?;
            count_entries(&written);
            Ok(Some(written.delta))
        };
        let race = self.race(name, &props);
        let written = inner.overwrite(name, Selection::values(), demand, once.attempt(), receipt, resolve).await;
        if let Some(race) = race {
            Box::pin(race.end(written.as_ref().copied(), demand)).await;
        }
        if !written.map_err(|error| write.failure(&props, error))? {
            if matches!(unmet, None | Some(Unmet::Missing(_))) {
                inner.use_key(&mut once, receipt).await?;
            }
            return Ok(unmet.map_or(Ok(()), Err));
        }
        let seen = inner.store.inspect(name, demand, receipt).await?.values;
        self.notice_tombstones(name, &seen.cells);
        Ok(Ok(()))
    }

    /// The properties of a bucket, for requests of plain objects.
    ///
    /// # Errors
    /// [`EngineError::NoSuchType`]. [`EngineError::ConsistentUnavailable`].
    pub(super) fn plain_props(&self, bucket: &BucketName) -> Result<Arc<BucketProps>, EngineError> {
        let props = self.inner.object_props(bucket).ok_or(EngineError::NoSuchType)?;
        if props.is_consistent() {
            self.check_consistency()?;
        }
        Ok(props)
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
                bucket = &*bucket,
                key = &*key,
                siblings,
                size_bytes,
                "an object is large or has many siblings, which slows down reads"
            );
        }
    }

    /// Makes the view of an object for a client from the cells that were read. If a sink is given, it gets the value of
    /// data type content.
    async fn view(
        &self,
        name: &ObjectName,
        props: &BucketProps,
        seen: Seen,
        sink: Option<&mut (dyn ValueSink + Send)>,
        demand: Demand,
        receipt: &mut Receipt,
    ) -> Result<ObjectView, EngineError> {
        let view = self.view_of(name, props, &seen.cells, seen.context);
        let (Some(typed), Some(sink)) = (view.typed, sink) else { return Ok(view) };
        // The value is read after the context. It may be newer, but never older, so the context covers nothing
        // unseen.
        let content = self.inner.open_whole(name, demand, receipt).await?;
        if content.values.data_type_clock().is_empty() {
            // The data type was deleted between the two reads.
            return Ok(self.view_of(name, props, &content.values, content.pages.seen()));
        }
        send_value(typed.data_type, content.pages, sink, &mut receipt.memory).await?;
        Ok(view)
    }

    pub(super) fn view_of(
        &self,
        name: &ObjectName,
        props: &BucketProps,
        cells: &LiveCells,
        context: CausalContext,
    ) -> ObjectView {
        let clock = cells.data_type_clock();
        // A reader that may lack an earlier update from another datacenter must not get the tag of the whole value.
        let may_lack_updates = !context.covers_all(&clock) && self.datacenters().is_some();
        let typed = last_update(&clock)
            .map(|dot| if may_lack_updates { Dot { actor: ActorId(!dot.actor.0), ..dot } } else { dot })
            .map(|dot| TypedContent { dot, data_type: props.data_type_in(&name.bucket).unwrap_or(DataType::Counter) });
        let mut shown = object::shown(cells, props);
        if props.is_consistent() || (typed.is_some() && !self.inner.store.has_eager_tombstones()) {
            // A consistent bucket shows no tombstones. With other stores, the last update would have replaced them.
            shown.retain(|(_, content)| !content.deleted);
        }
        let siblings = shown.into_iter().map(|(dot, content)| (dot, content.clone())).collect();
        ObjectView { siblings, typed, context }
    }

    /// Has tombstones removed later, if an object holds nothing else that matters.
    fn notice_tombstones(&self, name: &ObjectName, seen: &LiveCells) {
        let Some(reaper) = &self.reaper else { return };
        if object::is_tombstone(seen) || (!self.inner.store.has_eager_tombstones() && object::has_idle_tombstones(seen))
        {
            reaper.notice(name, object::context_of(seen));
        }
    }
}

/// A dot that changes with each update of a data type, even with one whose server's clock is behind.
fn last_update(clock: &CausalContext) -> Option<Dot> {
    let &(actor, time) = clock.entries().iter().max_by_key(|(_, time)| time)?;
    let others = clock.entries().iter().filter(|(other, _)| *other != actor);
    let hash = others
        .fold(actor.0, |hash, (actor, time)| xxh3_64([hash, actor.0, time.0].map(u64::to_be_bytes).as_flattened()));
    Some(Dot { actor: ActorId(hash), time })
}

/// Makes a key that nobody has: 160 random bits in base 62 (`riak-behaviour.md#put`).
///
/// # Errors
/// When the system gives no random numbers.
pub fn generate_key() -> Result<String, EngineError> {
    let mut number = [0; 20];
    getrandom::fill(&mut number).map_err(EngineError::Random)?;
    Ok(base62::encode(number))
}

/// The name of the object that a request writes. Without a key, it is a new object with a generated one.
pub(crate) fn name_to_write(bucket: BucketName, key: Option<Bytes>) -> Result<ObjectName, EngineError> {
    Ok(ObjectName { bucket, key: key.map_or_else(|| generate_key().map(Bytes::from), Ok)? })
}

/// Counts what a write changes in indexes.
fn count_entries(written: &Written) {
    let Written { entries_added, entries_removed, .. } = *written;
    tally::note(Event::IndexWrite, usize::from(entries_added > 0));
    tally::note(Event::EntryAdded, entries_added);
    tally::note(Event::IndexDelete, usize::from(entries_removed > 0));
    tally::note(Event::EntryRemoved, entries_removed);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::domain::dot::Time;
    use crate::domain::key::BucketName;
    use crate::domain::props::{Property, PropsChange};
    use crate::domain::quorum::QuorumError;
    use crate::engine::EngineOptions;
    use crate::store::memory::MemoryStore;

    #[test]
    fn generated_keys_are_short_texts_that_differ() {
        let (a, b) = (generate_key().unwrap(), generate_key().unwrap());
        assert_ne!(a, b);
        for key in [a, b] {
            assert!((20..=27).contains(&key.len()), "{key}");
            assert!(key.bytes().all(|byte| byte.is_ascii_alphanumeric()), "{key}");
        }
    }

    #[test]
    fn the_tag_of_a_data_type_changes_with_an_update_whose_clock_is_behind() {
        let ahead = Dot { actor: ActorId(1), time: Time(9) };
        let behind = |time| last_update(&[ahead, Dot { actor: ActorId(2), time: Time(time) }].into_iter().collect());
        assert_eq!(last_update(&[ahead].into_iter().collect()), Some(ahead));
        assert!(behind(1) != behind(2) && behind(1) != Some(ahead));
    }

    async fn engine() -> Engine {
        let options = EngineOptions { context_actors_max: 100, ..EngineOptions::default() };
        let engine = Engine::start(Arc::new(MemoryStore::new(ActorId(1))), options).await.unwrap();
        for (name, property) in [("plain", Property::AllowMult(true)), ("once", Property::WriteOnce(true))] {
            let change = PropsChange { properties: vec![property] };
            engine.buckets().create_type(name.into(), change).await.unwrap();
            engine.buckets().activate_type(name.into()).await.unwrap();
        }
        engine
    }

    fn name(bucket_type: &'static str) -> ObjectName {
        ObjectName { bucket: BucketName::new(Some(bucket_type.into()), "b".into()), key: "k".into() }
    }

    async fn set(engine: &Engine, name: &ObjectName, property: Property) {
        let change = PropsChange { properties: vec![property] };
        engine.buckets().set_props(name.bucket.clone(), change).await.unwrap();
    }

    fn put(value: &'static str) -> PutRequest {
        PutRequest {
            content: Content { value: value.into(), ..Content::default() },
            indexes: Vec::new(),
            context: None,
            condition: PutCondition::default(),
            options: WriteOptions::default(),
            return_view: false,
        }
    }

    fn delete(context: Option<Bytes>) -> DeleteRequest {
        DeleteRequest { context, rw: None, read: ReadOptions::default(), write: WriteOptions::default() }
    }

    #[tokio::test]
    async fn deletes_go_by_the_buckets_rw_where_they_name_no_quorum() {
        let (engine, name) = (engine().await, name("plain"));
        set(&engine, &name, Property::Rw(Quorum(5))).await;
        let refused = engine.delete(&name, delete(None), &mut Receipt::default()).await;
        assert!(matches!(refused, Err(EngineError::Quorum(QuorumError::NVal(3)))), "{refused:?}");
        let one = DeleteRequest { rw: Some(Quorum::ONE), ..delete(None) };
        assert!(engine.delete(&name, one, &mut Receipt::default()).await.is_ok());
        let write = WriteOptions { w: Some(Quorum(1)), ..WriteOptions::default() };
        assert!(engine.delete(&name, DeleteRequest { write, ..delete(None) }, &mut Receipt::default()).await.is_ok());
        // Deletes ignore the bucket's `w` and `r`.
        set(&engine, &name, Property::Rw(Quorum::QUORUM)).await;
        set(&engine, &name, Property::W(Quorum(5))).await;
        assert!(engine.delete(&name, delete(None), &mut Receipt::default()).await.is_ok());
    }

    #[tokio::test]
    async fn a_bucket_may_want_more_nodes_than_confirm() {
        let (engine, name) = (engine().await, name("plain"));
        let one = WriteOptions { node_confirms: Some(Quorum(1)), ..WriteOptions::default() };
        set(&engine, &name, Property::NodeConfirms(Quorum::QUORUM)).await;
        let refused = engine.put(&name, put("v"), None, &mut Receipt::default()).await;
        assert!(matches!(refused, Err(EngineError::Quorum(QuorumError::NodeConfirms { want: 2 }))), "{refused:?}");
        engine.put(&name, PutRequest { options: one, ..put("v") }, None, &mut Receipt::default()).await.unwrap();
        let refused = engine.get(&name, ReadOptions::default(), None, &mut Receipt::default()).await.err().unwrap();
        assert!(matches!(refused, EngineError::Quorum(QuorumError::InsufficientNodes { have: 1, want: 2 })));
        let one = ReadOptions { node_confirms: Some(1), ..ReadOptions::default() };
        assert!(engine.get(&name, one, None, &mut Receipt::default()).await.is_ok());
        // With one replica, a quorum is one.
        let narrow = ReadOptions { n_val: Some(1), ..ReadOptions::default() };
        assert!(engine.get(&name, narrow, None, &mut Receipt::default()).await.is_ok());
    }

    #[tokio::test]
    async fn nobody_confirms_to_a_delete_what_is_not_there() {
        let (engine, name) = (engine().await, name("plain"));
        assert!(engine.delete(&name, delete(None), &mut Receipt::default()).await.is_ok());
        set(&engine, &name, Property::NodeConfirms(Quorum(1))).await;
        set(&engine, &name, Property::NotfoundOk(false)).await;
        let refused = engine.delete(&name, delete(None), &mut Receipt::default()).await;
        let expected = QuorumError::InsufficientNodes { have: 0, want: 1 };
        assert!(matches!(refused, Err(EngineError::Quorum(error)) if error == expected));
        engine.put(&name, put("v"), None, &mut Receipt::default()).await.unwrap();
        assert!(engine.delete(&name, delete(None), &mut Receipt::default()).await.is_ok());
    }

    #[tokio::test]
    async fn puts_into_write_once_buckets_look_at_no_n_val() {
        let engine = engine().await;
        let options = WriteOptions { n_val: Some(9), ..WriteOptions::default() };
        assert!(
            engine.put(&name("once"), PutRequest { options, ..put("v") }, None, &mut Receipt::default()).await.is_ok()
        );
        let refused =
            engine.put(&name("plain"), PutRequest { options, ..put("v") }, None, &mut Receipt::default()).await;
        assert!(matches!(refused, Err(EngineError::Quorum(QuorumError::NVal(9)))), "{refused:?}");
    }

    #[tokio::test]
    async fn a_context_of_too_many_actors_is_refused() {
        let (engine, name) = (engine().await, name("plain"));
        let context = |actors| {
            let dots = (0..actors).map(|actor| Dot { actor: ActorId(actor), time: Time(1) });
            Some(dots.collect::<CausalContext>().encode(ObjectIdentity::of(&name)))
        };
        assert!(
            engine
                .put(&name, PutRequest { context: context(100), ..put("v") }, None, &mut Receipt::default())
                .await
                .is_ok()
        );
        let refused =
            engine.put(&name, PutRequest { context: context(101), ..put("v") }, None, &mut Receipt::default()).await;
        assert!(matches!(refused, Err(EngineError::TooManyActors(101))), "{refused:?}");
        let refused = engine.delete(&name, delete(context(101)), &mut Receipt::default()).await;
        assert!(matches!(refused, Err(EngineError::TooManyActors(101))), "{refused:?}");
    }

    #[tokio::test]
    async fn a_value_that_nobody_is_shown_is_no_match() {
        let (engine, name) = (engine().await, name("plain"));
        engine.put(&name, put("old"), None, &mut Receipt::default()).await.unwrap();
        engine.delete(&name, delete(Some(Bytes::new())), &mut Receipt::default()).await.unwrap();
        let condition = PutCondition { if_none_match: true, if_not_modified: false };
        let first = || PutRequest { condition, ..put("new") };
        let refused = engine.put(&name, first(), None, &mut Receipt::default()).await;
        assert!(matches!(refused, Err(EngineError::Object(ObjectError::MatchFound))), "{refused:?}");
        // Now readers are shown the newest value, which is the tombstone.
        set(&engine, &name, Property::AllowMult(false)).await;
        assert!(engine.get(&name, ReadOptions::default(), None, &mut Receipt::default()).await.unwrap().is_deleted());
        engine.put(&name, first(), None, &mut Receipt::default()).await.unwrap();
        assert_eq!(
            engine.get(&name, ReadOptions::default(), None, &mut Receipt::default()).await.unwrap().siblings[0].1.value,
            "new"
        );
    }
}
