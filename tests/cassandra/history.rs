//! What clients asked and were told, and the check that every read agrees with the writes.
//!
//! Each write leaves marks that no other write leaves: a member, a sibling, or a digit of a counter. So a read tells which
//! writes are there, and how often.

use std::collections::{BTreeMap, HashMap};

/// A counter is read as so many digits of two bits each.
pub const DIGITS: u64 = 31;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    Set,
    Counter,
    SetInMap,
    CountersInMap,
    Siblings,
    Index,
}

/// Something that has marks, and is read whole: its kind, and its number among those.
pub type Place = (Kind, u64);
pub type Mark = (Place, u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Act {
    Write(Vec<Mark>),
    /// Its context is from a read that began after the write of the mark was acknowledged.
    Remove(Mark),
    /// The marks that were found. One that was found twice is listed twice.
    Read(Vec<(Place, Vec<u64>)>),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Done,
    /// An error which says that nothing was changed.
    Refused(String),
    /// A write may take effect at any time, or never.
    Unknown(String),
}

#[derive(Clone, Debug)]
pub struct Call {
    pub act: Act,
    pub outcome: Outcome,
    #[allow(dead_code, reason = "only some test binaries tell the servers apart")]
    pub server: usize,
    /// These two are moments of a counter that all clients share.
    pub began: u64,
    pub ended: u64,
}

impl Call {
    pub fn is_read(&self) -> bool {
        matches!(self.act, Act::Read(_))
    }

    fn is_done_before(&self, read: &Call) -> bool {
        self.outcome == Outcome::Done && self.ended < read.began
    }

    fn may_show_in(&self, read: &Call) -> bool {
        !matches!(self.outcome, Outcome::Refused(_)) && self.began < read.ended
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Lost,
    Doubled,
    RefusedButThere,
    RemovedButThere,
    NeverWritten,
}

/// The first read that disagrees with the writes: its fault, and the calls that show it.
pub fn check(calls: &[Call]) -> Result<(), (Fault, String)> {
    let mut writes: HashMap<Place, BTreeMap<u64, &Call>> = HashMap::new();
    let mut removals: HashMap<Mark, &Call> = HashMap::new();
    for call in calls {
        match &call.act {
            Act::Write(marks) => {
                for &(place, item) in marks {
                    assert!(writes.entry(place).or_default().insert(item, call).is_none(), "{call:?} is not unique");
                }
            }
            Act::Remove(mark) => assert!(removals.insert(*mark, call).is_none(), "{call:?} is not unique"),
            Act::Read(_) => {}
        }
    }
    for read in calls {
        let Act::Read(places) = &read.act else { continue };
        for (place, found) in places {
            let writes = writes.entry(*place).or_default();
            let mut counts: BTreeMap<u64, usize> = writes.keys().map(|item| (*item, 0)).collect();
            found.iter().for_each(|item| *counts.entry(*item).or_default() += 1);
            for (item, count) in counts {
                let (write, removal) = (writes.get(&item).copied(), removals.get(&(*place, item)).copied());
                if let Some(fault) = fault(place.0, count, read, write, removal) {
                    return Err((fault, format!("{item} of {place:?}\n{write:?}\n{removal:?}\n{read:?}")));
                }
            }
        }
    }
    Ok(())
}

/// What is wrong with a read that has found a mark so many times.
fn fault(kind: Kind, count: usize, read: &Call, write: Option<&Call>, removal: Option<&Call>) -> Option<Fault> {
    let Some(write) = write.filter(|write| write.began < read.ended) else {
        return (count > 0).then_some(Fault::NeverWritten);
    };
    match count {
        0 if write.is_done_before(read) && !removal.is_some_and(|removal| removal.may_show_in(read)) => {
            Some(Fault::Lost)
        }
        0 => None,
        // An index may name a key too many after a failed put: see `cassandra.md#guarantees`.
        1 if !write.may_show_in(read) && kind != Kind::Index => Some(Fault::RefusedButThere),
        1 => removal.is_some_and(|removal| removal.is_done_before(read)).then_some(Fault::RemovedButThere),
        _ => Some(Fault::Doubled),
    }
}

/// How many reads and writes had each outcome.
pub fn summary(calls: &[Call]) -> String {
    let mut counts: BTreeMap<_, usize> = BTreeMap::new();
    calls.iter().for_each(|call| *counts.entry((&call.outcome, call.is_read())).or_default() += 1);
    let parts = counts.iter().map(|((outcome, is_read), count)| {
        format!("{count} {} {outcome:?}", if *is_read { "reads" } else { "writes" })
    });
    parts.collect::<Vec<_>>().join(", ")
}
