//! Clients change documents while an index on their fields is declared, queried and dropped.

use fastrand::Rng;
use serde_json::{Value as Json, json};

use super::{at_once, sales::write};
use crate::clients::Outcome;
use crate::clients::http::{Http, JSON};
use crate::program::Place;
use crate::round::{OWN, Round};

const KEYS: u64 = 6;

pub fn query(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let (bucket, run) = (format!("/v1/types/maps/buckets/{OWN}queries"), random.u32(..));
    let indexes = if random.u8(..4) == 0 { json!({}) } else { json!({ "run": { "fields": ["run", "rank"] } }) };
    write(place, "PATCH", &format!("{bucket}/props"), &json!({ "props": { "indexes": indexes } }))?;
    let path = |number| format!("{bucket}/keys/{run}-{number}?document=true");
    let places = [place.clone(), round.hop(place)];
    at_once(round, (0..KEYS).zip(places.iter().cycle()), |(number, place)| {
        write(place, "POST", &path(number), &json!({ "update": { "run": run, "rank": 100 - number } }))?;
        write(place, "POST", &path(number), &json!({ "update": { "rank": number } })).map(drop)
    })?;
    let asked = json!({ "where": [{ "field": "run", "equals": run }], "sort": ["rank"], "reverse": true }).to_string();
    let page = Http::open(&places[1])?.call("POST", &format!("{bucket}/query"), JSON, asked.as_bytes())?.json()?;
    let ranks: Json = page["objects"].as_array().unwrap().iter().map(|it| it["value"]["rank"].clone()).collect();
    assert_eq!(ranks, (0..KEYS).rev().collect::<Json>(), "{page}");
    let printed = place.run(&["query", &format!("maps/{OWN}queries"), &asked])?;
    assert_eq!(String::from_utf8_lossy(&printed).lines().count(), KEYS as usize);
    // `ombak check` finds the entries of this map at the end of the round.
    write(place, "POST", &format!("{bucket}/keys/kept?document=true"), &json!({ "update": { "run": "none" } }))?;
    (0..KEYS).try_for_each(|number| write(place, "DELETE", &path(number), &json!({})).map(drop))
}
