//! Records acknowledged writes and promotions, and checks the invariants that must hold at all times.

use std::collections::BTreeSet;

use super::bucket::Writes;
use super::disk::Disk;
use super::world::World;
use crate::backup::archive::failover::Status;
use crate::backup::archive::lineage::Lineage;
use crate::backup::archive::record::{Place, Reason};
use crate::backup::archive::{Following, PromotionMode};

#[derive(Default)]
pub(super) struct Ledger {
    writes: Vec<Write>,
    promotions: Vec<Promotion>,
    pub(super) orders: Vec<PromotionMode>,
    /// The histories that standbys were following when they got a command that succeeded without `--force`.
    pub(super) replaced: BTreeSet<u64>,
    pub(super) acknowledged: Writes,
    /// The content of deleted directories.
    pub(super) deleted: Writes,
    /// Writes that an operator gave up by a repair, a rollback, or the forced promotion of a resynchronizing standby.
    pub(super) given_up: Writes,
    pub(super) merged: Writes,
    /// The writes that replace the counter of the same map.
    pub(super) replacements: Writes,
}

struct Write {
    /// The content of the store after the write.
    data: Writes,
    /// A lossless promotion from any of these histories must keep the write.
    histories: Vec<u64>,
    /// Whether archive faults had kept the server from announcing its start, and the server was reporting that.
    is_unannounced: bool,
}

struct Promotion {
    history: u64,
    parent: u64,
    place: Option<Place>,
    data: Writes,
    is_lossless: bool,
    follows_clean_stop: bool,
}

/// Whether this is an automatic restore that has found another primary.
fn is_superfluous(lineage: &Lineage) -> bool {
    lineage.record.as_ref().is_some_and(|it| {
        it.reason == Reason::Recovery && it.place.side_of.is_some() && it.place.line == lineage.history
    })
}

impl Ledger {
    pub(super) fn next_write(&self) -> Option<Writes> {
        Writes::checked_shl(1, self.writes.len() as u32)
    }

    /// `had_fault` tells whether the server's connection has had a fault since the server started.
    pub(super) fn note_write(&mut self, world: &World, disk: &mut Disk, status: &Status, had_fault: bool) {
        let lineage = disk.lineage.as_ref().unwrap();
        world.require(!disk.is_standby(), "a standby's store accepted a write");
        world.require(!is_superfluous(lineage), "an automatic restore became a second database");
        let reason = lineage.source.map(|it| it.reason).or(lineage.record.as_ref().map(|it| it.reason));
        if reason == Some(Reason::ForcedPromotion) || status.conflict.is_some() {
            disk.moved_from.clear();
        }
        // Without create-if-absent, both a moved directory and a standby may win the claim.
        let moved_from = disk.moved_from.iter().copied().filter(|_| world.has_exclusive_create);
        self.writes.push(Write {
            data: disk.data,
            histories: moved_from.chain([lineage.history]).collect(),
            is_unannounced: !status.is_verified && had_fault,
        });
        self.acknowledged |= disk.data;
        world.count("writes");
    }

    pub(super) fn check_fencing(&self, world: &World, lineage: &Lineage) {
        let is_main = lineage.record.as_ref().is_some_and(|record| record.place.side_of.is_none());
        world.require(!(is_main && lineage.promotion.is_some() && self.orders.is_empty()), "a copy fenced a primary");
    }

    pub(super) fn note_promotion(&mut self, world: &World, following: &Following, data: Writes) {
        let (history, parent, source) = (following.standby, following.history, following.source.unwrap());
        if source.reason == Reason::ForcedPromotion && self.orders.contains(&PromotionMode::Forced) {
            self.given_up |= if following.is_resyncing { self.acknowledged & !data } else { 0 };
            return;
        }
        // A forced promotion can create a second history in the same term.
        let (place, has_unique_terms) = (source.place, !self.orders.contains(&PromotionMode::Forced));
        if self.promotions.iter().any(|other| other.parent == parent || (has_unique_terms && other.place == place)) {
            world.require(!world.has_exclusive_create, "two promotions replaced the same primary");
            world.count("double promotions without create-if-absent");
        }
        self.promotions.push(Promotion { history, parent, place, data, is_lossless: false, follows_clean_stop: false });
    }

    /// Records that a promotion has told the operator that no write is lost.
    pub(super) fn note_lossless(&mut self, following: &Following, follows_clean_stop: bool) {
        for promotion in self.promotions.iter_mut().filter(|it| it.history == following.standby) {
            (promotion.is_lossless, promotion.follows_clean_stop) = (true, follows_clean_stop);
        }
    }

    /// This includes the writes that a former primary acknowledged after the promotion.
    pub(super) fn check_lossless_promotions(&self, world: &World) {
        for promotion in self.promotions.iter().filter(|it| it.is_lossless) {
            let owed = self.writes.iter().filter(|write| write.histories.contains(&promotion.parent));
            let lost: Vec<_> = owed.filter(|write| write.data & !promotion.data != 0).collect();
            if !lost.is_empty() {
                let is_unavoidable = promotion.follows_clean_stop && lost.iter().all(|write| write.is_unannounced);
                world.require(is_unavoidable, "a lossless promotion lost a write");
                world.count("promotions that missed an unannounced restart");
            }
        }
    }
}
