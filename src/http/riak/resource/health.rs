//! `/livez` and `/readyz`, for orchestrators and load balancers.

use hyper::StatusCode;

use crate::http::response::{self, Response};
use crate::http::riak::ask::Ask;
use crate::http::riak::decide::Resource;
use crate::http::riak::error::Refusal;
use crate::http::riak::negotiate::{Chosen, Encoding, Offer};

fn offer() -> Offer {
    Offer { encoding: Encoding::Plain, ..Offer::to_all() }
}

/// Whether the process can answer. The state of the store does not matter: if it has failed, the server still answers
/// reads.
pub(super) struct Livez;

impl Resource for Livez {
    const IS_OPEN: bool = true;

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        offer()
    }

    async fn answer(self, _ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, Refusal> {
        Ok(response::text(StatusCode::OK, "ok\n"))
    }
}

/// Whether the server is ready for requests.
pub(super) struct Readyz {
    /// Whether the answer has a line for each check.
    pub(super) is_verbose: bool,
}

impl Resource for Readyz {
    const IS_OPEN: bool = true;

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        offer()
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, Refusal> {
        let checked = ask.api.report.health.check();
        let is_ready = checked.iter().all(|checked| checked.problem.is_none());
        let mut text = String::new();
        for checked in checked.iter().filter(|_| self.is_verbose) {
            text.push_str(&match &checked.problem {
                None => format!("{}: ok\n", checked.name),
                Some(problem) => format!("{}: {problem}\n", checked.name),
            });
        }
        text.push_str(if is_ready { "ready\n" } else { "not ready\n" });
        Ok(response::text(if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, text))
    }
}
