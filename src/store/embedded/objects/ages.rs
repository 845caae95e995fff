//! Tells from their headers when objects were written last.

use std::ops::{Bound, ControlFlow};
use std::time::Duration;

use super::header::Header;
use super::read;
use crate::domain::expiry;
use crate::domain::key::BucketName;
use crate::store::embedded::row_key::NameRows;
use crate::store::embedded::row_value;
use crate::store::embedded::tree::layers::TreeView;
use crate::store::embedded::tree::view::{Range, View};
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;

/// A look-up costs about as much as to step over so many headers.
const STEPS_PER_LOOK_UP: usize = 8;

/// Objects of one bucket, by the keys of their headers.
pub(crate) struct Names(NameRows);

impl Names {
    pub(crate) fn of(bucket: &BucketName, keys: &mut dyn Iterator<Item = &[u8]>) -> Self {
        Self(NameRows::of(bucket, keys))
    }

    pub(crate) fn count(&self) -> usize {
        self.0.iter().len()
    }

    /// The time of the last write of each. A header is read once, however often it is named.
    ///
    /// # Errors
    /// When a row cannot be read.
    pub(crate) fn last_writes(&self, view: &TreeView) -> Result<Vec<Option<Duration>>, StoreError> {
        let mut order: Vec<_> = self.0.iter().zip(0..).collect();
        order.dyn_sort();
        let mut times = vec![None; order.len()];
        let mut rows = order.chunk_by(|(a, _), (b, _)| a == b).peekable();
        let mut note = |same: &[(&[u8], usize)], time| same.iter().for_each(|(_, at)| times[*at] = time);
        // The keys of a listing follow each other. So a scan comes first, and goes on for as long as that is cheaper.
        if let [(first, _), .., (last, _)] = order[..] {
            let range = Range { start: Bound::Included(first.to_vec()), end: Bound::Included(last.to_vec()) };
            let mut steps_left = 2 * STEPS_PER_LOOK_UP;
            // The damage may be in a header that is not asked for. Otherwise the look-up meets it again.
            let _ = view.visit(range, |row, value| {
                while rows.next_if(|same| *same[0].0 < *row).is_some() {}
                if let Some(same) = rows.peek().filter(|same| *same[0].0 == *row) {
                    note(same, last_write(view, &value)?);
                    rows.next();
                    steps_left += STEPS_PER_LOOK_UP;
                }
                steps_left -= 1;
                Ok(if steps_left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            });
        }
        for same in rows {
            if let Some(value) = view.get(same[0].0)? {
                note(same, last_write(view, &value)?);
            }
        }
        Ok(times)
    }
}

fn last_write(view: &TreeView, row: &[u8]) -> Result<Option<Duration>, StoreError> {
    match Header::last_write_in(row_value::split(row)?.1) {
        Some(time) => Ok(Some(time)),
        None => Ok(expiry::last_write(&read::values(view, &Header::of_row(&row.to_vec().into())?)?)),
    }
}
