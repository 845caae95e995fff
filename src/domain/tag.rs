//! The type of the text in a register.
//!
//! A tag is a member cell inside the register's field. It applies only to the register cell that has the same dot, so
//! a value and its type win together. Without a tag, the text itself decides the type.

use bytes::Bytes;

use crate::domain::cell::Element;
use crate::domain::decimal::Decimal;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tag {
    String,
    /// A number or a list.
    Json,
    Time,
    Bytes,
}

/// A register value that is not an ordinary string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypedValue {
    pub text: Bytes,
    pub tag: Option<Tag>,
}

impl Tag {
    pub(crate) const ALL: [Self; 4] = [Self::String, Self::Json, Self::Time, Self::Bytes];

    /// Exports contain these names, and cells contain their first letters.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Json => "json",
            Self::Time => "time",
            Self::Bytes => "bytes",
        }
    }

    fn member(self) -> &'static [u8] {
        &self.name().as_bytes()[..1]
    }

    pub(crate) fn element(self) -> Element {
        Element::Member(Bytes::from_static(self.member()))
    }

    pub(crate) fn of_member(member: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|tag| tag.member() == member)
    }

    /// The tag of a string, if the string could be mistaken for a number, a list or null.
    #[inline]
    pub(crate) fn of_string(text: &[u8]) -> Option<Self> {
        let is_ambiguous = match text {
            [b'[', .., b']'] | b"null" => true,
            [b'0'..=b'9' | b'-', .., b'0'..=b'9'] | [b'0'..=b'9'] => Decimal::parse(text).is_some(),
            _ => false,
        };
        is_ambiguous.then_some(Self::String)
    }
}
