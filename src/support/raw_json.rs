//! Cuts JSON into the texts of its parts, without a tree. So numbers keep their digits, and members their order.
//!
//! This does without serde_json's feature `raw_value`, which gives one key a special meaning in all JSON that is parsed.

use std::borrow::Cow;
use std::iter::from_fn;

use serde::de::IgnoredAny;
use serde_json::Deserializer;

/// The text of one valid JSON value, without white space around it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Raw<'a>(&'a str);

impl<'a> Raw<'a> {
    pub(crate) fn new(text: &'a str) -> serde_json::Result<Self> {
        serde_json::from_str::<IgnoredAny>(text)?;
        Ok(Self(text.trim_ascii()))
    }

    pub(crate) fn text(self) -> &'a str {
        self.0
    }

    /// The content of a string.
    pub(crate) fn string(self) -> Option<String> {
        self.content().map(Cow::into_owned)
    }

    /// The same, without a copy unless the string has escapes.
    pub(crate) fn content(self) -> Option<Cow<'a, str>> {
        let inside = self.0.strip_prefix('"')?.strip_suffix('"')?;
        if inside.contains('\\') { serde_json::from_str(self.0).ok().map(Cow::Owned) } else { Some(inside.into()) }
    }

    /// Whether it is this string.
    pub(crate) fn is(self, word: &str) -> bool {
        // No character takes more than six bytes for each of its own.
        self.0.len() <= 2 + 6 * word.len() && self.content().is_some_and(|string| string == word)
    }

    pub(crate) fn is_null(self) -> bool {
        self.0 == "null"
    }

    /// The items, if it is a list.
    pub(crate) fn items(self) -> Option<impl Iterator<Item = Self>> {
        self.0.strip_prefix('[').map(parts)
    }

    /// The names and values, if it is an object.
    pub(crate) fn members(self) -> Option<impl Iterator<Item = (Self, Self)>> {
        let mut parts = self.0.strip_prefix('{').map(parts)?;
        Some(from_fn(move || Some((parts.next()?, parts.next()?))))
    }

    /// The text of an object without the members that `take` takes.
    pub(crate) fn without(self, mut take: impl FnMut(Self, Self) -> bool) -> String {
        let mut rest = String::with_capacity(self.0.len());
        rest.push('{');
        for (name, value) in self.members().into_iter().flatten().filter(|(name, value)| !take(*name, *value)) {
            rest.extend([if rest.len() > 1 { "," } else { "" }, name.0, ":", value.0]);
        }
        rest + "}"
    }
}

/// The values up to the closing bracket, whatever separates them.
fn parts(mut rest: &str) -> impl Iterator<Item = Raw<'_>> {
    from_fn(move || {
        let mut values = Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        let (part, after) = rest.split_at(values.byte_offset());
        rest = after.trim_ascii_start().get(1..).unwrap_or_default();
        Some(Raw(part.trim_ascii_start()))
    })
}
