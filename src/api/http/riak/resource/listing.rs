//! Listings of keys and of buckets, as one JSON object, or as a stream with an object for each page.

use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;

use crate::api::http::response::{self, Response};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::condition::Found;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::negotiate::Chosen;
use crate::api::http::riak::parameter::timeout;
use crate::api::http::riak::route::Form;
use crate::api::riak::{LIST_BUCKETS_TIMEOUT_DEFAULT, LIST_KEYS_TIMEOUT_DEFAULT, Off, Switch};
use crate::domain::key::BucketName;
use crate::engine::{EngineError, Listing};

use super::pages::{Format, Items};
use super::props;

/// The names to list.
pub(super) enum Listed {
    /// The keys of a bucket. With the old form of the URL, the answer also has the bucket's properties.
    Keys(BucketName, Form),
    /// The buckets of a type.
    Buckets(Bytes),
}

/// A listing.
pub(super) struct Names {
    listed: Listed,
    /// `None` if the names are not listed.
    format: Option<Format>,
    patience: Option<Duration>,
}

impl Names {
    pub(super) fn new(listed: Listed) -> Self {
        Self { listed, format: None, patience: None }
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
    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), HttpRefusal> {
        self.patience = timeout(ask.head, "\n")?;
        self.format = match ask.head.parameter(self.member()).map(|value| &value[..]) {
            Some(b"true") => Some(Format::Whole),
            Some(b"stream") => Some(Format::Objects),
            _ => None,
        };
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, HttpRefusal> {
        match (&self.listed, &self.format) {
            (_, None) => {}
            (Listed::Keys(..), Some(Format::Whole)) if !ask.api.lists_keys_whole => return Err(Off::LIST_KEYS.into()),
            (Listed::Keys(..), Some(Format::Whole)) => {}
            (Listed::Keys(..), _) => ask.api.service.check(Switch::StreamListKeys)?,
            (Listed::Buckets(_), Some(Format::Whole)) => ask.api.service.check(Switch::ListBuckets)?,
            (Listed::Buckets(_), Some(_)) => ask.api.service.check(Switch::StreamListBuckets)?,
        }
        let bucket = match &self.listed {
            Listed::Keys(bucket, _) => bucket.clone(),
            Listed::Buckets(bucket_type) => BucketName { bucket_type: bucket_type.clone(), bucket: Bytes::new() },
        };
        ask.props(&bucket).map(|_| Some(Found::default()))
    }

    async fn answer(mut self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let member = self.member();
        let Some(format) = self.format.take() else {
            let nothing = if member == "keys" { "{}" } else { r#"{"buckets":[]}"# };
            return Ok(response::json(StatusCode::OK, nothing));
        };
        let shown = match &self.listed {
            Listed::Keys(bucket, Form::Old) if !ask.head.says("props", "false") => Some(props::of_bucket(bucket, ask)?),
            _ => None,
        };
        Items::Names(Box::new(self.open(ask)?)).answer(format, member, shown, ask.receipt).await
    }
}
