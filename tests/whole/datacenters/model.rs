//! The history of all writes, and the rules for what a read may return.
//!
//! Each added set member or stored value is a unique number, its *mark*. A mark may disappear only if a client that was
//! shown the mark removed it, if its object expired, or if a later write won in a last-write-wins bucket.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use self::Operation::*;
use super::violations::Violations;
use super::wan::Side;

pub const EXPIRE_AFTER: Duration = Duration::from_secs(20);
const CLOCK_MARGIN: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Operation {
    /// Adds a mark without a context.
    Add,
    /// Stores a mark with `If-None-Match: *`.
    Create,
    /// Increments a counter. The request is sent twice with one idempotency key.
    Increment,
    /// Stores a mark with the context of a read.
    Replace,
    /// Replaces the mark in a map with an update that requires the mark that was read.
    Swap,
    /// Removes the set of marks from a map, with the context of a read.
    Remove,
    /// Deletes the object with the context of a read.
    Delete,
}

/// A bucket type with one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    Maps,
    DeletedMaps,
    ExpiringMaps,
    Siblings,
    LastWriteWins,
    CreatedOnce,
    Consistent,
    ConditionalMaps,
}

impl Family {
    pub const UNCONDITIONAL: [Self; 5] =
        [Self::Maps, Self::DeletedMaps, Self::ExpiringMaps, Self::Siblings, Self::LastWriteWins];
    pub const CONDITIONAL: [Self; 3] = [Self::CreatedOnce, Self::Consistent, Self::ConditionalMaps];

    pub fn operations(self) -> &'static [Operation] {
        match self {
            Self::Maps => &[Add, Add, Add, Increment, Remove],
            Self::DeletedMaps => &[Add, Add, Delete],
            Self::ExpiringMaps => &[Add, Increment],
            Self::Siblings | Self::LastWriteWins => &[Add, Add, Add, Replace, Delete],
            Self::CreatedOnce => &[Create],
            Self::Consistent => &[Replace],
            Self::ConditionalMaps => &[Replace, Swap],
        }
    }

    pub fn is_map(self) -> bool {
        matches!(self, Self::Maps | Self::DeletedMaps | Self::ExpiringMaps | Self::ConditionalMaps)
    }

    pub fn is_conditional(self) -> bool {
        Self::CONDITIONAL.contains(&self)
    }

    pub fn path(self) -> String {
        format!("/v1/types/{self:?}/buckets/b")
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Content {
    pub marks: BTreeSet<usize>,
    pub count: usize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Status {
    Unknown,
    Acknowledged,
    Rejected,
}

struct Write {
    side: Side,
    operation: Operation,
    /// The marks that were returned together with its context.
    shown: BTreeSet<usize>,
    sent: Instant,
    ended: Option<Instant>,
    status: Status,
    /// The value of [`Model::replicated_until`] when the context was requested.
    replicated_until: Instant,
}

#[derive(Clone, Copy)]
pub struct Read {
    side: Side,
    sent: Instant,
    replicated_until: Instant,
}

impl Read {
    /// A read that must return the writes of both sides.
    pub fn consistent(self) -> Self {
        Self { replicated_until: self.sent, ..self }
    }

    fn must_reflect(&self, write: &Write) -> bool {
        write.is_acknowledged_before(if write.side == self.side { self.sent } else { self.replicated_until })
    }
}

impl Write {
    fn is_acknowledged_before(&self, time: Instant) -> bool {
        self.status == Status::Acknowledged && self.ended.is_some_and(|ended| ended < time)
    }

    fn has_mark(&self) -> bool {
        matches!(self.operation, Add | Create | Replace | Swap)
    }

    /// A map that has changed since the read is not deleted.
    fn must_remove(&self, shown: &Write, family: Family) -> bool {
        let read = Read { side: self.side, sent: self.sent, replicated_until: self.replicated_until };
        family != Family::DeletedMaps && (read.must_reflect(shown) || shown.side != self.side)
    }
}

pub struct Model {
    /// A write's mark is its position in its key's history.
    histories: BTreeMap<(Family, u64), Vec<Write>>,
    /// Both sides must have every write that was acknowledged before this time.
    pub replicated_until: Instant,
}

impl Model {
    pub fn new() -> Self {
        Self { histories: BTreeMap::new(), replicated_until: Instant::now() }
    }

    pub fn keys(&self, family: Family) -> Vec<u64> {
        self.histories.keys().filter(|(of, _)| *of == family).map(|(_, key)| *key).collect()
    }

    pub fn count(&self, status: Status) -> usize {
        self.histories.values().flatten().filter(|write| write.status == status).count()
    }

    pub fn begin_read(&self, side: Side) -> Read {
        Read { side, sent: Instant::now(), replicated_until: self.replicated_until }
    }

    /// Returns the write's mark.
    pub fn begin_write(&mut self, object: (Family, u64), operation: Operation, read: Read, shown: Content) -> usize {
        let (Read { side, replicated_until, .. }, sent, status) = (read, Instant::now(), Status::Unknown);
        let history = self.histories.entry(object).or_default();
        history.push(Write { side, operation, shown: shown.marks, sent, ended: None, status, replicated_until });
        history.len() - 1
    }

    pub fn end_write(&mut self, object: (Family, u64), mark: usize, status: Status, violations: &Violations) {
        let history = self.histories.get_mut(&object).unwrap();
        let is_rival = |other: &Write| other.status == Status::Acknowledged && other.shown == history[mark].shown;
        if object.0.is_conditional() && status == Status::Acknowledged && history.iter().any(is_rival) {
            violations.add(format!("{:?}: two writes met the same condition", object.0), format!("key {}", object.1));
        }
        (history[mark].status, history[mark].ended) = (status, Some(Instant::now()));
    }

    /// Accepts the loss of the writes that a destroyed datacenter may not have replicated.
    pub fn lose(&mut self, side: Side) {
        for write in self.histories.values_mut().flatten().filter(|write| write.side == side) {
            if write.status == Status::Acknowledged && !write.is_acknowledged_before(self.replicated_until) {
                write.status = Status::Unknown;
            }
        }
    }

    pub fn check(&self, (family, key): (Family, u64), read: Read, found: &Content, violations: &Violations) {
        let history = self.histories.get(&(family, key)).map_or(&[][..], Vec::as_slice);
        let report = |what: &str, mark: Option<usize>| {
            let origin = mark.and_then(|mark| Some((mark, history.get(mark)?))).map(|(mark, write)| {
                format!("mark {mark} was written in the {} {:.1?} ago; ", write.side, write.sent.elapsed())
            });
            let details = format!("key {key}: {}the {} has {found:?}", origin.unwrap_or_default(), read.side);
            violations.add(format!("{family:?}: {what}"), details);
        };
        let possible = || history.iter().enumerate().filter(|(_, write)| write.status != Status::Rejected);
        let mut required = Vec::from_iter(possible().filter(|(_, write)| read.must_reflect(write)));
        if family == Family::ExpiringMaps {
            retain_unexpired(&mut required);
        }
        let removable = BTreeSet::from_iter(possible().flat_map(|(_, write)| &write.shown));
        for &(mark, write) in &required {
            let may_win = |(other, rival): (_, &Write)| other != mark && rival.ended.is_none_or(|at| at > write.sent);
            let may_be_gone =
                removable.contains(&mark) || family == Family::LastWriteWins && possible().rev().any(may_win);
            if write.has_mark() && !found.marks.contains(&mark) && !may_be_gone {
                report("an acknowledged write is missing", Some(mark));
            }
            for &kept in write.shown.intersection(&found.marks) {
                if history.get(kept).is_some_and(|shown| write.must_remove(shown, family)) {
                    report("a removed value is present", Some(kept));
                }
            }
        }
        for &mark in &found.marks {
            if history.get(mark).is_none_or(|write| !write.has_mark() || write.status == Status::Rejected) {
                report("a rejected or unknown write is present", Some(mark));
            }
        }
        let least = required.iter().filter(|(_, write)| write.operation == Increment).count();
        let most = possible().filter(|(_, write)| write.operation == Increment).count();
        if !(least..=most).contains(&found.count) {
            report(if found.count < least { "a counter is too low" } else { "a counter is too high" }, None);
        }
        if matches!(family, Family::LastWriteWins | Family::Consistent) && found.marks.len() > 1 {
            report("an object has siblings", None);
        }
    }
}

/// Keeps the writes after the last interval in which the object could have expired.
fn retain_unexpired(writes: &mut Vec<(usize, &Write)>) {
    let mut renewed = Instant::now();
    let last_expired = writes.iter().rposition(|(_, write)| {
        let next = std::mem::replace(&mut renewed, write.ended.unwrap());
        write.sent + EXPIRE_AFTER < next + CLOCK_MARGIN
    });
    writes.drain(..last_expired.map_or(0, |position| position + 1));
}
