//! Clients race to buy a small stock with conditional updates. The map is then replaced as a whole.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use fastrand::Rng;
use serde_json::{Value as Json, json};

use super::at_once;
use crate::clients::Outcome;
use crate::clients::http::{Http, JSON};
use crate::program::Place;
use crate::round::{OWN, Round};

const BUYERS: usize = 3;
const STOCK: usize = 8;

pub fn sale() -> Json {
    json!({ "require": [{ "field": "left_counter", "at_least": 1 }], "update": { "left_counter": -1 } })
}

/// Returns whether the write's conditions held.
pub fn write(place: &Place, method: &str, path: &str, body: &Json) -> Outcome<bool> {
    let response = Http::open(place)?.call(method, path, JSON, body.to_string().as_bytes())?;
    if response.status == 412 { Ok(false) } else { response.ok().map(|_| true) }
}

pub fn race(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let path = &format!("/v1/types/maps/buckets/{OWN}sales/keys/{}", random.u64(..));
    let read = || Http::open(place)?.get(path)?.json();
    assert!(write(place, "PUT", path, &json!({ "value": { "left_counter": STOCK } }))?);
    let (stale, sold, places) = (read()?, AtomicUsize::new(0), [place.clone(), round.hop(place)]);
    at_once(round, places.iter().cycle().take(BUYERS), |place| {
        while write(place, "POST", path, &sale())? {
            assert!(sold.fetch_add(1, SeqCst) < STOCK, "{path} is oversold");
        }
        Ok(())
    })?;
    assert_eq!(sold.into_inner(), STOCK);
    assert!(!write(place, "PUT", path, &stale)?, "a stale context replaced {path}");
    let mut edited = read()?;
    assert_eq!(edited["value"], json!({ "left_counter": 0 }));
    edited["value"] = json!({ "closed_flag": true });
    assert!(write(&places[1], "PUT", path, &edited)?);
    assert_eq!(read()?["value"], edited["value"]);
    Ok(())
}
