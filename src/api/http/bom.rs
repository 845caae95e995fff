//! JSON bodies that begin with a byte order mark, as files from some editors do.

use bytes::Bytes;

use super::error::HttpError;

/// The body without the mark of UTF-8. One in UTF-16 is refused.
pub(super) fn without_bom(body: Bytes) -> Result<Bytes, HttpError> {
    match body[..] {
        [0xef, 0xbb, 0xbf, ..] => Ok(body.slice(3..)),
        [0xff, 0xfe, _, 0, ..] | [0xfe, 0xff, 0, ..] => Err(HttpError::Utf16),
        _ => Ok(body),
    }
}
