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
            Some(_) => TextError(format!("{name} has no code: it is only a part of other messages")),
            None if name.parse::<u64>().is_ok() => TextError(format!("no message has the code {name}")),
            None => unknown_message(name, Code::ALL.iter().map(|code| code.name().to_owned())),
        };
        let is_meant = |code: &&Code| code.name() == name || name.parse() == Ok(code.number());
        let code = *Code::ALL.iter().find(is_meant).ok_or_else(unknown)?;
        let at = |offset, reason| TextError(format!("{name}, {}: {reason}", position(text, offset)));
        if let Some(offset) = too_deep(text) {
            return Err(at(offset, format!("more than {NESTING_MAX} messages are nested")));
        }
        let fields = DynamicMessage::parse_text_format(descriptor(code, layout).ok_or_else(unknown)?, text);
        let fields = fields.map_err(|error| {
            let offset = error.labels().and_then(|mut labels| labels.next()).map_or(text.len(), |label| label.offset());
            at(offset, format!("{error}{}", advice(&error, pool(layout)).unwrap_or_default()))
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
        ["field ", "adds", _, "MapOp", ""] => Some(": only the preview layout has it".to_owned()),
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

/// The offset of the first bracket that is nested too deep.
fn too_deep(text: &str) -> Option<usize> {
    // `until` is the byte that ends the current string or comment.
    let (mut bytes, mut depth, mut until) = (text.bytes().enumerate(), 0_usize, None);
    while let Some((offset, byte)) = bytes.next() {
        match (until, byte) {
            (Some(b'"' | b'\''), b'\\') => drop(bytes.next()),
            (Some(end), _) => until = Some(end).filter(|end| *end != byte),
            (None, b'"' | b'\'') => until = Some(byte),
            (None, b'#') => until = Some(b'\n'),
            (None, b'{' | b'<') if depth == NESTING_MAX => return Some(offset),
            (None, b'{' | b'<') => depth += 1,
            (None, b'}' | b'>') => depth = depth.saturating_sub(1),
            (None, _) => {}
        }
    }
    None
}
