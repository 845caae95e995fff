//! Copies the rows of a data type to another id, for a [cleanup](crate::store::embedded::cleanup).

use bytes::Bytes;

use crate::domain::cell::Path;
use crate::domain::key::ObjectName;
use crate::store::embedded::row_key::{self, CELLS, PREFIX_BYTES, QUEUE, RowId};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::bulk::BulkBuilder;
use crate::store::embedded::tree::changes::{ChangedRow, Changes};
use crate::store::embedded::tree::layers::TreeView;
use crate::store::embedded::tree::memtable::SequenceNumber;
use crate::store::embedded::tree::view::{Range, View};
use crate::support::receipt::StoreError;

/// A larger write cancels the copy, because its permit does not cover a second set of rows.
const MIRRORED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Tells writers which object is being copied. A writer cancels the cleanup by removing this from the commit queue.
pub(crate) struct ActiveCopy {
    pub(crate) object: ObjectName,
    pub(crate) ids: CopyIds,
    /// The last client write to the object.
    pub(crate) written_at: SequenceNumber,
}

/// The current id of a data type, and the id of its copy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct CopyIds {
    pub(crate) from: RowId,
    pub(crate) to: RowId,
}

impl CopyIds {
    /// The same row under the new id.
    pub(crate) fn copy_row(self, key: &Bytes, value: Bytes) -> Result<(Bytes, Bytes), StoreError> {
        let (whole_key, content) = row_value::split(&value)?;
        let key = row_key::with_id(whole_key.unwrap_or(key), self.to);
        let value = if whole_key.is_some() { row_value::encode_record(&key, content) } else { value };
        Ok((key.row, value))
    }

    /// Extends a write so that it changes the copy too. `view` has the rows before the write.
    ///
    /// # Errors
    /// When the write is too large, or a row cannot be read. The changes must not be used then.
    pub(crate) fn mirror(self, changes: &mut Changes, view: &dyn View) -> Result<(), StoreError> {
        let mut size_bytes = 0;
        let mut mirror = |(key, value): ChangedRow| {
            size_bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
            if size_bytes > MIRRORED_BYTES_MAX {
                return Err(StoreError::TooLarge { size_bytes_max: MIRRORED_BYTES_MAX });
            }
            self.copy_change(&key, value, view)
        };
        for row in changes.rows.clone() {
            changes.rows.extend(mirror(row)?);
        }
        for at in 0..changes.bulks.len() {
            let mut copy = BulkBuilder::default();
            for row in changes.bulks[at].iter() {
                if let Some((key, value)) = mirror(row)? {
                    copy.push(&key, value.as_deref());
                }
            }
            changes.bulks.extend(Some(copy.finish()).filter(|copy| copy.len() > 0));
        }
        Ok(())
    }

    fn copy_change(self, key: &Bytes, value: Option<Bytes>, view: &dyn View) -> Result<Option<ChangedRow>, StoreError> {
        if !matches!(key.get(..PREFIX_BYTES), Some([CELLS, id @ ..]) if *id == self.from.0) {
            return Ok(None);
        }
        match value {
            Some(value) => self.copy_row(key, value).map(|(key, value)| Some((key, Some(value)))),
            // A cut key ends with a hash that depends on the id. Only the stored value has the whole key.
            None if row_key::is_cut(key) => {
                view.get(key)?.map(|old| Ok((self.copy_row(key, old)?.0, None))).transpose()
            }
            None => Ok(Some((row_key::with_id(key, self.to).row, None))),
        }
    }
}

pub(crate) fn has_sweeps(view: &TreeView, id: RowId) -> Result<bool, StoreError> {
    Ok(view.iter(Range::prefix(&row_key::table_of(QUEUE, id))).next_uncounted()?.is_some())
}

/// Finds the id to which cleanups have moved a data type. A repair needs this if only an older header has survived.
pub(crate) fn find_moved(view: &TreeView, old: RowId) -> Result<Option<RowId>, StoreError> {
    let cells_of = |id| Range::prefix(&row_key::table_of(CELLS, id));
    let mut copies = Range { start: cells_of(old.with_suffix(0)).start, end: cells_of(old.with_suffix(u32::MAX)).end };
    let mut finished = Vec::new();
    while let Some((key, _)) = view.iter(copies.clone()).next_uncounted()? {
        let Some(id) = key.get(1..).and_then(<[u8]>::first_chunk).copied().map(RowId) else { break };
        // Both replaced rows and unfinished copies have a sweep of their root.
        if view.get(&row_key::queue(id, &Path::root()).row)?.is_none() {
            finished.push(id);
        }
        // No path begins with this byte.
        copies = copies.after(&[&row_key::table_of(CELLS, id)[..], &[u8::MAX]].concat().max(key.to_vec()));
    }
    Ok(match finished[..] {
        [only] if only != old => Some(only),
        _ => None,
    })
}
