//! Queries of secondary indexes: `/buckets/BUCKET/index/INDEX/VALUE` or `…/FROM/TO`.

use std::io;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use serde_json::json;

use crate::domain::index::{BUCKET_INDEX, IndexRange, Posting, lower_case};
use crate::domain::key::BucketName;
use crate::domain::pattern::Pattern;
use crate::engine::EngineError;
use crate::http::body::{Body, Source};
use crate::http::request::Head;
use crate::http::response::{self, JSON, Response, set};
use crate::http::riak::ask::Ask;
use crate::http::riak::condition::Found;
use crate::http::riak::decide::Resource;
use crate::http::riak::error::Refusal;
use crate::http::riak::json::push_text;
use crate::http::riak::multipart::Multipart;
use crate::http::riak::negotiate::{Chosen, Offer};
use crate::http::riak::parameter::{integer, printed, timeout};
use crate::receipt::Receipt;
use crate::riak::index_query::{Query, Results, allows_pattern};
use crate::riak::{Switch, continuation, index_failure, pattern_failure};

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
    fn read_range(&self) -> Result<Option<IndexRange>, Refusal> {
        let range = match &self.values[..] {
            _ if self.index == BUCKET_INDEX => return Ok(Some(IndexRange::BUCKET)),
            [] => return Ok(None),
            [value] => IndexRange::exact(&self.index, value.clone()),
            [from, to] => IndexRange::between(&self.index, from.clone(), to.clone()),
            _ => return Err(Refusal::malformed("Invalid query: an index is asked for one value or two.\n")),
        };
        let refusal = |failure| Refusal::malformed(format!("Invalid query: {}\n", index_failure(&failure)));
        range.map(Some).map_err(refusal)
    }
}

fn boolean(head: &Head, name: &str) -> Result<bool, Refusal> {
    match head.parameter(name) {
        None => Ok(false),
        Some(value) if value.eq_ignore_ascii_case(b"true") => Ok(true),
        Some(value) if value.eq_ignore_ascii_case(b"false") => Ok(false),
        Some(value) => Err(Refusal::malformed(format!("Invalid \"{name}\". {} is not a boolean", printed(value)))),
    }
}

fn results_max(head: &Head) -> Result<Option<usize>, Refusal> {
    let Some(value) = head.parameter("max_results") else { return Ok(None) };
    let number = integer(value);
    match number {
        Some(max @ 1..) => Ok(Some(usize::try_from(max).unwrap_or(usize::MAX))),
        _ => {
            let shown = number.map_or_else(|| printed(value), |number| number.to_string());
            Err(Refusal::malformed(format!("Invalid \"max_results\". {shown} is not a positive integer")))
        }
    }
}

impl Resource for Index {
    /// Checks the parameters in Riak's order, since the first error decides the answer.
    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), Refusal> {
        let head = ask.head;
        // This has no effect, since postings are always sorted.
        boolean(head, "pagination_sort")?;
        let return_terms = boolean(head, "return_terms")?;
        let range = self.read_range();
        let compile = |pattern: &Bytes| {
            if matches!(&range, Ok(Some(range)) if !allows_pattern(range)) {
                return Err(Refusal::malformed("Can not use term regular expressions on integer queries"));
            }
            Pattern::compile(pattern).map_err(|error| Refusal::malformed(pattern_failure(&printed(pattern), &error)))
        };
        let pattern = head.parameter("term_regex").map(compile).transpose()?;
        let (range, results_max) = (range?, results_max(head)?);
        let timeout = timeout(head, ". Must be a non-negative integer")?;
        self.is_stream = head.says("stream", "true");
        let Some(range) = range else { return Ok(()) };
        let (bucket, is_exact) = (self.bucket.clone(), self.values.len() == 1);
        let foreign = Refusal::malformed("The continuation belongs to another query.\n");
        let position = |token: &Bytes| continuation::position(token, &range, is_exact).ok_or(foreign);
        let after = head.parameter("continuation").map(position).transpose()?;
        self.query = Some(Query { bucket, range, is_exact, return_terms, pattern, after, results_max, timeout });
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, Refusal> {
        ask.api.service.check(if self.is_stream { Switch::StreamIndex } else { Switch::Index })?;
        ask.props(&self.bucket).map(|_| Some(Found::default()))
    }

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::of(JSON)
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, Refusal> {
        if ask.head.method == Method::HEAD {
            return Ok(response::json(StatusCode::OK, Bytes::new()));
        }
        let Some(query) = self.query else { return Ok(response::json(StatusCode::OK, r#"{"keys":[]}"#)) };
        let opening = if query.has_terms() { r#"{"results":["# } else { r#"{"keys":["# };
        let mut results = query.start(&ask.api.engine, &ask.api.service)?;
        // The first page is read now. If this fails, the error still decides the status. A stream always has the status 200.
        let first = results.next(ask.receipt).await;
        let first = if self.is_stream { first } else { Ok(first?) };
        let mut pages = Pages { results, opening, next: Some(first), is_first: true, parts: None, is_over: false };
        if !self.is_stream {
            return Ok(response::with_body(StatusCode::OK, JSON, Body::of(pages)));
        }
        let parts = Multipart::new()?;
        let content_type = parts.tight_content_type();
        pages.parts = Some(parts);
        let mut response = response::with_body(StatusCode::OK, JSON, Body::of(pages));
        set(response.headers_mut(), "content-type", content_type);
        Ok(response)
    }
}

/// The result of a query, page by page.
struct Pages {
    results: Results,
    /// The text before a list of results.
    opening: &'static str,
    /// The next page, if it was already read.
    next: Option<Result<Option<Vec<Posting>>, EngineError>>,
    is_first: bool,
    /// The parts, if the answer is a stream.
    parts: Option<Multipart>,
    is_over: bool,
}

/// A text, followed by the postings with commas between them.
fn listed(before: &str, page: &[Posting]) -> Vec<u8> {
    let mut out = Vec::from(before);
    for Posting { term, key } in page {
        if let Some(term) = term {
            out.push(b'{');
            push_text(&mut out, term.as_bytes());
            out.push(b':');
        }
        push_text(&mut out, key);
        out.extend_from_slice(if term.is_some() { b"}," } else { b"," });
    }
    // A page is never empty.
    out.pop();
    out
}

impl Pages {
    /// The continuation as a member of an object. The token is base64 text.
    fn continuation(&self) -> Option<String> {
        Some(format!("\"continuation\":\"{}\"", String::from_utf8_lossy(self.results.continuation.as_ref()?)))
    }

    /// The next part of a stream.
    fn part(&mut self, page: Result<Option<Vec<Posting>>, EngineError>, mut parts: Multipart) -> Bytes {
        match (page, self.continuation()) {
            (Ok(Some(page)), _) => {
                let mut json = listed(self.opening, &page);
                json.extend_from_slice(b"]}");
                parts.push_json(&json);
                return self.parts.insert(parts).take();
            }
            (Ok(None), Some(continuation)) => parts.push_json(format!("{{{continuation}}}").as_bytes()),
            (Ok(None), None) => {}
            (Err(error), _) => parts.push_json(json!({ "error": error.to_string() }).to_string().as_bytes()),
        }
        parts.finish()
    }

    /// The next piece of a single JSON object.
    fn piece(&mut self, page: Option<Vec<Posting>>) -> Bytes {
        let opening = std::mem::take(&mut self.is_first).then_some(self.opening);
        match (page, self.continuation()) {
            (Some(page), _) => listed(opening.unwrap_or(","), &page).into(),
            (None, Some(continuation)) => format!("],{continuation}}}").into(),
            (None, None) => format!("{}]}}", opening.unwrap_or_default()).into(),
        }
    }
}

impl Source for Pages {
    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        if self.is_over {
            return Ok(None);
        }
        let mut receipt = Receipt::default();
        let page = match self.next.take() {
            Some(page) => page,
            None => self.results.next(&mut receipt).await,
        };
        receipt.await.map_err(io::Error::other)?;
        self.is_over = !matches!(page, Ok(Some(_)));
        Ok(Some(match self.parts.take() {
            Some(parts) => self.part(page, parts),
            // The answer is a single JSON object. An error must cut it off, or else the client would take it for
            // complete.
            None => self.piece(page.map_err(io::Error::other)?),
        }))
    }
}
