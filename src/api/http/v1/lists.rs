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
use crate::api::http::request::Head;
use crate::api::http::response::{self, Response};
use crate::api::json::value::bytes;
use crate::api::riak::{LIST_BUCKETS_TIMEOUT_DEFAULT, LIST_KEYS_TIMEOUT_DEFAULT, Switch, continuation};
use crate::domain::datatype::DataType;
use crate::domain::index::{IndexFailure, IndexRange, Order, Posting, TermKind, lower_case};
use crate::domain::key::{DEFAULT_TYPE, separator};
use crate::domain::search::Catalog;
use crate::engine::{IndexQuery, NamesRequest};
use crate::security::{NoAccess, Permission, Place};
use crate::support::sorting::DynSort;

/// A page ends with the objects or index entries that reach this size.
pub(super) const PAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
const POSTINGS_TOGETHER: usize = 128;
/// The longest URL that hyper accepts.
const URL_BYTES_MAX: usize = 65_534;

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
    let buckets = call.engine.bucket_page(bucket_type, request, call.receipt).await?;
    // Stores order long names of buckets in their own ways, so these cannot be shortened.
    let token = |count: usize| buckets.get(count).and(buckets[..count].last()).cloned();
    let (count, next) = page_end(call.exchange.head, buckets.len().min(call.parameters.limit), token)?;
    Ok(answer(&json!({ "buckets": list(&buckets[..count]), "next": next.as_deref().map(bytes) })))
}

pub(super) async fn keys(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    call.api.shared.service.check(Switch::StreamListKeys)?;
    let request = request(&call, LIST_KEYS_TIMEOUT_DEFAULT);
    let order = Order::reversed_if(call.parameters.is_reversed);
    let keys = call.engine.key_page(call.name.bucket.clone(), request, order, call.receipt).await?;
    let token = |count: usize| match order {
        Order::Ascending => next(&keys[..count], keys.get(count)),
        Order::Descending => {
            let (following, last) = keys.get(count).zip(keys[..count].last())?;
            let shared = last.iter().zip(following).take_while(|(a, b)| a == b).count();
            Some(last.slice(..=shared))
        }
    };
    page(&mut call, &keys, token, |count, next| json!({ "keys": list(&keys[..count]), "next": next })).await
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
    let token = |count: usize| found.get(count).and(found[..count].last()).map(continuation::encode);
    let names = |count: usize, next: Option<Json>| {
        let terms: Json = found[..count].iter().map(|posting| bytes(term_of(posting))).collect();
        json!({ "keys": list(&keys[..count]), "terms": terms, "next": next })
    };
    page(&mut call, &keys, token, names).await
}

fn term_of(posting: &Posting) -> &[u8] {
    posting.term.as_ref().map_or(&[], |term| term.as_bytes())
}

/// A page of the first keys, with their objects if the client asks for them. `token` is passed to [`page_end`]. `names`
/// builds the rest of the response from the number of keys and the token.
async fn page(
    call: &mut Call<'_, '_>,
    keys: &[Bytes],
    token: impl Fn(usize) -> Option<Bytes>,
    names: impl FnOnce(usize, Option<Json>) -> Json,
) -> Result<Response, Problem> {
    let keys = &keys[..keys.len().min(call.parameters.limit)];
    if !call.parameters.values {
        let (count, next) = page_end(call.exchange.head, keys.len(), token)?;
        return Ok(answer(&names(count, next.as_deref().map(bytes))));
    }
    require(&call.access, READ, call.name)?;
    let Values { mut json, count, items, .. } = Values::read(call, keys, PAGE_BYTES_MAX).await?;
    let (count, next) = page_end(call.exchange.head, count, token)?;
    if let Some((last, _)) = items[..count].last() {
        json.truncate(last.end);
        json.push(b']');
    }
    json.extend(format!(",{}\n", &names(count, next.as_deref().map(bytes)).to_string()[1..]).bytes());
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
pub(super) fn next(page: &[Bytes], following: Option<&Bytes>) -> Option<Bytes> {
    Some(separator(page.last()?, following?))
}

/// Returns the item count and token of the longest page whose token fits in the URL of the next request. `token` returns
/// the token for a page with the given number of items, or `None` if that page is the last.
pub(super) fn page_end(
    head: &Head,
    count_max: usize,
    token: impl Fn(usize) -> Option<Bytes>,
) -> Result<(usize, Option<Bytes>), Problem> {
    let parameters = head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.starts_with("after="));
    let url_bytes = head.uri.path().len() + parameters.map(|pair| pair.len() + 1).sum::<usize>() + "&after=".len();
    let encoded_bytes = |byte: &u8| if byte.is_ascii_alphanumeric() || b"-._".contains(byte) { 1_usize } else { 3 };
    let fits = |next: &Bytes| url_bytes + next.iter().map(encoded_bytes).sum::<usize>() <= URL_BYTES_MAX;
    let mut ends = (count_max.min(1)..=count_max).rev().map(|count| (count, token(count)));
    ends.find(|(_, next)| next.as_ref().is_none_or(fits)).ok_or_else(|| {
        Problem::new(
            Code::TOO_LARGE,
            "the names on this page are too long for a `next` token that fits in a URL: request a longer page, with a \
             higher `limit` and without `values`",
        )
    })
}
