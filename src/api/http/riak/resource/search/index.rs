//! `/search/index` and `/search/index/INDEX`

use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use serde_json::{Map, Value, json};

use crate::api::http::bom::without_bom;
use crate::api::http::response::{self, JSON, Response};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::condition::Found;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::negotiate::Chosen;
use crate::api::riak::search::error_text;
use crate::search::{IndexInfo, Search, SearchError};
use crate::support::erlang::print::text;

const BODY_BYTES_MAX: usize = 64 * 1024;

pub(super) struct Indexes(pub(super) Search);

impl Resource for Indexes {
    async fn answer(self, _ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        Ok(response::json(StatusCode::OK, self.0.indexes().iter().map(described).collect::<Value>().to_string()))
    }
}

fn described(index: &IndexInfo) -> Value {
    json!({ "name": text(&index.name), "n_val": index.n_val, "schema": text(&index.schema) })
}

pub(super) struct Index {
    pub(super) search: Search,
    pub(super) name: Bytes,
}

impl Resource for Index {
    const METHODS: &'static [Method] = &[Method::GET, Method::HEAD, Method::PUT, Method::DELETE];

    async fn find(&mut self, _ask: &mut Ask<'_>) -> Result<Option<Found>, HttpRefusal> {
        Ok(self.search.index(&self.name).map(|_| Found::default()))
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        if ask.head.is_read() {
            let index = self.search.index(&self.name).ok_or(HttpRefusal::NotFound(None))?;
            return Ok(response::json(StatusCode::OK, described(&index).to_string()));
        }
        if ask.head.method == Method::PUT {
            self.create(ask).await?;
        } else {
            match self.search.delete_index(&self.name).await {
                Ok(()) | Err(SearchError::NoIndex) => {}
                Err(error) => return Err(self.refusal(error)),
            }
        }
        Ok(response::empty(StatusCode::NO_CONTENT))
    }
}

impl Index {
    async fn create(&self, ask: &mut Ask<'_>) -> Result<(), HttpRefusal> {
        let timeout = ask.head.parameter("timeout").map(|given| {
            let given = text(given);
            given.parse::<u32>().map_err(|_| HttpRefusal::malformed(format!("Bad timeout value {given}\n")))
        });
        let (mut schema, mut n_val, mut timeout) = (None, None, timeout.transpose()?);
        for (name, value) in options(ask).await? {
            let bad = || HttpRefusal::malformed(format!("Bad {name} given {value}\n"));
            let positive = || value.as_u64().and_then(|n| u32::try_from(n).ok()).filter(|n| *n > 0).ok_or_else(bad);
            match name.as_str() {
                _ if value.is_null() => {}
                "schema" => schema = Some(value.as_str().ok_or_else(bad)?.to_owned().into()),
                "n_val" => n_val = Some(positive()?),
                // The Python client sends it here.
                "timeout" => timeout = Some(positive()?),
                // So the answer to a GET can be sent back.
                "name" if value.as_str().is_some_and(|name| name == self.name) => {}
                "name" => return Err(bad()),
                _ => {
                    return Err(HttpRefusal::malformed(format!(
                        "Unknown index property {name}: expected schema or n_val\n"
                    )));
                }
            }
        }
        let timeout = timeout.map(|ms| Duration::from_millis(ms.into()));
        self.search.create_index(self.name.clone(), schema, n_val, timeout).await.map_err(|error| self.refusal(error))
    }

    fn refusal(&self, error: SearchError) -> HttpRefusal {
        let reason = error_text(&error, &self.name);
        let body = match &error {
            SearchError::NoSchema(schema) => format!("Schema {} does not exist\n", text(schema)),
            SearchError::IndexName => format!("{reason} {}\n", text(&self.name)),
            _ => reason,
        };
        HttpRefusal::of_search(error, body)
    }
}

async fn options(ask: &mut Ask<'_>) -> Result<Map<String, Value>, HttpRefusal> {
    let body = without_bom(ask.body().await?)?;
    if body.is_empty() {
        return Ok(Map::new());
    }
    if ask.head.media_type() != Some(JSON) {
        return Err(HttpRefusal::ContentType(format!("The body must be {JSON}.\n").into()));
    }
    let options = (body.len() <= BODY_BYTES_MAX).then(|| serde_json::from_slice(&body).ok()).flatten();
    options.ok_or_else(|| {
        HttpRefusal::malformed("The body must be a JSON object. The supported properties are `schema` and `n_val`.\n")
    })
}
