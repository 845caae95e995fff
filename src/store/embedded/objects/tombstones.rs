//! Searches the headers for objects that have only tombstones.

use bytes::Bytes;

use super::header::Header;
use crate::domain::context::CausalContext;
use crate::domain::key::ObjectName;
use crate::store::embedded::tree::layers::TreeView;
use crate::store::embedded::tree::view::Range;
use crate::store::embedded::{row_key, row_value};
use crate::store::local::TombstonePage;
use crate::support::receipt::StoreError;

/// One call reads at most this many headers, and ends with the one that reaches this size.
const PAGE_ROWS: usize = 1024;
const PAGE_BYTES: usize = 512 * 1024;

/// Searches the next headers after a row.
///
/// # Errors
/// When a read fails for another reason than damage.
pub(crate) fn search(view: &TreeView, after: Option<Bytes>) -> Result<TombstonePage, StoreError> {
    let names = Range::prefix(row_key::names());
    let mut rows = view.iter(after.map_or(names.clone(), |row| names.after(&row)));
    let (mut found, mut read) = (Vec::new(), 0);
    let mut read_bytes = 0;
    loop {
        let (row, value) = match rows.next_uncounted() {
            Ok(Some(row)) => row,
            Ok(None) => return Ok((found, None)),
            Err(StoreError::Damaged { .. }) => continue,
            Err(error) => return Err(error),
        };
        read_bytes += value.len();
        found.extend(deleted_object(&row, value));
        read += 1;
        if read == PAGE_ROWS || read_bytes >= PAGE_BYTES {
            return Ok((found, Some(row)));
        }
    }
}

fn deleted_object(row: &Bytes, value: Bytes) -> Option<(ObjectName, CausalContext)> {
    let (key, value) = row_value::open(row, value).ok()?;
    if Header::is_listed_in(&value).ok()? {
        return None;
    }
    let context = Header::decode(value).ok()?.siblings.iter().map(|sibling| sibling.dot).collect();
    Some((row_key::parse_name(&key).ok()?, context))
}
