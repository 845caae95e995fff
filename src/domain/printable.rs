//! Makes text from clients safe for terminals and logs.
//!
//! The escapes of characters are those of JSON and TOML. So a document in these formats keeps its meaning.

use std::fmt::Write as _;

/// Whether a character moves the cursor, begins a command to the terminal, or changes the direction of what follows.
pub(crate) fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The text in one line, with escapes for control characters and for bytes that are no UTF-8.
pub(crate) fn line(text: impl AsRef<[u8]>) -> String {
    escape(text.as_ref(), &[])
}

/// The same, but line feeds and tabs stay.
pub(crate) fn lines(text: impl AsRef<[u8]>) -> String {
    escape(text.as_ref(), &['\n', '\t'])
}

fn escape(text: &[u8], kept: &[char]) -> String {
    let mut out = String::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                _ if !is_control(character) || kept.contains(&character) => out.push(character),
                '\n' | '\r' | '\t' => out.extend(character.escape_default()),
                _ => _ = write!(out, "\\u{:04x}", u32::from(character)),
            }
        }
        out.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    out
}
