//! Every expired map is eventually removed from the store, and no live one is. This also holds in each copy of the server.

use std::time::{Duration, Instant, SystemTime};

use fastrand::Rng;
use serde_json::{Value as Json, json};

use super::sales::write;
use super::{at_once, batches, deadlines, insist};
use crate::clients::http::JSON;
use crate::clients::{Outcome, json};
use crate::program::Place;
use crate::round::{OWN, Round, TICK};
use crate::settings::SETTINGS;
use crate::support::text;

const SOON: Duration = Duration::from_millis(1500);
const LATE: Duration = Duration::from_secs(30 * 86_400);
const KINDS: [(&str, &[Duration]); 4] = [
    ("doomed-new", &[SOON]),
    ("doomed-shortened", &[LATE, SOON]),
    ("live-new", &[LATE]),
    ("live-renewed", &[SOON, LATE]),
];

fn patience() -> Duration {
    Duration::from_secs(if std::env::var_os("PLANTED_FAULT").is_some() { 10 } else { 180 })
}

/// The bucket that has deadlines from the start.
fn lasting_bucket() -> [String; 2] {
    [deadlines::TYPE.to_owned(), format!("{OWN}removals")]
}

fn deadline_in(lifetime: Duration) -> Json {
    json!({ "until_register": humantime::format_rfc3339_millis(SystemTime::now() + lifetime).to_string() })
}

fn set_deadline(place: &Place, [bucket_type, bucket]: &[String; 2], key: &str, lifetime: Duration) -> Outcome {
    let path = format!("/v1/types/{bucket_type}/buckets/{bucket}/keys/{key}");
    write(place, "POST", &path, &json!({ "update": deadline_in(lifetime) })).map(drop)
}

/// The stored keys, including expired ones, each with whether it is doomed by a near or past deadline.
fn stored_keys(place: &Place, bucket: &[String; 2]) -> Outcome<Vec<(String, bool)>> {
    let lines = text(&place.run(&["export", &bucket.join("/"), "--expiry-at", "2020-01-01T00:00:00Z"])?);
    let describe = |line: &str| {
        let map = json::parse(line.as_bytes());
        let deadline = humantime::parse_rfc3339(map["value"]["until_register"].as_str().unwrap()).unwrap();
        (map["key"].to_string(), deadline < SystemTime::now() + LATE / 2)
    };
    Ok(lines.lines().map(describe).collect())
}

/// Waits until no doomed map is left, and returns the number of the others.
fn wait_for_removals(round: &Round, stored: impl Fn() -> Vec<(String, bool)>) -> usize {
    let mut began = Instant::now();
    loop {
        let keys = stored();
        let Some((doomed, _)) = keys.iter().find(|(_, is_doomed)| *is_doomed) else { return keys.len() };
        if round.restarts.any_since(began) || round.full_disk.any_since(began) {
            began = Instant::now();
        }
        assert!(began.elapsed() < patience() && !round.has_failed(), "the store differs: it keeps {doomed}");
        std::thread::sleep(25 * TICK);
    }
}

pub fn prepare(place: &Place) {
    set_deadline(place, &lasting_bucket(), "live", LATE).unwrap();
}

pub fn check_copy(round: &Round, copy: &Place) {
    let live = wait_for_removals(round, || stored_keys(copy, &lasting_bucket()).unwrap());
    assert!(live > 0, "a copy differs: it has lost the live maps");
}

/// Each pass writes to the lasting bucket, and to a new one that gets its deadline field only afterwards.
pub fn remove(round: &Round, _: &Place, _: &mut Rng) -> Outcome {
    let props = json!({ "props": { "expire_at_field": "until_register", "changes_retention_ms": "1m" } }).to_string();
    let passes_min = if SETTINGS.is_shared { 1 } else { 2 };
    for pass in (1..).take_while(|pass| *pass <= passes_min || !round.is_over()) {
        let buckets = [lasting_bucket(), ["maps".to_owned(), format!("{OWN}removals-{pass}")]];
        for (bucket, (kind, lifetimes)) in buckets.iter().flat_map(|bucket| KINDS.map(|kind| (bucket, kind))) {
            for lifetime in lifetimes {
                insist(round, |place| set_deadline(place, bucket, &format!("{kind}-{pass}"), *lifetime));
            }
        }
        insist(round, |place| place.run(&["props", "set", &buckets[1].join("/"), &props]));
        let live =
            buckets.each_ref().map(|it| wait_for_removals(round, || insist(round, |place| stored_keys(place, it))));
        assert_eq!(live, [1 + 2 * pass, 2], "the number of live maps differs");
        insist(round, |place| place.run(&["props", "reset", &buckets[1].join("/")]));
    }
    Ok(())
}

/// Batches write maps that expire at once, faster than the server removes them, so the server slows the batches down.
pub fn outrun(round: &Round, _: &Place, random: &mut Rng) -> Outcome {
    const BATCHES: usize = 6;
    const BATCH_MAPS: usize = 100;
    // More writers would overload a Cassandra node, so that the conditional writes of other activities time out.
    let writers = if SETTINGS.is_shared { 4 } else { 32 };
    let bucket = [deadlines::TYPE.to_owned(), format!("{OWN}backlog-{}", random.u32(..))];
    let path = format!("/v1/types/{}/buckets/{}/write", bucket[0], bucket[1]);
    let send = |place: &Place, prefix: &str| {
        let update = |at| deadline_in(if at == 0 { LATE } else { Duration::ZERO });
        let writes = (0..BATCH_MAPS).map(|at| json!({ "key": format!("{prefix}-{at}"), "update": update(at) }));
        batches::send(place, &path, JSON, &json!({ "writes": Vec::from_iter(writes) })).map(drop)
    };
    at_once(round, 0..writers, |writer| {
        (0..BATCHES).for_each(|batch| insist(round, |place| send(place, &format!("{writer}-{batch}"))));
        Ok(())
    })?;
    let live = wait_for_removals(round, || insist(round, |place| stored_keys(place, &bucket)));
    assert_eq!(live, writers * BATCHES, "the number of live maps differs");
    Ok(())
}
