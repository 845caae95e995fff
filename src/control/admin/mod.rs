//! Carries out the requests of the control socket, with one file for each kind.

mod bucket_types;
mod inspect;
mod maps;

use std::pin::Pin;
use std::sync::LazyLock;
use std::time::Instant;

use bytes::Bytes;

use super::message::map::{StandbyProgress, StandbyRequest};
use super::message::{ControlReply, ControlRequest};
use crate::door::Door;
use crate::engine::Engine;
use crate::engine::atomix::Maps;
use crate::receipt::Receipt;
use crate::security::Security;
use crate::telemetry::measure::{DurableCounts, Measure, Value};
use crate::telemetry::report::Report;
use crate::telemetry::request::{RequestInfo, RequestLog, RequestTrace};
use crate::telemetry::requests::{Meter, Outcome, RequestKinds};
use crate::telemetry::task::{caught, panics};
use crate::telemetry::work::counted;
use crate::telemetry::{exposition, metrics};

/// The names of the requests in metrics.
static KINDS: LazyLock<RequestKinds> = LazyLock::new(|| RequestKinds::new(Door::Control.name(), ControlRequest::NAMES));

/// Carries out the requests of the control socket.
pub struct Admin {
    /// The engine, with the objects and the bucket types.
    pub engine: Engine,
    /// The Atomix maps, if the store supports them.
    pub maps: Option<MapAdmin>,
    /// The users, groups, sources and grants.
    pub security: Security,
    /// The name of this node. Bucket types show it as their creator.
    pub node_name: Bytes,
    /// When the server was started.
    pub started: Instant,
    /// The front ends with their addresses, such as `Riak clients on 127.0.0.1:8087`.
    pub doors: Vec<String>,
    /// The health and the metrics of the server.
    pub report: Report,
}

/// Carries out requests for Atomix maps.
pub struct MapAdmin {
    /// The maps.
    pub maps: Maps,
    /// Copies the maps to standbys.
    pub standbys: Box<dyn StandbyFeeder>,
}

/// Copies Atomix maps to standbys. The gRPC front end implements it.
pub trait StandbyFeeder: Send + Sync + 'static {
    /// Copies the maps to a standby until this fails, and resolves to the reason. Calls `tell` with the progress.
    /// Dropping the future ends the copying.
    fn feed<'a>(
        &'a self,
        standby: StandbyRequest,
        tell: Box<dyn Fn(StandbyProgress) + Send + Sync + 'a>,
    ) -> Pin<Box<dyn Future<Output = String> + Send + 'a>>;
}

impl Admin {
    /// Answers a request, and traces it.
    pub(super) async fn answer(&self, request: ControlRequest) -> ControlReply {
        let request_name = request.name();
        let info =
            || RequestInfo { request: request_name.into(), door: Door::Control.name(), ..RequestInfo::default() };
        let trace = RequestTrace::begin(RequestLog::default(), 0, info);
        let meter = Meter::begin(KINDS.named(request_name), trace.began());
        let answer = caught("a control request", self.settled_answer(request));
        let (reply, work) = counted(trace.span(), Some(trace.began()), answer).await;
        let reply = reply.unwrap_or_else(ControlReply::failed);
        let outcome = Outcome::of(!matches!(reply, ControlReply::Failed { .. }));
        let now = Instant::now();
        let _answered = meter.answered(now, outcome, &work);
        drop(trace.answered(now, 0, outcome.name(), work, info));
        reply
    }

    /// Answers a request after everything that the reply depends on is durable. This holds for errors too.
    async fn settled_answer(&self, request: ControlRequest) -> ControlReply {
        let mut receipt = Receipt::default();
        let reply = self.carry_out(request, &mut receipt).await;
        let settled = receipt.await.map_err(|error| error.to_string());
        settled.and(reply).unwrap_or_else(ControlReply::failed)
    }

    async fn carry_out(&self, request: ControlRequest, receipt: &mut Receipt) -> Result<ControlReply, String> {
        let buckets = self.engine.buckets();
        match request {
            ControlRequest::BucketTypeCreate { name, props_json } => {
                bucket_types::create(buckets, name, props_json.as_deref()).await.map_err(|error| error.to_string())
            }
            ControlRequest::BucketTypeActivate { name } => {
                bucket_types::activate(buckets, name).await.map_err(|error| error.to_string())
            }
            ControlRequest::BucketTypeUpdate { name, props_json } => {
                bucket_types::update(buckets, name, &props_json).await.map_err(|error| error.to_string())
            }
            ControlRequest::BucketTypeStatus { name } => Ok(bucket_types::status(buckets, &self.node_name, &name)),
            ControlRequest::BucketTypeList => Ok(bucket_types::list(buckets)),
            ControlRequest::Status => Ok(self.server_status()),
            ControlRequest::MapGet { place } => {
                maps::get(&self.maps()?.maps, place, receipt).await.map_err(|error| error.to_string())
            }
            ControlRequest::MapChange { place, change } => {
                maps::change(&self.maps()?.maps, place, change, receipt).await.map_err(|error| error.to_string())
            }
            // This request has many replies: see `feed`.
            ControlRequest::MapBackup { .. } => Err("a standby is fed on a connection of its own".to_owned()),
            // This request may have several replies: see `converse`.
            ControlRequest::Security { .. } => Err("a command is answered where it is read".to_owned()),
            ControlRequest::Inspect { inspection } => {
                let found = inspect::inspect(&self.engine, inspection, receipt).await;
                found.map(|found| ControlReply::Inspected { found }).map_err(|error| error.to_string())
            }
        }
    }

    /// Copies the maps to a standby: see [`StandbyFeeder::feed`].
    pub(super) async fn feed(
        &self,
        standby: StandbyRequest,
        tell: Box<dyn Fn(StandbyProgress) + Send + Sync + '_>,
    ) -> String {
        match self.maps() {
            Ok(maps) => maps.standbys.feed(standby, tell).await,
            Err(reason) => reason,
        }
    }

    fn maps(&self) -> Result<&MapAdmin, String> {
        self.maps.as_ref().ok_or_else(|| "this server's store keeps no maps".to_owned())
    }

    fn server_status(&self) -> ControlReply {
        let uptime_ms = self.started.elapsed().as_millis();
        let DurableCounts { writes, syncs } = self.engine.durable_counts();
        let measures = self.engine.store_measures().into_iter().chain([Measure::new(&metrics::PANICS, panics())]);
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
            doors: self.doors.clone(),
            writes,
            syncs,
            measures: measures.filter_map(in_words).collect(),
            metrics: exposition::json(&self.report.measures()),
            failure: self.engine.failure().map(|failure| failure.to_string()),
        }
    }
}
