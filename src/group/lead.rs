//! What a primary knows of its backups during one term: which writes they have, and who should be in sync.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::view::{Presence, Snapshot, View};
use crate::support::sorting::CollectTree;

/// The way to one backup. A backup that leaves and comes back gets a new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) term: u64,
    /// No other route of the term has it.
    pub(super) number: u64,
    pub(super) name: String,
    pub(super) to: Presence,
}

/// The way of a backup into the view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// Writes do not wait for it.
    Learning,
    /// It keeps up, and new writes wait for it. It may still lack those that were answered before.
    Joining,
    /// It has those too.
    Ready,
}

#[derive(Debug)]
struct Backup {
    route: Route,
    phase: Phase,
    /// Its positions after the last round that left nothing out.
    complete: Option<Vec<u64>>,
    /// The time of that round, or else of the route's beginning.
    complete_at: Duration,
    /// The time of its last answer of any kind, or else of the route's beginning.
    heard_at: Duration,
    /// Why its connection has ended, until it has caught up again.
    failure: Option<String>,
    /// The members for which its last heartbeat has given it a mark.
    marked: Vec<u64>,
}

#[derive(Debug)]
pub(super) struct Lead {
    pub(super) term: u64,
    me: u64,
    /// A backup is lost if it has not caught up for so long.
    lag_max: Duration,
    /// By incarnation.
    backups: BTreeMap<u64, Backup>,
    routes: u64,
    /// The members in sync of all views that were proposed at this revision. Any of these may yet be chosen.
    proposed: (i64, BTreeSet<u64>),
    /// When the first of these views was proposed.
    proposed_at: Option<Duration>,
    /// Whether all members in sync have been equal to this one.
    has_begun: bool,
}

impl Lead {
    pub(super) fn new(term: u64, me: u64, lag_max: Duration) -> Self {
        Self {
            term,
            me,
            lag_max,
            backups: BTreeMap::new(),
            routes: 0,
            proposed: (0, BTreeSet::new()),
            proposed_at: None,
            has_begun: false,
        }
    }

    /// Follows who runs, and which proposals are settled.
    pub(super) fn observe(&mut self, snapshot: &Snapshot, view: &View, now: Duration) {
        if self.proposed.0 != snapshot.revision {
            (self.proposed, self.proposed_at) = ((snapshot.revision, BTreeSet::new()), None);
        }
        let runs = |Route { name, to, .. }: &Route| snapshot.present.get(name).is_some_and(|(found, _)| found == to);
        self.backups.retain(|_, backup| runs(&backup.route));
        for (name, (to, _)) in &snapshot.present {
            if to.incarnation != self.me && view.has_place_for(name) && !self.backups.contains_key(&to.incarnation) {
                self.routes += 1;
                let route = Route { term: self.term, number: self.routes, name: name.clone(), to: to.clone() };
                let (phase, complete_at) = (Phase::Learning, now);
                let backup = Backup {
                    route,
                    phase,
                    complete: None,
                    complete_at,
                    heard_at: now,
                    failure: None,
                    marked: Vec::new(),
                };
                self.backups.insert(to.incarnation, backup);
            }
        }
    }

    pub(super) fn routes(&self) -> impl Iterator<Item = &Route> {
        self.backups.values().map(|backup| &backup.route)
    }

    fn backup(&mut self, route: &Route) -> Option<&mut Backup> {
        self.backups.get_mut(&route.to.incarnation).filter(|backup| backup.route == *route)
    }

    /// Notes a page of a listing that goes on.
    pub(super) fn hear(&mut self, route: &Route, now: Duration) {
        if let Some(backup) = self.backup(route) {
            backup.heard_at = now;
        }
    }

    /// Notes a round that both disks have. The next round of the route must begin after this call.
    pub(super) fn acknowledge(&mut self, route: &Route, positions: &[u64], is_complete: bool, now: Duration) {
        let lag_max = self.lag_max;
        let Some(backup) = self.backup(route) else { return };
        backup.heard_at = now;
        if is_complete {
            // One that only just keeps up would be dropped again, after it has held up the writes.
            let keeps_up = backup.complete.is_some() && now < backup.complete_at + lag_max / 2;
            backup.phase = match backup.phase {
                Phase::Learning if keeps_up => Phase::Joining,
                Phase::Learning => Phase::Learning,
                Phase::Joining | Phase::Ready => Phase::Ready,
            };
            (backup.complete, backup.complete_at, backup.failure) = (Some(positions.to_vec()), now, None);
        }
    }

    /// Notes the members for which a backup has taken marks.
    pub(super) fn note_marks(&mut self, route: &Route, holders: Vec<u64>) {
        if let Some(backup) = self.backup(route) {
            backup.marked = holders;
        }
    }

    /// Whether a backup and all others that keep up have marks for each other. If not, a failover would compare all keys.
    fn has_marks(&self, incarnation: u64, marked: &[u64]) -> bool {
        let mut others =
            self.backups.iter().filter(|(other, backup)| **other != incarnation && backup.phase == Phase::Ready);
        marked.contains(&self.me)
            && others.all(|(other, backup)| marked.contains(other) && backup.marked.contains(&incarnation))
    }

    /// Notes the end of a connection. Returns whether it is the first since the backup has caught up.
    pub(super) fn fail(&mut self, route: &Route, reason: String) -> bool {
        self.backup(route).is_some_and(|backup| backup.failure.replace(reason).is_none())
    }

    /// Why a member's connection has ended.
    pub(super) fn failure(&self, incarnation: u64) -> Option<&str> {
        self.backups.get(&incarnation)?.failure.as_deref()
    }

    /// The members that are known to have our changes up to these positions.
    pub(super) fn holders(&self, positions: &[u64]) -> Vec<u64> {
        let has = |complete: &Vec<u64>| complete.iter().zip(positions).all(|(has, wanted)| has >= wanted);
        let backups = self.backups.iter().filter(|(_, backup)| backup.complete.as_ref().is_some_and(has));
        backups.map(|(incarnation, _)| *incarnation).chain([self.me]).collect()
    }

    pub(super) fn is_lost(&self, incarnation: u64, now: Duration) -> bool {
        let is_late = |backup: &Backup| backup.failure.is_some() || now > backup.complete_at + self.lag_max;
        incarnation != self.me && self.backups.get(&incarnation).is_none_or(is_late)
    }

    /// Whether any backup still answers.
    pub(super) fn is_heard(&self, now: Duration) -> bool {
        self.backups.values().any(|backup| now < backup.heard_at + self.lag_max)
    }

    /// For each partition, the position up to which everybody has our changes who may ever take over. `None` until all
    /// of them have once been equal to this member.
    pub(super) fn committed(&mut self, view: &View, now: Duration) -> Option<Vec<u64>> {
        let lost: Vec<u64> = self.backups.keys().copied().filter(|backup| self.is_lost(*backup, now)).collect();
        let mut required: BTreeSet<u64> = view.in_sync().map(|member| member.incarnation).collect_tree();
        required.extend(&self.proposed.1);
        for (incarnation, backup) in &mut self.backups {
            if lost.contains(incarnation) {
                backup.phase = Phase::Learning;
            } else if backup.phase > Phase::Learning {
                required.insert(*incarnation);
            }
        }
        required.remove(&self.me);
        let mut committed = vec![u64::MAX; view.partitions as usize];
        for incarnation in required {
            match self.backups.get(&incarnation).and_then(|backup| backup.complete.as_ref()) {
                Some(has) => committed.iter_mut().zip(has).for_each(|(all, has)| *all = (*all).min(*has)),
                None if self.has_begun => committed.fill(0),
                None => return None,
            }
        }
        self.has_begun = true;
        Some(committed)
    }

    /// The view as it should be: with the backups that are ready, and without the lost ones as long as enough remain.
    /// So the last members in sync stay in the view, and each of them can take over later.
    pub(super) fn wanted(&self, view: &View, in_sync_min: usize, now: Duration) -> View {
        let mut wanted = view.clone();
        for (incarnation, Backup { route, phase, marked, .. }) in &self.backups {
            let is_ready = *phase == Phase::Ready && self.has_marks(*incarnation, marked);
            if is_ready && !self.is_lost(*incarnation, now) && wanted.has_place_for(&route.name) {
                wanted.admit(&route.name, *incarnation);
            }
        }
        let mut spare = wanted.in_sync().count().saturating_sub(wanted.in_sync_min(in_sync_min));
        // Those that do not run go first.
        for runs in [false, true] {
            for member in &mut wanted.members {
                let is_next = self.backups.contains_key(&member.incarnation) == runs;
                if spare > 0 && member.in_sync && is_next && self.is_lost(member.incarnation, now) {
                    (member.in_sync, spare) = (false, spare - 1);
                }
            }
        }
        wanted
    }

    /// The next view, if it is time for one. A proposal that may still be chosen is settled by any other.
    pub(super) fn propose(&mut self, view: &View, in_sync_min: usize, now: Duration) -> Option<View> {
        let wanted = self.wanted(view, in_sync_min, now);
        if wanted == *view && self.proposed.1.is_empty() {
            return None;
        }
        self.proposed.1.extend(wanted.in_sync().map(|member| member.incarnation));
        self.proposed_at.get_or_insert(now);
        Some(View { seq: view.seq + 1, ..wanted })
    }

    /// Whether requests have waited long enough for the next view. A full etcd renews leases, but takes no changes.
    pub(super) fn is_proposal_overdue(&self, now: Duration) -> bool {
        self.proposed_at.is_some_and(|since| now > since + self.lag_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_in_sync_only_when_it_and_the_other_backups_have_marks_for_each_other() {
        let mut view = View { group: 7, partitions: 1, term: 1, primary: "a".into(), ..View::default() };
        view.admit("a", 1);
        view.admit("b", 2);
        let runs = |incarnation| (Presence { incarnation, has_seen_view: true, ..Presence::default() }, 0);
        let snapshot =
            Snapshot { present: [("b".into(), runs(2)), ("c".into(), runs(3))].into(), ..Snapshot::default() };
        let (mut lead, now) = (Lead::new(1, 1, Duration::from_secs(2)), Duration::ZERO);
        lead.observe(&snapshot, &view, now);
        let routes: Vec<Route> = lead.routes().cloned().collect();
        routes.iter().cycle().take(6).for_each(|route| lead.acknowledge(route, &[9], true, now));
        for (of_b, of_c, is_in_sync) in [([1, 2], [1, 2], false), ([1, 3], [1, 3], false), ([1, 3], [1, 2], true)] {
            lead.note_marks(&routes[0], of_b.into());
            lead.note_marks(&routes[1], of_c.into());
            assert_eq!(lead.wanted(&view, 0, now).is_in_sync(3), is_in_sync, "{of_b:?} {of_c:?}");
        }
    }
}
