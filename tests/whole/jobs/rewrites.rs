//! Rewrites nearly all fields of a large map between flushes, so that fetches skip the shadowed tables.

use fastrand::Rng;
use serde_json::{Map, Value as Json, json};

use crate::clients::Outcome;
use crate::clients::http::{Http, JSON};
use crate::program::Place;
use crate::round::{OWN, Round, TICK};

const FIELDS: usize = 400;
const REWRITES: usize = 8;

pub fn rewrite(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let path = format!("/v1/types/maps/buckets/{OWN}rewritten/keys/{}", random.u64(..));
    let (mut http, mut expected) = (Http::open(place)?, Map::new());
    for number in 0..REWRITES {
        // Half of the rewrites leave a few fields alone, so that the table of the previous one stays needed.
        let leaves_some = number > 0 && random.bool();
        let fields = (0..FIELDS).filter(|_| !leaves_some || random.u8(..100) > 0);
        let update: Map<_, _> = fields.map(|at| (format!("{at}_register"), json!(number.to_string()))).collect();
        http.call("POST", &path, JSON, json!({ "update": update }).to_string().as_bytes())?.ok()?;
        expected.extend(update);
        round.sleep(5 * TICK);
        assert_eq!(http.get(&path)?.json()?["value"], Json::Object(expected.clone()));
    }
    http.call("DELETE", &path, "", b"")?.ok().map(drop)
}
