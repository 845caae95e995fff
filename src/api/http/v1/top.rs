//! The sample that `ombak top` shows, for the console.

use std::sync::Arc;

use serde_json::json;

use super::call::{Call, answer};
use crate::api::http::response::Response;
use crate::security::{Permission, Place};

pub(super) async fn top(call: Call<'_, '_>) -> Response {
    let mut snapshot = call.exchange.idle(call.api.shared.report.top()).await;
    // Riak's permissions, which the route requires, do not cover Atomix maps.
    if call.access.require(Permission::ATOMIX_BACKUP, Place::Any).is_err() {
        let snapshot = Arc::make_mut(&mut snapshot);
        let count = snapshot.busiest_buckets.len() + snapshot.busiest_keys.len();
        snapshot.busiest_buckets.retain(|busy| !busy.atomix);
        snapshot.busiest_keys.retain(|busy| !busy.atomix);
        if snapshot.busiest_buckets.len() + snapshot.busiest_keys.len() < count {
            snapshot.notes.push("Atomix maps are hidden, because you lack the permission atomix.backup.".to_owned());
        }
    }
    answer(&json!(*snapshot))
}
