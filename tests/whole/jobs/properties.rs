//! Changes a property of buckets and types that are in use. It has no effect on their values.

use fastrand::Rng;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};
use serde_json::json;

use crate::clients::http::{Http, JSON};
use crate::clients::pbc::{Pbc, some};
use crate::clients::riak_http::bucket_path;
use crate::clients::{Outcome, json};
use crate::ledger::Ledger;
use crate::program::Place;
use crate::round::Round;

#[derive(Clone, Copy)]
enum Of<'a> {
    Bucket(&'a Ledger),
    Type(&'a str),
}

impl Of<'_> {
    fn path(self) -> String {
        match self {
            Of::Bucket(ledger) => bucket_path(ledger) + "/props",
            Of::Type(name) => format!("/types/{name}/props"),
        }
    }
}

pub fn change(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let ledger = round.any_ledger(random, |_| true).unwrap();
    let (bucket, of_type) = (Of::Bucket(ledger), Of::Type(ledger.family.bucket_type));
    // The configuration has the properties of the type `default`.
    let of = if ledger.family.bucket_type != "default" && random.bool() { of_type } else { bucket };
    let number = random.u32(100..1_000_000);
    set(place, of, number, random)?;
    let other = &round.hop(place);
    assert_eq!(get(other, of, random)?, number, "{}", of.path());
    if random.bool() {
        reset(other, ledger, random)?;
        assert_eq!(get(place, bucket, random)?, get(place, of_type, random)?, "{} after a reset", bucket.path());
    }
    Ok(())
}

fn set(place: &Place, of: Of, number: u32, random: &mut Rng) -> Outcome {
    let body = json!({"props": {"big_vclock": number}}).to_string();
    let props = Some(RpbBucketProps { big_vclock: Some(number), ..Default::default() });
    match (random.u8(..3), of) {
        (0, _) => Http::open(place)?.call("PUT", &of.path(), JSON, body.as_bytes())?.ok().map(drop),
        (1, Of::Bucket(ledger)) => place.run(&["props", "set", &ledger.path(), &body]).map(drop),
        (1, Of::Type(name)) => place.run(&["bucket-type", "update", name, &body]).map(drop),
        (_, Of::Bucket(ledger)) => {
            let request =
                RpbSetBucketReq { r#type: some(ledger.family.bucket_type), bucket: some(&ledger.bucket), props };
            Pbc::open(place)?.call(&Request::SetBucket(Box::new(request))).map(drop)
        }
        (_, Of::Type(name)) => {
            let request = RpbSetBucketTypeReq { r#type: some(name), props };
            Pbc::open(place)?.call(&Request::SetBucketType(Box::new(request))).map(drop)
        }
    }
}

fn get(place: &Place, of: Of, random: &mut Rng) -> Outcome<u32> {
    let request = match of {
        Of::Bucket(ledger) => Request::GetBucket(RpbGetBucketReq {
            r#type: some(ledger.family.bucket_type),
            bucket: some(&ledger.bucket),
        }),
        Of::Type(name) => Request::GetBucketType(RpbGetBucketTypeReq { r#type: some(name) }),
    };
    let shown = match (random.u8(..3), of) {
        (0, _) => Http::open(place)?.get(&of.path())?.json()?,
        (1, Of::Bucket(ledger)) => json::parse(&place.run(&["props", "get", &ledger.path()])?),
        _ => match Pbc::open(place)?.call(&request)? {
            Reply::Bucket(reply) => return Ok(reply.props.big_vclock.unwrap()),
            reply => panic!("{reply:?}"),
        },
    };
    Ok(shown["props"]["big_vclock"].as_u64().unwrap() as u32)
}

fn reset(place: &Place, ledger: &Ledger, random: &mut Rng) -> Outcome {
    let request = RpbResetBucketReq { r#type: some(ledger.family.bucket_type), bucket: some(&ledger.bucket) };
    match random.u8(..3) {
        0 => Http::open(place)?.call("DELETE", &Of::Bucket(ledger).path(), "", &[])?.ok().map(drop),
        1 => place.run(&["props", "reset", &ledger.path()]).map(drop),
        _ => Pbc::open(place)?.call(&Request::ResetBucket(request)).map(drop),
    }
}
