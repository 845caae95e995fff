//! Checks what clients saw against the guarantees for two datacenters. The model knows only requests, responses and
//! the times of faults. It does not look inside contexts or rows.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::buckets::{Bucket, EXPIRE_AFTER, Item, Items};
use super::network::Side;
use super::server::SKEW;

/// After this long without a fault, a datacenter has all earlier writes of the other one.
pub const CAUGHT_UP_AFTER: Duration = Duration::from_secs(18);
/// The time that servers may take to notice that a partition has started or ended.
pub const NOTICED_AFTER: Duration = Duration::from_secs(8);

pub type Span = Range<Duration>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Violation {
    /// An acknowledged item is gone, although no client that saw it has removed it.
    LostWrite,
    /// The same in an object that could expire, but was renewed in time.
    EarlyExpiry,
    MissedExpiry,
    /// An item has survived a removal with a fresh context, or a later last-write-wins put.
    IgnoredRemoval,
    RefusedWriteApplied,
    /// A user exists again after a successful deletion.
    ReappliedChange,
    WrongCount,
    /// A condition or a strongly consistent read has used an outdated state.
    NotLinearizable,
    /// During a partition, a conditional write did not report promptly that nothing was written.
    UnclearRefusal,
    FailedRequest,
    FailedStart,
    FailedBackup,
    /// A datacenter lacks a write of the other one, long after the last fault.
    Behind,
    Diverged,
    WrongListing,
    WrongIndex,
    WrongBackup,
    WrongMirror,
}

/// The first example of each violation.
pub type Violations = BTreeMap<Violation, String>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Outcome {
    Acknowledged,
    Refused,
    Unknown,
}

#[derive(Clone, Debug)]
pub enum Removal {
    Nothing,
    /// The items of a read, with the context of that read.
    Shown(Read),
    /// The same for the delete of a map, which has no effect if the map has changed.
    ShownIfUnchanged(Read),
    /// A removal without a context.
    Everything,
}

#[derive(Debug)]
pub struct Write {
    pub side: Side,
    pub span: Span,
    pub outcome: Outcome,
    pub adds: Option<Item>,
    pub removes: Removal,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Source {
    Get,
    /// A strongly consistent get, or the state that a successful conditional write required.
    Linearizable,
    /// A listing that lacks the key.
    Listing,
    Index,
    Backup,
}

#[derive(Clone, Debug)]
pub struct Read {
    pub side: Side,
    pub span: Span,
    pub source: Source,
    pub items: Items,
    pub count: Option<u64>,
}

#[derive(Debug, Default)]
pub struct Faults {
    pub partitions: Vec<Span>,
    /// Restarts of servers, and periods in which their writes time out.
    pub disturbances: Vec<Span>,
    /// The period in which West has replicas but no running server.
    pub standby: Option<Span>,
}

pub fn overlaps(spans: &[Span], span: &Span) -> bool {
    spans.iter().any(|other| other.start <= span.end && span.start <= other.end)
}

impl Faults {
    pub fn is_partitioned_throughout(&self, span: &Span) -> bool {
        self.partitions.iter().any(|partition| partition.start <= span.start && span.end <= partition.end)
    }

    pub fn is_connected(&self, span: &Span) -> bool {
        !overlaps(&self.partitions, &(span.start.saturating_sub(NOTICED_AFTER)..span.end))
    }

    pub fn allows_catch_up(&self, span: &Span) -> bool {
        let faults = || self.partitions.iter().chain(&self.disturbances).chain(&self.standby);
        faults().map(|fault| fault.end).chain([span.start]).filter(|start| span.contains(start)).any(|start| {
            let end = start + CAUGHT_UP_AFTER;
            end <= span.end && faults().all(|fault| fault.end <= start || end <= fault.start)
        })
    }
}

#[derive(Debug, Default)]
pub struct ObjectLog {
    pub writes: Vec<Write>,
    pub reads: Vec<Read>,
}

pub struct Checker<'a> {
    pub bucket: Bucket,
    pub log: &'a ObjectLog,
    pub faults: &'a Faults,
}

impl Checker<'_> {
    pub fn check(&self, mut report: impl FnMut(Violation, String)) {
        for read in &self.log.reads {
            for write in &self.log.writes {
                if let Some(violation) = self.check_item(write, read) {
                    report(violation, format!("{write:?}, and then {read:?}"));
                }
            }
            if let Some(violation) = self.check_totals(read) {
                report(violation, format!("{read:?}"));
            }
        }
        let mut replaced = BTreeMap::new();
        for write in self.acknowledged().filter(|_| self.bucket.is_conditional()) {
            if let Removal::Shown(read) = &write.removes
                && !read.items.is_empty()
                && let Some(other) = replaced.insert(&read.items, write)
            {
                report(Violation::NotLinearizable, format!("{other:?} and {write:?} replaced the same state"));
            }
        }
    }

    fn acknowledged(&self) -> impl Iterator<Item = &Write> {
        self.log.writes.iter().filter(|write| write.outcome == Outcome::Acknowledged)
    }

    /// The writes that a read may reflect.
    fn possible(&self, read: &Read) -> impl Iterator<Item = &Write> {
        self.log.writes.iter().filter(|write| write.outcome != Outcome::Refused && write.span.start <= read.span.end)
    }

    fn must_reflect(&self, read: &Read, write: &Write) -> bool {
        write.outcome == Outcome::Acknowledged
            && write.span.end < read.span.start
            && (write.side == read.side
                || read.source == Source::Linearizable
                || self.faults.allows_catch_up(&(write.span.end..read.span.start)))
    }

    fn check_item(&self, added: &Write, read: &Read) -> Option<Violation> {
        let item = added.adds?;
        if read.items.contains(&item) {
            let violation = match read.source {
                Source::Get | Source::Linearizable if added.outcome == Outcome::Refused => {
                    return Some(Violation::RefusedWriteApplied);
                }
                Source::Get => Violation::IgnoredRemoval,
                Source::Linearizable => Violation::NotLinearizable,
                // These may contain replaced values for a while. The end of a history compares them exactly.
                Source::Listing | Source::Index | Source::Backup => return None,
            };
            let removes = |write| self.must_remove(write, added, item) && self.must_reflect(read, write);
            return self.log.writes.iter().any(removes).then_some(violation);
        }
        // A put leaves its own value, so only a delete or a remove can explain an empty object.
        let may_empty = |write: &Write| write.adds.is_none() && added.span.start <= write.span.end + SKEW;
        let has_vanished = read.source == Source::Get && read.items.is_empty() && !self.possible(read).any(may_empty);
        let is_missing = self.must_reflect(read, added)
            && (has_vanished || !self.possible(read).any(|write| self.may_remove(write, added, item)))
            && !self.may_have_expired(added, read);
        is_missing.then_some(match read.source {
            Source::Linearizable => Violation::NotLinearizable,
            _ if added.side != read.side => Violation::Behind,
            Source::Get if self.bucket.expires() => Violation::EarlyExpiry,
            Source::Get => Violation::LostWrite,
            Source::Listing => Violation::WrongListing,
            Source::Index => Violation::WrongIndex,
            Source::Backup => Violation::WrongBackup,
        })
    }

    fn may_remove(&self, write: &Write, added: &Write, item: Item) -> bool {
        let between = added.span.start..write.span.end;
        match &write.removes {
            _ if write.adds == Some(item) => false,
            _ if self.bucket == Bucket::LastWriteWins => between.start <= between.end + SKEW,
            Removal::Nothing => false,
            Removal::Shown(read) | Removal::ShownIfUnchanged(read) => read.items.contains(&item),
            Removal::Everything => {
                between.start <= between.end
                    && (write.side == added.side || !self.faults.is_partitioned_throughout(&between))
            }
        }
    }

    fn must_remove(&self, write: &Write, added: &Write, item: Item) -> bool {
        match &write.removes {
            _ if added.outcome != Outcome::Acknowledged => false,
            _ if self.bucket == Bucket::LastWriteWins && write.adds.is_some() => {
                added.span.end + SKEW < write.span.start
            }
            Removal::Shown(read) if read.items.contains(&item) => {
                // A context may omit a write that was still in flight in the reader's own datacenter.
                added.span.end < read.span.start || added.side != read.side || self.bucket.is_conditional()
            }
            Removal::ShownIfUnchanged(read) if read.items.contains(&item) => self.is_unchanged(read, write),
            Removal::Everything => write.side == added.side && added.span.end < write.span.start,
            _ => false,
        }
    }

    /// Whether a read has certainly seen every write that a later delete can find.
    fn is_unchanged(&self, read: &Read, delete: &Write) -> bool {
        self.log.writes.iter().filter(|other| !std::ptr::eq(*other, delete)).all(|other| {
            let is_shown = other.outcome == Outcome::Acknowledged
                && other.span.end < read.span.start
                && other.adds.is_some_and(|item| read.items.contains(&item));
            is_shown
                || self.must_reflect(read, other)
                || other.outcome == Outcome::Refused
                || delete.span.end < other.span.start
        })
    }

    fn may_have_expired(&self, added: &Write, read: &Read) -> bool {
        if !self.bucket.expires() {
            return false;
        }
        let expiry = |write: &Write| write.span.start + EXPIRE_AFTER - SKEW;
        let renewals = || self.acknowledged().filter(|write| write.adds.is_some());
        // The writes are in the order of their completion.
        let renew = |end: Duration, write: &Write| if write.span.end < end { end.max(expiry(write)) } else { end };
        // An object may appear to be absent in a datacenter that has not received its renewals.
        let is_hidden = read.items.is_empty()
            && !renewals().any(|write| read.span.end < expiry(write) && self.must_reflect(read, write));
        is_hidden || renewals().fold(expiry(added), renew) <= read.span.end
    }

    fn check_totals(&self, read: &Read) -> Option<Violation> {
        if self.bucket.expires() && read.source == Source::Get && !read.items.is_empty() {
            let is_recent = |write: &Write| read.span.start <= write.span.end + EXPIRE_AFTER + SKEW;
            return (!self.possible(read).any(is_recent)).then_some(Violation::MissedExpiry);
        }
        let count = read.count.filter(|_| self.bucket == Bucket::Counters)? as usize;
        let least = self.acknowledged().filter(|write| self.must_reflect(read, write)).count();
        (!(least..=self.possible(read).count()).contains(&count)).then_some(Violation::WrongCount)
    }
}
