//! Search on the embedded store: the rate of a build, the time of a query, what an index costs writers, the delay until a
//! write is found, that delay beside a large set, and the memory.
//!
//! `cargo bench --bench search [query] [costs] [text] [rates] [delay] [set] [memory]`. `KEYS` is the number of maps and of
//! members, and `DURATION` that of each load in seconds. `OMBAK` selects another program, such as an earlier release.
//!
//! `costs` measures the time and memory of paging, facets, statistics and grouping. `text` indexes and queries text fields.

#[path = "../tests/support/mod.rs"]
mod support;
#[path = "../tests/support/v1.rs"]
#[allow(dead_code, reason = "this bench uses its part")]
mod v1;

use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use self::support::Server;
use self::v1::Client;

const ROUNDS: usize = 5;
const HITS: usize = 1000;
const POLL: Duration = Duration::from_millis(10);

fn setting(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |number| number.parse().unwrap())
}

fn keys() -> usize {
    setting("KEYS", 1_000_000).next_multiple_of(HITS)
}

fn quantile(figures: &[f64], share: f64) -> f64 {
    let mut figures = figures.to_vec();
    figures.sort_by(f64::total_cmp);
    figures[((figures.len() - 1) as f64 * share).ceil() as usize]
}

fn summary(seconds: &[f64]) -> String {
    let [p50, p99, most] = [0.5, 0.99, 1.0].map(|share| 1000.0 * quantile(seconds, share));
    format!("p50 {p50:.2} ms, p99 {p99:.1} ms, at most {most:.1} ms of {}", seconds.len())
}

fn count(client: &mut Client, query: &str) -> usize {
    client.get(&format!("/search/query/i?wt=json&rows=0&q={query}"))["response"]["numFound"].as_u64().unwrap() as usize
}

/// Returns the seconds that it has taken.
fn wait_for(client: &mut Client, query: &str) -> f64 {
    let began = Instant::now();
    while count(client, query) == 0 {
        thread::sleep(POLL);
    }
    began.elapsed().as_secs_f64()
}

fn attach(client: &mut Client, bucket_type: &str) {
    client.write("PUT", &format!("/types/{bucket_type}/buckets/b/props"), json!({ "props": { "search_index": "i" } }));
}

/// Prints how far the memory of the whole server rises during some work, without mapped files.
fn with_memory(server: &Server, work: impl FnOnce() + Send) {
    let mib = || server.memory("RssAnon").unwrap_or(0) >> 20;
    let (before, mut peak) = (mib(), 0);
    thread::scope(|scope| {
        let working = scope.spawn(work);
        while !working.is_finished() {
            peak = peak.max(mib());
            thread::sleep(POLL);
        }
    });
    println!("  the server's memory, with the store's caches: {before} MiB before, and at most {peak} MiB");
}

fn write_maps(server: &Server, bucket: &str, count: usize, fields: impl Fn(usize) -> String) {
    let (client, path) = (&mut Client::patient(server), format!("/v1/types/maps/buckets/{bucket}/write"));
    let write = |key| format!(r#"{{"key":"user-{key:08}","update":{{{}}}}}"#, fields(key));
    for first in (0..count).step_by(HITS) {
        let writes = Vec::from_iter((first..count.min(first + HITS)).map(write)).join(",");
        let (status, answer) = client.text("POST", &path, &format!(r#"{{"writes":[{writes}]}}"#));
        assert!(status == 200 && !answer.contains("detail"), "{answer}");
    }
}

fn fill(server: &Server) {
    let cities = keys() / HITS;
    write_maps(server, "b", keys(), |key| {
        let registers = format!(r#""name_register":"user {key}","city_register":"c{}""#, key % cities);
        let tags = format!(r#""tags_set":{{"add_all":["t{}","u{}"]}}"#, key % 7, key % 101);
        format!(r#"{registers},"age_counter":{},"active_flag":true,{tags}"#, fastrand::u8(1..100))
    });
    server.printed(&["compact"]);
}

fn build(server: &Server) {
    let (client, began) = (&mut Client::patient(server), Instant::now());
    client.write("PUT", "/search/index/i", json!({}));
    attach(client, "maps");
    assert_eq!(count(client, "*:*"), keys());
    println!("a build of {} maps: {:.0} a second", keys(), keys() as f64 / began.elapsed().as_secs_f64());
}

fn query(server: &Server) {
    let client = &mut Client::of(server);
    for field in ["age_counter", "name_register"] {
        let time = |_| {
            let (city, began) = (fastrand::usize(..keys() / HITS), Instant::now());
            let answer = client.get(&format!("/search/query/i?wt=json&q=city_register:c{city}&sort={field}+desc"));
            assert!(answer["response"]["numFound"] == HITS && answer["response"]["docs"][9].is_object());
            began.elapsed().as_secs_f64()
        };
        println!("ten rows of {HITS} hits by {field}: {}", summary(&Vec::from_iter((0..1000).map(time))));
    }
}

/// Repeats a query for a second, and prints its times. Returns the median, or `None` if the query is rejected.
fn measure(server: &Server, index: &str, label: &str, parameters: &str) -> Option<f64> {
    let (client, path) = (&mut Client::patient(server), format!("/search/query/{index}?wt=json&{parameters}&q=*:*"));
    let (first, mut seconds) = (Instant::now(), Vec::new());
    while seconds.len() < 2 || (first.elapsed() < Duration::from_secs(1) && seconds.len() < keys() / HITS) {
        let began = Instant::now();
        let (status, body) = client.text("GET", &path, "");
        seconds.push(began.elapsed().as_secs_f64());
        if status != 200 {
            let error: Json = serde_json::from_str(&body).unwrap();
            println!("{label}: status {status} after {:.1?}, {}", began.elapsed(), error["error"]["msg"]);
            return None;
        }
    }
    println!("{label}: {}", summary(&seconds));
    Some(quantile(&seconds, 0.5))
}

fn paging(server: &Server, sort: &str) {
    const ROWS: usize = 100;
    let (query, start) = (format!("sort={sort}&rows={ROWS}"), keys() - ROWS);
    let time =
        |label: &str, page: &str| measure(server, "i", &format!("{label}, by {sort}"), &format!("{query}&{page}"));
    time("first page by start", "start=0");
    time("last page by start", &format!("start={start}"));
    let Some(first) = time("first page by cursorMark", "cursorMark=*") else { return };
    // A mark depends only on the sort and the last hit, so the earlier pages need not be read.
    let get = |more: String| Client::patient(server).get(&format!("/search/query/i?wt=json&{query}&{more}&q=*:*"));
    let docs = get(format!("start={}", start - 1))["response"]["docs"].take();
    let previous = get(format!("cursorMark=*&q=_yz_rk:{}", docs[0]["_yz_rk"].as_str().unwrap()));
    let cursor = format!("cursorMark={}", previous["nextCursorMark"].as_str().unwrap());
    assert_eq!(get(cursor.clone())["response"]["docs"][0], docs[1]);
    let last = time("last page by cursorMark", &cursor).unwrap();
    println!("  the last page by cursorMark costs {:.2} times the first", last / first);
}

fn costs(server: &Server) {
    let ranges = "facet=on&facet.range=age_counter&facet.range.start=0&facet.range.end=100&facet.range.gap=1";
    for (label, parameters) in [
        ("a term and a range", "q=tags_set:t1+AND+age_counter:[20+TO+40]"),
        ("a fuzzy term", "q=city_register:c123~1"),
        ("facet of cities", "facet=on&facet.field=city_register"),
        (
            "facet of unique names, one hit",
            "q=_yz_rk:user-00000007&facet=on&facet.field=name_register&facet.mincount=1",
        ),
        ("range facet with 100 steps", ranges),
        ("stats of ages", "stats=on&stats.field=age_counter"),
        ("stats of unique names", "stats=on&stats.field=name_register"),
        ("ten groups of cities", "group=on&group.field=city_register&group.limit=10&sort=age_counter+desc"),
        ("ten groups of unique names, with ngroups", "group=on&group.field=name_register&group.ngroups=on"),
        ("all groups of unique names", "group=on&group.field=name_register&rows=100000000"),
        ("all hits of one group", "group=on&group.field=active_flag&group.limit=-1"),
        ("200,000 keys", "rows=200000&fl=_yz_rk"),
    ] {
        with_memory(server, || _ = measure(server, "i", label, parameters));
    }
    for sort in ["_yz_id+asc", "age_counter+desc,_yz_id+asc"] {
        with_memory(server, || paging(server, sort));
    }
}

fn text(server: &Server) {
    let (client, count, schema) = (&mut Client::patient(server), keys() / 10, tempfile::NamedTempFile::new().unwrap());
    let word = |_| format!("w{} ", fastrand::u32(..1 << fastrand::u32(1..16)));
    let words = |most: usize| String::from_iter((0..fastrand::usize(1..most)).map(word));
    write_maps(server, "texts", count, |_| {
        format!(r#""title_register":"{}","body_register":"{}""#, words(10), words(80))
    });
    let fields = ["title", "body"].map(|name| format!(r#"<field name="{name}_register" type="text_general"/>"#));
    let (_, default) = client.text("GET", "/search/schema/_yz_default", "");
    std::fs::write(&schema, default.replace("</fields>", &(fields.concat() + "</fields>"))).unwrap();
    let began = Instant::now();
    server.printed(&["search", "create", "t", "maps/texts", "--schema", schema.path().to_str().unwrap()]);
    assert_eq!(client.get("/search/query/t?wt=json&q=*:*")["response"]["numFound"], count);
    println!("a build of {count} maps with text: {:.0} a second", count as f64 / began.elapsed().as_secs_f64());
    for (label, query) in [("a common word", "w1"), ("a rare word", "w500"), ("a phrase", "%22w1+w20%22")] {
        measure(server, "t", label, &format!("q=body_register:{query}"));
    }
    server.printed(&["search", "delete", "t", "maps/texts"]);
}

/// Updates so many maps, and returns the rate.
fn load(server: &Server, bucket: &str, keys: usize, options: &[&str]) -> f64 {
    let [keys, seconds] = [keys, setting("DURATION", 10)].map(|number| number.to_string());
    let bench =
        ["bench", "map", "--bucket", bucket, "--connections", "64", "--keys", &keys, "--seconds", &seconds, "--json"];
    let figures: Json = serde_json::from_str(&server.printed(&[&bench, options].concat())).unwrap();
    figures["requests_per_second"].as_f64().unwrap()
}

/// The seconds from the sending of a write until it is found.
fn probe(client: &mut Client) -> f64 {
    let (key, began) = (format!("probe{}", fastrand::u64(..)), Instant::now());
    client.write("POST", &v1::key("maps", &key), json!({ "update": { "n_counter": 1 } }));
    wait_for(client, &format!("_yz_rk:{key}"));
    began.elapsed().as_secs_f64()
}

/// Sends probes at a steady rate, whether or not the earlier ones are found.
fn delays_during(server: &Server, work: impl FnOnce() + Send) -> String {
    let (client, run) = (&mut Client::patient(server), fastrand::u64(..));
    let (mut sent, mut delays) = (Vec::new(), Vec::new());
    thread::scope(|scope| {
        let working = scope.spawn(work);
        while !working.is_finished() || delays.len() < sent.len() {
            if !working.is_finished() {
                sent.push(Instant::now());
                let update = json!({ "update": { "run_register": run.to_string() } });
                client.write("POST", &v1::key("maps", &format!("{run}-{}", sent.len())), update);
            }
            thread::sleep(POLL);
            let found = count(client, &format!("run_register:{run}"));
            delays.extend(sent[delays.len()..found].iter().map(|sent| sent.elapsed().as_secs_f64()));
        }
    });
    summary(&delays)
}

fn rates(server: &Server) {
    for keys in [keys() / 100, keys()] {
        let round = |_| {
            let [off, on] = ["unattached", "b"].map(|bucket| load(server, bucket, keys, &[]));
            let lag = probe(&mut Client::patient(server));
            println!("  a second: {off:.0} updates without an index, {on:.0} with it; it has all {lag:.1} s later");
            on / off
        };
        let share = quantile(&Vec::from_iter((0..ROUNDS).map(round)), 0.5);
        println!("with an index, updates of {keys} maps run at {share:.2}");
    }
}

fn delay(server: &Server) {
    let idle = || thread::sleep(Duration::from_secs(setting("DURATION", 10) as u64));
    println!("until a write is found, without load: {}", delays_during(server, idle));
    for (keys, options) in [(keys(), &["--rate", "5000"][..]), (keys() / 100, &[]), (keys(), &[])] {
        let mut rate = 0.0;
        let delays = delays_during(server, || rate = load(server, "b", keys, options));
        println!("until a write is found, at {rate:.0} updates a second of {keys} maps: {delays}");
    }
}

fn set(server: &Server) {
    let (client, key) = (&mut Client::patient(server), &v1::key("sets", "large"));
    for first in (0..keys()).step_by(HITS) {
        client.write("POST", key, json!({ "add_all": Vec::from_iter((first..first + HITS).map(|it| it.to_string())) }));
    }
    attach(client, "sets");
    assert_eq!(count(client, "set:0"), 1, "the set is rejected");
    let mut own = Vec::new();
    let others = delays_during(server, || {
        for round in 0..ROUNDS {
            // The set may have the members of an earlier server.
            let member = format!("new{round}of{}", server.pid());
            client.write("POST", key, json!({ "add": member }));
            own.push(wait_for(client, &format!("set:{member}")));
        }
    });
    println!("until a new member of a set of {} is found: {}", keys(), summary(&own));
    println!("until other writes are found meanwhile: {others}");
}

fn main() {
    if let Some(program) = std::env::var_os("OMBAK") {
        // SAFETY: No other thread has started yet.
        unsafe { std::env::set_var("OMBAK_TEST_PROGRAM", program) };
    }
    let wanted: Vec<_> = std::env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    let dir = tempfile::tempdir().unwrap();
    // Each part has a new process, whose allocator has kept no memory.
    let run_with = |part: fn(&Server), more: &[(&str, &str)]| {
        let mut server =
            Server::start_on(&dir.path().join("data"), &[&[("OMBAK_SEARCH_WAIT_MS", "600000")], more].concat());
        with_memory(&server, || {
            Client::patient(&server).text("GET", "/search/query/i?q=*:*", "");
            part(&server);
        });
        // A query that waits for a build is slow.
        server.warnings();
        server.signal("TERM");
        server.wait();
    };
    let run = |part| run_with(part, &[]);
    let is_wanted = |name| wanted.is_empty() || wanted.iter().any(|word| word == name);
    println!("writing {} maps", keys());
    run(fill);
    run(build);
    for (name, part) in [
        ("query", query as fn(&Server)),
        ("costs", costs),
        ("text", text),
        ("rates", rates),
        ("delay", delay),
        ("set", set),
    ] {
        if is_wanted(name) {
            run(part);
        }
    }
    if is_wanted("memory") {
        println!("a new build, queries and the set, with 64 MiB for the store:");
        std::fs::remove_dir_all(dir.path().join("data/search")).unwrap();
        [query, set].into_iter().for_each(|part| run_with(part, &[("OMBAK_STORE_MEMORY_BYTES_MAX", "64MiB")]));
    }
}
