//! Clients race to increment a key of a strongly consistent type, each by a get and a put.

use fastrand::Rng;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};

use super::at_once;
use crate::clients::Outcome;
use crate::clients::pbc::{Pbc, some};
use crate::program::Place;
use crate::round::{OWN, Round};
use crate::support::text;

pub const TYPE: &str = "strong";

const CLIENTS: u64 = 3;
const INCREMENTS: u64 = 4;

pub fn race(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let (r#type, bucket, key) = (some(TYPE), some(format!("{OWN}races")), some(random.u64(..)));
    let get = RpbGetReq { r#type: r#type.clone(), bucket: bucket.clone(), key: key.clone(), ..Default::default() };
    let put = RpbPutReq { r#type, bucket, key, ..Default::default() };
    let read = |client: &mut Pbc| match client.call(&Request::Get(get.clone()))? {
        Reply::Get(reply) => {
            assert!(reply.content.len() <= 1, "a consistent object has siblings");
            Outcome::Ok((reply.content.first().map_or(0, |one| text(&one.value).parse::<u64>().unwrap()), reply.vclock))
        }
        reply => panic!("{reply:?}"),
    };
    let places = [place.clone(), round.hop(place)];
    at_once(round, places.iter().cycle().take(CLIENTS as usize), |place| {
        let (mut client, mut done) = (Pbc::open(place)?, 0);
        while done < INCREMENTS {
            let (seen, vclock) = read(&mut client)?;
            let content = Some(RpbContent { value: (seen + 1).to_string().into(), ..Default::default() });
            match client.call(&Request::Put(Box::new(RpbPutReq { content, vclock, ..put.clone() }))) {
                Ok(_) => done += 1,
                Err(failure) if failure.text == "RpbPutReq: failed" => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    })?;
    assert_eq!(read(&mut Pbc::open(place)?)?.0, CLIENTS * INCREMENTS);
    Ok(())
}
