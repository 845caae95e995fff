//! Percent-encodes the URL characters that Riak accepts but the HTTP library rejects. For example, curl sends the quotes
//! in `?q=name_s:"Sea+Star"` unencoded.

use bytes::Bytes;

/// The position in a request line.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum RequestLine {
    #[default]
    Method,
    Path,
    Query,
    AfterUrl,
}

impl RequestLine {
    /// Follows the next bytes of a request head, and reports the index of each byte that must be encoded.
    pub(super) fn scan(&mut self, bytes: &[u8], mut report: impl FnMut(usize)) {
        for (index, byte) in bytes.iter().enumerate() {
            match (*self, *byte) {
                (Self::AfterUrl, _) => return,
                (Self::Method, b' ') => *self = Self::Path,
                (_, b' ' | b'\n') => *self = Self::AfterUrl,
                (Self::Path, b'?') => *self = Self::Query,
                (Self::Path, b'<' | b'>' | b'`') | (Self::Query, b'<' | b'>' | b'"') => report(index),
                _ => {}
            }
        }
    }
}

/// Encodes the bytes at `indexes`, which must be sorted.
pub(super) fn escaped(bytes: &[u8], indexes: &[usize]) -> Bytes {
    let (mut result, mut start) = (Vec::with_capacity(bytes.len() + 2 * indexes.len()), 0);
    for &index in indexes {
        result.extend_from_slice(&bytes[start..index]);
        result.extend_from_slice(percent_encoding::percent_encode_byte(bytes[index]).as_bytes());
        start = index + 1;
    }
    result.extend_from_slice(&bytes[start..]);
    result.into()
}
