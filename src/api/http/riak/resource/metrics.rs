//! `/metrics`, for Prometheus.

use hyper::StatusCode;

use crate::api::http::response::{self, Response};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::negotiate::{Chosen, Offer};
use crate::support::telemetry::exposition;

pub(super) struct Metrics;

impl Resource for Metrics {
    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        // Prometheus accepts this format even if its `Accept` header does not list it.
        Offer::to_all()
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let text =
            exposition::text(&ask.api.report.measures()).map_err(|error| HttpRefusal::Metrics(error.to_string()))?;
        Ok(response::with_body(StatusCode::OK, exposition::TEXT, bytes::Bytes::from(text)))
    }
}
