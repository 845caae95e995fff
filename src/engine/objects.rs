//! Reads plain objects. [`put`](super::put) and [`delete`](super::delete) write them.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use md5::{Digest, Md5};
use xxhash_rust::xxh3::xxh3_64;

use super::reads::send_value;
use super::{Engine, EngineError, ReadOptions, consistent};
use crate::domain::content::Content;
use crate::domain::context::{CausalContext, ObjectIdentity};
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::ValueSink;
use crate::domain::dot::{ActorId, Dot};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::metadata::MetadataLimits;
use crate::domain::object::{self, Written};
use crate::domain::precondition::Version;
use crate::domain::props::BucketProps;
use crate::domain::selection::LiveCells;
use crate::domain::{base62, object_size};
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

/// An object as a client sees it, and when it expires.
#[derive(Debug, Default)]
pub(crate) struct ExpiringView {
    pub(super) view: ObjectView,
    /// The time since 1970, or `None` if the object never expires.
    pub(crate) expires_at: Option<Duration>,
}

impl Deref for ExpiringView {
    type Target = ObjectView;

    fn deref(&self) -> &ObjectView {
        &self.view
    }
}

/// Data type content as plain requests see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TypedContent {
    /// Its last update. If several actors have written, the actor is a hash of all their last updates.
    pub dot: Dot,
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
    pub(crate) async fn get_versions(
        &self,
        name: &ObjectName,
        options: ReadOptions,
        receipt: &mut Receipt,
    ) -> Result<ObjectView, EngineError> {
        let patience = options.timeout.unwrap_or(self.inner.options.request_timeout_default);
        receipt.memory = Allowance::new(&self.inner.options.budget.comparisons, patience);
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
        let expiry = inner.expiry(&props);
        inner.check_clock(&expiry)?;
        let seen = inner.read_values(name, &expiry, demand, receipt).await;
        let seen = seen.map_err(|error| options.failure(&props, error))?;
        let seen = inner.unexpired(expiry.end(&seen.cells), seen);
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
        Ok(self.look_expiring(name, sink, receipt).await?.view)
    }

    pub(super) async fn look_expiring(
        &self,
        name: &ObjectName,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<ExpiringView, EngineError> {
        let props = self.plain_props(&name.bucket)?;
        let demand = self.inner.majority_of(&props);
        if props.is_consistent() {
            self.inner.consult_datacenters(name).await?;
        }
        let expiry = self.inner.expiry(&props);
        self.inner.check_clock(&expiry)?;
        let seen = self.inner.read_values(name, &expiry, demand, receipt).await?;
        let expires_at = expiry.end(&seen.cells);
        let view = self.view(name, &props, self.inner.unexpired(expires_at, seen), sink, demand, receipt).await?;
        Ok(ExpiringView { view, expires_at })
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

    /// Makes the view of an object for a client from the cells that were read. If a sink is given, it gets the value of
    /// data type content.
    pub(super) async fn view(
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
        if props.is_consistent() || (typed.is_some() && self.is_shared()) {
            // A consistent bucket shows no tombstones. With a local store, the last update would have replaced them.
            shown.retain(|(_, content)| !content.deleted);
        }
        let siblings = shown.into_iter().map(|(dot, content)| (dot, content.clone())).collect();
        ObjectView { siblings, typed, context }
    }

    /// Reads an object after a write, and [notices its tombstones](Self::notice_tombstones).
    pub(super) async fn find_tombstones(&self, name: &ObjectName, receipt: &mut Receipt) -> Result<(), EngineError> {
        let state = self.inner.store.inspect(name, self.inner.majority_in(&name.bucket), receipt).await?;
        self.notice_tombstones(name, &state.values.cells);
        Ok(())
    }

    /// Has tombstones removed later, if an object holds nothing else that matters.
    pub(super) fn notice_tombstones(&self, name: &ObjectName, seen: &LiveCells) {
        let Some(reaper) = &self.reaper else { return };
        if object::is_tombstone(seen) || (self.is_shared() && object::has_idle_tombstones(seen)) {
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
pub(crate) fn generate_key() -> Result<String, EngineError> {
    let mut number = [0; 20];
    getrandom::fill(&mut number).map_err(EngineError::Random)?;
    Ok(base62::encode(number))
}

/// The name of the object that a request writes. Without a key, it is a new object with a generated one.
pub(crate) fn name_to_write(bucket: BucketName, key: Option<Bytes>) -> Result<ObjectName, EngineError> {
    Ok(ObjectName { bucket, key: key.map_or_else(|| generate_key().map(Bytes::from), Ok)? })
}

/// Counts what a write changes in indexes.
pub(super) fn count_entries(written: &Written) {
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
    use crate::domain::object::{ObjectError, PutCondition};
    use crate::domain::props::{Property, PropsChange};
    use crate::domain::quorum::Quorum;
    use crate::domain::quorum::QuorumError;
    use crate::engine::EngineOptions;
    use crate::engine::{DeleteRequest, PutRequest, WriteOptions};
    use crate::tests::SlowStore;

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
        let engine = Engine::start(Arc::new(SlowStore::new(ActorId(1))), options).await.unwrap();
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
        let refused = engine.plain_delete(&name, delete(None), &mut Receipt::default()).await;
        assert!(matches!(refused, Err(EngineError::Quorum(QuorumError::NVal(3)))), "{refused:?}");
        let one = DeleteRequest { rw: Some(Quorum::ONE), ..delete(None) };
        assert!(engine.plain_delete(&name, one, &mut Receipt::default()).await.is_ok());
        let write = WriteOptions { w: Some(Quorum(1)), ..WriteOptions::default() };
        assert!(
            engine.plain_delete(&name, DeleteRequest { write, ..delete(None) }, &mut Receipt::default()).await.is_ok()
        );
        // Deletes ignore the bucket's `w` and `r`.
        set(&engine, &name, Property::Rw(Quorum::QUORUM)).await;
        set(&engine, &name, Property::W(Quorum(5))).await;
        assert!(engine.plain_delete(&name, delete(None), &mut Receipt::default()).await.is_ok());
    }

    #[tokio::test]
    async fn a_bucket_may_want_more_nodes_than_confirm() {
        let (engine, name) = (engine().await, name("plain"));
        let one = WriteOptions { node_confirms: Some(Quorum(1)), ..WriteOptions::default() };
        set(&engine, &name, Property::NodeConfirms(Quorum::QUORUM)).await;
        let refused = engine.plain_put(&name, put("v"), None, &mut Receipt::default()).await;
        assert!(matches!(refused, Err(EngineError::Quorum(QuorumError::NodeConfirms { want: 2 }))), "{refused:?}");
        engine.plain_put(&name, PutRequest { options: one, ..put("v") }, None, &mut Receipt::default()).await.unwrap();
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
        assert!(engine.plain_delete(&name, delete(None), &mut Receipt::default()).await.is_ok());
        set(&engine, &name, Property::NodeConfirms(Quorum(1))).await;
        set(&engine, &name, Property::NotfoundOk(false)).await;
        let refused = engine.plain_delete(&name, delete(None), &mut Receipt::default()).await;
        let expected = QuorumError::InsufficientNodes { have: 0, want: 1 };
        assert!(matches!(refused, Err(EngineError::Quorum(error)) if error == expected));
        engine.plain_put(&name, put("v"), None, &mut Receipt::default()).await.unwrap();
        assert!(engine.plain_delete(&name, delete(None), &mut Receipt::default()).await.is_ok());
    }

    #[tokio::test]
    async fn puts_into_write_once_buckets_look_at_no_n_val() {
        let engine = engine().await;
        let options = WriteOptions { n_val: Some(9), ..WriteOptions::default() };
        assert!(
            engine
                .plain_put(&name("once"), PutRequest { options, ..put("v") }, None, &mut Receipt::default())
                .await
                .is_ok()
        );
        let refused =
            engine.plain_put(&name("plain"), PutRequest { options, ..put("v") }, None, &mut Receipt::default()).await;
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
                .plain_put(&name, PutRequest { context: context(100), ..put("v") }, None, &mut Receipt::default())
                .await
                .is_ok()
        );
        let refused = engine
            .plain_put(&name, PutRequest { context: context(101), ..put("v") }, None, &mut Receipt::default())
            .await;
        assert!(matches!(refused, Err(EngineError::TooManyActors(101))), "{refused:?}");
        let refused = engine.plain_delete(&name, delete(context(101)), &mut Receipt::default()).await;
        assert!(matches!(refused, Err(EngineError::TooManyActors(101))), "{refused:?}");
    }

    #[tokio::test]
    async fn a_value_that_nobody_is_shown_is_no_match() {
        let (engine, name) = (engine().await, name("plain"));
        engine.plain_put(&name, put("old"), None, &mut Receipt::default()).await.unwrap();
        engine.plain_delete(&name, delete(Some(Bytes::new())), &mut Receipt::default()).await.unwrap();
        let condition = PutCondition { if_none_match: true, if_not_modified: false };
        let first = || PutRequest { condition, ..put("new") };
        let refused = engine.plain_put(&name, first(), None, &mut Receipt::default()).await;
        assert!(matches!(refused, Err(EngineError::Object(ObjectError::MatchFound))), "{refused:?}");
        // Now readers are shown the newest value, which is the tombstone.
        set(&engine, &name, Property::AllowMult(false)).await;
        assert!(engine.get(&name, ReadOptions::default(), None, &mut Receipt::default()).await.unwrap().is_deleted());
        engine.plain_put(&name, first(), None, &mut Receipt::default()).await.unwrap();
        assert_eq!(
            engine.get(&name, ReadOptions::default(), None, &mut Receipt::default()).await.unwrap().siblings[0].1.value,
            "new"
        );
    }
}
