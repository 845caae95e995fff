//! Decides whether the writes that two primaries made to one object can merge exactly (`archive-format.md#merging`).

use super::cell::{CellKey, Element, Path};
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
        self.primary.add(delta);
    }

    /// Whether both servers may have replaced the object, given which of their logs mark replacements.
    pub(crate) fn may_be_replaced_twice(&self, marks: ReplacementMarks) -> bool {
        let may_be_replaced = |side: &Side, has_marks: bool| match has_marks {
            true => side.replaced_by.is_some(),
            false => side.has_changed_counter,
        };
        !(marks.stranded && marks.primary)
            && may_be_replaced(&self.stranded, marks.stranded)
            && may_be_replaced(&self.primary, marks.primary)
    }

    pub(crate) fn conflict(&self, has_deadlines: bool) -> Option<Unmergeable> {
        let Self { stranded, primary, has_different_retry } = self;
        // An earlier merge may have brought the stranded replacement itself to the primary.
        let are_both_replaced = stranded.replaced_by.zip(primary.replaced_by).is_some_and(|(one, other)| one != other);
        let survives_delete =
            (stranded.has_updated && primary.has_deleted) || (primary.has_updated && stranded.has_deleted);
        if *has_different_retry || are_both_replaced {
            Some(Unmergeable::ReplacedTwice)
        } else if stranded.has_updated && primary.has_expired {
            Some(Unmergeable::Expired)
        } else {
            (has_deadlines && survives_delete).then_some(Unmergeable::DeadlineDeleted)
        }
    }
}

/// Marks the delta of a map replacement if it changes a counter. Merging two such deltas would add up their differences.
pub(crate) fn mark_replacement(delta: &mut Delta) {
    if changes_counter(delta) {
        let context = [Dot { actor: delta.dot.actor, time: Time(1) }].into_iter().collect();
        delta.floors.push(Floor { target: replacement_mark(), context });
    }
}

fn changes_counter(delta: &Delta) -> bool {
    delta.puts.iter().any(|cell| cell.key.element == Element::Counter)
}

/// The root never has a register, so a floor there removes nothing, and earlier releases can apply it.
fn replacement_mark() -> FloorTarget {
    FloorTarget::Element(CellKey { path: Path::root(), element: Element::Register })
}
