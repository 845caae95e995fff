//! Builds JSON text piece by piece.

use serde_json::Value;

use crate::json::text::push_text;

/// Appends a member of an object. If it is not the first one, a comma comes before it.
pub(super) fn push_member(out: &mut Vec<u8>, name: &str, value: &Value) {
    if out.last().is_some_and(|last| *last != b'{') {
        out.push(b',');
    }
    push_text(out, name.as_bytes());
    out.push(b':');
    let _ = serde_json::to_writer(&mut *out, value);
}
