//! The values of a document that are stored whole, in a register or a flag.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use chrono::{DateTime, Datelike, SecondsFormat, Utc};

use crate::domain::decimal::Decimal;
use crate::domain::dot::Time;
use crate::domain::tag::{Tag, TypedValue};
use crate::support::raw_json::Raw;

const BASE64_NAME: &str = "$base64:";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Leaf {
    Null,
    Boolean(bool),
    /// The JSON text of a number.
    Number(Bytes),
    /// An RFC 3339 time in UTC, with the fewest of 3, 6 or 9 decimals.
    Time(Bytes),
    /// Valid UTF-8.
    String(Bytes),
    Bytes(Bytes),
    /// The compact JSON text of a list, in the form of a document.
    List(Bytes),
    /// The same for an object inside a list.
    Object(Bytes),
}

impl Leaf {
    /// A set member, or another text without a tag.
    pub(crate) fn of_text(text: Bytes) -> Self {
        if str::from_utf8(&text).is_ok() { Self::String(text) } else { Self::Bytes(text) }
    }

    pub(super) fn of_register(text: Option<&Bytes>, tag: Option<Tag>) -> Self {
        let Some(text) = text else { return Self::Null };
        let leaf = match (tag, &text[..]) {
            (Some(Tag::String), _) => None,
            (Some(Tag::Bytes), _) => Some(Self::Bytes(text.clone())),
            (Some(Tag::Time), _) => text.is_ascii().then(|| Self::Time(text.clone())),
            (_, b"null") => Some(Self::Null),
            (_, [b'[', .., b']']) => list_of_register(text, tag.is_some()).map(Self::List),
            (Some(Tag::Json), _) => Self::number(text.clone()),
            (None, _) => is_untagged_number(text).then(|| Self::Number(text.clone())),
        };
        leaf.unwrap_or_else(|| Self::of_text(text.clone()))
    }

    /// The register that is read as this value. `None` for a boolean.
    pub(super) fn to_register(&self) -> Option<TypedValue> {
        let (text, tag) = match self {
            Self::Boolean(_) => return None,
            Self::Null => (&Bytes::from_static(b"null"), None),
            Self::Number(text) => (text, (!is_untagged_number(text)).then_some(Tag::Json)),
            Self::Time(text) => (text, Some(Tag::Time)),
            Self::String(text) => (text, Tag::of_string(text)),
            Self::Bytes(text) => (text, Some(Tag::Bytes)),
            Self::List(text) | Self::Object(text) => (text, text.contains(&b'$').then_some(Tag::Json)),
        };
        Some(TypedValue { text: text.clone(), tag })
    }

    /// `None` unless the text is a JSON number within the limit on digits.
    pub(crate) fn number(text: Bytes) -> Option<Self> {
        let has_leading_zero = matches!(text.strip_prefix(b"-").unwrap_or(&text), [b'0', b'0'..=b'9', ..]);
        (!has_leading_zero && Decimal::parse_limited(&text).is_some()).then_some(Self::Number(text))
    }

    /// Parses an RFC 3339 time with any offset.
    pub(crate) fn time(text: &str) -> Option<Self> {
        Self::of_time(DateTime::parse_from_rfc3339(text).ok()?.to_utc())
    }

    /// The time in whole milliseconds, which every language can represent.
    pub(crate) fn now(time: Time) -> Self {
        let time = DateTime::from_timestamp_millis((time.0 / 1000).cast_signed());
        time.and_then(Self::of_time).unwrap_or(Self::Null)
    }

    fn of_time(time: DateTime<Utc>) -> Option<Self> {
        let nanos = time.timestamp_subsec_nanos();
        let format = if nanos.is_multiple_of(1_000_000) { SecondsFormat::Millis } else { SecondsFormat::AutoSi };
        // Python's times have neither the year 0 nor leap seconds.
        let is_valid = (1..=9999).contains(&time.year()) && nanos < 1_000_000_000;
        is_valid.then(|| Self::Time(time.to_rfc3339_opts(format, true).into()))
    }

    /// The text or bytes of the value, without quotes.
    pub(crate) fn content(&self) -> &[u8] {
        match self {
            Self::Null => b"null",
            Self::Boolean(true) => b"true",
            Self::Boolean(false) => b"false",
            Self::Number(text)
            | Self::Time(text)
            | Self::String(text)
            | Self::Bytes(text)
            | Self::List(text)
            | Self::Object(text) => text,
        }
    }

    /// The set member that equals this value.
    pub(crate) fn as_member(&self) -> Option<&Bytes> {
        if let Self::String(member) | Self::Bytes(member) = self { Some(member) } else { None }
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::Time(_) => "time",
            Self::String(_) => "string",
            Self::Bytes(_) => "bytes",
            Self::List(_) => "list",
            Self::Object(_) => "object",
        }
    }

    /// Appends the value as JSON.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let (head, text, tail) = match self {
            // This is many times as fast as `String::from_utf8_lossy`.
            Self::String(text) => ("", encoding_rs::UTF_8.decode_without_bom_handling(text).0, ""),
            Self::Time(text) => (r#"{"$time":"#, String::from_utf8_lossy(text), "}"),
            Self::Bytes(bytes) => (r#"{"$bytes":"#, BASE64_STANDARD.encode(bytes).into(), "}"),
            _ => return out.extend_from_slice(self.content()),
        };
        out.extend_from_slice(head.as_bytes());
        // Writes to memory never fail.
        _ = serde_json::to_writer(&mut *out, &text);
        out.extend_from_slice(tail.as_bytes());
    }
}

/// The list that a register holds, if its text is compact JSON. Without a tag, the keys of its objects are not escaped.
fn list_of_register(text: &Bytes, has_tag: bool) -> Option<Bytes> {
    Raw::new(str::from_utf8(text).ok()?).ok()?;
    let (mut string_start, mut is_escaped) = (None, false);
    let (mut escaped, mut copied) = (Vec::new(), 0);
    for (at, byte) in text.iter().enumerate() {
        match (string_start, byte) {
            (None, b'"') => string_start = Some(at + 1),
            (None, byte) if byte.is_ascii_whitespace() => return None,
            (Some(start), b'"') if !is_escaped => {
                if !has_tag && text[start] == b'$' && text.get(at + 1) == Some(&b':') {
                    escaped.extend_from_slice(&text[copied..=start]);
                    copied = start;
                }
                string_start = None;
            }
            _ => is_escaped = *byte == b'\\' && !is_escaped,
        }
    }
    Some(if copied == 0 { text.clone() } else { [&escaped, &text[copied..]].concat().into() })
}

/// Whether the text is a number exactly as Python or JavaScript print it.
fn is_untagged_number(text: &[u8]) -> bool {
    let digits = |text: &[u8]| text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    let (whole, rest) = unsigned.split_at(digits(unsigned));
    if matches!(whole, [] | [b'0', _, ..]) {
        return false;
    }
    let (fraction, exponent) = match rest {
        [] => return text != b"-0",
        [b'.', rest @ ..] if digits(rest) > 0 => rest.split_at(digits(rest)),
        _ => (&[][..], rest),
    };
    let is_shortest = !fraction.ends_with(b"0");
    let has_form = match exponent {
        [] => is_shortest || fraction == b"0",
        [b'e', b'+' | b'-', power @ ..] => is_shortest && whole.len() == 1 && (1..=3).contains(&power.len()),
        _ => false,
    };
    let is_finite = || str::from_utf8(text).is_ok_and(|text| text.parse().is_ok_and(f64::is_finite));
    let significant = whole.iter().chain(fraction).skip_while(|digit| **digit == b'0').count();
    has_form && significant <= 17 && (exponent.is_empty() || is_finite())
}

/// A name as the key of a JSON object. Keys that start with a single `$` are reserved for types and operations.
pub(crate) fn name_text(name: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(name) {
        Ok(text) if text.starts_with('$') => format!("${text}").into(),
        Ok(text) => text.into(),
        Err(_) => format!("{BASE64_NAME}{}", BASE64_STANDARD.encode(name)).into(),
    }
}

/// The reverse of [`name_text`]. `None` if the key is reserved.
pub(crate) fn parse_name(key: &Bytes) -> Option<Bytes> {
    match &key[..] {
        [b'$', b'$', ..] => Some(key.slice(1..)),
        [b'$', ..] => BASE64_STANDARD.decode(key.strip_prefix(BASE64_NAME.as_bytes())?).ok().map(Bytes::from),
        _ => Some(key.clone()),
    }
}
