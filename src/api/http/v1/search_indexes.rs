//! Lists, creates and deletes search indexes.

use bytes::Bytes;
use hyper::StatusCode;
use serde_json::{Value as Json, json};

use super::call::{Call, answer};
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, Response};
use crate::api::json::shape::{self, Mismatch};
use crate::api::json::value::bytes;
use crate::api::riak::search::may_see_index;
use crate::domain::key::quoted;
use crate::search::IndexInfo;
use crate::support::erlang::Term;

#[derive(Default)]
struct Options {
    schema: Option<Bytes>,
    n_val: Option<u32>,
}

pub(super) fn list(call: &Call<'_, '_>) -> Result<Response, Problem> {
    let indexes = call.api.shared.search()?.indexes();
    let visible = indexes.iter().filter(|index| may_see_index(&call.access, &index.name));
    let entry =
        |index: &IndexInfo| json!({ "name": bytes(&index.name), "schema": bytes(&index.schema), "n_val": index.n_val });
    Ok(answer(&json!({ "indexes": visible.map(entry).collect::<Json>() })))
}

pub(super) async fn create(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    let search = call.api.shared.search()?;
    let options = call.settings().await?.map(|body| read_options(&body, call.member)).transpose()?;
    let Options { schema, n_val } = options.unwrap_or_default();
    let wanted = IndexInfo::with_defaults(call.member.clone(), schema, n_val, call.engine.options().n_val_default);
    search.create_index(wanted.name.clone(), Some(wanted.schema.clone()), Some(wanted.n_val), None).await?;
    // As in Riak, an existing index stays unchanged. Comparing afterwards also detects a concurrent creation.
    match search.index(&wanted.name) {
        Some(index) if index != wanted => Err(Problem::new(
            Code::CONFLICT,
            format_args!(
                "the index already exists with the schema {} and n_val {}",
                quoted(&index.schema),
                index.n_val
            ),
        )),
        _ => Ok(response::empty(StatusCode::NO_CONTENT)),
    }
}

pub(super) async fn delete(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    call.refuse_body().await?;
    call.api.shared.search()?.delete_index(call.member).await?;
    Ok(response::empty(StatusCode::NO_CONTENT))
}

fn read_options(body: &Term, index: &[u8]) -> Result<Options, Mismatch> {
    let mut options = Options::default();
    shape::members(body, |name, value| {
        match name {
            b"schema" | b"n_val" | b"name" if value.is_atom("null") => {}
            b"schema" => options.schema = Some(shape::bytes(value)?),
            b"n_val" => {
                let n_val = u32::try_from(shape::integer(value)?).ok().filter(|n_val| *n_val > 0);
                options.n_val = Some(n_val.ok_or("must be a positive 32-bit integer")?);
            }
            // A client may send back an entry of the list of indexes.
            b"name" if shape::bytes(value)? == index => {}
            b"name" => return Err("differs from the name in the URL".into()),
            _ => return Err("is unknown; the options of an index are schema and n_val".into()),
        }
        Ok(())
    })?;
    Ok(options)
}
