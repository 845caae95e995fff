//! Reads parts of sets and maps.

use fastrand::Rng;
use serde_json::{Value as Json, json};

use crate::clients::http::Http;
use crate::clients::v1::key_path;
use crate::clients::{Outcome, json};
use crate::ledger::Ledger;
use crate::model::{Key, Shape};
use crate::program::Place;
use crate::round::Round;

const PAGE: usize = 5;

pub fn read(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let has_parts = |ledger: &Ledger| matches!(ledger.family.shape, Shape::Set { .. } | Shape::NestedMap);
    let ledger = round.any_ledger(random, has_parts).unwrap();
    let Some(key) = ledger.any_key(random) else { return Ok(()) };
    let (mut http, mut window) = (Http::open(place)?, ledger.open());
    let mut part = |part: &str| http.get(&format!("{}/{part}", key_path(ledger, key)))?.json_or_null();

    if let Shape::Set { .. } = key.shape {
        let page = part(&format!("members?limit={PAGE}"))?;
        let page = if page.is_null() { Vec::new() } else { json::members_of(&page["members"]) };
        ledger.expect(&mut window, key.id, &page.len(), |key| key.members(0..key.member_count().min(PAGE)) == page);
        let count = part("count")?["count"].as_u64().unwrap_or(0) as usize;
        ledger.expect(&mut window, key.id, &count, |key| key.member_count() == count);
        return Ok(());
    }

    let inner = |key: Key| key.map()["outer"]["inner"].take();
    let found = json::without_kinds(&part("value?field=outer_map&field=inner_map")?["value"]);
    ledger.expect(&mut window, key.id, &found, |key| inner(key) == found);
    let count = part("fields?field=outer_map")?["fields"].as_array().map_or(0, Vec::len);
    ledger.expect(&mut window, key.id, &count, |key| count == usize::from(!inner(key).is_null()));

    let Some(member) = inner(key)["members"][0].as_str().map(str::to_owned) else { return Ok(()) };
    let has_it = |key| inner(key)["members"].as_array().is_some_and(|members| members.contains(&json!(member)));
    let is_found = !part(&format!("members/{member}?field=outer_map&field=inner_map&field=members_set"))?.is_null();
    ledger.expect(&mut window, key.id, &is_found, |key| has_it(key) == is_found);

    let visits = match place.run(&["inspect", &ledger.path(), &key.name(), "value", "--field", "visits_counter"]) {
        Err(failure) if failure.text.contains("not found") => Json::Null,
        printed => json::parse(&printed?),
    };
    ledger.expect(&mut window, key.id, &visits, |key| key.map()["visits"] == visits);
    Ok(())
}
