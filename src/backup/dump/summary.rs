//! What is in a dump.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use super::error::shown;
use super::generated as pb;
use crate::domain::atomix::PartitionSet;
use crate::domain::cell::{Cell, Element, FieldKind, Payload};
use crate::domain::dot::Time;
use crate::domain::key::LEDGER_TYPE;

/// The end of the year 9999. Later dates cannot be printed.
const SECONDS_MAX: u64 = 253_402_300_799;

/// What is in a dump, as far as it was read.
#[derive(Debug, Default)]
pub struct Summary {
    pub(super) header: pb::Header,
    pub(super) records: pb::Manifest,
    pub(super) bucket_types: u64,
    pub(super) buckets: u64,
    pub(super) users: usize,
    pub(crate) map_keys: u64,
    /// The objects of clients, without the entries of the ledger.
    objects: u64,
    is_in_ledger: bool,
    values: u64,
    tombstones: u64,
    members: u64,
    /// The time of the latest cell.
    pub(crate) latest: Time,
}

impl Summary {
    pub(crate) fn is_without_security(&self) -> bool {
        self.header.without_security
    }

    /// The partitions of the Atomix maps that the store of the dump did not have.
    pub(crate) fn partitions_lacking(&self) -> PartitionSet {
        self.header.partitions_lacking.iter().copied().collect()
    }

    pub(super) fn count_object(&mut self, bucket_type: &[u8]) {
        self.is_in_ledger = bucket_type == LEDGER_TYPE;
        self.objects += u64::from(!self.is_in_ledger);
    }

    pub(super) fn count_cell(&mut self, cell: &Cell) {
        self.latest = self.latest.max(cell.dot.time);
        match (&cell.payload, &cell.key.element) {
            _ if self.is_in_ledger => {}
            (Payload::Content(content), _) if content.deleted => self.tombstones += 1,
            (Payload::Content(_), _) => self.values += 1,
            (_, Element::Member(_)) if cell.key.path.fields().last().is_none_or(|it| it.kind == FieldKind::Set) => {
                self.members += 1
            }
            _ => {}
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let created = UNIX_EPOCH + Duration::from_secs(self.header.created_seconds.min(SECONDS_MAX));
        writeln!(f, "created: {}", httpdate::fmt_http_date(created))?;
        writeln!(f, "release: {}", shown(self.header.release.as_bytes()))?;
        writeln!(f, "objects: {}", self.objects)?;
        writeln!(f, "plain values: {}", self.values)?;
        writeln!(f, "tombstones: {}", self.tombstones)?;
        writeln!(f, "members of sets: {}", self.members)?;
        writeln!(f, "bucket types: {}", self.bucket_types)?;
        writeln!(f, "buckets with properties: {}", self.buckets)?;
        match self.header.without_security {
            true => writeln!(f, "users: left out")?,
            false => writeln!(f, "users: {}", self.users)?,
        }
        writeln!(f, "keys of Atomix maps: {}", self.map_keys)?;
        match self.partitions_lacking() {
            lacking if lacking.is_empty() => Ok(()),
            lacking => writeln!(f, "partitions of Atomix maps that the dump lacks: {lacking}"),
        }
    }
}
