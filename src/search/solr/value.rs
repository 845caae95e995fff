//! The types of values that are indexed whole. Each value has a *term*: a text that sorts as the value does.

use std::borrow::Cow;
use std::fmt::{Debug, LowerExp};
use std::str::FromStr;
use std::time::Duration;

use super::date;
use super::error::{QueryError, excerpt};
use crate::domain::datatype::document::Leaf;

const SIGN: u64 = 1 << 63;
const TRUE_WORDS: [&str; 8] = ["true", "on", "yes", "enable", "enabled", "1", "t", "y"];
const FALSE_WORDS: [&str; 8] = ["false", "off", "no", "disable", "disabled", "0", "f", "n"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scalar {
    Str,
    Bool,
    Int,
    Long,
    Float,
    Double,
    Date,
    /// Any value of a map's document.
    Json,
}

impl Scalar {
    /// The term of a value, or `None` if the text is not of this type.
    pub(super) fn term(self, text: &str, now: Duration) -> Option<Cow<'_, str>> {
        let of_integer = |integer: i64| integer.cast_unsigned() ^ SIGN;
        let of_float = |float: f64| if float.is_sign_negative() { !float.to_bits() } else { float.to_bits() ^ SIGN };
        let bits = match self {
            Self::Str | Self::Json => return Some(text.into()),
            Self::Bool => return Some(if is_true_in_solr(text) { "T" } else { "F" }.into()),
            Self::Int => of_integer(text.parse::<i32>().ok()?.into()),
            Self::Long => of_integer(text.parse().ok()?),
            Self::Float => of_float(parse_float::<f32>(text)?.into()),
            Self::Double => of_float(parse_float(text)?),
            Self::Date => of_integer(date::parse(text, now)?),
        };
        Some(format!("{bits:016x}").into())
    }

    /// The term of 0 or of 1970, if this is a type of numbers or dates.
    pub(super) fn zero(self) -> Option<String> {
        self.is_numeric().then(|| format!("{SIGN:016x}"))
    }

    pub(super) fn is_numeric(self) -> bool {
        !matches!(self, Self::Str | Self::Bool | Self::Json)
    }

    /// The value of a term, as answers show it.
    pub(crate) fn text(self, term: &str) -> Cow<'_, str> {
        let (integer, float) = (|| integer_of(term), || float_of(term));
        match self {
            Self::Str => term.into(),
            Self::Bool => if term == "T" { "true" } else { "false" }.into(),
            Self::Int | Self::Long => integer().to_string().into(),
            Self::Float => print_float(float() as f32).into(),
            Self::Double => print_float(float()).into(),
            Self::Date => date::print(integer()).into(),
            Self::Json => {
                let mut json = Vec::new();
                Leaf::of_term(term).write(&mut json);
                String::from_utf8_lossy(&json).into_owned().into()
            }
        }
    }

    /// The error for a text in a query that has no term.
    pub(super) fn invalid(self, text: &str) -> QueryError {
        QueryError(match self {
            Self::Date => format!("Invalid Date String:'{}'", excerpt(text)),
            _ => format!("Invalid Number: {}", excerpt(text)),
        })
    }

    /// Explains why a value in an object has no term. The reason is logged, so it does not include the value.
    pub(super) fn mismatch_reason(self, text: &str) -> String {
        let advice = match self {
            Self::Int if text.parse::<i64>().is_ok() => ": it exceeds 32 bits, so use the type long in the schema",
            Self::Date => ": use the form 2014-06-15T12:30:45Z",
            _ => "",
        };
        format!("the value is not of the type {}{advice}", self.name())
    }

    /// Whether the text is a word such as `yes`, which means true but is indexed as false.
    pub(super) fn misreads_as_false(self, text: &str) -> bool {
        self == Self::Bool && !is_true_in_solr(text) && boolean_word(text) == Some(true)
    }

    /// The name of the type in Solr's XML.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Str | Self::Json => "str",
            Self::Bool => "bool",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Date => "date",
        }
    }
}

fn is_true_in_solr(text: &str) -> bool {
    text.starts_with(['t', 'T', '1'])
}

/// The meaning of a common word for the state of a flag.
pub(super) fn boolean_word(word: &str) -> Option<bool> {
    let is_in = |words: &[&str]| words.iter().any(|known| known.eq_ignore_ascii_case(word));
    if is_in(&TRUE_WORDS) { Some(true) } else { is_in(&FALSE_WORDS).then_some(false) }
}

/// The value of the term of an integer or a date.
pub(super) fn integer_of(term: &str) -> i64 {
    (u64::from_str_radix(term, 16).unwrap_or(SIGN) ^ SIGN).cast_signed()
}

/// The value of the term of a float.
pub(super) fn float_of(term: &str) -> f64 {
    let bits = u64::from_str_radix(term, 16).unwrap_or(SIGN);
    f64::from_bits(if bits < SIGN { !bits } else { bits ^ SIGN })
}

/// Reads a float as Java does.
fn parse_float<F: FromStr>(text: &str) -> Option<F> {
    let text = text.trim_ascii();
    match text.trim_start_matches(['+', '-']) {
        "NaN" | "Infinity" => text.parse().ok(),
        word if word.starts_with(char::is_alphabetic) => None,
        _ => text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text).parse().ok(),
    }
}

/// Prints a float as Java does.
pub(crate) fn print_float<F: Copy + Debug + LowerExp + Into<f64>>(float: F) -> String {
    let size = float.into().abs();
    if size == 0.0 || !size.is_finite() || (1e-3..1e7).contains(&size) {
        return format!("{float:?}").replace("inf", "Infinity");
    }
    let text = format!("{float:e}");
    text.replace('e', if text.contains('.') { "E" } else { ".0E" })
}
