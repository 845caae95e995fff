//! Derives the relations between histories of release 0.3.0, which wrote no records
//! (`archive-format.md#histories-of-030`). A history stays in its own line unless there is evidence of a relation.

use std::collections::BTreeMap;

use super::{Folder, Node, Successor, Tree};
use crate::backup::archive::following::Following;
use crate::backup::archive::history::Promotion;
use crate::backup::archive::record::{Place, Reason, Record};
use crate::backup::archive::time::Moment;
use crate::support::sorting::DynSort;

/// A promoted standby begins its history within this time.
const PROMOTION_US_MAX: u64 = 60_000_000;

fn is_soon_after(promotion: Moment, time: Moment) -> bool {
    (promotion.0..promotion.0.saturating_add(PROMOTION_US_MAX)).contains(&time.0)
}

impl Node {
    fn has_unknown_source(&self) -> bool {
        self.record.reason == Reason::Existing && self.place() == Place::root(self.id)
    }

    /// Whether 0.3.0 began this history with a promotion, and retention has not deleted its first base backup.
    pub(in crate::backup::archive) fn is_unpruned_legacy_promotion(&self) -> bool {
        let Record { reason, start, began, .. } = self.record;
        let has_first_base = self.folder.bases.first().is_some_and(|base| is_soon_after(began, base.time));
        reason == Reason::Promotion && start.is_none() && has_first_base
    }
}

impl Folder {
    /// Whether a restore or repair by 0.3.0 may have put the other history's directory in the place of this one's.
    pub(super) fn may_be_overwritten_by(&self, other: &Self) -> bool {
        let origin = other.record.as_ref().map(|record| &record.origin).or(other.origin.as_ref());
        let is_open = self.record.is_none() && self.claim.is_none() && self.promotion.is_none();
        is_open && origin.is_some() && origin == self.origin.as_ref()
    }
}

impl Tree {
    /// Whether a restore or promotion by 0.3.0 has replaced a history. That release recorded no branch points.
    pub(in crate::backup::archive) fn has_legacy_successor(&self, node: &Node) -> bool {
        // The provisional record in a claim has no parent either, but 0.3.0 makes no claims.
        let is_legacy_promotion = |it: &Node| {
            let is_claimed = self.nodes().any(|other| other.claim_by(it.id).is_some());
            it.record.reason == Reason::Promotion && it.record.parent.is_none() && !is_claimed
        };
        let Some(successor) = node.successor.filter(|_| node.folder.claim.is_none()) else { return false };
        !successor.is_promoted || self.successor_of(node).is_some_and(is_legacy_promotion)
    }

    pub(super) fn add_legacy_histories(&mut self, folders: &BTreeMap<u64, Folder>) {
        for (&id, folder) in folders {
            if let Some(base) = folder.bases.first() {
                let began = base.time.min(Moment(base.run));
                self.add(id, Record::new(Reason::Existing, "", began, Place::root(id)), folders);
            }
        }
        self.link_promotions(folders);
        self.link_overwritten_directories();
    }

    /// A promotion by 0.3.0 does not name the new history.
    fn link_promotions(&mut self, folders: &BTreeMap<u64, Folder>) {
        let mut promotions: Vec<_> = self.nodes().filter_map(|node| Some((node.id, node.folder.promotion?))).collect();
        promotions.retain(|(_, promotion)| self.node(promotion.standby).is_none());
        promotions.dyn_sort_by_key(|(_, promotion)| promotion.time);
        for (replaced, Promotion { standby, time }) in promotions {
            let Some(place) = self.node(replaced).map(|node| node.place().next_term()) else { continue };
            let upgraded = self.nodes().find(|Node { record, .. }| {
                record.reason == Reason::Promotion && record.parent.is_some_and(|it| it.history == replaced)
            });
            let unrecorded = self.nodes().filter(|it| it.folder.record.is_none() && it.has_unknown_source());
            let begun = unrecorded.filter(|it| it.id != replaced && is_soon_after(time, it.record.began));
            let id = upgraded.or(begun.min_by_key(|it| it.record.began)).map_or(standby, |it| it.id);
            if upgraded.is_none() {
                self.0
                    .entry(id)
                    .and_modify(|it| it.record = Record::new(Reason::Promotion, &it.record.origin, time, place));
                self.add(id, Record::new(Reason::Promotion, "", time, place), folders);
            }
            let successor = self.0.get_mut(&replaced).and_then(|node| node.successor.as_mut());
            successor.into_iter().filter(|it| it.history == standby).for_each(|it| it.history = id);
        }
    }

    fn link_overwritten_directories(&mut self) {
        let link = |old: &Node| {
            let last_write = old.folder.last_write?.time;
            let later = self.nodes().filter(|new| new.has_unknown_source() && new.record.began > last_write);
            let new =
                later.filter(|new| old.folder.may_be_overwritten_by(&new.folder)).min_by_key(|it| it.record.began)?;
            Some((old.id, Successor { history: new.id, time: new.record.began, is_promoted: false }))
        };
        for (id, successor) in self.nodes().filter_map(link).collect::<Vec<_>>() {
            self.0.entry(id).and_modify(|old| old.successor = Some(successor));
        }
    }

    /// The record that an upgraded primary writes. `former` is its store's record from its time as a standby, which
    /// confirms or refutes a derived promotion.
    pub(in crate::backup::archive) fn upgraded_record(
        &self,
        id: u64,
        origin: &str,
        now: Moment,
        former: Option<&Following>,
    ) -> Record {
        let (began, derived) = self.node(id).map_or((now, Place::root(id)), |it| (it.record.began, it.place()));
        let promoted = former.and_then(|former| {
            let parent = self.node(former.history)?;
            let promotion = parent.folder.promotion.filter(|promotion| promotion.standby == former.standby)?;
            let next = parent.place().next_term();
            // The places of later histories depend on the derived one, and changing it could fence their primaries.
            let mut others = self.members(next.line).filter(|it| it.id != id && !it.is_pending());
            let may_move = self.members(id).all(|it| it.id == id) && others.all(|it| it.place().rank < next.rank);
            let record = Record::new(Reason::Promotion, origin, promotion.time, if may_move { next } else { derived });
            Some(Record { parent: Some(former.branch()), ..record })
        });
        promoted.unwrap_or_else(|| Record::new(Reason::Existing, origin, began, Place::root(id)))
    }
}
