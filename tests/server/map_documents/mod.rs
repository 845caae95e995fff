//! Maps as JSON documents.

pub mod any_store;

use serde_json::{Value as Json, json};

use self::any_store::{EVERY_TYPE, check_concurrent_changes, document, put, read, update};
use crate::indexing::any_store::{attach, indexing};
use crate::support::Server;
use crate::v1::Client;

#[test]
fn concurrent_changes_of_one_document_all_survive() {
    check_concurrent_changes(&[&Server::start()], 50);
}

#[test]
fn a_transaction_checks_the_types_of_all_its_documents() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    put(client, "a", r#"{"credit":50.5}"#);
    put(client, "b", r#"{"credit":"none"}"#);
    let path = "/v1/types/maps/buckets/b/write?document=true";
    let entry = |key, amount| json!({ "key": key, "update": { "credit": { "$increment": amount } } });
    let transfer = |to| json!({ "atomic": true, "writes": [entry("a", -0.25), entry(to, 0.25)] }).to_string();
    assert_eq!(client.refused("POST", path, transfer("b")), "409 wrong_type");
    assert_eq!(client.text("POST", path, &transfer("c")).0, 200);
    assert_eq!([read(client, "a"), read(client, "c")], [r#"{"credit":50.25}"#, r#"{"credit":0.25}"#]);
}

#[test]
fn an_export_keeps_the_types_in_both_of_its_forms() {
    let server = Server::start();
    put(&mut Client::of(&server), "k", EVERY_TYPE);
    for options in [&[][..], &["--documents"]] {
        let (copy, file) = (Server::start(), tempfile::NamedTempFile::new().unwrap());
        std::fs::write(&file, server.printed(&[&["export"], options].concat())).unwrap();
        copy.printed(&["import", "jsonl", file.path().to_str().unwrap()]);
        assert_eq!(read(&mut Client::of(&copy), "k"), EVERY_TYPE, "{options:?}");
    }
}

fn search(client: &mut Client, parameters: &str) -> Json {
    client.get(&format!("/v1/search/i?consistent=true&{}", parameters.replace(' ', "+").replace('"', "%22")))
}

fn keys(page: &Json) -> String {
    page["hits"].as_array().unwrap().iter().map(|hit| hit["key"].as_str().unwrap()).collect()
}

#[test]
fn search_matches_sorts_and_counts_by_value() {
    let server = indexing(Server::start(), "maps/b");
    let client = &mut Client::of(&server);
    put(
        client,
        "a",
        r#"{"stock":10,"tags":["green","loose"],"due":{"$time":"2027-06-01T00:00:00Z"},"in":{"zip":"7"}}"#,
    );
    put(client, "b", r#"{"stock":9.5,"tags":{"$set":["green"]},"due":null,"in":{"zip":7}}"#);
    put(client, "c", r#"{"stock":100,"lines":[{"sku":"tea"}],"on":true,"_yz_rk":"a"}"#);
    update(client, "a", r#"{"stock":{"$increment":-3}}"#);
    for (query, expected) in [
        ("stock:[1 TO 9]", "a"),
        ("stock:[* TO 0]", ""),
        ("stock:9.50", "b"),
        ("tags:green", "ab"),
        ("tags:loo*", "a"),
        ("lines.sku:tea", "c"),
        ("due:[2027-01-01 TO *]", "a"),
        ("due:null", "b"),
        (r#"in.zip:"7""#, "a"),
        ("in.zip:7", "ab"),
        ("-on:true", "ab"),
        ("_yz_rk:a", "a"),
        ("*:*", "abc"),
    ] {
        assert_eq!(keys(&search(client, &format!("q={query}&sort=stock asc"))), expected, "{query}");
    }
    let page = search(client, "sort=stock desc&facet=tags&values=true&document=true");
    assert_eq!((keys(&page), &page["objects"][2]["value"]["stock"]), ("cba".into(), &json!(7)));
    assert_eq!(page["facets"]["tags"], json!([{ "value": "green", "count": 2 }, { "value": "loose", "count": 1 }]));
    let (status, problem) = client.text("GET", "/v1/search/i?q=stock_counter:[1+TO+*]", "");
    assert!(status == 422 && problem.contains("use 'stock'"), "{problem}");
}

#[test]
fn a_date_covers_its_day_and_a_query_that_cannot_fit_the_stored_type_is_refused() {
    let server = indexing(Server::start(), "maps/b");
    let client = &mut Client::of(&server);
    for (key, time, score) in [("a", "2020-01-30T23:59:59Z", 10), ("b", "2020-01-31T12:00:00Z", 9)] {
        let (text, zip) = (score.to_string(), (80500 - score).to_string());
        let value =
            json!({ "due": { "$time": time }, "iso": time, "score": score, "text": text, "zip": zip, "ok": true });
        put(client, key, &value.to_string());
    }
    for (parameters, expected) in [
        ("q=due:2020-01-31", "b"),
        ("q=due:[* TO 2020-01-30]", "a"),
        ("q=due:{2020-01-30 TO NOW]", "b"),
        ("q=due:[* TO 2020-01-31}", "a"),
        ("q=iso:[2020-01-31 TO 2020-01-31]", "b"),
        ("q=score:null", ""),
        ("sort=score asc&document=true", "ba"),
        ("sort=score asc", "ab"),
        ("sort=zip desc", "ba"),
    ] {
        assert_eq!(keys(&search(client, parameters)), expected, "{parameters}");
    }
    for (parameters, reason) in [
        ("q=iso:[*+TO+NOW]", "times as strings"),
        ("q=score:1*", "holds numbers"),
        ("q=score:[5+TO+abc]", "holds numbers"),
        ("q=due:[2020-01+TO+*]", "holds times"),
        ("q=ok:True", "holds booleans"),
        ("q=text:[1+TO+20]", "holds strings"),
        ("sort=text+asc", "contains strings"),
        ("fields=ok&document=true", "values=true"),
    ] {
        let (status, problem) = client.text("GET", &format!("/v1/search/i?{parameters}"), "");
        assert!(status == 422 && problem.contains(reason), "{parameters}: {problem}");
    }
}

#[test]
fn a_search_within_a_bucket_tells_nothing_about_other_buckets() {
    let server = indexing(Server::start(), "maps/b");
    attach(&server, "maps/other", "i");
    let client = &mut Client::of(&server);
    put(client, "a", r#"{"colour":"red"}"#);
    let other = document("z").replace("/b/", "/other/");
    client.write(
        "PUT",
        &other,
        json!({ "value": { "colour": "red", "secret": "x", "photo": { "$set": [{ "$bytes": "/w==" }] } } }),
    );
    put(client, "b", r#"{"photo":{"$bytes":"/w=="}}"#);
    let [whole, own] = ["", "&type=maps&bucket=b"].map(|scope| {
        let (found, misspelled) =
            (search(client, &format!("q=colour:red{scope}")), search(client, &format!("q=secrat:x&solr=false{scope}")));
        let problems = client.get(&format!("/v1/search/i/problems?limit=9{scope}"));
        let counts = [&found["total"], &problems["incomplete"]].map(|count| count.as_u64().unwrap());
        (
            counts,
            problems["objects"].as_array().unwrap().len(),
            found.get("incomplete").is_some(),
            misspelled.to_string().contains("secret"),
        )
    });
    assert_eq!([whole, own], [([2, 1], 1, true, true), ([1, 0], 0, false, false)]);
}
