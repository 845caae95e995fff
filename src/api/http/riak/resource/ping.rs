//! `/ping`, which load balancers use.

use hyper::StatusCode;

use crate::api::http::response::{self, HTML, Response};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::negotiate::{Chosen, Offer};

/// The answer `OK`.
pub(super) struct Ping;

impl Resource for Ping {
    const IS_OPEN: bool = true;

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::plain(HTML)
    }

    async fn answer(self, _ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        Ok(response::with_body(StatusCode::OK, HTML, bytes::Bytes::from_static(b"OK")))
    }
}
