//! The record that says where a history comes from (`archive-format.md#history-records`).

use std::fmt;

use serde::{Deserialize, Serialize};

use super::names::Point;
use super::time::Moment;

/// Written once, before the first segment of a history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) reason: Reason,
    /// The host and the data directory.
    pub(super) origin: String,
    pub(super) began: Moment,
    pub(super) parent: Option<Branch>,
    /// The branch point in this history's own numbering, if its log is complete from there.
    pub(super) start: Option<Point>,
    pub(super) place: Place,
    /// A primary that was silent when this history began, and that this history could not replace automatically.
    pub(super) challenge: Option<Challenge>,
    /// False if the history began under 0.4.0 or earlier, whose log does not distinguish replacements from updates.
    #[serde(default)]
    pub(super) marks_replacements: bool,
}

/// Why a history began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Reason {
    /// An empty store that was meant to be empty.
    New,
    /// An empty store, although the archive had data.
    Empty,
    /// Data whose source is not recorded: a dump, a checkpoint, or a store that had no archive.
    Existing,
    Copy,
    Repair,
    Restore,
    /// A restore by `archive_restore_if_empty`.
    Recovery,
    Promotion,
    ForcedPromotion,
}

/// The point of the parent history at which a history branched.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Branch {
    pub(super) history: u64,
    pub(super) point: Point,
    /// Whether the child began with all data up to that point. A repair or a partial restore does not.
    pub(super) is_complete: bool,
}

/// A line is the sequence of histories that have served one database. The one with the highest rank is current.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Place {
    /// The first history of the line.
    pub(super) line: u64,
    pub(super) rank: Rank,
    /// For a side branch such as a drill, the line that it was copied from.
    pub(super) side_of: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Rank {
    /// Counts promotions. A primary stops writing when it sees a higher term.
    pub(super) term: u64,
    /// Counts the moves, restores and repairs within a term. These never stop a running primary.
    pub(super) step: u64,
}

/// The signs of life that a history's primary had given at some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Activity {
    pub(super) starts: u64,
    pub(super) pongs: u64,
    /// The end of its log.
    pub(super) position: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Challenge {
    pub(super) history: u64,
    pub(super) activity: Activity,
}

/// Names the successor of a history. It is written with create-if-absent, so a history has at most one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) history: u64,
    /// Stands in for the successor's own record until that is written.
    pub(super) record: Record,
    /// Set unless this is a promotion. Any later activity shows that the predecessor is still in use.
    pub(super) silent_since: Option<Activity>,
    /// Up to this position, the predecessor's writes are either in the successor or were deliberately discarded.
    pub(super) accounted_until: Option<u64>,
}

/// The current history and the end of its log when `restore --at` ran. The operator has not discarded later uploads.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Rollback {
    pub(super) history: u64,
    pub(super) log_end: u64,
}

/// What a server knows about the source of its data, before its history has a [`Record`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Source {
    pub(super) reason: Reason,
    /// When a server first ran on this data with an archive.
    pub(super) began: Option<Moment>,
    pub(super) parent: Option<Branch>,
    pub(super) start: Option<Point>,
    /// The history whose log positions the store continues. `parent` and `start` are then looked up in the archive.
    pub(super) continues: Option<u64>,
    /// Whether a repair may have dropped data.
    pub(super) is_damaged: bool,
    pub(super) rollback: Option<Rollback>,
    /// Set if a promotion has already decided it.
    pub(super) place: Option<Place>,
    /// As in [`Record`].
    #[serde(default)]
    pub(super) marks_replacements: bool,
}

impl Source {
    pub(super) fn new(reason: Reason) -> Self {
        let (began, parent, start, continues, rollback, place) = Default::default();
        Self { reason, began, parent, start, continues, is_damaged: false, rollback, place, marks_replacements: true }
    }
}

impl Record {
    /// A record without a parent. It may describe a history of any release, so it promises no marks.
    pub(super) fn new(reason: Reason, origin: &str, began: Moment, place: Place) -> Self {
        let (parent, start, challenge, marks_replacements) = Default::default();
        Self { reason, origin: origin.to_owned(), began, parent, start, place, challenge, marks_replacements }
    }
}

impl Place {
    pub(super) fn root(history: u64) -> Self {
        Self { line: history, rank: Rank::default(), side_of: None }
    }

    pub(super) fn next_term(self) -> Self {
        Self { rank: Rank { term: self.rank.term.saturating_add(1), step: 0 }, ..self }
    }

    pub(super) fn next_step(self) -> Self {
        Self { rank: Rank { step: self.rank.step.saturating_add(1), ..self.rank }, ..self }
    }
}

impl Reason {
    pub(super) fn is_promotion(self) -> bool {
        matches!(self, Self::Promotion | Self::ForcedPromotion)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::New | Self::Empty => "an empty store",
            Self::Existing => "an existing store",
            Self::Copy => "a moved or copied directory",
            Self::Repair => "a repair",
            Self::Restore => "a restore",
            Self::Recovery => "an automatic restore",
            Self::Promotion => "a promotion",
            Self::ForcedPromotion => "a forced promotion",
        })
    }
}
