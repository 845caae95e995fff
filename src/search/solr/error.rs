//! Why a schema, a document or a query is refused.

use std::fmt::Display;

use thiserror::Error;

use crate::domain::printable;

/// A schema is not valid, or cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub(crate) struct SchemaError(pub(super) String);

/// An object does not fit the schema or the limits, and is not indexed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub(crate) struct BadDocument(pub(super) String);

impl BadDocument {
    pub(super) fn of_field(name: impl AsRef<[u8]>, reason: impl Display) -> Self {
        Self(format!("field '{}': {reason}", excerpt(name)))
    }

    pub(crate) fn too_large() -> Self {
        Self("the document exceeds the search memory limit".into())
    }

    /// Whether more memory may help.
    pub(crate) fn is_too_large(&self) -> bool {
        *self == Self::too_large()
    }
}

/// A query is wrong, or asks for what is not supported. The text is Solr's, where it has one.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub(crate) struct QueryError(pub(crate) String);

/// Solr's text for a malformed query begins with this.
pub(super) const SYNTAX_ERROR: &str = "org.apache.solr.search.SyntaxError: ";

impl QueryError {
    /// The text for those who do not expect Solr.
    pub(crate) fn without_class(&self) -> &str {
        self.0.trim_start_matches(SYNTAX_ERROR)
    }

    pub(super) fn unsupported(what: impl Display) -> Self {
        Self(format!("{what} is not supported"))
    }
}

/// The beginning of a client's text, for a message.
pub(super) fn excerpt(text: impl AsRef<[u8]>) -> String {
    const BYTES_MAX: usize = 200;
    match text.as_ref().split_at_checked(BYTES_MAX) {
        Some((beginning, [_, ..])) => printable::line(beginning) + "...",
        _ => printable::line(text),
    }
}
