//! Builds JSON text piece by piece.

use serde_json::Value;

/// Appends a text in quotes. JSON can only have UTF-8, so other bytes are replaced with a special character. The rest
/// of the answer stays useful.
pub(super) fn push_text(out: &mut Vec<u8>, bytes: &[u8]) {
    // Writes to memory never fail.
    let _ = serde_json::to_writer(&mut *out, &String::from_utf8_lossy(bytes));
}

/// Appends a member of an object. If it is not the first one, a comma comes before it.
pub(super) fn push_member(out: &mut Vec<u8>, name: &str, value: &Value) {
    if out.last().is_some_and(|last| *last != b'{') {
        out.push(b',');
    }
    push_text(out, name.as_bytes());
    out.push(b':');
    let _ = serde_json::to_writer(&mut *out, value);
}
