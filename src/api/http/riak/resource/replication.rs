//! Requests of other clusters for replication: the members of this cluster, and the changes that wait for them.

use hyper::{Method, StatusCode};
use serde_json::json;

use crate::api::http::response::{self, JSON, Response};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::negotiate::{Chosen, Offer};

const BINARY: &str = "application/octet-stream";

/// The list of nodes that are up. This server is the only one.
pub(super) struct Membership;

impl Resource for Membership {
    const METHODS: &'static [Method] = &[Method::GET, Method::POST];

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::plain(JSON)
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let address = ask.api.address;
        let node = json!({ "ip": address.ip().to_string(), "port": address.port().to_string() });
        let nodes = json!({ "up_nodes": [node] });
        Ok(response::json(StatusCode::OK, nodes.to_string()))
    }
}

/// A queue of changes for another cluster. It is always empty, like a queue that Riak does not have.
pub(super) struct Queue;

impl Resource for Queue {
    const METHODS: &'static [Method] = &[Method::GET, Method::POST];

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::plain(BINARY)
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        if ask.head.method == Method::POST {
            return Err(HttpRefusal::Unsupported("adding keys to a replication queue"));
        }
        // This byte means that the queue is empty.
        Ok(response::with_body(StatusCode::OK, BINARY, bytes::Bytes::from_static(&[0])))
    }
}
