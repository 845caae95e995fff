//! The steps of a commit, which changes one object or, in a transaction, several.

use std::mem;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;

use super::{Commits, OvertakenWriter, Queue, index_checks};
use crate::domain::feed::InFeeds;
use crate::store::embedded::log_entry::{self, LogEntry};
use crate::store::embedded::objects::change;
use crate::store::embedded::objects::copy::{ActiveCopy, CopyIds};
use crate::store::embedded::objects::read::{Found, StoredObject};
use crate::store::embedded::tree::batch::{Batch, Prepared};
use crate::store::embedded::tree::layers::TreeView;
use crate::store::embedded::tree::memtable::SequenceNumber;
use crate::store::embedded::{prepare, row_key};
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;

/// The size of most entries without their payloads, in bytes.
const ENTRY_BYTES: usize = 256;
/// A larger entry is passed to the frame without a copy. It is copied later, when nobody waits for the lock.
const COPIED_ENTRY_BYTES_MAX: usize = 64 * 1024;

/// The view from which a write is prepared, and the object that it changes.
type Base = (TreeView, Option<Box<StoredObject>>);

/// One write of a commit, and the rows that it changes.
struct Part<'a> {
    entry: &'a mut LogEntry,
    prepared: Prepared,
    /// The copy of the object to which the rows have been extended.
    mirrored: Option<CopyIds>,
    feeds: InFeeds,
}

/// Why the rows of a write cannot be committed yet.
enum Obstacle {
    Outdated,
    Unmirrored(CopyIds),
}

impl Queue {
    /// The copy that a cleanup is making of the object that an entry changes.
    fn copy_for(&mut self, entry: &LogEntry) -> Option<&mut ActiveCopy> {
        self.copy.as_mut().filter(|copy| entry.object() == Some(&copy.object))
    }

    /// Whether a sweep has written the header of the object that an entry changes, after `seen`.
    fn is_overtaken(&self, entry: &LogEntry, seen: SequenceNumber) -> bool {
        let Some(name) = entry.object() else { return false };
        seen < self.flusher.swept_at
            && (seen < self.flusher.frozen_at || self.active.is_written_since(&row_key::name(name).row, seen))
    }

    /// Adds an encoded entry to the next frame. Each of its writes gets a position, and the entry has the last one.
    #[inline(always)]
    fn log(&mut self, encoded: Vec<u8>, writes: usize) -> Result<(), StoreError> {
        for _ in 1..writes {
            self.frame.add(log_entry::FILLER)?;
            self.position.0 += 1;
        }
        match encoded.len() {
            ..=COPIED_ENTRY_BYTES_MAX => self.frame.add(&encoded)?,
            _ => self.frame.add_whole(encoded)?,
        }
        self.position.0 += 1;
        Ok(())
    }
}

impl Commits {
    /// Makes a write. When this returns, everybody sees it.
    ///
    /// # Errors
    /// When the write was not made.
    pub(in crate::store::embedded) fn write(&self, entry: LogEntry) -> Result<LogPosition, StoreError> {
        self.write_to(None, entry)
    }

    /// Makes a write. The caller may have read the object already. Only then can an index refuse the write, because
    /// other writes are copies.
    ///
    /// # Errors
    /// When the write was not made.
    pub(in crate::store::embedded) fn write_to(
        &self,
        found: Option<Found>,
        mut entry: LogEntry,
    ) -> Result<LogPosition, StoreError> {
        let mut encoded = Vec::new();
        let is_checked = found.is_some();
        let parts = &mut [self.part(found, &mut entry, &mut encoded)?];
        self.apply(parts, encoded, is_checked)
    }

    /// Makes writes to distinct objects with one entry of the log.
    pub(in crate::store::embedded) fn write_together(
        &self,
        mut entries: Vec<LogEntry>,
        rows_bytes_max: Option<usize>,
    ) -> Result<LogPosition, StoreError> {
        let mut parts = Vec::with_capacity(entries.len());
        let mut encoded = vec![Vec::new(); entries.len()];
        let mut rows_bytes = 0;
        for (entry, encoded) in entries.iter_mut().zip(&mut encoded) {
            let part = self.part(None, entry, encoded)?;
            rows_bytes += part.prepared.changes.size_bytes();
            if let Some(bytes_max) = rows_bytes_max.filter(|bytes_max| rows_bytes > *bytes_max) {
                return Err(StoreError::ManyRows { bytes_max });
            }
            parts.push(part);
        }
        self.apply(&mut parts, log_entry::joined(encoded), rows_bytes_max.is_some())
    }

    /// Prepares a write, and encodes its entry.
    #[inline(always)]
    fn part<'a>(
        &self,
        found: Option<Found>,
        entry: &'a mut LogEntry,
        encoded: &mut Vec<u8>,
    ) -> Result<Part<'a>, StoreError> {
        let base = self.find(found, entry)?;
        *encoded = self.encode(entry)?;
        let prepared = self.prepare(base, entry)?;
        self.long_keys.check(&self.tree, &prepared.changes)?;
        Ok(Part { entry, prepared, mirrored: None, feeds: InFeeds::default() })
    }

    /// The encoded entry. This comes before the rows, so that an entry that is too large for the log costs little.
    #[inline(always)]
    fn encode(&self, entry: &LogEntry) -> Result<Vec<u8>, StoreError> {
        static NOTHING: LogEntry = LogEntry::UsedKeys(Vec::new());
        let entry = if self.is_unlogged.load(Ordering::Relaxed) { &NOTHING } else { entry };
        let mut encoded = Vec::with_capacity(ENTRY_BYTES + entry.payload_bytes());
        entry.encode(&mut encoded)?;
        self.frame_limits.check_entry(encoded.len())?;
        Ok(log_entry::compressed(encoded))
    }

    /// Finds the object that the entry changes, and removes the entry's parts that have no effect on that object.
    #[inline]
    fn find(&self, found: Option<Found>, entry: &mut LogEntry) -> Result<Base, StoreError> {
        let (view, object) = match (found, entry.object()) {
            (Some(Found { view, object }), _) => (view, Some(object)),
            (None, Some(name)) => {
                let view = self.tree.view();
                let object = StoredObject::find(&view, name)?;
                (view, Some(object))
            }
            (None, _) => (self.tree.view(), None),
        };
        if let (LogEntry::Delta(_, delta) | LogEntry::Keyed(_, _, delta), Some(object)) = (entry, &object) {
            change::cut_contexts(delta, object.header.as_ref());
        }
        Ok((view, object))
    }

    /// The rows that a write changes.
    fn prepare(&self, (view, object): Base, entry: &LogEntry) -> Result<Prepared, StoreError> {
        let mut batch = Batch::new(view);
        batch.limit(self.write_bytes_max);
        let ruled_by = self.rules.serial();
        let rule = if ruled_by == 0 { None } else { self.rules.of(entry) };
        prepare::add_to(&mut batch, entry, object, self.limits, rule.as_deref())?;
        let mut prepared = batch.into_prepared();
        prepared.ruled_by = ruled_by;
        Ok(prepared)
    }

    /// The engine ensures that no other request writes the object, but background work may have changed its header, and
    /// the rules may have changed. If a cleanup is copying the object, the write must be extended to the copy. A
    /// write that needs a sweep cancels the copy instead.
    #[inline(always)]
    fn obstacle(&self, queue: &mut Queue, Part { entry, prepared, mirrored, .. }: &Part<'_>) -> Option<Obstacle> {
        if !prepared.queued.is_empty() && queue.copy_for(entry).is_some() {
            queue.copy = None;
        }
        let copy = queue.copy_for(entry).map(|copy| copy.ids);
        let is_outdated = queue.is_overtaken(entry, prepared.seen) || prepared.ruled_by != self.rules.serial();
        if is_outdated || (mirrored.is_some() && *mirrored != copy) {
            return Some(Obstacle::Outdated);
        }
        copy.filter(|_| mirrored.is_none()).map(Obstacle::Unmirrored)
    }

    /// Takes the lock at a moment when all prepared rows are valid.
    #[inline(always)]
    fn lock_for(&self, parts: &mut [Part<'_>], is_checked: bool) -> Result<MutexGuard<'_, Queue>, StoreError> {
        let mut overtaken = None;
        loop {
            let has_entries = is_checked && parts.iter().any(|part| !part.prepared.entry_changes.is_empty());
            let checked_at = if has_entries { Some(self.check_indexes(parts)?) } else { None };
            let mut queue = self.writable_queue()?;
            if let Some(at) = checked_at
                && parts.iter().any(|part| queue.taken_terms.has_any_since(&part.prepared.entry_changes, at))
            {
                continue;
            }
            match parts.iter_mut().find_map(|part| Some((self.obstacle(&mut queue, part)?, part))) {
                None => return Ok(queue),
                Some((Obstacle::Outdated, part)) => {
                    overtaken.get_or_insert_with(|| OvertakenWriter::new(&self.overtaken_writers));
                    drop(queue);
                    // The old rows can be as large as the request, so they are freed first.
                    (part.prepared.changes, part.mirrored) = Default::default();
                    part.prepared = self.prepare(self.find(None, part.entry)?, part.entry)?;
                }
                Some((Obstacle::Unmirrored(ids), part)) => {
                    drop(queue);
                    part.mirrored = Some(ids);
                    if ids.mirror(&mut part.prepared.changes, &self.tree.view()).is_err() {
                        self.queue().copy.take_if(|copy| copy.ids == ids);
                    }
                }
            }
        }
    }

    /// Returns the moment at which the indexes allowed the writes.
    #[inline(never)]
    fn check_indexes(&self, parts: &[Part<'_>]) -> Result<SequenceNumber, StoreError> {
        let writes = parts.iter().filter_map(|part| Some((part.entry.object()?, &part.prepared.entry_changes[..])));
        let view = self.tree.view();
        index_checks::check(&view, &writes.collect::<Vec<_>>()).map(|()| view.sequence())
    }

    /// Makes prepared writes. Inlining removes the loops for a single write.
    #[inline(always)]
    fn apply(&self, parts: &mut [Part<'_>], mut encoded: Vec<u8>, is_checked: bool) -> Result<LogPosition, StoreError> {
        let mut queue = self.lock_for(parts, is_checked)?;
        let has_feeds = queue.feeds.current.is_some();
        if let Some(feeds) = &queue.feeds.current {
            for part in parts.iter_mut() {
                part.feeds = part.entry.object().map(|name| feeds.covering(&name.bucket)).unwrap_or_default();
            }
            log_entry::mark_in_feeds(&mut encoded, parts.iter().map(|part| part.feeds));
        }
        let before = queue.position;
        let logged = queue.log(encoded, parts.len());
        let position = queue.position;
        if let Err(error) = logged {
            // The frame may have taken fillers.
            self.wake_committer.notify_one();
            return Err(error);
        }
        if has_feeds {
            add_feed_entries(&mut queue, parts, before);
        }
        let changes = parts.iter_mut().map(|part| mem::take(&mut part.prepared.changes));
        let sequence = self.tree.write_all(&queue.active, changes, position);
        for part in parts.iter_mut() {
            self.note_applied(&mut queue, part, sequence);
        }
        let memory_use = self.tree.memory_use(&queue.active);
        self.update_budget(&queue, &memory_use);
        let count = queue.frame.count();
        let wake_committer = queue.committer.entries_wanted.take_if(|wanted| count >= *wanted).is_some();
        let wake_flusher = queue.flusher.is_waiting
            && ((!queue.flusher.is_sweeping && self.has_sweeps(&queue)) || self.is_flush_due(&memory_use));
        queue.flusher.is_waiting &= !wake_flusher;
        drop(queue);
        if has_feeds {
            let written = parts.iter().filter_map(|part| Some(part.feeds.feeds(&part.entry.object()?.bucket)));
            let head = parts.iter().rposition(|part| part.feeds.any()).map_or(0, |at| before.0 + 1 + at as u64);
            written.flatten().for_each(|feed| self.feed_signals.raise(feed, LogPosition(head)));
        }
        if wake_committer {
            self.wake_committer.notify_one();
        }
        if wake_flusher {
            self.wake_flusher.notify_one();
        }
        Ok(position)
    }

    /// Tells background work about a write.
    #[inline(always)]
    fn note_applied(&self, queue: &mut Queue, Part { entry, prepared, .. }: &mut Part<'_>, sequence: SequenceNumber) {
        if !prepared.queued.is_empty() {
            prepared.queued.drain(..).for_each(|queued| queue.sweeps.add(queued));
        }
        queue.taken_terms.note(&prepared.entry_changes, sequence);
        if !prepared.transient.is_empty() {
            self.note_transient(queue, mem::take(&mut prepared.transient), prepared.seen, sequence);
        }
        if let Some(copy) = queue.copy_for(entry) {
            copy.written_at = sequence;
        }
        if let Some(last) = &mut queue.last_dot {
            last.time = last.time.max(entry.time_of(last.actor));
        }
    }

    /// Makes a write as [`write`](Self::write) does, and calls a function after its preparation.
    #[cfg(test)]
    pub(in crate::store::embedded) fn write_around(
        &self,
        mut entry: LogEntry,
        meanwhile: impl FnOnce(),
    ) -> Result<LogPosition, StoreError> {
        let mut encoded = Vec::new();
        let part = self.part(None, &mut entry, &mut encoded)?;
        meanwhile();
        self.apply(&mut [part], encoded, true)
    }
}

/// Adds the rows of feeds to writes, whose positions follow `before`.
fn add_feed_entries(queue: &mut Queue, parts: &mut [Part<'_>], before: LogPosition) {
    for (position, Part { entry, prepared, feeds, .. }) in (before.0 + 1..).map(LogPosition).zip(parts) {
        let Some(name) = entry.object().filter(|_| feeds.any()) else { continue };
        feeds
            .entries(name)
            .for_each(|name| queue.feeds.chunks.add(&name, entry.event(), position, &mut prepared.changes));
        queue.feeds.head = position;
    }
}
