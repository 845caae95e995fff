//! `/livez`, `/readyz` and `/writez`, for orchestrators and load balancers.

use hyper::StatusCode;

use crate::api::http::response::{self, Response};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::negotiate::{Chosen, Encoding, Offer};

pub(super) enum Health {
    /// Whether the process can answer. The state of the store does not matter: if it has failed, the server still
    /// answers reads.
    Live,
    /// Whether the server is ready for requests. A verbose answer has a line for each check.
    Ready { is_verbose: bool, needs_fresh_data: bool },
    /// Whether the server is ready and accepts writes.
    Writable,
}

impl Resource for Health {
    const IS_OPEN: bool = true;

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer { encoding: Encoding::Plain, ..Offer::to_all() }
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let (is_verbose, needs_fresh_data) = match self {
            Self::Live => return Ok(response::text(StatusCode::OK, "ok\n")),
            Self::Writable if ask.api.report.health.is_writable() => {
                return Ok(response::text(StatusCode::OK, "writable\n"));
            }
            Self::Writable => return Ok(response::text(StatusCode::SERVICE_UNAVAILABLE, "not writable\n")),
            Self::Ready { is_verbose, needs_fresh_data } => (is_verbose, needs_fresh_data),
        };
        let mut checked = ask.api.report.health.check();
        checked.extend(needs_fresh_data.then(|| ask.api.report.health.check_freshness()));
        let is_ready = checked.iter().all(|checked| checked.problem.is_none());
        let mut text = String::new();
        for checked in checked.iter().filter(|_| is_verbose) {
            text.push_str(&match &checked.problem {
                None => format!("{}: ok\n", checked.name),
                Some(problem) => format!("{}: {problem}\n", checked.name),
            });
        }
        text.extend(is_verbose.then(|| ask.api.report.health.note()).flatten().map(|note| note + "\n"));
        text.push_str(if is_ready { "ready\n" } else { "not ready\n" });
        Ok(response::text(if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, text))
    }
}
