//! Tells when objects expire. Without deadlines, their headers are enough.

use std::ops::{Bound, ControlFlow};

use super::header::Header;
use super::read::{self, Fitting};
use crate::domain::expiry::{Expiry, Lifetime};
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

pub(crate) struct Lifetimes {
    pub(crate) by_key: Vec<Option<Lifetime>>,
    /// The objects that were too large to read: the key of each header, and its positions in `by_key`.
    pub(crate) skipped: Vec<(Vec<u8>, Vec<usize>)>,
}

impl Names {
    pub(crate) fn of(bucket: &BucketName, keys: &mut dyn Iterator<Item = &[u8]>) -> Self {
        Self(NameRows::of(bucket, keys))
    }

    pub(crate) fn count(&self) -> usize {
        self.0.iter().len()
    }

    /// The lifetime of each object, unless that requires loading more than `room` bytes of its plain values. A header
    /// is read once, however often it is named.
    pub(crate) fn lifetimes(&self, view: &TreeView, expiry: &Expiry, room: usize) -> Result<Lifetimes, StoreError> {
        let mut order: Vec<_> = self.0.iter().zip(0..).collect();
        order.dyn_sort();
        let mut found = Lifetimes { by_key: vec![None; order.len()], skipped: Vec::new() };
        let mut rows = order.chunk_by(|(a, _), (b, _)| a == b).peekable();
        let mut note = |same: &[(&[u8], usize)], lifetime: Fitting<Option<Lifetime>>| match lifetime {
            Ok(lifetime) => same.iter().for_each(|(_, at)| found.by_key[*at] = lifetime),
            Err(_) => found.skipped.push((same[0].0.to_vec(), same.iter().map(|(_, at)| *at).collect())),
        };
        // The keys of a listing follow each other. So a scan comes first, and goes on for as long as that is cheaper.
        if let [(first, _), .., (last, _)] = order[..] {
            let range = Range { start: Bound::Included(first.to_vec()), end: Bound::Included(last.to_vec()) };
            let mut steps_left = 2 * STEPS_PER_LOOK_UP;
            // The damage may be in a header that is not asked for. Otherwise the look-up meets it again.
            let _ = view.visit(range, |row, value| {
                while rows.next_if(|same| *same[0].0 < *row).is_some() {}
                if let Some(same) = rows.peek().filter(|same| *same[0].0 == *row) {
                    note(same, lifetime(view, &value, expiry, room)?);
                    rows.next();
                    steps_left += STEPS_PER_LOOK_UP;
                }
                steps_left -= 1;
                Ok(if steps_left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            });
        }
        for same in rows {
            if let Some(value) = view.get(same[0].0)? {
                note(same, lifetime(view, &value, expiry, room)?);
            }
        }
        Ok(found)
    }
}

/// The lifetime of an object that [`Names::lifetimes`] has skipped.
pub(crate) fn of_large(view: &TreeView, key: &[u8], expiry: &Expiry) -> Result<Option<Lifetime>, StoreError> {
    let Some(row) = view.get(key)? else { return Ok(None) };
    Ok(lifetime(view, &row, expiry, usize::MAX)?.unwrap_or_default())
}

fn lifetime(
    view: &TreeView,
    row: &[u8],
    expiry: &Expiry,
    room: usize,
) -> Result<Fitting<Option<Lifetime>>, StoreError> {
    if !expiry.has_deadlines()
        && let Some(written) = Header::last_write_in(row_value::split(row)?.1)
    {
        return Ok(Ok(Some(expiry.by_ttl(written))));
    }
    let header = Header::of_row(&row.to_vec().into())?;
    Ok(match header.values_bytes() {
        bytes if bytes > room => Err(bytes),
        _ => Ok(expiry.lifetime(&read::values(view, &header, expiry.register())?)),
    })
}
