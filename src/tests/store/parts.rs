//! The contracts of a store's idempotency keys, change log, expiry queue and control. [`super::contract`] has those of
//! objects and records.

use std::cell::Cell as Shared;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::support::*;
use crate::domain::cell::{Cell, Path, Payload};
use crate::domain::delta::Delta;
use crate::domain::dot::{Dot, Time};
use crate::domain::expiry::Expiry;
use crate::domain::expiry_rules::QueueEntry;
use crate::domain::feed::{Feed, Feeds};
use crate::domain::idempotency::UsedKey;
use crate::domain::key::ObjectName;
use crate::domain::props::BucketProps;
use crate::domain::refusal::{FinalRefusal, Reason};
use crate::store::Store;
use crate::store::cassandra::{CassandraOptions, CassandraStore, Clock};
use crate::store::expiry_queue::PAGE_ENTRIES;
use crate::store::used_keys::{KeyLimits, KeyedWrite, Reserved};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::wall_clock;
use crate::tests::cassandra_sim::cluster::{Cluster, Network, ServerLink, TestClock};

const MINUTE: Duration = Duration::from_secs(60);

struct Subject {
    store: Box<dyn Store>,
    /// The simulated clock of Cassandra. The embedded store uses the real clock, plus `skipped`.
    clock: Option<Arc<TestClock>>,
    skipped: Shared<Duration>,
    issued: Shared<u64>,
}

macro_rules! both_stores {
    ($($name:ident)*) => {
        mod embedded {
            $(#[tokio::test]
            async fn $name() {
                let dir = tempfile::tempdir().unwrap();
                super::$name(&super::Subject::new(super::open_packed(dir.path()), None)).await;
            })*
        }

        mod cassandra {
            $(#[tokio::test(start_paused = true)]
            async fn $name() {
                super::$name(&super::Subject::cassandra().await).await;
            })*
        }
    };
}

both_stores! {
    a_key_is_used_only_if_a_delta_is_committed
    a_refusal_is_stored_under_its_key
    loaded_keys_are_used_and_new_keys_have_a_limit
    a_feed_lists_the_writes_of_its_bucket_in_order
    a_queued_object_is_checked_when_it_is_due
    lifetimes_come_in_the_order_of_their_keys
    a_grant_covers_the_present_until_the_store_is_closed
}

impl Subject {
    fn new(store: impl Store, clock: Option<Arc<TestClock>>) -> Self {
        Self { store: Box::new(store), clock, skipped: Shared::default(), issued: Shared::default() }
    }

    async fn cassandra() -> Self {
        let clock = TestClock::new(Instant::now(), wall_clock::now());
        let link = ServerLink::new(&Cluster::new(Network::Calm, 0), 0, Duration::ZERO);
        Self::new(CassandraStore::open(link, clock.clone(), CassandraOptions::new(1 << 32)).await.unwrap(), Some(clock))
    }

    fn now(&self) -> Duration {
        self.clock.as_ref().map_or(wall_clock::now() + self.skipped.get(), |it| Duration::from_micros(it.wall().0))
    }

    async fn pass(&self, time: Duration) {
        match self.clock {
            Some(_) => sleep(time).await,
            None => self.skipped.set(self.skipped.get() + time),
        }
    }

    /// A write that creates an empty data type now.
    fn delta(&self) -> Delta {
        self.issued.set(self.issued.get().max(self.now().as_micros() as u64) + 1);
        let time = Time(self.issued.get());
        let dot = Dot { actor: self.store.grant(time).unwrap().actor, time };
        Delta {
            dot,
            puts: vec![Cell { key: presence(&Path::root()), dot, payload: Payload::Mark }],
            floors: Vec::new(),
        }
    }

    async fn write(&self, name: ObjectName) {
        durable(commit(&*self.store, name, self.delta()).await).await.unwrap();
    }

    async fn reserve<'a>(&'a self, name: &'a ObjectName, id: u8, keys_max: usize) -> Result<Reserved<'a>, StoreError> {
        let write = KeyedWrite { name, id: [id; _], fingerprint: 42 };
        let limits = KeyLimits { keys_max, ..KeyLimits::default() };
        self.store.used_keys().reserve(write, limits, DEMAND, &mut Receipt::default()).await
    }

    /// The objects that are due. Each is queued again for `again_s`, if that is given.
    async fn due(&self, again_s: Option<u64>) -> Vec<ObjectName> {
        let checked = Mutex::new(Vec::new());
        let check = |names: Vec<ObjectName>| -> BoxFuture<'_, _> {
            checked.lock().unwrap().extend(names.clone());
            let again = names.into_iter().filter_map(|name| Some(QueueEntry { due_s: again_s?, name })).collect();
            Box::pin(async { again })
        };
        while self.store.expiry_queue().process(self.now(), PAGE_ENTRIES, &check).await.unwrap().is_some() {}
        checked.into_inner().unwrap()
    }
}

async fn a_key_is_used_only_if_a_delta_is_committed(subject: &Subject) {
    let name = &object("k");
    for mut delta in [None, Some(subject.delta())] {
        let Ok(Reserved::Free(mut attempt)) = subject.reserve(name, 1, 10).await else { panic!("the key is not free") };
        attempt.update(Vec::new(), DEMAND, &mut Receipt::default(), &mut |_| delta.take()).await.unwrap();
    }
    assert!(matches!(subject.reserve(name, 1, 10).await, Ok(Reserved::Used(42))));
    assert_eq!(live(&*subject.store, name).await, [presence(&Path::root())]);
    subject.pass(MINUTE).await;
    let keys = subject.store.snapshot().await.unwrap().next_used_keys().await.unwrap();
    assert_eq!(keys.iter().map(|key| (key.id[0], key.fingerprint)).collect::<Vec<_>>(), [(1, 42)]);
}

async fn a_refusal_is_stored_under_its_key(subject: &Subject) {
    let (name, refusal) = (&object("k"), FinalRefusal { entry: 3, reason: Reason::OverLimit });
    let Ok(Reserved::Free(mut attempt)) = subject.reserve(name, 1, 10).await else { panic!("the key is not free") };
    attempt.commit_alone(Some(refusal), &mut Receipt::default()).await.unwrap();
    drop(attempt);
    let Ok(Reserved::Used(stored)) = subject.reserve(name, 1, 10).await else { panic!("the key is not used") };
    assert_eq!(stored, refusal.fingerprint(42));
    assert_eq!(live(&*subject.store, name).await, []);
}

async fn loaded_keys_are_used_and_new_keys_have_a_limit(subject: &Subject) {
    let name = &object("k");
    let key = UsedKey { id: [1; _], fingerprint: 7, time: Time(subject.now().as_micros() as u64) };
    subject.store.used_keys().load(&[key]).await.unwrap();
    subject.store.used_keys().forget(KeyLimits::default().retention).await.unwrap();
    assert!(matches!(subject.reserve(name, 1, 0).await, Ok(Reserved::Used(7))));
    assert!(matches!(subject.reserve(name, 2, 0).await, Err(StoreError::TooManyKeys)));
}

async fn a_feed_lists_the_writes_of_its_bucket_in_order(subject: &Subject) {
    let (log, followed, mut feeds) = (subject.store.change_log(), &bucket("b"), Feeds::default());
    feeds.buckets.insert_mut(followed.clone(), Some(Feed { epoch: 1, retention: 60 * MINUTE }));
    log.set_feeds(Arc::new(feeds));
    let mut position = log.head(followed).await.unwrap();
    for name in [object("second"), ObjectName { bucket: bucket("other"), key: bytes("k") }, object("first")] {
        subject.write(name).await;
    }
    subject.pass(MINUTE).await;
    log.trim().await.unwrap();
    for (key, has_more) in [("second", true), ("first", false)] {
        let entries = log.read(followed, position, 1).await.unwrap().unwrap();
        assert_eq!((entries.keys.len(), &entries.keys[0].1, entries.has_more), (1, &bytes(key), has_more));
        position = entries.next;
    }
    assert_eq!(position, log.latest().unwrap());
    log.sync().await.unwrap();
}

async fn a_queued_object_is_checked_when_it_is_due(subject: &Subject) {
    let queue = subject.store.expiry_queue();
    assert_eq!(subject.due(None).await, []);
    let in_minutes = |minutes: u32| (subject.now() + MINUTE * minutes).as_secs();
    queue.save_rebuild(vec![QueueEntry { due_s: in_minutes(2), name: object("k") }], bytes("half")).await.unwrap();
    assert_eq!(queue.rebuild_state().await.unwrap().unwrap().progress, Some(bytes("half")));
    for again_s in [Some(in_minutes(5)), None] {
        subject.pass(MINUTE).await;
        assert_eq!(subject.due(None).await, []);
        subject.pass(2 * MINUTE).await;
        assert_eq!(subject.due(again_s).await, [object("k")]);
    }
    subject.pass(10 * MINUTE).await;
    assert_eq!(subject.due(None).await, []);
}

async fn lifetimes_come_in_the_order_of_their_keys(subject: &Subject) {
    subject.write(object("old")).await;
    subject.pass(2 * MINUTE).await;
    subject.write(object("new")).await;
    let (expiry, receipt) = (Expiry::of(&BucketProps::default(), MINUTE), &mut Receipt::default());
    let mut keys = ["new", "missing", "old", "new"].map(str::as_bytes).into_iter();
    let found = subject.store.lifetimes(&bucket("b"), &mut keys, &expiry, DEMAND, receipt).await.unwrap();
    let are_alive: Vec<_> = found.into_iter().map(|it| it.map(|it| it.is_alive(subject.now()))).collect();
    assert_eq!(are_alive, [Some(true), None, Some(false), Some(true)]);
}

async fn a_grant_covers_the_present_until_the_store_is_closed(subject: &Subject) {
    let store = &*subject.store;
    for _ in 0..2 {
        subject.pass(MINUTE).await;
        let now = Time(subject.now().as_micros() as u64);
        let grant = store.grant(now).unwrap();
        assert!(grant.after < now && now < grant.until, "{grant:?} at {now:?}");
    }
    assert!(store.has_right_time() && store.outage().is_none() && store.fence().enter().is_ok());
    let delta = subject.delta();
    store.close();
    assert_eq!(commit(store, object("k"), delta).await.err(), Some(StoreError::Closed));
}
