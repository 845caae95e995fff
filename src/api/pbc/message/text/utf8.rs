//! Makes non-ASCII text readable. The text format's printer writes every non-ASCII byte as an octal escape.

use crate::domain::printable;

/// Decodes those escapes in each string that is printable UTF-8. Binary strings, such as contexts, stay escaped.
pub(super) fn unescape_utf8(printed: &str) -> String {
    // A quote never occurs inside a character, so it does no harm to split at escaped quotes too.
    printed.split_inclusive('"').map(|part| unescaped(part).unwrap_or_else(|| part.to_owned())).collect()
}

fn unescaped(part: &str) -> Option<String> {
    let (mut bytes, mut rest) = (Vec::new(), part.as_bytes());
    loop {
        rest = match rest {
            [b'\\', b'\\', rest @ ..] => {
                bytes.extend(br"\\");
                rest
            }
            [b'\\', high @ b'2'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                bytes.push((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'));
                rest
            }
            [byte, rest @ ..] => {
                bytes.push(*byte);
                rest
            }
            [] => return String::from_utf8(bytes).ok().filter(|text| !text.contains(printable::is_control)),
        };
    }
}
