//! The actor that the store writes as, and its [grants](crate::store::Grant).
//!
//! An actor's times only increase. If the clock was far ahead, the store therefore continues as a
//! [successor](ActorId::successor) of the directory's actor. A record counts these generations.

use bytes::Bytes;

use super::log_entry::LogEntry;
use super::store::{EmbeddedStore, GRANTED_US};
use super::tree::view::View;
use super::{row_key, row_value};
use crate::domain::dot::{ActorId, Dot, Time};
use crate::store::Grant;
use crate::store::records::ACTOR_GENERATION;
use crate::support::receipt::StoreError;

/// The actor that a directory with this identity currently writes as.
pub(super) fn current(view: &dyn View, identity: ActorId) -> Result<ActorId, StoreError> {
    Ok(identity.successor(generation(view)?))
}

fn generation(view: &dyn View) -> Result<u64, StoreError> {
    Ok(row_value::time_at(view, &row_key::record(ACTOR_GENERATION.as_bytes()))?.unwrap_or_default().0)
}

impl EmbeddedStore {
    pub(super) fn extend_grant(&self, needed: Time) -> Result<Grant, StoreError> {
        let mut grant = self.grant.lock();
        if needed.0 > grant.until.0.saturating_sub(GRANTED_US / 2) {
            let bound = Time(needed.0.saturating_add(GRANTED_US));
            // The log gets this entry before any write with the new times, so nobody has to wait for it. But a power
            // failure may take both. So it is synced at once, while half of the last grant is left.
            //
            // If a server syncs every write, all times that clients have seen are in its log. It need not reserve later times,
            // which would put its clock ahead after a restart and so delay expiry.
            let is_exact = !self.commits.answers_before_sync() && self.commits.queue().last_dot.is_some();
            self.commits.write(LogEntry::ClockBound(if is_exact { needed.max(grant.after) } else { bound }))?;
            self.commits.hasten_sync();
            grant.until = bound;
        }
        Ok(*grant)
    }

    pub(super) fn continue_as_successor(&self, now: Time) -> Result<(), StoreError> {
        let mut grant = self.grant.lock();
        let generation = generation(&self.commits.tree.view())? + 1;
        let value = Bytes::copy_from_slice(&generation.to_be_bytes());
        // The bound may decrease only once the old actor can no longer return.
        self.commits.write(LogEntry::Record(ACTOR_GENERATION.into(), Some(value)))?;
        let actor = self.actor.successor(generation);
        *grant = Grant { actor, after: now, until: now };
        self.commits.queue().last_dot.iter_mut().for_each(|last| *last = Dot { actor, time: now });
        self.commits.write(LogEntry::ClockBound(now)).map(drop)
    }
}
