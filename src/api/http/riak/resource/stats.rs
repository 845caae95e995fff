//! `/stats`

use hyper::StatusCode;
use serde_json::json;

use crate::api::http::response::{self, JSON, Response, TEXT};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::json::object;
use crate::api::http::riak::negotiate::{Chosen, Encoding, Offer};
use crate::api::riak::stats::{Node, stats};

/// The statistics.
pub(super) struct Stats;

impl Resource for Stats {
    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer { types: vec![JSON.into(), TEXT.into()], charset: None, encoding: Encoding::Gzip }
    }

    async fn answer(self, ask: &mut Ask<'_>, chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let stats = ask.api.stats.get(|| stats(&Node::of(&ask.api.service), &ask.api.report.measures()));
        Ok(match chosen.media_type == JSON {
            true => response::json(StatusCode::OK, object(stats.iter().map(|(name, value)| (name.as_str(), value)))),
            false => response::text(StatusCode::OK, format!("{:#}", json!(*stats))),
        })
    }
}
