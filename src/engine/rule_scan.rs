//! Lists the objects to which a [rule](crate::domain::expiry_rules) applies, in steps that can be saved.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::domain::expiry_rules::{Rule, Rules, Scope};
use crate::domain::key::{BucketName, ObjectName};
use crate::store::Objects;
use crate::store::expiry_queue::PAGE_ENTRIES;
use crate::support::receipt::{Receipt, StoreError};

/// The objects of a rule have been listed up to this key. Without a key, that is the whole bucket.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct ScanPosition {
    pub(super) serial: u64,
    pub(super) bucket: Bytes,
    key: Option<Bytes>,
}

/// Lists the next objects of a rule, and moves past them. Returns `None` at the end.
pub(super) async fn next_names(
    store: &dyn Objects,
    position: &mut Option<ScanPosition>,
    rule: &Rule,
    rules: &Rules,
) -> Result<Option<Vec<ObjectName>>, StoreError> {
    let Scope { bucket_type, bucket: only } = &rule.scope;
    let receipt = &mut Receipt::default();
    let (bucket, after) = match (position.take().filter(|it| it.serial == rule.serial), only) {
        (Some(ScanPosition { bucket, key: Some(key), .. }), _) => (Some(bucket), Some(key)),
        (Some(_), Some(_)) => (None, None),
        (None, Some(only)) => (Some(only.clone()), None),
        (last, None) => (store.buckets(bucket_type, last.map(|it| it.bucket).as_ref(), 1, receipt).await?.pop(), None),
    };
    let Some(bucket) = bucket else { return Ok(None) };
    let name = BucketName { bucket_type: bucket_type.clone(), bucket: bucket.clone() };
    let keys = match rules.applying(&name) {
        Some(own) if own.serial == rule.serial => store.keys(&name, after.as_ref(), PAGE_ENTRIES, receipt).await?,
        _ => Vec::new(),
    };
    *position = Some(ScanPosition { serial: rule.serial, bucket, key: keys.get(PAGE_ENTRIES - 1).cloned() });
    Ok(Some(keys.into_iter().map(|key| ObjectName { bucket: name.clone(), key }).collect()))
}
