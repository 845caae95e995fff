//! Imports JSON Lines, as an export writes them. Each line replaces its object, and the first bad line ends the import.

use std::mem;

use serde::{Deserialize, Serialize};

use super::counts::Counts;
use super::long_line::LongLine;
use super::read::{LINE_BYTES_MAX, parse};
use super::weight::Weight;
use crate::domain::key::{BucketName, ObjectName, quoted};
use crate::engine::{CheckedReplacement, Engine, EngineError, ReplaceCondition, Replaced, Skipped, decode_aside};
use crate::support::budget::{ImportMemory, Reservation};
use crate::support::join::join_all;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::spill::Spill;

// So many lines, or bytes, are written side by side. Over a network, one write at a time would be slow.
const BATCH_LINES_MAX: usize = 32;
const BATCH_BYTES_MAX: usize = 1024 * 1024;
/// A line of a greater [weight](Weight) takes its memory from the budget.
const SMALL_WEIGHT_MAX: usize = 1024 * 1024;

/// A sender that cannot read the rest of a line ends the text with this. No text has it.
pub(crate) const WITHDRAWN: &str = "\0";

const CHANGED: &str = "a client changed the object while it was being imported in several writes. The client's write is \
                       kept, and the rest of the object was not imported";

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImportOptions {
    /// Skip objects whose keys exist.
    pub(crate) only_missing: bool,
    /// In buckets with a TTL, ignore the modification times in the file.
    pub(crate) reset_ttl: bool,
}

/// Why an import has ended early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportError {
    #[error("line {number}: {reason}. {}", imported_before(*objects))]
    Line { number: u64, reason: String, objects: u64 },
    #[error("the imported lines may not have been written to disk: {0}")]
    NotDurable(#[from] StoreError),
}

/// Says what became of the lines before a bad one.
pub(crate) fn imported_before(objects: u64) -> &'static str {
    if objects == 0 { "Nothing was imported before this line" } else { "All earlier lines were imported" }
}

/// An import in progress.
pub(crate) struct Importer<'a> {
    engine: &'a Engine,
    /// The number of lines that have ended.
    lines: u64,
    /// What has come of the next line.
    line: LongLine,
    weight: Weight,
    /// The memory for what the disk could not take of it.
    memory: Reservation,
    options: ImportOptions,
    counts: Counts,
    /// The outcome of the last line that was written or skipped.
    previous: Option<Replaced>,
    last: Option<ObjectName>,
    /// The lines that wait to be written: their numbers, whether they are continued, and their different objects.
    batch: Vec<(u64, bool, CheckedReplacement)>,
    batch_bytes: usize,
    receipt: Receipt,
}

impl<'a> Importer<'a> {
    pub(crate) fn new(engine: &'a Engine, options: ImportOptions, spill: Spill) -> Self {
        Self {
            engine,
            lines: 0,
            line: LongLine::new(spill),
            weight: Weight::default(),
            memory: engine.budget().imports.reservation(),
            options,
            counts: Counts::default(),
            previous: None,
            last: None,
            batch: Vec::new(),
            batch_bytes: 0,
            receipt: Receipt::until_synced(),
        }
    }

    /// Takes more text, which may end anywhere. Lines end with a line feed, and may be blank.
    ///
    /// # Errors
    /// When a line is bad, or a write fails. The lines before the named one are on disk.
    pub(crate) async fn push(&mut self, text: &[u8]) -> Result<(), ImportError> {
        let mut start = 0;
        for end in memchr::memchr_iter(b'\n', text) {
            self.extend_line(&text[start..end]).await?;
            self.end_line().await?;
            start = end + 1;
        }
        self.extend_line(&text[start..]).await
    }

    async fn extend_line(&mut self, piece: &[u8]) -> Result<(), ImportError> {
        self.weight.add(piece);
        let (weight, weight_max) = (self.weight.bytes(), self.engine.budget().import_bytes_max);
        if self.weight.line_bytes() > LINE_BYTES_MAX {
            return Err(self.refuse(format!("is longer than {LINE_BYTES_MAX} bytes")).await);
        }
        if weight > weight_max {
            let reason = format!(
                "needs more than {weight_max} bytes of memory (half of the server's memory after subtracting \
                 store_memory_bytes_max). Split a large set or map across several lines with \"continued\": true"
            );
            return Err(self.refuse(reason).await);
        }
        self.line.push(piece);
        self.memory.resize(self.line.kept_bytes()).await;
        Ok(())
    }

    /// The error of the current line, once those before it are on disk.
    async fn refuse(&mut self, reason: String) -> ImportError {
        let number = self.lines + 1;
        self.sync()
            .await
            .map_or_else(|error| error, |Counts { objects, .. }| ImportError::Line { number, reason, objects })
    }

    async fn end_line(&mut self) -> Result<(), ImportError> {
        let (weight, budget) = (mem::take(&mut self.weight), self.engine.budget());
        let is_heavy = weight.bytes() > SMALL_WEIGHT_MAX;
        let _memory = match is_heavy {
            true => budget.admit_import(self.memory.take(), weight.bytes()).await,
            false => ImportMemory::default(),
        };
        let line = match self.line.take() {
            Ok(line) => line,
            Err(error) => return Err(self.refuse(format!("cannot be read from its temporary file: {error}")).await),
        };
        let checked = (!line.trim_ascii().is_empty()).then(|| decode_aside(weight.bytes(), || self.check(&line)));
        drop(line);
        let checked = match checked.transpose() {
            Ok(checked) => checked,
            Err(reason) => return Err(self.refuse(reason).await),
        };
        self.lines += 1;
        if let Some((is_continued, checked)) = checked {
            self.add_to_batch(is_continued, checked, weight.line_bytes()).await?;
        }
        if is_heavy {
            self.write_batch().await?;
        }
        Ok(())
    }

    async fn add_to_batch(
        &mut self,
        is_continued: bool,
        mut checked: CheckedReplacement,
        line_bytes: usize,
    ) -> Result<(), ImportError> {
        if self.batch.iter().any(|(.., waiting)| waiting.name == checked.name) {
            self.write_batch().await?;
        }
        // A continued line has the same name as the previous line, so that line is no longer in the batch.
        match self.previous.as_ref().filter(|_| is_continued) {
            Some(Replaced::Skipped(_)) => return Ok(()),
            Some(Replaced::Written(condition)) => checked.condition = condition.clone(),
            None if self.options.only_missing => checked.condition = ReplaceCondition::Missing,
            None => {}
        }
        self.batch.push((self.lines, is_continued, checked));
        self.batch_bytes += line_bytes;
        if self.batch.len() >= BATCH_LINES_MAX || self.batch_bytes >= BATCH_BYTES_MAX {
            self.write_batch().await?;
        }
        Ok(())
    }

    /// Waits until all lines are on disk, and returns the number of objects.
    ///
    /// # Errors
    /// When a write fails, or the last line has no end and is not [withdrawn](WITHDRAWN).
    pub(crate) async fn finish(&mut self) -> Result<Counts, ImportError> {
        if self.line.end().is_empty() || self.line.end().ends_with(WITHDRAWN.as_bytes()) {
            return self.sync().await;
        }
        Err(self.refuse("is incomplete".to_owned()).await)
    }

    async fn sync(&mut self) -> Result<Counts, ImportError> {
        self.write_batch().await?;
        self.engine.sync(self.receipt.clone()).await?;
        Ok(self.counts)
    }

    fn check(&mut self, line: &[u8]) -> Result<(bool, CheckedReplacement), String> {
        let mut replacement = parse(line).map_err(|mismatch| mismatch.to_string())?;
        let (is_continued, name) = (replacement.is_continued, replacement.name.clone());
        if is_continued && self.last.as_ref() != Some(&name) {
            return Err("the line is marked `continued`, but does not follow a line for the same object".to_owned());
        }
        if self.options.reset_ttl
            && self.engine.buckets().props(&name.bucket).is_some_and(|props| self.engine.age_max(&props).is_some())
        {
            replacement.clear_times();
        }
        let checked = self.engine.check_replacement(replacement).map_err(|error| refusal(&error, &name.bucket))?;
        self.last = Some(name);
        Ok((is_continued, checked))
    }

    async fn write_batch(&mut self) -> Result<(), ImportError> {
        let engine = self.engine;
        self.batch_bytes = 0;
        let writes = self.batch.drain(..).map(|(number, is_continued, checked)| async move {
            let mut receipt = Receipt::until_synced();
            let has_invalid_deadline = checked.has_invalid_deadline;
            (number, is_continued, has_invalid_deadline, engine.replace(checked, &mut receipt).await, receipt)
        });
        for (number, is_continued, has_invalid_deadline, written, receipt) in join_all(writes).await {
            self.receipt.absorb(receipt);
            self.previous = written.as_ref().ok().cloned();
            if let Err(error) = written {
                engine.sync(self.receipt.clone()).await?;
                let key = if matches!(error, EngineError::Timeout) { ": see request_timeout_ms_default" } else { "" };
                let reason = match &error {
                    EngineError::Store(StoreError::Standby | StoreError::Replaced) => error.to_string(),
                    _ => {
                        format!("the object may be partly replaced, because one of its writes failed: {error}{key}")
                    }
                };
                return Err(ImportError::Line { number, reason, objects: self.counts.objects });
            }
            match self.previous {
                Some(Replaced::Skipped(Skipped::Expired)) => self.counts.expired += 1,
                Some(Replaced::Skipped(Skipped::Exists)) => self.counts.existing += 1,
                Some(Replaced::Skipped(Skipped::Changed)) => {
                    engine.sync(self.receipt.clone()).await?;
                    return Err(ImportError::Line { number, reason: CHANGED.to_owned(), objects: self.counts.objects });
                }
                _ => {
                    self.counts.objects += u64::from(!is_continued);
                    self.counts.invalid_deadlines += u64::from(has_invalid_deadline);
                }
            }
        }
        Ok(())
    }
}

/// The reason for a refusal, with what to do about it.
fn refusal(error: &EngineError, bucket: &BucketName) -> String {
    let (bucket_type, bucket) = (quoted(&bucket.bucket_type), quoted(&bucket.bucket));
    match error {
        EngineError::NoSuchType => {
            format!("there is no active bucket type `{bucket_type}`: see `ombak bucket-type create --help`")
        }
        EngineError::MustAllowMult => format!(
            "this object cannot be imported because the bucket `{bucket_type}/{bucket}` does not keep siblings: set \
             allow_mult to true and last_write_wins to false"
        ),
        EngineError::Index(_) => {
            "the name of an index must end in _bin or _int, and can only end in _int if the indexed value is an \
             integer"
                .to_owned()
        }
        EngineError::NoDataType => format!("the bucket type `{bucket_type}` has no data type"),
        EngineError::DataTypeMismatch { operation, bucket } => {
            format!(
                "the line contains a {}, but the bucket type `{bucket_type}` is for a {}",
                operation.name(),
                bucket.name()
            )
        }
        error => error.with_setting(),
    }
}
