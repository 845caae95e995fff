//! Pages of bucket types, buckets and keys.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value as Json, json};

use super::call::{Call, answer};
use crate::domain::datatype::DataType;
use crate::domain::key::DEFAULT_TYPE;
use crate::engine::NamesRequest;
use crate::http::problem::Problem;
use crate::http::response::Response;
use crate::json::value::bytes;
use crate::riak::{LIST_BUCKETS_TIMEOUT_DEFAULT, LIST_KEYS_TIMEOUT_DEFAULT, Switch};
use crate::security::{NoAccess, Permission, Place};

/// A longer name is shortened in `next`, so that it fits into a URL.
const NEXT_BYTES: usize = 512;

pub(super) fn types(call: &Call<'_, '_>) -> Result<Response, Problem> {
    let (buckets, parameters) = (call.engine.buckets(), &call.parameters);
    let mut names: Vec<_> = buckets.types().into_iter().map(|(name, _)| name).chain([DEFAULT_TYPE.into()]).collect();
    names.sort();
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
    let entry = |(name, data_type): &(&Bytes, _)| json!({ "name": bytes(name), "datatype": data_type });
    Ok(answer(&json!({ "types": listed.iter().take(parameters.limit).map(entry).collect::<Json>(), "next": next })))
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

pub(super) async fn keys(call: Call<'_, '_>) -> Result<Response, Problem> {
    call.api.shared.service.check(Switch::StreamListKeys)?;
    let request = request(&call, LIST_KEYS_TIMEOUT_DEFAULT);
    let mut keys = call.engine.key_page(call.name.bucket.clone(), request, call.receipt).await?;
    let following = keys.split_off(keys.len().min(call.parameters.limit));
    Ok(answer(&json!({ "keys": list(&keys), "next": next(&keys, following.first()) })))
}

/// Asks for one name more than a page has, to learn whether another page follows.
fn request(call: &Call<'_, '_>, patience: Duration) -> NamesRequest {
    let (prefix, after) = (call.parameters.prefix.clone(), call.parameters.after.clone());
    NamesRequest { prefix, after, count_max: call.parameters.limit + 1, patience }
}

fn list(names: &[Bytes]) -> Json {
    names.iter().map(|name| bytes(name)).collect()
}

/// The place after which the next page begins: the last name of this page, or a shorter one before the following.
pub(super) fn next(page: &[Bytes], following: Option<&Bytes>) -> Option<Json> {
    let (last, following) = (page.last()?, following?);
    let common = last.iter().zip(following).take_while(|(a, b)| a == b).count();
    Some(match (NEXT_BYTES.max(common + 1)..last.len()).find(|at| last[*at] < u8::MAX) {
        Some(at) => bytes(&[&last[..at], &[last[at] + 1]].concat()),
        None => bytes(last),
    })
}
