//! A client keeps updating a map that has a deadline. The updates must succeed until the deadline, and never after it.

use std::time::{Duration, SystemTime};

use fastrand::Rng;
use serde_json::json;

use super::sales::write;
use crate::clients::Outcome;
use crate::clients::http::Http;
use crate::ledger::CLOCK_SLACK;
use crate::program::Place;
use crate::round::{OWN, Round, TICK};
use crate::settings::SETTINGS;

pub const TYPE: &str = "deadlines";
/// The deadlines override this TTL. The feed makes the server remove expired maps within a round.
pub const PROPS: &str = r#"{"props":{"datatype":"map","expire_at_field":"until_register","expire_after_ms":1,"changes_retention_ms":60000}}"#;

pub fn outlive(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let (keys, key) = (format!("/v1/types/{TYPE}/buckets/{OWN}logins/keys"), random.u64(..).to_string());
    let deadline = SystemTime::now() + Duration::from_millis(random.u64(..3000));
    let (path, until) = (&format!("{keys}/{key}"), humantime::format_rfc3339_millis(deadline).to_string());
    assert!(write(place, "PUT", path, &json!({ "value": { "until_register": until } }))?);
    let touch = json!({ "require": [{ "exists": true }], "update": { "visits_counter": 1 } });
    for (visits, place) in (1..).zip([place.clone(), round.hop(place)].iter().cycle()) {
        let has_passed = SystemTime::now() > deadline + CLOCK_SLACK;
        let is_listed = Http::open(place)?.get(&format!("{keys}?prefix={key}"))?.json()?["keys"][0] == key;
        let updated = write(place, "POST", path, &touch);
        // With Cassandra, an update that ends well after the deadline has an unknown outcome.
        let may_be_uncertain = SETTINGS.is_shared && !has_passed && SystemTime::now() > deadline;
        let is_updated = match updated {
            Err(failure) if may_be_uncertain && failure.is_uncertain() => continue,
            is_updated => is_updated?,
        };
        let map = Http::open(place)?.get(path)?.json_or_null()?;
        if has_passed {
            assert!(!is_listed && !is_updated && map.is_null(), "{path} has outlived {until}: {map}");
        } else if SystemTime::now() + CLOCK_SLACK < deadline {
            assert!(is_listed && is_updated, "{path} is missing before {until}");
            assert_eq!(json!([map["value"]["visits_counter"], map["expires_at"]]), json!([visits, until]));
        }
        if has_passed || !round.sleep(5 * TICK) {
            break;
        }
    }
    Ok(())
}
