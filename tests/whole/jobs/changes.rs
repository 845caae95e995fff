//! Keeps mirrors that come only from change feeds, while their readers are killed. After each quiet moment, one equals its
//! bucket, and another agrees with the model of a writer. In the end, a third has lost all that has expired.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;
use serde_json::{Value as Json, json};

use super::insist;
use crate::clients::http::{Http, JSON};
use crate::clients::{Outcome, PATIENCE, json};
use crate::ledger::TIMED;
use crate::model::{Shape, Value};
use crate::program::{Place, WRITE_DEADLINE};
use crate::round::{OWN, Round, TICK};
use crate::settings::SETTINGS;

const KEYS: u32 = 60;
const FEED: &[u8] = br#"{"props":{"changes_retention_ms":3600000}}"#;

struct Mirror<'a> {
    round: &'a Round,
    name: String,
    path: String,
    token_file: PathBuf,
    objects: BTreeMap<String, Json>,
}

impl<'a> Mirror<'a> {
    /// The type gets the feed too, since the bucket's properties may be reset.
    fn new(round: &'a Round, bucket_type: &str, bucket: &str) -> Self {
        let path = format!("/types/{bucket_type}/buckets/{bucket}");
        for path in [&format!("/types/{bucket_type}"), &path] {
            insist(round, |place| Http::open(place)?.call("PUT", &format!("{path}/props"), JSON, FEED)?.ok());
        }
        let (name, token_file) =
            (format!("{bucket_type}/{bucket}"), round.scratch.join(format!("{bucket_type}-{bucket}")));
        Self { round, name, path: format!("/v1{path}"), token_file, objects: BTreeMap::new() }
    }

    fn apply(&mut self, change: &Json) {
        let key = change["key"].as_str().unwrap().to_owned();
        if change["deleted"] == true {
            self.objects.remove(&key)
        } else {
            self.objects.insert(key, change.clone())
        };
    }

    /// Runs the command during some work, and kills it.
    fn follow_during(&mut self, work: impl FnOnce()) {
        let output = self.token_file.with_extension("jsonl");
        let arguments =
            ["changes", &self.name, "--values", "--follow", "--token-file", self.token_file.to_str().unwrap()];
        let mut reader =
            insist(self.round, |place| Ok(place.command(&arguments).stdout(File::create(&output)?).spawn()?));
        self.round.guard("changes", work);
        reader.kill().and_then(|()| reader.wait()).unwrap();
        for line in
            fs::read(output).unwrap().split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"))
        {
            self.apply(&json::parse(line));
        }
    }

    fn catch_up(&mut self, random: &mut Rng) {
        let (mut limit, mut has_more) = (random.usize(1..20), true);
        while has_more {
            let since = fs::read_to_string(&self.token_file).map(|token| format!("&since={}", token.trim()));
            let path = format!("{}/changes?values=true&limit={limit}{}", self.path, since.unwrap_or_default());
            let page = insist(self.round, |place| Http::open(place)?.get(&path)?.json());
            page["changes"].as_array().unwrap().iter().for_each(|change| self.apply(change));
            fs::write(&self.token_file, page["next"].as_str().unwrap()).unwrap();
            (limit, has_more) = (1000.min(2 * limit), page["more"] == true);
        }
    }
}

/// Writes in any way. A write whose outcome is unknown is not repeated.
fn write(round: &Round, bucket: &str, random: &mut Rng) {
    let (key, value) = (random.u32(..KEYS).to_string(), json!({ "r_register": random.u64(..).to_string() }));
    round.attempt(|place| {
        let call = |method, bucket_type, body: Json| {
            let path = format!("/v1/types/{bucket_type}/buckets/{bucket}/keys/{key}");
            Http::open(place)?.call(method, &path, JSON, body.to_string().as_bytes())?.ok()
        };
        let line = json!({ "bucket_type": "maps", "bucket": bucket, "key": key, "type": "map", "value": value });
        match random.u8(..10) {
            0 => place.run_with_input(&["import", "jsonl", "-"], line.to_string().as_bytes()),
            1..3 => call("DELETE", "maps", Json::Null),
            3..5 => call("PUT", TIMED, json!({ "value": value })),
            _ => call("POST", "maps", json!({ "update": value })),
        }
    });
}

pub fn mirror(round: &Round, _: &Place, random: &mut Rng) -> Outcome {
    let (bucket, ledger) = (
        &format!("{OWN}mirrored"),
        round.any_ledger(random, |it| matches!(it.family.shape, Shape::NestedMap)).unwrap(),
    );
    let mut mirrors =
        [("maps", bucket), (TIMED, bucket), ("maps", &ledger.bucket)].map(|(of, name)| Mirror::new(round, of, name));
    mirrors.iter_mut().for_each(|mirror| mirror.catch_up(random));
    let mut is_last = false;
    let mut passes = 0;
    while !is_last {
        mirrors
            .iter_mut()
            .for_each(|mirror| mirror.follow_during(|| (0..20).for_each(|_| write(round, bucket, random))));
        passes += 1;
        is_last = round.is_over() && passes >= super::PASSES_MIN;
        let mut window = ledger.open();
        // Over Cassandra, a change shows after the write deadline and the skew.
        thread::sleep(if SETTINGS.is_shared {
            WRITE_DEADLINE + Duration::from_millis(300)
        } else {
            TICK * random.u32(..50)
        });
        mirrors.iter_mut().for_each(|mirror| mirror.catch_up(random));
        let [own, _, modelled] = &mirrors;
        let page = insist(round, |place| Http::open(place)?.get(&format!("{}/keys?values=true", own.path))?.json());
        let present = page["objects"].as_array().unwrap().iter().filter(|object| !object["type"].is_null());
        let content = |object: &Json| format!("{} {}", object["key"], object["value"]);
        assert_eq!(
            Vec::from_iter(own.objects.values().map(content)),
            Vec::from_iter(present.map(content)),
            "the mirror differs"
        );
        for id in ledger.ids() {
            let found = modelled.objects.get(&ledger.key(id).name());
            ledger.expect_value(
                &mut window,
                id,
                &found.map_or(Value::Absent, |it| json::value_of(&ledger.family.shape, it)),
            );
        }
    }
    let ([_, mut timed, _], began) = (mirrors, Instant::now());
    while !timed.objects.is_empty() {
        assert!(began.elapsed() < PATIENCE, "the mirror keeps what has expired: {:?}", timed.objects.keys());
        thread::sleep(10 * TICK);
        timed.catch_up(random);
    }
    Ok(())
}
