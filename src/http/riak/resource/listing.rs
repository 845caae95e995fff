//! Listings of keys and of buckets, as one JSON object, or as a stream with an object for each page.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode};

use crate::domain::key::BucketName;
use crate::engine::{EngineError, Listing};
use crate::http::body::{Body, Source};
use crate::http::response::{self, JSON, Response};
use crate::http::riak::ask::Ask;
use crate::http::riak::condition::Found;
use crate::http::riak::decide::Resource;
use crate::http::riak::error::Refusal;
use crate::http::riak::json::push_texts;
use crate::http::riak::negotiate::{Chosen, Offer};
use crate::http::riak::parameter::timeout;
use crate::http::riak::route::Form;
use crate::receipt::Receipt;
use crate::riak::{LIST_BUCKETS_TIMEOUT_DEFAULT, LIST_KEYS_TIMEOUT_DEFAULT, Switch};

use super::props;

/// The names to list.
pub(super) enum Listed {
    /// The keys of a bucket. With the old form of the URL, the answer also has the bucket's properties.
    Keys(BucketName, Form),
    /// The buckets of a type.
    Buckets(Bytes),
}

/// The form of the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Manner {
    /// The names are not listed.
    Not,
    /// All names are in one object.
    Whole,
    /// Each page is an object.
    Stream,
}

/// A listing.
pub(super) struct Names {
    listed: Listed,
    manner: Manner,
    patience: Option<Duration>,
}

impl Names {
    pub(super) fn new(listed: Listed) -> Self {
        Self { listed, manner: Manner::Not, patience: None }
    }

    /// The name of the member with the names. The parameter that requests them has the same name.
    fn member(&self) -> &'static str {
        match self.listed {
            Listed::Keys(..) => "keys",
            Listed::Buckets(_) => "buckets",
        }
    }

    fn open(&self, ask: &Ask<'_>) -> Result<Listing, EngineError> {
        let (engine, options) = (&ask.api.engine, &ask.api.service);
        match &self.listed {
            Listed::Keys(bucket, _) => {
                let patience = self.patience.unwrap_or(LIST_KEYS_TIMEOUT_DEFAULT);
                engine.list_keys(bucket.clone(), patience, options.list_keys_chunk)
            }
            Listed::Buckets(bucket_type) => {
                let patience = self.patience.unwrap_or(LIST_BUCKETS_TIMEOUT_DEFAULT);
                engine.list_buckets(bucket_type.clone(), patience, options.list_buckets_chunk)
            }
        }
    }
}

impl Resource for Names {
    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), Refusal> {
        self.patience = timeout(ask.head, "\n")?;
        self.manner = match ask.head.parameter(self.member()).map(|value| &value[..]) {
            Some(b"true") => Manner::Whole,
            Some(b"stream") => Manner::Stream,
            _ => Manner::Not,
        };
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, Refusal> {
        match (&self.listed, self.manner) {
            (_, Manner::Not) => {}
            (Listed::Keys(..), _) => ask.api.service.check(Switch::StreamListKeys)?,
            (Listed::Buckets(_), Manner::Whole) => ask.api.service.check(Switch::ListBuckets)?,
            (Listed::Buckets(_), Manner::Stream) => ask.api.service.check(Switch::StreamListBuckets)?,
        }
        let bucket = match &self.listed {
            Listed::Keys(bucket, _) => bucket.clone(),
            Listed::Buckets(bucket_type) => BucketName { bucket_type: bucket_type.clone(), bucket: Bytes::new() },
        };
        ask.props(&bucket).map(|_| Some(Found::default()))
    }

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::of(JSON)
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, Refusal> {
        let member = self.member();
        if self.manner == Manner::Not {
            let nothing = if member == "keys" { "{}" } else { r#"{"buckets":[]}"# };
            return Ok(response::json(StatusCode::OK, nothing));
        }
        if ask.head.method == Method::HEAD {
            return Ok(response::json(StatusCode::OK, Bytes::new()));
        }
        let mut listing = self.open(ask)?;
        // The first page is read now. If this fails, the error still decides the status. A stream always has the status 200,
        // and its errors are in the body: some clients wait for ever if the status is another.
        let first = listing.next(ask.receipt).await;
        let is_stream = self.manner == Manner::Stream;
        let first = if is_stream { first } else { Ok(first?) };
        let shown = match &self.listed {
            Listed::Keys(bucket, Form::Old) if !ask.head.says("props", "false") => {
                Some(props::of_bucket(bucket, &*ask.props(bucket)?, &ask.api.service.node_name))
            }
            _ => None,
        };
        let mut begun = Vec::new();
        match (shown, is_stream) {
            (Some(props), true) => begun = format!("{{\"props\":{props}}}").into_bytes(),
            (Some(props), false) => begun = format!("{{\"props\":{props},\"{member}\":[").into_bytes(),
            (None, true) => {}
            (None, false) => begun = format!("{{\"{member}\":[").into_bytes(),
        }
        let pages = Pages { listing, member, is_stream, begun, next: Some(first), is_first: true };
        Ok(response::with_body(StatusCode::OK, JSON, Body::of(pages)))
    }
}

/// The pages of a listing.
struct Pages {
    listing: Listing,
    member: &'static str,
    is_stream: bool,
    /// The text before the next page.
    begun: Vec<u8>,
    /// The next page, if it was already read. The inner `None` is the end of the listing.
    next: Option<Result<Option<Vec<Bytes>>, EngineError>>,
    is_first: bool,
}

impl Source for Pages {
    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        let mut receipt = Receipt::default();
        let page = match self.next.take() {
            Some(page) => page,
            None if self.member.is_empty() => return Ok(None),
            None => self.listing.next(&mut receipt).await,
        };
        receipt.await.map_err(io::Error::other)?;
        let mut out = std::mem::take(&mut self.begun);
        let names = match page {
            Ok(page) => page,
            // The answer is a single JSON object. An error must cut it off, or else the client would take it for
            // complete.
            Err(error) if !self.is_stream => return Err(io::Error::other(error)),
            Err(error) => {
                out.extend_from_slice(serde_json::json!({ "error": error.to_string() }).to_string().as_bytes());
                self.member = "";
                return Ok(Some(out.into()));
            }
        };
        let is_end = names.is_none();
        let names = names.unwrap_or_default();
        if self.is_stream {
            out.extend_from_slice(format!("{{\"{}\":[", self.member).as_bytes());
        } else if !self.is_first && !is_end {
            out.push(b',');
        }
        push_texts(&mut out, names.iter().map(|name| &name[..]));
        if self.is_stream || is_end {
            out.extend_from_slice(b"]}");
        }
        self.is_first = false;
        if is_end {
            self.member = "";
        }
        Ok(Some(out.into()))
    }
}
