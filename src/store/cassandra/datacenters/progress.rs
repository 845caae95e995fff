//! How far a datacenter has worked through some lanes of the journal.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};

use crate::domain::dot::Time;
use crate::domain::feed::take_name;

#[derive(Clone, Default)]
pub(super) struct Progress {
    /// All acknowledged writes up to this time have arrived.
    position: Option<Time>,
    /// The same, except in the bucket types of `failures`. Reading continues after this time.
    pub(super) cursor: Option<Time>,
    pub(super) failures: Failures,
}

impl Progress {
    pub(super) fn raise_position(&mut self, time: Time) {
        self.position = self.position.max(Some(time));
        if self.position >= self.cursor {
            (self.cursor, self.failures) = (self.position, Failures::default());
        }
    }

    pub(super) fn raise_cursor(&mut self, time: Time, failures: Failures) {
        if Some(time) > self.cursor {
            (self.cursor, self.failures) = (Some(time), failures);
        }
    }

    /// Lowers this progress so that it also holds for another lane.
    pub(super) fn meet(&mut self, other: &Self) {
        (self.position, self.cursor) = (self.position.min(other.position), self.cursor.min(other.cursor));
        if !other.failures.is_empty() {
            self.failures.join(&other.failures);
        }
    }

    /// The position of the selected bucket types.
    pub(super) fn position_of(&self, is_selected: &dyn Fn(&Bytes) -> bool) -> Option<Time> {
        let selected = self.failures.0.iter().filter(|&(bucket_type, _)| is_selected(bucket_type));
        let least = selected.fold(self.cursor, |least, (_, failure)| least.min(Some(failure.after)));
        least.filter(|time| time.0 > 0).max(self.position)
    }
}

/// The period in which writes to a bucket type may be missing.
#[derive(Clone)]
pub(super) struct Failure {
    /// Zero if the type needs a full scan.
    pub(super) after: Time,
    pub(super) until: Time,
    /// Describes the earliest failure for operators.
    pub(super) description: String,
}

/// The failure of each bucket type that has one.
#[derive(Clone, Default)]
pub(super) struct Failures(pub(super) BTreeMap<Bytes, Failure>);

impl Failures {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn descriptions(self) -> Vec<String> {
        self.0.into_values().map(|failure| failure.description).collect()
    }

    pub(super) fn add(&mut self, bucket_type: &[u8], failure: &Failure) {
        let known = self.0.entry(Bytes::copy_from_slice(bucket_type)).or_insert_with(|| failure.clone());
        known.until = known.until.max(failure.until);
        if failure.after < known.after {
            *known = Failure { until: known.until, ..failure.clone() };
        }
    }

    pub(super) fn join(&mut self, other: &Self) {
        other.0.iter().for_each(|(bucket_type, failure)| self.add(bucket_type, failure));
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        for (bucket_type, Failure { after, until, description }) in &self.0 {
            out.put_u64(after.0);
            out.put_u64(until.0);
            for text in [&bucket_type[..], description.as_bytes()] {
                out.put_u32(text.len() as u32);
                out.put_slice(text);
            }
        }
        out.into()
    }

    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let mut failures = Self::default();
        while !bytes.is_empty() {
            let (after, until) = (Time(bytes.try_get_u64().ok()?), Time(bytes.try_get_u64().ok()?));
            let bucket_type = take_name(&mut bytes)?;
            let description = String::from_utf8(take_name(&mut bytes)?.into()).ok()?;
            failures.0.insert(bucket_type, Failure { after, until, description });
        }
        Some(failures)
    }
}

#[cfg(test)]
#[test]
fn each_bucket_type_is_complete_until_its_own_first_failure() {
    let (mut progress, mut failures) = (Progress::default(), Failures::default());
    for (bucket_type, after) in [("thin", 10), ("maps", 95), ("maps", 90), ("unscanned", 0)] {
        failures
            .add(bucket_type.as_bytes(), &Failure { after: Time(after), until: Time(100), description: String::new() });
    }
    progress.raise_position(Time(5));
    progress.raise_cursor(Time(100), Failures::decode(failures.encode()).unwrap());
    for (name, expected) in [("thin", 10), ("maps", 90), ("unscanned", 5), ("healthy", 100)] {
        assert_eq!(progress.position_of(&|it| *it == name), Some(Time(expected)), "{name}");
    }
}
