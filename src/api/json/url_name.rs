//! Names in the paths of `/v1`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use super::field::BASE64_PREFIX;

/// No URL can have the first three as a segment, since clients remove them even if they are percent-encoded.
fn needs_base64(name: &[u8]) -> bool {
    matches!(name, b"" | b"." | b"..") || name.starts_with(BASE64_PREFIX)
}

/// Only names that [`segment`] writes as base64 are read so. All others stand for themselves.
pub(crate) fn parse(segment: &str) -> Bytes {
    let name: Vec<u8> = percent_decode_str(segment).collect();
    let decoded = name.strip_prefix(BASE64_PREFIX).and_then(|encoded| BASE64.decode(encoded).ok());
    decoded.filter(|decoded| needs_base64(decoded)).unwrap_or(name).into()
}

pub(crate) fn segment(name: &[u8]) -> String {
    let encoded = needs_base64(name).then(|| [BASE64_PREFIX, BASE64.encode(name).as_bytes()].concat());
    percent_encode(encoded.as_deref().unwrap_or(name), NON_ALPHANUMERIC).to_string()
}

#[cfg(test)]
#[test]
fn every_name_has_a_segment() {
    for name in [&b""[..], b".", b"..", b"...", b"a+b /%2F\xff", b"base64:", b"base64:Lg==", b"base64:YQ=="] {
        assert_eq!(parse(&segment(name)), name);
    }
    assert_eq!([parse("a+b"), parse("base64:YQ=="), parse("base64:Lg==")], ["a+b", "base64:YQ==", "."]);
}
