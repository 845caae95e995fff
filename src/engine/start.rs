//! Starts an engine and its tasks.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::clock::HybridClock;
use super::expiry::expirer;
use super::known_marks::KnownMarks;
use super::large::LargeRequests;
use super::object_locks::ObjectLocks;
use super::reaper::Reaper;
use super::removers::Removers;
use super::shared_slots::SharedSlots;
use super::{Buckets, DeleteMode, Engine, EngineError, EngineOptions, Inner, idempotency, trimmer};
use crate::store::Store;
use crate::support::receipt::StoreError;

impl Engine {
    /// Starts an engine on a store. Must be called inside a tokio runtime, since tombstones and expired objects are
    /// removed in the background.
    pub async fn start(store: Arc<dyn Store>, options: EngineOptions) -> Result<Self, EngineError> {
        let clock = Arc::new(HybridClock::with_wall(store.clone(), options.expiry.wall_clock.clone())?);
        let default_props = options.default_props()?;
        let buckets = Buckets::load(store.clone(), options.n_val_default, default_props, options.key_size_bytes_max);
        let buckets = buckets.await?;
        if options.create_default_types {
            buckets.create_default_types(&[]).await?;
        }
        let inner = Arc::new(Inner {
            removers: Arc::new(Removers::new(store.clone())),
            store,
            clock,
            locks: ObjectLocks::new(),
            shared_slots: SharedSlots::new(),
            large: LargeRequests::new(),
            buckets,
            options,
            objects_expired: AtomicU64::new(0),
            expiry_sweep: ().into(),
            expiry_backlog: Default::default(),
            watched: Default::default(),
            marks: KnownMarks::new(),
            index_progress: Default::default(),
            index_work_wanted: Arc::default(),
        });
        if !inner.is_shared() && inner.buckets.expiry_rules().all().any(|rule| !rule.indexes.is_empty()) {
            inner.read_index_progress().await?;
        }
        let declaring = Arc::downgrade(&inner);
        _ = inner.buckets.declarations.find_violations.set(Box::new(move |scope, definition| {
            let inner = declaring.upgrade();
            Box::pin(async move { inner.ok_or(StoreError::Closed)?.violations(scope, definition).await })
        }));
        let reaper = match inner.options.delete_mode {
            DeleteMode::Keep => None,
            DeleteMode::After(delay) => {
                let reaping = inner.clone();
                let remove = move |name, context| reaping.clone().reap(name, context);
                Some(Reaper::start(inner.removers.clone(), delay, inner.options.tombstones_waiting_bytes_max, remove))
            }
        };
        let mut tasks = Vec::from_iter(inner.start_recovery().await?);
        if inner.options.expiry.sweeps {
            tasks.extend([
                expirer::start(&inner),
                idempotency::start_forgetting(&inner.store, inner.options.key_limits),
                trimmer::start(&inner),
            ]);
        } else {
            tasks.push(expirer::start_for_indexes(&inner));
        }
        Ok(Self { late_races: inner.start_late_races(), inner, reaper, _tasks: tasks.into() })
    }
}
