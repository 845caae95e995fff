//! Decides what becomes of an object whose entry in the expiry queue is due.

use std::time::Duration;

use futures_util::FutureExt;

use super::Removal;
use crate::domain::expiry_rules::{Policy, QueueEntry, Rule};
use crate::domain::key::ObjectName;
use crate::domain::props::BucketProps;
use crate::engine::{EngineError, Inner};
use crate::support::join::join_all;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::wall_clock;

/// Without a feed, an object stays this long after it has expired. Another server may have begun to renew it in its last
/// moment, and this is more than the longest write deadline and clock skew together.
pub(super) const MARGIN: Duration = Duration::from_secs(120);
/// The pause between two reads of the queue, unless a feed waits for the removals. Then the pause is one second.
pub(super) const PAUSE: Duration = Duration::from_secs(5);
/// An object that cannot be removed now is checked again after half of the time since it was due, within these bounds.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(60)];

/// Logs a failure of background work, unless the requests of clients report the same cause.
pub(super) fn report(outcome: Result<(), impl Into<EngineError>>) {
    match outcome.map_err(Into::into) {
        Ok(()) => {}
        Err(EngineError::Store(error @ StoreError::Damaged { .. })) => {
            tracing::warn!(%error, "some expired objects could not be removed");
        }
        Err(error) => {
            tracing::debug!(%error, "the removal of expired objects has failed, and will be retried")
        }
    }
}

impl Inner {
    /// The policy that the properties of a bucket call for. With a feed, the margin is only as long as the store needs.
    pub(super) fn policy(&self, props: &BucketProps) -> Policy {
        let expiry = self.expiry(props);
        if !expiry.is_on() {
            return Policy::default();
        }
        let has_feed = props.changes_retention().is_some() || self.buckets.is_attached(props);
        let margin = if has_feed { self.store.change_log().delay() * 2 } else { MARGIN };
        Policy { expiry, margin }
    }

    /// The time by which objects are removed. It ignores recent jumps of the clock.
    pub(in crate::engine) fn cautious_time(&self) -> Duration {
        wall_clock::without_lead(|| self.clock.wall())
    }

    /// Removes those objects that are due, and returns the entries for the next checks of the others. It calls
    /// `on_checked` as each check ends.
    pub(super) async fn check_all(
        &self,
        names: Vec<ObjectName>,
        at_once: usize,
        on_checked: &(dyn Fn() + Sync),
    ) -> Vec<QueueEntry> {
        let rules = self.buckets.expiry_rules();
        let now = self.cautious_time();
        let mut entries = Vec::new();
        let mut outcome = Ok(());
        for together in names.chunks(at_once) {
            let checks = together.iter().filter_map(|name| {
                let Some(rule) = rules.of(&name.bucket) else {
                    on_checked();
                    return None;
                };
                Some(self.check(name, rule, now).inspect(|_| on_checked()).map(move |checked| (name, checked)))
            });
            for (name, checked) in join_all(checks).await {
                entries.extend(checked.unwrap_or_else(|error| {
                    outcome = Err(error);
                    Some(retry(name, now, Duration::MAX))
                }));
            }
            tokio::task::yield_now().await;
        }
        report(outcome);
        entries
    }

    async fn check(
        &self,
        name: &ObjectName,
        Rule { policy, serial, .. }: &Rule,
        now: Duration,
    ) -> Result<Option<QueueEntry>, EngineError> {
        let demand = self.majority_in(&name.bucket);
        let lifetime = self.lifetime(name, &policy.expiry, demand, &mut Receipt::default()).await?;
        let end = lifetime.and_then(|it| if self.is_shared() { it.renewable_until() } else { it.end });
        let Some(end) = end else { return Ok(None) };
        // Until the rule was made, the object may have been alive. A time in the future is from a wrong clock.
        let ruled_at = Some(Duration::from_micros(*serial)).filter(|time| *time <= now + wall_clock::JUMP_MIN);
        let end = end.max(ruled_at.unwrap_or_default());
        let Some(overdue) = now.checked_sub(end.saturating_add(policy.margin)).filter(|it| !it.is_zero()) else {
            return Ok(Some(policy.next_entry(name, end, now)));
        };
        match self.remove_due(name, policy).await {
            Ok(Removal::Gone) => return Ok(None),
            Ok(Removal::Alive | Removal::Undecided) => {}
            // The unreachable datacenter may have renewed the object.
            Err(EngineError::Store(StoreError::DatacenterUnreachable)) => {}
            Err(error) => report(Err(error)),
        }
        Ok(Some(retry(name, now, overdue)))
    }

    /// Removes an object that has expired by a rule, if the current properties of its bucket agree with that rule.
    async fn remove_due(&self, name: &ObjectName, policy: &Policy) -> Result<Removal, EngineError> {
        // A standby keeps the entry until the removal arrives from its primary.
        let is_fenced = self.store.fence().cause().is_some();
        let (Ok(_unpaused), false) = (self.expiry_sweep.try_read(), is_fenced) else { return Ok(Removal::Undecided) };
        let demand = self.majority_in(&name.bucket);
        let consulted = self.clock.now();
        self.consult_datacenters(name).await?;
        let _permit = self.uncounted_permit(name, demand).await?;
        // The properties may have changed meanwhile, also at another server.
        self.buckets.catch_up().await;
        let is_current = self.buckets.props(&name.bucket).is_some_and(|props| self.policy(&props) == *policy);
        // A jump that is in doubt may be followed during the removal, and the margin would not cover it.
        if !is_current || !self.store.mode().knows_records() || wall_clock::is_in_doubt() {
            return Ok(Removal::Undecided);
        }
        let margin = policy.margin + wall_clock::unconfirmed_lead();
        self.try_to_remove(name, (&policy.expiry, margin), (consulted, true), demand).await
    }
}

fn retry(name: &ObjectName, now: Duration, overdue: Duration) -> QueueEntry {
    let [shortest, longest] = RETRY_PAUSES;
    QueueEntry { due_s: (now + (overdue / 2).clamp(shortest, longest)).as_secs(), name: name.clone() }
}
