//! Decides which histories a standby applies to reach the current one.

use super::standing::fork;
use crate::backup::archive::following::Following;
use crate::backup::archive::names::Point;
use crate::backup::archive::problem::Obstacle;
use crate::backup::archive::tree::{Node, Tree};

pub(in crate::backup::archive) struct Route {
    /// The standby's own history comes first. Empty while the standby must not apply anything.
    pub(crate) stages: Vec<Stage>,
    /// Why these stages do not lead to the current history.
    pub(crate) obstacle: Option<Obstacle>,
}

pub(in crate::backup::archive) struct Stage {
    pub(crate) history: u64,
    pub(crate) start: Option<Point>,
    /// The position at which the next stage branches off.
    pub(crate) until: u64,
    /// The base backups up to that position.
    pub(crate) bases: Vec<Point>,
}

impl Stage {
    fn new(tree: &Tree, history: u64, until: u64) -> Self {
        let node = tree.node(history);
        let bases = node.iter().flat_map(|node| &node.folder.bases).filter(|base| base.position <= until);
        Self { history, start: node.and_then(|node| node.record.start), until, bases: bases.copied().collect() }
    }
}

/// The line that a standby of this history follows. A forced promotion can continue a history in another line.
pub(in crate::backup::archive) fn line_of(tree: &Tree, followed: &Node) -> u64 {
    let line = followed.place().line;
    let mut others = tree.nodes().filter(|node| node.place().side_of.is_none() && node.place().line != line);
    let heir = others.find(|node| tree.ancestry(node).any(|it| it.id == followed.id));
    tree.last_line(heir.map_or(line, |node| node.place().line))
}

impl Route {
    /// `preferred` chooses a side at a fork.
    pub(crate) fn of(tree: &Tree, standby: &Following, preferred: Option<u64>) -> Self {
        let own = standby.history;
        let is_heir = |it: &&Node| it.place().side_of.is_none() && it.record.parent.is_some_and(|it| it.history == own);
        let Some(line) = tree.node(own).or_else(|| tree.nodes().find(is_heir)).map(|it| line_of(tree, it)) else {
            return Self::pause(Obstacle::NoHistory(own));
        };
        let (current, fork) = (tree.current(line), fork(tree, line).map(Obstacle::Conflict));
        let named = |id| current.iter().copied().find(|node| Some(node.id) == id);
        let only = current.first().copied().filter(|_| fork.is_none());
        let Some(tip) = only.or_else(|| named(preferred)).or_else(|| named(Some(own))) else {
            return Self::pause(fork.unwrap_or(Obstacle::NoPrimary));
        };
        if [own, standby.standby].contains(&tip.id) {
            return Self::stay(tree, own, fork);
        }
        let target = tree.last_archived(tip);
        if target.id == own {
            // Writes that arrive from now on may be beyond the branch point, which is not known yet.
            return Self::pause(match tip.record.reason.is_promotion() {
                true => Obstacle::PromotionNotArchived(tip.to_string()),
                false => Obstacle::MoveNotArchived(tip.to_string()),
            });
        }
        if target.folder.record.is_none() && target.record.reason.is_promotion() {
            return Self::pause(Obstacle::NoBranchPoint(target.to_string()));
        }
        let (mut stages, mut until) = (Vec::new(), u64::MAX);
        for node in tree.ancestry(target) {
            let Some(branch) = node.record.parent.filter(|branch| branch.is_complete) else { break };
            stages.push(Stage::new(tree, node.id, until));
            until = branch.point.position;
            if branch.history == own {
                stages.push(Stage::new(tree, own, until));
                stages.reverse();
                return Self { stages, obstacle: fork };
            }
        }
        Self::diverged(tree, own, target.id)
    }

    /// The route of a standby that has data which the current history may lack.
    pub(crate) fn diverged(tree: &Tree, own: u64, current: u64) -> Self {
        let current = tree.node(current).map(Node::to_string).unwrap_or_default();
        Self::stay(tree, own, Some(Obstacle::Diverged(current)))
    }

    pub(crate) fn stay(tree: &Tree, own: u64, obstacle: Option<Obstacle>) -> Self {
        Self { stages: vec![Stage::new(tree, own, u64::MAX)], obstacle }
    }

    fn pause(obstacle: Obstacle) -> Self {
        Self { stages: Vec::new(), obstacle: Some(obstacle) }
    }

    /// The newest base backup on the route that contains everything the standby has, and its history.
    pub(crate) fn base_after(&self, standby: &Following) -> Option<(u64, Point)> {
        let first_useful = standby.at.position + u64::from(!standby.is_resyncing);
        let last_bases = self.stages.iter().filter_map(|stage| Some((stage.history, *stage.bases.last()?)));
        last_bases.rev().find(|(history, base)| *history != standby.history || base.position >= first_useful)
    }
}
