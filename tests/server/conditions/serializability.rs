//! Records concurrent transactions, and checks that they are serializable.
//!
//! A transaction reads some maps, checks that their versions are unchanged, and gives some of them a new version. So the
//! history shows which version each transaction depends on. It is serializable if these dependencies have no cycle.

use std::collections::{HashMap, HashSet};
use std::thread;
use std::time::{Duration, SystemTime};

use fastrand::Rng;
use serde_json::{Value as Json, json};

use crate::support::{Server, seed, sized};
use crate::v1::Client;

const CLIENTS: u64 = 8;
const KEYS: [&str; 3] = ["a", "b", "c"];

/// A map with the transaction that last wrote it. `None` stands for a map that is missing or has expired.
type Version = (&'static str, Option<u64>);

struct Committed {
    id: u64,
    read: Vec<Version>,
    written: Vec<&'static str>,
}

fn post(client: &mut Client, route: &str, body: Json) -> (u16, Json) {
    let (status, body) = client.text("POST", &format!("/v1/types/brief/buckets/b/{route}"), &body.to_string());
    (status, serde_json::from_str(&body).unwrap())
}

/// Returns the snapshot as a transaction without writes, and the transaction that is based on it if that commits.
fn attempt(client: &mut Client, id: u64, may_expire: bool, random: &mut Rng) -> Vec<Committed> {
    let mut keys = KEYS;
    random.shuffle(&mut keys);
    let objects = post(client, "get", json!({ "atomic": true, "keys": keys })).1["objects"].take();
    let version = |at: usize| objects[at]["value"]["by_register"].as_str().map(|id| id.parse().unwrap());
    let snapshot: Vec<Version> = keys.into_iter().enumerate().map(|(at, key)| (key, version(at))).collect();
    let read = snapshot[..random.usize(2..=KEYS.len())].to_vec();
    let written = keys[..random.usize(1..read.len())].to_vec();
    let entry = |(key, version): &Version| {
        let condition =
            version.map_or(json!({ "exists": false }), |id| json!({ "field": "by_register", "equals": id }));
        let mut entry = json!({ "key": key, "require": [condition] });
        if written.contains(key) {
            let lifetime = Duration::from_millis(if may_expire { random.u64(..20) } else { 3_600_000 });
            let until = humantime::format_rfc3339_micros(SystemTime::now() + lifetime).to_string();
            // An expired map must not pass its counter on.
            entry["update"] = json!({ "by_register": id, "until_register": until, "writes_counter": 1 });
        }
        entry
    };
    let writes: Json = read.iter().map(entry).collect();
    let (status, body) = post(client, "write?return_body=true", json!({ "atomic": true, "writes": writes }));
    let mut committed = vec![Committed { id: id + 1, read: snapshot, written: Vec::new() }];
    if status == 200 {
        let writes_of = |object: &Json| object["value"]["writes_counter"].as_u64();
        let expected = writes_of(&objects[0]).unwrap_or(0) + 1;
        let found = writes_of(&body["results"][0]["object"]);
        // A missing map may have been created and have expired again since the read.
        assert!(found.is_none_or(|found| found == expected), "{objects} became {body}");
        committed.push(Committed { id, read, written });
    } else {
        assert_eq!(status, 412, "{body}");
    }
    committed
}

fn record(server: &Server, may_expire: bool, seed: u64) -> Vec<Committed> {
    let run = |number: u64| {
        let mut client = Client::of(server);
        let mut random = Rng::with_seed(seed + number);
        let ids = (0..sized(100, 2000)).map(|turn| 2 * ((seed % 1000 * 2000 + turn) * CLIENTS + number));
        ids.flat_map(|id| attempt(&mut client, id, may_expire, &mut random)).collect::<Vec<_>>()
    };
    thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS).map(|number| scope.spawn(move || run(number))).collect();
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    })
}

/// Missing maps have no version, so they add no dependency.
fn is_serializable(history: &[Committed]) -> bool {
    let versions = |it: &Committed| it.read.iter().filter_map(|(key, id)| Some((*key, (*id)?))).collect::<Vec<_>>();
    let mut replaced_by = HashMap::new();
    for transaction in history {
        for version in versions(transaction).into_iter().filter(|(key, _)| transaction.written.contains(key)) {
            if replaced_by.insert(version, transaction.id).is_some() {
                return false;
            }
        }
    }
    let mut edges = HashSet::new();
    for transaction in history {
        for version in versions(transaction) {
            edges.insert((version.1, transaction.id));
            edges.extend(replaced_by.get(&version).filter(|id| **id != transaction.id).map(|id| (transaction.id, *id)));
        }
    }
    let mut successors = HashMap::<_, Vec<_>>::new();
    let mut waits_for = HashMap::<_, usize>::new();
    for (earlier, later) in edges {
        successors.entry(earlier).or_default().push(later);
        *waits_for.entry(later).or_default() += 1;
    }
    let mut ready: Vec<_> = successors.keys().copied().filter(|id| !waits_for.contains_key(id)).collect();
    while let Some(id) = ready.pop() {
        for later in successors.remove(&id).unwrap_or_default() {
            let count = waits_for.get_mut(&later).unwrap();
            *count -= 1;
            ready.extend((*count == 0).then_some(later));
        }
    }
    waits_for.values().all(|count| *count == 0)
}

fn start(planted_fault: &str) -> Server {
    let server = Server::start_with(&[("PLANTED_FAULT", planted_fault)]);
    server.create_type("brief", r#"{"datatype":"map","expire_at_field":"until_register"}"#);
    server
}

#[test]
fn transactions_are_serializable_also_while_their_objects_expire() {
    for may_expire in [false, true] {
        let history = record(&start(""), may_expire, seed());
        assert!(history.iter().filter(|it| !it.written.is_empty()).count() > 20);
        assert!(is_serializable(&history), "seed {}", seed());
    }
}

#[test]
#[cfg(debug_assertions)]
fn write_skew_is_found_if_checked_objects_are_not_locked() {
    assert!((0..20).any(|round| !is_serializable(&record(&start("unlocked_checks"), false, seed() + round))));
}
