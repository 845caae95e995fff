//! Keeps the rules in line with the buckets' properties, and queues and indexes the objects that existed before a rule
//! (`docs/internals/expiry-design.md#rules-and-rebuilds`).

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::ages::AGES_TOGETHER;
use super::checks::{PAUSE, report};
use crate::domain::expiry_rules::{RULE_USE_MAX, Rule, Rules};
use crate::domain::key::ObjectName;
use crate::engine::field_indexes::progress::IndexProgress;
use crate::engine::rule_scan::{ScanPosition, next_names};
use crate::engine::{DeleteMode, Inner};
use crate::store::expiry_queue::{Gap, PAGE_ENTRIES, RebuildState};
use crate::support::fault;
use crate::support::receipt::StoreError;

/// After comparing all properties, the task rests, so that a series of changes does not cause a comparison for each one.
const SCOPES_PER_REST_MS: u64 = 16;
const REST_MAX: Duration = Duration::from_secs(1);

/// How far the queue is complete.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Progress {
    /// Changes when objects may have arrived without entries.
    history: u64,
    /// The gaps that have been taken into account.
    gaps: Vec<Gap>,
    /// The rules up to this serial number have their entries.
    built: u64,
    position: Option<ScanPosition>,
    /// The place of the search for deleted objects, which follows the rules. It is empty at the beginning.
    tombstones: Option<Bytes>,
    #[serde(default, skip_serializing_if = "IndexProgress::is_empty")]
    indexes: IndexProgress,
}

pub(super) async fn run(inner: Weak<Inner>, mut changes: watch::Receiver<()>) {
    let mut task = Task::default();
    changes.mark_changed();
    while let Some(inner) = inner.upgrade() {
        let promotion = inner.store.fence().next_change();
        let outcome = task.work(&inner, &mut changes).await;
        let is_idle = outcome.is_ok() && inner.buckets.expiry_rules().latest == 0;
        report(outcome);
        drop(inner);
        sleep(std::mem::take(&mut task.rest)).await;
        tokio::select! {
            Ok(()) = changes.changed() => task.has_current_rules = false,
            () = promotion => task.has_current_rules = false,
            () = sleep(PAUSE), if !is_idle => {}
        }
    }
}

#[derive(Default)]
struct Task {
    has_current_rules: bool,
    /// The rules up to this serial number have their entries, as far as this server knows.
    built: u64,
    /// All servers follow the rules up to this serial number.
    settled: u64,
    rest: Duration,
}

impl Task {
    async fn work(&mut self, inner: &Inner, changes: &mut watch::Receiver<()>) -> Result<(), StoreError> {
        let Some(mut pacer) = inner.removers.begin_despite_fence().await else { return Ok(()) };
        let mut next_comparison = Instant::now();
        loop {
            self.has_current_rules &= !changes.borrow_and_update().has_changed();
            if !self.has_current_rules && Instant::now() >= next_comparison {
                let policy_of = inner.options.expiry.sweeps.then_some(|props: &_| inner.policy(props));
                let scopes = inner.buckets.update_rules(policy_of, self.built, inner.clock.now());
                self.rest = Duration::from_millis(scopes.await? as u64 / SCOPES_PER_REST_MS).min(REST_MAX);
                self.has_current_rules = true;
                next_comparison = Instant::now() + REST_MAX;
            }
            let expired = inner.expired_count();
            if !self.step(inner).await? {
                if !self.has_current_rules {
                    changes.mark_changed();
                }
                return Ok(());
            }
            let removed = (inner.expired_count() - expired) as usize;
            inner.removers.rest_despite_fence(&mut pacer, removed, PAGE_ENTRIES.saturating_sub(removed)).await;
        }
    }

    /// Queues one page of objects. Returns false if there is nothing to do now.
    async fn step(&mut self, inner: &Inner) -> Result<bool, StoreError> {
        let queue = inner.store.expiry_queue();
        let rules = inner.buckets.expiry_rules();
        if rules.latest == 0 || !inner.has_reliable_clock() {
            return Ok(false);
        }
        let state = queue.rebuild_state().await?;
        if inner.is_shared() && rules.all().any(|rule| !rule.indexes.is_empty()) {
            inner.read_index_progress().await?;
        }
        let Some(RebuildState { progress, gaps }) = state else { return Ok(false) };
        let stored: Progress = progress.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default();
        let settling_time = inner.store.change_log().settling_time();
        let settled_at = inner.clock.wall().saturating_sub(settling_time);
        let Some(mut progress) = stored.resumed(inner.queue_history(), &rules, gaps, settled_at) else {
            return Ok(false);
        };

        let unbuilt = rules.all().filter(|rule| rule.serial > progress.built && rule.policy.expiry.is_on());
        let unbuilt = unbuilt.min_by_key(|rule| rule.serial);
        let for_indexes = progress.indexes.due_serial(&rules);
        if for_indexes.or(unbuilt.map(|rule| rule.serial)) > Some(self.settled) {
            // Until then, a write that follows an older rule may be under way.
            let has_indexes = inner.is_shared() && rules.all().any(|rule| rule.had_indexes || !rule.indexes.is_empty());
            sleep(settling_time + if has_indexes { RULE_USE_MAX } else { Duration::ZERO }).await;
            self.settled = rules.latest;
        }
        let names = match unbuilt {
            _ if for_indexes.is_some() => progress.indexes.step(inner, &rules).await.map(|()| Vec::new())?,
            _ if !inner.options.expiry.sweeps => return Ok(false),
            Some(rule) => progress.next_names(inner, rule, &rules).await?,
            None if progress.tombstones.is_some() => progress.next_deleted(inner).await?,
            None => {
                progress.built = progress.built.max(rules.latest);
                // Rules that have become unnecessary can be deleted now.
                self.has_current_rules &= std::mem::replace(&mut self.built, progress.built) == progress.built;
                Vec::new()
            }
        };
        if progress == stored {
            return Ok(false);
        }
        let mut entries = inner.check_all(names, AGES_TOGETHER, &|| ()).await;
        entries.retain(|_| !fault::is_planted("rebuild_omits_expiry_entries"));
        let encoded = serde_json::to_vec(&progress).map_err(|error| StoreError::failed(error.to_string()))?;
        queue.save_rebuild(entries, encoded.into()).await?;
        inner.index_progress.send_replace(Arc::new(progress.indexes));
        Ok(true)
    }
}

impl Inner {
    /// A number that changes when objects may have arrived without entries. The queue of a removed datacenter is lost.
    fn queue_history(&self) -> u64 {
        let others = self.store.mode().datacenters().map_or(0, |datacenters| datacenters.status().others.len());
        self.feed_history() ^ others as u64
    }
}

impl Progress {
    /// Goes back as far as a new history or new gaps require. Returns `None` if a gap has not ended at `now`.
    fn resumed(&self, history: u64, rules: &Rules, mut gaps: Vec<Gap>, now: Duration) -> Option<Self> {
        let mut progress = if self.history == history {
            self.clone()
        } else {
            Self { history, indexes: self.indexes.clone(), ..Self::default() }
        };
        gaps.retain(|gap| gap.known < rules.latest);
        for gap in gaps.iter().filter(|gap| !progress.gaps.contains(gap)) {
            now.checked_sub(Duration::from_micros(gap.until_us))?;
            progress.built = progress.built.min(gap.known);
            progress.position = None;
            progress.indexes.go_back(gap);
        }
        Some(Self { gaps, ..progress })
    }

    /// Lists the next objects of a rule, and moves past them.
    async fn next_names(&mut self, inner: &Inner, rule: &Rule, rules: &Rules) -> Result<Vec<ObjectName>, StoreError> {
        let names = next_names(&*inner.store, &mut self.position, rule, rules).await?;
        if names.is_none() {
            self.built = rule.serial;
            // No listing has deleted objects, and nothing else removes their tombstones.
            if rule.policy.expiry.ttl.is_some() && inner.options.delete_mode == DeleteMode::Keep {
                self.tombstones = Some(Bytes::new());
            }
        }
        Ok(names.unwrap_or_default())
    }

    async fn next_deleted(&mut self, inner: &Inner) -> Result<Vec<ObjectName>, StoreError> {
        let after = self.tombstones.take().filter(|it| !it.is_empty());
        let Some(local) = inner.store.mode().local() else { return Ok(Vec::new()) };
        let (found, next) = local.tombstones(after).await?;
        self.tombstones = next;
        Ok(found.into_iter().map(|(name, _)| name).collect())
    }
}
