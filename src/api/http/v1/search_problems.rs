//! Lists the objects that are missing from a search index or only partly indexed.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::{Value as Json, json};

use super::call::{Call, answer};
use super::search::ready_search;
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::Response;
use crate::api::json::value::bytes;
use crate::search::{ObjectProblem, ProblemPage};

pub(super) async fn list(call: Call<'_, '_>) -> Result<Response, Problem> {
    let after = call.parameters.after.as_ref().map(|token| BASE64_URL_SAFE_NO_PAD.decode(token)).transpose();
    let after = after.map_err(|_| {
        Problem::new(Code::INVALID, "the `after` parameter is invalid: pass the `next` value from an earlier response")
    })?;
    let search = ready_search(&call.api.shared, call.member, &call.parameters).await?;
    let ProblemPage { counts, problems, next } =
        search.problems(call.member, call.parameters.bucket, after, call.parameters.limit).await?;
    let entry = |ObjectProblem { name, kind, reasons }: ObjectProblem| {
        let [bucket_type, bucket, key] =
            [name.bucket.bucket_type, name.bucket.bucket, name.key].map(|part| bytes(&part));
        json!({ "type": bucket_type, "bucket": bucket, "key": key, "state": kind.name(), "reasons": reasons })
    };
    Ok(answer(&json!({
        "missing": counts.missing,
        "incomplete": counts.incomplete,
        "objects": problems.into_iter().map(entry).collect::<Json>(),
        "next": next.filter(|_| call.parameters.limit > 0).map(|position| BASE64_URL_SAFE_NO_PAD.encode(position)),
    })))
}
