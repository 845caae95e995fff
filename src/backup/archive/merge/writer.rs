//! Passes each stranded log entry to the engine, and counts and lists the results.

use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::backup::archive::error::ArchiveError;
use crate::domain::delta::Delta;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::{LEDGER_TYPE, ObjectName};
use crate::domain::printable;
use crate::domain::stranded::{KeyUse, Outcome, StrandedWrite, Unmergeable};
use crate::engine::{Engine, decode_bucket_record, record_text};
use crate::store::embedded::LogEntry;
use crate::store::records;
use crate::support::receipt::Receipt;

/// Beyond this many different lines, a line may be repeated.
const REMEMBERED_LINES_MAX: usize = 400_000;

/// The number of stranded writes with each result.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct MergeSummary {
    pub(crate) merged: u64,
    /// These were retried by a client, or merged earlier.
    pub(crate) present: u64,
    pub(crate) skipped: u64,
    /// Whether later writes are missing from the history's log.
    pub(crate) has_gap: bool,
}

impl MergeSummary {
    pub(crate) fn is_complete(&self) -> bool {
        self.skipped == 0 && !self.has_gap
    }
}

pub(super) struct Writer<'a> {
    engine: &'a Engine,
    history: u64,
    is_dry_run: bool,
    /// The primary's settings.
    records: Vec<(Bytes, Bytes)>,
    /// Why each bucket type is skipped, if it is. This is decided once, so that no write overtakes a skipped one.
    types: HashMap<Bytes, Option<Unmergeable>>,
    lines: mpsc::Sender<String>,
    listed: HashSet<u64>,
    summary: MergeSummary,
    receipt: Receipt,
}

impl<'a> Writer<'a> {
    pub(super) fn new(
        engine: &'a Engine,
        history: u64,
        is_dry_run: bool,
        records: Vec<(Bytes, Bytes)>,
        lines: mpsc::Sender<String>,
    ) -> Self {
        let (types, listed, summary) = Default::default();
        Self { engine, history, is_dry_run, records, types, lines, listed, summary, receipt: Receipt::until_synced() }
    }

    pub(super) async fn merge(&mut self, position: u64, entry: LogEntry, key_use: KeyUse) -> Result<(), ArchiveError> {
        match entry {
            LogEntry::Delta(name, delta) => {
                self.merge_object(position, UsedKey::of_dot(delta.dot), name, delta, key_use).await?;
            }
            LogEntry::Keyed(key, name, delta) => self.merge_object(position, key, name, delta, key_use).await?,
            LogEntry::UsedKeys(keys) if !self.is_dry_run => {
                self.engine.merge_stranded_keys(self.history, position, &keys, &mut self.receipt).await?;
            }
            LogEntry::Record(name, value) if records::is_dumped(&name) => self.compare_record(&name, value).await?,
            LogEntry::Map(delta) => {
                for (key, _) in &delta.entries {
                    let subject = [printable::line(&key.map.primitive_name), printable::line(&key.key)];
                    self.note(Outcome::Skipped(Unmergeable::AtomixMap), subject).await;
                }
            }
            LogEntry::UsedKeys(_)
            | LogEntry::Record(..)
            | LogEntry::ClockBound(_)
            | LogEntry::ForgottenKeys(_)
            | LogEntry::TrimmedChanges(_) => {}
        }
        Ok(())
    }

    async fn merge_object(
        &mut self,
        position: u64,
        key: UsedKey,
        name: ObjectName,
        delta: Delta,
        key_use: KeyUse,
    ) -> Result<(), ArchiveError> {
        let (engine, bucket) = (self.engine, &name.bucket);
        let of_type = self.types.entry(Bytes::copy_from_slice(&bucket.bucket_type));
        let outcome = match *of_type.or_insert_with(|| engine.unmergeable_type(&bucket.bucket_type)) {
            Some(reason) => Outcome::Skipped(reason),
            None => {
                let write = StrandedWrite { history: self.history, position, key, delta };
                engine.merge_stranded(&name, &write, key_use, self.is_dry_run, &mut self.receipt).await?
            }
        };
        if bucket.bucket_type != LEDGER_TYPE {
            let bucket = format!("{}/{}", printable::line(&bucket.bucket_type), printable::line(&bucket.bucket));
            self.note(outcome, [bucket, printable::line(&name.key)]).await;
        }
        Ok(())
    }

    async fn compare_record(&mut self, name: &Bytes, value: Option<Bytes>) -> Result<(), ArchiveError> {
        let stranded_type = value.as_ref().map(|value| decode_bucket_record(name, value)).transpose()?.flatten();
        if let Some((type_name, stranded)) = stranded_type.filter(|(_, stranded)| stranded.active)
            && let Some(own) = self.engine.buckets().type_props(&type_name)
            && (own.datatype != stranded.props.datatype || own.is_consistent() != stranded.props.is_consistent())
        {
            self.types.insert(type_name, Some(Unmergeable::DifferentType));
        }
        let is_equal = self.records.iter().find(|(own, _)| own == name).map(|(_, own)| own) == value.as_ref();
        let outcome = if is_equal { Outcome::Present } else { Outcome::Skipped(Unmergeable::Setting) };
        self.note(outcome, ["settings".to_owned(), record_text(name)]).await;
        Ok(())
    }

    async fn note(&mut self, outcome: Outcome, [bucket, key]: [String; 2]) {
        let (count, line) = match outcome {
            Outcome::Merged => (&mut self.summary.merged, self.is_dry_run.then(|| format!("merge\t{bucket}\t{key}"))),
            Outcome::Present => (&mut self.summary.present, None),
            Outcome::Skipped(reason) => (&mut self.summary.skipped, Some(format!("skip\t{bucket}\t{key}\t{reason}"))),
        };
        *count += 1;
        if self.listed.len() >= REMEMBERED_LINES_MAX {
            self.listed.clear();
        }
        if let Some(line) = line
            && self.listed.insert(self.listed.hasher().hash_one(&line))
        {
            // Without a receiver, the merge is about to be cancelled.
            drop(self.lines.send(line).await);
        }
    }

    /// Waits until the merged writes are durable.
    pub(super) async fn finish(self) -> Result<MergeSummary, ArchiveError> {
        self.engine.sync(self.receipt).await?;
        Ok(self.summary)
    }
}
