//! What a server checks before it acts as a member: that it agrees with the view, the running members and the cluster.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::etcd::EtcdError;
use super::member::{EtcdRequest, Group};
use super::membership::Unfit;
use super::view::Snapshot;

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

impl Group {
    /// Waits until etcd has answered all questions. A server that is refused has left nothing there.
    pub(super) async fn await_admission(&self) -> Result<(), Unfit> {
        let mut differs_since = None;
        loop {
            let checked = self.check_admission().await;
            self.note(EtcdRequest::Read, checked.as_ref().err());
            match checked {
                // All members may have been killed to change it, and their keys stay until their leases end.
                Ok(Err(Unfit::OtherInSyncMin { .. }))
                    if differs_since.get_or_insert_with(Instant::now).elapsed() < self.0.lease * 2 => {}
                Ok(verdict) => return verdict,
                Err(_) => {}
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn check_admission(&self) -> Result<Result<(), Unfit>, EtcdError> {
        let snapshot = self.0.etcd.read().await?;
        Ok(match (self.check_group(&snapshot), &self.0.cluster) {
            (Ok(()), Some(cluster)) => self.claim(cluster).await?.map(drop),
            (verdict, _) => verdict,
        })
    }

    fn check_group(&self, snapshot: &Snapshot) -> Result<(), Unfit> {
        let machine = self.machine();
        let rules = &machine.rules;
        machine.membership.clone().see(snapshot, rules, &self.0.maps.positions())?;
        let others = || snapshot.present.iter().filter(|(name, _)| **name != rules.name);
        for (member, (presence, _)) in others() {
            if let Some(theirs) = presence.in_sync_min.filter(|theirs| *theirs != rules.in_sync_min) {
                return Err(Unfit::OtherInSyncMin { member: member.clone(), theirs });
            }
        }
        // Members may differ in these while they are changed one by one.
        for (member, (presence, _)) in others() {
            let differing = presence.limits.iter().filter(|(key, theirs)| rules.limits.get(*key) != Some(theirs));
            for (key, theirs) in differing {
                tracing::warn!(
                    member,
                    key,
                    theirs,
                    "another member is configured with a different limit. That limit will apply if that member \
                     becomes the primary"
                );
            }
        }
        Ok(())
    }
}
