//! Objects that were copied from Riak, and what a later import may do to them (`migrating.md`).

mod generation;
mod record;
mod riak_contexts;
mod source;

use super::selection::LiveCells;

pub(crate) use self::generation::{Generation, pieces};
pub(crate) use self::record::{Arrival, Last, Record, put_bytes, take_bytes};
pub(crate) use self::riak_contexts::Held;
pub(crate) use self::source::Source;

/// What the store has of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Here {
    Nothing,
    /// A copy, or the beginning of one, that nobody has written since.
    Copy(Generation),
    /// A write or a tombstone of a client.
    Written,
}

impl Here {
    /// `values` are the cells that [`Selection::values`](super::selection::Selection::values) selects.
    pub(crate) fn of(values: &LiveCells) -> Self {
        let mut generations = values.all().iter().map(|cell| Generation::of(cell.dot.actor));
        if generations.clone().any(|generation| generation.is_none()) {
            return Self::Written;
        }
        generations.next().flatten().map_or(Self::Nothing, Self::Copy)
    }
}

/// The generation of the imported ones among some cells.
pub(crate) fn generation_of(cells: &LiveCells) -> Option<Generation> {
    cells.all().iter().filter_map(|cell| Generation::of(cell.dot.actor)).max()
}

/// The latest generation that an object has had.
pub(crate) fn last_generation(values: &LiveCells, record: Option<&Record>) -> Generation {
    generation_of(values).max(record.map(|record| record.generation)).unwrap_or_default()
}

/// What an import does with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Copy,
    Replace,
    Remove,
    /// Neither side has changed.
    Unchanged,
    /// Only this side has changed.
    Keep,
    /// The source lacks an object that may have been imported from elsewhere.
    OtherSource,
    Conflict(Conflict),
}

/// How both sides have changed. The object stays as it is here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Conflict {
    #[error("the object was written locally before it was imported")]
    WrittenBefore,
    #[error("the object has changed both in the source and locally")]
    BothWritten,
    #[error("the object has changed in the source but was deleted locally")]
    RemovedHere,
    #[error("the object was deleted in the source but has changed locally")]
    RemovedThere,
}

/// The verdict on an object that the source has. `exists` says whether it is more than tombstones here.
pub(crate) fn verdict(here: Here, exists: bool, record: Option<&Record>, digest: u128) -> Verdict {
    let last = record.map(|record| record.last);
    let is_same = last == Some(Last::Copied(digest));
    match (here, last) {
        // The record is written after the copy. If it names another generation, the copy may be incomplete.
        (Here::Copy(generation), _) if is_same && record.is_some_and(|it| it.generation == generation) => {
            Verdict::Unchanged
        }
        (Here::Copy(_), _) => Verdict::Replace,
        (Here::Nothing, None | Some(Last::Removed)) => Verdict::Copy,
        _ if is_same => Verdict::Keep,
        (_, Some(_)) if !exists => Verdict::Conflict(Conflict::RemovedHere),
        (_, Some(Last::Copied(_) | Last::Removed)) => Verdict::Conflict(Conflict::BothWritten),
        (_, None | Some(Last::Refused)) => Verdict::Conflict(Conflict::WrittenBefore),
    }
}

/// The verdict on an object that a get of the source does not find.
pub(crate) fn verdict_on_absence(here: Here, exists: bool, record: Option<&Record>) -> Verdict {
    match (here, record.map(|record| record.last)) {
        (Here::Copy(_), _) => Verdict::Remove,
        _ if !exists => Verdict::Unchanged,
        (_, Some(Last::Copied(_))) => Verdict::Conflict(Conflict::RemovedThere),
        _ => Verdict::Keep,
    }
}
