//! Scans a range of rows from its end.

use std::ops::Bound;

use bytes::Bytes;
use lsm_tree::Slice;

use super::counts::note_visit;
use super::empty_ranges::JUMP_ROWS;
use super::layers::{Layers, TreeView};
use super::memtable::{SequenceNumber, Version};
use super::view::{Range, Visitor};
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;

/// A version of a row. Of two versions, the one with the greater rank is the later.
struct Found {
    key: Bytes,
    rank: (bool, u64, usize),
    value: Option<Bytes>,
    position: LogPosition,
}

type Source<'a> = std::iter::Peekable<Box<dyn Iterator<Item = Result<Found, StoreError>> + 'a>>;

fn sources<'a>(layers: &'a Layers, range: &'a Range, sequence: SequenceNumber) -> Vec<Source<'a>> {
    let mut sources: Vec<Box<dyn Iterator<Item = _>>> = Vec::new();
    for rows in layers.unflushed().flat_map(|memtable| memtable.backward(range, sequence)) {
        sources.push(Box::new(rows.map(|(key, Version { sequence, position, value })| {
            Ok(Found { key, rank: (true, sequence.0, 0), value, position })
        })));
    }
    let (start, end) = range.bounds();
    for (number, run) in layers.stored.runs.iter().rev().enumerate() {
        sources.push(Box::new(run.tables_of(range).iter().rev().flat_map(move |table| {
            table.range((start.map(Slice::from), end.map(Slice::from))).rev().map(move |version| {
                let version = version.map_err(|error| layers.stored.damaged.note(table, error))?;
                let (rank, position) = ((false, version.key.seqno, number), LogPosition::default());
                let value = (!version.is_tombstone()).then(|| version.value.into());
                Ok(Found { key: version.key.user_key.into(), rank, value, position })
            })
        })));
    }
    sources.into_iter().map(Iterator::peekable).collect()
}

/// Takes the greatest key from all sources, and returns its latest version.
fn take_last(sources: &mut [Source<'_>]) -> Result<Option<Found>, StoreError> {
    let mut last: Option<&Bytes> = None;
    for next in sources.iter_mut().filter_map(Source::peek) {
        last = last.max(Some(&next.as_ref().map_err(Clone::clone)?.key));
    }
    let Some(key) = last.cloned() else { return Ok(None) };
    let mut latest: Option<Found> = None;
    for source in sources {
        // A block that cannot be read may have a later version of the same row.
        while let Some(found) = source.next_if(|next| next.as_ref().map_or(true, |it| it.key == key)).transpose()? {
            note_visit();
            latest = latest.filter(|it| it.rank > found.rank).or(Some(found));
        }
    }
    Ok(latest)
}

impl TreeView {
    /// Visits the rows of a range in reverse order, until the visitor breaks. The range must end before the pieces.
    pub(crate) fn scan_backward(&self, mut range: Range, visit: &mut Visitor<'_>) -> Result<(), StoreError> {
        let (layers, sequence) = (self.layers(), self.sequence());
        // The highest of the deleted rows since the last live one, and their number.
        let mut deleted: Option<(Bytes, u64)> = None;
        loop {
            let mut sources = sources(layers, &range, sequence);
            let target = loop {
                let Some(Found { key, rank, value, position }) = take_last(&mut sources)? else { return Ok(()) };
                layers.outdated.check(&key)?;
                self.see(position);
                if let Some(value) = value {
                    deleted = None;
                    layers.counters.note_scanned(1);
                    if visit(key, if rank.0 { value } else { layers.stored.whole(value)? })?.is_break() {
                        return Ok(());
                    }
                    continue;
                }
                let (highest, count) = deleted.get_or_insert_with(|| (key.clone(), 0));
                *count += 1;
                if count.is_multiple_of(JUMP_ROWS) {
                    let mut seen = self.seen();
                    let target = layers.empty_ranges.report_backward(&key, highest, sequence, &mut seen);
                    self.see(seen);
                    if let Some(target) = target {
                        break target;
                    }
                }
            };
            drop(sources);
            if super::view::bound_key(&range.start) >= Some(&target) {
                return Ok(());
            }
            range.end = Bound::Excluded(target);
        }
    }
}
