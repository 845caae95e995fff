//! The term of a value is a text that is equal for equal values, and that sorts as the values of its type do. Search
//! indexes store terms.

use std::fmt::Write as _;

use super::leaf::Leaf;
use super::list;
use crate::domain::decimal::Decimal;
use crate::support::sorting::DynSort;

// The first character of a term gives the type.
pub(crate) const BOOLEAN_TERM: &str = "1";
pub(crate) const NUMBER_TERM: &str = "2";
pub(crate) const TIME_TERM: &str = "3";
pub(crate) const STRING_TERM: &str = "4";

impl Leaf {
    pub(crate) fn term(&self) -> String {
        self.term_within(list::DEPTH_MAX)
    }

    fn term_within(&self, depth_left: usize) -> String {
        let text = || String::from_utf8_lossy(self.content());
        match self {
            Self::Null => "0".to_owned(),
            Self::Boolean(_) => BOOLEAN_TERM.to_owned() + &text(),
            Self::Number(text) => NUMBER_TERM.to_owned() + &Decimal::parse(text).map_or_else(String::new, Decimal::key),
            // Without the Z, a time with fewer decimals sorts first.
            Self::Time(_) => TIME_TERM.to_owned() + text().trim_end_matches('Z'),
            Self::String(_) => STRING_TERM.to_owned() + &text(),
            Self::Bytes(bytes) => format!("5{bytes:x}"),
            Self::List(json) | Self::Object(json) if depth_left > 0 => {
                let item = |(key, item): (_, Self)| (key, item.term_within(depth_left - 1));
                let mut items: Vec<(Option<String>, String)> = list::items(json).map(item).collect();
                if matches!(self, Self::Object(_)) {
                    items.dyn_sort();
                }
                let mut term = format!("6{}", self.type_name());
                for part in items.iter().flat_map(|(key, item)| key.iter().chain([item])) {
                    _ = write!(term, "{}:{part}", part.len());
                }
                term
            }
            Self::List(_) | Self::Object(_) => format!("7{}", text()),
        }
    }

    /// The reverse of [`term`](Self::term), for null, booleans, numbers, times and strings.
    pub(crate) fn of_term(term: &str) -> Self {
        match term.split_at_checked(1).unwrap_or_default() {
            (BOOLEAN_TERM, text) => Self::Boolean(text == "true"),
            (NUMBER_TERM, key) => Decimal::of_key(key).map_or(Self::Null, |text| Self::Number(text.into())),
            (TIME_TERM, text) => Self::Time(format!("{text}Z").into()),
            (STRING_TERM, text) => Self::String(text.to_owned().into()),
            _ => Self::Null,
        }
    }
}
