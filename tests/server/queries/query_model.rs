//! Compares random queries with a filter over all documents.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;
use std::time::{Duration, SystemTime};

use fastrand::Rng;
use serde_json::{Value as Json, json};

use crate::requests::{delete, in_counter, in_register, in_set, map, update};
use crate::support::{Server, frame, sized, wait_until};
use crate::v1::{Client, attempt, key};

pub const BUCKET: &str = "/v1/types/maps/buckets/b";
const WORDS: [&str; 4] = ["ann", "anna", "bob", ""];
const KEYS: usize = 20;
const WRITERS: usize = 3;

/// Waits until the bucket has these indexes.
pub fn declare(server: &Server, indexes: Json) {
    let (client, path) = (&mut Client::patient(server), format!("{BUCKET}/props"));
    client.write("PATCH", &path, json!({ "props": { "indexes": indexes } }));
    wait_for_indexes(server);
}

pub fn wait_for_indexes(server: &Server) {
    let client = &mut Client::of(server);
    wait_until("the indexes are built", || client.get(&format!("{BUCKET}/props")).get("index_builds").is_none());
}

pub fn indexes() -> Json {
    json!({
        "owner": { "fields": ["owner", "score"] }, "score": { "fields": ["score"] }, "tags": { "fields": ["tags", "owner"] },
    })
}

/// Writes documents that can expire. Those whose keys begin with `fixed` are never written again.
pub fn fill(server: &Server, random: &mut Rng) {
    let props = json!({ "props": { "expire_at_field": "until_register" } });
    Client::of(server).write("PATCH", &format!("{BUCKET}/props"), props);
    for number in 0..4 * KEYS {
        let name = format!("{}{}", ["fixed", "busy"][number % 2], number / 2 % KEYS);
        write(addresses(server), &name, random).unwrap();
    }
}

fn addresses(server: &Server) -> [SocketAddr; 2] {
    [server.address, server.http.unwrap()]
}

/// Makes a random write. Returns `None` if the server does not answer.
fn write([pbc, http]: [SocketAddr; 2], name: &str, random: &mut Rng) -> Option<()> {
    let (word, number) = (WORDS[random.usize(..WORDS.len())], random.i64(-12..12));
    let over_pbc = |request: ombak::internals::message::Request| {
        let mut stream = TcpStream::connect(pbc).ok()?;
        stream.write_all(&frame(request.code().number(), &request.encode())).ok()?;
        stream.read_exact(&mut [0; 5]).ok()
    };
    let changes = match random.u8(..16) {
        0 => return over_pbc(delete("maps", name)),
        1..=2 => return over_pbc(update("maps", name, map(&[], &[in_counter("score", number)]))),
        3..=4 => {
            return over_pbc(update(
                "maps",
                name,
                map(&[], &[in_register("owner", word), in_set("tags", &[word], &[])]),
            ));
        }
        5 => {
            let past = humantime::format_rfc3339_seconds(SystemTime::now() - Duration::from_secs(10));
            json!({ "until": { "$time": past.to_string() } })
        }
        6 => json!({ ["owner", "score", "tags"][random.usize(..3)]: { "$unset": true } }),
        7 => json!({ "tags": { "$set": [word, "bob"] } }),
        8 => json!({ "tags": { "$remove": [word] }, "score": { "$increment": number } }),
        9 => json!({ "other": number }),
        _ => json!({ "owner": word, "score": number }),
    };
    let (status, body) = attempt(http, "POST", &(key("maps", name) + "?document=true"), &json!({ "update": changes }))?;
    assert_eq!(status, 204, "{changes}: {body}");
    Some(())
}

/// Runs `work` while clients write to all servers. They end when their server does.
pub fn under_writes(servers: &[[SocketAddr; 2]], random: &mut Rng, work: impl FnOnce(&mut Rng)) {
    struct Ending<'a>(&'a AtomicBool);
    impl Drop for Ending<'_> {
        fn drop(&mut self) {
            self.0.store(true, SeqCst);
        }
    }
    let (is_over, writes) = (&AtomicBool::new(false), &AtomicUsize::new(0));
    thread::scope(|scope| {
        let _ending = Ending(is_over);
        for server in servers.iter().cycle().take(WRITERS) {
            let mut random = random.fork();
            scope.spawn(move || {
                let mut next = || write(*server, &format!("busy{}", random.usize(..KEYS)), &mut random);
                while !is_over.load(SeqCst) && next().is_some() {
                    writes.fetch_add(1, SeqCst);
                }
            });
        }
        wait_until("clients write", || writes.load(SeqCst) >= 2 * KEYS);
        work(random);
    });
}

pub fn places(servers: &[&Server]) -> Vec<[SocketAddr; 2]> {
    servers.iter().copied().map(addresses).collect()
}

fn random_condition(random: &mut Rng) -> Json {
    let (word, number) = (WORDS[random.usize(..WORDS.len())], random.i64(-8..8));
    let ordered = ["equals", "not_equals", "at_least", "at_most", "greater_than", "less_than"][random.usize(..6)];
    match random.u8(..10) {
        0..=1 => json!({ "field": "owner", "equals": word }),
        2 => json!({ "field": "owner", ordered: word }),
        3 => json!({ "field": "owner", "one_of": [word, "bob"] }),
        4..=6 => json!({ "field": "score", ordered: number }),
        7..=8 => json!({ "field": "tags", ["contains", "contains", "lacks"][random.usize(..3)]: word }),
        _ => json!({ "field": (["owner", "score", "tags"][random.usize(..3)]), "exists": random.bool() }),
    }
}

fn random_query(random: &mut Rng) -> Json {
    let sorts: [&[&str]; 5] = [&[], &["score"], &["score"], &["owner"], &["owner", "score"]];
    json!({
        "where": (0..random.usize(..3)).map(|_| random_condition(random)).collect::<Json>(),
        "sort": sorts[random.usize(..sorts.len())], "reverse": random.bool(), "limit": random.usize(1..15),
    })
}

/// The place of a value in a sort.
fn rank(value: &Json) -> (Option<i64>, Option<String>) {
    (value.as_i64(), value.as_str().map(str::to_owned))
}

fn holds(condition: &Json, document: &Json) -> bool {
    let value = &document[condition["field"].as_str().unwrap()];
    let (name, operand) = condition.as_object().unwrap().iter().find(|(name, _)| *name != "field").unwrap();
    let order = match operand {
        Json::Number(_) => Some(value.as_i64().unwrap_or(0).cmp(&operand.as_i64().unwrap())),
        _ => value.as_str().zip(operand.as_str()).map(|(value, operand)| value.cmp(operand)),
    };
    let contains = || value["$set"].as_array().is_some_and(|members| members.contains(operand));
    match &name[..] {
        "equals" => order.is_some_and(Ordering::is_eq),
        "not_equals" => !order.is_some_and(Ordering::is_eq),
        "at_least" => order.is_some_and(Ordering::is_ge),
        "at_most" => order.is_some_and(Ordering::is_le),
        "greater_than" => order.is_some_and(Ordering::is_gt),
        "less_than" => order.is_some_and(Ordering::is_lt),
        "one_of" => operand.as_array().unwrap().contains(value),
        "contains" => contains(),
        "lacks" => !contains(),
        _ => *operand != value.is_null(),
    }
}

fn matches(query: &Json, document: &Json) -> bool {
    query["where"].as_array().unwrap().iter().all(|condition| holds(condition, document))
}

fn documents(page: &Json) -> impl Iterator<Item = (String, Json)> {
    let objects = page["objects"].as_array().unwrap().iter();
    objects.map(|object| (object["key"].as_str().unwrap().to_owned(), object["value"].clone()))
}

#[track_caller]
pub fn query(client: &mut Client, query: &Json) -> Json {
    let (status, body) = client.text("POST", &format!("{BUCKET}/query"), &query.to_string());
    assert_eq!(status, 200, "{query}: {body}");
    serde_json::from_str(&body).unwrap()
}

/// Returns the first wrong result. Of the documents whose keys lack the prefix, a query may return any that match.
pub fn first_error(server: &Server, prefix: &str, random: &mut Rng) -> Result<(), String> {
    let client = &mut Client::patient(server);
    let listed = client.get(&format!("{BUCKET}/keys?values=true&document=true&limit=1000&prefix={prefix}"));
    let all: BTreeMap<_, _> = documents(&listed).collect();
    assert!(all.len() > KEYS / 2, "{all:?}");
    for _ in 0..sized(25, 200) {
        let (mut asked, mut found) = (random_query(random), Vec::new());
        asked["count"] = prefix.is_empty().into();
        let count = loop {
            let mut page = query(client, &asked);
            found.extend(documents(&page));
            asked["after"] = page["next"].take();
            if asked["after"].is_null() {
                break page["count"].as_u64();
            }
        };
        let fields = asked["sort"].as_array().unwrap();
        let place =
            |(_, value): &(_, Json)| fields.iter().map(|it| rank(&value[it.as_str().unwrap()])).collect::<Vec<_>>();
        let is_sorted = found
            .is_sorted_by(|a, b| if asked["reverse"] == true { place(a) >= place(b) } else { place(a) <= place(b) });
        let all_match = found.iter().all(|(_, value)| matches(&asked, value));
        let mut unchanged: Vec<_> =
            found.iter().filter(|(key, _)| key.starts_with(prefix)).map(|(key, value)| (key, value)).collect();
        unchanged.sort_by_key(|(key, _)| *key);
        let expected: Vec<_> = all.iter().filter(|(_, value)| matches(&asked, value)).collect();
        if !is_sorted
            || !all_match
            || unchanged != expected
            || count.is_some_and(|count| count != expected.len() as u64)
        {
            return Err(format!("{asked} returned {found:?} and the count {count:?}, instead of {expected:?}"));
        }
    }
    Ok(())
}

/// Checks queries during writes and after them.
pub fn check(servers: &[&Server], random: &mut Rng) {
    under_writes(&places(servers), random, |random| first_error(servers[0], "fixed", random).unwrap());
    first_error(servers[servers.len() - 1], "", random).unwrap();
}
