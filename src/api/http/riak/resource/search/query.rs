//! `/search/query/INDEX` and `/solr/INDEX/select`

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use hyper::{Method, StatusCode};

use crate::api::http::request::{Head, form_pairs};
use crate::api::http::response::{self, Response};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::{HttpRefusal, search_status};
use crate::api::http::riak::negotiate::{Chosen, Offer};
use crate::api::riak::search::error_text;
use crate::search::solr::request::Dialect;
use crate::search::solr::response::Response as SolrResponse;
use crate::search::solr::{Answer, QueryError, request};
use crate::search::{Output, Search, SearchError};

pub(super) struct Query {
    pub(super) search: Search,
    pub(super) index: Bytes,
}

impl Resource for Query {
    const METHODS: &'static [Method] = &[Method::GET, Method::HEAD, Method::POST];
    const TAKES: Option<&'static str> = Some("application/x-www-form-urlencoded");

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::to_all()
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let form = if ask.head.is_read() { Bytes::new() } else { ask.body().await? };
        let began = Instant::now();
        let refusal = |error: SearchError, parameters: &[_]| {
            let (status, message) = (search_status(&error).as_u16(), error_text(&error, &self.index));
            HttpRefusal::of_search(error, SolrResponse::new(parameters, began.elapsed()).error(status, &message))
        };
        let parameters = Arc::new(parameters(ask.head, &form).map_err(|error| {
            let format = request::parameters(ask.head.parameter("wt").map(|format| ("wt", format)));
            refusal(error.into(), &format.unwrap_or_default())
        })?);
        let echoed = Arc::clone(&parameters);
        let word = move |answer: &Answer, out: &mut Output| {
            let response = SolrResponse::new(&echoed, began.elapsed());
            response.write_answer(answer, out).map(|()| response.media_type())
        };
        let answered = self.search.query(
            &self.index,
            &parameters,
            (Dialect::Solr, None),
            ask.api.service.reply_size_bytes_max,
            ask.receipt,
            word,
        );
        let (body, media_type) = answered.await.map_err(|error| refusal(error, &parameters))?;
        Ok(response::with_body(StatusCode::OK, media_type, Bytes::from(body)))
    }
}

/// The parameters in a form replace those in the URL.
fn parameters(head: &Head, form: &[u8]) -> Result<Vec<(String, String)>, QueryError> {
    // An escape has three bytes.
    request::check_size(0, form.len() / 3)?;
    match str::from_utf8(form) {
        Ok("") => request::parameters(head.parameters().iter().cloned()),
        Ok(form) => request::parameters(form_pairs(form)),
        Err(_) => Err(QueryError("the form is not UTF-8".into())),
    }
}
