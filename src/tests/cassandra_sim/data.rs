//! A partition in a replica: rows, and deletions with their timestamps. The rules are those of Cassandra. Of two writes to
//! a column, the later one stays, or the greater value if the timestamps are equal. A deletion removes what was written at
//! its timestamp or before, even if that arrives later.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::domain::dot::Time;
use crate::store::cassandra::database::{Change, Column, Part, Query, Row, Slice};
use bytes::Bytes;

/// The greatest number of tombstones that Cassandra reads for a page.
const DELETIONS_MAX: usize = 100_000;

/// A position between rows: before a key, or after all keys with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Part(Part),
    End,
}

pub type Place = Vec<Step>;

pub fn place(key: &[Part]) -> Place {
    key.iter().cloned().map(Step::Part).collect()
}

fn behind(mut place: Place) -> Place {
    place.push(Step::End);
    place
}

/// The beginning of a slice, and the first position after it.
pub fn ends(slice: &Slice) -> (Place, Place) {
    let at = |part: &Part| [place(&slice.prefix), vec![Step::Part(part.clone())]].concat();
    let from = match &slice.from {
        Bound::Unbounded => place(&slice.prefix),
        Bound::Included(part) => at(part),
        Bound::Excluded(part) => behind(at(part)),
    };
    let to = match &slice.to {
        Bound::Unbounded => behind(place(&slice.prefix)),
        Bound::Included(part) => behind(at(part)),
        Bound::Excluded(part) => at(part),
    };
    (from, to)
}

/// Where the rows of a query begin and end.
pub fn ends_of(query: &Query) -> (Place, Place) {
    if query.among.is_empty() { ends(&query.rows) } else { ends(&Slice::of(query.rows.prefix.clone())) }
}

/// The holder of each claim, and its expiry time.
#[derive(Default)]
pub struct Claims(BTreeMap<Bytes, (u128, tokio::time::Instant)>);

impl Claims {
    pub fn claim(&mut self, claimed: &Bytes, holder: u128, lifetime: std::time::Duration, renews: bool) -> bool {
        let now = tokio::time::Instant::now();
        self.0.retain(|_, (_, expiry)| now < *expiry);
        let held = self.0.get(claimed).map(|(holder, _)| *holder);
        if held == renews.then_some(holder) {
            self.0.insert(claimed.clone(), (holder, now + lifetime));
        }
        self.0.get(claimed).is_some_and(|claim| claim.0 == holder)
    }

    pub fn has(&self, claimed: &Bytes) -> bool {
        self.0.get(claimed).is_some_and(|(_, expiry)| tokio::time::Instant::now() < *expiry)
    }

    pub fn give_up(&mut self, claimed: &Bytes, holder: u128) {
        self.0.retain(|id, claim| (id, claim.0) != (claimed, holder));
    }
}

/// The bytes of the values in some rows.
pub fn bytes_of(rows: &[Row]) -> usize {
    rows.iter().flat_map(|row| row.columns.iter().flatten()).map(|column| column.value.len()).sum()
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Data {
    rows: BTreeMap<Place, [Option<Column>; 2]>,
    cleared: BTreeMap<(Place, usize), Time>,
    /// Deletions of single rows have their own map, because there may be many.
    deleted: BTreeMap<Place, Time>,
    ranges: BTreeMap<(Place, Place), Time>,
}

fn raise<K: Ord>(times: &mut BTreeMap<K, Time>, key: K, time: Time) {
    let known = times.entry(key).or_insert(time);
    *known = time.max(*known);
}

impl Data {
    pub fn apply(&mut self, change: &Change, key_parts: usize) {
        match change {
            Change::Put { row, columns, time } => {
                let columns = columns.clone().map(|value| value.map(|value| Column { value, time: *time }));
                self.put(place(row), columns);
            }
            Change::Clear { row, column, time } => raise(&mut self.cleared, (place(row), *column), *time),
            Change::Delete { rows, time } if rows.prefix.len() == key_parts => {
                raise(&mut self.deleted, place(&rows.prefix), *time)
            }
            Change::Delete { rows, time } => {
                let (from, to) = ends(rows);
                if from < to {
                    raise(&mut self.ranges, (from, to), *time);
                }
            }
        }
    }

    fn put(&mut self, place: Place, columns: [Option<Column>; 2]) {
        let stored = self.rows.entry(place).or_default();
        for (stored, column) in stored.iter_mut().zip(columns) {
            let order = |column: &Column| (column.time, column.value.clone());
            if column.as_ref().map(order) > stored.as_ref().map(order) {
                *stored = column;
            }
        }
    }

    pub fn merge(&mut self, other: &Self) {
        other.rows.iter().for_each(|(place, columns)| self.put(place.clone(), columns.clone()));
        other.cleared.iter().for_each(|(at, time)| raise(&mut self.cleared, at.clone(), *time));
        other.deleted.iter().for_each(|(at, time)| raise(&mut self.deleted, at.clone(), *time));
        other.ranges.iter().for_each(|(at, time)| raise(&mut self.ranges, at.clone(), *time));
    }

    /// The columns of a row that are not deleted, if any.
    fn live(&self, place: &Place, columns: &[Option<Column>; 2]) -> Option<[Option<Column>; 2]> {
        let around = self.ranges.iter().filter(|((from, to), _)| from <= place && place < to).map(|(_, time)| *time);
        let ended = around.chain(self.deleted.get(place).copied()).max();
        let mut live = columns.clone();
        for (number, column) in live.iter_mut().enumerate() {
            let ended = ended.max(self.cleared.get(&(place.clone(), number)).copied());
            column.take_if(|column| Some(column.time) <= ended);
        }
        live.iter().any(Option::is_some).then_some(live)
    }

    /// The answer of a replica for a slice: live rows up to a limit, the deletions there, and the end. There is none if the
    /// slice has too many tombstones.
    pub fn view(&self, from: &Place, to: &Place, rows_max: usize) -> Option<(Self, Place)> {
        let mut end = to.clone();
        if from >= to {
            return Some((Self::default(), end));
        }
        let mut rows = BTreeMap::new();
        for (place, columns) in self.rows.range(from.clone()..to.clone()) {
            if rows.len() == rows_max {
                end = place.clone();
                break;
            }
            if let Some(live) = self.live(place, columns) {
                rows.insert(place.clone(), live);
            }
        }
        let deletions = self.deletions(from, &end);
        let count = deletions.deleted.len() + deletions.cleared.len() + deletions.ranges.len() * 2;
        (count <= DELETIONS_MAX).then_some((Self { rows, ..deletions }, end))
    }

    /// The answer of a replica for single rows, or for rows with a prefix.
    pub fn view_among(&self, query: &Query) -> Option<Self> {
        let mut all = Self::default();
        for part in &query.among {
            let prefix = [&query.rows.prefix[..], std::slice::from_ref(part)].concat();
            let (from, to) = ends(&Slice { prefix, ..query.rows.clone() });
            all.merge(&self.view(&from, &to, usize::MAX)?.0);
        }
        Some(all)
    }

    fn deletions(&self, from: &Place, to: &Place) -> Self {
        let is_within = |place: &Place| from <= place && place < to;
        let piece = |(a, b): &(Place, Place)| (a.max(from).clone(), b.min(to).clone());
        let ranges = self.ranges.iter().map(|(range, time)| (piece(range), *time));
        Self {
            rows: BTreeMap::new(),
            cleared: self.cleared.iter().filter(|((at, _), _)| is_within(at)).map(|(at, t)| (at.clone(), *t)).collect(),
            deleted: self.deleted.range(from.clone()..to.clone()).map(|(at, time)| (at.clone(), *time)).collect(),
            ranges: ranges.filter(|((from, to), _)| from < to).fold(BTreeMap::new(), |mut ranges, (range, time)| {
                raise(&mut ranges, range, time);
                ranges
            }),
        }
    }

    /// The part of a view before a position.
    pub fn until(mut self, from: &Place, to: &Place) -> Self {
        self.rows.retain(|place, _| place < to);
        Self { rows: std::mem::take(&mut self.rows), ..self.deletions(from, to) }
    }

    /// What another view lacks. This one is the merge of several.
    pub fn missing_from(&self, other: &Self) -> Self {
        let mut missing = Self::default();
        for (place, columns) in &self.rows {
            let Some(live) = self.live(place, columns) else { continue };
            let has = other.rows.get(place);
            if has != Some(&live) {
                missing.rows.insert(place.clone(), live);
            }
        }
        fn newer<K: Ord + Clone>(of: &BTreeMap<K, Time>, other: &BTreeMap<K, Time>) -> BTreeMap<K, Time> {
            let is_newer = |(at, time): &(&K, &Time)| other.get(at).is_none_or(|known| known < time);
            of.iter().filter(is_newer).map(|(at, time)| (at.clone(), *time)).collect()
        }
        missing.cleared = newer(&self.cleared, &other.cleared);
        missing.deleted = newer(&self.deleted, &other.deleted);
        missing.ranges = newer(&self.ranges, &other.ranges);
        missing
    }

    /// Purges the tombstones, and what they delete.
    pub fn forget_deletions(&mut self) {
        let rows = self.rows.iter().filter_map(|(place, columns)| Some((place.clone(), self.live(place, columns)?)));
        *self = Self { rows: rows.collect(), ..Self::default() };
    }

    pub fn lose_spacers(&mut self) {
        self.rows
            .retain(|place, _| !matches!(place.last(), Some(Step::Part(Part::Blob(end))) if end.ends_with(&[0xfe])));
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.cleared.is_empty() && self.deleted.is_empty() && self.ranges.is_empty()
    }

    /// The number of rows, with those that are deleted and not compacted yet.
    pub fn stored_rows(&self) -> usize {
        self.rows.len()
    }

    /// The live rows.
    pub fn rows(&self) -> Vec<Row> {
        let part = |step: &Step| match step {
            Step::Part(part) => part.clone(),
            Step::End => unreachable!("no row stands behind all"),
        };
        let rows = self.rows.iter().filter_map(|(place, columns)| Some((place, self.live(place, columns)?)));
        rows.map(|(place, columns)| Row { key: place.iter().map(part).collect(), columns }).collect()
    }
}

/// The records of a keyspace, which change only in transactions.
#[derive(Default)]
pub struct Records {
    pub version: u64,
    pub values: BTreeMap<Bytes, Bytes>,
}

impl Records {
    pub fn read(&self) -> (u64, Vec<(Bytes, Bytes)>) {
        (self.version, self.values.clone().into_iter().collect())
    }

    /// Changes a record if the version is still `since`.
    pub fn put(&mut self, since: u64, version: u64, name: &Bytes, value: Option<&Bytes>) -> bool {
        if self.version != since {
            return false;
        }
        self.version = version;
        match value {
            Some(value) => self.values.insert(name.clone(), value.clone()),
            None => self.values.remove(name),
        };
        true
    }
}
