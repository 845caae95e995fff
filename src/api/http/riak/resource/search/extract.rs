//! `/search/extract`: the fields that a value would give.

use std::io::{self, Write};

use hyper::{Method, StatusCode};

use crate::api::http::error::HttpError;
use crate::api::http::request::Head;
use crate::api::http::response::{self, Response};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::negotiate::Chosen;
use crate::engine::decode_aside;
use crate::search::Output;
use crate::search::solr::BadDocument;
use crate::search::solr::extract::{ExtractError, Extractor};
use crate::support::erlang::print::text;

/// The limit for the value, for what is parsed of it, and for the answer.
const BYTES_MAX: usize = 4 * 1024 * 1024;

pub(super) struct Extract;

impl Resource for Extract {
    const METHODS: &'static [Method] = &[Method::PUT];

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let value = ask.body().await?;
        if value.is_empty() {
            return Err(HttpRefusal::malformed("no content was given\n"));
        }
        let extractor = extractor(ask.head)?;
        if value.len() > BYTES_MAX {
            return Err(HttpError::BodyTooLarge { bytes_max: BYTES_MAX }.into());
        }
        ask.api.engine.afford(BYTES_MAX, ask.receipt).await?;
        let mut out = Output::new(BYTES_MAX);
        let mut take =
            |name: &[u8], value: &[u8]| write_member(&mut out, name, value).map_err(|_| BadDocument::too_large());
        match decode_aside(value.len(), || extractor.run(&value, BYTES_MAX, &mut take)) {
            Ok(()) => Ok(response::json(StatusCode::OK, [b"{", &out.bytes[..], b"}"].concat())),
            Err(ExtractError::Malformed(reason)) => Err(HttpRefusal::malformed(reason + "\n")),
            Err(ExtractError::Rejected(_)) => Err(HttpRefusal::ExtractTooLarge { bytes_max: BYTES_MAX }),
        }
    }
}

fn extractor(head: &Head) -> Result<Extractor, HttpRefusal> {
    if let Some(name) = head.header("yz-extractor") {
        return Extractor::named(&name)
            .ok_or_else(|| HttpRefusal::Extract(format!("there is no extractor {}", text(&name))));
    }
    let media_type = head.media_type().unwrap_or("undefined");
    Extractor::of_content_type(media_type.as_bytes())
        .ok_or_else(|| HttpRefusal::Extract(format!("no extractor registered for content-type {media_type}")))
}

fn write_member(out: &mut Output, name: &[u8], value: &[u8]) -> io::Result<()> {
    out.write_all(if out.bytes.is_empty() { b"" } else { b"," })?;
    serde_json::to_writer(&mut *out, &String::from_utf8_lossy(name))?;
    out.write_all(b":")?;
    Ok(serde_json::to_writer(out, &String::from_utf8_lossy(value))?)
}
