//! The parameter `cursorMark`.
//!
//! A mark contains the sort terms of the last hit of a page, so it stays valid across writes, restarts and servers.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};

use super::error::{QueryError, excerpt};
use super::sort::{By, SortKey};

/// Returns one term for each sort key, followed by the object's name. Returns no terms for the first page.
pub(crate) fn decode(mark: &str, sort: &[SortKey]) -> Result<Vec<Vec<u8>>, QueryError> {
    if !sort.iter().any(|key| matches!(&key.by, By::Field(name, _) if name == "_yz_id")) {
        return Err(QueryError(
            "Cursor functionality requires a sort containing a uniqueKey field tie breaker: add '_yz_id asc' to sort"
                .into(),
        ));
    }
    if mark == "*" {
        return Ok(Vec::new());
    }
    let terms: Result<Vec<_>, _> = mark.split('.').skip(1).map(|term| BASE64_URL_SAFE_NO_PAD.decode(term)).collect();
    let is_valid =
        |terms: &Vec<Vec<u8>>| terms.len() == sort.len() + 1 && encode(terms.iter().map(Vec::as_slice), sort) == mark;
    terms.ok().filter(is_valid).ok_or_else(|| {
        QueryError(format!(
            "Unable to parse 'cursorMark': the value must be '*', or the 'nextCursorMark' of a query with the same \
             sort: {}",
            excerpt(mark)
        ))
    })
}

/// The mark starts with a checksum, which detects a truncated mark or a changed sort.
pub(crate) fn encode<'a>(terms: impl Iterator<Item = &'a [u8]>, sort: &[SortKey]) -> String {
    let terms = Vec::from_iter(terms.map(|term| BASE64_URL_SAFE_NO_PAD.encode(term))).join(".");
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(terms.as_bytes());
    for key in sort {
        if let By::Field(name, _) = &key.by {
            checksum.update(name.as_bytes());
        }
        checksum.update(&[key.is_descending.into()]);
    }
    format!("{:08x}.{terms}", checksum.finalize())
}
