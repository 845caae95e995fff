//! The health of the server, and the totals from which the console draws its charts.

use serde_json::{Value as Json, json};

use super::call::{Call, answer};
use super::endpoints::Action;
use super::route::kind_of;
use crate::api::http::response::Response;
use crate::api::json::value::bytes;
use crate::api::riak::search::may_see_index;
use crate::engine::INDEX_BUILD;
use crate::search::Search;
use crate::security::{Permission, Place};
use crate::support::net::Protocol;
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::measure::{Measure, Value};
use crate::support::telemetry::metrics;
use crate::support::telemetry::requests::totals;

const GRANTED_BUCKETS_MAX: usize = 100;

pub(super) fn status(call: &Call<'_, '_>) -> Response {
    let checked = call.api.shared.report.health.check();
    // Otherwise an idle server would show the requests of the console.
    let own = [Action::Status, Action::Top].map(Some).map(kind_of);
    let totals = totals(&[Protocol::Pbc, Protocol::Http, Protocol::Grpc].map(Protocol::name), &own);
    let requests = totals
        .protocols
        .iter()
        .map(|(protocol, (all, errors))| json!({ "door": protocol, "count": all, "errors": errors }));
    let latency = totals.times.up_to_seconds().into_iter();
    let granted = call.access.granted_buckets(GRANTED_BUCKETS_MAX);
    answer(&json!({
        "version": env!("CARGO_PKG_VERSION"),
        "node": String::from_utf8_lossy(&call.api.shared.service.node_name),
        "user": call.access.user(),
        "granted_buckets": granted.iter().map(|[of_type, name]| json!({ "type": bytes(of_type), "bucket": bytes(name) })).collect::<Json>(),
        "ready": checked.iter().all(|check| check.problem.is_none()),
        "checks": checked.iter().map(|check| json!({ "name": check.name, "problem": check.problem })).collect::<Json>(),
        "notices": visible_notices(call),
        "resources": resources(&call.api.shared.report.measures()),
        "requests": requests.collect::<Json>(),
        "latency": latency.map(|(bound, count)| json!({ "up_to_seconds": bound, "count": count })).collect::<Json>(),
    }))
}

/// Omits the search indexes that the user may neither list nor query, and the names of other buckets.
fn visible_notices(call: &Call<'_, '_>) -> Vec<Notice> {
    let mut notices = call.api.shared.report.health.notices();
    notices.retain(|notice| Search::index_of(notice).is_none_or(|index| may_see_index(&call.access, index.as_bytes())));
    let sees_buckets = call.access.require(Permission::LIST_BUCKETS, Place::Any).is_ok();
    notices.retain(|notice| sees_buckets || notice.name != INDEX_BUILD);
    notices
}

/// A figure is null if the system or the store does not have it.
fn resources(measures: &[Measure]) -> Json {
    let sum = |metric| {
        let of_metric = measures.iter().filter(|measure| measure.metric == metric);
        let numbers =
            of_metric.filter_map(|measure| if let Value::Number(number) = measure.value { Some(number) } else { None });
        numbers.reduce(u64::saturating_add)
    };
    json!({
        "memory_bytes": sum(&metrics::PROCESS_RESIDENT_MEMORY_BYTES),
        "data_bytes": sum(&metrics::STORE_TABLES_BYTES).zip(sum(&metrics::STORE_UNFLUSHED_BYTES)).map(|(old, new)| old + new),
        "disk_free_bytes": sum(&metrics::STORE_DISK_FREE_BYTES),
        "disk_size_bytes": sum(&metrics::STORE_DISK_BYTES),
        "connections": sum(&metrics::CONNECTIONS),
    })
}
