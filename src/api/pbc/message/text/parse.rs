//! Parses the text of a message, and explains its mistakes.

use miette::Diagnostic;
use prost_reflect::text_format::ParseError;
use prost_reflect::{DescriptorPool, DynamicMessage};

use super::schema::{descriptor, pool};
use super::{AnyMessage, TextError};
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::map_op::MapOpLayout;

/// The parser is recursive, and has no limit of its own.
const NESTING_MAX: usize = 500;

impl AnyMessage {
    /// Parses the fields of the message with this name or code.
    ///
    /// # Errors
    /// With the position of the mistake, and the nearest name if one is unknown.
    pub(crate) fn parse(name: &str, text: &str, layout: MapOpLayout) -> Result<Self, TextError> {
        let unknown = || match pool(layout).get_message_by_name(name) {
            Some(_) => TextError(format!(
                "{name} cannot be sent alone: it is only a part of other messages, so it has no message code"
            )),
            None if name.parse::<u64>().is_ok() => TextError(format!("no message has the code {name}")),
            None => unknown_message(name, Code::ALL.iter().map(|code| code.name().to_owned())),
        };
        let is_meant = |code: &&Code| code.name() == name || name.parse() == Ok(code.number());
        let code = *Code::ALL.iter().find(is_meant).ok_or_else(unknown)?;
        let text: &str = &with_line_feeds(text);
        let at = |offset, reason| TextError(format!("{name}, {}: {reason}", position(text, offset)));
        if let Some(offset) = too_deep(text) {
            return Err(at(offset, format!("more than {NESTING_MAX} messages are nested")));
        }
        let fields = DynamicMessage::parse_text_format(descriptor(code, layout).ok_or_else(unknown)?, text);
        let fields = fields.map_err(|error| {
            let offset = error.labels().and_then(|mut labels| labels.next()).map_or(text.len(), |label| label.offset());
            let reason = text.get(offset..).and_then(unexpected_character);
            at(offset, reason.unwrap_or_else(|| format!("{error}{}", advice(&error, pool(layout)).unwrap_or_default())))
        })?;
        Ok(Self { code, layout, fields })
    }
}

pub(super) fn unknown_message(name: &str, known: impl Iterator<Item = String>) -> TextError {
    TextError(format!("there is no message {name:?}{}", nearest(name, known).unwrap_or_default()))
}

fn position(text: &str, offset: usize) -> String {
    let before = text.get(..offset).unwrap_or(text);
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    match text.trim_end().contains('\n') {
        true => format!("line {}, column {column}", before.matches('\n').count() + 1),
        false => format!("column {column}"),
    }
}

/// The error has the unknown name and its owner only in its text, between quotes.
fn advice(error: &ParseError, pool: &DescriptorPool) -> Option<String> {
    match error.to_string().split('\'').collect::<Vec<_>>()[..] {
        ["field ", "adds", _, "MapOp", ""] => {
            Some(": this field is not in the released layout of MapOp; only the preview layout has it".to_owned())
        }
        ["field ", name, _, message, ""] => {
            nearest(name, pool.get_message_by_name(message)?.fields().map(|field| field.name().to_owned()))
        }
        ["value ", name, _, values, ""] => {
            nearest(name, pool.get_enum_by_name(values)?.values().map(|value| value.name().to_owned()))
        }
        _ => None,
    }
}

fn nearest(name: &str, known: impl Iterator<Item = String>) -> Option<String> {
    let name = name.to_lowercase();
    let scored = known.map(|known| (strsim::jaro_winkler(&name, &known.to_lowercase()), known));
    scored.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, known)| format!("; the nearest name is {known}"))
}

/// Names a non-ASCII character at the position of an error. Text copied from a web page often contains one.
fn unexpected_character(rest: &str) -> Option<String> {
    let character = rest.chars().next().filter(|character| !character.is_ascii())?;
    let (name, advice) = match character {
        '\u{2018}'..='\u{201f}' | '«' | '»' => ("typographic quote", "use \" or '"),
        '\u{a0}' | '\u{202f}' => ("no-break space", "use an ordinary space"),
        _ => ("character", "only ASCII is allowed outside strings"),
    };
    Some(format!("unexpected {name} (U+{:04X}): {advice}", u32::from(character)))
}

/// Converts lines that end in CR alone to LF. A CR inside a string is part of the value.
pub(crate) fn with_line_feeds(text: &str) -> String {
    let mut converted = text.to_owned();
    for (offset, byte) in syntax_bytes(text) {
        if byte == b'\r' && text.as_bytes().get(offset + 1) != Some(&b'\n') {
            converted.replace_range(offset..=offset, "\n");
        }
    }
    converted
}

/// The offset of the first bracket that is nested too deep.
fn too_deep(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    for (offset, byte) in syntax_bytes(text) {
        match byte {
            b'{' | b'<' if depth == NESTING_MAX => return Some(offset),
            b'{' | b'<' => depth += 1,
            b'}' | b'>' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    None
}

/// The bytes outside strings and comments, with their offsets.
fn syntax_bytes(text: &str) -> impl Iterator<Item = (usize, u8)> {
    // `opener` is the byte that began the current string or comment.
    let (mut opener, mut is_escaped) = (None, false);
    text.bytes().enumerate().filter(move |&(_, byte)| {
        match (opener, byte) {
            _ if is_escaped => is_escaped = false,
            (Some(b'"' | b'\''), b'\\') => is_escaped = true,
            (Some(b'"'), b'"') | (Some(b'\''), b'\'') | (Some(b'#'), b'\n' | b'\r') => opener = None,
            (None, b'"' | b'\'' | b'#') => opener = Some(byte),
            _ => {}
        }
        opener.is_none()
    })
}
