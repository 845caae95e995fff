//! Decides whether the writes that two primaries made to one object can merge exactly (`archive-format.md#merging`).

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use super::cell::{CellKey, Element, FieldKind, FieldName, Path, Payload};
use super::content::Content;
use super::datatype::DataType;
use super::delta::Delta;
use super::dot::{ActorId, Dot, Time};
use super::expiry::{Expiry, last_update};
use super::floor::{Floor, FloorTarget};
use super::object;
use super::props::BucketProps;
use super::selection::LiveCells;
use super::stranded::Unmergeable;

/// How far a primary's clock may be behind that of its predecessor.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(crate) struct Divergence {
    stranded: Side,
    primary: Side,
    /// A replacement writes only its difference from the stored map, so its retry can write other cells.
    has_different_retry: bool,
    /// Set if the primary's log is incomplete.
    stored: Option<Stored>,
    /// Whether the first stranded write replaces a plain value.
    replaces_value: bool,
    /// Whether the object exists after the last stranded write.
    survives: bool,
    /// The last deadline that a stranded write has assigned to the map.
    deadline: Option<Time>,
    /// Whether a stranded write may have removed the map's last deadline.
    may_lack_deadline: bool,
    /// The [age](age_at_expiry) at which the data type first expired on the primary.
    age_at_expiry: Option<Time>,
    /// Whether the primary may have changed the map's deadline before that expiry.
    is_deadline_moved: bool,
}

/// The settings of a bucket that affect a merge.
pub(crate) struct MergeRules {
    expiry: Expiry,
    keeps_siblings: bool,
    last_write_wins: bool,
    may_have_counters: bool,
    has_maps: bool,
}

/// Whether each log [marks its replacements](mark_replacement).
#[derive(Clone, Copy, Default)]
pub(crate) struct ReplacementMarks {
    pub(crate) stranded: bool,
    pub(crate) primary: bool,
}

/// The stranded writes bring back an object or a counter that a client has deleted on the primary.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub(crate) enum Revival {
    #[error("the object was deleted on the primary")]
    Object,
    #[error("a counter of the map was removed on the primary")]
    Counter,
    #[error("the object or a counter may have been deleted, in a missing part of the primary's log")]
    Possible,
}

/// What one server did to an object.
#[derive(Clone, Copy, Default)]
struct Side {
    writes: u32,
    /// These three describe a data type.
    has_updated: bool,
    has_deleted: bool,
    has_expired: bool,
    has_tombstone: bool,
    /// The latest time of an update or a plain value.
    written: Time,
    /// The [bits](path_bit) of the counters that were changed, and of the maps that contain them.
    changed_counters: u64,
    /// The bits of the counters and maps that clients have removed.
    removed_counters: u64,
    /// The actor of the first replacement that changed a counter.
    replaced_by: Option<ActorId>,
}

/// What the primary's copy of an object reveals about the time since the branch point.
#[derive(Clone, Copy)]
struct Stored {
    /// The data type has an update from before the branch point, so it was neither deleted nor has it expired.
    has_inherited_update: bool,
    has_later_update: bool,
    exists: bool,
    /// This includes tombstones.
    has_plain_value: bool,
}

impl MergeRules {
    pub(crate) fn new(props: &BucketProps, expiry: Expiry) -> Self {
        let data_type = props.datatype.as_ref().and_then(|name| DataType::from_name(name));
        Self {
            expiry,
            keeps_siblings: props.keeps_siblings(),
            last_write_wins: props.last_write_wins,
            may_have_counters: matches!(data_type, None | Some(DataType::Counter | DataType::Map)),
            has_maps: data_type == Some(DataType::Map),
        }
    }
}

impl Side {
    fn add(&mut self, delta: &Delta) {
        let is_update = is_update(delta);
        self.writes = self.writes.saturating_add(1);
        self.has_updated |= is_update;
        self.has_deleted |= delta.removes_data_type() && !is_update;
        self.has_expired |= delta.is_expiry();
        self.has_tombstone |= plain_value(delta).is_some_and(|value| value.deleted);
        let written = plain_value(delta).map(|value| time_of(value.modified)).or(is_update.then_some(delta.dot.time));
        self.written = self.written.max(written.unwrap_or_default());
        for counter in delta.puts.iter().filter(|cell| cell.key.element == Element::Counter) {
            let fields = counter.key.path.fields();
            (0..=fields.len()).for_each(|depth| self.changed_counters |= path_bit(&fields[..depth]));
        }
        for path in delta.floors.iter().filter_map(removed_counters).filter(|_| !delta.is_expiry()) {
            self.removed_counters |= path_bit(path.fields());
        }
        let mark = delta.floors.iter().find(|floor| floor.target == replacement_mark());
        self.replaced_by = self.replaced_by.or(mark.and_then(|floor| Some(floor.context.entries().first()?.0)));
    }
}

impl Stored {
    /// Everything that the primary may have done to the object.
    fn worst_case(self, rules: &MergeRules) -> Side {
        let may_have_ended = !self.has_inherited_update;
        let may_have_replaced = self.has_later_update && rules.may_have_counters;
        let may_have_removed = may_have_ended || (self.has_later_update && rules.has_maps);
        Side {
            has_updated: self.has_later_update,
            has_deleted: may_have_ended,
            has_expired: may_have_ended && rules.expiry.is_on(),
            changed_counters: if may_have_replaced { u64::MAX } else { 0 },
            removed_counters: if may_have_removed { u64::MAX } else { 0 },
            replaced_by: may_have_replaced.then_some(ActorId(0)),
            ..Side::default()
        }
    }
}

impl Divergence {
    /// All stranded writes must be added before those of the primary.
    pub(crate) fn add_stranded(&mut self, delta: &Delta, rules: &MergeRules) {
        if self.stranded.writes == 0 {
            self.replaces_value = delta.floors.iter().any(|floor| floor.target == FloorTarget::Siblings);
        }
        self.stranded.add(delta);
        if let Some(value) = plain_value(delta) {
            self.survives = !value.deleted;
        } else if is_update(delta) || delta.removes_data_type() {
            self.survives = is_update(delta);
        }
        if !rules.expiry.only_renews(delta, Duration::ZERO) {
            let assigned = rules.expiry.assigned_deadline(delta).map(time_of);
            self.deadline = assigned.or(self.deadline);
            self.may_lack_deadline = assigned.is_none();
        }
    }

    pub(crate) fn add_concurrent(&mut self, delta: &Delta) {
        self.primary.add(delta);
    }

    /// Notes what a concurrent write reveals about the lifetime that the data type had at the branch point.
    pub(crate) fn note_lifetime(&mut self, delta: &Delta, rules: &MergeRules) {
        self.age_at_expiry = self.age_at_expiry.or_else(|| age_at_expiry(delta));
        self.is_deadline_moved |= self.age_at_expiry.is_none() && !rules.expiry.only_renews(delta, Duration::ZERO);
    }

    /// Adds a write of the primary that repeats a stranded write.
    pub(crate) fn add_retry(&mut self, delta: &Delta, has_same_cells: bool) {
        self.has_different_retry |= !has_same_cells;
        if self.stranded.writes == 1 {
            // Nothing is left to conflict with.
            self.stranded = Side::default();
        }
        // Both servers have applied the removals of this write.
        let removed_counters = self.primary.removed_counters;
        self.primary.add(delta);
        self.primary.removed_counters = removed_counters;
    }

    /// Makes up for missing parts of the primary's log. `values` are the primary's
    /// [values](super::selection::Selection::values) before the merge, and `actor` has made the stranded writes.
    pub(crate) fn add_stored(&mut self, values: &LiveCells, actor: ActorId, branch: Time) {
        let is_later = |&(writer, time): &(ActorId, Time)| {
            let skew = if writer == actor { Time(0) } else { time_of(CLOCK_SKEW_MAX) };
            time.0.saturating_add(skew.0) > branch.0
        };
        let updates = values.data_type_clock();
        self.stored = Some(Stored {
            // A later update of `actor` comes from an earlier merge, which has already judged the object.
            has_inherited_update: updates.entries().iter().any(|update| update.0 == actor || !is_later(update)),
            has_later_update: updates.entries().iter().any(is_later),
            exists: object::exists(values),
            has_plain_value: values.siblings().next().is_some(),
        });
    }

    pub(crate) fn has_stored(&self) -> bool {
        self.stored.is_some()
    }

    /// Why a stranded write must not be merged, if so. `now` counts from 1970.
    pub(crate) fn exclusion(&self, delta: &Delta, rules: &MergeRules, now: Duration) -> Option<Unmergeable> {
        let Some(value) = plain_value(delta).filter(|_| !rules.keeps_siblings) else {
            let is_obsolete = self.stranded.has_updated && self.has_ended_on_both(rules, now);
            return if is_obsolete { Some(Unmergeable::ExpiredOnBoth) } else { self.conflict(rules) };
        };
        // While the primary has its later value or tombstone, the store chooses the winner.
        if time_of(value.modified) < self.primary.written && (self.primary.has_tombstone || rules.expiry.is_on()) {
            return Some(Unmergeable::Overwritten);
        }
        let may_be_deleted = self.stored.is_some_and(|stored| !stored.has_plain_value);
        let needs_delete_time = may_be_deleted && self.survives && (self.replaces_value || rules.last_write_wins);
        self.conflict(rules).or(needs_delete_time.then_some(Unmergeable::MissingLog))
    }

    pub(crate) fn revival(&self, rules: &MergeRules) -> Option<Revival> {
        let revives_counter = |primary: Side| self.stranded.changed_counters & primary.removed_counters != 0;
        let may_revive = |stored: Stored| match self.stranded.has_updated {
            true => !stored.has_inherited_update || revives_counter(stored.worst_case(rules)),
            false => !stored.exists,
        };
        if !self.survives {
            None
        } else if self.primary.has_deleted || self.primary.has_tombstone {
            Some(Revival::Object)
        } else if revives_counter(self.primary) {
            Some(Revival::Counter)
        } else {
            self.stored.is_some_and(may_revive).then_some(Revival::Possible)
        }
    }

    /// Whether the object has no known conflict, but may have one that a log without marks hides.
    pub(crate) fn hides_conflict(&self, rules: &MergeRules, marks: ReplacementMarks) -> bool {
        self.conflict(rules).is_none() && self.primaries(rules).any(|it| self.has_replacement_conflict(&it, marks))
    }

    /// What the primary has done, followed by what it may have done.
    fn primaries(&self, rules: &MergeRules) -> impl Iterator<Item = Side> {
        [self.primary].into_iter().chain(self.stored.map(|stored| stored.worst_case(rules)))
    }

    /// Whether one server's version of a data type has expired, and the other has expired or was deleted.
    fn has_ended_on_both(&self, rules: &MergeRules, now: Duration) -> bool {
        // Without deadlines, an update merges exactly with a delete.
        let is_deleted = rules.expiry.has_deadlines() && self.primary.has_deleted;
        let is_gone = is_deleted || self.primaries(rules).any(|primary| primary.has_expired);
        (is_gone && self.has_stranded_expired(rules, now)) || (!self.survives && self.age_at_expiry.is_some())
    }

    fn has_stranded_expired(&self, rules: &MergeRules, now: Duration) -> bool {
        let is_past_ttl = !rules.expiry.by_ttl(Duration::from_micros(self.stranded.written.0)).is_alive(now);
        if !rules.expiry.has_deadlines() {
            return is_past_ttl;
        }
        let is_past_deadline = match self.deadline {
            Some(deadline) => deadline < time_of(now),
            None if self.is_deadline_moved => false,
            // Both versions have the same deadline, or none. Only a deadline makes a map expire before its TTL.
            None => (self.age_at_expiry)
                .is_some_and(|age| is_past_ttl || rules.expiry.ttl.is_none_or(|ttl| age < time_of(ttl))),
        };
        is_past_deadline && (is_past_ttl || !self.may_lack_deadline)
    }

    fn conflict(&self, rules: &MergeRules) -> Option<Unmergeable> {
        let possible = self.stored.and_then(|stored| self.conflict_with(&stored.worst_case(rules), rules));
        self.conflict_with(&self.primary, rules).or(possible.map(|_| Unmergeable::MissingLog))
    }

    fn conflict_with(&self, primary: &Side, rules: &MergeRules) -> Option<Unmergeable> {
        let stranded = &self.stranded;
        let survives_delete =
            (stranded.has_updated && primary.has_deleted) || (primary.has_updated && stranded.has_deleted);
        let marks = ReplacementMarks { stranded: true, primary: true };
        if self.has_different_retry || self.has_replacement_conflict(primary, marks) {
            Some(Unmergeable::Replaced)
        } else if stranded.has_updated && primary.has_expired {
            Some(Unmergeable::Expired)
        } else {
            (rules.expiry.has_deadlines() && survives_delete).then_some(Unmergeable::DeadlineDeleted)
        }
    }

    /// A replacement writes the difference from a stored counter. That difference is wrong if the other server has
    /// replaced or removed the counter. In a log without marks, any change of a counter may be a replacement.
    fn has_replacement_conflict(&self, primary: &Side, marks: ReplacementMarks) -> bool {
        let stranded = &self.stranded;
        let by_stranded = stranded.replaced_by.is_some() || (!marks.stranded && stranded.changed_counters != 0);
        // An earlier merge may have brought the stranded replacement itself to the primary.
        let by_primary = primary.replaced_by.is_some_and(|actor| Some(actor) != stranded.replaced_by)
            || (!marks.primary && primary.changed_counters != 0);
        (by_stranded && (by_primary || primary.removed_counters != 0)) || (by_primary && stranded.removed_counters != 0)
    }
}

/// Marks the delta of a map replacement if it changes a counter.
pub(crate) fn mark_replacement(delta: &mut Delta) {
    if delta.puts.iter().any(|cell| cell.key.element == Element::Counter) {
        mark_dependent(delta);
    }
}

/// Marks a delta that was computed from stored values. It merges like a replacement.
pub(crate) fn mark_dependent(delta: &mut Delta) {
    let context = [Dot { actor: delta.dot.actor, time: Time(1) }].into_iter().collect();
    delta.floors.push(Floor { target: replacement_mark(), context });
}

/// The root never has a register, so a floor there removes nothing, and earlier releases can apply it.
fn replacement_mark() -> FloorTarget {
    FloorTarget::Element(CellKey { path: Path::root(), element: Element::Register })
}

/// How long after its last update the delta removes an expired data type. An expiry that an earlier merge has brought
/// from another server does not count.
fn age_at_expiry(delta: &Delta) -> Option<Time> {
    let mark = delta.floors.last().filter(|_| delta.is_marked_as_expiry())?;
    mark.context.time_of(delta.dot.actor)?;
    let removal = delta.floors.iter().find(|floor| floor.target == FloorTarget::Subtree(Path::root()))?;
    let updated = last_update(removal.context.entries().iter().map(|&(actor, time)| Dot { actor, time }))?;
    Some(Time(delta.dot.time.0.saturating_sub(updated.0)))
}

fn is_update(delta: &Delta) -> bool {
    delta.puts.iter().any(|cell| cell.key.is_root_presence())
}

/// The latest plain value or tombstone that a delta writes.
fn plain_value(delta: &Delta) -> Option<&Content> {
    let values = delta.puts.iter().filter_map(|cell| match &cell.payload {
        Payload::Content(content) => Some(&**content),
        _ => None,
    });
    values.max_by_key(|value| (value.modified, !value.deleted))
}

/// The path of a floor that removes a counter, or a map that may contain one.
fn removed_counters(floor: &Floor) -> Option<&Path> {
    let FloorTarget::Subtree(path) = &floor.target else { return None };
    path.fields().last().is_none_or(|field| matches!(field.kind, FieldKind::Counter | FieldKind::Map)).then_some(path)
}

/// Represents a path by one of 64 bits, so that a set of paths has a fixed size. Different paths can share a bit.
fn path_bit(fields: &[FieldName]) -> u64 {
    let mut hasher = DefaultHasher::new();
    fields.hash(&mut hasher);
    1 << (hasher.finish() % 64)
}

fn time_of(since_epoch: Duration) -> Time {
    Time(since_epoch.as_micros().try_into().unwrap_or(u64::MAX))
}
