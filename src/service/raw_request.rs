//! A request before it is decoded, for logs and traces.

use bytes::Bytes;

use super::refusal::Refusal;
use crate::domain::metadata::ELEMENTS_MAX_DEFAULT;
use crate::door::Caller;
use crate::erlang::print;
use crate::message::code::Code;
use crate::message::{Place, Request, count_elements};
use crate::telemetry::request::{RequestInfo, TraceContext, log_refusal};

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
        let Self { caller, code, payload } = self;
        let max = ELEMENTS_MAX_DEFAULT;
        let is_cheap = count_elements(*code, payload, max, max).is_ok_and(|elements| elements <= max);
        let request = is_cheap.then(|| Request::decode(*code, payload.clone()).ok()).flatten();
        let Place { bucket_type, bucket, .. } = request.as_ref().map(Request::place).unwrap_or_default();
        let text = |name: &Bytes| print::text(name);
        RequestInfo {
            request: Code::from_number(*code).map_or("unknown", Code::name).into(),
            door: caller.door.name(),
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

    /// Logs an error according to its severity.
    pub(super) fn log(&self, refusal: &Refusal) {
        log_refusal(refusal, refusal.severity(), || self.info());
    }
}
