//! Names in the paths of `/v1`.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use super::field::BASE64_PREFIX;

/// Clients remove the first three from a URL, even if they are percent-encoded. Proxies may decode a slash and then
/// resolve `..`, or refuse a zero byte.
fn needs_base64(name: &[u8]) -> bool {
    matches!(name, b"" | b"." | b"..")
        || name.starts_with(BASE64_PREFIX)
        || name.iter().any(|byte| b"/\\\0".contains(byte))
}

/// Only names that [`segment`] writes as base64 are read so. All others stand for themselves.
pub(crate) fn parse(segment: &str) -> Bytes {
    let name: Vec<u8> = percent_decode_str(segment).collect();
    let decoded =
        name.strip_prefix(BASE64_PREFIX).and_then(|text| URL_SAFE.decode(text).or_else(|_| STANDARD.decode(text)).ok());
    decoded.filter(|decoded| needs_base64(decoded)).unwrap_or(name).into()
}

pub(crate) fn segment(name: &[u8]) -> String {
    let encoded = needs_base64(name).then(|| [BASE64_PREFIX, URL_SAFE.encode(name).as_bytes()].concat());
    percent_encode(encoded.as_deref().unwrap_or(name), NON_ALPHANUMERIC).to_string()
}

#[cfg(test)]
#[test]
fn every_name_has_a_segment() {
    for name in [
        &b""[..],
        b".",
        b"..",
        b"...",
        b"a+b /%2F\xff",
        b"/\xff\xff",
        b"a+b %2F\xff",
        b"base64:",
        b"base64:Lg==",
        b"base64:YQ==",
    ] {
        assert_eq!(parse(&segment(name)), name);
        assert!(!segment(name).contains("%2F"), "{name:?}");
    }
    assert_eq!([parse("a+b"), parse("base64:YQ=="), parse("base64:Lg==")], ["a+b", "base64:YQ==", "."]);
}
