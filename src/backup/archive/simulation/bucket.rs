//! The archive in memory.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::backup::archive::history::History;
use crate::backup::archive::names::{Point, Segment};
use crate::backup::archive::plan::{Leg, Plan};
use crate::backup::archive::time::Moment;

/// A set of client writes, with one bit for each.
pub(super) type Writes = u128;
pub(super) type Entry = (Writes, Moment);

#[derive(Default)]
pub(super) struct Bucket {
    /// The files in each top-level folder.
    pub(super) folders: BTreeMap<String, BTreeMap<String, Bytes>>,
    /// The writes that each segment and base backup of a history stands for, whether or not its upload has succeeded.
    pub(super) contents: BTreeMap<(u64, String), Vec<Entry>>,
}

pub(super) fn top_folder(key: &str) -> &str {
    key.get(..16).unwrap_or_default()
}

impl Bucket {
    pub(super) fn get(&self, key: &str) -> Option<Bytes> {
        self.folders.get(top_folder(key))?.get(key).cloned()
    }

    pub(super) fn folder_of(&mut self, key: &str) -> &mut BTreeMap<String, Bytes> {
        self.folders.entry(top_folder(key).to_owned()).or_default()
    }

    /// The writes that have reached the selected histories.
    pub(super) fn archived(&self, is_selected: impl Fn(u64) -> bool) -> Writes {
        let selected = self.contents.iter().filter(|((id, _), _)| is_selected(*id));
        let stored = selected.filter(|((id, key), _)| self.get(&format!("{id:016x}/{key}")).is_some());
        stored.flat_map(|(_, entries)| entries).fold(0, |all, (writes, _)| all | writes)
    }

    pub(super) fn base(&self, history: &History, base: Point) -> Writes {
        self.contents[&(history.id, base.manifest_key())][0].0
    }

    /// Returns the writes of a segment that come after `at`, and advances `at`.
    pub(super) fn replay(&self, leg: &Leg, segment: Segment, at: &mut Point) -> Writes {
        let mut all = 0;
        for (position, &(writes, time)) in (segment.first..).zip(&self.contents[&(leg.history.id, segment.key(0))]) {
            if position > at.position && position <= leg.until.position && time <= leg.until.time {
                *at = Point { position, time: at.time.max(time), run: segment.end.run };
                all |= writes;
            }
        }
        all
    }

    pub(super) fn restore(&self, plan: &Plan) -> (Writes, Point) {
        let (mut data, mut at) = (self.base(&plan.base_history, plan.base), plan.base);
        for leg in &plan.legs {
            at = Point { time: at.time.max(leg.from.time), ..leg.from };
            data = leg.segments.iter().fold(data, |data, segment| data | self.replay(leg, *segment, &mut at));
        }
        (data, at)
    }
}
