//! Bucket types, and the properties of buckets. All of them are in memory. A change is written to the records of the
//! store before it takes effect.

mod creation;
mod declarations;
mod epochs;
mod expiry_rules;
mod indexes;
mod inheritance;
mod ready_made;
mod records;
mod search;

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard};
use thiserror::Error;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::time::{sleep, timeout_at};

use self::records::{BucketEntry, Change, Epochs, Known, TypeRecord};
use super::error::EngineError;
use crate::domain::feed::Feeds;
use crate::domain::key::{BucketName, DEFAULT_TYPE};
use crate::domain::props::{BucketProps, Inherits, PropsChange, PropsError};
use crate::store::{Backoff, Store};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::sorting::DynSort;
use crate::support::telemetry::task;

pub(crate) use self::creation::DeclaredType;
pub(crate) use self::records::BucketType;
pub(crate) use self::records::{CatalogChange, SearchSettings, decode_bucket_record, is_initial_record, record_text};

/// Why a bucket type cannot be created.
#[derive(Debug, Error)]
pub enum CreateError {
    /// The name is reserved.
    #[error("this name is not allowed")]
    Reserved,
    /// The type is active already.
    #[error("the bucket type is already active")]
    AlreadyActive,
    /// The properties contradict each other.
    #[error(transparent)]
    Props(#[from] PropsError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Why a bucket type cannot be changed or activated.
#[derive(Debug, Error)]
pub enum TypeError {
    /// There is no such type.
    #[error("there is no such bucket type")]
    Undefined,
    /// The type is not active yet.
    #[error("the bucket type is not active")]
    NotActive,
    /// Only the configuration can change the default type.
    #[error("the default type cannot be changed")]
    Default,
    /// The new properties were refused.
    #[error(transparent)]
    Props(#[from] PropsError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Bucket types and bucket properties.
pub struct Buckets {
    n_val_default: u32,
    name_size_bytes_max: usize,
    default_props: Arc<BucketProps>,
    shared: Arc<Shared>,
    pub(super) declarations: declarations::Declarations,
}

/// The properties of one moment.
pub(super) struct FrozenProps {
    known: Box<Known>,
    default_props: Arc<BucketProps>,
}

impl FrozenProps {
    pub(super) fn props(&self, bucket: &BucketName) -> Option<Arc<BucketProps>> {
        self.known.props(bucket, &self.default_props)
    }
}

/// The store, and what its records say.
struct Shared {
    store: Arc<dyn Store>,
    // Every request reads this. It is never locked across an await.
    known: RwLock<Known>,
    // A change holds this lock from its first look at `known` until `known` has the change.
    changing: Arc<Mutex<()>>,
    /// Tells that `known` has changed.
    changed: watch::Sender<()>,
}

/// The pause after a failure to read what others have changed.
const RELOAD_PAUSE: Duration = Duration::from_secs(1);

impl Shared {
    fn known(&self) -> RwLockReadGuard<'_, Known> {
        self.known.read()
    }

    /// `only` names the bucket, if nothing else changes.
    fn update(&self, only: Option<&BucketName>, change: impl FnOnce(&mut Known)) {
        // The data is sound after a panic, because every change is a single assignment, insertion or removal.
        let mut known = self.known.write();
        change(&mut known);
        known.publish_feeds(self.store.change_log(), only);
        drop(known);
        self.changed.send_replace(());
    }

    /// Waits until no other change is under way.
    async fn turn(&self) -> OwnedMutexGuard<()> {
        self.changing.clone().lock_owned().await
    }

    /// Reads the records again, unless this server has a version of them already.
    async fn reload_to(&self, version: u64) -> Result<(), StoreError> {
        let _turn = self.turn().await;
        if self.known().version >= version {
            return Ok(());
        }
        let known = Known::load(&*self.store).await.map_err(|error| match error {
            EngineError::Store(error) => error,
            error => StoreError::failed(error.to_string()),
        })?;
        self.update(None, |old| *old = Known { search: old.search, feeds: old.feeds.clone(), ..known });
        Ok(())
    }

    /// Reads the records again, because others have changed them.
    async fn reload(&self) -> Result<(), StoreError> {
        self.reload_to(u64::MAX).await
    }

    /// Writes a record. When it is durable, it takes effect for all requests at once.
    async fn write(&self, change: Change, epochs: Epochs) -> Result<(), StoreError> {
        let _entered = self.store.fence().enter()?;
        if let Change::Type(name, TypeRecord { props, active: true, .. }) = &change {
            self.store.mode().settle_type(name, props.n_val).await?;
        }
        let since = self.known().version;
        let mut receipt = Receipt::default();
        let version = self.store.put_record(change.key(), change.value(epochs), Some(since), &mut receipt).await?;
        receipt.await?;
        let only = if let Change::Bucket(name, _) = &change { Some(name.clone()) } else { None };
        self.update(only.as_ref(), |known| {
            known.take_in(change, epochs);
            known.version = version;
        });
        Ok(())
    }
}

/// Runs an update in its own task, so that it continues if the caller's future is dropped.
async fn run_to_completion(
    update: impl Future<Output = Result<(), StoreError>> + Send + 'static,
) -> Result<(), StoreError> {
    // The task ends early only when the server does.
    task::spawn("a bucket property update", update).await.unwrap_or(Err(StoreError::Closed))
}

/// Follows the changes of other servers, until the store or the engine is gone.
async fn follow(mut changes: watch::Receiver<u64>, shared: Weak<Shared>) {
    while changes.changed().await.is_ok() {
        let Some(shared) = shared.upgrade() else { return };
        let version = *changes.borrow_and_update();
        if let Err(error) = shared.reload_to(version).await {
            // The next attempt often succeeds.
            if !shared.store.mode().knows_records() {
                tracing::warn!(%error, "cannot reload bucket types and properties");
            }
            changes.mark_changed();
            drop(shared);
            sleep(RELOAD_PAUSE).await;
        }
    }
}

impl Buckets {
    /// Reads all bucket types and properties from the store.
    pub(super) async fn load(
        store: Arc<dyn Store>,
        n_val_default: u32,
        default_props: BucketProps,
        name_size_bytes_max: usize,
    ) -> Result<Self, EngineError> {
        // This comes before the records are read, so that no change in between is missed.
        let changes = store.record_changes();
        let mut known = Known::load(&*store).await?;
        known.publish_feeds(store.change_log(), None);
        let known = RwLock::new(known);
        let shared = Arc::new(Shared { store, known, changing: Arc::default(), changed: watch::Sender::new(()) });
        task::spawn("the bucket property reload task", follow(changes, Arc::downgrade(&shared)));
        Ok(Self {
            n_val_default,
            name_size_bytes_max,
            default_props: Arc::new(default_props),
            shared,
            declarations: Default::default(),
        })
    }

    /// Takes in all changes that other servers have acknowledged.
    pub(crate) async fn refresh(&self) -> Result<(), StoreError> {
        let Some(records) = self.shared.store.mode().shared_records() else { return Ok(()) };
        records.refresh().await?;
        self.shared.reload().await
    }

    /// Takes in the records that a [`Loader`](super::Loader) has written.
    pub(crate) async fn reload(&self) -> Result<(), StoreError> {
        self.shared.reload().await
    }

    /// Takes in the changes of other servers that are due before a request. If that fails, the known records stay.
    pub(super) async fn catch_up(&self) {
        let Some(records) = self.shared.store.mode().shared_records() else { return };
        let (version, deadline) = records.due().await;
        if self.shared.known().version < version {
            drop(timeout_at(deadline, self.shared.reload_to(version)).await);
        }
    }

    /// Makes a change, and waits until all servers go by it.
    async fn change<E: From<StoreError> + From<PropsError>>(
        &self,
        mut decide: impl FnMut() -> Result<Option<Change>, E> + Send + Sync,
    ) -> Result<(), E> {
        let declaring = self.prepare_indexes(&mut decide).await?;
        self.change_here(&mut decide).await?;
        if let Some(declaring) = declaring {
            declaring.finish().await;
        }
        if let Some(records) = self.shared.store.mode().shared_records() {
            records.propagate().await;
        }
        Ok(())
    }

    /// Makes the change that `decide` returns, if any. If another server has changed something meanwhile, `decide` is
    /// called again.
    ///
    /// The write is a task of its own. So it takes effect here even if the caller's future is dropped, and not only
    /// after a restart.
    async fn change_here<E: From<StoreError> + From<PropsError>>(
        &self,
        decide: &mut (dyn FnMut() -> Result<Option<Change>, E> + Send + Sync),
    ) -> Result<(), E> {
        let (mut backoff, mut is_refreshed) = (Backoff::default(), false);
        loop {
            let turn = self.shared.turn().await;
            let change = match decide() {
                Ok(Some(change)) => change,
                unwritten if is_refreshed => return unwritten.map(drop),
                // Only a write would show that the decision rests on a stale copy.
                _ => {
                    drop(turn);
                    self.refresh().await?;
                    is_refreshed = true;
                    continue;
                }
            };
            let changed_type = if let Change::Type(name, _) = &change { Some(name.clone()) } else { None };
            let defaults = self.default_props.clone();
            if changed_type.is_some()
                && !self.shared.known().outdated_buckets(changed_type.as_deref(), &defaults).is_empty()
            {
                drop(turn);
                self.update_inherited_props(changed_type).await?;
                continue;
            }
            let epochs = self.shared.known().epochs_after(&change);
            let shared = self.shared.clone();
            let writing = run_to_completion(async move {
                shared.write(change, epochs).await?;
                drop(turn);
                if changed_type.is_some() {
                    shared.update_buckets(changed_type.as_deref(), &defaults).await?;
                }
                Ok(())
            });
            match writing.await {
                Err(StoreError::Overtaken) => backoff.wait().await?,
                written => return Ok(written?),
            }
            self.shared.reload().await?;
        }
    }

    fn record(&self, name: &[u8]) -> Option<TypeRecord> {
        self.shared.known().types.get(name).cloned()
    }

    /// The effective properties of a bucket; `None` if its type is unknown or not active.
    pub fn props(&self, bucket: &BucketName) -> Option<Arc<BucketProps>> {
        self.shared.known().props(bucket, &self.default_props)
    }

    /// The properties of a bucket type; `None` if it is unknown or not active.
    pub fn type_props(&self, bucket_type: &[u8]) -> Option<Arc<BucketProps>> {
        self.shared.known().type_props(bucket_type, &self.default_props)
    }

    /// Tells the properties of each bucket as they are now, whatever changes later.
    pub(super) fn frozen(&self) -> FrozenProps {
        FrozenProps { known: Box::new(self.shared.known().clone()), default_props: self.default_props.clone() }
    }

    pub(super) fn feeds(&self) -> Arc<Feeds> {
        self.shared.known().feeds.clone()
    }

    /// A number that changes when the store loses or gets objects behind the back of its change feeds.
    pub(super) fn history(&self) -> u64 {
        self.shared.known().history ^ self.shared.store.identity()
    }

    /// Receives a note after each change.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.shared.changed.subscribe()
    }

    /// All types by name, and whether they are active. The default type is not among them.
    pub fn types(&self) -> Vec<(Bytes, bool)> {
        let mut types: Vec<_> =
            self.shared.known().types.iter().map(|(name, record)| (name.clone(), record.active)).collect();
        types.dyn_sort();
        types
    }

    /// Finds a type by name, even if it is not active.
    pub fn find_type(&self, name: &[u8]) -> Option<BucketType> {
        if name == DEFAULT_TYPE {
            return Some(BucketType { props: (*self.default_props).clone(), active: true });
        }
        self.record(name).map(|record| BucketType { props: (*record.props).clone(), active: record.active })
    }

    /// Changes the properties of a bucket. `Inherits::after` says what it inherits afterwards.
    pub async fn set_props(&self, bucket: BucketName, change: PropsChange) -> Result<(), EngineError> {
        self.set_props_if(bucket, change, |_| Inherits::ALL, |old, new| self.check_index(Some(old), new)).await
    }

    /// Sets properties for an import, whose bucket may name a search index that is missing here. The bucket stops
    /// inheriting Riak's properties from its type, as it did in Riak.
    pub(crate) async fn copy_props(&self, bucket: BucketName, change: PropsChange) -> Result<(), EngineError> {
        self.set_props_if(bucket, change, Inherits::copy_of, |_, _| Ok(())).await
    }

    async fn set_props_if(
        &self,
        bucket: BucketName,
        change: PropsChange,
        initially: fn(&BucketProps) -> Inherits,
        check: impl Fn(&BucketProps, &BucketProps) -> Result<(), PropsError> + Sync,
    ) -> Result<(), EngineError> {
        if bucket.bucket.len() > self.name_size_bytes_max {
            return Err(EngineError::BucketTooLarge { bytes_max: self.name_size_bytes_max });
        }
        self.change(|| {
            let current = self.props(&bucket).ok_or(EngineError::NoSuchType)?;
            let props = current.changed(change.clone(), bucket.is_default_type())?;
            check(&current, &props)?;
            let of_type = self.type_props(&bucket.bucket_type).ok_or(EngineError::NoSuchType)?;
            let known = self.shared.known();
            let inherits =
                known.buckets.get(&bucket).map_or_else(|| initially(&of_type), |entry| entry.inherits.clone());
            let inherits = inherits.after(&change, (&current, &props), &of_type);
            Ok(Some(Change::Bucket(bucket.clone(), Some(BucketEntry { props: props.into(), inherits }))))
        })
        .await
    }

    /// Fails if this server rejects client writes, for example because it is a standby.
    pub(crate) fn check_writable(&self) -> Result<(), EngineError> {
        Ok(self.shared.store.fence().enter().map(drop)?)
    }

    /// Removes the properties of a bucket, so that it has those of its type again. The bucket and its type need not
    /// exist.
    pub async fn reset_props(&self, bucket: &BucketName) -> Result<(), EngineError> {
        self.change(|| {
            let known = self.shared.known();
            let has_record = known.buckets.contains_key(bucket)
                || known.bucket_epochs.contains_key(bucket)
                || known.bucket_search_epochs.contains_key(bucket);
            Ok(has_record.then(|| Change::Bucket(bucket.clone(), None)))
        })
        .await
    }

    /// Changes the properties of an active type.
    pub async fn update_type(&self, name: Bytes, change: PropsChange) -> Result<(), TypeError> {
        if name == DEFAULT_TYPE {
            return Err(TypeError::Default);
        }
        self.change(|| {
            let existing = self.record(&name).ok_or(TypeError::Undefined)?;
            if !existing.active || existing.pending.is_some() {
                return Err(TypeError::NotActive);
            }
            let props = existing.props.changed(change.clone(), false)?;
            self.check_index(Some(&existing.props), &props)?;
            Ok(Some(Change::Type(name.clone(), TypeRecord { props: props.into(), is_legacy: false, ..existing })))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::ready_made::DEFAULT_TYPES;
    use super::records::TYPE_RECORDS;
    use super::*;
    use crate::domain::dot::ActorId;
    use crate::domain::props::Property;
    use crate::domain::quorum::Quorum;
    use crate::tests::SlowStore;

    fn change(properties: &[Property]) -> PropsChange {
        PropsChange { properties: properties.to_vec() }
    }

    async fn load(store: Arc<dyn Store>) -> Result<Buckets, EngineError> {
        Buckets::load(store, 3, BucketProps::of_default_type(3), 1000).await
    }

    async fn buckets() -> (Arc<dyn Store>, Buckets) {
        let store: Arc<dyn Store> = Arc::new(SlowStore::new(ActorId(1)));
        let buckets = load(store.clone()).await.unwrap();
        (store, buckets)
    }

    fn bucket(bucket_type: &'static str) -> BucketName {
        BucketName { bucket_type: bucket_type.into(), bucket: Bytes::from_static(b"b\0\xff") }
    }

    #[tokio::test]
    async fn default_types_whose_creation_was_cut_short_are_completed() {
        let (store, buckets) = buckets().await;
        buckets.create_default_types(&[]).await.unwrap();
        let all = buckets.types();
        assert_eq!(all.len(), DEFAULT_TYPES.len());
        for made in 0..DEFAULT_TYPES.len() {
            for (name, _) in &DEFAULT_TYPES[made..] {
                let record = [TYPE_RECORDS, name.as_bytes()].concat();
                store.put_record(record.into(), None, None, &mut Receipt::default()).await.unwrap();
            }
            let reloaded = load(store.clone()).await.unwrap();
            assert_eq!(reloaded.types().len(), made);
            reloaded.create_default_types(&[]).await.unwrap();
            assert_eq!(reloaded.types(), all);
        }
    }

    #[tokio::test]
    async fn servers_that_start_at_the_same_time_create_the_default_types_together() {
        let store: Arc<dyn Store> = Arc::new(SlowStore::new(ActorId(1)));
        let mut starts = Vec::new();
        for _ in 0..20 {
            starts.push(load(store.clone()).await.unwrap());
        }
        // All have read the records before any of them writes.
        let created = futures_util::future::join_all(starts.iter().map(|start| start.create_default_types(&[]))).await;
        created.into_iter().for_each(|created| created.unwrap());
        assert_eq!(load(store).await.unwrap().types().len(), DEFAULT_TYPES.len());
    }

    #[tokio::test]
    async fn servers_that_start_at_the_same_time_declare_their_types_once() {
        let (store, first) = buckets().await;
        let mut starts = vec![first];
        for _ in 0..10 {
            starts.push(load(store.clone()).await.unwrap());
        }
        let before = store.records().await.unwrap().version;
        let declare = async |start: &Buckets| {
            for name in ["a", "b", "c", "d", "e"] {
                let declared = DeclaredType::new(name.into(), change(&[Property::NVal(5)]), 3).unwrap();
                start.declare_type(&declared).await.unwrap();
                assert_eq!(start.props(&bucket(name)).unwrap().n_val, 5);
            }
        };
        futures_util::future::join_all(starts.iter().map(declare)).await;
        assert_eq!(store.records().await.unwrap().version, before + 5);
    }

    #[tokio::test]
    async fn an_unmarked_type_is_ready_made_only_with_that_name_and_those_properties() {
        let (store, _) = buckets().await;
        let map = || Property::Datatype("map".into());
        for (name, properties, is_ready_made) in [
            ("maps", vec![map()], true),
            ("maps", vec![map(), Property::BasicQuorum(true)], false),
            ("sets", vec![map()], false),
        ] {
            let stored = BucketType { props: BucketProps::created(3, change(&properties)).unwrap(), active: true };
            let (key, value) = (format!("type/{name}"), serde_json::to_vec(&stored).unwrap());
            store.put_record(key.into(), Some(value.into()), None, &mut Receipt::default()).await.unwrap();
            let created = load(store.clone()).await.unwrap().create_type(name.into(), change(&[map()])).await;
            assert_eq!(created.is_ok(), is_ready_made, "{name} {properties:?}");
        }
    }

    #[tokio::test]
    async fn a_store_with_types_of_its_own_is_given_none() {
        let (_, buckets) = buckets().await;
        for name in ["t", "counters"] {
            buckets.create_type(name.into(), change(&[])).await.unwrap();
            buckets.create_default_types(&[]).await.unwrap();
        }
        assert_eq!(buckets.types().len(), 2);
    }

    #[tokio::test]
    async fn changing_one_bucket_does_not_rebuild_the_feeds_of_others() {
        let (store, buckets) = buckets().await;
        let [first, second] = ["first", "second"].map(|name| BucketName::new(None, name.into()));
        let with_feed = || change(&[Property::ChangesRetentionMs(60_000)]);
        buckets.set_props(first.clone(), with_feed()).await.unwrap();
        let before = buckets.feeds();
        buckets.set_props(second, with_feed()).await.unwrap();
        let after = buckets.feeds();
        assert!(std::ptr::eq(&before.buckets[&first], &after.buckets[&first]));
        assert_eq!(after.buckets, load(store).await.unwrap().feeds().buckets);
    }

    #[tokio::test]
    async fn a_type_is_unknown_until_it_is_active() {
        let (_, buckets) = buckets().await;
        buckets.create_type("t".into(), change(&[])).await.unwrap();
        assert!(buckets.props(&bucket("t")).is_none());
        assert!(matches!(buckets.update_type("t".into(), change(&[])).await, Err(TypeError::NotActive)));
        buckets.create_type("t".into(), change(&[Property::NVal(5)])).await.unwrap();
        buckets.activate_type("t".into()).await.unwrap();
        assert_eq!(buckets.props(&bucket("t")).unwrap().n_val, 5);
        assert!(matches!(buckets.create_type("t".into(), change(&[])).await, Err(CreateError::AlreadyActive)));
        assert!(matches!(buckets.create_type("any".into(), change(&[])).await, Err(CreateError::Reserved)));
        assert!(matches!(buckets.activate_type("u".into()).await, Err(TypeError::Undefined)));
    }

    #[tokio::test]
    async fn a_deadline_field_that_an_earlier_release_stored_stays_without_effect() {
        let (store, _) = buckets().await;
        let props = r#"{"others":{"expire_at_field":"\"until\""}}"#;
        let common = format!(r#""version":2,"knows_expiry":true,"props":{props}"#);
        for (name, record) in [
            ("type/t", format!(r#"{{{common},"active":true,"ready_made":true,"pending":{props}}}"#)),
            ("bucket/b", format!(r#"{{{common},"bucket_type":[116],"bucket":[120]}}"#)),
        ] {
            store.put_record(name.into(), Some(record.into()), None, &mut Receipt::default()).await.unwrap();
        }
        let buckets = load(store.clone()).await.unwrap();
        let (own, before) = (BucketName { bucket_type: "t".into(), bucket: "x".into() }, buckets.type_props(b"t"));
        buckets.activate_type("t".into()).await.unwrap();
        for props in [before, buckets.type_props(b"t"), buckets.props(&own)].map(Option::unwrap) {
            assert_eq!(
                (props.deadline_field(), &props.extensions.inert["unused_expire_at_field"][..]),
                (None, r#""until""#)
            );
        }
        let field = Property::ExpireAtField("new".into());
        buckets.update_type("t".into(), change(&[field])).await.unwrap();
        let props = load(store).await.unwrap().type_props(b"t").unwrap();
        assert_eq!(props.deadline_field(), Some(&b"new"[..]));
    }

    #[tokio::test]
    async fn an_expiry_that_an_earlier_release_stored_stays_without_effect() {
        let (store, _) = buckets().await;
        let props = r#""version":1,"props":{"others":{"expire_after_ms":"5"}}"#;
        for (name, record) in [
            ("type/t", format!(r#"{{{props},"active":true}}"#)),
            ("bucket/b", format!(r#"{{{props},"bucket_type":[116],"bucket":[120]}}"#)),
        ] {
            store.put_record(name.into(), Some(record.into()), None, &mut Receipt::default()).await.unwrap();
        }
        let buckets = load(store.clone()).await.unwrap();
        let own = BucketName { bucket_type: "t".into(), bucket: "x".into() };
        for props in [buckets.type_props(b"t").unwrap(), buckets.props(&own).unwrap()] {
            assert_eq!((props.expire_after(), &props.extensions.inert["unused_expire_after_ms"][..]), (None, "5"));
        }
        let expiry = Property::ExpireAfterMs(7);
        buckets.update_type("t".into(), change(&[expiry])).await.unwrap();
        let props = load(store).await.unwrap().type_props(b"t").unwrap();
        assert_eq!(props.expire_after().map(|age| age.as_millis()), Some(7));
    }

    #[tokio::test]
    async fn records_may_lack_properties_and_have_unknown_ones_but_no_later_version() {
        let (store, _) = buckets().await;
        let write = async |record: &'static str| {
            store.put_record(b"type/t"[..].into(), Some(record.into()), None, &mut Receipt::default()).await.unwrap();
        };
        write(
            r#"{"version": 1, "more": 1, "active": true, "props": {"n_val": 2, "more": {}, "others": {"x": "[1]"}}}"#,
        )
        .await;
        let props = load(store.clone()).await.unwrap().type_props(b"t").unwrap();
        assert_eq!((props.n_val, props.w, &props.extensions.inert["x"][..]), (2, Quorum::QUORUM.0, "[1]"));
        write(r#"{"version": 4, "active": "no"}"#).await;
        let refused = load(store.clone()).await.err().unwrap();
        assert_eq!(refused.to_string(), "the bucket properties in this data directory were written by a later release");
    }

    #[tokio::test]
    async fn a_buckets_own_properties_are_a_full_copy_until_reset() {
        let (store, buckets) = buckets().await;
        buckets.create_type("t".into(), change(&[])).await.unwrap();
        buckets.activate_type("t".into()).await.unwrap();
        buckets.set_props(bucket("t"), change(&[Property::BasicQuorum(true)])).await.unwrap();
        buckets.update_type("t".into(), change(&[Property::NVal(5)])).await.unwrap();
        for buckets in [&buckets, &load(store.clone()).await.unwrap()] {
            let props = buckets.props(&bucket("t")).unwrap();
            assert!(props.basic_quorum && props.n_val == 3);
        }
        buckets.reset_props(&bucket("t")).await.unwrap();
        for buckets in [&buckets, &load(store.clone()).await.unwrap()] {
            let props = buckets.props(&bucket("t")).unwrap();
            assert!(!props.basic_quorum && props.n_val == 5);
        }
    }

    #[tokio::test]
    async fn a_copy_from_an_earlier_release_follows_an_equal_ttl_of_its_type_only_to_a_longer_one() {
        let ttl = |ms: &str| change(&[Property::ExpireAfterMs(ms.parse().unwrap())]);
        for (of_type, before, updated, after) in [
            ("5000", Some(5000), "0", Some(0)),
            ("5000", Some(5000), "6000", Some(6000)),
            ("5000", Some(5000), "1000", Some(5000)),
            ("0", Some(0), "1000", Some(0)),
            ("5000", Some(7000), "0", Some(7000)),
            ("5000", None, "0", None),
        ] {
            let others = before.map(|ms| format!(r#""expire_after_ms":"{ms}""#)).unwrap_or_default();
            let (store, buckets) = buckets().await;
            buckets.create_type("t".into(), ttl(of_type)).await.unwrap();
            buckets.activate_type("t".into()).await.unwrap();
            let (name, props) =
                (BucketName::new(Some("t".into()), "x".into()), format!(r#"{{"r":1,"others":{{{others}}}}}"#));
            let record = format!(
                r#"{{"version":1,"knows_expiry":true,"bucket_type":[116],"bucket":[120],"props":{props},"inherits":"search_index"}}"#
            );
            let key = Change::Bucket(name.clone(), None).key();
            store.put_record(key, Some(record.into()), None, &mut Receipt::default()).await.unwrap();
            let buckets = load(store.clone()).await.unwrap();
            buckets.update_inherited_props(None).await.unwrap();
            assert_eq!(buckets.props(&name).unwrap().expire_after(), before.map(Duration::from_millis));
            buckets.update_type("t".into(), change(&[Property::NVal(5)])).await.unwrap();
            buckets.update_type("t".into(), ttl(updated)).await.unwrap();
            let props = load(store).await.unwrap().props(&name).unwrap();
            assert_eq!((props.expire_after(), props.r, props.n_val), (after.map(Duration::from_millis), 1, 3));
        }
    }

    #[tokio::test]
    async fn a_bucket_loses_the_inherited_properties_that_its_type_loses() {
        let store: Arc<dyn Store> = Arc::new(SlowStore::new(ActorId(1)));
        let mut defaults = BucketProps { search_index: Some("i".into()), ..BucketProps::of_default_type(3) };
        defaults.extensions.expire_after_ms = Some(5000);
        let name = BucketName::new(None, "x".into());
        let buckets = Buckets::load(store.clone(), 3, defaults, 1000).await.unwrap();
        buckets.set_props(name.clone(), change(&[Property::BasicQuorum(true)])).await.unwrap();
        let buckets = load(store).await.unwrap();
        buckets.update_inherited_props(None).await.unwrap();
        let props = buckets.props(&name).unwrap();
        assert_eq!((props.expire_after(), props.index_name(), props.basic_quorum), (None, None, true));
    }

    #[tokio::test]
    async fn an_interrupted_type_update_is_completed_but_one_by_an_earlier_release_is_not() {
        for (marker, expected_ms) in [(r#","updates_buckets":true"#, Some(5)), ("", None)] {
            for is_startup in [true, false] {
                let (store, buckets) = buckets().await;
                buckets.create_type("t".into(), change(&[])).await.unwrap();
                buckets.activate_type("t".into()).await.unwrap();
                buckets.set_props(bucket("t"), change(&[Property::SearchIndex("i".into())])).await.unwrap();
                let props = r#""props":{"others":{"expire_after_ms":"5"}}"#;
                let record = format!(r#"{{"version":1,"knows_expiry":true,"active":true,{props}{marker}}}"#);
                store.put_record("type/t".into(), Some(record.into()), None, &mut Receipt::default()).await.unwrap();
                let buckets = load(store).await.unwrap();
                if is_startup {
                    buckets.update_inherited_props(None).await.unwrap();
                } else {
                    buckets.update_type("t".into(), change(&[Property::BasicQuorum(true)])).await.unwrap();
                }
                assert_eq!(buckets.props(&bucket("t")).unwrap().expire_after(), expected_ms.map(Duration::from_millis));
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn servers_take_in_what_others_change_and_lose_no_change() {
        let fronts = crate::tests::cassandra_sim::front::Front::two().await;
        let (first, second) = (fronts[0].engine.buckets(), fronts[1].engine.buckets());
        let types_before = first.types().len();
        first.create_type("t".into(), change(&[])).await.unwrap();
        // The second server may or may not know of the change by now.
        second.create_type("u".into(), change(&[])).await.unwrap();
        second.activate_type("t".into()).await.unwrap();
        while !first.find_type(b"t").unwrap().active {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let (one, other) = (change(&[Property::R(Quorum(1))]), change(&[Property::BasicQuorum(true)]));
        let (a, b) = tokio::join!(first.update_type("t".into(), one), second.update_type("t".into(), other));
        assert!(a.is_ok() && b.is_ok());
        tokio::time::sleep(Duration::from_secs(60)).await;
        let props = first.type_props(b"t").unwrap();
        assert!(props.r == 1 && props.basic_quorum);
        assert_eq!(first.types().len(), types_before + 2);
    }
}
