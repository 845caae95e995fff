//! Settings either take effect or produce a warning.

use std::io::Read;

use serde_json::{Value as Json, json};

use super::any_store::*;
use crate::archives::{stop, wait_until_followed};
use crate::dumps::{backup, embedded, restored};
use crate::releases::released::{make_original, unpack};
use crate::support::{Connection, Server, text, wait_until};
use crate::v1::Client;

const HOUR_MS: u64 = 3_600_000;

/// Runs a command that must succeed, and returns its standard error.
#[track_caller]
fn warning(server: &Server, command: &str) -> String {
    let output = server.ombak(&Vec::from_iter(command.split(' ')));
    assert!(output.status.success(), "{command}: {output:?}");
    text(&output.stderr)
}

#[track_caller]
fn expect_in(warning: String, part: &str) {
    assert!(warning.contains(part), "{warning:?} lacks {part:?}");
}

fn update_maps(server: &Server, props: Json) -> String {
    warning(server, &format!("bucket-type update maps {}", json!({ "props": props })))
}

#[track_caller]
fn set(server: &Server, bucket: &str, props: Json) {
    assert_eq!(set_props(server, bucket, props), (204, String::new()));
}

fn props(server: &Server, bucket: &str) -> Json {
    Client::of(server).get(&format!("/types/{}/props", bucket.replace('/', "/buckets/")))["props"].take()
}

fn status(server: &Server, path: &str) -> u16 {
    Client::of(server).text("GET", &format!("/v1/types/maps/buckets/{path}"), "").0
}

#[test]
fn a_bucket_inherits_the_index_of_its_type_unless_it_sets_its_own() {
    let server = &Server::start();
    ["i", "j"].iter().for_each(|index| create(server, index));
    ["early", "late", "off"].iter().for_each(|name| write(server, &format!("maps/{name}"), name, "v"));
    set(server, "maps/early", json!({ "r": 1 }));
    attach(server, "maps/off", "_dont_index_");
    expect_in(update_maps(server, json!({ "search_index": "i" })), ": maps/off. ");
    set(server, "maps/late", json!({ "r": 1 }));
    write(server, "maps/early", "new", "v");
    assert_eq!(found_consistently(server, "*:*"), "early late new");
    attach(server, "maps", "j");
    assert_eq!([found(server, "*:*"), found_in(server, "j", "*:*")], ["", "early late new"]);
    assert_eq!(props(server, "maps/early")["r"], 1);
    // An inherited index can be deleted.
    Client::of(server).write("DELETE", "/search/index/j", Json::Null);
}

#[test]
fn a_type_update_reaches_buckets_with_an_index_or_feed_and_names_the_others() {
    let server = &indexing(Server::start(), "maps/indexed");
    set(server, "maps/fed", json!({ "changes_retention_ms": HOUR_MS }));
    set(server, "maps/pinned", json!({ "search_index": "i", "w": "quorum" }));
    attach(server, "maps/own", "i");
    set(server, "maps/own", json!({ "r": 1, "expire_after_ms": 0 }));
    let feed = Client::of(server).get("/v1/types/maps/buckets/fed/changes");
    expect_in(update_maps(server, json!({ "changes_retention_ms": 2 * HOUR_MS })), ": maps/fed. ");
    expect_in(update_maps(server, json!({ "w": 1 })), ": maps/own, maps/pinned. ");
    expect_in(update_maps(server, json!({ "n_val": 5 })), ": maps/indexed, maps/own, maps/pinned. ");
    assert_eq!(update_maps(server, json!({ "r": 1 })), "");
    let resumed = format!("fed/changes?since={}", feed["next"].as_str().unwrap());
    assert_eq!([&resumed, "indexed/changes", "own/changes"].map(|path| status(server, path)), [200; 3]);

    let buckets = ["own", "indexed", "fed", "pinned"];
    buckets.iter().for_each(|name| write(server, &format!("maps/{name}"), "k", "v"));
    expect_in(update_maps(server, json!({ "expire_after_ms": 1 })), ": maps/own. ");
    wait_until("the keys expire", || {
        buckets.map(|name| status(server, &format!("{name}/keys/k"))) == [200, 404, 404, 404]
    });
}

#[test]
fn inheritance_survives_a_dump_and_a_promotion() {
    let dir = tempfile::tempdir().unwrap();
    let (url, interval) = (format!("file://{}/archive", dir.path().display()), ("OMBAK_ARCHIVE_INTERVAL_MS", "100"));
    let primary = &mut indexing(Server::start_with(&[("OMBAK_ARCHIVE_URL", &url), interval]), "maps/b");
    let standby =
        &mut Server::start_with(&[("OMBAK_STANDBY_OF_ARCHIVE", &url), interval, ("OMBAK_STANDBY_STALE_READS", "true")]);
    update_maps(primary, json!({ "r": 1 }));
    wait_until_followed(primary, standby);
    assert_eq!(props(standby, "maps/b")["r"], 1);
    let copy = restored(&dir.path().join("copy"), &backup(embedded(&primary.data_dir), &[]));
    standby.printed(&["promote"]);
    for server in [&copy, &*standby] {
        assert_eq!(update_maps(server, json!({ "r": 2 })), "");
        assert_eq!(props(server, "maps/b")["r"], 2);
    }
    drop((primary.warnings(), standby.warnings()));
}

/// `tests/fixtures/make_copied_props.sh` describes the data.
#[test]
fn an_upgrade_indexes_buckets_with_copied_properties_and_expires_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let data = &dir.path().join("data");
    unpack("0.3.0", "copied_props.tar.gz", data);
    make_original(data);
    for _ in 0..2 {
        let server = Server::start_on(data, &[]);
        assert_eq!(found(&server, "*:*"), "fed indexed own");
        attach(&server, "maps/indexed", "i");
        expect_in(update_maps(&server, json!({ "expire_after_ms": 1 })), ": maps/fed, maps/indexed, maps/own. ");
        let statuses = ["fed", "indexed", "own", "plain"].map(|name| status(&server, &format!("{name}/keys/{name}")));
        assert_eq!(statuses, [200, 200, 200, 404]);
        stop(server);
    }
}

#[test]
fn configuration_changes_reach_buckets_or_produce_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let data = &dir.path().join("data");
    let types = ("OMBAK_BUCKET_TYPES", r#"{"t":{"search_index":"i"}}"#);
    for (search, expected) in [("true", "`ombak search create i`"), ("false", "`search = false`")] {
        let check = embedded(data).envs([types, ("OMBAK_SEARCH", search)]).args(["config", "check"]).output().unwrap();
        assert!(check.status.success(), "{check:?}");
        expect_in(text(&check.stderr), expected);
    }
    let mut server = indexing(Server::start_on(data, &[types]), "t/indexed");
    set(&server, "default/fed", json!({ "changes_retention_ms": HOUR_MS }));
    set(&server, "t/own", json!({ "r": 1 }));
    server.expect_warning("`ombak search create i`");
    stop(server);
    let types = ("OMBAK_BUCKET_TYPES", r#"{"t":{"search_index":"i","w":1}}"#);
    let server = &mut Server::start_on(data, &[types, ("OMBAK_N_VAL_DEFAULT", "5")]);
    assert_eq!(props(server, "t/indexed")["w"], 1);
    assert_eq!(props(server, "default/fed")["n_val"], 5);
    let [missing_index, unreached] = server.warnings().try_into().unwrap();
    expect_in(missing_index, "`ombak search create i`");
    expect_in(unreached, ": t/own. ");
}

#[test]
fn commands_warn_about_a_missing_index_and_a_type_given_as_a_bucket() {
    let server = &Server::start();
    for command in ["props set b", "bucket-type create t", "bucket-type update sets"] {
        let command = format!(r#"{command} {{"props":{{"search_index":"i"}}}}"#);
        expect_in(warning(server, &command), "`ombak search create i`");
    }
    write(server, "maps/b", "k", "v");
    expect_in(warning(server, "search create i maps"), "`--type maps`");
    assert_eq!(warning(server, "search create i map default/maps --type maps"), "");
    assert_eq!(found(server, "*:*"), "k");
    for name in ["default", "missing", "maps"] {
        assert!(!server.ombak(&["search", "create", "j", "--type", name]).status.success(), "{name}");
    }
    assert_eq!(server.printed(&["search", "list"]), "i\t_yz_default\n");
}

#[test]
fn creating_an_index_warns_about_fields_that_cannot_be_searched() {
    let (server, file) = (&mut Server::start(), tempfile::NamedTempFile::new().unwrap());
    let (_, default) = Client::of(server).text("GET", "/search/schema/_yz_default", "");
    let schema = default
        .replace("<fields>", r#"<fields><field name="area" type="shape"/>"#)
        .replace("<types>", r#"<types><fieldType name="shape" class="solr.BBoxField"/>"#);
    std::fs::write(&file, schema).unwrap();
    expect_in(warning(server, &format!("search create i --schema {}", file.path().display())), "area needs");
    server.expect_warning("area needs");
}

#[test]
fn a_search_grant_without_effect_produces_a_warning() {
    let server = &Server::start();
    let grant = |words: &str| warning(server, &format!("security grant {words} to all"));
    expect_in(grant("search.query on people"), "`on index people`");
    expect_in(grant("riak_kv.get,search.query on maps users"), "`on index NAME`");
    expect_in(grant("search.admin on index mine"), "`on index` for all indexes");
    for words in ["query on index people", "query on index", "query on any", "admin on index", "admin on schema"] {
        assert_eq!(grant(&format!("search.{words}")), "");
    }
}

#[test]
fn a_url_may_contain_unencoded_quotes_and_angle_brackets() {
    let server = &indexing(Server::start(), "maps/b");
    write(server, "maps/b", "<`k`>", "Sea <Star>");
    assert_eq!(found_consistently(server, r#"r_register:"Sea+<Star>""#), "<`k`>");

    // The URL spans several reads. Headers and bodies must not be encoded.
    let (path, value) = (format!("/buckets/b/keys/k?x={}", "\"".repeat(9000)), "GET /<a>?\"b\"");
    let headers = format!("Content-Type: text/plain\r\nX-Riak-Meta-A: {value}\r\nContent-Length: {}", value.len());
    let put = format!("PUT {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n\r\n{value}");
    let (mut connection, mut responses) = (Connection::open(server.http.unwrap()), String::new());
    connection.send(format!("{put}GET {path} HTTP/1.0\r\n\r\n").as_bytes());
    connection.stream.read_to_string(&mut responses).unwrap();
    assert_eq!(responses.matches(value).count(), 2, "{responses}");
}
