//! The rules for merging a write that a failover has left behind (`archive-format.md#merging`).
//!
//! A counter cell contains all increments of its actor so far. If one increment is left out, because a client has
//! retried it, later cells still contain it. An *offset* is a counter cell with the amount to subtract from them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::cell::{Cell, CounterShare, Element, Payload};
use super::delta::Delta;
use super::dot::{ActorId, Dot, Time};
use super::floor::{Floor, FloorTarget, Floors};
use super::idempotency::UsedKey;
use super::imported::generation_of;
use super::object;
use super::presence::presence_of;
use super::props::BucketProps;
use super::selection::{LiveCells, Selection};

pub(crate) struct StrandedWrite {
    pub(crate) history: u64,
    pub(crate) position: u64,
    /// The client's idempotency key, or else [`UsedKey::of_dot`].
    pub(crate) key: UsedKey,
    pub(crate) delta: Delta,
    /// Set if the rest of the log shows that the write must be skipped.
    pub(crate) exclusion: Option<Unmergeable>,
}

/// Whether the primary has used the key of a stranded write.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum KeyUse {
    /// It has made a write with this fingerprint.
    Used(u64),
    Unused,
    /// It may have used the key and forgotten it since.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum MergeOutcome {
    Merged,
    /// The primary already has the write or its retry.
    Present,
    Skipped(Unmergeable),
}

/// Why a write is skipped. The ledger stores the names of the variants.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Unmergeable {
    #[error("the bucket type is strongly consistent")]
    ConsistentType,
    #[error("the bucket type is not active here: create and activate it, and merge again")]
    MissingType,
    #[error("the bucket type is defined differently here")]
    DifferentType,
    #[error("Atomix maps cannot be merged")]
    AtomixMap,
    #[error("users, permissions, properties and search settings cannot be merged")]
    Setting,
    #[error("a different request has used the same idempotency key here")]
    KeyReused,
    #[error("the write may have been retried here, and its idempotency key has expired")]
    KeyExpired,
    #[error("both servers have written as the same actor")]
    SameActor,
    #[error("both servers have imported the object from Riak")]
    ImportedTwice,
    #[error("the write is too large for this store")]
    TooLarge,
    #[error(
        "one server has replaced this map, or changed a list or a fraction in it, and the other has made such a change \
        too or removed data"
    )]
    Replaced,
    #[error("one server has deleted this map and the other has updated it, so it could lose its deadline")]
    DeadlineDeleted,
    #[error("the object may have expired here since the write")]
    Expired,
    #[error("the amount of the increment depends on an earlier write that was not merged")]
    UnknownAmount,
    #[error("the write was dismissed or rolled back")]
    Discarded,
    #[error("the object expired there, but was renewed here")]
    Renewed,
    #[error("another write of its transaction cannot be merged")]
    RestOfTransaction,
    #[error("the write belongs to a transaction, which Cassandra cannot apply atomically")]
    NoTransactions,
    #[error("this server's log since the failover is incomplete, and may have had a conflicting write")]
    MissingLog,
    #[error("a merge with --skip-deleted has left it out")]
    Deleted,
    #[error("a later write or delete on the primary supersedes it")]
    Overwritten,
    #[error("the write would violate a unique index here")]
    Duplicate,
    #[error("the object has expired")]
    ExpiredOnBoth,
    /// Unlike the other reasons in the ledger, this one is not final.
    #[error(
        "it is part of a transaction that needs a missing bucket type, or follows one: create and activate that type, \
        and merge again"
    )]
    Postponed,
}

impl Unmergeable {
    /// Whether skipping the write loses something that the operator may want.
    pub(crate) fn is_reported(self) -> bool {
        !matches!(self, Self::Discarded | Self::Renewed) && !self.is_obsolete()
    }

    /// Whether the write would have no effect by now, even without the failover.
    pub(crate) fn is_obsolete(self) -> bool {
        matches!(self, Self::Overwritten | Self::ExpiredOnBoth)
    }
}

impl StrandedWrite {
    /// The cells that the other methods need in `seen`.
    pub(crate) fn plan(&self) -> Vec<Selection> {
        let mut selections = Selection::values();
        selections.extend(self.increments().map(|(cell, _)| Selection::Key(cell.key.clone())));
        selections.sort();
        selections.dedup();
        selections
    }

    pub(crate) fn may_use_offsets(&self) -> bool {
        self.has_increments() || self.delta.floors.iter().any(|it| matches!(it.target, FloorTarget::Subtree(_)))
    }

    pub(crate) fn has_increments(&self) -> bool {
        self.increments().next().is_some()
    }

    /// Whether later counter cells of the write's actor may start again from zero.
    pub(crate) fn may_reset_counters(&self) -> bool {
        let mut subtrees = self.delta.floors.iter().filter(|it| matches!(it.target, FloorTarget::Subtree(_)));
        subtrees.any(|floor| floor.context.time_of(self.delta.dot.actor).is_some())
    }

    /// Whether the write removes an expired object that was renewed on the primary.
    pub(crate) fn expires_renewed(&self, seen: &LiveCells) -> bool {
        self.delta.is_expiry() && !surviving(seen.all(), &self.floors()).data_type_clock().is_empty()
    }

    /// Cells with another dot come from an import, or from an earlier merge that has already subtracted the offsets.
    fn increments(&self) -> impl Iterator<Item = (&Cell, CounterShare)> {
        self.delta.puts.iter().filter(|cell| cell.dot == self.delta.dot).filter_map(|cell| Some((cell, share(cell)?)))
    }

    fn floors(&self) -> Floors {
        let mut floors = Floors::default();
        self.delta.floors.iter().for_each(|floor| floors.raise(floor.target.clone(), &floor.context));
        floors
    }

    /// `clock_skew_max` is how much earlier than the write a retry on another server can be dated.
    pub(crate) fn outcome(
        &self,
        seen: &LiveCells,
        key_use: KeyUse,
        own: ActorId,
        clock_skew_max: Duration,
    ) -> MergeOutcome {
        let (Dot { actor, time }, writers) = (self.delta.dot, object::context_of(seen));
        let may_be_retry = |&(other, written): &(ActorId, Time)| {
            other != actor && Duration::from_micros(self.key.time.0.saturating_sub(written.0)) <= clock_skew_max
        };
        MergeOutcome::Skipped(match key_use {
            KeyUse::Used(fingerprint) if fingerprint == self.key.fingerprint => return MergeOutcome::Present,
            KeyUse::Used(_) => Unmergeable::KeyReused,
            KeyUse::Unknown if self.key.is_from_client() && writers.entries().iter().any(may_be_retry) => {
                Unmergeable::KeyExpired
            }
            _ if actor == own || writers.time_of(actor) > Some(time) => Unmergeable::SameActor,
            _ if self.is_second_import(seen) => Unmergeable::ImportedTwice,
            _ => return MergeOutcome::Merged,
        })
    }

    /// Each import has its own actors, so merging two imports of an object would double its counters.
    fn is_second_import(&self, seen: &LiveCells) -> bool {
        let foreign = self.delta.puts.iter().filter(|cell| cell.dot != self.delta.dot).take(1);
        let Some(arriving) = generation_of(&LiveCells::new(foreign.cloned().collect())) else { return false };
        generation_of(&surviving(seen.all(), &self.floors())).is_some_and(|stored| stored != arriving)
    }

    /// The change to the object. `props` is `None` for an entry of the ledger.
    pub(crate) fn resolve(
        &self,
        outcome: MergeOutcome,
        (seen, offsets): (&LiveCells, &LiveCells),
        props: Option<&BucketProps>,
        dot: Dot,
    ) -> Option<Delta> {
        let (removed, mut floors) = (self.floors(), self.delta.floors.clone());
        let kept = surviving(seen.all(), &removed);
        let mut cells = Vec::new();
        match outcome {
            MergeOutcome::Skipped(_) => return None,
            MergeOutcome::Present if floors.is_empty() => return None,
            // The retry could not remove the stranded writes that came before it. The presence changes the ETag.
            MergeOutcome::Present if kept.data_type_clock().is_empty() => {}
            MergeOutcome::Present => {
                cells.extend(self.delta.puts.iter().filter(|it| it.key.is_root_presence()).cloned())
            }
            MergeOutcome::Merged => {
                let offsets = surviving(offsets.all(), &removed);
                let adjusted = |cell: &Cell| match share(cell).zip(of_same_actor(&offsets, cell).and_then(share)) {
                    Some((total, offset)) if cell.dot == self.delta.dot => with_share(cell, difference(total, offset)),
                    _ => cell.clone(),
                };
                // Of two puts at one key, the later one counts. `Delta::merging` keeps the first.
                cells.extend(self.delta.puts.iter().rev().map(adjusted));
            }
        }
        if let Some(props) = props.filter(|props| !props.keeps_siblings()) {
            let values = kept.all().iter().chain(&cells).filter(|cell| matches!(cell.key.element, Element::Sibling(_)));
            let (values, props) =
                (LiveCells::new(values.cloned().collect()), BucketProps { allow_mult: false, ..props.clone() });
            floors.extend(object::hidden(&values, &props).into_iter().map(Floor::of_sibling));
        }
        Some(Delta::merging(dot, cells, floors)).filter(|delta| !delta.is_empty())
    }

    /// The change to the object's offsets. An offset has the dot of the latest stranded cell, so the floor that resets
    /// the actor's share also removes the offset.
    pub(crate) fn next_offsets(
        &self,
        outcome: MergeOutcome,
        seen: &LiveCells,
        offsets: &LiveCells,
    ) -> (Vec<Cell>, Vec<Floor>) {
        let removed = self.floors();
        let (kept, kept_offsets) = (surviving(seen.all(), &removed), surviving(offsets.all(), &removed));
        let next = |(cell, total): (&Cell, CounterShare)| {
            let offset = match (outcome, of_same_actor(&kept, cell)) {
                (MergeOutcome::Merged, _) => share(of_same_actor(&kept_offsets, cell)?)?,
                (_, Some(stored)) if stored.dot.time > cell.dot.time => return None,
                (_, stored) => difference(total, stored.and_then(share).unwrap_or_default()),
            };
            (offset != CounterShare::default()).then(|| with_share(cell, offset))
        };
        let mut cells: Vec<_> = self.increments().filter_map(next).collect();
        cells.extend(presence_of(&cells));
        let removes_offset = kept_offsets.all().len() < offsets.all().len();
        (cells, if removes_offset { self.delta.floors.clone() } else { Vec::new() })
    }
}

fn surviving(cells: &[Cell], floors: &Floors) -> LiveCells {
    LiveCells::new(cells.iter().filter(|cell| !floors.cover(&cell.key, cell.dot)).cloned().collect())
}

fn of_same_actor<'a>(cells: &'a LiveCells, cell: &Cell) -> Option<&'a Cell> {
    cells.at(&cell.key).iter().find(|stored| stored.dot.actor == cell.dot.actor)
}

fn share(cell: &Cell) -> Option<CounterShare> {
    if let Payload::Counter(share) = cell.payload { Some(share) } else { None }
}

fn with_share(cell: &Cell, share: CounterShare) -> Cell {
    Cell { key: cell.key.clone(), dot: cell.dot, payload: Payload::Counter(share) }
}

fn difference(total: CounterShare, part: CounterShare) -> CounterShare {
    CounterShare {
        incremented: total.incremented.saturating_sub(part.incremented),
        decremented: total.decremented.saturating_sub(part.decremented),
    }
}
