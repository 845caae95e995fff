//! How far a datacenter has worked through some lanes of the journal.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};

use crate::domain::dot::Time;
use crate::domain::feed::take_name;

#[derive(Clone, Default)]
pub(super) struct Progress {
    /// All acknowledged writes up to this time have arrived.
    pub(super) position: Option<Time>,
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
        if self.failures.0.keys().any(is_selected) { self.position } else { self.cursor }
    }
}

/// For each bucket type with deferred entries, the time of the last such entry and a description of its failure.
#[derive(Clone, Default)]
pub(super) struct Failures(BTreeMap<Bytes, (Time, String)>);

impl Failures {
    pub(super) fn one(bucket_type: &[u8], retry: Time, description: String) -> Self {
        let mut failures = Self::default();
        failures.0.insert(Bytes::copy_from_slice(bucket_type), (retry, description));
        failures
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn descriptions(self) -> Vec<String> {
        self.0.into_values().map(|(_, description)| description).collect()
    }

    pub(super) fn join(&mut self, other: &Self) {
        for (bucket_type, failure) in &other.0 {
            if self.0.get(bucket_type) < Some(failure) {
                self.0.insert(bucket_type.clone(), failure.clone());
            }
        }
    }

    /// Forgets the bucket types that have no deferred entry after `cursor`.
    pub(super) fn forget_until(&mut self, cursor: Time) {
        self.0.retain(|_, (retry, _)| *retry > cursor);
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        for (bucket_type, (retry, description)) in &self.0 {
            out.put_u64(retry.0);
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
            let (retry, bucket_type) = (Time(bytes.try_get_u64().ok()?), take_name(&mut bytes)?);
            failures.0.insert(bucket_type, (retry, String::from_utf8(take_name(&mut bytes)?.into()).ok()?));
        }
        Some(failures)
    }
}
