//! Measures the server's CPU time for updates and reads of long-lived maps and queues. It needs Linux.
//!
//! `cargo bench --bench aging` runs everything; `-- patterns`, `queues`, `backlog`, `rewrites`, `restarts` or `wide`
//! selects one part.
//! `OMBAK_UPDATES` sets the age of the old maps (default: 100,000), and `OMBAK_TEST_PROGRAM` selects another server.
//! `patterns` also runs under `tests/cassandra/with.sh`, and then reports elapsed time.

use std::ops::Range;
use std::time::{Duration, Instant};
use std::{fs, iter, thread};

use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::generated::{RpbIndexReq, RpbPair};
use ombak::internals::message::{Reply, Request};

use requests::{change_numbers, delete, fetch, field, in_counter, in_map, in_set, map, put, update};

use support::{Server, cluster_env, setting};
use v1::Client;

#[path = "../tests/support/requests.rs"]
mod requests;
#[path = "../tests/support/mod.rs"]
mod support;
#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../tests/support/v1.rs"]
mod v1;

/// Without a sync for each write, the store's own work is a larger part of the time.
const ENV: &[(&str, &str)] = &[("OMBAK_DURABILITY", "relaxed:1000"), ("OMBAK_LOG", "error")];
const SAMPLES: u64 = 300;

fn main() {
    let wanted = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let parts: [(&str, fn()); 6] = [
        ("patterns", patterns),
        ("queues", queues),
        ("backlog", backlog),
        ("rewrites", rewrites),
        ("restarts", restarts),
        ("wide", wide),
    ];
    parts.iter().filter(|(name, _)| wanted.as_deref().is_none_or(|it| it == *name)).for_each(|(_, part)| part());
}

fn cpu_ns(server: &Server) -> u64 {
    let threads = fs::read_dir(format!("/proc/{}/task", server.pid())).unwrap();
    let stats = threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("schedstat")).ok());
    stats.map(|line| line.split(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

/// Sends requests one at a time, and returns the server's CPU time per request, in microseconds.
fn cost(server: &Server, requests: impl IntoIterator<Item = Request>) -> u64 {
    let (mut connection, before, mut count) = (server.connect(), cpu_ns(server), 0);
    let began = Instant::now();
    for request in requests {
        let reply = connection.ask(&request);
        assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
        count += 1;
    }
    let elapsed_ns = began.elapsed().as_nanos() as u64;
    (if cluster_env().is_empty() { cpu_ns(server).saturating_sub(before) } else { elapsed_ns }) / 1000 / count
}

fn fetch_cost(server: &Server) -> u64 {
    cost(server, (0..SAMPLES).map(|_| fetch("maps", "k")))
}

fn change_set(name: &str, adds: Range<u64>, removes: Range<u64>) -> Request {
    update("maps", "k", map(&[], &[change_numbers(name, adds, removes)]))
}

fn advance_queue(first: u64, length: u64) -> Request {
    change_set("s", first + length..first + length + 1, first..first + 1)
}

/// One number, in an order that looks random.
fn scattered(n: u64) -> Range<u64> {
    let number = n.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 24;
    number..number + 1
}

fn fill(server: &Server, megabytes: usize) {
    let value: String = iter::repeat_with(fastrand::alphanumeric).take(50_000).collect();
    cost(server, (0..20 * megabytes).map(|key| put("default", "other", &key.to_string(), &value)));
}

fn patterns() {
    println!("µs of an update and a fetch: after 100 updates, and when old");
    let start = |members| change_set("s", 0..members, 0..0);
    let pad = || change_set("pad", 0..200, 0..0);
    age("queue of 10, once 140", vec![start(140), change_set("s", 0..0, 0..130)], |n| advance_queue(130 + n, 10));
    age("window of 130", vec![start(130)], |n| advance_queue(n, 130));
    age("window of 2,000", vec![start(2000)], |n| advance_queue(n, 2000));
    age("replaced set", vec![pad(), start(1)], |n| {
        update("maps", "k", map(&[field("s", MapFieldType::Set)], &[in_set("s", &[&n.to_string()], &[])]))
    });
    age("replaced map", vec![pad(), update("maps", "k", map(&[], &[in_map("m", &[], &[in_counter("c", 1)])]))], |n| {
        update(
            "maps",
            "k",
            map(&[field("m", MapFieldType::Map)], &[in_map("m", &[], &[in_counter(&n.to_string(), 1)])]),
        )
    });
    age("300 replaced at random", vec![start(1)], |_| {
        let names: Vec<_> = (0..300).map(|_| fastrand::u64(..).to_string()).collect();
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        update("maps", "k", map(&[field("s", MapFieldType::Set)], &[in_set("s", &names, &[])]))
    });
    age("random window of 2,000", (0..2000).map(|n| change_set("s", scattered(n), 0..0)).collect(), |n| {
        change_set("s", scattered(n + 2000), scattered(n))
    });
    age("growing and shrinking", vec![change_set("pad", 0..10, 0..0)], |n| match n % 100 {
        ..50 => change_set("s", 4 * n..4 * n + 4, 0..0),
        _ => change_set("s", 0..0, 4 * (n - 50)..4 * (n - 49)),
    });
}

fn age(pattern: &str, setup: Vec<Request>, nth_update: fn(u64) -> Request) {
    let server = Server::start_with(if cluster_env().is_empty() { ENV } else { &ENV[1..] });
    cost(&server, setup);
    let [young, old] = [0..100, 100 + SAMPLES..setting("OMBAK_UPDATES", 100_000)].map(|updates| {
        cost(&server, updates.clone().map(nth_update));
        (cost(&server, (updates.end..updates.end + SAMPLES).map(nth_update)), fetch_cost(&server))
    });
    println!("{pattern:<24} {young:?} {old:?}");
}

/// A consumer reads the first page of a queue after each update, beside 20 MB of other data.
fn queues() {
    println!(
        "µs to read the first page: after 100 updates, and when old; then the bytes that were compacted meanwhile"
    );
    let name = |n: u64| format!("{n:08}");
    let job = |n: u64, state: &'static str| {
        let Request::Put(mut put) = put("default", "b", &name(n), "v") else { panic!() };
        let entry = RpbPair { key: Some("state_bin".into()), value: Some(state.into()) };
        put.content.as_mut().unwrap().indexes.push(entry);
        Request::Put(put)
    };
    let over_http = |path: &'static str| {
        move |server: &Server| {
            let mut client = Client::of(server);
            move || assert_eq!(client.text("GET", path, "").0, 200)
        }
    };
    let members = over_http("/v1/types/maps/buckets/b/keys/k/members?field=s_set&limit=100");
    let backlog = (0..30).map(|part| change_set("s", 1_000_000 + 10_000 * part..1_010_000 + 10_000 * part, 0..0));
    drain("members", backlog, |n| vec![change_set("s", 0..0, 1_000_000 + n..1_000_001 + n)], members);

    let keys = over_http("/v1/types/default/buckets/b/keys?limit=10");
    for (queue, order) in [("keys", (|n| n) as fn(u64) -> u64), ("random keys", |n| scattered(n).start)] {
        let add = |n| put("default", "b", &name(order(n)), "v");
        drain(queue, (0..10).map(add), |n| vec![add(n + 10), delete("default", &name(order(n)))], keys);
    }

    let ready = Request::Index(Box::new(RpbIndexReq {
        bucket: Some("b".into()),
        index: Some("state_bin".into()),
        qtype: Some(0),
        key: Some("ready".into()),
        max_results: Some(10),
        ..RpbIndexReq::default()
    }));
    let query = |server: &Server| {
        let (mut connection, ready) = (server.connect(), ready.clone());
        move || assert!(matches!(connection.ask(&ready), Reply::Index(found) if found.keys.len() == 10))
    };
    let jobs = (0..20_000).map(|n| job(n, "ready"));
    drain("index entries", jobs, |n| vec![job(n + 20_000, "ready"), job(n, "done")], query);
}

fn drain<R: FnMut()>(
    queue: &str,
    setup: impl Iterator<Item = Request>,
    nth_update: impl Fn(u64) -> Vec<Request>,
    reader: impl Fn(&Server) -> R,
) {
    let server = Server::start_with(&[ENV, &[("OMBAK_DELETE_MODE", "immediate")]].concat());
    fill(&server, 20);
    cost(&server, setup);
    server.printed(&["compact"]);
    let merged_bytes = server.metric("ombak_store_merged_bytes_total");
    let mut connection = server.connect();
    let mut read = reader(&server);
    let last = setting("OMBAK_UPDATES", 100_000);
    let mut costs_ns = [0; 2];
    for n in 0..last + SAMPLES {
        nth_update(n).iter().for_each(|request| assert!(!matches!(connection.ask(request), Reply::Error(_))));
        let age = [100, last].iter().position(|first| (*first..first + SAMPLES).contains(&n));
        let before = age.map(|_| cpu_ns(&server));
        read();
        if let Some((age, before)) = age.zip(before) {
            costs_ns[age] += cpu_ns(&server).saturating_sub(before);
        }
    }
    let [young, old] = costs_ns.map(|ns| ns / 1000 / SAMPLES);
    println!("{queue:<24} {young} {old} {}", server.metric("ombak_store_merged_bytes_total") - merged_bytes);
}

fn backlog() {
    for members in [11, 5000, 50_000] {
        let server = Server::start_with(ENV);
        fill(&server, 20);
        cost(&server, [change_set("s", 0..members, 0..0)]);
        server.printed(&["compact"]);
        cost(&server, (10..members).step_by(500).map(|from| change_set("s", 0..0, from..members.min(from + 500))));
        thread::sleep(Duration::from_secs(3));
        println!("ten members that remain from {members}: {} µs per fetch after 3 s", fetch_cost(&server));
    }
}

fn rewrites() {
    for megabytes in [50, 500] {
        let server = Server::start_with(ENV);
        fill(&server, megabytes);
        cost(&server, [change_set("s", 0..2000, 0..0)]);
        server.printed(&["compact"]);
        let written =
            || server.metric("ombak_store_flushed_bytes_total") + server.metric("ombak_store_merged_bytes_total");
        let before = written();
        let poll = |n: u64| n.is_multiple_of(50).then(|| fetch("maps", "k"));
        cost(&server, (0..40_000).flat_map(|n| iter::once(advance_queue(n, 2000)).chain(poll(n))));
        // An idle store decides on a compaction within ten seconds.
        thread::sleep(Duration::from_secs(15));
        println!("a polled queue beside {megabytes} MB: {} bytes of tables written", written() - before);
    }
}

fn restarts() {
    let dir = tempfile::tempdir().unwrap();
    for restarts in 0..=30 {
        let mut server = Server::start_on(&dir.path().join("data"), ENV);
        let runs = server.metric("ombak_store_new_runs");
        println!(
            "200 members that were added again before {restarts} restarts: {} µs per fetch, {runs} new runs",
            fetch_cost(&server)
        );
        cost(&server, [change_set("s", 0..200, 0..0)]);
        server.signal("TERM");
        server.wait();
    }
}

/// From 1,024 members on, an update sorts the members of a set in another way. The cost should not jump there.
fn wide() {
    for count in [1023, 1024] {
        let names: Vec<_> = (0..count).map(|number| format!("{number:04}")).collect();
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        let sets: Vec<_> = names[..195].iter().map(|name| in_set(name, &names, &[])).collect();
        let us = cost(&Server::start_with(ENV), [update("maps", "k", map(&[], &sets))]);
        println!("one update of 195 sets with {count} members each: {us} µs");
    }
}
