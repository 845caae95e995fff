//! Calls `admin` for a request, and words its result.

use std::sync::LazyLock;
use std::time::Instant;

use super::bucket_types;
use super::message::{ControlReply, ControlRequest};
use crate::admin::types::inspection::Inspected;
use crate::admin::types::map::MapChange;
use crate::admin::{Admin, AdminError};
use crate::door::Door;
use crate::engine::InspectError;
use crate::receipt::Receipt;
use crate::telemetry::measure::{DurableCounts, Measure, Value};
use crate::telemetry::request::{RequestInfo, RequestLog, RequestTrace};
use crate::telemetry::requests::{Meter, Outcome, RequestKinds};
use crate::telemetry::task::{caught, panics};
use crate::telemetry::work::counted;
use crate::telemetry::{exposition, metrics};

/// The names of the requests in metrics.
static KINDS: LazyLock<RequestKinds> = LazyLock::new(|| RequestKinds::new(Door::Control.name(), ControlRequest::NAMES));

/// Answers a request, and traces it.
pub(super) async fn answer(admin: &Admin, request: ControlRequest) -> ControlReply {
    let request_name = request.name();
    let info = || RequestInfo { request: request_name.into(), door: Door::Control.name(), ..RequestInfo::default() };
    let trace = RequestTrace::begin(RequestLog::default(), 0, info);
    let meter = Meter::begin(KINDS.named(request_name), trace.began());
    let answer = caught("a control request", settled_answer(admin, request));
    let (reply, work) = counted(trace.span(), Some(trace.began()), answer).await;
    let reply = reply.unwrap_or_else(ControlReply::failed);
    let outcome = Outcome::of(!matches!(reply, ControlReply::Failed { .. }));
    let now = Instant::now();
    let _answered = meter.answered(now, outcome, &work);
    drop(trace.answered(now, 0, outcome.name(), work, info));
    reply
}

/// Answers a request after everything that the reply depends on is durable. This holds for errors too.
async fn settled_answer(admin: &Admin, request: ControlRequest) -> ControlReply {
    let mut receipt = Receipt::default();
    let reply = carry_out(admin, request, &mut receipt).await.unwrap_or_else(ControlReply::failed);
    receipt.await.map_or_else(ControlReply::failed, |()| reply)
}

async fn carry_out(admin: &Admin, request: ControlRequest, receipt: &mut Receipt) -> Result<ControlReply, AdminError> {
    Ok(match request {
        ControlRequest::BucketTypeCreate { name, props_json } => {
            bucket_types::create(admin, &name, props_json.as_deref()).await
        }
        ControlRequest::BucketTypeActivate { name } => bucket_types::activate(admin, &name).await,
        ControlRequest::BucketTypeUpdate { name, props_json } => bucket_types::update(admin, &name, &props_json).await,
        ControlRequest::BucketTypeStatus { name } => bucket_types::status(admin, &name),
        ControlRequest::BucketTypeList => ControlReply::BucketTypeList { types: admin.bucket_types() },
        ControlRequest::Status => server_status(admin),
        ControlRequest::MapGet { place } => ControlReply::MapValue { value: admin.map_get(place, receipt).await? },
        ControlRequest::MapChange { place, change: MapChange::Put { value, version } } => {
            ControlReply::MapPut { version: admin.map_put(place, value.0, version, receipt).await? }
        }
        ControlRequest::MapChange { place, change: MapChange::Remove { version } } => {
            ControlReply::MapValue { value: admin.map_remove(place, version, receipt).await? }
        }
        // This request has many replies: see `feed`.
        ControlRequest::MapBackup { .. } => ControlReply::failed("a standby is fed on a connection of its own"),
        // This request may have several replies: see `converse`.
        ControlRequest::Security { .. } => ControlReply::failed("a command is answered where it is read"),
        ControlRequest::Inspect { inspection } => match admin.inspect(inspection, receipt).await {
            Err(AdminError::Inspect(error @ (InspectError::NotFound | InspectError::NoSuchField))) => {
                ControlReply::Inspected { found: Inspected::NotFound { reason: error.to_string() } }
            }
            found => ControlReply::Inspected { found: found? },
        },
    })
}

fn server_status(admin: &Admin) -> ControlReply {
    let uptime_ms = admin.started.elapsed().as_millis();
    let DurableCounts { writes, syncs } = admin.engine.durable_counts();
    let measures = admin.engine.store_measures().into_iter().chain([Measure::new(&metrics::PANICS, panics())]);
    let in_words = |Measure { metric, value, .. }| match value {
        // The command names damaged files by the labels of the metric.
        _ if *metric == metrics::STORE_DAMAGED => None,
        Value::Number(number) => Some((metric.what.to_owned(), number)),
        Value::Fraction(_) | Value::Distribution(_) => None,
    };
    ControlReply::Status {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        process_id: std::process::id(),
        uptime_ms: u64::try_from(uptime_ms).unwrap_or(u64::MAX),
        doors: admin.doors.clone(),
        writes,
        syncs,
        measures: measures.filter_map(in_words).collect(),
        metrics: exposition::json(&admin.report.measures()),
        failure: admin.engine.write_problem(),
    }
}
