//! Why a query is refused.

use thiserror::Error;

use super::entries::MEMBERS_MAX;

/// The most maps that one query may read without returning or counting them.
pub(crate) const SKIPPED_MAX: usize = 10_000;

#[derive(Debug, Error)]
pub enum QueryError {
    #[error("only a bucket of maps can be queried")]
    NotMaps,
    #[error("`after` is invalid: pass the `next` value from an earlier response to the same query")]
    WrongCursor,
    #[error(
        "the query would read more than {SKIPPED_MAX} maps: add {{\"fields\": {fields}}} to the bucket property \
         `indexes`"
    )]
    NeedsIndex { fields: Box<str> },
    #[error(
        "the query would read more than {SKIPPED_MAX} maps that do not match: add a condition that an index can \
         narrow, unlike not_equals and lacks"
    )]
    TooBroad,
    #[error("the index `{name}` is still being built: try again later")]
    Building { name: Box<str> },
    #[error("an index may have been dropped during the query: try again")]
    IndexChanged,
    /// The store cannot maintain a declared index.
    #[error("{0}")]
    Unsupported(&'static str),
    #[error("a secondary index query cannot use this index, because it {reason}: use the query route of /v1")]
    NotForRiak { reason: &'static str },
    #[error(
        "a secondary index query cannot use this index, because the map `{key}` has more than {MEMBERS_MAX} members \
         in it: remove some, or use the query route of /v1"
    )]
    ManyMembers { key: Box<str> },
}

impl QueryError {
    pub(crate) const NO_UNIQUE_INDEXES: &str = "unique indexes need the embedded store: remove `unique` from `indexes`";
}
