//! Queries of secondary indexes: `/buckets/BUCKET/index/INDEX/VALUE` or `…/FROM/TO`.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode};

use crate::domain::index::{BUCKET_INDEX, IndexRange, Posting, TermKind, lower_case};
use crate::domain::key::BucketName;
use crate::domain::pattern::Pattern;
use crate::engine::{EngineError, IndexQuery, Postings};
use crate::erlang::print::string;
use crate::http::body::{Body, Source};
use crate::http::request::Head;
use crate::http::response::{self, JSON, Response, set};
use crate::http::riak::ask::Ask;
use crate::http::riak::condition::Found;
use crate::http::riak::decide::Resource;
use crate::http::riak::error::Refusal;
use crate::http::riak::json::{push_text, push_texts};
use crate::http::riak::multipart::Multipart;
use crate::http::riak::negotiate::{Chosen, Offer};
use crate::http::riak::parameter::{integer, printed};
use crate::receipt::Receipt;
use crate::riak::{Switch, continuation, index_failure};

/// The number of postings that are read and sent together.
const PAGE_MAX: usize = 512;

/// A query of an index.
pub(super) struct Query {
    bucket: BucketName,
    index: Bytes,
    values: Vec<Bytes>,
    /// The requested range. `None` if the query has no value, and then nothing is found.
    range: Option<IndexRange>,
    pattern: Option<Pattern>,
    after: Option<Posting>,
    patience: Option<Duration>,
    form: Form,
}

/// The form of the answer.
#[derive(Clone, Copy, Debug, Default)]
struct Form {
    is_stream: bool,
    /// Whether the answer has terms as well as keys.
    has_terms: bool,
    /// Whether the query is for a single term. If so, a continuation has only a key.
    is_exact: bool,
    results_max: Option<usize>,
}

impl Query {
    pub(super) fn new(bucket: BucketName, index: Bytes, values: Vec<Bytes>) -> Self {
        let index = lower_case(&index);
        let form = Form::default();
        Self { bucket, index, values, range: None, pattern: None, after: None, patience: None, form }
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

impl Resource for Query {
    /// Checks the parameters in Riak's order, since the first error decides the answer.
    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), Refusal> {
        let head = ask.head;
        // This has no effect, since postings are always sorted.
        boolean(head, "pagination_sort")?;
        let wants_terms = boolean(head, "return_terms")?;
        let range = self.read_range();
        let kind = range.as_ref().ok().and_then(|range| range.as_ref()?.term_kind());
        if let Some(pattern) = head.parameter("term_regex") {
            if kind == Some(TermKind::Integer) {
                return Err(Refusal::malformed("Can not use term regular expressions on integer queries"));
            }
            let compiled = Pattern::compile(pattern).map_err(|error| {
                let (reason, offset) = (string(&error.to_string()), error.offset());
                let pattern = printed(pattern);
                Refusal::malformed(format!("Invalid term regular expression {pattern} : {{{reason},{offset}}}"))
            })?;
            // A query for all keys of a bucket ignores the pattern.
            self.pattern = Some(compiled).filter(|_| self.index != BUCKET_INDEX);
        }
        self.range = range?;
        let is_exact = self.values.len() == 1;
        self.form = Form {
            is_stream: head.says("stream", "true"),
            has_terms: wants_terms && !is_exact && kind.is_some(),
            is_exact,
            results_max: results_max(head)?,
        };
        self.patience = match head.parameter("timeout") {
            None => ask.api.service.index_queries.timeout_default,
            Some(value) => match integer(value).map(u64::try_from) {
                // Clients send zero for "no timeout".
                Some(Ok(ms)) => Some(Duration::from_millis(ms)).filter(|patience| !patience.is_zero()),
                _ => {
                    let value = printed(value);
                    let text = format!("Bad timeout value {value}. Must be a non-negative integer");
                    return Err(Refusal::malformed(text));
                }
            },
        };
        if let (Some(token), Some(range)) = (head.parameter("continuation"), &self.range) {
            let position = continuation::position(token, range, is_exact);
            self.after = Some(position.ok_or(Refusal::malformed("The continuation belongs to another query.\n"))?);
        }
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, Refusal> {
        let queries = ask.api.service.index_queries;
        let (is_allowed, switch) = match self.form.is_stream {
            true => (queries.stream, Switch::StreamIndex),
            false => (queries.whole, Switch::Index),
        };
        if !is_allowed {
            return Err(Refusal::Off(switch));
        }
        ask.props(&self.bucket).map(|_| Some(Found::default()))
    }

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::of(JSON)
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, Refusal> {
        let Self { bucket, range, pattern, after, patience, form, .. } = self;
        if ask.head.method == Method::HEAD {
            return Ok(response::json(StatusCode::OK, Bytes::new()));
        }
        let Some(range) = range else { return Ok(response::json(StatusCode::OK, r#"{"keys":[]}"#)) };
        let query = IndexQuery { bucket, range, after, pattern, results_max: form.results_max, patience };
        let mut postings = ask.api.engine.query_index(query, PAGE_MAX)?;
        // The first page is read now. If this fails, the error still decides the status. A stream always has the status 200.
        let first = postings.next(ask.receipt).await;
        let first = if form.is_stream { first } else { Ok(first?) };
        let mut pages = Pages { postings, form, next: Some(first), count: 0, last: None, parts: None, is_over: false };
        if !form.is_stream {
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
    postings: Postings,
    form: Form,
    /// The next page, if it was already read.
    next: Option<Result<Option<Vec<Posting>>, EngineError>>,
    /// The number of postings that were sent, and the last one.
    count: usize,
    last: Option<Posting>,
    /// The parts, if the answer is a stream.
    parts: Option<Multipart>,
    is_over: bool,
}

impl Pages {
    fn member(&self) -> &'static str {
        if self.form.has_terms { "results" } else { "keys" }
    }

    fn push(&self, out: &mut Vec<u8>, page: &[Posting]) {
        if !self.form.has_terms {
            return push_texts(out, page.iter().map(|posting| &posting.key[..]));
        }
        for (index, Posting { term, key }) in page.iter().enumerate() {
            out.extend_from_slice(if index > 0 { b",{" } else { b"{" });
            push_text(out, term.as_ref().map(|term| &term.as_bytes()[..]).unwrap_or_default());
            out.push(b':');
            push_text(out, key);
            out.push(b'}');
        }
    }

    /// The continuation after a full page. There is one even if no postings follow.
    fn continuation(&mut self) -> Option<String> {
        let last = self.last.take().filter(|_| self.form.results_max == Some(self.count))?;
        let token = continuation::of_page(last, self.form.is_exact);
        // The token is base64 text.
        Some(format!("\"continuation\":\"{}\"", String::from_utf8_lossy(&token)))
    }

    /// The next part of a stream.
    fn part(&mut self, page: Result<Option<Vec<Posting>>, EngineError>, mut parts: Multipart) -> Bytes {
        match page {
            Ok(Some(page)) => {
                let mut json = format!("{{\"{}\":[", self.member()).into_bytes();
                self.push(&mut json, &page);
                json.extend_from_slice(b"]}");
                self.note(page);
                parts.push_json(&json);
                let part = parts.take();
                self.parts = Some(parts);
                return part;
            }
            Ok(None) => {
                if let Some(continuation) = self.continuation() {
                    parts.push_json(format!("{{{continuation}}}").as_bytes());
                }
            }
            Err(error) => {
                let reason = if matches!(error, EngineError::Timeout) { "timeout".into() } else { error.to_string() };
                parts.push_json(serde_json::json!({ "error": reason }).to_string().as_bytes());
            }
        }
        self.is_over = true;
        parts.finish()
    }

    fn note(&mut self, mut page: Vec<Posting>) {
        self.count += page.len();
        self.last = page.pop().or(self.last.take());
    }

    /// The next piece of a single JSON object.
    fn piece(&mut self, page: Option<Vec<Posting>>) -> Bytes {
        let mut out = Vec::new();
        if self.count == 0 {
            out = format!("{{\"{}\":[", self.member()).into_bytes();
        }
        match page {
            Some(page) => {
                if self.count > 0 {
                    out.push(b',');
                }
                self.push(&mut out, &page);
                self.note(page);
            }
            None => {
                out.push(b']');
                if let Some(continuation) = self.continuation() {
                    out.push(b',');
                    out.extend_from_slice(continuation.as_bytes());
                }
                out.push(b'}');
                self.is_over = true;
            }
        }
        out.into()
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
            None => self.postings.next(&mut receipt).await,
        };
        receipt.await.map_err(io::Error::other)?;
        Ok(Some(match self.parts.take() {
            Some(parts) => self.part(page, parts),
            // The answer is a single JSON object. An error must cut it off, or else the client would take it for
            // complete.
            None => self.piece(page.map_err(io::Error::other)?),
        }))
    }
}
