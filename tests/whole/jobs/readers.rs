//! Many readers of one large value, and readers of copies who lose interest.

use std::io::{self, Read};
use std::net::TcpStream;

use fastrand::Rng;

use super::at_once;
use crate::clients::http::Http;
use crate::clients::pbc::Pbc;
use crate::clients::riak_http::RiakHttp;
use crate::clients::v1::V1;
use crate::clients::{Client, Outcome, riak_http, v1};
use crate::pace::Paced;
use crate::program::{self, Place};
use crate::round::Round;
use crate::settings::scaled;

const CROWD: usize = 16;

/// More than a paced reader takes before its pause.
const PAGED_BYTES: u64 = 1 << 20;

pub fn crowd(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    read_at_once(round, place, CROWD, random, |stream, _| stream)
}

pub fn slow(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    read_at_once(round, place, random.usize(1..=CROWD), random, |stream, random| Paced::new(round, stream, random))
}

/// Exports and backups whose reader pauses, reads a little more and leaves, as with `less`.
pub fn pagers(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let page = |mut random: Rng| {
        let bucket = round.any_ledger(&mut random, |_| true).unwrap().path();
        let commands: [&[&str]; 4] =
            [&["backup", "--to", "-"], &["export"], &["export", &bucket], &["export", &bucket]];
        let command = random.choice(commands).unwrap();
        let mut child = place.command(command).spawn().unwrap();
        let pipe = Paced::new(round, child.stdout.take().unwrap(), &mut random);
        let is_whole = io::copy(&mut pipe.take(PAGED_BYTES), &mut io::sink()).unwrap() < PAGED_BYTES;
        // Otherwise it may complain of the closed pipe.
        program::finish(child, command).map(drop).or_else(|failure| if is_whole { Err(failure) } else { Ok(()) })
    };
    at_once(round, (0..scaled(2, 4)).map(|_| random.fork()), page)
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
    let (interface, mut clients) = (random.u8(..3), Vec::new());
    for _ in 0..count {
        let reader = |stream| reader(stream, random);
        clients.push(match interface {
            0 if (v1::INTERFACE.carries)(key) => Box::new(V1(Http::through(place, reader)?)) as Box<dyn Client>,
            1 if (riak_http::INTERFACE.carries)(key) => Box::new(RiakHttp(Http::through(place, reader)?)),
            _ => Box::new(Pbc::through(place, reader)?),
        });
    }
    let read = |mut client: Box<dyn Client + '_>| {
        let mut window = ledger.open();
        client.read(ledger, key).map(|found| ledger.expect_value(&mut window, key.id, &found))
    };
    at_once(round, clients, read)
}
