//! Queries a search index, and reads the objects of the hits.

use std::io::{self, Write};

use hyper::StatusCode;
use serde_json::{Value as Json, json};

use super::call::{Call, Shared, require};
use super::endpoints::READ;
use super::lists::PAGE_BYTES_MAX;
use super::parameters::Parameters;
use super::values::Values;
use crate::api::http::problem::Problem;
use crate::api::http::response::{self, Response};
use crate::api::json::text::push_bytes;
use crate::api::json::{self, field};
use crate::domain::key::ObjectName;
use crate::search::solr::answer::{FacetCounts, separated, write_json_value};
use crate::search::solr::request::Dialect;
use crate::search::solr::{Answer, request};
use crate::search::{Output, Search, SearchError};

/// JavaScript cannot hold larger integers.
const INTEGER_MAX: u64 = (1 << 53) - 1;

struct Page {
    total: u64,
    /// The name of each hit, and where its JSON ends.
    hits: Vec<(ObjectName, usize)>,
}

/// Returns the search handle. With `consistent=true`, first waits until the index contains all acknowledged writes.
pub(super) async fn ready_search<'a>(
    shared: &'a Shared,
    index: &[u8],
    asked: &Parameters,
) -> Result<&'a Search, Problem> {
    let search = shared.search()?;
    if asked.is_consistent {
        search.wait_for_writes(index).await?;
    }
    Ok(search)
}

pub(super) async fn search(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    let (shared, parameters) = (&call.api.shared, solr_parameters(&call.parameters)?);
    let search = ready_search(shared, call.member, &call.parameters).await?;
    let bytes_max = shared.service.reply_size_bytes_max;
    let as_document = call.parameters.as_document;
    let strict = if as_document { Dialect::Documents } else { Dialect::Strict };
    let dialect = if call.parameters.follows_solr { Dialect::Lenient } else { strict };
    let write_hits = move |answer: &Answer, out: &mut Output| write_hits(answer, as_document, out);
    let (mut json, Page { total, mut hits }) = search
        .query(call.member, &parameters, (dialect, call.parameters.bucket.clone()), bytes_max, call.receipt, write_hits)
        .await?;
    if call.parameters.values {
        let (objects, count) = objects(&mut call, &hits, json.len()).await?;
        hits.truncate(count);
        json.truncate(hits.last().map_or(json.len(), |(_, end)| *end));
        json.extend(b"],\"objects\":[");
        json.extend(objects);
    }
    let next =
        Some((call.parameters.start + hits.len()) as u64).filter(|next| *next < total && call.parameters.limit > 0);
    json.extend(format!("],\"next\":{}}}\n", json!(next)).bytes());
    json.shrink_to_fit();
    Ok(response::json(StatusCode::OK, json))
}

fn solr_parameters(asked: &Parameters) -> Result<Vec<(String, String)>, SearchError> {
    // An HTML form sends its empty inputs too. They count as omitted.
    let given = asked.search.iter().filter(|(_, value)| !value.trim_ascii().is_empty());
    let lacks = |wanted| given.clone().all(|(name, _)| *name != wanted);
    let defaults = [("q", "*:*"), ("fl", "*")]
        .into_iter()
        .filter(|(name, _)| lacks(*name))
        .map(|(name, value)| (name, value.into()));
    let page =
        [("fl", "score".into()), ("start", asked.start.to_string().into()), ("rows", asked.limit.to_string().into())];
    let facets = [("facet", (!lacks("facet.field")).to_string().into()), ("facet.mincount", "1".into())];
    Ok(request::parameters(given.clone().cloned().chain(defaults).chain(page).chain(facets))?)
}

/// Writes the members that describe the whole result rather than one page.
fn write_summary(answer: &Answer, out: &mut Output) -> io::Result<()> {
    write!(out, r#"{{"total":{}"#, answer.found)?;
    let (missing, incomplete) = (answer.problems.missing, answer.problems.incomplete);
    if missing > 0 || incomplete > 0 {
        write!(out, r#","missing":{missing},"incomplete":{incomplete}"#)?;
    }
    if !answer.warnings.is_empty() {
        let warnings =
            answer.warnings.iter().map(|warning| json!({ "code": warning.code, "message": warning.message }));
        write!(out, r#","warnings":{}"#, warnings.collect::<Json>())?;
    }
    answer.facets.as_ref().map_or(Ok(()), |facets| write_facets(facets, out))
}

fn write_facets(facets: &FacetCounts, out: &mut Output) -> io::Result<()> {
    out.write_all(br#","facets":{"#)?;
    separated(out, facets.fields.iter().zip(&facets.scalars), |out, ((name, counts), &scalar)| {
        write!(out, "{}:[", json!(name))?;
        let counts = counts.iter().filter_map(|(value, count)| Some((value.as_ref()?, count)));
        separated(out, counts, |out, (value, count)| {
            out.write_all(br#"{"value":"#)?;
            write_json_value(out, scalar, value, INTEGER_MAX)?;
            write!(out, r#","count":{count}}}"#)
        })?;
        out.write_all(b"]")
    })?;
    out.write_all(b"}")
}

/// Writes the beginning of the answer. The list of hits stays open.
fn write_hits(answer: &Answer, as_document: bool, out: &mut Output) -> io::Result<Page> {
    write_summary(answer, out)?;
    out.write_all(br#","hits":["#)?;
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
        // The stored fields of a map have suffixes, and may hold only a part of a number.
        let fields = fields.filter(|it| !as_document || field::parse(it.name.as_bytes(), json::Dialect::Web).is_err());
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
