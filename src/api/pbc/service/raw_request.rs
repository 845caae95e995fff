//! A request before it is decoded, for logs and traces.

use bytes::Bytes;

use super::refusal::PbcRefusal;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::map_op::MapOpLayout;
use crate::api::pbc::message::text::shortened;
use crate::api::pbc::message::{Place, Request, count_elements};
use crate::domain::key::DEFAULT_TYPE;
use crate::domain::metadata::ELEMENTS_MAX_DEFAULT;
use crate::support::erlang::print;
use crate::support::net::Caller;
use crate::support::telemetry::monitor::Sighting;
use crate::support::telemetry::refused;
use crate::support::telemetry::request::{RequestInfo, TraceContext, log_refusal};

/// A request before it is decoded.
#[derive(Clone, Debug)]
pub(super) struct RawRequest {
    pub(super) caller: Caller,
    pub(super) code: u8,
    pub(super) payload: Bytes,
}

impl RawRequest {
    /// Describes the request. This decodes it again, so the work is done only for requests that are logged or traced.
    pub(super) fn info(&self) -> RequestInfo {
        let (Self { caller, code, .. }, request) = (self, self.decoded());
        let Place { bucket_type, bucket, .. } = request.as_ref().map(Request::place).unwrap_or_default();
        let text = |name: &Bytes| print::text(name);
        RequestInfo {
            request: Code::from_number(*code).map_or("unknown", Code::name).into(),
            protocol: caller.protocol.name(),
            peer: caller.to_string(),
            user: None,
            bucket_type: match bucket_type {
                Some(name) => text(name),
                None if bucket.is_some() => "default".to_owned(),
                None => String::new(),
            },
            bucket: bucket.map(text).unwrap_or_default(),
            // Messages of Riak cannot name a trace.
            trace: TraceContext::default(),
        }
    }

    /// Finds the monitors that want to see it. A `MapOp` that does not show its layout has `assumed`.
    pub(super) fn sight(&self, assumed: MapOpLayout, may_fail: bool) -> Sighting {
        let request = self.decoded();
        let Place { bucket_type, bucket, key } = request.as_ref().map(Request::place).unwrap_or_default();
        let bucket = bucket.map(|bucket| (bucket_type.map_or(DEFAULT_TYPE, |name| name), &bucket[..]));
        Sighting::of(bucket, key.map(|key| &key[..]), may_fail, || shortened(self.code, &self.payload, assumed))
    }

    fn decoded(&self) -> Option<Request> {
        let max = ELEMENTS_MAX_DEFAULT;
        let is_cheap = count_elements(self.code, &self.payload, max, max).is_ok_and(|elements| elements <= max);
        is_cheap.then(|| Request::decode(Code::from_number(self.code)?, &self.payload).ok()).flatten()
    }

    /// Logs an error according to its severity.
    pub(super) fn log(&self, refusal: &PbcRefusal) {
        log_refusal(refusal, refusal.severity(), || self.info());
        if let PbcRefusal::Message(error) = refusal {
            refused::frame(self.caller.peer, &error.to_string());
        }
    }
}
