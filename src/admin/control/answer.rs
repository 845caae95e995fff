//! Carries out a request, and words its result.

use std::io;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use rustix::process::{Signal, getpid, kill_process};
use serde::Serialize;
use serde_json::{Value as Json, json};
use tokio::time::timeout;

use super::admin::types::inspection::Inspected;
use super::admin::types::map::MapChange;
use super::admin::types::wire_bytes::WireBytes;
use super::admin::{Admin, AdminError};
use super::connection::{Connection, Served};
use super::message::{ControlReply, MapKeyPage, NodeState};
use super::request::ControlRequest;
use super::security::{administer, refusal_without_search};
use super::{bucket_types, checkpoint, compact, dump_stream, jsonl, merge, monitor, props_warnings, riak, standby};
use crate::api::riak::{property_json, props_reasons, stats};
use crate::backup::archive::{MergeOptions, PromotionMode};
use crate::backup::transfer::jsonl::{ExportOptions, ImportOptions};
use crate::domain::key::BucketName;
use crate::domain::props::BucketProps;
use crate::engine::{EngineError, InspectError, TypeError};
use crate::group::Group;
use crate::support::erlang::print;
use crate::support::net::Protocol;
use crate::support::receipt::Receipt;
use crate::support::telemetry::health::Health;
use crate::support::telemetry::measure::{DurableCounts, Measure, Value};
use crate::support::telemetry::monitor::Sighting;
use crate::support::telemetry::request::{RequestInfo, RequestLog, RequestTrace};
use crate::support::telemetry::requests::{Meter, RequestKinds, RequestOutcome};
use crate::support::telemetry::task::{caught, panics};
use crate::support::telemetry::work::counted;
use crate::support::telemetry::{exposition, metrics};

/// The names of the requests in metrics.
static KINDS: LazyLock<RequestKinds> =
    LazyLock::new(|| RequestKinds::new(Protocol::Control.name(), ControlRequest::NAMES.iter().copied()));

/// How long a command waits for the changes of other servers.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);

/// Long work that has the rest of a connection to itself.
type Job = Box<dyn for<'a> FnOnce(&'a Served, &'a mut Connection) -> BoxFuture<'a, io::Result<()>> + Send>;

/// What the connection does next.
pub(super) enum Answer {
    Replies(Vec<ControlReply>),
    /// The result for a `CallReply`.
    Done(Json),
    /// The process is about to end.
    Stopping,
    /// A job that sends only replies. So one more can tell that the server stops.
    Progress(Job),
    /// A job with a protocol of its own.
    Stream(Job),
}

impl Answer {
    fn reply(reply: ControlReply) -> Self {
        Self::Replies(vec![reply])
    }

    fn done(result: impl Serialize) -> Self {
        Self::Done(json!(result))
    }

    pub(super) fn failed(reason: impl ToString) -> Self {
        Self::reply(ControlReply::failed(reason))
    }
}

/// Answers a request of a user, and traces it.
pub(super) async fn answer(served: &Served, uid: u32, request: ControlRequest) -> Answer {
    // The words of a command for security may have a password, and its refusal may quote them.
    let (request_name, is_secret) = (request.name(), matches!(request, ControlRequest::Security { .. }));
    let info =
        || RequestInfo { request: request_name.into(), protocol: Protocol::Control.name(), ..RequestInfo::default() };
    let trace = RequestTrace::begin(RequestLog::default(), 0, info);
    let meter = Meter::begin(KINDS.named(request_name), trace.began());
    let answer = caught("a control request", settled_answer(served, uid, request));
    let (answer, work) = counted(trace.span(), Some(trace.began()), answer).await;
    let answer = answer.unwrap_or_else(Answer::failed);
    let (outcome, refusal) = match &answer {
        Answer::Replies(replies) => {
            let refusal = replies.iter().find_map(ControlReply::refusal);
            (RequestOutcome::of(refusal.is_none()), refusal)
        }
        Answer::Done(_) | Answer::Stopping => (RequestOutcome::of(true), None),
        // The work is still to come.
        Answer::Progress(_) | Answer::Stream(_) => (RequestOutcome::Stream, None),
    };
    let now = Instant::now();
    let _answered = (!matches!(outcome, RequestOutcome::Stream)).then(|| meter.answered(now, outcome, &work));
    let mut trace = trace.answered(now, 0, outcome.name(), work, info);
    trace.show(|| Sighting::of(None, None, true, String::new));
    if let Some(reason) = refusal.filter(|_| !is_secret) {
        trace.fail(|| reason);
    }
    answer
}

/// Answers a request after everything that the reply depends on is durable. This holds for errors too.
async fn settled_answer(served: &Served, uid: u32, request: ControlRequest) -> Answer {
    refresh(&served.admin, &request).await;
    let mut receipt = Receipt::default();
    let answer = carry_out(served, uid, request, &mut receipt).await.unwrap_or_else(|error| match error {
        AdminError::Engine(EngineError::Props(error)) => Answer::failed(props_reasons(&error).join("; ")),
        error => Answer::failed(error),
    });
    receipt.await.map_or_else(Answer::failed, |()| answer)
}

/// Lets a command print what other servers have just changed. Without the cluster, it prints what this server goes by.
/// A change does not rely on this.
async fn refresh(admin: &Admin, request: &ControlRequest) {
    match request {
        ControlRequest::Security { .. } => drop(timeout(REFRESH_TIMEOUT, admin.security.refresh()).await),
        ControlRequest::BucketTypeStatus { .. }
        | ControlRequest::BucketTypeList
        | ControlRequest::TypeProps { .. }
        | ControlRequest::BucketProps { .. } => {
            drop(timeout(REFRESH_TIMEOUT, admin.engine.buckets().refresh()).await);
        }
        ControlRequest::Status
        | ControlRequest::StartupStatus
        | ControlRequest::Staleness
        | ControlRequest::RiakStatus
        | ControlRequest::Notices
        | ControlRequest::Top
        | ControlRequest::Node
        | ControlRequest::Stop
        | ControlRequest::Monitor { .. } => {}
        _ => admin.engine.catch_up().await,
    }
}

async fn carry_out(
    served: &Served,
    uid: u32,
    request: ControlRequest,
    receipt: &mut Receipt,
) -> Result<Answer, AdminError> {
    let admin = &*served.admin;
    let named = |(WireBytes(bucket_type), WireBytes(bucket))| BucketName { bucket_type, bucket };
    let group = || served.group.as_ref().ok_or(AdminError::NoGroup);
    if let (ControlRequest::Backup { .. } | ControlRequest::PinTables, Some(group)) = (&request, &served.group)
        && let Err(doubt) = group.confirm_in_sync().await
    {
        let advice = "back up another member of the group, or stop this member and run the backup again";
        return Ok(Answer::failed(format!("{doubt}, so a backup of this member may lack writes: {advice}")));
    }
    Ok(match request {
        ControlRequest::Status | ControlRequest::StartupStatus => Answer::reply(server_status(admin)),
        ControlRequest::BucketTypeCreate { name, props_json } => {
            Answer::reply(bucket_types::create(admin, &name, props_json.as_deref()).await)
        }
        ControlRequest::BucketTypeActivate { name } => Answer::reply(bucket_types::activate(admin, &name).await),
        ControlRequest::BucketTypeUpdate { name, props_json } => {
            Answer::reply(bucket_types::update(admin, &name, &props_json).await)
        }
        ControlRequest::BucketTypeStatus { name } => Answer::reply(bucket_types::status(admin, &name)),
        ControlRequest::BucketTypeList => Answer::reply(ControlReply::BucketTypeList { types: admin.bucket_types() }),
        ControlRequest::MapGet { place } => {
            Answer::reply(ControlReply::MapValue { value: admin.map_get(place, receipt).await? })
        }
        ControlRequest::MapChange { place, change: MapChange::Put { value, version } } => {
            Answer::reply(ControlReply::MapPut { version: admin.map_put(place, value.0, version, receipt).await? })
        }
        ControlRequest::MapChange { place, change: MapChange::Remove { version } } => {
            Answer::reply(ControlReply::MapValue { value: admin.map_remove(place, version, receipt).await? })
        }
        ControlRequest::Inspect { inspection } => match admin.inspect(inspection, receipt).await {
            Err(AdminError::Inspect(error @ (InspectError::NotFound | InspectError::NoSuchField))) => {
                Answer::reply(ControlReply::Inspected { found: Inspected::NotFound { reason: error.to_string() } })
            }
            found => Answer::reply(ControlReply::Inspected { found: found? }),
        },
        ControlRequest::Security { words } => {
            let printed = match refusal_without_search(&words).filter(|_| !admin.engine.buckets().has_search()) {
                Some(refusal) => Ok(refusal),
                None => administer(&admin.security, &words, &format!("uid {uid}")).await,
            };
            printed.map_or_else(Answer::failed, |printed| Answer::Replies(printed.into_replies()))
        }

        ControlRequest::Node => node_state(admin),
        ControlRequest::Test => admin.self_test(receipt).await.map(|()| node_state(admin))?,
        ControlRequest::Stop => stop(&admin.report.health, served.is_embedded),
        ControlRequest::TypeProps { name } => {
            let found = admin.engine.buckets().created_type(name.as_bytes()).ok_or(TypeError::Undefined)?;
            Answer::Done(json!({ "name": name, "active": found.active, "props": shown(&found.props) }))
        }
        ControlRequest::BucketProps { bucket } => {
            Answer::Done(json!({ "props": shown(&*admin.bucket_props(&named(bucket))?) }))
        }
        ControlRequest::SetBucketProps { bucket, props_json } => {
            admin.set_bucket_props(named(bucket), &props_json).await.map(Answer::done)?
        }
        ControlRequest::ResetBucketProps { bucket } => {
            admin.reset_bucket_props(&named(bucket)).await.map(Answer::done)?
        }
        ControlRequest::PropsWarnings { updated_type, props_json } => {
            Answer::done(props_warnings::of_command(admin.engine.buckets(), updated_type.as_deref(), &props_json))
        }
        ControlRequest::MapKeys { at } => {
            admin.map_keys(at).await.map(|(keys, next)| Answer::done(MapKeyPage { keys, next }))?
        }
        ControlRequest::GroupLocations => Answer::done(served.group.as_ref().map(Group::locations).unwrap_or_default()),
        ControlRequest::GroupStatus => Answer::done(group()?.status()),
        ControlRequest::GroupRemove { member } => group()?.remove(&member).await.map(Answer::done)?,
        ControlRequest::GroupRecover { is_forced } => group()?.recover(is_forced).await.map(Answer::done)?,
        ControlRequest::Notices => Answer::done(admin.report.health.notices()),
        ControlRequest::Top => Answer::done(&*admin.report.top().await),
        ControlRequest::RiakStatus => Answer::done(
            served.node.as_ref().map(|node| stats::printed(node, &admin.report.measures())).unwrap_or_default(),
        ),
        ControlRequest::UnusedTypes => {
            admin.engine.buckets().unused_types().await.map(Answer::done).map_err(EngineError::from)?
        }
        ControlRequest::Promote { is_forced } => {
            let mode = if is_forced { PromotionMode::Forced } else { PromotionMode::AcceptingLoss };
            served.archive.promote(mode).await.map_or_else(Answer::failed, Answer::done)
        }
        ControlRequest::PromoteLossless => {
            served.archive.promote(PromotionMode::Lossless).await.map_or_else(Answer::failed, Answer::done)
        }
        ControlRequest::Staleness => {
            Answer::done(served.archive.staleness().or_else(|| admin.engine.datacenters()?.status().staleness()))
        }

        ControlRequest::LeaveArchive { is_forced } => {
            served.archive.confirm_departures(is_forced).map_or_else(Answer::failed, Answer::done)
        }
        ControlRequest::Merge { history, is_dry_run, is_forced } => {
            let options = MergeOptions { history, is_dry_run, is_forced, skips_deleted: false };
            Answer::Stream(Box::new(move |on, to| Box::pin(merge::serve(options, on, to))))
        }
        ControlRequest::MergeWith { options } => {
            Answer::Stream(Box::new(move |on, to| Box::pin(merge::serve(options, on, to))))
        }
        ControlRequest::MapBackup { standby } => {
            Answer::Progress(Box::new(|on, to| Box::pin(standby::feed(standby, on, to))))
        }
        ControlRequest::Compact => Answer::Progress(Box::new(|on, to| Box::pin(compact::serve(on, to)))),
        ControlRequest::Backup { format, without_security } => {
            Answer::Stream(Box::new(move |on, to| Box::pin(dump_stream::serve(format, without_security, on, to))))
        }
        ControlRequest::PinTables => Answer::Stream(Box::new(|on, to| Box::pin(checkpoint::serve(on, to)))),
        ControlRequest::Export { bucket } => export(bucket, None, false),
        ControlRequest::ExportWith { bucket, expiry_at } => export(bucket, Some(expiry_at), false),
        ControlRequest::ExportDocuments { bucket, expiry_at } => export(bucket, expiry_at, true),
        ControlRequest::ImportJsonl => {
            Answer::Stream(Box::new(|on, to| Box::pin(jsonl::serve_import(ImportOptions::default(), on, to))))
        }
        ControlRequest::ImportJsonlWith { options } => {
            Answer::Stream(Box::new(move |on, to| Box::pin(jsonl::serve_import(options, on, to))))
        }
        ControlRequest::ImportRiak { plan } => Answer::Stream(Box::new(|on, to| Box::pin(riak::serve(*plan, on, to)))),
        ControlRequest::Monitor { filter } => Answer::Stream(Box::new(|_, to| Box::pin(monitor::serve(filter, to)))),
    })
}

/// The server signals itself, because a command in another container cannot.
pub(super) fn stop(health: &Health, is_embedded: bool) -> Answer {
    if is_embedded {
        return Answer::failed("this server is embedded in another program and can be stopped only by that program");
    }
    // A second signal would cut off the requests in flight.
    let is_first = health.stop();
    let signalled = if is_first { kill_process(getpid(), Signal::TERM) } else { Ok(()) };
    signalled.map_or_else(Answer::failed, |()| Answer::Stopping)
}

fn export(bucket: Option<(Bytes, Bytes)>, expiry_at: Option<Duration>, as_documents: bool) -> Answer {
    let options = ExportOptions { expiry_at, as_documents };
    Answer::Stream(Box::new(move |on, to| Box::pin(jsonl::serve_export(bucket, options, on, to))))
}

fn node_state(admin: &Admin) -> Answer {
    let problem = admin.report.health.check().into_iter().find_map(|checked| checked.problem);
    Answer::done(NodeState { node: print::atom(&admin.node_name), problem, is_starting: false })
}

fn shown(props: &BucketProps) -> Json {
    props.properties().iter().map(|property| (property.name(), property_json(property))).collect()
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
    let outage = admin.engine.outage();
    ControlReply::Status {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        process_id: std::process::id(),
        uptime_ms: u64::try_from(uptime_ms).unwrap_or(u64::MAX),
        listeners: admin.listeners.clone(),
        writes,
        syncs,
        measures: measures.filter_map(in_words).collect(),
        metrics: exposition::json(&admin.report.measures()),
        needs_restart: outage.as_ref().is_some_and(|outage| outage.needs_restart),
        failure: outage.map(|outage| outage.reason),
    }
}
