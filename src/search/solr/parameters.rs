//! Reads typed values from the parameters of a request.

use std::str::FromStr;

use super::error::{QueryError, excerpt};

/// Names and values. Where one value is expected, the first counts.
#[derive(Clone, Copy)]
pub(crate) struct Parameters<'a>(pub(crate) &'a [(String, String)]);

impl<'a> Parameters<'a> {
    pub(crate) fn all(self, wanted: &str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(name, _)| name == wanted).map(|(_, value)| value.as_str())
    }

    pub(crate) fn get(self, name: &str) -> Option<&'a str> {
        self.all(name).next()
    }

    pub(crate) fn flag(self, name: &str) -> Result<bool, QueryError> {
        match self.get(name) {
            Some("true" | "on" | "yes") => Ok(true),
            None | Some("false" | "off" | "no") => Ok(false),
            Some(value) => Err(invalid(name, value)),
        }
    }

    pub(super) fn number<N: FromStr>(self, name: &str) -> Result<Option<N>, QueryError> {
        self.get(name).map(|value| value.parse().map_err(|_| invalid(name, value))).transpose()
    }

    /// Returns `f.FIELD.NAME` if that parameter is given, and otherwise `NAME`.
    pub(super) fn for_field(self, field: &str, name: &str) -> String {
        let own = format!("f.{field}.{name}");
        if self.get(&own).is_some() { own } else { name.into() }
    }

    pub(super) fn distinct(self, name: &str) -> Vec<&'a str> {
        let mut seen = std::collections::HashSet::new();
        self.all(name).filter(|value| seen.insert(*value)).collect()
    }
}

pub(super) fn invalid(name: &str, value: &str) -> QueryError {
    QueryError(format!("invalid value of {}: '{}'", excerpt(name), excerpt(value)))
}
