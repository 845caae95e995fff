//! Many readers of one large value.

use std::io::Read;
use std::net::TcpStream;

use fastrand::Rng;

use super::at_once;
use crate::clients::http::Http;
use crate::clients::pbc::Pbc;
use crate::clients::riak_http::RiakHttp;
use crate::clients::v1::V1;
use crate::clients::{Client, Outcome, riak_http, v1};
use crate::pace::Paced;
use crate::program::Place;
use crate::round::Round;

const CROWD: usize = 16;

pub fn crowd(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    read_at_once(round, place, CROWD, random, |stream, _| stream)
}

pub fn slow(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    read_at_once(round, place, random.usize(1..=CROWD), random, |stream, random| Paced::new(round, stream, random))
}

/// All use the same front end.
fn read_at_once<R: Read + Send>(
    round: &Round,
    place: &Place,
    count: usize,
    random: &mut Rng,
    reader: impl Fn(TcpStream, &mut Rng) -> R,
) -> Outcome {
    let Some((ledger, key)) = round.large_key(random) else { return Ok(()) };
    let (door, mut clients) = (random.u8(..3), Vec::new());
    for _ in 0..count {
        let reader = |stream| reader(stream, random);
        clients.push(match door {
            0 if (v1::DOOR.carries)(key) => Box::new(V1(Http::through(place, reader)?)) as Box<dyn Client>,
            1 if (riak_http::DOOR.carries)(key) => Box::new(RiakHttp(Http::through(place, reader)?)),
            _ => Box::new(Pbc::through(place, reader)?),
        });
    }
    let read = |mut client: Box<dyn Client + '_>| {
        let mut window = ledger.open();
        client.read(ledger, key).map(|found| ledger.expect_value(&mut window, key.id, &found))
    };
    at_once(round, clients, read)
}
