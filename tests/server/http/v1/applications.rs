//! Conditions, many keys at once, and JSON as people write it, on the store that the environment names.

use serde_json::{Value as Json, json};

use crate::support::Server;
use crate::v1::{Client, key};

const INCREMENT: &str = r#"{"update":{"n_counter":1}}"#;

fn bucket(bucket_type: &str, rest: &str) -> String {
    format!("/v1/types/{bucket_type}/buckets/b/{rest}")
}

#[track_caller]
fn post(client: &mut Client, path: &str, body: Json) -> Json {
    let (status, answer) = client.text("POST", path, &format!("{body:#}"));
    assert_eq!(status, 200, "{answer:.300}");
    serde_json::from_str(&answer).unwrap()
}

fn each(list: &Json, member: &str) -> Json {
    list.as_array().unwrap().iter().map(|item| item[member].clone()).collect()
}

#[test]
fn conditions_hold_for_every_method_and_nothing_is_ignored() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    for (path, method, body) in
        [(&key("maps", "k"), "POST", INCREMENT), (&key("default", "k"), "PUT", r#"{"value":"v"}"#)]
    {
        let other = &mut Client::of(&server);
        let mut status = |method, header: &str, body| other.send(method, path, &[header], body).0;
        assert_eq!([status(method, "If-Match: *", body), status("DELETE", "If-Match: *", "")], [412; 2]);
        assert_eq!([status("DELETE", "If-None-Match: *", ""), status(method, "If-None-Match: *", body)], [204; 2]);
        let old = client.send("GET", path, &[], "").2;
        let (_, before, tag) =
            client.send(method, &format!("{path}?return_body=true"), &[&format!("If-Match: \"x\", {old}")], body);
        assert_ne!(tag, old);
        for (header, of_read, of_write) in [
            (format!("If-Match: {old}"), 412, 412),
            (format!("If-Match: W/{tag}"), 412, 412),
            (format!("If-None-Match: W/{tag}"), 304, 412),
            ("If-None-Match: *".into(), 304, 412),
            ("If-Unmodified-Since: Thu, 01 Jan 2015 00:00:00 GMT".into(), 412, 412),
            ("If-Unmodified-Since: yesterday".into(), 200, 400),
            (format!("If-None-Match: {}", tag.trim_matches('"')), 200, 400),
            ("X-Riak-Vclock: AAAA".into(), 200, 400),
            ("X-Riak-Index-Age_int: 5".into(), 200, 400),
            ("Link: </riak/b/k>; riaktag=t".into(), 200, 400),
        ] {
            let statuses = [status("GET", &header, ""), status(method, &header, body), status("DELETE", &header, "")];
            assert_eq!(statuses, [of_read, of_write, of_write], "{path} {header}");
        }
        assert_eq!(client.send("GET", path, &[], ""), (200, before, tag.clone()));
        if method == "POST" {
            let conditions = [format!("If-Match: {tag}"), format!("If-Match: {old}"), format!("If-None-Match: {tag}")];
            assert_eq!(
                conditions.map(|it| client.send("GET", &format!("{path}/count"), &[&it], "").0),
                [200, 412, 304]
            );
        }
        assert_eq!(
            [status("DELETE", &format!("If-Match: {tag}"), ""), status(method, "If-Match: *", body)],
            [204, 412]
        );
    }

    let map = &key("maps", "seen");
    client.write("POST", map, json!({ "update": { "a_flag": true } }));
    let context = client.get(map)["context"].take();
    client.write("POST", map, json!({ "update": { "b_flag": true } }));
    client.write("DELETE", map, json!({ "context": context }));
    assert_eq!(client.refused("DELETE", map, json!({ "remove": "a_flag" })), "422 invalid");
    assert_eq!(client.refused("DELETE", &format!("{map}?context=AAAA"), json!({ "context": context })), "422 invalid");
    assert_eq!(client.get(map)["value"]["b_flag"], true);
}

#[test]
fn a_put_replaces_the_state_that_its_condition_names() {
    let server = Server::start_with(&[("OMBAK_DELETE_MODE", "keep")]);
    let client = &mut Client::of(&server);
    for (name, props) in [("strong", r#"{"consistent":true}"#), ("siblings", r#"{"allow_mult":true}"#)] {
        server.create_type(name, props);
        let path = &key(name, "k");
        client.write("PUT", path, json!({ "value": "old" }));
        let unchanged = format!("If-Match: {}", client.send("GET", path, &[], "").2);
        for condition in [&unchanged, "If-None-Match: *"] {
            assert_eq!([0; 2].map(|_| client.send("PUT", path, &[condition], r#"{"value":"new"}"#).0), [204, 412]);
            assert_eq!(each(&client.get(path)["siblings"], "value"), json!(["new"]));
            client.write("DELETE", path, Json::Null);
        }
    }
}

#[test]
fn of_many_updates_with_one_tag_one_is_made() {
    let (server, map) = (Server::start(), &key("maps", "k"));
    let tag = Client::of(&server).send("POST", &format!("{map}?return_body=true"), &[], INCREMENT).2;
    std::thread::scope(|scope| {
        (0..8).for_each(|_| {
            drop(scope.spawn(|| Client::of(&server).send("POST", map, &[&format!("If-Match: {tag}")], INCREMENT)))
        });
    });
    assert_eq!(Client::of(&server).get(map)["value"]["n_counter"], 2);
}

#[test]
fn a_batch_does_what_its_single_requests_would() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let (write, get) = (&bucket("maps", "write"), &bucket("maps", "get"));
    let add = |key: Json| json!({ "key": key, "update": { "n_counter": 1 } });
    let writes = json!([
        add(json!("a")), { "key": "a", "delete": true }, add(json!("a")), add(json!({ "base64": "/w==" })),
        { "key": "a", "remove": "x_flag" }, { "key": "a", "value": "v" }, { "key": "a", "updat": {} },
        { "key": "a", "delete": true, "if_none_match": "*" }, { "key": "a", "delete": true, "update": {} },
        { "key": "a", "delete": false }, add(json!("")),
    ]);
    let results = post(client, write, json!({ "writes": writes }))["results"].take();
    assert_eq!(each(&results, "status"), json!([204, 204, 204, 204, 409, 409, 422, 412, 422, 422, 422]));
    assert_eq!((each(&results, "key"), &results[4]["error"]["code"]), (each(&writes, "key"), &json!("not_present")));
    for (path, body, expected) in [
        (write, json!({ "writes": [add(json!("a")), {}] }), "422 invalid"),
        (write, json!({ "writes": [add(json!("a"))], "ordered": true }), "422 invalid"),
        (write, json!({ "writes": vec![add(json!("a")); 1001] }), "413 over_limit"),
        (get, json!({ "keys": [["a"]] }), "422 invalid"),
        (&bucket("none", "get"), json!({ "keys": [] }), "404 no_such_type"),
    ] {
        assert_eq!(client.refused("POST", path, body), expected);
    }
    let mut single = client.get(&key("maps", "a"));
    single["key"] = "a".into();
    assert_eq!(single["value"], json!({ "n_counter": 1 }));
    let objects = post(client, get, json!({ "keys": ["z", "a", "a"] }));
    assert_eq!(objects, json!({ "objects": [{ "key": "z", "type": null }, single, single] }));
    assert_eq!(
        client.get(&bucket("maps", "keys?values=true&limit=1")),
        json!({ "keys": ["a"], "objects": [single], "next": "a" })
    );

    let tag = post(client, &format!("{get}?etags=true"), json!({ "keys": ["a"] }))["objects"][0]["etag"].take();
    let twice = vec![json!({ "key": "a", "remove": "x_flag", "if_match": tag }); 2];
    let results = post(client, &format!("{write}?ignore_absent=true"), json!({ "writes": twice }));
    assert_eq!(each(&results["results"], "status"), json!([204, 412]));
}

#[test]
fn answers_with_many_objects_are_bounded_and_say_what_they_lack() {
    let server = Server::start_with(&[("OMBAK_FRAME_SIZE_BYTES_MAX", "400000")]);
    let client = &mut Client::of(&server);
    let (keys, value): (Vec<_>, _) = ((0..6).map(|number| number.to_string()).collect(), "v".repeat(100_000));
    for (bucket_type, type_name, method, body) in
        [("default", "object", "PUT", json!({ "value": value })), ("sets", "set", "POST", json!({ "add": value }))]
    {
        keys.iter().for_each(|name| client.write(method, &key(bucket_type, name), body.clone()));
        let page = client.get(&bucket(bucket_type, "keys?values=true"));
        assert_eq!(
            [&page["keys"], &each(&page["objects"], "key"), &page["next"]],
            [&json!(keys[..4]), &json!(keys[..4]), &json!("3")]
        );
        assert_eq!(page.to_string().matches(&value).count(), 4);
        assert_eq!(client.refused("POST", &bucket(bucket_type, "get"), json!({ "keys": keys })), "422 too_large");
        let previews = post(client, &bucket(bucket_type, "get?value_bytes_max=1000"), json!({ "keys": keys }));
        assert_eq!(previews["objects"][5], json!({ "key": "5", "type": type_name, "too_large": true }));
    }
}

#[test]
fn an_index_is_read_in_pages() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let put = |number: u32| json!({ "key": format!("k{number}"), "value": number, "indexes": [["age_int", 11 - number / 2]] });
    post(client, &bucket("default", "write"), json!({ "writes": (0..8).map(put).collect::<Json>() }));
    let query = bucket("default", "indexes/age_int?from=9&to=11&limit=3");
    let first = client.get(&query);
    assert_eq!([&first["keys"], &first["terms"]], [&json!(["k4", "k5", "k2"]), &json!(["9", "9", "10"])]);
    let next = first["next"].as_str().unwrap();
    let second = client.get(&format!("{query}&values=true&json=true&after={next}"));
    assert_eq!([&second["keys"], &second["next"]], [&json!(["k3", "k0", "k1"]), &Json::Null]);
    assert_eq!(second["objects"][0]["siblings"][0]["json"], 3);
    assert_eq!(client.get(&bucket("default", "indexes/age_int?term=8"))["keys"], json!(["k6", "k7"]));
    for query in
        ["age_int", "age_int?term=x", "age_int?term=1&to=2", "$bucket?term=b", &format!("age_int?term=8&after={next}")]
    {
        assert_eq!(
            client.refused("GET", &bucket("default", &format!("indexes/{query}")), ""),
            "422 invalid",
            "{query}"
        );
    }
}

#[test]
fn documents_numbers_and_booleans_keep_their_text() {
    let server = Server::start();
    let (client, plain, map) = (&mut Client::of(&server), &key("default", "k"), &key("maps", "k"));
    let exact = r#"{"z": [1.10, 1e400, "\u00e4"], "a": {"context": 1}}"#;
    for (member, document) in
        [("value", exact), ("value", "true"), ("json", "null"), ("json", r#"{"base64":"/w=="}"#), ("json", r#""a""#)]
    {
        assert_eq!(
            client.text("PUT", plain, &format!(r#"{{ "meta" : [["a","b"]] , "{member}" : {document} }}"#)).0,
            204
        );
        let sibling = client.get(plain)["siblings"][0].take();
        assert_eq!(
            [&sibling["value"], &sibling["content_type"], &sibling["meta"][0][1]],
            [document, "application/json", "b"]
        );
        assert!(client.text("GET", &format!("{plain}?json=true"), "").1.contains(&format!(r#""json":{document}}}]"#)));
    }
    for body in
        [r#"{"value":"a","json":1}"#, r#"{"value":1,"value":2}"#, r#"{"value":null}"#, r#"{"value":{"base64":"?"}}"#]
    {
        assert_eq!(client.refused("PUT", plain, body), "422 invalid", "{body}");
    }
    for (value, media_type) in [("1}],\"x\":[{\"y\":2", "application/json"), ("1", "text/plain")] {
        client.write("PUT", plain, json!({ "value": value, "content_type": media_type }));
        assert_eq!(client.get(&format!("{plain}?json=true"))["siblings"][0]["value"], value);
    }

    let update = r#"{"update":{"p_register":9.90,"b_register":false,"s_set":{"add":[1,true,-2e3],"remove":7}},"remove":"x_map"}"#;
    assert_eq!(client.refused("POST", map, update), "409 not_present");
    client.write("POST", &format!("{map}?ignore_absent=true"), json!({ "update": { "s_set": { "remove": 7 } } }));
    assert_eq!(client.refused("GET", map, ""), "404 not_found");
    client.write("POST", &format!("{map}?ignore_absent=true"), json!({}));
    assert_eq!(client.get(map)["value"], json!({}));
    assert_eq!(client.text("POST", &format!("{map}?ignore_absent=true"), update).0, 204);
    for field in [r#""f_flag":0.5"#, r#""n_counter":0.5"#, r#""p_register":null"#] {
        assert_eq!(client.refused("POST", map, format!(r#"{{"update":{{{field}}}}}"#)), "422 invalid", "{field}");
    }
    assert_eq!(
        client.get(map)["value"],
        json!({ "p_register": "9.90", "b_register": "false", "s_set": ["-2e3", "1", "true"] })
    );
    let warned =
        |bucket| crate::support::text(&server.ombak(&["put", bucket, "other", "{}"]).stderr).contains("`ombak update`");
    assert_eq!([warned("maps/b"), warned("b")], [true, false]);
}
