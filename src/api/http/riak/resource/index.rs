//! Queries of secondary indexes: `/buckets/BUCKET/index/INDEX/VALUE` or `…/FROM/TO`.

use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;

use super::pages::{Format, Items};
use crate::api::http::request::Head;
use crate::api::http::response::{self, Response, set};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::condition::Found;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::multipart::Multipart;
use crate::api::http::riak::negotiate::Chosen;
use crate::api::http::riak::parameter::{integer, printed, timeout};
use crate::api::riak::index_query::{Query, allows_pattern};
use crate::api::riak::{Switch, continuation, index_failure, pattern_failure};
use crate::domain::index::{BUCKET_INDEX, IndexRange, lower_case};
use crate::domain::key::BucketName;
use crate::domain::pattern::Pattern;

/// A query of an index.
pub(super) struct Index {
    bucket: BucketName,
    index: Bytes,
    values: Vec<Bytes>,
    /// `None` if the path has no value, and then nothing is found.
    query: Option<Query>,
    is_stream: bool,
}

impl Index {
    pub(super) fn new(bucket: BucketName, index: Bytes, values: Vec<Bytes>) -> Self {
        Self { bucket, index: lower_case(&index), values, query: None, is_stream: false }
    }

    /// The range of the index in the path.
    fn read_range(&self) -> Result<Option<IndexRange>, HttpRefusal> {
        let range = match &self.values[..] {
            _ if self.index == BUCKET_INDEX => return Ok(Some(IndexRange::BUCKET)),
            [] => return Ok(None),
            [value] => IndexRange::exact(&self.index, value.clone()),
            [from, to] => IndexRange::between(&self.index, from.clone(), to.clone()),
            _ => {
                return Err(HttpRefusal::malformed(
                    "Invalid query: an index query requires one value, or two for a range.\n",
                ));
            }
        };
        let refusal = |failure| HttpRefusal::malformed(format!("Invalid query: {}\n", index_failure(&failure)));
        range.map(Some).map_err(refusal)
    }
}

fn boolean(head: &Head, name: &str) -> Result<bool, HttpRefusal> {
    match head.parameter(name) {
        None => Ok(false),
        Some(value) if value.eq_ignore_ascii_case(b"true") => Ok(true),
        Some(value) if value.eq_ignore_ascii_case(b"false") => Ok(false),
        Some(value) => Err(HttpRefusal::malformed(format!("Invalid \"{name}\". {} is not a boolean", printed(value)))),
    }
}

fn results_max(head: &Head) -> Result<Option<usize>, HttpRefusal> {
    let Some(value) = head.parameter("max_results") else { return Ok(None) };
    let number = integer(value);
    match number {
        Some(max @ 1..) => Ok(Some(usize::try_from(max).unwrap_or(usize::MAX))),
        _ => {
            let shown = number.map_or_else(|| printed(value), |number| number.to_string());
            Err(HttpRefusal::malformed(format!("Invalid \"max_results\". {shown} is not a positive integer")))
        }
    }
}

fn query_timeout(head: &Head) -> Result<Option<Duration>, HttpRefusal> {
    const ENDING: &str = ". Must be a non-negative integer\n";
    match head.parameter("timeout").and_then(|value| integer(value)) {
        Some(negative @ ..0) => Err(HttpRefusal::malformed(format!("Bad timeout value {negative}{ENDING}"))),
        _ => timeout(head, ENDING),
    }
}

impl Resource for Index {
    /// Checks the parameters in Riak's order, since the first error decides the answer.
    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), HttpRefusal> {
        let head = ask.head;
        // This has no effect, since postings are always sorted.
        boolean(head, "pagination_sort")?;
        let return_terms = boolean(head, "return_terms")?;
        let range = self.read_range();
        let compile = |pattern: &Bytes| {
            if matches!(&range, Ok(Some(range)) if !allows_pattern(range)) {
                return Err(HttpRefusal::malformed("Can not use term regular expressions on integer queries"));
            }
            Pattern::compile(pattern)
                .map_err(|error| HttpRefusal::malformed(pattern_failure(&printed(pattern), &error)))
        };
        let pattern = head.parameter("term_regex").map(compile).transpose()?;
        let (range, results_max) = (range?, results_max(head)?);
        let timeout = query_timeout(head)?;
        self.is_stream = head.says("stream", "true");
        let Some(range) = range else { return Ok(()) };
        let (bucket, is_exact) = (self.bucket.clone(), self.values.len() == 1);
        let foreign = HttpRefusal::malformed("The continuation belongs to another query.\n");
        let position = |token: &Bytes| continuation::position(token, &range, is_exact).ok_or(foreign);
        let after = head.parameter("continuation").map(position).transpose()?;
        self.query = Some(Query { bucket, range, is_exact, return_terms, pattern, after, results_max, timeout });
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, HttpRefusal> {
        ask.api.service.check(if self.is_stream { Switch::StreamIndex } else { Switch::Index })?;
        ask.props(&self.bucket).map(|_| Some(Found::default()))
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let Some(query) = self.query else { return Ok(response::json(StatusCode::OK, r#"{"keys":[]}"#)) };
        let member = if query.has_terms() { "results" } else { "keys" };
        let items = Items::Postings(Box::new(query.start(&ask.api.engine, &ask.api.service)?));
        if !self.is_stream {
            return items.answer(Format::Whole, member, None, ask.receipt).await;
        }
        let parts = Multipart::new()?;
        let content_type = parts.tight_content_type();
        let mut response = items.answer(Format::Parts(parts), member, None, ask.receipt).await?;
        set(response.headers_mut(), "content-type", content_type);
        Ok(response)
    }
}
