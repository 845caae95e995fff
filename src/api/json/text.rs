//! Writes bytes as JSON. The size is known first, so a large value is refused or gets exactly its memory.

use base64::engine::general_purpose::STANDARD as BASE64;
use base64::write::EncoderWriter;

use super::Dialect;
use crate::support::erlang::json::{escape, escaped_bytes};

/// Beyond so many bytes of JSON, a text whose escapes would make it much longer is written in base64.
const COMPACT_FROM_BYTES: usize = 1024 * 1024;
/// Room for what follows a large value, so that its buffer need not double.
pub(super) const SPARE_BYTES: usize = 4096;
const BASE64_START: &[u8] = br#"{"base64":""#;
const BASE64_END: &[u8] = br#""}"#;

/// Bytes in the form that they get at some place of a document.
pub(super) struct Encoded<'a> {
    form: Form<'a>,
    pub(super) size_bytes: usize,
}

enum Form<'a> {
    Text(&'a str),
    Ascii(&'a str),
    Base64(&'a [u8]),
}

impl<'a> Encoded<'a> {
    /// The form after `offset` bytes of JSON. `None` if the dialect has none for these bytes.
    pub(super) fn new(value: &'a [u8], dialect: Dialect, offset: usize) -> Option<Self> {
        if dialect != Dialect::Riak {
            return Some(Self::extended(value, offset));
        }
        let text = std::str::from_utf8(value).ok()?;
        Some(Self { form: Form::Ascii(text), size_bytes: 2 + text.chars().map(escaped_bytes).sum::<usize>() })
    }

    fn extended(value: &'a [u8], offset: usize) -> Self {
        if let Ok(text) = std::str::from_utf8(value) {
            let size_bytes = text_bytes(value);
            let is_short = offset + size_bytes <= COMPACT_FROM_BYTES;
            if is_short || size_bytes <= (value.len() * 7 / 4).max(base64_bytes(value)) {
                return Self { form: Form::Text(text), size_bytes };
            }
        }
        Self { form: Form::Base64(value), size_bytes: base64_bytes(value) }
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        if self.size_bytes > out.len().max(COMPACT_FROM_BYTES) {
            out.reserve_exact(self.size_bytes + SPARE_BYTES);
        }
        let mut value = match self.form {
            Form::Text(text) => return push_str(out, text),
            Form::Ascii(text) => return push_ascii(out, text),
            Form::Base64(value) => value,
        };
        out.extend_from_slice(BASE64_START);
        // Writes to memory never fail. The encoder writes the last characters when it is dropped.
        let _ = std::io::copy(&mut value, &mut EncoderWriter::new(&mut *out, &BASE64));
        out.extend_from_slice(BASE64_END);
    }
}

/// The size of what [`push_text`] appends for UTF-8.
pub(super) fn text_bytes(value: &[u8]) -> usize {
    // Without branches and with narrow sums, the compiler uses vector instructions.
    let added = |byte: u8| {
        let has_letter = (8..=13).contains(&byte) & (byte != 11);
        u16::from(has_letter | (byte == b'"') | (byte == b'\\')) + 5 * u16::from((byte < b' ') & !has_letter)
    };
    let of_chunk = |chunk: &[u8]| usize::from(chunk.iter().copied().map(added).sum::<u16>());
    2 + value.len() + value.chunks(4096).map(of_chunk).sum::<usize>()
}

fn base64_bytes(value: &[u8]) -> usize {
    BASE64_START.len() + value.len().div_ceil(3) * 4 + BASE64_END.len()
}

/// Appends a text in quotes. It must be UTF-8.
pub(crate) fn push_text(out: &mut Vec<u8>, bytes: &[u8]) {
    push_str(out, &String::from_utf8_lossy(bytes));
}

fn push_str(out: &mut Vec<u8>, text: &str) {
    // Writes to memory never fail.
    let _ = serde_json::to_writer(out, text);
}

/// Appends a text in quotes, with Riak's escapes.
pub(crate) fn push_ascii(out: &mut Vec<u8>, text: &str) {
    out.push(b'"');
    text.chars().for_each(|character| escape(character, |byte| out.push(byte)));
    out.push(b'"');
}

/// Appends any bytes, as a text or as `{"base64": "…"}`.
pub(crate) fn push_bytes(out: &mut Vec<u8>, value: &[u8]) {
    Encoded::extended(value, out.len()).push(out);
}

/// Appends a list.
pub(crate) fn push_list<T>(out: &mut Vec<u8>, items: impl IntoIterator<Item = T>, push: impl Fn(&mut Vec<u8>, T)) {
    out.push(b'[');
    for (index, item) in items.into_iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        push(out, item);
    }
    out.push(b']');
}

/// Puts JSON between two texts, without a copy of it.
pub(crate) fn enclosed(head: &[u8], mut json: Vec<u8>, tail: &[u8]) -> Vec<u8> {
    json.reserve_exact(head.len() + tail.len());
    json.splice(..0, head.iter().copied());
    json.extend_from_slice(tail);
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(value: &[u8], dialect: Dialect, offset: usize) -> String {
        let (Some(encoded), mut out) = (Encoded::new(value, dialect, offset), Vec::new()) else { return String::new() };
        encoded.push(&mut out);
        assert_eq!(out.len(), encoded.size_bytes, "{value:?}");
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn the_size_is_known_before() {
        let all: Vec<u8> = (0..=255).collect();
        for value in (0..256).map(|end| &all[..end]).chain(["é🌊".as_bytes(), &"🌊".as_bytes()[..3]]) {
            for (dialect, offset) in [(Dialect::Riak, 0), (Dialect::Web, 0), (Dialect::Web, COMPACT_FROM_BYTES)] {
                written(value, dialect, offset);
            }
        }
    }

    #[test]
    fn only_large_documents_trade_escapes_for_base64() {
        assert_eq!(written(&[0; 6], Dialect::Web, 0), format!("\"{}\"", r"\u0000".repeat(6)));
        assert_eq!(written(&[0; 6], Dialect::Web, COMPACT_FROM_BYTES), r#"{"base64":"AAAAAAAA"}"#);
        assert!(written(&[0; 6], Dialect::Riak, COMPACT_FROM_BYTES).starts_with('"'));
        assert!(
            written(br#"{"a":"b","c":"d"}"#.repeat(99).as_slice(), Dialect::Web, COMPACT_FROM_BYTES).starts_with('"')
        );
    }
}
