//! Lists the archived writes to a bucket.

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;

use super::error::ArchiveError;
use super::names::Segment;
use super::plan::{Leg, logged};
use super::storage::Storage;
use super::time::Moment;
use crate::domain::cell::Payload;
use crate::domain::delta::Delta;
use crate::domain::key::{BucketName, ObjectName};

/// Selects writes. Both times are inclusive.
pub(crate) struct LogQuery {
    pub(crate) history: Option<u64>,
    pub(crate) bucket: BucketName,
    pub(crate) key: Option<Bytes>,
    pub(crate) since: Option<Moment>,
    pub(crate) until: Option<Moment>,
}

pub(crate) struct LoggedWrite {
    /// The commit time, which is the time that a point-in-time restore compares.
    pub(crate) time: Moment,
    pub(crate) kind: &'static str,
    pub(crate) key: Bytes,
    pub(crate) history: String,
}

/// The time span of the archived log, and its gaps within the queried period.
pub(crate) struct LogCoverage {
    pub(crate) from: Moment,
    pub(crate) to: Moment,
    pub(crate) gaps: Vec<String>,
}

impl Moment {
    pub(crate) fn since_epoch(self) -> Duration {
        Duration::from_micros(self.0)
    }
}

impl LoggedWrite {
    /// The latest time at which a restore excludes this write.
    pub(crate) fn restore_at(&self) -> Moment {
        Moment(self.time.0.saturating_sub(1))
    }
}

impl LogQuery {
    /// Passes each matching write to `visit`, oldest first, until `visit` breaks.
    ///
    /// # Errors
    /// When the archive is empty, unreachable or damaged.
    pub(crate) async fn run<B>(
        &self,
        storage: &Storage,
        mut visit: impl FnMut(LoggedWrite) -> ControlFlow<B>,
    ) -> Result<ControlFlow<B, LogCoverage>, ArchiveError> {
        let mut legs = logged(storage, self.history).await?;
        for (leg, _) in legs.iter_mut().filter(|(leg, _)| leg.from.time == Moment::default()) {
            leg.from.time = complete_since(leg).await?;
        }
        let coverage = self.coverage(&legs).ok_or_else(|| ArchiveError::Empty(storage.url().to_owned()))?;
        for (leg, _) in &legs {
            let mut writes = Leg { segments: self.segments_of(leg), ..leg.clone() }.writes();
            while let Some((_, time, entry)) = writes.next().await? {
                for (name, delta) in entry.into_deltas().1.into_iter().filter(|(name, _)| self.matches(name, time)) {
                    let write = LoggedWrite { time, kind: kind(&delta), key: name.key, history: leg.history.name() };
                    if let ControlFlow::Break(reason) = visit(write) {
                        return Ok(ControlFlow::Break(reason));
                    }
                }
            }
        }
        Ok(ControlFlow::Continue(coverage))
    }

    fn matches(&self, name: &ObjectName, time: Moment) -> bool {
        name.bucket == self.bucket && self.key.as_ref().is_none_or(|key| *key == name.key) && self.overlaps(time, time)
    }

    fn overlaps(&self, from: Moment, to: Moment) -> bool {
        self.since.is_none_or(|since| since <= to) && self.until.is_none_or(|until| from <= until)
    }

    /// The segments that can contain writes of the queried period.
    fn segments_of(&self, leg: &Leg) -> Vec<Segment> {
        let starts = [Moment::default()].into_iter().chain(leg.segments.iter().map(|segment| segment.end.time));
        let needed = leg.segments.iter().zip(starts).filter(|(segment, start)| self.overlaps(*start, segment.end.time));
        needed.map(|(segment, _)| *segment).collect()
    }

    fn coverage(&self, legs: &[(Leg, Option<String>)]) -> Option<LogCoverage> {
        let (from, to) = (legs.first()?.0.from.time, end_time(&legs.last()?.0));
        let mut gaps = Vec::new();
        if self.since.or(self.until).is_some_and(|earliest| earliest < from) {
            gaps.push(format!("the archive has no log before {from}"));
        }
        for (index, (leg, gap)) in legs.iter().enumerate() {
            let resumes = legs.get(index + 1).map_or(Moment::MAX, |(next, _)| next.from.time);
            gaps.extend(gap.clone().filter(|_| self.overlaps(end_time(leg), resumes)));
        }
        Some(LogCoverage { from, to, gaps })
    }
}

/// A time after which a leg lacks no write. The exact start is unknown after a gap, or once older segments are deleted.
async fn complete_since(leg: &Leg) -> Result<Moment, ArchiveError> {
    let bases = leg.history.bases().await?.into_iter().filter(|base| base.position >= leg.from.position);
    let points = bases.chain(leg.segments.first().map(|first| first.end));
    Ok(points.map(|point| point.time).min().unwrap_or_else(Moment::now))
}

fn end_time(leg: &Leg) -> Moment {
    leg.segments.last().map_or(leg.from.time, |last| last.end.time.min(leg.until.time))
}

fn kind(delta: &Delta) -> &'static str {
    let kinds = delta.puts.iter().map(|cell| match &cell.payload {
        Payload::Content(content) if content.deleted => "delete",
        Payload::Content(_) => "put",
        _ => "update",
    });
    // An import from Riak can write a tombstone together with live siblings, which is not a delete.
    kinds.min_by_key(|kind| *kind == "delete").unwrap_or("purge")
}
