//! Listings, index queries and MapReduce, through each front end that has them.

use std::collections::HashSet;

use bytes::Bytes;
use fastrand::Rng;
use ombak::internals::message::generated::rpb_index_req::IndexQueryType;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};
use serde_json::{Value as Json, json};

use crate::clients::http::{Http, JSON};
use crate::clients::pbc::{self, Pbc, some};
use crate::clients::riak_http::bucket_path;
use crate::clients::{Outcome, fits_json, json};
use crate::ledger::{Ledger, Window};
use crate::model::{Shape, Value, name_of, term_of};
use crate::program::Place;
use crate::round::Round;
use crate::support::text;

fn has_objects(ledger: &Ledger) -> bool {
    matches!(ledger.family.shape, Shape::Object(_))
}

/// The names must be those of the keys that exist and are `wanted`.
fn expect_keys(ledger: &Ledger, mut window: Window, names: &[String], wanted: impl Fn(u64) -> bool) {
    let found: HashSet<_> = names.iter().map(|name| ledger.id_of(name)).collect();
    assert_eq!(found.len(), names.len(), "a key of {} comes twice", ledger.path());
    for id in ledger.ids() {
        let shown = if found.contains(&id) { "it in a list" } else { "it in no list" };
        ledger.expect(&mut window, id, &shown, |key| found.contains(&id) == (key.exists() && wanted(id)));
    }
}

/// Collects the parts of a stream of replies. `part` also tells whether it is the last.
fn stream<T>(place: &Place, request: Request, part: impl Fn(Reply) -> (Vec<T>, Option<bool>)) -> Outcome<Vec<T>> {
    let mut client = Pbc::open(place)?;
    let (mut all, mut is_done) = part(client.call(&request)?);
    while is_done != Some(true) {
        let more;
        (more, is_done) = part(client.receive()?);
        all.extend(more);
    }
    Ok(all)
}

fn names(place: &Place, request: Request) -> Outcome<Vec<String>> {
    let names = stream(place, request, |reply| match reply {
        Reply::ListKeys(reply) => (reply.keys, reply.done),
        Reply::ListBuckets(reply) => (reply.buckets, reply.done),
        Reply::Index(reply) => (reply.keys, reply.done),
        reply => panic!("{reply:?}"),
    })?;
    Ok(names.iter().map(|name| text(name)).collect())
}

fn texts(list: &Json) -> Vec<String> {
    serde_json::from_value(list.clone()).unwrap()
}

fn lines(place: &Place, arguments: &[&str]) -> Outcome<Vec<String>> {
    Ok(text(&place.run(arguments)?).lines().map(str::to_owned).collect())
}

/// All pages of a list of `/v1`.
fn pages(place: &Place, path: &str, query: &str, list: &str) -> Outcome<Vec<String>> {
    let (mut http, mut all, mut after) = (Http::open(place)?, Vec::new(), String::new());
    loop {
        let page = http.get(&format!("/v1{path}?limit=300{query}{after}"))?.json()?;
        all.extend(texts(&page[list]));
        let Some(next) = page["next"].as_str() else { return Ok(all) };
        after = format!("&after={next}");
    }
}

pub fn list(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let ledger = round.any_ledger(random, |_| true).unwrap();
    let (type_name, window) = (ledger.family.bucket_type, ledger.open());
    let (r#type, bucket) = (some(type_name), some(&ledger.bucket));
    let (of_keys, of_buckets) = (bucket_path(ledger) + "/keys", format!("/types/{type_name}/buckets"));
    let mut of_buckets_window = ledger.open();
    let (keys, buckets) = match random.u8(..4) {
        0 => (
            names(place, Request::ListKeys(RpbListKeysReq { r#type: r#type.clone(), bucket, timeout: None }))?,
            names(place, Request::ListBuckets(RpbListBucketsReq { r#type, stream: Some(true), timeout: None }))?,
        ),
        1 => (
            texts(&Http::open(place)?.get(&format!("{of_keys}?keys=true"))?.json()?["keys"]),
            texts(&Http::open(place)?.get(&format!("{of_buckets}?buckets=true"))?.json()?["buckets"]),
        ),
        2 => (pages(place, &of_keys, "", "keys")?, pages(place, &of_buckets, "", "buckets")?),
        _ => (lines(place, &["keys", &ledger.path()])?, lines(place, &["buckets", type_name])?),
    };
    expect_keys(ledger, window, &keys, |_| true);
    if !buckets.contains(&ledger.bucket) {
        ledger
            .ids()
            .into_iter()
            .for_each(|id| ledger.expect(&mut of_buckets_window, id, &"no bucket", |key| !key.exists()));
    }
    Ok(())
}

pub fn query_index(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let ledger = round.any_ledger(random, has_objects).unwrap();
    let (r#type, bucket, mut window) = (some(ledger.family.bucket_type), some(&ledger.bucket), ledger.open());
    let terms = random.u64(..500)..=random.u64(500..1000);
    let (from, to) = (terms.start().to_string(), terms.end().to_string());
    let keys = match random.u8(..5) {
        0 => {
            let (index, qtype, stream) = (some("group_int"), Some(IndexQueryType::Range.into()), Some(true));
            let (range_min, range_max) = (some(from), some(to));
            let query =
                RpbIndexReq { r#type, bucket, index, qtype, range_min, range_max, stream, ..Default::default() };
            names(place, Request::Index(Box::new(query)))?
        }
        1 => {
            let path = format!("{}/index/group_int/{from}/{to}", bucket_path(ledger));
            texts(&Http::open(place)?.get(&path)?.json()?["keys"])
        }
        2 => lines(place, &["index", &ledger.path(), "group_int", &from, &to])?,
        3 => pages(place, &(bucket_path(ledger) + "/indexes/group_int"), &format!("&from={from}&to={to}"), "keys")?,
        _ => {
            // A fold has the objects of a range of keys.
            let (start_key, max_results) = (some(name_of(random.u64(..))), Some(20));
            let fold = RpbCsBucketReq { r#type, bucket, start_key, max_results, ..Default::default() };
            let objects = stream(place, Request::CsBucket(Box::new(fold)), |reply| match reply {
                Reply::CsBucket(reply) => (reply.objects, reply.done),
                reply => panic!("{reply:?}"),
            })?;
            for found in objects {
                ledger.expect_value(&mut window, ledger.id_of(&text(&found.key)), &pbc::value_of(found.object));
            }
            return Ok(());
        }
    };
    expect_keys(ledger, window, &keys, |id| terms.contains(&term_of(id)));
    Ok(())
}

fn results(place: &Place, job: &Json, over_http: bool) -> Outcome<Vec<Json>> {
    let list = |bytes: &[u8]| serde_json::from_value::<Vec<Json>>(json::parse(bytes)).unwrap();
    if over_http {
        return Ok(list(&Http::open(place)?.call("POST", "/mapred", JSON, job.to_string().as_bytes())?.ok()?));
    }
    let request = RpbMapRedReq { request: some(job), content_type: some("application/json") };
    stream(place, Request::MapReduce(request), |reply| match reply {
        Reply::MapReduce(reply) => (reply.response.as_deref().map(list).unwrap_or_default(), reply.done),
        reply => panic!("{reply:?}"),
    })
}

/// One job has the keys of a bucket as its result, and another the value of a key.
pub fn map_reduce(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    // As in Riak, a result with a bucket type has no JSON form.
    let ledger = round.any_ledger(random, |ledger| ledger.family.bucket_type == "default").unwrap();
    let phase = |function| json!({"language": "erlang", "module": "riak_kv_mapreduce", "function": function, "arg": "filter_notfound"});
    let window = ledger.open();
    let job = json!({"inputs": ledger.bucket, "query": [{"reduce": phase("reduce_identity")}]});
    let keys: Vec<_> =
        results(place, &job, random.bool())?.iter().map(|input| input[1].as_str().unwrap().to_owned()).collect();
    expect_keys(ledger, window, &keys, |_| true);

    let Some(key) = ledger.any_key(random).filter(|key| key.has_text() && fits_json(*key)) else { return Ok(()) };
    let mut window = ledger.open();
    let job = json!({"inputs": [[ledger.bucket, key.name()]], "query": [{"map": phase("map_object_value")}]});
    let values: Vec<Bytes> = results(place, &job, random.bool())?.iter().map(json::bytes_of).collect();
    assert!(values.len() <= 1);
    // As in Riak, a map phase sees a tombstone as an empty value.
    let found = values.into_iter().find(|value| !value.is_empty());
    ledger.expect_value(&mut window, key.id, &found.map_or(Value::Absent, Value::Bytes));
    Ok(())
}
