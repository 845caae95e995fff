//! Clients of both `MapOp` layouts send messages with only field 1 on new connections.

use fastrand::Rng;
use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::generated::*;
use ombak::internals::message::map_op::MapOp;
use ombak::internals::message::{Reply, Request};
use prost::Message;

use crate::clients::Outcome;
use crate::clients::pbc::{Pbc, some};
use crate::program::Place;
use crate::requests::{field, in_counter, map};
use crate::round::{OWN, Round};

pub fn add_or_remove(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    for (updates_field, expected) in [(2, vec![]), (3, vec![5])] {
        let (r#type, bucket, key) = (some("maps"), some(format!("{OWN}layout-{}", random.u64(..))), some("k"));
        let fetch =
            DtFetchReq { r#type: r#type.clone(), bucket: bucket.clone(), key: key.clone(), ..Default::default() };
        let read = || match Pbc::open(place)?.call(&Request::DtFetch(fetch.clone()))? {
            Reply::DtFetch(reply) => Outcome::Ok(reply),
            reply => panic!("{reply:?}"),
        };
        let send = |place: &Place, op, context| {
            let (r#type, bucket, key) = (r#type.clone(), bucket.clone(), key.clone());
            let update = DtUpdateReq { r#type, bucket, key, op: Some(op), context, ..Default::default() };
            Pbc::open(place)?.call(&Request::DtUpdate(Box::new(update))).map(drop)
        };
        let mut encoded = Vec::new();
        prost::encoding::message::encode(updates_field, &in_counter("n", 5), &mut encoded);
        send(place, DtOp { map_op: Some(MapOp::decode(&encoded[..]).unwrap()), ..DtOp::default() }, None)?;
        let other = round.hop(place);
        send(&other, map(&[field("n", MapFieldType::Counter)], &[]), read()?.context)?;
        let found: Vec<_> = read()?.value.unwrap().map_value.iter().map(MapEntry::counter_value).collect();
        assert_eq!(found, expected, "after an update in field {updates_field}");
    }
    Ok(())
}
