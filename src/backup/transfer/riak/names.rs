//! The names of objects as text, `TYPE/BUCKET/KEY`: in the lines of a result, and in a file of keys.

use std::fmt::Write as _;

use bytes::Bytes;
use percent_encoding::percent_decode_str;

use crate::domain::key::{BucketName, ObjectName};
use crate::domain::printable;

/// The longest line of a file of keys.
pub(crate) const KEY_LINE_BYTES_MAX: usize = 1024 * 1024;

/// A part of a name. A blank, a control character and a byte that is no text become `%XX`, and so do `special` ones.
fn escaped(part: &[u8], special: &[char]) -> String {
    let mut out = String::new();
    let escape = |bytes: &[u8], out: &mut String| bytes.iter().for_each(|byte| _ = write!(out, "%{byte:02X}"));
    for chunk in part.utf8_chunks() {
        for character in chunk.valid().chars() {
            if special.contains(&character) || character.is_whitespace() || printable::is_control(character) {
                escape(character.encode_utf8(&mut [0; 4]).as_bytes(), &mut out);
            } else {
                out.push(character);
            }
        }
        escape(chunk.invalid(), &mut out);
    }
    out
}

pub(super) fn type_text(name: &[u8]) -> String {
    escaped(name, &['%', '/', '"', '#', '\u{feff}'])
}

pub(super) fn bucket_text(name: &BucketName) -> String {
    format!("{}/{}", type_text(&name.bucket_type), escaped(&name.bucket, &['%', '/']))
}

pub(crate) fn object_text(name: &ObjectName) -> String {
    format!("{}/{}", bucket_text(&name.bucket), escaped(&name.key, &['%']))
}

/// Reads a line of a file of keys. `None` if it is blank or a comment.
///
/// # Errors
/// What is wrong with the line.
pub(crate) fn parse_line(line: &str) -> Result<Option<ObjectName>, &'static str> {
    let line = line.trim_start();
    if line.is_empty() || line.starts_with('#') {
        return Ok(None);
    }
    if line.starts_with('"') {
        return Err("is in quotes: remove the quotes");
    }
    if line.contains('\t') {
        return Err("contains a tab: write only TYPE/BUCKET/KEY, and encode a tab in a name as %09");
    }
    if line.ends_with(char::is_whitespace) {
        // With it and without it, the line names different keys.
        return Err("ends with a space: remove it, or write it as %20 if it is part of the key");
    }
    let is_escape = |after: &str| after.get(..2).is_some_and(|digits| digits.bytes().all(|it| it.is_ascii_hexdigit()));
    if !line.split('%').skip(1).all(is_escape) {
        return Err("has a % without two hexadecimal digits after it: write a literal % as %25");
    }
    let parts = line.splitn(3, '/').filter(|part| !part.is_empty());
    let parts: Vec<Bytes> = parts.map(|part| percent_decode_str(part).collect()).collect();
    let [bucket_type, bucket, key] = parts.try_into().map_err(|_| "is not TYPE/BUCKET/KEY, as in default/users/ann")?;
    Ok(Some(ObjectName { bucket: BucketName { bucket_type, bucket }, key }))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_printed_name_is_read_back(parts in prop::array::uniform3(prop::collection::vec(
            prop_oneof![any::<u8>(), prop::sample::select(b"%/\"# \tab".to_vec())], 1..8,
        ))) {
            let [bucket_type, bucket, key] = parts.map(Bytes::from);
            let name = ObjectName { bucket: BucketName { bucket_type, bucket }, key };
            let text = object_text(&name);
            prop_assert_eq!(&printable::line(&text), &text);
            prop_assert_eq!(parse_line(&text), Ok(Some(name)));
        }
    }
}
