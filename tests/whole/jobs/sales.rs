//! Clients race to buy a small stock with conditional updates. The map is then replaced as a whole.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use fastrand::Rng;
use serde_json::{Value as Json, json};

use super::{at_once, insist};
use crate::clients::http::{Http, JSON};
use crate::clients::{Failure, Outcome};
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
    let is_assigned = random.bool();
    let stock =
        if is_assigned { json!({ "left_register": STOCK.to_string() }) } else { json!({ "left_counter": STOCK }) };
    let mut sale = sale();
    if is_assigned {
        sale["require"] = json!([{ "field": "left_register", "sum_at_least": 1 }]);
    }
    assert!(write(place, "PUT", path, &json!({ "value": stock }))?);
    let (stale, sold, places) = (read()?, AtomicUsize::new(0), [place.clone(), round.hop(place)]);
    at_once(round, places.iter().cycle().take(BUYERS), |place| {
        while write(place, "POST", path, &sale)? {
            assert!(sold.fetch_add(1, SeqCst) < STOCK, "{path} is oversold");
        }
        Ok(())
    })?;
    assert_eq!(sold.into_inner(), STOCK);
    assert!(!write(place, "PUT", path, &stale)?, "a stale context replaced {path}");
    let mut edited = read()?;
    let mut sold_out = stock;
    sold_out["left_counter"] = json!(if is_assigned { -(STOCK as i64) } else { 0 });
    assert_eq!(edited["value"], sold_out);
    edited["value"] = json!({ "closed_flag": true });
    assert!(write(&places[1], "PUT", path, &edited)?);
    assert_eq!(read()?["value"], edited["value"]);
    Ok(())
}

/// The same with a document. Each sale also changes a decimal number and a list, which depend on the stored values.
pub fn race_on_document(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let path = &format!("/v1/types/maps/buckets/{OWN}documents/keys/{}?document=true", random.u64(..));
    assert!(write(place, "PUT", path, &json!({ "value": { "shop": { "left": STOCK, "zip": "80571" } } }))?);
    let sale = json!({
        "require": [{ "field": "shop.left", "at_least": 1 }],
        "update": { "shop": { "left": { "$increment": -1 } }, "cash": { "$increment": 0.1 }, "sold": { "$append": [1] } },
    });
    let places = [place.clone(), round.hop(place)];
    at_once(round, places.iter().cycle().take(BUYERS), |place| {
        for _ in 0..=STOCK {
            write(place, "POST", path, &sale)?;
        }
        Ok(())
    })?;
    let sold_out =
        json!({ "shop": { "left": 0, "zip": "80571" }, "cash": STOCK as f64 / 10.0, "sold": vec![1; STOCK] });
    assert_eq!(Http::open(place)?.get(path)?.json()?["value"], sold_out);
    Ok(())
}

/// Moves a stock to another map, with batches that stop at a failure and are retried until their outcome is known.
pub fn transfer(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let (bucket, id) = (format!("/v1/types/maps/buckets/{OWN}transfers"), random.u64(..));
    let [from, to] = ["from", "to"].map(|side| format!("{side}-{id}"));
    assert!(write(place, "PUT", &format!("{bucket}/keys/{from}"), &json!({ "value": { "left_counter": STOCK } }))?);
    let mut batch =
        json!({ "stop_on_failure": true, "writes": [sale(), { "key": to, "update": { "got_counter": 1 } }] });
    batch["writes"][0]["key"] = from.into();
    for number in 0..=STOCK {
        let headers = format!("{JSON}Idempotency-Key: {number}\r\n");
        let statuses = insist(round, |place| {
            let body = Http::open(place)?
                .call("POST", &format!("{bucket}/write"), &headers, batch.to_string().as_bytes())?
                .json()?;
            let statuses = [0, 1].map(|at| body["results"][at]["status"].as_u64().unwrap());
            if statuses.contains(&503) { Err(Failure::new(body.to_string())) } else { Ok(statuses) }
        });
        assert_eq!(statuses, if number < STOCK { [204, 204] } else { [412, 424] });
    }
    let received = insist(round, |place| Http::open(place)?.get(&format!("{bucket}/keys/{to}"))?.json());
    assert_eq!(received["value"]["got_counter"], STOCK);
    Ok(())
}
