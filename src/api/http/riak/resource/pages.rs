//! Sends a listing or the results of a query as JSON, page by page.

use std::io;

use bytes::Bytes;
use hyper::StatusCode;

use crate::api::http::body::{Body, Source};
use crate::api::http::response::{self, JSON, Response};
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::json::{self, NotText};
use crate::api::http::riak::multipart::Multipart;
use crate::api::json::text::push_ascii;
use crate::api::riak::index_query::Results;
use crate::api::riak::stream_error;
use crate::domain::index::Posting;
use crate::engine::Listing;
use crate::support::receipt::Receipt;

/// Where the pages come from.
pub(super) enum Items {
    Names(Box<Listing>),
    Postings(Box<Results>),
}

/// How the pages are put together.
pub(super) enum Format {
    /// In one object.
    Whole,
    /// An object for each page, and an empty page at the end.
    Objects,
    /// A part for each page, and one for a continuation.
    Parts(Multipart),
}

/// The items of a page with commas between them. `None` at the end.
type Page = Result<Option<Vec<u8>>, HttpRefusal>;

impl Items {
    /// The answer, whose lists have the name `member`. It begins with the `props` of a bucket, if they are given.
    pub(super) async fn answer(
        mut self,
        format: Format,
        member: &str,
        props: Option<String>,
        receipt: &mut Receipt,
    ) -> Result<Response, HttpRefusal> {
        // The first page is read now. If this fails, the error still decides the status. A stream always has the status
        // 200, and its errors are in the body: some clients wait for ever if the status is another.
        let first = self.next(receipt).await;
        let opening = format!("{{\"{member}\":[");
        let (first, prefix, props) = match (&format, props) {
            (Format::Whole, Some(props)) => (Ok(first?), format!("{{\"props\":{props},\"{member}\":["), None),
            (Format::Whole, None) => (Ok(first?), opening.clone(), None),
            (_, props) => (first, String::new(), props.map(|props| format!("{{\"props\":{props}}}"))),
        };
        let pages = Pages { items: self, format: Some(format), opening, props, first: Some((prefix, first)) };
        Ok(response::with_body(StatusCode::OK, JSON, Body::of(pages)))
    }

    async fn next(&mut self, receipt: &mut Receipt) -> Page {
        let page = match self {
            Self::Names(listing) => {
                listing.next(receipt).await?.map(|page| joined(&page, |out, name| push_name(out, name)))
            }
            Self::Postings(results) => results.next(receipt).await?.map(|page| joined(&page, push_posting)),
        };
        Ok(page.transpose()?)
    }

    /// The continuation as a member of an object. The token is base64 text.
    fn continuation(&self) -> Option<String> {
        let Self::Postings(results) = self else { return None };
        Some(format!("\"continuation\":\"{}\"", String::from_utf8_lossy(results.continuation.as_ref()?)))
    }
}

fn joined<T>(page: &[T], push: impl Fn(&mut Vec<u8>, &T) -> Result<(), NotText>) -> Result<Vec<u8>, NotText> {
    let mut out = Vec::new();
    for item in page {
        push(&mut out, item)?;
        out.push(b',');
    }
    out.pop();
    Ok(out)
}

fn push_name(out: &mut Vec<u8>, name: &[u8]) -> Result<(), NotText> {
    push_ascii(out, std::str::from_utf8(name)?);
    Ok(())
}

fn push_posting(out: &mut Vec<u8>, Posting { term, key }: &Posting) -> Result<(), NotText> {
    let Some(term) = term else { return push_name(out, key) };
    out.push(b'{');
    push_name(out, term.as_bytes())?;
    out.push(b':');
    push_name(out, key)?;
    out.push(b'}');
    Ok(())
}

struct Pages {
    items: Items,
    /// `None` at the end.
    format: Option<Format>,
    /// The text before the items of a page in a stream.
    opening: String,
    /// The first object of a stream. Each object needs its own chunk, because some clients parse chunk by chunk.
    props: Option<String>,
    /// The text before the first page of a single object, and the first page.
    first: Option<(String, Page)>,
}

impl Source for Pages {
    async fn next(&mut self, failure: &mut Option<String>) -> io::Result<Option<Bytes>> {
        if let Some(props) = self.props.take() {
            return Ok(Some(props.into()));
        }
        let Some(mut format) = self.format.take() else { return Ok(None) };
        let mut receipt = Receipt::default();
        let (prefix, page) = match self.first.take() {
            Some(first) => first,
            None => (String::new(), self.items.next(&mut receipt).await),
        };
        receipt.await.map_err(io::Error::other)?;
        let is_last = !matches!(page, Ok(Some(_)));
        let json: Vec<u8> = match (&format, page) {
            // An error must cut the object off, or else the client would take it for complete.
            (Format::Whole, Err(error)) => return Err(io::Error::other(error.to_string())),
            (Format::Whole, Ok(Some(page))) => {
                [if prefix.is_empty() { b"," } else { prefix.as_bytes() }, &page].concat()
            }
            (Format::Whole, Ok(None)) => {
                self.items.continuation().map_or(prefix + "]}", |last| format!("],{last}}}")).into()
            }
            (Format::Parts(_), Ok(None)) => {
                self.items.continuation().map(|last| format!("{{{last}}}")).unwrap_or_default().into()
            }
            (_, Ok(page)) => [self.opening.as_bytes(), &page.unwrap_or_default(), b"]}"].concat(),
            (_, Err(error)) => {
                let reason = failure.insert(error.to_string().trim_end().to_owned());
                let told = if let HttpRefusal::Engine(error) = &error { stream_error(error) } else { reason.clone() };
                json::error(told)
            }
        };
        if let (Format::Parts(parts), false) = (&mut format, json.is_empty()) {
            parts.push_json(&json);
        }
        let piece = match format {
            Format::Parts(parts) if is_last => return Ok(Some(parts.finish())),
            Format::Parts(ref mut parts) => parts.take(),
            _ => json.into(),
        };
        self.format = (!is_last).then_some(format);
        Ok(Some(piece))
    }
}
