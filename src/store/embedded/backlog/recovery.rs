//! Takes over the backlog of the previous process, and completes it from the write-ahead log.

use std::io;
use std::time::Instant;

use super::file::{self, BacklogFile};
use super::{Backlog, State, remove_aside};
use crate::support::receipt::watermark::LogPosition;
use crate::support::sorting::DynSort;

impl Backlog {
    /// Reads the files. The tables have the entries up to `flushed`, and the caller must [replay](Self::replay) the
    /// later ones. The data directory must be locked.
    pub(in crate::store::embedded) fn recover(&self, flushed: LogPosition) {
        self.load(flushed.0, u64::MAX);
    }

    /// Keeps the entries up to the first missing one after `synced`, and none after `last`.
    fn load(&self, synced: u64, last: u64) {
        let mut state = self.lock();
        *state = State::default();
        if let Err(error) = self.read_files(&mut state, synced, last) {
            state.lose(format!("reading its files failed: {error}"));
        }
        state.waiting_since = Some(Instant::now());
        drop(self.write_to_disk(&mut state));
    }

    fn read_files(&self, state: &mut State, synced: u64, last: u64) -> io::Result<()> {
        let mut files = BacklogFile::all_in(&self.dir)?;
        files.dyn_sort_by_key(|file| file.first);
        remove_aside(files.drain(..files.iter().rposition(|file| file.follows_loss).unwrap_or(0)).collect());
        state.sealed = files.into();
        let mut kept = 0;
        while kept < state.sealed.len() {
            let next = state.sealed.get(kept + 1).map(|next| next.first);
            let file = &mut state.sealed[kept];
            match next.filter(|next| *next <= synced + 1) {
                Some(next) => file.count = next - file.first,
                None => state.time_us = state.time_us.max(file.recover(last)?),
            }
            kept += 1;
            if next != Some(file.last() + 1) {
                break;
            }
        }
        if kept < state.sealed.len() {
            // The replay may create files with the same names.
            state.sealed.drain(kept..).try_for_each(|file| std::fs::remove_file(file.path))?;
            file::sync_dir(&self.dir)?;
        }
        state.open = state.sealed.pop_back();
        state.position = state.open.as_ref().map_or(0, BacklogFile::last);
        state.bytes = state.files().map(BacklogFile::size_bytes).sum();
        Ok(())
    }

    /// Adds an entry from the write-ahead log, if it is the next one. Each entry becomes a separate commit, so that
    /// [`skip_through`](Self::skip_through) can cut wherever an archived segment ends.
    pub(in crate::store::embedded) fn replay(&self, position: LogPosition, entry: &[u8]) {
        let is_next = |state: &State| state.open.is_some() && position.0 == state.position + 1;
        if is_next(&self.lock()) {
            self.append(position, &[&(entry.len() as u32).to_be_bytes(), entry].concat(), || true);
        }
    }

    /// Drops the entries after the end of the replay. With relaxed durability, a power failure can remove entries from
    /// the write-ahead log but not from the backlog.
    pub(in crate::store::embedded) fn end_replay(&self, last: LogPosition) {
        if self.state().position > last.0 {
            self.load(last.0, last.0);
        }
    }

    /// Starts to accept the entries after `position`, in a new file.
    pub(in crate::store::embedded) fn resume(&self, position: LogPosition) {
        let mut state = self.lock();
        if state.position != position.0 {
            state.lose("it does not match the store, after damage or a start without archive_url".to_owned());
        }
        state.position = position.0;
        self.seal_open(&mut state);
        state.waiting_since = Some(Instant::now());
    }
}
