//! The permissions and error texts of Riak Search.

use crate::domain::search::attached_text;
use crate::search::SearchError;
use crate::security::{Access, Permission, Place};
use crate::support::erlang::print::{binary, text};

/// Where `search.admin` is needed.
pub(crate) const INDEXES: Place<'static> = Place::Type(b"index");
pub(crate) const SCHEMAS: Place<'static> = Place::Type(b"schema");

/// Where `search.query` is needed.
pub(crate) fn index_place(index: &[u8]) -> Place<'_> {
    Place::Bucket(b"index", index)
}

/// Whether a user may know that an index exists.
pub(crate) fn may_see_index(access: &Access, index: &[u8]) -> bool {
    access.require(Permission::SEARCH_ADMIN, INDEXES).is_ok()
        || access.require(Permission::SEARCH_QUERY, index_place(index)).is_ok()
}

/// The text of an error about the index or schema `name`, as far as both front ends agree on it.
pub(crate) fn error_text(error: &SearchError, name: &[u8]) -> String {
    match error {
        SearchError::NoIndex => format!("No index {} found.", binary(name)),
        SearchError::IndexName => "Invalid character in index name".into(),
        SearchError::SchemaName if name.contains(&b'/') => "Invalid character '/' in schema name".into(),
        SearchError::NotCreatedInTime(timeout) => {
            format!("Index {} not created on all the nodes within {} ms timeout", text(name), timeout.as_millis())
        }
        SearchError::Attached(buckets) => attached_text(buckets),
        SearchError::Engine(error) => super::store_error::stream_error(error),
        _ => error.to_string(),
    }
}
