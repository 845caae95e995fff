//! Drains a queue while adding to it, so that the embedded store cleans up the map between its reads and writes.

use fastrand::Rng;
use ombak::internals::message::generated::{DtFetchReq, DtUpdateReq, RpbDelReq};
use ombak::internals::message::{Reply, Request};

use crate::clients::Outcome;
use crate::clients::pbc::{Pbc, some};
use crate::program::Place;
use crate::requests::{change_numbers, fetch_req, map, update_req};
use crate::round::{OWN, Round};

const BACKLOG: u64 = 2000;
const ADDS_PER_UPDATE: u64 = 5;

pub fn drain(_: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let (mut client, bucket, key) = (Pbc::open(place)?, some(format!("{OWN}queues")), random.u64(..).to_string());
    let fetch = Request::DtFetch(DtFetchReq { bucket: bucket.clone(), ..fetch_req("maps", &key) });
    let (mut adds, mut removes, mut context) = (0..BACKLOG, 0..0, None);
    while removes.start < BACKLOG {
        let update = update_req("maps", &key, map(&[], &[change_numbers("queue", adds.clone(), removes.clone())]));
        client.call(&Request::DtUpdate(Box::new(DtUpdateReq { bucket: bucket.clone(), context, ..update })))?;
        let Reply::DtFetch(reply) = client.call(&fetch)? else { panic!("the fetch of queue {key} failed") };
        let expected = change_numbers("queue", removes.end..adds.end, 0..0).set_op.unwrap().adds;
        assert!(reply.value.unwrap().map_value[0].set_value == expected, "queue {key} after {adds:?}, {removes:?}");
        context = reply.context.filter(|_| random.bool());
        removes = removes.end..adds.end.min(removes.end + random.u64(1..400));
        adds = adds.end..adds.end + ADDS_PER_UPDATE;
    }
    let delete = RpbDelReq { r#type: some("maps"), bucket, key: some(key), ..Default::default() };
    client.call(&Request::Delete(delete)).map(drop)
}
