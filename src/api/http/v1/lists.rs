//! Pages of bucket types, buckets, keys and index entries.

use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use serde_json::{Value as Json, json};

use super::call::{Call, answer, require};
use super::endpoints::READ;
use super::parameters::with_pluses;
use super::values::Values;
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, Response};
use crate::api::json::value::bytes;
use crate::api::riak::{LIST_BUCKETS_TIMEOUT_DEFAULT, LIST_KEYS_TIMEOUT_DEFAULT, Switch, continuation};
use crate::domain::datatype::DataType;
use crate::domain::index::{IndexFailure, IndexRange, Posting, TermKind, lower_case};
use crate::domain::key::{DEFAULT_TYPE, separator};
use crate::domain::search::Catalog;
use crate::engine::{IndexQuery, NamesRequest};
use crate::security::{NoAccess, Permission, Place};
use crate::support::sorting::DynSort;

/// A page ends with the objects or index entries that reach this size.
pub(super) const PAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
const POSTINGS_TOGETHER: usize = 128;

pub(super) fn types(call: &Call<'_, '_>) -> Result<Response, Problem> {
    let (buckets, parameters) = (call.engine.buckets(), &call.parameters);
    let mut names: Vec<_> = buckets.types().into_iter().map(|(name, _)| name).chain([DEFAULT_TYPE.into()]).collect();
    names.dyn_sort();
    names.retain(|name| name.starts_with(&parameters.prefix) && Some(name) > parameters.after.as_ref());
    let mut listed = Vec::new();
    for (name, props) in names.iter().filter_map(|name| Some((name, buckets.type_props(name)?))) {
        match call.access.require(Permission::LIST_BUCKETS, Place::Type(name)) {
            Ok(()) => listed.push((name, props.data_type().map(DataType::name))),
            Err(NoAccess::Denied(_)) => {}
            Err(other) => return Err(other.into()),
        }
    }
    let next = listed.get(parameters.limit).map(|_| bytes(listed[parameters.limit - 1].0));
    let entry = |(name, data_type): &(&Bytes, _)| {
        let mut entry = json!({ "name": bytes(name), "datatype": data_type });
        if let Some(excluded) = excluded_buckets(&buckets.catalog(), name) {
            entry["search_excluded"] = excluded;
        }
        entry
    };
    Ok(answer(&json!({ "types": listed.iter().take(parameters.limit).map(entry).collect::<Json>(), "next": next })))
}

/// Describes the buckets that are not in the index of their type, if there are any.
fn excluded_buckets(catalog: &Catalog, bucket_type: &[u8]) -> Option<Json> {
    const SHOWN_MAX: usize = 20;
    let index = catalog.types.get(bucket_type)?.index;
    let excluded =
        catalog.buckets.keys().filter(|name| name.bucket_type == bucket_type && catalog.index_of(name) != Some(index));
    let mut names: Vec<_> = excluded.map(|name| &name.bucket).collect();
    names.dyn_sort();
    let shown: Json = names.iter().take(SHOWN_MAX).map(|name| bytes(name)).collect();
    (!names.is_empty()).then(|| json!({ "total": names.len(), "buckets": shown }))
}

pub(super) async fn buckets(call: Call<'_, '_>) -> Result<Response, Problem> {
    call.api.shared.service.check(Switch::StreamListBuckets)?;
    let (bucket_type, request) = (call.name.bucket.bucket_type.clone(), request(&call, LIST_BUCKETS_TIMEOUT_DEFAULT));
    let mut buckets = call.engine.bucket_page(bucket_type, request, call.receipt).await?;
    let following = buckets.split_off(buckets.len().min(call.parameters.limit));
    // Stores order long names of buckets in their own ways, so these cannot be shortened.
    let next = following.first().and(buckets.last()).map(|last| bytes(last));
    Ok(answer(&json!({ "buckets": list(&buckets), "next": next })))
}

pub(super) async fn keys(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    call.api.shared.service.check(Switch::StreamListKeys)?;
    let request = request(&call, LIST_KEYS_TIMEOUT_DEFAULT);
    let keys = call.engine.key_page(call.name.bucket.clone(), request, call.receipt).await?;
    page(
        &mut call,
        &keys,
        |count| json!({ "keys": list(&keys[..count]), "next": next(&keys[..count], keys.get(count)) }),
    )
    .await
}

pub(super) async fn index(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    let (service, asked) = (&call.api.shared.service, &call.parameters);
    service.check(Switch::Index)?;
    let range = match (&asked.term, &asked.from, &asked.to) {
        // The indexes of keys are listings, which have a route and a permission of their own.
        _ if TermKind::of(&lower_case(call.member)).is_none() => {
            Err(IndexFailure::UnknownType { name: call.member.clone() })
        }
        (Some(term), None, None) => IndexRange::exact(call.member, term.clone()),
        (None, Some(from), Some(to)) => IndexRange::between(call.member, from.clone(), to.clone()),
        _ => return Err(Problem::new(Code::INVALID, "an index query requires either `term`, or both `from` and `to`")),
    }?;
    let position = |token: &Bytes| {
        let position = continuation::position(&with_pluses(token), &range, false).filter(|last| range.contains(last));
        position.ok_or_else(|| {
            Problem::new(
                Code::INVALID,
                "the `after` parameter is invalid: pass the `next` value from an earlier response to the same query",
            )
        })
    };
    let after = asked.after.as_ref().map(position).transpose()?;
    let (results_max, patience) = (Some(asked.limit + 1), service.index_queries.timeout(None));
    let query = IndexQuery { after, results_max, patience, ..IndexQuery::new(call.name.bucket.clone(), range) };
    let (mut results, mut found, mut found_bytes) = (call.engine.query_index(query, POSTINGS_TOGETHER)?, Vec::new(), 0);
    while let Some(postings) = results.next(call.receipt).await? {
        let bytes = postings.iter().map(|posting| posting.key.len() + term_of(posting).len()).sum();
        call.engine.afford(bytes, call.receipt).await?;
        found.extend(postings);
        found_bytes += bytes;
        if found_bytes > PAGE_BYTES_MAX && found.len() > 1 {
            call.parameters.limit = found.len() - 1;
            break;
        }
    }
    let keys: Vec<_> = found.iter().map(|posting| posting.key.clone()).collect();
    let names = |count: usize| {
        let terms: Json = found[..count].iter().map(|posting| bytes(term_of(posting))).collect();
        let next = found.get(count).and(found[..count].last()).map(|last| bytes(&continuation::encode(last)));
        json!({ "keys": list(&keys[..count]), "terms": terms, "next": next })
    };
    page(&mut call, &keys, names).await
}

fn term_of(posting: &Posting) -> &[u8] {
    posting.term.as_ref().map_or(&[], |term| term.as_bytes())
}

/// A page of the first keys, with their objects if the client asks for them. `names` makes its other members for so many keys.
async fn page(call: &mut Call<'_, '_>, keys: &[Bytes], names: impl FnOnce(usize) -> Json) -> Result<Response, Problem> {
    let keys = &keys[..keys.len().min(call.parameters.limit)];
    if !call.parameters.values {
        return Ok(answer(&names(keys.len())));
    }
    require(&call.access, READ, call.name)?;
    let Values { mut json, count, .. } = Values::read(call, keys, PAGE_BYTES_MAX).await?;
    json.extend(format!(",{}\n", &names(count).to_string()[1..]).bytes());
    Ok(response::json(StatusCode::OK, json))
}

/// Asks for one name more than a page has, to learn whether another page follows.
fn request(call: &Call<'_, '_>, patience: Duration) -> NamesRequest {
    let (prefix, after) = (call.parameters.prefix.clone(), call.parameters.after.clone());
    NamesRequest { prefix, after, count_max: call.parameters.limit + 1, patience }
}

fn list(names: &[Bytes]) -> Json {
    names.iter().map(|name| bytes(name)).collect()
}

/// The place after which the next page begins.
pub(super) fn next(page: &[Bytes], following: Option<&Bytes>) -> Option<Json> {
    Some(bytes(&separator(page.last()?, following?)))
}
