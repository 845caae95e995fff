//! Queries a search index, and reads the objects of the hits.

use std::io::{self, Write};

use hyper::StatusCode;

use super::call::{Call, require};
use super::endpoints::READ;
use super::lists::PAGE_BYTES_MAX;
use super::parameters::Parameters;
use super::values::Values;
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, Response};
use crate::api::json::text::push_bytes;
use crate::domain::key::ObjectName;
use crate::search::solr::answer::separated;
use crate::search::solr::{Answer, request};
use crate::search::{Output, SearchError};

/// JavaScript cannot hold larger integers.
const INTEGER_MAX: u64 = (1 << 53) - 1;

struct Page {
    total: u64,
    /// The name of each hit, and where its JSON ends.
    hits: Vec<(ObjectName, usize)>,
}

pub(super) async fn search(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    let shared = &call.api.shared;
    let search = shared
        .search
        .as_ref()
        .ok_or_else(|| Problem::new(Code::DISABLED, "search is disabled: see the `search` configuration key"))?;
    let parameters = solr_parameters(&call.parameters)?;
    let (mut json, Page { total, mut hits }) =
        search.query(call.member, &parameters, shared.service.reply_size_bytes_max, call.receipt, write_hits).await?;
    if call.parameters.values {
        let (objects, count) = objects(&mut call, &hits, json.len()).await?;
        hits.truncate(count);
        json.truncate(hits.last().map_or(json.len(), |(_, end)| *end));
        json.extend(b"],\"objects\":[");
        json.extend(objects);
    }
    let next = Some((call.parameters.start + hits.len()) as u64).filter(|next| *next < total);
    json.extend(format!("],\"next\":{}}}\n", serde_json::json!(next)).bytes());
    json.shrink_to_fit();
    Ok(response::json(StatusCode::OK, json))
}

fn solr_parameters(asked: &Parameters) -> Result<Vec<(String, String)>, SearchError> {
    let given = asked.search.iter().cloned();
    let lacks = |wanted| asked.search.iter().all(|(name, _)| *name != wanted);
    let defaults = [("q", "*:*"), ("fl", "*")]
        .into_iter()
        .filter(|(name, _)| lacks(*name))
        .map(|(name, value)| (name, value.into()));
    let page =
        [("fl", "score".into()), ("start", asked.start.to_string().into()), ("rows", asked.limit.to_string().into())];
    Ok(request::parameters(given.chain(defaults).chain(page))?)
}

/// Writes the beginning of the answer. The list of hits stays open.
fn write_hits(answer: &Answer, out: &mut Output) -> io::Result<Page> {
    write!(out, r#"{{"total":{},"hits":["#, answer.found)?;
    let mut hits = Vec::new();
    for hit in &answer.hits {
        let mut head = if hits.is_empty() { Vec::new() } else { b",".to_vec() };
        let ObjectName { bucket, key } = &hit.name;
        for (before, name) in
            [(r#"{"type":"#, &bucket.bucket_type), (r#","bucket":"#, &bucket.bucket), (r#","key":"#, key)]
        {
            head.extend(before.bytes());
            push_bytes(&mut head, name);
        }
        out.write_all(&head)?;
        write!(out, r#","score":{},"fields":{{"#, hit.score.unwrap_or_default())?;
        let fields = answer.fields(hit).filter(|field| !["_yz_id", "_yz_rt", "_yz_rb", "_yz_rk"].contains(&field.name));
        separated(out, fields, |out, field| field.write_json(out, INTEGER_MAX))?;
        out.write_all(b"}}")?;
        hits.push((hit.name.clone(), out.bytes.len()));
    }
    Ok(Page { total: answer.found, hits })
}

/// The objects of as many hits as fill a page, with commas between them, and their number.
async fn objects(
    call: &mut Call<'_, '_>,
    hits: &[(ObjectName, usize)],
    held_bytes: usize,
) -> Result<(Vec<u8>, usize), Problem> {
    hits.iter().try_for_each(|(name, _)| require(&call.access, READ, name))?;
    let (mut json, mut count) = (Vec::new(), 0);
    let mut bytes_left = PAGE_BYTES_MAX.min(call.api.shared.service.reply_size_bytes_max);
    for of_bucket in hits.chunk_by(|(a, _), (b, _)| a.bucket == b.bucket) {
        let keys: Vec<_> = of_bucket.iter().map(|(name, _)| name.key.clone()).collect();
        let values =
            Values::read_for(&call.api.shared, (&of_bucket[0].0, &call.parameters), &keys, bytes_left, call.receipt)
                .await?;
        call.engine.afford(held_bytes + json.len(), call.receipt).await?;
        for (place, _) in &values.items {
            json.extend((count > 0).then_some(b','));
            json.extend_from_slice(&values.json[place.clone()]);
            count += 1;
        }
        bytes_left = bytes_left.saturating_sub(values.read_bytes());
        if values.count < keys.len() || bytes_left == 0 {
            break;
        }
    }
    Ok((json, count))
}
