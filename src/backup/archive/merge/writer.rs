//! Passes each stranded log entry to the engine, and counts and lists the results.

use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::overlap::{Overlap, keyed_deltas};
use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::plan::Leg;
use crate::backup::archive::time::Moment;
use crate::domain::delta::Delta;
use crate::domain::divergence::Revival;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::{LEDGER_TYPE, ObjectName};
use crate::domain::printable;
use crate::domain::stranded::{KeyUse, MergeOutcome, StrandedWrite, Unmergeable};
use crate::engine::{Engine, Topic, decode_bucket_record, record_text};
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
    /// These have expired or lost to a later write.
    #[serde(default)]
    pub(crate) obsolete: u64,
    /// Whether merged writes bring back deleted data, or may do so.
    #[serde(default)]
    pub(crate) has_revivals: bool,
    /// Whether later writes are missing from the history's log.
    pub(crate) has_gap: bool,
    /// Whether earlier writes were merged or dismissed, and are therefore not counted.
    pub(crate) was_dismissed: bool,
}

impl MergeSummary {
    pub(crate) fn is_complete(&self) -> bool {
        self.skipped == 0 && !self.has_gap
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct MergeOptions {
    pub(crate) history: u64,
    pub(crate) is_dry_run: bool,
    /// Whether to merge objects that may have unmarked replacements.
    pub(crate) is_forced: bool,
    /// Whether to skip objects that would come back after a delete.
    pub(crate) skips_deleted: bool,
}

pub(super) struct Writer<'a> {
    engine: &'a Engine,
    options: MergeOptions,
    /// The primary's settings.
    records: Vec<(Bytes, Bytes)>,
    /// Why each bucket type is skipped, if it is. This is decided once, so that no write overtakes a skipped one.
    types: HashMap<Bytes, Option<Unmergeable>>,
    lines: mpsc::Sender<String>,
    listed: HashSet<u64>,
    /// For the hashed name of each object with a skipped write, whether such a write may have reset its counters.
    incomplete: HashMap<u64, bool>,
    /// The hashed names of the objects with a postponed write. Their later writes must not overtake it.
    postponed: HashSet<u64>,
    /// Whether the archive lacks discarded writes, whose increments may be part of any counter cell.
    lacks_offsets: bool,
    summary: MergeSummary,
    receipt: Receipt,
}

/// Gives each delta of an entry its own position. The log reserves those before a transaction for this.
fn positioned<T>(last: u64, deltas: Vec<T>) -> impl Iterator<Item = (u64, T)> {
    ((last + 1).saturating_sub(deltas.len() as u64)..).zip(deltas)
}

impl<'a> Writer<'a> {
    pub(super) fn new(
        engine: &'a Engine,
        options: MergeOptions,
        records: Vec<(Bytes, Bytes)>,
        lines: mpsc::Sender<String>,
    ) -> Self {
        let (types, listed, incomplete, postponed, lacks_offsets, summary) = Default::default();
        Self {
            engine,
            options,
            records,
            types,
            lines,
            listed,
            incomplete,
            postponed,
            lacks_offsets,
            summary,
            receipt: Receipt::until_synced(),
        }
    }

    /// Records offsets for writes that were dismissed or rolled back. `legs` is `None` if the archive lacks them.
    pub(super) async fn discard(&mut self, legs: Option<&[Leg]>) -> Result<(), ArchiveError> {
        self.lacks_offsets = legs.is_none();
        for leg in legs.unwrap_or_default() {
            let mut writes = leg.writes();
            while let Some((position, _, entry)) = writes.next().await? {
                for (position, (name, delta)) in positioned(position, entry.into_deltas().1) {
                    let (key, exclusion) = (UsedKey::of_dot(delta.dot), Some(Unmergeable::Discarded));
                    let write = StrandedWrite { history: leg.history.id, position, key, delta, exclusion };
                    if write.may_use_offsets() && name.bucket.bucket_type != LEDGER_TYPE {
                        self.apply(&name, &name, &write, KeyUse::Unknown).await?;
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) async fn merge(
        &mut self,
        position: u64,
        entry: LogEntry,
        overlap: &Overlap,
    ) -> Result<(), ArchiveError> {
        match entry {
            LogEntry::Delta(name, delta) => {
                self.merge_object(position, UsedKey::of_dot(delta.dot), name, delta, overlap).await?;
            }
            LogEntry::Keyed(key, name, delta) => self.merge_object(position, key, name, delta, overlap).await?,
            LogEntry::Transaction(_) => self.merge_transaction(position, entry, overlap).await?,
            LogEntry::UsedKeys(keys) if !self.options.is_dry_run => {
                self.engine.merge_stranded_keys(self.options.history, position, &keys, &mut self.receipt).await?;
            }
            LogEntry::Record(name, value) if records::is_dumped(&name) => self.compare_record(&name, value).await?,
            LogEntry::Map(delta) => {
                for (key, _) in &delta.entries {
                    let subject = [printable::line(&key.map.primitive_name), printable::line(&key.key)];
                    self.note(MergeOutcome::Skipped(Unmergeable::AtomixMap), subject).await;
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
        overlap: &Overlap,
    ) -> Result<(), ArchiveError> {
        let key = overlap.key_for(position, key, &delta);
        let mut write = StrandedWrite { history: self.options.history, position, key, delta, exclusion: None };
        if name.bucket.bucket_type == LEDGER_TYPE {
            if let Some((bucket, mark)) = Topic::marked_bucket(&name).filter(|_| !self.options.is_dry_run) {
                self.engine.mark(&bucket, mark).await?;
            }
            // An import record follows its object. All other entries describe only the other server's store.
            let Some(object) = Topic::recorded_object(&name) else { return Ok(()) };
            write.exclusion = self.postponement(&object);
            if write.exclusion.is_some() || !self.incomplete.contains_key(&self.hash_of(&object)) {
                self.apply(&name, &object, &write, overlap.use_of(key)).await?;
            }
            return Ok(());
        }
        write.exclusion = self.exclusion(&name, &write, overlap);
        let outcome = self.apply(&name, &name, &write, overlap.use_of(key)).await?;
        self.note_object(&name, outcome, overlap).await;
        Ok(())
    }

    async fn merge_transaction(&mut self, last: u64, entry: LogEntry, overlap: &Overlap) -> Result<(), ArchiveError> {
        let Some((key, deltas)) = keyed_deltas(entry) else { return Ok(()) };
        let key = deltas.first().map_or(key, |(_, delta)| overlap.key_for(last, key, delta));
        let mut writes = Vec::new();
        for (position, (name, delta)) in positioned(last, deltas) {
            let mut write = StrandedWrite { history: self.options.history, position, key, delta, exclusion: None };
            write.exclusion = self.unmergeable_type(&name).or_else(|| self.exclusion(&name, &write, overlap));
            writes.push((name, write));
        }
        let must_wait =
            |write: &StrandedWrite| matches!(write.exclusion, Some(Unmergeable::MissingType | Unmergeable::Postponed));
        let is_postponed = writes.iter().any(|(_, write)| must_wait(write)) && self.engine.check_transactions().is_ok();
        if is_postponed {
            writes.iter_mut().for_each(|(_, write)| write.exclusion = Some(Unmergeable::Postponed));
        }
        // An obsolete write would have no effect by now, so the rest of the transaction does not need it.
        let obsolete = |write: &StrandedWrite| write.exclusion.filter(|reason| reason.is_obsolete());
        let needed: Vec<_> = writes.iter().filter(|(_, write)| obsolete(write).is_none()).collect();
        // Every store applies a single write atomically.
        if is_postponed || needed.len() == 1 {
            for (name, write) in &writes {
                let outcome = self.apply(name, name, write, overlap.use_of(key)).await?;
                self.note_object(name, outcome, overlap).await;
            }
            return Ok(());
        }
        let merging =
            self.engine.merge_transaction(&needed, overlap.use_of(key), self.options.is_dry_run, &mut self.receipt);
        let mut outcomes = merging.await?.into_iter();
        for (name, mut write) in writes {
            let Some(outcome) = obsolete(&write).map(MergeOutcome::Skipped).or_else(|| outcomes.next()) else { break };
            write.exclusion = if let MergeOutcome::Skipped(reason) = outcome { Some(reason) } else { None };
            let recorded = self.apply(&name, &name, &write, KeyUse::Used(key.fingerprint)).await?;
            self.note_object(&name, if write.exclusion.is_some() { recorded } else { outcome }, overlap).await;
        }
        Ok(())
    }

    /// Why the rest of the logs does not allow a write to be merged, if so.
    fn exclusion(&self, name: &ObjectName, write: &StrandedWrite, overlap: &Overlap) -> Option<Unmergeable> {
        let lacks_reset = self.incomplete.get(&self.hash_of(name)) == Some(&true);
        let is_amount_unknown = write.has_increments() && (lacks_reset || self.lacks_offsets);
        let is_retried = overlap.use_of(write.key) == KeyUse::Used(write.key.fingerprint);
        let is_unwanted = self.options.skips_deleted && !is_retried && self.revival(name, overlap).is_some();
        let rules = self.engine.merge_rules(&name.bucket);
        let now = Moment::now().since_epoch();
        self.postponement(name)
            .or_else(|| overlap.divergence(name)?.exclusion(&write.delta, &rules, now))
            .or(is_unwanted.then_some(Unmergeable::Deleted))
            .or(is_amount_unknown.then_some(Unmergeable::UnknownAmount))
    }

    fn postponement(&self, name: &ObjectName) -> Option<Unmergeable> {
        self.postponed.contains(&self.hash_of(name)).then_some(Unmergeable::Postponed)
    }

    fn revival(&self, name: &ObjectName, overlap: &Overlap) -> Option<Revival> {
        overlap.divergence(name)?.revival(&self.engine.merge_rules(&name.bucket))
    }

    async fn note_object(&mut self, name: &ObjectName, outcome: MergeOutcome, overlap: &Overlap) {
        let bucket = format!("{}/{}", printable::line(&name.bucket.bucket_type), printable::line(&name.bucket.bucket));
        let key = printable::line(&name.key);
        if overlap.is_uncertain(name) {
            self.list(format!(
                "check\t{bucket}\t{key}\tits counters merge wrongly if a PUT or an import has replaced them"
            ))
            .await;
        }
        if let Some(revival) = self.revival(name, overlap).filter(|_| outcome == MergeOutcome::Merged) {
            self.summary.has_revivals = true;
            self.list(format!("revive\t{bucket}\t{key}\t{revival}")).await;
        }
        self.note(outcome, [bucket, key]).await;
    }

    /// Passes a write to the engine. `name` is either `object` or its import record.
    async fn apply(
        &mut self,
        name: &ObjectName,
        object: &ObjectName,
        write: &StrandedWrite,
        key_use: KeyUse,
    ) -> Result<MergeOutcome, ArchiveError> {
        if let Some(reason) = self.unmergeable_type(object) {
            return Ok(MergeOutcome::Skipped(reason));
        }
        let outcome =
            self.engine.merge_stranded(name, write, key_use, self.options.is_dry_run, &mut self.receipt).await?;
        let hash = self.hash_of(object);
        if outcome == MergeOutcome::Skipped(Unmergeable::Postponed) {
            self.postponed.insert(hash);
        } else if matches!(outcome, MergeOutcome::Skipped(reason) if reason.is_reported() || write.may_reset_counters())
        {
            *self.incomplete.entry(hash).or_default() |= write.may_reset_counters();
        }
        Ok(outcome)
    }

    fn unmergeable_type(&mut self, ObjectName { bucket, .. }: &ObjectName) -> Option<Unmergeable> {
        let of_type = self.types.entry(Bytes::copy_from_slice(&bucket.bucket_type));
        *of_type.or_insert_with(|| self.engine.unmergeable_type(&bucket.bucket_type))
    }

    fn hash_of(&self, name: &ObjectName) -> u64 {
        self.incomplete.hasher().hash_one(name)
    }

    /// Compares a setting that a second database began with. Every server creates bucket types at startup, so a type is
    /// reported only through the writes to it.
    pub(super) async fn compare_initial_record(&mut self, name: &Bytes, value: &Bytes) -> Result<(), ArchiveError> {
        if name.starts_with(records::TYPES.as_bytes()) {
            return self.compare_type(name, value);
        }
        self.compare_record(name, Some(value.clone())).await
    }

    fn compare_type(&mut self, name: &Bytes, value: &Bytes) -> Result<(), ArchiveError> {
        if let Some((type_name, stranded)) = decode_bucket_record(name, value)?.filter(|(_, stranded)| stranded.active)
            && let Some(own) = self.engine.buckets().type_props(&type_name)
            && (own.datatype != stranded.props.datatype || own.is_consistent() != stranded.props.is_consistent())
        {
            self.types.insert(type_name, Some(Unmergeable::DifferentType));
        }
        Ok(())
    }

    async fn compare_record(&mut self, name: &Bytes, value: Option<Bytes>) -> Result<(), ArchiveError> {
        let mut is_equal = self.records.iter().find(|(own, _)| own == name).map(|(_, own)| own) == value.as_ref();
        if let Some(value) = &value {
            self.compare_type(name, value)?;
            // The creation of a bucket type is present if the same type has been activated here.
            is_equal |= decode_bucket_record(name, value)?.is_some_and(|(type_name, stranded)| {
                !stranded.active
                    && self.engine.buckets().type_props(&type_name).is_some_and(|own| *own == stranded.props)
            });
        }
        let outcome = if is_equal { MergeOutcome::Present } else { MergeOutcome::Skipped(Unmergeable::Setting) };
        self.note(outcome, ["settings".to_owned(), record_text(name)]).await;
        Ok(())
    }

    async fn note(&mut self, outcome: MergeOutcome, [bucket, key]: [String; 2]) {
        let (count, line) = match outcome {
            MergeOutcome::Merged => {
                (&mut self.summary.merged, self.options.is_dry_run.then(|| format!("merge\t{bucket}\t{key}")))
            }
            MergeOutcome::Present => (&mut self.summary.present, None),
            MergeOutcome::Skipped(reason) if reason.is_obsolete() => {
                (&mut self.summary.obsolete, Some(format!("drop\t{bucket}\t{key}\t{reason}")))
            }
            MergeOutcome::Skipped(reason) if !reason.is_reported() => return,
            MergeOutcome::Skipped(reason) => {
                (&mut self.summary.skipped, Some(format!("skip\t{bucket}\t{key}\t{reason}")))
            }
        };
        *count += 1;
        if let Some(line) = line {
            self.list(line).await;
        }
    }

    async fn list(&mut self, line: String) {
        if self.listed.len() >= REMEMBERED_LINES_MAX {
            self.listed.clear();
        }
        if self.listed.insert(self.listed.hasher().hash_one(&line)) {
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
