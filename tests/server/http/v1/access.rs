//! Logins, grants and origins, for every route of the OpenAPI document.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use ombak::internals::grpc::generated::atomix::pb::map::GetRequest;
use prost::Message;
use serde_json::{Value as Json, json};

use crate::commands::top::{matching, under_load};
use crate::http::{ask, curl_trusting, exact_header, expect_status, start_with_https};
use crate::support::{Server, ombak, text, wait_until};
use crate::v1::{Client, Watcher, key};

const PERMISSIONS: [&str; 10] =
    ["query", "admin", "index", "get_bucket", "set_bucket", "get", "put", "delete", "list_keys", "list_buckets"];

/// The permission of each operation that needs more than a login.
fn permission_of(operation: &str) -> Option<&str> {
    match operation {
        "openapi" | "status" | "types" | "search_indexes" => None,
        "buckets" => Some("list_buckets"),
        "keys" | "changes" => Some("list_keys"),
        "index" => Some("index"),
        "search" | "search_problems" => Some("query"),
        "create_search_index" | "delete_search_index" => Some("admin"),
        "set_props" | "reset_props" => Some("set_bucket"),
        "props" => Some("get_bucket"),
        "get" | "get_many" | "value" | "fields" | "members" | "member" | "count" | "watch" => Some("get"),
        "put" | "update" | "write_many" => Some("put"),
        "delete" => Some("delete"),
        other => panic!("the permission of {other} is not known here"),
    }
}

/// The name, method, path and body of a request that succeeds, for each operation.
fn operations(server: &Server) -> Vec<[String; 4]> {
    let mut client = Client::of(server);
    client.write("POST", &key("maps", "k"), json!({ "update": { "s_set": { "add": "m" } } }));
    crate::changes::retain(server, "maps/b", 3_600_000);
    server.printed(&["search", "create", "b", "maps/b"]);
    server.printed(&["search", "create", "unused"]);
    let mut operations = Vec::new();
    for (path, methods) in client.get("/v1/openapi.json")["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let name = operation["operationId"].as_str().unwrap();
            let (bucket_type, key, query, body) = match name {
                "put" => ("default", "k", "", r#"{"value":"v"}"#),
                "update" | "query" => ("maps", "k", "", "{}"),
                "delete" => ("maps", "other", "", ""),
                "set_props" => ("default", "", "", r#"{"props":{"changes_retention_ms":"1h"}}"#),
                "reset_props" => ("default", "", "", ""),
                "index" => ("default", "", "?term=1", ""),
                "get_many" => ("maps", "", "", r#"{"keys":["k"]}"#),
                "write_many" => ("maps", "", "", r#"{"writes":[{"key":"k","update":{}}]}"#),
                "members" | "member" => ("maps", "k", "?field=s_set", ""),
                "watch" => ("maps", "k", "?events=1", ""),
                _ => ("maps", "k", "", ""),
            };
            let path = path.replace("{type}", bucket_type).replace("{bucket}", "b").replace("{key}", key);
            let index = match name {
                "create_search_index" => "created",
                "delete_search_index" => "unused",
                _ => "b",
            };
            operations.push([
                name.into(),
                method.to_uppercase(),
                path.replace("{member}", "m").replace("{index}", "n_int").replace("{search_index}", index) + query,
                body.into(),
            ]);
        }
    }
    assert_eq!(operations.len(), 29);
    operations
}

fn full_name(permission: &str) -> String {
    match permission {
        "query" | "admin" => format!("search.{permission}"),
        "get_bucket" | "set_bucket" => format!("riak_core.{permission}"),
        _ => format!("riak_kv.{permission}"),
    }
}

fn security(server: &Server, command: &str) {
    server.printed(&["security"].into_iter().chain(command.split(' ')).collect::<Vec<_>>());
}

#[test]
fn every_route_needs_its_grant_and_no_other() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = start_with_https(dir.path());
    let operations = operations(&server);
    for permission in PERMISSIONS {
        let others: Vec<_> = PERMISSIONS.iter().filter(|other| **other != permission).map(|it| full_name(it)).collect();
        let granted = full_name(permission);
        let bucket = if ["list_buckets", "admin"].contains(&permission) { "" } else { " b" };
        for command in [
            format!("add-user only-{permission}"),
            format!("grant {granted} on maps{bucket} to only-{permission}"),
            format!("grant {granted} on default{bucket} to only-{permission}"),
            format!("grant {granted} on index{bucket} to only-{permission}"),
            format!("add-user but-{permission}"),
            format!("grant {} on any to but-{permission}", others.join(",")),
            format!("grant {granted} on maps other to but-{permission}"),
        ] {
            security(&server, &command);
        }
    }
    security(&server, "add-source all 127.0.0.1/32 trust");
    security(&server, "enable");
    let ask_as = |user: &str, method: &str, path: &str, body: &str| {
        let (url, login) = (format!("https://{}{path}", server.https.unwrap()), format!("{user}:x"));
        let mut arguments = vec!["-X", method, "-H", "Content-Type: application/json", "-d", body, &url];
        arguments.extend(if user.is_empty() { vec![] } else { vec!["-u", &login] });
        curl_trusting(dir.path(), &arguments)
    };
    for [name, method, path, body] in &operations {
        let status = |user: &str| ask_as(user, method, path, body)[9..12].to_owned();
        let is_open = name == "openapi";
        assert_eq!(status(""), if is_open { "200" } else { "401" }, "{name}");
        expect_status(if is_open { 200 } else { 426 }, &ask(&server, &format!("{method} {path}"), &[], body));
        if name == "top" {
            // It needs several permissions, and has its own test.
            continue;
        }
        if name == "query" {
            let statuses = ["only-index", "only-get", "but-index", "but-get", "but-put"].map(status);
            assert_eq!(statuses, ["403", "403", "403", "403", "200"]);
            continue;
        }
        let permission = permission_of(name);
        assert!(status(&format!("only-{}", permission.unwrap_or("delete"))).starts_with("20"), "{name}");
        if name == "write_many" {
            assert_eq!(status("only-get"), "403");
        } else if let Some(permission) = permission {
            assert_eq!(status(&format!("but-{permission}")), "403", "{name}");
        }
    }
    let types = |user: &str| {
        let answer = ask_as(user, "GET", "/v1/types", "");
        serde_json::from_str::<Json>(answer.split_once("\r\n\r\n").unwrap().1).unwrap()["types"].take()
    };
    assert_eq!(types("but-list_buckets"), json!([]));
    assert_eq!(
        types("only-list_buckets"),
        json!([{ "name": "default", "datatype": null }, { "name": "maps", "datatype": "map" }])
    );
    let writes = r#"{"writes":[{"key":"made","update":{}},{"key":"k","delete":true}]}"#;
    for (user, expected, found) in [("but-put", [403, 204], 404), ("but-delete", [204, 403], 200)] {
        let answer = ask_as(user, "POST", "/v1/types/maps/buckets/b/write", writes);
        let answer: Json = serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap();
        assert_eq!([0, 1].map(|at| answer["results"][at]["status"].as_u64().unwrap()), expected);
        expect_status(found, &ask_as(user, "GET", &key("maps", "made"), ""));
    }
    for page in ["keys?values=true", "indexes/n_int?term=1&values=true"] {
        expect_status(403, &ask_as("but-get", "GET", &format!("/v1/types/maps/buckets/b/{page}"), ""));
        expect_status(200, &ask_as("but-put", "GET", &format!("/v1/types/maps/buckets/b/{page}"), ""));
    }
    expect_status(403, &ask_as("only-put", "POST", &key("maps", "new?return_body=true"), "{}"));
    expect_status(403, &ask_as("only-put", "POST", &key("maps", "new"), r#"{"require":[{"exists":false}]}"#));
    expect_status(403, &ask_as("only-put", "POST", "/v1/types/maps/buckets/b/write?return_body=true", writes));
    let batch = |user: &str, switch: &str, second: &str| {
        let body = format!(r#"{{"{switch}":true,"writes":[{{"key":"new","update":{{}}}},{{"key":"k",{second}}}]}}"#);
        ask_as(user, "POST", "/v1/types/maps/buckets/b/write", &body)
    };
    assert!(batch("only-put", "stop_on_failure", r#""delete":true"#).contains(r#"{"key":"new","status":424"#));
    for second in [r#""delete":true"#, r#""bucket":"other""#, r#""if_match":"*""#] {
        expect_status(403, &batch("only-put", "atomic", second));
    }
    let snapshot = r#"{"atomic":true,"keys":[{"bucket":"other","key":"k"}]}"#;
    expect_status(403, &ask_as("only-get", "POST", "/v1/types/maps/buckets/b/get", snapshot));
    expect_status(403, &ask_as("only-delete", "DELETE", &key("maps", "k"), r#"{"require":[{"exists":true}]}"#));
    expect_status(404, &ask_as("only-get", "GET", &key("maps", "new"), ""));
    assert_eq!(exact_header(&ask_as("", "GET", "/v1/status", ""), "Www-Authenticate"), "Basic realm=\"Riak\"");
    server.warnings();
}

#[test]
fn top_needs_all_of_its_permissions_on_any_and_names_the_users() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = start_with_https(dir.path());
    let needed = ["riak_kv.list_buckets", "riak_kv.list_keys", "riak_core.set_bucket_type"];
    for (at, lacking) in needed.iter().enumerate() {
        let others: Vec<_> = needed.iter().copied().filter(|other| other != lacking).collect();
        security(&server, &format!("add-user but-{at}"));
        security(&server, &format!("grant {},riak_kv.get on any to but-{at}", others.join(",")));
        security(&server, &format!("grant {lacking} on default to but-{at}"));
    }
    security(&server, "add-user admin");
    security(&server, &format!("grant {} on any to admin", needed.join(",")));
    security(&server, "add-source all 127.0.0.1/32 trust");
    let ask_as = |user: &str, path: &str| {
        curl_trusting(dir.path(), &["-u", &format!("{user}:x"), &format!("https://{}{path}", server.https.unwrap())])
    };
    let sample = || serde_json::from_str::<Json>(ask_as("admin", "/v1/top").split_once("\r\n\r\n").unwrap().1).unwrap();
    security(&server, "enable");
    for at in 0..needed.len() {
        expect_status(403, &ask_as(&format!("but-{at}"), "/v1/top"));
    }
    let atomix_get = GetRequest { header: crate::grpc_client::header("atomix"), key: "atomix".into() }.encode_to_vec();
    let body = dir.path().join("request");
    std::fs::write(&body, [&[0, 0, 0, 0, atomix_get.len() as u8], &atomix_get[..]].concat()).unwrap();
    let body = format!("@{}", body.display());
    let url = format!("https://{}/atomix.pb.map.MapService/Get", server.grpc.unwrap());
    let ca_file = dir.path().join("server.pem");
    let load = || {
        ask_as("but-0", "/buckets/b/keys/k");
        server.ombak(&["get", "b", "k", "--tls-ca", ca_file.to_str().unwrap(), "--user", "but-2"]);
        let content_type = "Content-Type: application/grpc";
        curl_trusting(dir.path(), &["--http2", "-u", "but-1:x", "-H", content_type, "--data-binary", &body, &url]);
    };
    let sample_with = |shows_atomix: fn(&Json) -> bool| {
        wait_until("the sample has the keys and their users", || {
            let sample = sample();
            let has = |list: &str, fields: Json| !matching(&sample[list], &fields).is_empty();
            let is_complete = has("clients", json!({ "user": "but-0", "door": "http" }))
                && has("clients", json!({ "user": "but-1", "door": "grpc" }))
                && has("clients", json!({ "user": "but-2", "door": "pbc" }))
                && has("busiest_keys", json!({ "key": "k" }));
            if is_complete && shows_atomix(&sample) { Ok(sample) } else { Err(sample) }
        })
    };
    under_load(load, || {
        let hidden = sample_with(|sample| sample["notes"].to_string().contains("Atomix maps are hidden"));
        assert!(!hidden.to_string().contains(r#""atomix":true"#), "{hidden}");
        security(&server, "grant atomix.backup on any to admin");
        sample_with(|sample| !matching(&sample["busiest_keys"], &json!({ "key": "atomix" })).is_empty());
    });
    server.warnings();
}

#[test]
fn no_route_serves_a_page_of_another_origin_or_a_foreign_host() {
    let server = Server::start_with(&[("OMBAK_HTTP_ALLOWED_ORIGINS", "https://app.example")]);
    for [name, method, path, body] in operations(&server) {
        let ask =
            |header| ask(&server, &format!("{method} {path}"), &["Content-Type: application/json", header], &body);
        expect_status(if name == "openapi" { 200 } else { 403 }, &ask("Origin: https://other.example"));
        expect_status(421, &ask("Host: other.example"));
        let answer = ask("Origin: https://app.example");
        assert!(answer.starts_with("HTTP/1.1 20"), "{answer}");
        assert_eq!(exact_header(&answer, "Access-Control-Allow-Origin"), "https://app.example");
    }
}

#[test]
fn a_reader_of_changes_ends_with_its_rights() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = start_with_https(dir.path());
    crate::changes::retain(&server, "maps/b", 3_600_000);
    Client::of(&server).write("POST", &key("maps", "k"), json!({}));
    ["add-user bob", "add-source bob 127.0.0.1/32 trust", "enable"]
        .iter()
        .for_each(|command| security(&server, command));
    for permission in ["riak_kv.get", "riak_kv.list_keys"] {
        security(&server, "grant riak_kv.get,riak_kv.list_keys on maps to bob");
        let mut command = ombak();
        command
            .args(["changes", "maps/b", "--follow", "--values", "--user", "bob", "--tls-ca"])
            .arg(dir.path().join("server.pem"));
        command.args(["--host", &server.https.unwrap().to_string()]).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut reader = command.spawn().unwrap();
        assert!(BufReader::new(reader.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap().contains("context"));
        security(&server, &format!("revoke {permission} on maps from bob"));
        for ended in [reader.wait_with_output().unwrap(), command.output().unwrap()] {
            assert!(text(&ended.stderr).contains(permission) && ended.stdout.is_empty(), "{ended:?}");
        }
    }
    server.warnings();
}

#[test]
fn a_watch_ends_with_its_rights() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = start_with_https(dir.path());
    let mut anonymous = Watcher::of(&server, &key("maps", "k"));
    anonymous.state();
    for command in ["add-user bob", "add-source bob 127.0.0.1/32 trust", "grant riak_kv.get on maps to bob", "enable"] {
        security(&server, command);
    }
    let (name, problem) = anonymous.event().unwrap();
    assert_eq!((&name[..], &problem["code"], anonymous.event()), ("error", &json!("no_login"), None));

    let mut watch = ombak();
    watch.args(["watch", "maps/b", "k", "--user", "bob", "--tls-ca"]).arg(dir.path().join("server.pem"));
    watch.args(["--host", &server.https.unwrap().to_string()]);
    let mut watch = watch.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), r#"{"type":null}"#);
    security(&server, "revoke riak_kv.get on maps from bob");
    let ended = watch.wait_with_output().unwrap();
    assert!(text(&ended.stderr).contains("Permission denied") && ended.status.code() == Some(1), "{ended:?}");
    assert!(lines.next().is_none());
    server.warnings();
}

#[test]
fn a_user_who_may_only_write_is_told_to_name_the_data_type() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = start_with_https(dir.path());
    for command in ["add-user bob", "add-source bob 127.0.0.1/32 trust", "grant riak_kv.put on any to bob", "enable"] {
        security(&server, command);
    }
    let authority = dir.path().join("server.pem");
    let update = ["update", "counters/b", "k", "1", "--user", "bob", "--tls-ca", authority.to_str().unwrap()];
    let refused = text(&server.ombak(&update).stderr);
    assert!(refused.contains("'riak_kv.get'") && refused.contains("--as DATATYPE"), "{refused}");
    server.printed(&[&update[..], &["--as", "counter"]].concat());
    let conditional = [r#"{"require":[{"at_least":0}],"increment":1}"#, "--as", "counter"];
    let refused = text(&server.ombak(&[&update[..3], &conditional, &update[4..]].concat()).stderr);
    assert!(refused.contains("'riak_kv.get'"), "{refused}");
    let delete = [r#"{"delete":true}"#, "--as", "counter"];
    let refused = text(&server.ombak(&[&update[..3], &delete, &update[4..]].concat()).stderr);
    assert!(refused.contains("'riak_kv.delete'"), "{refused}");
    server.warnings();
}

#[test]
fn the_status_and_the_list_of_indexes_show_only_indexes_that_the_user_may_list_or_query() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = start_with_https(dir.path());
    for index in ["a", "b"] {
        server.printed(&["search", "create", index, &format!("maps/{index}")]);
    }
    for command in ["add-user bob", "add-source bob 127.0.0.1/32 trust", "enable"] {
        security(&server, command);
    }
    let url = format!("https://{}/v1/status", server.https.unwrap());
    for (grant, expected) in [
        ("riak_kv.get on any", [false, false]),
        ("search.query on index b", [false, true]),
        ("search.admin on index", [true, true]),
    ] {
        security(&server, &format!("grant {grant} to bob"));
        let status = curl_trusting(dir.path(), &["-u", "bob:x", &url]);
        expect_status(200, &status);
        assert_eq!(["search index a", "search index b"].map(|name| status.contains(name)), expected, "{status}");
        let list = curl_trusting(dir.path(), &["-u", "bob:x", &url.replace("status", "search")]);
        expect_status(200, &list);
        assert_eq!([r#""name":"a""#, r#""name":"b""#].map(|name| list.contains(name)), expected, "{list}");
    }
    server.warnings();
}

#[test]
fn browser_credentials_are_allowed_only_for_reads_from_named_origins() {
    for (allowed, is_named) in [("https://app.example", true), ("*", false)] {
        let server = Server::start_with(&[("OMBAK_HTTP_ALLOWED_ORIGINS", allowed)]);
        for (origin, method, expected) in [("app", "GET", is_named), ("app", "DELETE", false), ("other", "GET", false)]
        {
            let (origin, path) = (format!("Origin: https://{origin}.example"), key("maps", "k"));
            let preflight = format!("Access-Control-Request-Method: {method}");
            for response in [
                ask(&server, &format!("{method} {path}"), &[&origin], ""),
                ask(&server, &format!("OPTIONS {path}"), &[&origin, &preflight], ""),
            ] {
                assert_eq!(response.contains("Access-Control-Allow-Credentials: true"), expected, "{response}");
            }
        }
    }
}

#[test]
fn a_listed_origin_may_send_and_read_the_headers_that_clients_need() {
    let mut server = Server::start_with(&[("OMBAK_HTTP_ALLOWED_ORIGINS", "https://app.example")]);
    let origin = "Origin: https://app.example";
    let names = "authorization,content-type,idempotency-key,if-match";
    for [_, method, path, _] in operations(&server) {
        let asked_method = format!("Access-Control-Request-Method: {method}");
        let asked_names = format!("Access-Control-Request-Headers: {names}");
        let preflight = ask(&server, &format!("OPTIONS {path}"), &[origin, &asked_method, &asked_names], "");
        expect_status(204, &preflight);
        assert_eq!(exact_header(&preflight, "Access-Control-Allow-Methods"), method);
        assert_eq!(exact_header(&preflight, "Access-Control-Allow-Headers"), names);
    }
    let read = ask(&server, &format!("GET {}", key("maps", "k")), &[origin], "");
    assert!(exact_header(&read, "Access-Control-Expose-Headers").contains("ETag"), "{read}");

    security(&server, "enable");
    let writable = ask(&server, "GET /writez", &[origin, "Sec-Fetch-Site: cross-site"], "");
    expect_status(200, &writable);
    assert_eq!(exact_header(&writable, "Access-Control-Allow-Origin"), "https://app.example");
    server.warnings();
}

#[test]
fn a_refused_origin_is_logged_at_a_limited_rate() {
    let server = Server::start();
    let preflight = ["Origin: http://localhost:5173", "Access-Control-Request-Method: POST"];
    for _ in 0..20 {
        ask(&server, &format!("OPTIONS {}", key("maps", "k")), &preflight, "");
    }
    expect_status(403, &ask(&server, "GET /v1/types", &["Referer: http://localhost:3000/page?secret"], ""));
    let logged = |port: u16| server.logged(&format!("http://localhost:{port} is not in http_allowed_origins")).len();
    wait_until("the last origin is logged", || logged(3000) == 1);
    assert!((1..20).contains(&logged(5173)), "{}", server.log());
    assert!(server.logged("secret").is_empty());
}
