//! `/search/schema/SCHEMA`

use bytes::Bytes;
use hyper::{Method, StatusCode};

use crate::api::http::response::{self, Response};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::condition::Found;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::negotiate::{Chosen, Offer};
use crate::api::riak::search::error_text;
use crate::search::Search;

const XML: &str = "application/xml";

pub(super) struct Schema {
    pub(super) search: Search,
    pub(super) name: Bytes,
}

impl Resource for Schema {
    const METHODS: &'static [Method] = &[Method::GET, Method::HEAD, Method::PUT];
    const TAKES: Option<&'static str> = Some(XML);

    async fn find(&mut self, _ask: &mut Ask<'_>) -> Result<Option<Found>, HttpRefusal> {
        Ok(self.search.schema(&self.name).map(|_| Found::default()))
    }

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::to_all()
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        if ask.head.is_read() {
            return Ok(response::with_body(
                StatusCode::OK,
                XML,
                self.search.schema(&self.name).ok_or(HttpRefusal::NotFound(None))?,
            ));
        }
        self.search.put_schema(self.name.clone(), ask.body().await?).await.map_err(|error| {
            let body = format!("Error storing schema: {}\n", error_text(&error, &self.name));
            HttpRefusal::of_search(error, body)
        })?;
        Ok(response::empty(StatusCode::NO_CONTENT))
    }
}
