//! The names of the pieces of a history. They say all that is needed to put the pieces in order.

use serde::{Deserialize, Serialize};

use super::time::Moment;

pub(super) const BASES: &str = "bases";
pub(super) const PARTS: &str = "parts";
pub(super) const LOG: &str = "log";
/// The parent of a segment that follows a gap.
pub(super) const NO_RUN: u64 = 0;

/// The state after a write: that of a base, or that at the end of a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Point {
    pub(super) position: u64,
    pub(crate) time: Moment,
    /// The process that has made the write. A later start has a greater number.
    pub(super) run: u64,
}

/// Consecutive writes of one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Segment {
    pub(super) first: u64,
    pub(super) end: Point,
    /// The run of the write before the first.
    pub(super) parent: u64,
    /// The number of its pieces after the first.
    pub(super) more: u64,
    /// The number of one of those, if a listing lacks it.
    pub(super) missing: Option<u64>,
    /// The size of its first piece, or 0 if that is not known.
    pub(super) size_bytes: u64,
}

impl Point {
    pub(super) fn name(self) -> String {
        format!("{:016x}-{:016x}-{:016x}", self.position, self.time.0, self.run)
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let [position, time, run] = numbers(name)?;
        Some(Self { position, time: Moment(time), run }).filter(|point| point.name() == name)
    }

    pub(super) fn manifest_key(self) -> String {
        format!("{BASES}/{}", self.name())
    }

    pub(super) fn parts_folder(self) -> String {
        format!("{PARTS}/{}", self.name())
    }

    pub(super) fn part_key(self, number: usize) -> String {
        format!("{}/{number:08}", self.parts_folder())
    }
}

impl Segment {
    /// The key of one of its pieces, which count from 0.
    pub(super) fn key(self, piece: u64) -> String {
        let Self { first, end, parent, more, .. } = self;
        let key = format!("{}{}-{first:016x}-{parent:016x}", log_folder(end.position), end.name());
        if more == 0 { key } else { format!("{key}.{more:016x}-{piece:016x}") }
    }

    /// The segment of a piece, and the number of that.
    pub(super) fn parse(key: &str) -> Option<(Self, u64)> {
        let name = key.rsplit('/').next()?;
        let (name, of_piece) = name.split_once('.').unwrap_or((name, "0-0"));
        let ([position, time, run, first, parent], [more, piece]) = (numbers(name)?, numbers(of_piece)?);
        let segment = Self {
            first,
            end: Point { position, time: Moment(time), run },
            parent,
            more,
            missing: None,
            size_bytes: 0,
        };
        (segment.key(piece) == key && (1..=position).contains(&first) && piece <= more).then_some((segment, piece))
    }

    /// A key between those of the segments that end up to a position, and those that end after it.
    pub(super) fn key_after(position: u64) -> String {
        format!("{}{position:016x}z", log_folder(position))
    }
}

/// No folder has more than some thousand names, since a standby reads the last one each second.
fn log_folder(position: u64) -> String {
    format!("{LOG}/{:010x}/{:03x}/", position >> 24, (position >> 12) & 0xfff)
}

pub(super) fn numbers<const N: usize>(name: &str) -> Option<[u64; N]> {
    name.split('-').map(|number| u64::from_str_radix(number, 16).ok()).collect::<Option<Vec<_>>>()?.try_into().ok()
}
