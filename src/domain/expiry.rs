//! The age of an object, and when it has expired (`docs/coding/expiry.md`).
//!
//! The age needs no rows of its own. It follows from the cells that
//! [`Selection::values`](super::selection::Selection::values) selects:
//!
//! - A plain value was written at its `modified`, whatever its dot is.
//! - A data type was written at the latest time among the dots of its root's presence. So an import keeps an age if it
//!   puts no presence under the server's own dot, and one under an actor that never writes again, with the time of the
//!   last change in microseconds since 1970. Dots that count events are far below such a time, and do not matter.

use std::time::Duration;

use super::cell::Path;
use super::dot::Time;
use super::floor::{Floor, FloorTarget};
use super::selection::LiveCells;

/// The time of an object's last write, since 1970. A delete is a write too. `None` if there is no object.
pub(crate) fn last_write(values: &LiveCells) -> Option<Duration> {
    let updates = values.all().iter().filter(|cell| cell.key.is_root_presence());
    let updated = updates.map(|cell| Duration::from_micros(cell.dot.time.0));
    values.siblings().map(|(_, content)| content.modified).chain(updated).max()
}

/// Whether there is an object, and its last write is more than `age_max` before `now`.
pub(crate) fn has_expired(values: &LiveCells, age_max: Duration, now: Duration) -> bool {
    last_write(values).is_some_and(|written| !is_alive(Some(written), age_max, now))
}

/// The last moment at which an object has not expired. `None` if there is no object, or that moment is out of range.
pub(crate) fn expires_at(values: &LiveCells, age_max: Duration) -> Option<Time> {
    last_write(values)?.checked_add(age_max)?.as_micros().try_into().ok().map(Time)
}

/// Whether there is an object with this last write, and it has not expired.
pub(crate) fn is_alive(last_write: Option<Duration>, age_max: Duration, now: Duration) -> bool {
    last_write.is_some_and(|written| now.saturating_sub(written) <= age_max)
}

/// The floors that remove all of an object, and nothing that is written later.
pub(crate) fn floors_over(values: &LiveCells) -> Vec<Floor> {
    let floors = [
        Floor { target: FloorTarget::Subtree(Path::root()), context: values.data_type_clock() },
        Floor { target: FloorTarget::Siblings, context: values.siblings().map(|(dot, _)| dot).collect() },
    ];
    floors.into_iter().filter(|floor| !floor.context.is_empty()).collect()
}
