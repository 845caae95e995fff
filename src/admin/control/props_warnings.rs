//! Warnings about properties that were accepted, but do not take effect everywhere.

use super::admin::bucket_types::change_of;
use crate::domain::printable::line;
use crate::domain::props::{BucketProps, Property, PropsChange};
use crate::engine::Buckets;

const BUCKETS_SHOWN_MAX: usize = 100;

/// The warnings for `{"props":{…}}` that a command has just set.
pub(super) fn of_command(buckets: &Buckets, updated_type: Option<&str>, props_json: &str) -> Vec<String> {
    let change = change_of(props_json).unwrap_or_default();
    let unreached = updated_type.and_then(|name| unreached_buckets(buckets, name, &change));
    missing_index(buckets, &change).into_iter().chain(unreached).collect()
}

/// Names the buckets that a change of their type did not reach.
pub(crate) fn unreached_buckets(buckets: &Buckets, bucket_type: &str, change: &PropsChange) -> Option<String> {
    let unreached = buckets.unreached_by(bucket_type.as_bytes(), change);
    let shown = unreached.iter().take(BUCKETS_SHOWN_MAX);
    let mut names: Vec<_> = shown.map(|name| format!("{}/{}", line(bucket_type), line(&name.bucket))).collect();
    if unreached.len() > names.len() {
        names.push(format!("and {} more", unreached.len() - names.len()));
    }
    (!names.is_empty()).then(|| {
        format!(
            "these buckets keep their own values for some of the changed properties: {}. Change them with `ombak props \
             set`, or remove all their own properties with `ombak props reset`",
            names.join(", ")
        )
    })
}

/// Warns if `change` names a search index that this server does not have.
pub(crate) fn missing_index(buckets: &Buckets, change: &PropsChange) -> Option<String> {
    index_warning(change, buckets.has_search(), |name| buckets.catalog().indexes.contains_key(name))
}

/// Like [`missing_index`], for callers that have no store.
pub(crate) fn index_warning(change: &PropsChange, has_search: bool, exists: impl Fn(&[u8]) -> bool) -> Option<String> {
    let search_index = change.properties.iter().find_map(|property| match property {
        Property::SearchIndex(name) => Some(name.clone()),
        _ => None,
    });
    let props = BucketProps { search_index, ..BucketProps::default() };
    let name = props.index_name()?;
    if !has_search {
        return Some(
            "search_index has no effect on this server, because it is configured with `search = false`".into(),
        );
    }
    let shown = line(name);
    (!exists(name))
        .then(|| format!("search_index has no effect until the index is created with `ombak search create {shown}`"))
}
