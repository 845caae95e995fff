//! Decides whether the writes that two primaries made to one object can merge exactly (`archive-format.md#merging`).

use super::cell::{CellKey, Element, FieldKind, Path};
use super::delta::Delta;
use super::dot::{ActorId, Dot, Time};
use super::floor::{Floor, FloorTarget};
use super::stranded::Unmergeable;

#[derive(Default)]
pub(crate) struct Divergence {
    stranded: Side,
    primary: Side,
    /// A replacement writes only its difference from the stored map, so its retry can write other cells.
    has_different_retry: bool,
}

/// Whether each log [marks its replacements](mark_replacement).
#[derive(Clone, Copy, Default)]
pub(crate) struct ReplacementMarks {
    pub(crate) stranded: bool,
    pub(crate) primary: bool,
}

/// What one server did to a data type.
#[derive(Default)]
struct Side {
    writes: u32,
    has_updated: bool,
    has_deleted: bool,
    has_expired: bool,
    has_changed_counter: bool,
    /// Whether a client has removed a counter, or a map that may contain one.
    has_removed_counter: bool,
    /// The actor of the first replacement that changed a counter.
    replaced_by: Option<ActorId>,
}

impl Side {
    fn add(&mut self, delta: &Delta) {
        let is_update = delta.puts.iter().any(|cell| cell.key.is_root_presence());
        self.writes = self.writes.saturating_add(1);
        self.has_updated |= is_update;
        self.has_deleted |= delta.removes_data_type() && !is_update;
        self.has_expired |= delta.is_expiry();
        self.has_changed_counter |= changes_counter(delta);
        self.has_removed_counter |= !delta.is_expiry() && delta.floors.iter().any(may_remove_counter);
        let mark = delta.floors.iter().find(|floor| floor.target == replacement_mark());
        self.replaced_by = self.replaced_by.or(mark.and_then(|floor| Some(floor.context.entries().first()?.0)));
    }
}

impl Divergence {
    /// All stranded writes must be added before those of the primary.
    pub(crate) fn add_stranded(&mut self, delta: &Delta) {
        self.stranded.add(delta);
    }

    pub(crate) fn add_concurrent(&mut self, delta: &Delta) {
        self.primary.add(delta);
    }

    /// Adds a write of the primary that repeats a stranded write.
    pub(crate) fn add_retry(&mut self, delta: &Delta, has_same_cells: bool) {
        self.has_different_retry |= !has_same_cells;
        if self.stranded.writes == 1 {
            // Nothing is left to conflict with.
            self.stranded = Side::default();
        }
        // Both servers have applied the removals of this write.
        let has_removed_counter = self.primary.has_removed_counter;
        self.primary.add(delta);
        self.primary.has_removed_counter = has_removed_counter;
    }

    /// A replacement writes the difference from a stored counter. That difference is wrong if the other server has
    /// replaced or removed the counter. In a log without marks, any change of a counter may be a replacement.
    pub(crate) fn has_replacement_conflict(&self, marks: ReplacementMarks) -> bool {
        let Self { stranded, primary, .. } = self;
        let by_stranded = stranded.replaced_by.is_some() || (!marks.stranded && stranded.has_changed_counter);
        // An earlier merge may have brought the stranded replacement itself to the primary.
        let by_primary = primary.replaced_by.is_some_and(|actor| Some(actor) != stranded.replaced_by)
            || (!marks.primary && primary.has_changed_counter);
        (by_stranded && (by_primary || primary.has_removed_counter)) || (by_primary && stranded.has_removed_counter)
    }

    pub(crate) fn conflict(&self, has_deadlines: bool) -> Option<Unmergeable> {
        let Self { stranded, primary, has_different_retry } = self;
        let survives_delete =
            (stranded.has_updated && primary.has_deleted) || (primary.has_updated && stranded.has_deleted);
        if *has_different_retry || self.has_replacement_conflict(ReplacementMarks { stranded: true, primary: true }) {
            Some(Unmergeable::Replaced)
        } else if stranded.has_updated && primary.has_expired {
            Some(Unmergeable::Expired)
        } else {
            (has_deadlines && survives_delete).then_some(Unmergeable::DeadlineDeleted)
        }
    }
}

/// Marks the delta of a map replacement if it changes a counter.
pub(crate) fn mark_replacement(delta: &mut Delta) {
    if changes_counter(delta) {
        let context = [Dot { actor: delta.dot.actor, time: Time(1) }].into_iter().collect();
        delta.floors.push(Floor { target: replacement_mark(), context });
    }
}

fn changes_counter(delta: &Delta) -> bool {
    delta.puts.iter().any(|cell| cell.key.element == Element::Counter)
}

fn may_remove_counter(floor: &Floor) -> bool {
    let FloorTarget::Subtree(path) = &floor.target else { return false };
    path.fields().last().is_none_or(|field| matches!(field.kind, FieldKind::Counter | FieldKind::Map))
}

/// The root never has a register, so a floor there removes nothing, and earlier releases can apply it.
fn replacement_mark() -> FloorTarget {
    FloorTarget::Element(CellKey { path: Path::root(), element: Element::Register })
}
