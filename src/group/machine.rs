//! The state machine of a member. It takes snapshots of etcd, renewals of its lease and the time. It gives the member's
//! standing, and the transactions to try. Nothing depends on their answers.

use std::time::Duration;

use thiserror::Error;

use super::lead::{Lead, Route};
use super::membership::Membership;
use super::options::Rules;
use super::view::{MEMBERS_MAX, Member, Presence, Renewal, Snapshot, Transaction, View};
use crate::domain::atomix::{NotServing, Role, Standing};
use crate::support::fault;
use crate::support::sorting::DynSort;

/// A member that may take over waits so long for each one before it.
const RANK_DELAY: Duration = Duration::from_millis(300);
/// A member without maps waits so long before it founds a group. One with maps may come, or one of a group that etcd has lost.
const FOUNDING_DELAY: Duration = Duration::from_millis(1500);

/// What each request of a primary to a backup says about both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) term: u64,
    /// The incarnation of the primary.
    pub(crate) from: u64,
    /// The incarnation of the backup.
    pub(crate) to: u64,
}

/// Why a link has ended. Another attempt may succeed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum LinkError {
    /// The backup knows a later term.
    #[error("{}", RejectedCall::StaleTerm)]
    StaleTerm,
    #[error("{0}")]
    Other(String),
}

impl LinkError {
    /// Decodes the message of a backup's error response.
    pub(crate) fn received(message: &str) -> Self {
        if message == Self::StaleTerm.to_string() { Self::StaleTerm } else { Self::Other(message.to_owned()) }
    }
}

/// Why a backup takes nothing from a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum RejectedCall {
    /// The text is that for standbys (`atomix.md#failures`).
    #[error("stale term")]
    StaleTerm,
    #[error("this member does not recognize the caller as its primary")]
    UnknownPrimary,
    #[error("the request reached the wrong member: this address now belongs to a different member")]
    OtherMember,
}

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) rules: Rules,
    pub(super) membership: Membership,
    partitions: u32,
    /// The highest term of the entries that were there at the start, or 0 without any.
    stored_term: u64,
    pub(super) seen: Snapshot,
    /// Whether etcd has lost a view that this member has seen. `None` before the first snapshot.
    pub(super) is_ahead: Option<bool>,
    /// Whether this process has ever met members whose view etcd has lost. Then it founds no group.
    pub(super) has_met_orphans: bool,
    /// Its id, and the time until which etcd certainly keeps it.
    lease: Option<(i64, Duration)>,
    /// The term that this process tries to lead, or leads. It never leads one twice.
    claimed: Option<u64>,
    pub(super) lead: Option<Lead>,
    leaderless_since: Option<Duration>,
    /// Since when this primary has too few backups.
    stuck_since: Option<Duration>,
    is_leaving: bool,
}

impl Machine {
    pub(super) fn new(rules: Rules, membership: Membership, partitions: u32, stored_term: u64) -> Self {
        Self {
            rules,
            membership,
            partitions,
            stored_term,
            seen: Snapshot::default(),
            is_ahead: None,
            has_met_orphans: false,
            lease: None,
            claimed: None,
            lead: None,
            leaderless_since: None,
            stuck_since: None,
            is_leaving: false,
        }
    }

    /// The view, if it can be trusted.
    pub(super) fn view(&self) -> Option<&View> {
        self.seen.view.as_ref().filter(|_| self.is_ahead == Some(false))
    }

    /// Takes the next snapshot. The membership must have [seen](Membership::see) it.
    pub(super) fn observe(&mut self, snapshot: Snapshot, now: Duration) {
        let is_ahead = self.membership.is_ahead_of(snapshot.view.as_ref());
        self.leaderless_since = snapshot.leader.is_none().then(|| self.leaderless_since.unwrap_or(now));
        self.has_met_orphans |= snapshot.lacks_view();
        let own = self.claimed.zip(self.lease).map(|(term, (lease, _))| (term, lease));
        match &snapshot.view {
            Some(view) if !is_ahead && own.is_some() && snapshot.leader == own => {
                let (me, lag_max) = (self.membership.incarnation, self.rules.lag_max);
                self.lead.get_or_insert_with(|| Lead::new(view.term, me, lag_max)).observe(&snapshot, view, now);
            }
            _ if self.lead.is_some() => self.step_down(),
            _ => {}
        }
        (self.seen, self.is_ahead) = (snapshot, Some(is_ahead));
    }

    /// Notes that etcd keeps a lease until a time, or with `None` that it has ended.
    pub(super) fn renew(&mut self, lease: Option<(i64, Duration)>) {
        if self.lease.map(|(id, _)| id) != lease.map(|(id, _)| id) {
            self.step_down();
        }
        self.lease = lease;
    }

    /// Counts a renewal that was sent at a time, if a snapshot that was asked for after its answer confirms it. A leader
    /// of etcd that has been replaced may still answer renewals, but no reads.
    pub(super) fn confirm(&mut self, renewal: Renewal, sent: Duration, after: &Snapshot) {
        let Renewal { lease, ttl, raft_term } = renewal;
        let still_leads = self.lead.as_ref().is_none_or(|lead| after.leader == Some((lead.term, lease)));
        if after.raft_term == raft_term && still_leads || fault::is_planted("trust-renewals") {
            // The tenth is for clocks that run at different rates.
            self.renew(Some((lease, sent + ttl - ttl / 10)));
        }
    }

    /// As the primary, notes the end of a connection. Returns whether that is news.
    pub(super) fn fail(&mut self, route: &Route, error: LinkError) -> bool {
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.term == route.term) else { return false };
        if let LinkError::Other(reason) = error {
            return lead.fail(route, reason);
        }
        self.step_down();
        true
    }

    pub(super) fn lease(&self) -> Option<(i64, Duration)> {
        self.lease
    }

    /// From now on, the member begins no request and does not take over.
    pub(super) fn leave(&mut self) {
        self.is_leaving = true;
    }

    fn step_down(&mut self) {
        (self.lead, self.claimed, self.stuck_since) = (None, None, None);
    }

    /// Whether the key of this member's name is that of this process.
    pub(super) fn is_registered(&self) -> bool {
        let lease = self.seen.present.get(&self.rules.name).map(|(_, lease)| *lease);
        lease.is_some() && lease == self.lease.map(|(id, _)| id)
    }

    /// Returns the name of the caller, if this member is its backup.
    pub(super) fn follow(&self, call: Call) -> Result<&str, RejectedCall> {
        let view = self.view().ok_or(RejectedCall::UnknownPrimary)?;
        let is_primary = view.member(&view.primary).is_some_and(|primary| primary.incarnation == call.from);
        match call {
            _ if call.to != self.membership.incarnation => Err(RejectedCall::OtherMember),
            _ if call.term < view.term && fault::is_planted("skip-fencing") => Ok(&view.primary),
            _ if call.term < view.term => Err(RejectedCall::StaleTerm),
            _ if call.term > view.term || !is_primary || call.from == call.to => Err(RejectedCall::UnknownPrimary),
            _ => Ok(&view.primary),
        }
    }

    /// As a backup, notes that members have our changes up to some of our positions. `positions` are the present ones.
    /// The caller may ask about them later, since they have nothing of a later primary.
    pub(super) fn mark(
        &mut self,
        call: Call,
        marked: &[u64],
        holders: &[u64],
        positions: &[u64],
    ) -> Result<(), RejectedCall> {
        self.follow(call)?;
        if marked.len() == positions.len() && marked.iter().zip(positions).all(|(marked, now)| marked <= now) {
            for holder in holders.iter().take(MEMBERS_MAX).filter(|holder| **holder != call.to) {
                self.membership.raise_mark(*holder, marked);
            }
        }
        Ok(())
    }

    /// As the primary, notes a round that both disks have.
    pub(super) fn acknowledge(&mut self, route: &Route, positions: &[u64], is_complete: bool, now: Duration) {
        if let Some(lead) = self.lead.as_mut().filter(|lead| lead.term == route.term) {
            self.membership.raise_mark(route.to.incarnation, positions);
            lead.acknowledge(route, positions, is_complete, now);
        }
    }

    /// As the primary, the members that have our changes up to some positions.
    pub(super) fn holders(&self, route: &Route, positions: &[u64]) -> Vec<u64> {
        self.lead.iter().filter(|lead| lead.term == route.term).flat_map(|lead| lead.holders(positions)).collect()
    }

    /// What the maps may serve now. The caller must apply it before it acts on anything else that this machine gives.
    pub(super) fn standing(&mut self, now: Duration) -> Standing {
        if let Some(standing) = self.standing_of_primary(now) {
            return standing;
        }
        let Some(view) = self.view() else { return Standing::default() };
        let primary = self.seen.primary().filter(|(member, _)| member.incarnation != self.membership.incarnation);
        let refusal = Some(NotServing::NotPrimary(primary.map(|(_, presence)| presence.address.clone())));
        Standing { term: view.term, role: Role::Backup, refusal, ..Standing::default() }
    }

    fn standing_of_primary(&mut self, now: Duration) -> Option<Standing> {
        let (lead, view, (_, lease_until)) = (self.lead.as_mut()?, self.seen.view.as_ref()?, self.lease?);
        let mut committed = lead.committed(view, now);
        let wanted = lead.wanted(view, self.rules.in_sync_min, now);
        let found = wanted.in_sync().filter(|member| !lead.is_lost(member.incarnation, now)).count();
        let needed = wanted.in_sync_min(self.rules.in_sync_min);
        self.stuck_since = (found < needed).then(|| self.stuck_since.unwrap_or(now));
        // Perhaps it is this member that is cut off from the others, or whose disk has stalled.
        let can_succeed = |member: &Member| member.name != view.primary && self.seen.presence(member).is_some();
        if self.stuck_since.is_some_and(|since| now > since + self.rules.lag_max)
            && !lead.is_heard(now)
            && view.in_sync().any(can_succeed)
        {
            self.step_down();
            return None;
        }
        let refusal = match () {
            () if now >= lease_until => Some(NotServing::NoLease),
            () if found < needed => Some(NotServing::TooFew { found, needed }),
            () if lead.is_proposal_overdue(now) => Some(NotServing::ViewUnchanged),
            () if committed.is_none() => Some(NotServing::TakingOver),
            () => self.is_leaving.then_some(NotServing::HandingOver),
        };
        if fault::is_planted("ack-before-backups") {
            committed.iter_mut().for_each(|committed| committed.fill(u64::MAX));
        }
        let (term, committed, version_floor) = (lead.term, committed.unwrap_or_default(), view.version_floor);
        Some(Standing { term, role: Role::Primary, refusal, lease_until, committed, version_floor })
    }

    /// The transaction to try next, if any. Each needs a new snapshot before it.
    pub(super) fn propose(&mut self, now: Duration) -> Option<Transaction> {
        let (lease, _) = self.lease.filter(|(_, until)| now < *until)?;
        let revision = self.seen.revision;
        if let Some((lead, view)) = self.lead.as_mut().zip(self.seen.view.as_ref()) {
            return lead.propose(view, self.rules.in_sync_min, now).map(|view| Transaction::Change { revision, view });
        }
        match self.seen.leader {
            _ if self.is_leaving || self.is_ahead.is_none() => None,
            _ if !self.seen.present.contains_key(&self.rules.name) => {
                let (incarnation, address) = (self.membership.incarnation, self.rules.address.clone());
                let has_seen_view = self.membership.has_seen_view();
                let (tls, in_sync_min, limits) =
                    (self.rules.tls, Some(self.rules.in_sync_min), self.rules.limits.clone());
                let presence = Presence { incarnation, address, tls, has_seen_view, in_sync_min, limits };
                Some(Transaction::Register { name: self.rules.name.clone(), presence, lease })
            }
            Some((term, holder)) => (holder == lease).then_some(Transaction::Release { term }),
            None => {
                let view = self.next_term(now).filter(|_| self.is_registered() && self.is_ahead == Some(false))?;
                self.claimed = Some(view.term);
                Some(Transaction::Claim { revision, view, lease })
            }
        }
    }

    /// The view in which this member leads, if it is its turn to try.
    fn next_term(&self, now: Duration) -> Option<View> {
        let Some(view) = &self.seen.view else {
            let is_due = self.stored_term > 0 || now >= self.leaderless_since? + FOUNDING_DELAY;
            return (is_due && !self.has_met_orphans).then(|| self.alone(self.stored_term + 1, 0));
        };
        let mut candidates: Vec<_> = view.in_sync().filter(|member| self.seen.presence(member).is_some()).collect();
        candidates.dyn_sort_by_key(|member| member.name == view.primary);
        let rank = candidates.iter().position(|member| member.incarnation == self.membership.incarnation)?;
        let is_due = now >= self.leaderless_since? + RANK_DELAY * u32::try_from(rank).ok()?;
        is_due.then(|| View { term: view.term + 1, seq: 0, primary: self.rules.name.clone(), ..view.clone() })
    }

    /// A view whose only member is this one.
    fn alone(&self, term: u64, version_floor: u64) -> View {
        let (group, partitions, primary) = (self.membership.group, self.partitions, self.rules.name.clone());
        let share = self.rules.share.clone();
        let mut view = View { group, partitions, term, seq: 0, primary, members: Vec::new(), version_floor, share };
        view.admit(&self.rules.name, self.membership.incarnation);
        view
    }

    /// The view of a forced recovery: the maps of this member become those of the group. Clients and other members may
    /// know later versions and terms, so these jump to the wall clock's time.
    pub(super) fn recovery(&self, since_1970: Duration) -> View {
        let term = self.view().map_or(self.membership.epoch.0.max(since_1970.as_secs()), |view| view.term);
        self.alone(term.max(self.stored_term) + 1, u64::try_from(since_1970.as_micros()).unwrap_or_default())
    }
}
