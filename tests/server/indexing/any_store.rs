//! How search indexes follow their buckets, on the store that the environment names.

use std::fs;
use std::path::Path;

use serde_json::{Value as Json, json};

use crate::archives::{files, stop};
use crate::dumps::{backup, on_cluster, restored};
use crate::support::{Server, text, wait_until};
use crate::v1::Client;

pub const INDEX: &str = "/search/index/i";
pub const ALL: &str = "/search/query/i?wt=json&rows=0&q=*:*";

/// The path of `TYPE` or `TYPE/BUCKET`.
fn path(name: &str) -> String {
    format!("/types/{}", name.replace('/', "/buckets/"))
}

pub fn create(server: &Server, index: &str) {
    Client::of(server).write("PUT", &format!("/search/index/{index}"), json!({}));
}

pub fn set_props(server: &Server, name: &str, props: Json) -> (u16, String) {
    Client::of(server).text("PUT", &format!("{}/props", path(name)), &json!({ "props": props }).to_string())
}

#[track_caller]
pub fn attach(server: &Server, name: &str, index: &str) {
    assert_eq!(set_props(server, name, json!({ "search_index": index })), (204, String::new()));
}

/// Gives a server the index `i` of a type or bucket.
pub fn indexing(server: Server, name: &str) -> Server {
    create(&server, "i");
    attach(&server, name, "i");
    server
}

pub fn update(server: &Server, bucket: &str, key: &str, update: Json) {
    Client::of(server).write("POST", &format!("/v1{}/keys/{key}", path(bucket)), update);
}

pub fn write(server: &Server, bucket: &str, key: &str, value: &str) {
    update(server, bucket, key, json!({ "update": { "r_register": value } }));
}

pub fn delete(server: &Server, bucket: &str, key: &str) {
    Client::of(server).write("DELETE", &format!("/v1{}/keys/{key}", path(bucket)), Json::Null);
}

/// The keys that a query finds, in order, with blanks between them.
#[track_caller]
pub fn found_in(server: &Server, index: &str, query: &str) -> String {
    let path = format!("/search/query/{index}?wt=json&rows=5000&fl=_yz_rk&sort=_yz_rk+asc&q={query}");
    let answer = Client::of(server).get(&path);
    let keys = answer["response"]["docs"].as_array().unwrap().iter().map(|hit| hit["_yz_rk"].as_str().unwrap());
    Vec::from_iter(keys).join(" ")
}

#[track_caller]
pub fn found(server: &Server, query: &str) -> String {
    found_in(server, "i", query)
}

#[track_caller]
pub fn reach(server: &Server, query: &str, keys: &str) {
    wait_until(&format!("{query} finds {keys:?}"), || found(server, query) == keys);
}

/// Like [`found`], but sees all acknowledged writes.
#[track_caller]
pub fn found_consistently(server: &Server, query: &str) -> String {
    let answer = Client::patient(server).get(&format!("/v1/search/i?consistent=true&sort=_yz_rk+asc&q={query}"));
    Vec::from_iter(answer["hits"].as_array().unwrap().iter().map(|hit| hit["key"].as_str().unwrap())).join(" ")
}

/// In each round, a client writes to `maps/b` on one server and immediately queries the next server.
pub fn check_consistent_rounds(servers: &[&Server], clients: usize, rounds: usize) {
    let run = &|client: usize| {
        for round in 0..rounds {
            let [writer, reader] = [0, 1].map(|offset| servers[(client + round + offset) % servers.len()]);
            let (key, value) = (client.to_string(), format!("{client}.{round}"));
            write(writer, "maps/b", &key, &value);
            assert_eq!(found_consistently(reader, &format!("r_register:{value}")), key, "round {round}");
        }
    };
    std::thread::scope(|scope| (0..clients).for_each(|client| drop(scope.spawn(move || run(client)))));
}

/// A metric of the first index, without `ombak_search_` before its name.
pub fn metric(server: &Server, name: &str) -> f64 {
    let status: Json = serde_json::from_slice(&server.ombak(&["status", "--json"]).stdout).unwrap();
    status["metrics"][format!("ombak_search_{name}")][0]["value"].as_f64().unwrap()
}

/// The default schema, with a field `r_register` of this class.
pub fn schema_with(server: &Server, class: &str) -> String {
    let (_, xml) = Client::of(server).text("GET", "/search/schema/_yz_default", "");
    xml.replace("<fields>", r#"<fields><field name="r_register" type="own" indexed="true" stored="true"/>"#)
        .replace("<types>", &format!(r#"<types><fieldType name="own" class="solr.{class}"/>"#))
}

/// The error is the text of the refusal.
pub fn put_schema(server: &Server, name: &str, xml: &str) -> Result<(), String> {
    let field = |number, bytes: &[u8]| {
        let mut encoded = Vec::new();
        prost::encoding::bytes::encode(number, &bytes.to_vec(), &mut encoded);
        encoded
    };
    match server.connect().call(60, &field(1, &[field(1, name.as_bytes()), field(2, xml.as_bytes())].concat())) {
        (12, _) => Ok(()),
        (_, refusal) => Err(text(&refusal)),
    }
}

#[test]
fn an_index_has_exactly_the_buckets_that_are_attached() {
    let server = &Server::start();
    ["a", "b", "c"].iter().for_each(|name| write(server, &format!("maps/{name}"), name, "old"));
    ["i", "j"].iter().for_each(|index| create(server, index));
    assert_eq!(found(server, "*:*"), "");
    attach(server, "maps/c", "j");
    attach(server, "maps", "i");
    assert_eq!([found(server, "*:*"), found_in(server, "j", "*:*")], ["a b", "c"]);
    delete(server, "maps/a", "a");
    write(server, "maps/later", "d", "new");
    reach(server, "r_register:new", "d");
    assert_eq!(found(server, "*:*"), "b d");

    attach(server, "maps/b", "_dont_index_");
    Client::of(server).write("DELETE", "/types/maps/buckets/c/props", Json::Null);
    assert_eq!([found(server, "*:*"), found_in(server, "j", "*:*")], ["c d", ""]);
    assert_eq!(metric(server, "builds_total"), 1.0);
    assert_eq!(Client::of(server).refused("GET", "/v1/types/maps/buckets/c/changes", ""), "409 no_feed");
    attach(server, "maps", "_dont_index_");
    assert_eq!(found(server, "*:*"), "");
}

#[test]
fn an_index_goes_on_after_a_crash_and_is_built_anew_if_its_files_are_bad() {
    let dir = tempfile::tempdir().unwrap();
    let (data, folder) = (&dir.path().join("data"), &dir.path().join("data/search"));
    let mut server = indexing(Server::start_on(data, &[]), "maps/b");
    write(&server, "maps/b", "a", "v");
    reach(&server, "*:*", "a");
    write(&server, "maps/b", "b", "v");
    server.kill();
    server = Server::start_on(data, &[]);
    reach(&server, "*:*", "a b");
    assert_eq!(metric(&server, "builds_total"), 0.0);

    for part in [".store", "scope-", "meta.json", "managed.json"] {
        stop(server);
        files(folder).iter().filter(|file| file.to_str().unwrap().contains(part)).for_each(|file| damage(file));
        server = Server::start_on(data, &[]);
        assert_eq!((&found(&server, "*:*")[..], metric(&server, "builds_total")), ("a b", 1.0), "{part}");
    }
    fs::rename(folder, dir.path().join("gone")).unwrap();
    write(&server, "maps/b", "c", "v");
    reach(&server, "*:*", "a b c");
    assert_eq!(metric(&server, "builds_total"), 2.0);
}

fn damage(file: &Path) {
    let mut content = fs::read(file).unwrap();
    content[5] ^= 1;
    fs::write(file, content).unwrap();
}

#[test]
fn a_changed_schema_takes_effect_and_is_in_dumps_and_imports() {
    let (dir, server) = (tempfile::tempdir().unwrap(), &Server::start());
    let below_5 = "r_register:%5B*+TO+5%5D";
    ["3", "10"].iter().for_each(|number| write(server, "maps/b", number, number));
    put_schema(server, "s", &schema_with(server, "StrField")).unwrap();
    Client::of(server).write("PUT", INDEX, json!({ "schema": "s" }));
    attach(server, "maps/b", "i");
    assert_eq!(found(server, below_5), "10 3");
    put_schema(server, "s", &schema_with(server, "TrieIntField")).unwrap();
    let unusable = schema_with(server, "StrField").replace(r#"type="own""#, r#"type="none""#);
    assert!(put_schema(server, "s", &unusable).unwrap_err().contains("unknown fieldType"));
    assert_eq!(found(server, below_5), "3");

    let copy = restored(&dir.path().join("copy"), &backup(on_cluster(&server.data_dir), &[]));
    let (imported, from) = (&Server::start(), server.address.to_string());
    let import =
        |options: &[&str]| imported.ombak(&[&["import", "riak", "--from", &from, "--type", "maps"], options].concat());
    assert!(text(&import(&["--verify"]).stdout).contains("search index i: missing on this server"));
    assert!(import(&[]).status.success() && import(&["--verify"]).status.success());
    assert_eq!(found(&copy, below_5), "3");
    reach(imported, below_5, "3");
    put_schema(imported, "s", &schema_with(server, "StrField")).unwrap();
    assert!(
        text(&import(&[]).stdout)
            .contains("search index i: the schema differs from the source; the local index is unchanged")
    );
    assert_eq!(import(&["--verify"]).status.code(), Some(3));
}

#[test]
fn rejected_and_expired_objects_leave_the_index() {
    let server = &mut Server::start();
    create(server, "i");
    attach(server, "default/b", "i");
    assert_eq!(set_props(server, "maps/timed", json!({ "search_index": "i", "expire_after_ms": 8000 })).0, 204);
    let put = |number: u64| Client::of(server).write("PUT", "/buckets/b/keys/wide%0A", json!({ "n_i": number }));
    put(1);
    wait_until("both are found", || {
        write(server, "maps/timed", "old", "v");
        found(server, "*:*") == "old wide\n"
    });
    put(1 << 40);
    reach(server, "*:*", "");
    let rejected = metric(server, "rejected_total");
    assert!(rejected >= 1.0 && server.printed(&["status"]).contains(&format!(" s behind, {rejected} rejected")));
    let warning = &server.warnings()[0];
    assert!(["rejected an object", "wide", "n_i"].iter().all(|part| warning.contains(part)), "{warning}");
}
