//! Deadlines of single objects, on the store that the environment selects. `src/tests/store/expiry.rs` tests them with a
//! simulated clock.

use std::time::{Duration, SystemTime};

use ombak::internals::message::Reply;
use serde_json::{Value as Json, json};

use crate::requests::{fetch, get, in_register, map, update};
use crate::support::{Server, http_get, text, wait_until};
use crate::v1::{Client, Watcher, key};

const PAST: &str = "2020-01-01T00:00:00Z";
const FUTURE: &str = "2999-01-01T01:00:00+01:00";
const FUTURE_IN_UTC: &str = "2999-01-01T00:00:00.000Z";
const MAPS: &str = "/v1/types/maps/buckets/b";

fn set_props(server: &Server, bucket: &str, props: Json) {
    server.printed(&["props", "set", bucket, &json!({ "props": props }).to_string()]);
}

fn start() -> Server {
    let server = Server::start();
    set_props(&server, "maps/b", json!({ "expire_at_field": "until_register" }));
    set_props(&server, "default/b", json!({ "expire_at_field": "until", "allow_mult": true }));
    server
}

fn until(deadline: &str) -> Json {
    json!({ "update": { "until_register": deadline, "n_counter": 1 } })
}

fn keys_in(objects: impl IntoIterator<Item = Json>) -> Vec<String> {
    let mut keys: Vec<_> = objects.into_iter().map(|object| object["key"].as_str().unwrap().to_owned()).collect();
    keys.sort();
    keys
}

fn exported_keys(server: &Server, arguments: &[&str]) -> Vec<String> {
    keys_in(server.printed(&[&["export"], arguments].concat()).lines().map(|line| serde_json::from_str(line).unwrap()))
}

#[test]
fn an_expired_map_disappears_from_every_kind_of_read() {
    let server = start();
    let client = &mut Client::of(&server);
    let members: Vec<_> = (0..400).map(|member| format!("{member:0100}")).collect();
    for name in ["large", "kept"] {
        client.write("POST", &key("maps", name), json!({ "update": { "s_set": { "add": members } } }));
    }
    for name in ["small", "large", "kept"] {
        let path = &key("maps", name);
        client.write("POST", path, until(FUTURE));
        let read = client.get(path);
        assert_eq!(read["expires_at"], FUTURE_IN_UTC);
        client.write("PUT", path, read);
        let mut watcher = Watcher::of(&server, path);
        assert_eq!(watcher.state()["expires_at"], FUTURE_IN_UTC);
        if name == "kept" {
            continue;
        }
        let expired = client.text("POST", &format!("{path}?return_body=true"), &until(PAST).to_string());
        assert_eq!(expired, (200, "{\"type\":null}\n".to_owned()));
        watcher.until(|state| state["type"].is_null());
        for part in ["", "/value", "/fields", "/count", "/members?field=s_set"] {
            assert_eq!(client.refused("GET", &format!("{path}{part}"), ""), "404 not_found", "{name}{part}");
        }
        assert!(matches!(server.connect().ask(&fetch("maps", name)), Reply::DtFetch(it) if it.value.is_none()));
        assert!(matches!(server.connect().ask(&get("maps", "b", name)), Reply::Get(it) if it.content.is_empty()));
        assert!(!server.ombak(&["inspect", "maps/b", name, "state"]).status.success());
    }
    let large = json!({ "key": "kept", "type": "map", "too_large": true, "expires_at": FUTURE_IN_UTC });
    assert_eq!(client.get(&format!("{MAPS}/keys?values=true&value_bytes_max=1000"))["objects"], json!([large]));
    assert_eq!(server.printed(&["index", "maps/b", "$key", "a", "z"]), "kept\n");
    assert_eq!([exported_keys(&server, &[]), exported_keys(&server, &["maps/b"])], [["kept"], ["kept"]]);
    assert_eq!(exported_keys(&server, &["--expiry-at", "2019-01-01T00:00:00Z"]), ["kept", "large", "small"]);

    let touch = json!({ "require": [{ "exists": true }], "update": { "n_counter": 1 } });
    assert_eq!(client.refused("POST", &key("maps", "small"), touch), "412 precondition_failed");
    for name in ["small", "large", "large"] {
        let path = format!("{}?return_body=true", key("maps", name));
        let body = client.send("POST", &path, &["Idempotency-Key: 1"], r#"{"update": {"n_counter": 1}}"#).1;
        let new: Json = serde_json::from_str(&body).unwrap();
        assert_eq!(json!([new["value"], new["expires_at"]]), json!([{ "n_counter": 1 }, null]));
    }
}

#[test]
fn siblings_expire_together_by_their_metadata() {
    let server = start();
    let client = &mut Client::of(&server);
    for (name, size, entry, deadlines) in [
        ("gone", 1, "until", &[PAST][..]),
        ("gone-large", 1_100_000, "X-Riak-Meta-Until", &["1500000000"]),
        ("last", 1, "UNTIL", &[FUTURE, PAST]),
        ("last-large", 600_000, "until", &[FUTURE, PAST]),
        ("never", 1, "until", &["", PAST]),
    ] {
        for deadline in deadlines {
            let put = json!({ "value": "x".repeat(size), "meta": [[entry, deadline]], "indexes": [["i_int", 1]] });
            client.write("PUT", &key("default", name), put);
        }
    }
    let batch = json!({ "keys": ["gone", "gone-large", "last", "last-large", "never"] }).to_string();
    let body = client.text("POST", "/v1/types/default/buckets/b/get?value_bytes_max=1000", &batch).1;
    let objects = serde_json::from_str::<Json>(&body).unwrap()["objects"].take();
    let found: Json = objects.as_array().unwrap().iter().map(|it| json!([it["type"], it["expires_at"]])).collect();
    let expiring = json!(["object", FUTURE_IN_UTC]);
    assert_eq!(found, json!([[null, null], [null, null], expiring, expiring, ["object", null]]));
    assert_eq!(objects[2]["siblings"].as_array().unwrap().len(), 2);
    assert_eq!(http_get(server.http.unwrap(), "/buckets/b/keys/gone", &[]).0, 404);

    // The time of an index entry shows only that the TTL has not passed.
    set_props(&server, "default/b", json!({ "expire_after_ms": "1d" }));
    for listing in ["keys", "indexes/i_int?from=1&to=1"] {
        let page = client.get(&format!("/v1/types/default/buckets/b/{listing}"));
        assert_eq!(page["keys"], json!(["last", "last-large", "never"]), "{listing}");
    }
    let by_ttl = client.get(&key("default", "never"));
    let written = Duration::from_micros(by_ttl["siblings"][0]["last_modified_us"].as_u64().unwrap());
    let expected = humantime::format_rfc3339_millis(SystemTime::UNIX_EPOCH + written + Duration::from_secs(86_400));
    assert_eq!(by_ttl["expires_at"], expected.to_string());
}

#[test]
fn expiry_follows_the_type_until_it_is_set_on_the_bucket() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let set_type = |client: &mut Client, props: Json| {
        let (status, error) = client.text("PUT", "/types/maps/props", &json!({ "props": props }).to_string());
        assert_eq!(status, 204, "{error}");
    };
    set_type(client, json!({ "expire_after_ms": 3_600_000, "expire_at_field": "until_register" }));
    set_props(&server, "maps/quorum", json!({ "r": 1 }));
    set_props(&server, "maps/deadline", json!({ "expire_at_field": "end_register" }));
    set_props(&server, "maps/own", json!({ "expire_after_ms": 3_600_000, "r": 1 }));
    let mut all = client.get("/types/maps/buckets/written-back/props");
    all["props"]["r"] = json!(1);
    all["props"].as_object_mut().unwrap().retain(|name, _| !["claimant", "active"].contains(&name.as_str()));
    assert_eq!(client.text("PUT", "/types/maps/buckets/written-back/props", &all.to_string()).0, 204);

    set_type(client, json!({ "expire_after_ms": 0, "expire_at_field": "", "changes_retention_ms": 60_000, "w": 1 }));
    for (bucket, expected) in [
        ("quorum", json!([0, "", 60_000, "quorum"])),
        ("written-back", json!([0, "", 60_000, "quorum"])),
        ("deadline", json!([0, "end_register", 60_000, 1])),
        ("own", json!([3_600_000, "", 60_000, "quorum"])),
    ] {
        let props = &client.get(&format!("/types/maps/buckets/{bucket}/props"))["props"];
        let found = ["expire_after_ms", "expire_at_field", "changes_retention_ms", "w"].map(|name| &props[name]);
        assert_eq!(json!(found), expected, "{bucket}");
        let path = format!("/v1/types/maps/buckets/{bucket}/keys/k");
        client.write("POST", &path, json!({ "update": { "n_counter": 1 } }));
        assert_eq!(client.get(&path)["expires_at"].is_null(), bucket != "own", "{bucket}");
    }
}

#[test]
fn invalid_deadlines_and_properties_are_refused() {
    let server = start();
    let client = &mut Client::of(&server);
    for (value, reason) in [
        ("1900000000000", "like milliseconds"),
        ("3600", "like a duration"),
        ("1970-01-01T00:00:00Z", "like an unset time"),
        ("2030-01-01T00:00:00", "not a valid time"),
    ] {
        let header = format!("X-Riak-Meta-Until: {value}");
        for (method, path, body, expected) in [
            ("POST", key("maps", "k"), until(value), 422),
            ("PUT", key("maps", "k"), json!({ "value": { "until_register": value } }), 422),
            ("PUT", key("default", "k"), json!({ "value": "v", "meta": [["until", value]] }), 422),
            ("POST", "/types/maps/buckets/b/datatypes/k".to_owned(), until(value), 400),
            ("PUT", "/buckets/b/keys/k".to_owned(), json!(1), 400),
        ] {
            let headers = Vec::from_iter(path.starts_with("/buckets").then_some(&header[..]));
            let (status, error, _) = client.send(method, &path, &headers, &body.to_string());
            assert!(status == expected && error.contains(reason), "{method} {path}: {status} {error}");
        }
        let error = server.connect().refused(&update("maps", "k", map(&[], &[in_register("until", value)])));
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!(client.refused("PUT", &key("maps", "k"), json!({ "value": {}, "expires_at": FUTURE })), "422 invalid");
    assert_eq!(server.printed(&["export"]), "");

    for (bucket, field, reason) in [
        ("maps/b", json!("until"), "top-level register"),
        ("maps/b", json!("a_map.until_register"), "top-level register"),
        ("sets/b", json!("until_register"), "only for maps and plain objects"),
        ("default/b", json!(5), "the name of a field"),
    ] {
        let output =
            server.ombak(&["props", "set", bucket, &json!({ "props": { "expire_at_field": field } }).to_string()]);
        assert!(!output.status.success() && text(&output.stderr).contains(reason), "{output:?}");
    }
}

#[test]
fn the_property_applies_to_stored_maps_and_reaches_search_and_the_feed() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    set_props(&server, "maps/b", json!({ "changes_retention_ms": "1h" }));
    server.printed(&["search", "create", "i", "maps/b"]);
    for (name, value) in [("future", FUTURE), ("past", PAST), ("unreadable", "1500000000000")] {
        client.write("POST", &key("maps", name), json!({ "update": { "gültig_register": value } }));
    }
    let hits =
        |client: &mut Client| keys_in(client.get("/v1/search/i?consistent=true")["hits"].as_array().unwrap().clone());
    assert_eq!(hits(client).len(), 3);
    let mut token = client.get(&format!("{MAPS}/changes?since=now"))["next"].as_str().unwrap().to_owned();

    set_props(&server, "maps/b", json!({ "expire_at_field": "gültig_register" }));
    assert_eq!(hits(client), ["future", "unreadable"]);
    wait_until("the feed reports the removal", || {
        let page = client.get(&format!("{MAPS}/changes?since={token}"));
        token = page["next"].as_str().unwrap().to_owned();
        page["changes"].as_array().unwrap().contains(&json!({ "key": "past", "deleted": true, "expired": true }))
    });
    set_props(&server, "maps/b", json!({ "expire_at_field": "" }));
    assert_eq!(client.refused("GET", &format!("{MAPS}/changes?since={token}"), ""), "410 gone");
    assert_eq!(client.get(&key("maps", "future"))["expires_at"], Json::Null);
}

#[test]
fn a_feed_tells_expiries_from_deletes() {
    let server = start();
    let client = &mut Client::of(&server);
    set_props(&server, "maps/b", json!({ "changes_retention_ms": "1h" }));
    let mut token = client.get(&format!("{MAPS}/changes?since=now"))["next"].as_str().unwrap().to_owned();
    client.write("POST", &key("maps", "expired"), until(PAST));
    client.write("POST", &key("maps", "deleted"), until(FUTURE));
    client.write("DELETE", &key("maps", "deleted"), Json::Null);
    let mut absences = Vec::new();
    wait_until("the feed reports the expiry", || {
        // With one entry per page, the entry of a write cannot be combined with that of its object's removal.
        let page = client.get(&format!("{MAPS}/changes?since={token}&limit=1"));
        token = page["next"].as_str().unwrap().to_owned();
        absences.extend(page["changes"].as_array().unwrap().iter().cloned());
        page["more"] == false && absences.iter().any(|change| change["key"] == "expired")
    });
    absences.sort_by_key(|change| change["key"].to_string());
    absences.dedup();
    let expired = json!({ "key": "expired", "deleted": true, "expired": true });
    assert_eq!(absences, [json!({ "key": "deleted", "deleted": true }), expired]);
}

#[test]
fn an_import_goes_by_deadlines_before_ages() {
    let server = start();
    set_props(&server, "maps/b", json!({ "expire_after_ms": "1d" }));
    Client::of(&server).write("POST", &key("maps", "existing"), until(FUTURE));
    let import = |objects: &[(&str, &str)]| {
        let line = |(key, deadline): &(&str, &str)| {
            let mut line = json!({ "bucket_type": "maps", "bucket": "b", "key": key, "type": "map" });
            (line["value"], line["last_modified_us"]) = (json!({ "until_register": deadline }), json!(1_000_000));
            format!("{line}\n")
        };
        let file = server.data_dir.with_extension("jsonl");
        std::fs::write(&file, objects.iter().map(line).collect::<String>()).unwrap();
        server.ombak(&["import", "jsonl", file.to_str().unwrap()])
    };
    assert!(import(&[("existing", PAST), ("future", FUTURE), ("old", "")]).status.success());
    assert_eq!(exported_keys(&server, &[]), ["existing", "future"]);
    set_props(&server, "maps/b", json!({ "expire_after_ms": 0 }));
    let invalid = import(&[("invalid", "30m")]);
    assert!(
        invalid.status.success() && text(&invalid.stderr).contains("1 object with an invalid value"),
        "{invalid:?}"
    );
    assert_eq!(Client::of(&server).get(&key("maps", "invalid"))["value"], json!({ "until_register": "30m" }));
    // An import decides by the first line of a large map whether the map has expired.
    for number in 0..12 {
        let update = json!({ format!("a{number}_register"): "x".repeat(3 << 20) });
        Client::of(&server).write("POST", &key("maps", "existing"), json!({ "update": update }));
    }
    let export = server.printed(&["export"]);
    let mut lines = export.lines().filter(|line| line.contains(r#""key":"existing""#));
    let [first, second] = [(); 2].map(|()| serde_json::from_str::<Json>(lines.next().unwrap()).unwrap());
    assert_eq!((&first["value"]["until_register"], &second["continued"]), (&json!(FUTURE), &json!(true)));
}

#[test]
fn a_replacement_with_an_edited_expiry_time_is_refused() {
    let server = start();
    let (client, path, later) = (&mut Client::of(&server), &key("maps", "k"), "3000-01-01T00:00:00.000Z");
    client.write("POST", path, until(FUTURE));
    let mut read = client.get(path);
    for edited in ["1h", later] {
        read["expires_at"] = edited.into();
        assert_eq!(client.refused("PUT", path, read.clone()), "422 invalid");
    }
    read["value"]["until_register"] = later.into();
    client.write("PUT", path, read);
    let mut read = client.get(path);
    assert_eq!(read["expires_at"], later);
    read["value"]["until_register"] = FUTURE.into();
    client.write("PUT", path, read);
    assert_eq!(client.get(path)["expires_at"], FUTURE_IN_UTC);
}

#[test]
fn a_map_that_will_expire_can_be_copied_and_imported() {
    let server = start();
    set_props(&server, "maps/ttl", json!({ "expire_after_ms": "1d" }));
    let client = &mut Client::of(&server);
    let url = |bucket: &str, rest: &str| format!("/v1/types/maps/buckets/{bucket}/{rest}");
    for (source, target) in
        [("ttl", "ttl"), ("ttl", "b"), ("ttl", "lasting"), ("b", "b"), ("b", "ttl"), ("b", "lasting")]
    {
        let names = ["new", "batch", "existing", "imported"].map(|way| format!("{way}-{source}"));
        let paths = names.each_ref().map(|name| url(target, &format!("keys/{name}")));
        client.write("POST", &url(source, "keys/original"), until(FUTURE));
        let mut read = client.get(&url(source, "keys/original"));
        assert!(read["expires_at"].is_string());

        client.write("PUT", &paths[0], read.clone());
        read["key"] = json!(names[1]);
        // A change feed adds this member.
        read["deleted"] = json!(true);
        assert!(client.send("PUT", &paths[1], &[], &read.to_string()).1.contains("use a DELETE"));
        read["deleted"] = json!(false);
        client.text("POST", &url(target, "write"), &json!({ "writes": [read] }).to_string());
        client.write("POST", &paths[2], until("2998-01-01T00:00:00Z"));
        read.as_object_mut().unwrap().remove("context");
        let if_match = format!("If-Match: {}", client.send("GET", &paths[2], &[], "").2);
        let mut timeless = read.clone();
        timeless.as_object_mut().unwrap().remove("expires_at");
        for headers in [&[&if_match[..]][..], &["If-Match: *"], &[]] {
            assert_eq!(client.send("PUT", &paths[2], headers, &timeless.to_string()).0, 204, "{headers:?}");
        }
        read["bucket_type"] = json!("maps");
        read["bucket"] = json!(target);
        read["key"] = json!(names[3]);
        let file = server.data_dir.with_extension("jsonl");
        std::fs::write(&file, read.to_string()).unwrap();
        server.printed(&["import", "jsonl", file.to_str().unwrap()]);

        for path in paths {
            let copy = client.get(&path);
            assert_eq!(copy["value"], read["value"], "{path}");
            assert_eq!(copy["expires_at"] == FUTURE_IN_UTC, target == "b", "{path}");
            assert_eq!(copy["expires_at"].is_null(), target == "lasting", "{path}");
        }
    }
}

#[test]
fn a_replacement_is_not_invalid_because_the_ttl_has_changed() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let path = &key("maps", "k");
    set_props(&server, "maps/b", json!({ "expire_after_ms": "1d" }));
    client.write("POST", path, until(FUTURE));
    let read = client.get(path);
    set_props(&server, "maps/b", json!({ "expire_after_ms": "2d" }));
    assert_eq!(client.refused("PUT", path, &read), "412 precondition_failed");
    let read = client.get(path);
    client.write("PUT", path, read);
}

#[test]
fn a_replacement_without_a_context_cannot_edit_the_expiry_time() {
    let server = start();
    set_props(&server, "maps/ttl", json!({ "expire_after_ms": "1d" }));
    set_props(&server, "maps/lasting", json!({ "expire_after_ms": 0 }));
    let client = &mut Client::of(&server);
    for bucket in ["b", "ttl", "lasting"] {
        let path = &format!("/v1/types/maps/buckets/{bucket}/keys/k");
        client.write("POST", path, until(FUTURE));
        let before = client.get(path);
        let mut read = before.clone();
        read.as_object_mut().unwrap().remove("context");
        let mut edited = read.clone();
        edited["expires_at"] = "3000-01-01T00:00:00Z".into();
        assert_eq!(client.refused("PUT", path, edited), "422 invalid", "{bucket}");
        assert_eq!(client.get(path), before);
        client.write("PUT", path, read);
    }
}

#[test]
fn an_added_expiry_time_is_refused() {
    let server = start();
    let client = &mut Client::of(&server);
    let path = &key("maps", "k");
    client.write("POST", path, until(""));
    let mut read = client.get(path);
    read["expires_at"] = FUTURE.into();
    assert_eq!(client.refused("PUT", path, &read), "422 invalid");
}
