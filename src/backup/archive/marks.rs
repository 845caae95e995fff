//! Marks are small files through which servers signal each other (`archive-format.md#marks`). Each has its own name, so
//! a delayed request cannot overwrite a later mark.

use super::time::Moment;

pub(super) const MARKS: &str = "marks";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    /// The primary has started for the nth time, and may be accepting writes. The file contains its origin.
    Start(u64),
    /// That run has stopped cleanly, and its writes end at the position.
    Stop {
        start: u64,
        position: u64,
    },
    /// That run writes to another archive, or to none.
    Left(u64),
    /// Another server asks whether the primary is running.
    Ping(u64),
    Pong(u64),
    /// An operator has dismissed the reports about this history.
    Dismissed(Dismissal),
    Merged(MergeMark),
    /// An operator has confirmed that this history's line is a separate database.
    Separate,
    /// Retention has deleted this superseded history's data.
    Pruned,
}

/// The extent of a history's log when its stranded writes were dismissed. The default dismisses no writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Dismissal {
    /// The highest position in the archive. Uploads beyond this position are reported again.
    pub(super) archived_end: u64,
    /// The highest position that the history was known to have reached. It is 0 only if no writes were dismissed.
    pub(super) known_end: u64,
}

/// A merge has passed a range of this history's log. That counts only for a primary that has the receiver's log up to
/// `position`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MergeMark {
    pub(super) after: u64,
    pub(super) end: u64,
    /// The number of writes in the range that remain stranded.
    pub(super) skipped: u64,
    /// The history that has received the other writes.
    pub(super) receiver: u64,
    pub(super) position: u64,
    pub(super) time: Moment,
}

/// The latest marks of a history.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Marks {
    /// 0 if no primary of this release or a later one has written the history.
    pub(super) starts: u64,
    pub(super) pongs: u64,
    pub(super) dismissed: Option<Dismissal>,
    pub(super) is_separate: bool,
    pub(super) is_pruned: bool,
    last_stop: Option<(u64, u64)>,
    last_left: Option<u64>,
}

impl Mark {
    pub(super) fn key(self) -> String {
        match self {
            Self::Start(start) => format!("{MARKS}/start-{start}"),
            Self::Stop { start, position } => format!("{MARKS}/stop-{start}-{position}"),
            Self::Left(start) => format!("{MARKS}/left-{start}"),
            Self::Pruned => format!("{MARKS}/pruned"),
            Self::Ping(number) => format!("{MARKS}/ping-{number}"),
            Self::Pong(number) => format!("{MARKS}/pong-{number}"),
            Self::Dismissed(Dismissal { archived_end, known_end }) => {
                format!("{MARKS}/dismissed-{archived_end}-{known_end}")
            }
            Self::Merged(MergeMark { after, end, skipped, receiver, position, time }) => {
                format!("{MARKS}/merged-{after}-{end}-{skipped}-{receiver}-{position}-{}", time.0)
            }
            Self::Separate => format!("{MARKS}/separate"),
        }
    }

    pub(super) fn parse(key: &str) -> Option<Self> {
        let mut words = key.split_once('/')?.1.split('-');
        let kind = words.next()?;
        // Numbers are incremented, so the largest one is not valid.
        let numbers: Option<Vec<u64>> = words.map(|word| word.parse().ok().filter(|it| *it < u64::MAX)).collect();
        Some(match (kind, numbers?.as_slice()) {
            ("start", &[start]) => Self::Start(start),
            ("stop", &[start, position]) => Self::Stop { start, position },
            ("ping", &[number]) => Self::Ping(number),
            ("pong", &[number]) => Self::Pong(number),
            ("dismissed", &[archived_end, known_end]) => Self::Dismissed(Dismissal { archived_end, known_end }),
            ("merged", &[after, end, skipped, receiver, position, time]) => {
                Self::Merged(MergeMark { after, end, skipped, receiver, position, time: Moment(time) })
            }
            ("separate", []) => Self::Separate,
            ("left", &[start]) => Self::Left(start),
            ("pruned", []) => Self::Pruned,
            _ => return None,
        })
    }
}

impl Marks {
    /// The position up to which an operator has dismissed this history's stranded writes.
    pub(super) fn dismissed_writes(self) -> Option<u64> {
        self.dismissed.filter(|it| it.known_end > 0).map(|it| it.archived_end)
    }

    pub(super) fn of(all: &[Mark]) -> Self {
        let mut marks = Self::default();
        for mark in all {
            match *mark {
                Mark::Start(start) => marks.starts = marks.starts.max(start),
                Mark::Stop { start, position } => marks.last_stop = marks.last_stop.max(Some((start, position))),
                Mark::Pong(number) => marks.pongs = marks.pongs.max(number),
                Mark::Dismissed(dismissal) => {
                    let all = marks.dismissed.get_or_insert_default();
                    all.archived_end = all.archived_end.max(dismissal.archived_end);
                    all.known_end = all.known_end.max(dismissal.known_end);
                }
                Mark::Separate => marks.is_separate = true,
                Mark::Left(start) => marks.last_left = marks.last_left.max(Some(start)),
                Mark::Pruned => marks.is_pruned = true,
                Mark::Ping(_) | Mark::Merged(_) => {}
            }
        }
        marks
    }

    /// The position of the primary's last write, if its latest run has stopped cleanly.
    pub(super) fn stopped_at(self) -> Option<u64> {
        self.last_stop.filter(|(start, _)| *start == self.starts).map(|(_, position)| position)
    }

    /// Whether the primary's latest run does not write to this archive.
    pub(super) fn has_left(self) -> bool {
        self.last_left == Some(self.starts)
    }

    /// Whether the primary has started or answered a ping since the `earlier` marks.
    pub(super) fn show_life_since(self, earlier: Self) -> bool {
        self.starts > earlier.starts || self.pongs > earlier.pongs
    }

    /// Whether a mark is so old that no reader needs it.
    pub(super) fn outdate(self, mark: Mark) -> bool {
        const KEPT: u64 = 8;
        match mark {
            Mark::Start(start) | Mark::Left(start) | Mark::Stop { start, .. } => {
                start < self.starts.saturating_sub(KEPT)
            }
            Mark::Ping(number) | Mark::Pong(number) => number < self.pongs.saturating_sub(KEPT),
            Mark::Pruned | Mark::Dismissed(_) | Mark::Merged(_) | Mark::Separate => false,
        }
    }
}
