//! The properties that Riak lacks. Records store them in one map from names to JSON texts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{CHANGES_RETENTION_MS, EXPIRE_AFTER_MS, EXPIRE_AT_FIELD, INDEXES, Property, Reason};
use crate::domain::query::definition::Definitions;
use crate::support::erlang::json;

/// A year. On Cassandra, one partition has a row for each minute of the retention.
pub(super) const CHANGES_RETENTION_MS_MAX: u64 = 366 * 24 * 3_600_000;
pub(super) const RETENTION_RULE: &str =
    "changes_retention_ms must be a whole number of milliseconds, up to a year, or 0 to disable the change feed";

type Stored = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Extensions {
    /// The age after which objects expire. Zero means never.
    pub(crate) expire_after_ms: Option<u64>,
    /// The register or metadata entry that holds each object's deadline. An empty name turns deadlines off.
    pub(crate) expire_at_field: Option<String>,
    /// How long the change feed keeps its entries. Zero turns the feed off.
    pub(crate) changes_retention_ms: Option<u64>,
    pub(crate) indexes: Option<Definitions>,
    /// Properties without effect, with their values as JSON.
    pub(crate) inert: Stored,
}

impl Property {
    /// The property that Riak lacks with this name and this value in JSON.
    pub(super) fn extension(name: &str, json: &str) -> Result<Self, Reason> {
        let (property, rule) = match name {
            EXPIRE_AFTER_MS => (
                json.parse().ok().map(Self::ExpireAfterMs),
                "expire_after_ms must be a whole number of milliseconds, or 0 to disable expiry",
            ),
            EXPIRE_AT_FIELD => (
                serde_json::from_str(json).ok().map(Self::ExpireAtField),
                "expire_at_field must be the name of a field, or an empty string to disable deadlines",
            ),
            CHANGES_RETENTION_MS => (json.parse().ok().map(Self::ChangesRetentionMs), RETENTION_RULE),
            INDEXES => {
                let invalid = |reason| Reason::Text(format!("indexes is invalid: {reason}"));
                return Definitions::parse(json).map(Self::Indexes).map_err(invalid);
            }
            _ => return Ok(Self::Other(name.to_owned(), json.to_owned())),
        };
        property.ok_or_else(|| Reason::Text(rule.into()))
    }
}

impl Extensions {
    /// Those that have a value, ordered by name.
    pub(super) fn properties(&self) -> impl Iterator<Item = Property> {
        Stored::from(self.clone()).into_iter().map(stored_property)
    }

    /// Sets a property, unless it is one of Riak's.
    pub(super) fn set(&mut self, property: Property) {
        self.inert.remove(property.name());
        match property {
            Property::ExpireAfterMs(ms) => self.expire_after_ms = Some(ms),
            Property::ExpireAtField(name) => self.expire_at_field = Some(name),
            Property::ChangesRetentionMs(ms) => self.changes_retention_ms = Some(ms),
            Property::Indexes(indexes) => self.indexes = Some(indexes),
            Property::Other(name, json) => drop(self.inert.insert(name, json)),
            _ => {}
        }
    }

    pub(crate) fn rename(&mut self, name: &str, new_name: &str) {
        let mut stored = Stored::from(self.clone());
        if let Some(json) = stored.remove(name) {
            stored.insert(new_name.to_owned(), json);
            *self = stored.into();
        }
    }
}

/// A release that did not know a property may have stored an invalid value for it. Such a value has no effect.
fn stored_property((name, json): (String, String)) -> Property {
    Property::extension(&name, &json).unwrap_or(Property::Other(name, json))
}

impl From<Stored> for Extensions {
    fn from(stored: Stored) -> Self {
        let mut extensions = Self::default();
        stored.into_iter().for_each(|entry| extensions.set(stored_property(entry)));
        extensions
    }
}

impl From<Extensions> for Stored {
    fn from(extensions: Extensions) -> Self {
        let Extensions { expire_after_ms, expire_at_field, changes_retention_ms, indexes, mut inert } = extensions;
        let field = expire_at_field.and_then(|name| json::render(&Property::ExpireAtField(name).to_term()).ok());
        let typed = [
            (EXPIRE_AFTER_MS, expire_after_ms.map(|ms| ms.to_string())),
            (EXPIRE_AT_FIELD, field),
            (CHANGES_RETENTION_MS, changes_retention_ms.map(|ms| ms.to_string())),
            (INDEXES, indexes.map(|indexes| indexes.to_json())),
        ];
        inert.extend(typed.into_iter().filter_map(|(name, json)| Some((name.to_owned(), json?))));
        inert
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_kept_also_for_invalid_values() {
        let stored =
            r#"{"a":"[1]","changes_retention_ms":"\"1h\"","expire_after_ms":"5","expire_at_field":"\"\\u00e9\""}"#;
        let mut read: Extensions = serde_json::from_str(stored).unwrap();
        let typed = (read.expire_after_ms, read.expire_at_field.as_deref(), read.changes_retention_ms);
        assert_eq!(typed, (Some(5), Some("é"), None));
        assert_eq!(serde_json::to_string(&read).unwrap(), stored);
        read.set(Property::ChangesRetentionMs(7));
        assert_eq!(serde_json::to_string(&read).unwrap(), stored.replace(r#"\"1h\""#, "7"));
    }
}
