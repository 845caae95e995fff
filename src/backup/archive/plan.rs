//! Chooses the base and the segments for a moment.

use std::io::Read;

use super::base::{Manifest, interruption};
use super::chain::{Chain, Clones};
use super::error::ArchiveError;
use super::history::History;
use super::names::{Point, Segment};
use super::time::Moment;

/// What a restore reads.
pub(crate) struct Plan {
    pub(super) history: History,
    pub(super) base: Point,
    manifest: Manifest,
    pub(super) segments: Vec<Segment>,
    /// Later writes are left out.
    pub(super) until: Moment,
    /// The end of the history, if the wanted moment is later. Its server was idle since, or has not shipped its writes.
    pub(crate) early_end: Option<Moment>,
}

impl Plan {
    /// The plan for a moment, or else for the last write.
    ///
    /// # Errors
    /// When the archive does not have all writes up to then.
    pub(crate) async fn of(history: History, at: Option<Moment>) -> Result<Self, ArchiveError> {
        if let Some(at) = at.filter(|at| *at > Moment::now()) {
            return Err(ArchiveError::Refused(format!(
                "{at} is in the future: without --at, the last write is restored"
            )));
        }
        let (end, bases, until) = (history.end().await?, history.bases().await?, at.unwrap_or(Moment(u64::MAX)));
        let Some(&base) = bases.iter().rfind(|base| base.time <= until) else {
            return Err(match bases.first() {
                Some(first) => ArchiveError::Refused(format!("the archive reaches back only to {}", first.time)),
                None => ArchiveError::Empty(history.archive_url().to_owned()),
            });
        };
        let mut chain = Chain::follow(base, history.segments(base.position).await?, &mut Clones::default());
        if chain.beyond.is_some() {
            // A listing may miss a segment that arrives meanwhile, and still show the next one.
            chain = Chain::follow(base, history.segments(base.position).await?, &mut Clones::default());
        }
        chain.extend_to(&bases);
        if until > chain.tip.time
            && let Some(fault) = interruption(&history, &bases, &chain).await?.or(chain.gap_before(end))
        {
            let later = match chain.next_base(&bases) {
                Some(base) => format!(", or from {} on", base.time),
                None => ", and later times need a new base".to_owned(),
            };
            let (name, time) = (history.name(), chain.tip.time);
            return Err(ArchiveError::Refused(format!(
                "in the history {name}, {fault}: `ombak restore --at` can restore up to {time}{later}"
            )));
        }
        let (early_end, mut segments) = (at.filter(|at| *at > chain.tip.time).map(|_| chain.tip.time), chain.segments);
        segments.truncate(segments.iter().position(|segment| segment.end.time > until).map_or(usize::MAX, |at| at + 1));
        Ok(Self { manifest: Manifest::get(&history, base).await?, history, base, segments, until, early_end })
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    /// The dump of the base, for a thread that may block.
    pub(crate) fn dump(&self) -> Box<dyn Read + Send> {
        Box::new(self.manifest.open(&self.history, self.base))
    }

    pub(crate) fn dump_bytes(&self) -> u64 {
        self.manifest.size_bytes
    }

    pub(crate) fn base_time(&self) -> Moment {
        self.base.time
    }

    /// The end of its last piece.
    pub(super) fn end(&self) -> Point {
        self.segments.last().map_or(self.base, |last| Point { time: last.end.time.max(self.base.time), ..last.end })
    }

    /// The time up to which writes are restored.
    pub(crate) fn end_time(&self) -> Moment {
        self.segments.last().map_or(self.base.time, |last| last.end.time.min(self.until))
    }

    /// The number of writes after the base, or a few more.
    pub(crate) fn writes(&self) -> u64 {
        self.segments.last().map_or(0, |last| last.end.position - self.base.position)
    }
}
