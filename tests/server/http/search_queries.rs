//! Ranking, cursors, grouping, statistics and facets on Riak's search route.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::{ask, expect_status};
use crate::support::{Server, wait_until};
use crate::v1::Client;

const ROUTE: &str = "/search/query/i?omitHeader=true&fl=_yz_rk";

/// Indexes JSON documents under the keys 0, 1 and so on.
fn indexed(documents: &[Json]) -> (Server, Client) {
    let server = Server::start();
    for (key, document) in documents.iter().enumerate() {
        let line = format!("PUT /buckets/b/keys/{key}");
        expect_status(204, &ask(&server, &line, &["Content-Type: application/json"], &document.to_string()));
    }
    server.printed(&["search", "create", "i", "b"]);
    let client = Client::of(&server);
    (server, client)
}

fn boats() -> (Server, Client) {
    indexed(&[
        json!({ "g_s": "tug", "n_i": 0, "f_f": 0.5, "m_is": [1, 2, 12], "d_dt": "2015-01-01T00:00:00Z" }),
        json!({ "g_s": "yawl", "n_i": 10, "f_f": -1.5, "m_is": [1], "d_dt": "2015-02-01T00:00:00Z" }),
        json!({ "g_s": "tug", "n_i": 20 }),
        json!({}),
    ])
}

/// The query defaults to all documents.
fn search(client: &mut Client, parameters: &str) -> Json {
    client.get(&format!("{ROUTE}&wt=json&{parameters}&q=*:*"))
}

fn keys(list: &Json) -> Vec<String> {
    list["docs"].as_array().unwrap().iter().map(|doc| doc["_yz_rk"].as_str().unwrap().to_owned()).collect()
}

/// Indexes maps in three segments, with ties, missing fields and replaced documents.
fn segmented() -> (Server, Client) {
    let (server, mut rng) = (Server::start(), fastrand::Rng::with_seed(1));
    server.printed(&["search", "create", "i", "maps/b"]);
    let mut client = Client::of(&server);
    for (range, spread) in [(0..600, 4), (580..680, 900), (670..700, 30)] {
        let write = |key: usize| {
            let members = [format!("m{key}"), format!("n{}", key % 3)];
            let mut update = json!({ "u_register": format!("u{key}"), "m_set": { "add_all": members } });
            if rng.u8(..4) > 0 {
                update["n_counter"] = rng.i32(-spread..spread).into();
            }
            if rng.u8(..4) > 0 {
                update["g_register"] = rng.i32(0..3 * spread).to_string().into();
            }
            json!({ "key": key.to_string(), "update": update })
        };
        let writes = json!({ "writes": Vec::from_iter(range.clone().map(write)) });
        assert_eq!(client.text("POST", "/v1/types/maps/buckets/b/write", &writes.to_string()).0, 200);
        assert_eq!(client.get("/v1/search/i?consistent=true&limit=1")["total"], range.end);
    }
    (server, client)
}

#[test]
fn the_nearest_term_and_the_shortest_field_rank_first() {
    let (_server, mut client) = indexed(&[
        json!({ "n_s": "merlon", "title_t": format!("old harbour {}", "word ".repeat(10)) }),
        json!({ "n_s": "martin", "title_t": "the old harbour", "body_t": "word ".repeat(100) }),
        json!({ "n_s": "marlin", "title_t": "old harbour", "body_t": "word ".repeat(400) }),
    ]);
    for query in ["n_s:marlin~2", "title_t:harbour", "title_t:%22old+harbour%22", "title_t:(old+harbour)"] {
        assert_eq!(keys(&search(&mut client, &format!("q={query}"))["response"]), ["2", "1", "0"], "{query}");
    }
}

#[test]
fn cursors_and_offsets_return_the_same_hits_as_one_large_page() {
    let (_server, mut client) = segmented();
    for sort in ["", "n_counter+asc,", "n_counter+desc,", "g_register+asc,", "score+desc,g_register+desc,"] {
        let query = format!("q=*:*+m_set:n1&sort={sort}_yz_id+desc");
        let all = keys(&search(&mut client, &format!("{query}&rows=1000"))["response"]);
        let mut mark = "*".to_owned();
        for (number, expected) in all.chunks(43).chain([&all[..0]]).enumerate() {
            let page = search(&mut client, &format!("{query}&rows=43&cursorMark={mark}"));
            assert_eq!(keys(&page["response"]), expected, "page {number} by {sort}");
            assert_eq!(page["response"]["numFound"], 700);
            assert_eq!(page["nextCursorMark"] == mark, expected.is_empty());
            mark = page["nextCursorMark"].as_str().unwrap().to_owned();
            let page = search(&mut client, &format!("{query}&rows=43&start={}", 43 * number));
            assert_eq!(keys(&page["response"]), expected, "page {number} by {sort}");
        }
    }
}

#[test]
fn a_cursor_outlives_its_hit_but_not_a_change_of_sort() {
    let (server, mut client) = boats();
    let query = "sort=n_i+desc,_yz_id+asc&rows=2&cursorMark";
    let first = search(&mut client, &format!("{query}=*"));
    let mark = first["nextCursorMark"].as_str().unwrap();
    expect_status(204, &ask(&server, "DELETE /buckets/b/keys/1", &[], ""));
    wait_until("the hit is deleted", || search(&mut client, "rows=0")["response"]["numFound"] == 3);
    assert_eq!(keys(&search(&mut client, &format!("{query}={mark}"))["response"]), ["0", "3"]);
    let (status, body) = client.text("GET", &format!("{ROUTE}&sort=n_i+asc,_yz_id+asc&cursorMark={mark}"), "");
    assert!(status == 400 && body.contains("same sort"), "{body}");
}

#[test]
fn groups_agree_with_the_sorted_hits() {
    let (_server, mut client) = segmented();
    for (field, start, rows) in [("g_register", 0, 500), ("n_counter", 2, 3), ("u_register", 30, 5)] {
        let [outer, inner] = ["n_counter+desc", "u_register+desc"]
            .map(|sort| search(&mut client, &format!("sort={sort}&rows=1000&fl={field}"))["response"]["docs"].take());
        let mut values = Vec::new();
        for doc in outer.as_array().unwrap() {
            values.extend((!values.contains(&&doc[field])).then_some(&doc[field]));
        }
        let groups = values.iter().skip(start).take(rows).map(|value| {
            let docs = Vec::from_iter(inner.as_array().unwrap().iter().filter(|doc| doc[field] == **value));
            let list = json!({ "numFound": docs.len(), "start": 1, "docs": docs[1..docs.len().min(3)] });
            json!({ "groupValue": value, "doclist": list })
        });
        let expected = json!({ "matches": 700, "ngroups": values.len(), "groups": Vec::from_iter(groups) });
        let options = "sort=n_counter+desc&group.sort=u_register+desc&group.offset=1&group.limit=2&group.ngroups=on";
        let query = format!("group=on&group.field={field}&fl={field}&start={start}&rows={rows}&{options}");
        assert_eq!(search(&mut client, &query)["grouped"][field], expected);
    }
}

#[test]
fn groups_have_the_formats_of_solr() {
    let (_server, mut client) = boats();
    let query = "group=true&group.field=g_s&sort=n_i+desc";
    let main = search(&mut client, &format!("{query}&group.main=true"));
    assert_eq!((keys(&main["response"]).concat(), &main["response"]["numFound"]), ("213".into(), &json!(4)));
    let simple = search(&mut client, &format!("{query}&group.format=simple&group.limit=-1&rows=2"));
    assert_eq!(keys(&simple["grouped"]["g_s"]["doclist"]), ["2", "0", "1"]);
    let xml = concat!(
        r#"<response><lst name="grouped"><lst name="g_s"><int name="matches">4</int><arr name="groups"><lst>"#,
        r#"<null name="groupValue"></null><result name="doclist" numFound="1" start="0"></result></lst></arr>"#,
    );
    let (_, body) = client.text("GET", &format!("{ROUTE}&q=*:*&{query}&start=2&group.limit=0"), "");
    assert!(body.contains(xml), "{body}");
}

#[test]
fn facets_over_few_and_many_matches_agree_with_the_hits() {
    let (_server, mut client) = segmented();
    for (field, query) in [("u_register", "67*"), ("m_set", "67*"), ("m_set", "6*"), ("u_register", "none")] {
        let mut counts = BTreeMap::<String, i64>::new();
        for (query, weight) in [("*", 0), (query, 1)] {
            let hits = search(&mut client, &format!("q=_yz_rk:{query}&rows=1000&fl={field}"));
            for doc in hits["response"]["docs"].as_array().unwrap() {
                for value in doc[field].as_array().map_or(std::slice::from_ref(&doc[field]), Vec::as_slice) {
                    *counts.entry(value.as_str().unwrap().into()).or_default() += weight;
                }
            }
        }
        for (count_min, sort) in [(0, "count"), (1, "count"), (2, "count"), (0, "index"), (1, "index")] {
            let mut counts = Vec::from_iter(counts.iter().filter(|(_, count)| **count >= count_min));
            counts.sort_by_key(|(_, count)| if sort == "count" { -**count } else { 0 });
            let expected = Json::from_iter(counts.iter().take(20).flat_map(|it| [json!(it.0), json!(it.1)]));
            let facet = format!("facet.field={field}&facet.mincount={count_min}&facet.sort={sort}&facet.limit=20");
            let found = search(&mut client, &format!("q=_yz_rk:{query}&facet=on&{facet}"));
            assert_eq!(found["facet_counts"]["facet_fields"][field], expected, "{query} {facet}");
        }
    }
}

#[test]
fn stats_describe_numbers_dates_and_strings() {
    let (_server, mut client) = boats();
    let fields = ["n_i", "f_f", "m_is", "d_dt", "g_s", "none_i"].join("&stats.field=");
    let stats = &search(&mut client, &format!("stats=true&stats.field={fields}"))["stats"]["stats_fields"];
    let numbers = json!({
        "min": 0.0, "max": 20.0, "count": 3, "missing": 1, "sum": 30.0, "sumOfSquares": 500.0, "mean": 10.0,
        "stddev": 10.0, "facets": {},
    });
    assert_eq!(stats["n_i"], numbers);
    assert_eq!(stats["g_s"], json!({ "min": "tug", "max": "yawl", "count": 3, "missing": 1, "facets": {} }));
    assert_eq!(stats.get("none_i"), Some(&Json::Null));
    let summary = |field: &str| json!(["min", "mean", "count", "missing"].map(|name| &stats[field][name]));
    assert_eq!(summary("f_f"), json!([-1.5, -0.5, 2, 2]));
    assert_eq!(summary("m_is"), json!([1.0, 4.0, 4, 2]));
    assert_eq!(summary("d_dt"), json!(["2015-01-01T00:00:00Z", "2015-01-16T12:00:00Z", 2, 2]));
}

#[test]
fn range_and_date_facets_count_each_step() {
    let (_server, mut client) = boats();
    // The counts of the steps, followed by `end`, `before`, `after` and `between`.
    for (field, options, expected) in [
        ("n_i", "", json!([["0", 1, "10", 1], 20, 0, 1, 2])),
        ("n_i", "facet.range.hardend=true", json!([["0", 1, "10", 1], 15, 0, 1, 2])),
        ("n_i", "facet.range.include=upper", json!([["0", 1, "10", 1], 20, 1, 0, 2])),
        ("n_i", "facet.range.include=edge", json!([["0", 1, "10", 1], 20, 0, 0, 3])),
        ("n_i", "facet.range.include=all", json!([["0", 2, "10", 2], 20, 1, 1, 3])),
        ("n_i", "facet.range.include=outer&facet.range.end=0", json!([[], 0, 1, 3, 0])),
        ("n_i", "facet.range.other=none", json!([["0", 1, "10", 1], 20, null, null, null])),
        ("m_is", "", json!([["0", 2, "10", 1], 20, 0, 0, 2])),
        ("f_f", "f.f_f.facet.range.gap=0.5&facet.mincount=1", json!([["0.5", 1], 15.0, 1, 0, 1])),
    ] {
        let range = "facet.range.start=0&facet.range.end=15&facet.range.gap=10&facet.range.other=all";
        let found = search(&mut client, &format!("facet=on&facet.range={field}&{options}&{range}"));
        let facet = &found["facet_counts"]["facet_ranges"][field];
        assert_eq!(json!(["counts", "end", "before", "after", "between"].map(|it| &facet[it])), expected, "{options}");
    }
    let [january, february, march] = ["2015-01-01T00:00:00Z", "2015-02-01T00:00:00Z", "2015-03-01T00:00:00Z"];
    let [date, range] = ["facet.date", "facet.range"]
        .map(|it| format!("{it}=d_dt&{it}.start=NOW/YEAR&{it}.end=NOW&{it}.gap=%2B1MONTH"));
    let counts = &search(&mut client, &format!("facet=on&NOW=1424000000000&{date}&{range}"))["facet_counts"];
    let dates = json!({ january: 2, february: 1, "gap": "+1MONTH", "start": january, "end": march });
    let ranges = json!({ "counts": [january, 1, february, 1], "gap": "+1MONTH", "start": january, "end": march });
    assert_eq!([&counts["facet_dates"]["d_dt"], &counts["facet_ranges"]["d_dt"]], [&dates, &ranges]);
    let before_year_1 = "facet.range.start=NOW-3000YEARS&facet.range.end=NOW&facet.range.gap=%2B1000YEARS";
    let found = search(&mut client, &format!("facet=on&NOW=1424000000000&facet.range=d_dt&{before_year_1}"));
    let steps = found["facet_counts"]["facet_ranges"]["d_dt"]["counts"].as_array().unwrap();
    assert_eq!(Vec::from_iter(steps.iter().filter_map(|it| Some(&it.as_str()?[..4]))), ["0986", "0015", "1015"]);
}

#[test]
fn hints_are_ignored_and_invalid_options_are_explained() {
    let (_server, mut client) = boats();
    let hinted = search(&mut client, "qt=standard&q=%7B!lucene%7D*:*&fq=%7B!cache=false+cost=5+tag=t%7Dg_s:tug");
    assert_eq!(keys(&hinted["response"]), ["0", "2"]);
    for (parameters, reason) in [
        ("fq=%7B!cache=false+df=g_s%7Dtug", "not supported"),
        ("defType=edismax", "defType=edismax is not supported"),
        ("cursorMark=*&sort=n_i+asc", "uniqueKey"),
        ("cursorMark=*&start=1", "start=0"),
        ("cursorMark=AoE&sort=_yz_id+asc", "Unable to parse"),
        ("cursorMark=*&group=on&group.field=g_s", "Grouping"),
        ("group=on", "requires group.field"),
        ("group=on&group.field=m_is", "single-valued"),
        ("group=on&group.field=g_s&group.facet=on", "group.facet=on is not supported"),
        ("stats=on&stats.field=unknown", "requires an indexed"),
        ("stats=on&f.n_i.stats.facet=g_s", "stats.facet=g_s is not supported"),
        ("facet.date=d_dt", "Missing required parameter: facet.date.start"),
        ("facet.range=g_s", "number or date"),
        ("facet.range=n_i&facet.range.gap=0", "zero"),
        ("facet.range=n_i&facet.range.end=-1", "comes before"),
        ("facet.range=n_i&facet.range.end=10001", "10000 steps"),
        ("facet.range=n_i&facet.range.start=1&facet.range.gap=2147483647", "overflows"),
        ("facet.range=d_dt&facet.range.start=NOW-1DAY&facet.range.end=NOW&facet.range.gap=+1DAY", "%2B1DAY"),
    ] {
        let defaults = "q=*:*&facet=on&facet.range.start=0&facet.range.end=9&facet.range.gap=1";
        let (status, body) = client.text("GET", &format!("{ROUTE}&{parameters}&{defaults}"), "");
        assert!(status == 400 && body.contains(reason), "{parameters}: {body}");
    }
}
