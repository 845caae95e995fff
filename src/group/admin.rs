//! The changes of the view that need a person.

use std::time::UNIX_EPOCH;

use thiserror::Error;

use super::etcd::EtcdError;
use super::member::Group;
use super::view::{Snapshot, Transaction, View};

#[derive(Debug, Error)]
pub(crate) enum ChangeError {
    #[error("{0}")]
    Refused(String),
    #[error("the group changed during the command, so nothing was done: try again")]
    Overtaken,
    #[error("{0}; `ombak map group status` shows whether the change was made")]
    Etcd(String),
}

impl From<EtcdError> for ChangeError {
    fn from(error: EtcdError) -> Self {
        Self::Etcd(error.to_string())
    }
}

impl Group {
    /// Takes a member out of the view. It must not run, or it would join again at once.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), ChangeError> {
        let snapshot = self.0.etcd.read().await?;
        let found = snapshot.view.as_ref().and_then(|view| Some((view, view.member(name)?)));
        let reason = match found {
            _ if self.machine().membership.is_ahead_of(snapshot.view.as_ref()) => {
                "the group's state is missing from etcd".to_owned()
            }
            None => format!("the group has no member {name}"),
            Some((_, member)) if snapshot.presence(member).is_some() => format!("{name} is running: stop it first"),
            Some((view, member)) if member.in_sync && view.in_sync().count() == 1 => {
                format!(
                    "only {name} has every acknowledged write, so it cannot be removed: start that member, or see \
                     `ombak map group recover`"
                )
            }
            Some((view, _)) => {
                let members = view.members.iter().filter(|member| member.name != name).cloned().collect();
                return self.change(&snapshot, View { seq: view.seq + 1, members, ..view.clone() }).await;
            }
        };
        Err(ChangeError::Refused(reason))
    }

    /// Makes the maps of this member those of the group, if `is_forced`. Returns what may be lost by that.
    pub(crate) async fn recover(&self, is_forced: bool) -> Result<String, ChangeError> {
        let snapshot = self.0.etcd.read().await?;
        let keys = self.0.maps.key_count().await.map_err(|error| ChangeError::Refused(error.to_string()))?;
        let (view, loss) = {
            let machine = self.machine();
            if machine.is_ahead.is_none() || machine.seen.revision != snapshot.revision {
                return Err(ChangeError::Overtaken);
            }
            let in_sync: Vec<_> = machine.view().iter().flat_map(|view| view.in_sync()).collect();
            let can_lead = in_sync.iter().find(|member| snapshot.presence(member).is_some());
            if let Some(name) = can_lead.map(|member| &member.name) {
                return Err(ChangeError::Refused(format!(
                    "{name} is running and has every acknowledged write, so no recovery is needed. If too few \
                     members are in sync, start more members, or use `ombak map group remove`"
                )));
            }
            if snapshot.leader.is_some() {
                return Err(ChangeError::Refused("another member still holds the primary lease".to_owned()));
            }
            if !machine.is_registered() {
                return Err(ChangeError::Refused(
                    "this member cannot become the primary: see `ombak map group status`".to_owned(),
                ));
            }
            let names: Vec<_> = in_sync.iter().map(|member| &*member.name).collect();
            let lacks = match names.join(" or ") {
                names if names.is_empty() => {
                    "The group's state is missing from etcd, so it is unknown which members have every write".to_owned()
                }
                names => format!("Every acknowledged write was stored on {names}"),
            };
            let (name, (term, seq)) = (&machine.rules.name, machine.membership.in_sync_epoch);
            let loss = format!(
                "{lacks}.\n{name} has {keys} keys, removed ones included, and was last in sync in term {term}, view \
                 {seq} (both numbers are 0 if it was never in sync).\nA recovery here discards every write that \
                 {name} lacks. Other members will also discard those writes when they rejoin.\n{name} will be the \
                 only member until others rejoin.\n"
            );
            (machine.recovery(UNIX_EPOCH.elapsed().unwrap_or_default()), loss)
        };
        if is_forced {
            self.change(&snapshot, view).await?;
            tracing::warn!("a recovery was forced: the group now uses this member's maps");
        }
        Ok(loss)
    }

    async fn change(&self, snapshot: &Snapshot, view: View) -> Result<(), ChangeError> {
        let is_chosen = self.0.etcd.commit(&Transaction::Change { revision: snapshot.revision, view }).await?;
        self.0.wake.notify_one();
        if is_chosen { Ok(()) } else { Err(ChangeError::Overtaken) }
    }
}
