//! Imports lines into the running server.

use fastrand::Rng;
use serde_json::{Value as Json, json};

use crate::clients::pbc::Pbc;
use crate::clients::{Client, Outcome, fits_json, json};
use crate::ledger::{Ledger, TIMED};
use crate::model::{Key, Shape, Value, Write};
use crate::program::Place;
use crate::round::{OWN, Round};
use crate::settings::SETTINGS;

/// The members of a line that say what a key has. `None` if it has nothing, or too much for JSON.
fn content(key: Key) -> Option<Json> {
    let map = |fields| json!({"type": "map", "value": fields});
    Some(match (fits_json(key).then(|| key.value())?, key.shape) {
        (Value::Absent, _) => return None,
        (Value::Bytes(bytes), Shape::Register(_)) => map(json!({"blob_register": json::of_bytes(key, &bytes)})),
        (Value::Bytes(bytes), _) => json!({"siblings": [{"value": json::of_bytes(key, &bytes)}]}),
        (Value::Set(members), _) => {
            json!({"type": "set", "value": members.iter().map(|one| json::of_bytes(key, one)).collect::<Json>()})
        }
        (Value::Map(fields), _) => {
            let inner = fields["outer"].get("inner")?;
            let inner = json!({"text_register": inner["text"], "members_set": inner["members"]});
            map(json!({"visits_counter": fields["visits"], "outer_map": {"inner_map": inner}}))
        }
    })
}

/// Whether its line may need more than half of the memory that the store leaves.
fn is_heavy(key: Key) -> bool {
    // In base64, a member is an object.
    let member_bytes = if key.has_text() { 160 } else { 640 };
    (4 * key.size_bytes() + member_bytes * key.member_count()) as u64 > SETTINGS.import_bytes_max()
}

/// The values are like those of one of the round's families. They replace those of earlier runs, or are deleted.
pub fn import(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let family = round.any_ledger(random, |ledger| ledger.family.bucket_type != TIMED).unwrap().family;
    let mut own = Ledger::new(family, 0);
    own.bucket.insert_str(0, OWN);
    let (mut keys, mut lines, mut weight) = (Vec::new(), String::new(), 0);
    for id in 0..family.keys_max.min(50) as u64 {
        let key = Key { shape: &family.shape, id, writes: random.u32(1..20) };
        let Some(mut line) = content(key) else { continue };
        (line["bucket_type"], line["bucket"]) = (family.bucket_type.into(), own.bucket.as_str().into());
        line["key"] = key.name().into();
        lines += &format!("{line}\n");
        // A value weighs no more than the writes that lead to it.
        weight += (1..=key.writes).map(|writes| key.after(writes).last_write().weight_bytes()).sum::<u64>();
        keys.push(key);
    }
    match round.weigh(weight, || place.run_with_input(&["import", "jsonl", "-"], lines.as_bytes())) {
        Err(failure) if failure.text.contains("bytes of memory") && keys.iter().any(|key| is_heavy(*key)) => {
            return Ok(());
        }
        Err(failure) if failure.is_limit_of(&family.shape) => return Ok(()),
        outcome => outcome?,
    };
    let mut client = Pbc::open(place)?;
    for key in keys {
        let found = client.read(&own, key)?;
        assert!(key.has(&found), "{key:x?} is imported as {found:?}, and not as {:?}", key.value());
        if random.bool() {
            client.write(&own, key, &Write::Delete)?;
        }
    }
    Ok(())
}
