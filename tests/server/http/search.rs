//! The front ends of search. `tests/suites/search` has the query language, and `indexing` how indexes follow.

use bytes::Bytes;
use ombak::internals::erlang::{Term, external};
use ombak::internals::message::generated::*;
use prost::Message;
use serde_json::{Value as Json, json};

use super::{ask, curl_trusting, exact_header, expect_status, start_with_https};
use crate::support::{Server, error_frame, text};
use crate::v1::Client;

const JSON: &str = "Content-Type: application/json";
const XML: &str = "Content-Type: application/xml";
const FORM: &str = "Content-Type: application/x-www-form-urlencoded";

/// Makes the index `i` of two maps and a JSON object. Its first query waits for them.
fn filled(server: Server) -> Server {
    for (key, age) in [("ann", 31), ("bo", 17)] {
        let update = json!({ "update": { "age_counter": age, "likes_set": { "add": ["<tea>", key] } } });
        server.printed(&["update", "maps/users", key, &update.to_string()]);
    }
    let boat = r#"{"length_f": 9.1, "serial_l": 9007199254740993, "afloat_b": true, "name_s": "a\u001b&"}"#;
    expect_status(204, &ask(&server, "PUT /buckets/boats/keys/gull", &[JSON], boat));
    server.printed(&["search", "create", "i", "maps/users", "boats"]);
    server
}

/// The status and the body.
fn told(server: &Server, line: &str, headers: &[&str], body: &str) -> String {
    let answer = ask(server, line, headers, body);
    format!("{} {}", &answer[9..12], answer.split_once("\r\n\r\n").unwrap().1)
}

fn some(text: &str) -> Option<Bytes> {
    Some(text.to_owned().into())
}

fn query(q: &str) -> RpbSearchQueryReq {
    RpbSearchQueryReq { q: some(q), index: some("i"), ..Default::default() }
}

#[test]
fn answers_have_the_forms_of_solr() {
    let server = filled(Server::start());
    let path = "GET /solr/i/select?q=*:*&rows=2&fl=*_?,likes_set&omitHeader=true&facet=on&facet.field=age_counter&facet.missing=true";
    let xml = concat!(
        "200 <?xml version=\"1.0\" encoding=\"UTF-8\"?>\n",
        r#"<response><result name="response" numFound="3" start="0" maxScore="1.0"><doc><float name="length_f">9.1</float>"#,
        r#"<long name="serial_l">9007199254740993</long><bool name="afloat_b">true</bool><str name="name_s">a#27;&amp;</str></doc>"#,
        r#"<doc><arr name="likes_set"><str>&lt;tea&gt;</str><str>ann</str></arr></doc></result><lst name="facet_counts">"#,
        r#"<lst name="facet_queries"></lst><lst name="facet_fields"><lst name="age_counter"><int name="17">1</int>"#,
        r#"<int name="31">1</int><int>1</int></lst></lst><lst name="facet_dates"></lst><lst name="facet_ranges"></lst>"#,
        "<lst name=\"facet_intervals\"></lst></lst></response>\n",
    );
    assert_eq!(told(&server, path, &[], ""), xml);
    assert!(told(&server, &format!("{path}&wt=json"), &[], "").contains(r#"["17",1,"31",1,null,1]"#));
    assert!(told(&server, &format!("{path}&wt=json&json.nl=map"), &[], "").contains(r#"{"17":1,"31":1,"":1}"#));

    let form = "q=age_counter:17&wt=json&sort=_yz_rk+asc&fl=_yz_id&fl=age_counter";
    let answer = ask(&server, "POST /search/query/i?rows=0", &[FORM], form);
    assert_eq!(exact_header(&answer, "Content-Type"), "application/json; charset=UTF-8");
    let answer: Json = serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap();
    assert_eq!(answer["responseHeader"]["params"]["fl"], json!(["_yz_id", "age_counter"]));
    let docs = json!([{ "_yz_id": "1*maps*users*bo*1", "age_counter": 17 }]);
    assert_eq!(answer["response"], json!({ "numFound": 1, "start": 0, "docs": docs }));
    expect_status(415, &ask(&server, "POST /search/query/i", &[JSON], form));
    expect_status(404, &ask(&server, "GET /search/query/other?q=*:*", &[], ""));
    for (parameter, expected) in [
        ("q=", r#"200 {"response":{"numFound":0,"start":0,"maxScore":0.0,"docs":[]}}"#),
        ("q=counter:many", r#"400 {"error":{"msg":"Invalid Number: many","code":400}}"#),
        ("hl=on", r#"400 {"error":{"msg":"the parameter hl=on is not supported","code":400}}"#),
    ] {
        let line = format!("GET /search/query/i?wt=json&omitHeader=true&{parameter}");
        assert_eq!(told(&server, &line, &[], "").trim_end(), expected);
    }
}

#[test]
fn indexes_schemas_and_extractors_answer_as_in_riak() {
    let server = filled(Server::start());
    let schema = &told(&server, "GET /search/schema/_yz_default", &[], "")[4..];
    let attached = r#"409 Can't delete index with associate buckets [<<"boats">>,{<<"maps">>,<<"users">>}]"#;
    for (line, header, body, expected) in [
        ("PUT /search/index/j", JSON, r#"{"schema":"s"}"#, "400 Schema s does not exist\n"),
        ("PUT /search/index/j", JSON, r#"{"n_val":0}"#, "400 Bad n_val given 0\n"),
        (
            "PUT /search/index/j",
            JSON,
            r#"{"shema":"s"}"#,
            "400 Unknown index property shema: expected schema or n_val\n",
        ),
        ("PUT /search/index/a%2Fb", JSON, "", "400 Invalid character in index name a/b\n"),
        ("GET /search/index/j", JSON, "", "404 not found\n"),
        ("PUT /search/schema/s", XML, "<schema/>", "400 Error storing schema: uniqueKey\n"),
        ("PUT /search/schema/s", JSON, schema, "415 The body must be application/xml.\n"),
        ("PUT /search/schema/s", XML, schema, "204 "),
        ("PUT /search/index/j", JSON, r#"{"schema":"s","n_val":2}"#, "204 "),
        ("GET /search/index/j", JSON, "", r#"200 {"n_val":2,"name":"j","schema":"s"}"#),
        ("DELETE /search/index/j", JSON, "", "204 "),
        ("DELETE /search/index/j", JSON, "", "204 "),
        ("GET /search/index", JSON, "", r#"200 [{"n_val":3,"name":"i","schema":"_yz_default"}]"#),
        ("DELETE /search/index/i", JSON, "", attached),
        ("PUT /search/extract", JSON, r#"{"a":{"b":[1,[2.50]],"c":null}}"#, r#"200 {"a.b":"1","a.b":"2.5"}"#),
        ("PUT /search/extract", "yz-extractor: yz_xml_extractor", "<a b='1'>&lt;</a>", r#"200 {"a@b":"1","a":"<"}"#),
        ("PUT /search/extract", JSON, "", "400 no content was given\n"),
        ("PUT /search/extract", "Content-Type: a/b", "x", "500 no extractor registered for content-type a/b\n"),
    ] {
        assert_eq!(told(&server, line, &[header], body), expected, "{line}");
    }
}

#[test]
fn protocol_buffers_have_text_for_all_values_and_riaks_errors() {
    let server = filled(Server::start());
    let mut connection = server.connect();
    let fl = vec!["length_f".into(), "afloat_b".into(), "likes_set".into()];
    let request = RpbSearchQueryReq { fl, sort: some("age_counter desc"), start: Some(1), ..query("*:*") };
    let reply = RpbSearchQueryResp::decode(&connection.call(27, &request.encode_to_vec()).1[..]).unwrap();
    let pair = |pair: &RpbPair| format!("{}={} ", text(pair.key()), text(pair.value()));
    let docs: Vec<String> = reply.docs.iter().map(|doc| doc.fields.iter().map(pair).collect()).collect();
    let expected = ["likes_set=<tea> likes_set=bo ", "length_f=9.09999999999999964473e+00 afloat_b=true "];
    assert_eq!(docs, expected.map(|fields| format!("score=1.00000000000000000000e+00 {fields}")));
    assert_eq!((reply.num_found, reply.max_score), (Some(3), Some(1.0)));

    let index = Some(RpbYokozunaIndex { name: some("a/b"), ..Default::default() });
    let schema = Some(RpbYokozunaSchema { name: some("s"), content: some("\0") });
    let unknown = RpbYokozunaIndexGetReq { name: some("j") }.encode_to_vec();
    for (code, payload, expected) in [
        (27, query("").encode_to_vec(), "Missing query"),
        (27, query("counter:x").encode_to_vec(), "Query unsuccessful check the logs. Invalid Number: x"),
        (27, RpbSearchQueryReq { index: some("j"), ..query("x") }.encode_to_vec(), r#"No index <<"j">> found."#),
        (54, unknown.clone(), "notfound"),
        (57, unknown.clone(), "notfound"),
        (58, unknown, "notfound"),
        (56, RpbYokozunaIndexPutReq { index, timeout: None }.encode_to_vec(), "Invalid character in index name"),
        (
            60,
            RpbYokozunaSchemaPutReq { schema }.encode_to_vec(),
            "Error storing schema failed to parse bad_character at byte 0\n",
        ),
    ] {
        assert_eq!(connection.call(code, &payload), error_frame(expected), "{expected}");
    }
}

#[test]
fn a_search_is_the_input_of_a_job() {
    let server = filled(Server::start());
    let run = |inputs: &str| told(&server, "POST /mapred", &[JSON], &format!(r#"{{"inputs":{inputs},"query":[]}}"#));
    let found = r#"200 [["boats","gull",{}],["users","ann",{},"maps"]]"#;
    assert_eq!(run(r#"{"index":"i","query":"*:*","filter":"-_yz_rk:bo"}"#), found);
    assert_eq!(run(r#"{"module":"yokozuna","function":"mapred_search","arg":["i","-_yz_rk:bo"]}"#), found);
    assert_eq!(run(r#"{"bucket":"i","query":"counter:x"}"#), r#"500 {"error":"Invalid Number: x"}"#);
    assert!(run(r#"{"index":"i","query":"*:*","filter":7}"#).contains("must be strings"));

    let arguments = [Term::binary(b"i"), Term::binary(b"age_counter:17")];
    let function = ["modfun", "yokozuna", "mapred_search"].map(Term::atom);
    for inputs in
        [[&[Term::atom("search")], &arguments[..]].concat(), [&function[..], &[Term::List(arguments.into())]].concat()]
    {
        let job = [("inputs", Term::Tuple(inputs)), ("query", Term::List(Vec::new()))];
        let job = external::encode_list(&job.map(|(name, value)| Term::Tuple(vec![Term::atom(name), value]))).unwrap();
        let request = RpbMapRedReq { request: Some(job.into()), content_type: some("application/x-erlang-binary") };
        let (code, results) = server.connect().call(23, &request.encode_to_vec());
        let results = String::from_utf8_lossy(&results);
        assert!(code == 24 && results.contains("\x02bo") && !results.contains("ann"), "{results}");
    }
}

#[test]
fn v1_has_pages_of_hits_with_their_objects() {
    let server = filled(Server::start());
    let mut client = Client::of(&server);
    let page = client.get("/v1/search/i?limit=2&fields=serial_l,age_counter&values=true&json=true");
    let hits = json!([
        { "type": "default", "bucket": "boats", "key": "gull", "score": 1, "fields": { "serial_l": "9007199254740993" } },
        { "type": "maps", "bucket": "users", "key": "ann", "score": 1, "fields": { "age_counter": 31 } },
    ]);
    assert_eq!([&page["total"], &page["hits"], &page["next"]], [&json!(3), &hits, &json!(2)]);
    assert_eq!(page["objects"][0]["siblings"][0]["json"]["length_f"], 9.1);
    assert_eq!(page["objects"][1]["value"]["likes_set"], json!(["<tea>", "ann"]));
    let last = client.get("/v1/search/i?start=2");
    assert_eq!([&last["hits"][0]["key"], &last["next"], &last["objects"]], [&json!("bo"), &Json::Null, &Json::Null]);
    let none = client.get("/v1/search/i?q=ann&default_field=likes_set&filter=age_counter:17&values=true");
    assert_eq!(none, json!({ "total": 0, "hits": [], "objects": [], "next": null }));
    assert_eq!(client.refused("GET", "/v1/search/i?q=(", ""), "422 invalid");
    assert_eq!(client.refused("GET", "/v1/search/j", ""), "404 no_such_index");
}

#[test]
fn a_large_answer_is_whole_or_refused_and_large_objects_shorten_a_page() {
    let server =
        Server::start_with(&[("OMBAK_FRAME_SIZE_BYTES_MAX", "3000000"), ("OMBAK_OBJECT_SIZE_BYTES_MAX", "1500000")]);
    let value = json!({ "x_ss": vec!["x".repeat(30_000); 30] }).to_string();
    for (bucket, key) in [("a", 1), ("a", 2), ("b", 3), ("b", 4), ("b", 5), ("b", 6)] {
        expect_status(204, &ask(&server, &format!("PUT /buckets/{bucket}/keys/{key}"), &[JSON], &value));
    }
    server.printed(&["search", "create", "i", "a", "b"]);
    let mut client = Client::of(&server);
    assert_eq!(client.get("/v1/search/i?limit=3")["hits"][2]["fields"].to_string(), value);
    assert_eq!(client.refused("GET", "/v1/search/i", ""), "422 too_large");
    let page = client.get("/v1/search/i?fields=_yz_rk&values=true");
    let [hits, objects] = ["hits", "objects"].map(|name| page[name].as_array().unwrap().len());
    assert_eq!((hits, objects, &page["next"]), (4, 4, &json!(4)));
}

#[test]
fn commands_create_query_and_delete() {
    let server = filled(Server::start());
    let refusal = |arguments: &str| {
        let output = server.ombak(&arguments.split(' ').collect::<Vec<_>>());
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        text(&output.stderr)
    };
    let page = server.ombak(&["search", "query", "i", "--limit", "1", "--fields", "name_s"]);
    assert_eq!(text(&page.stdout), "default/boats\tgull\t{\"name_s\":\"a\\u001b&\"}\n");
    assert!(text(&page.stderr).contains("there are 3 hits: use --start 1"), "{page:?}");
    assert!(refusal("search query i a_s:(").contains(": Cannot parse 'a_s:('"));
    assert!(refusal("search create j boats").contains("boats is already attached to the index \"i\""));
    assert!(refusal("search create j none/b").contains("bucket type"));
    assert!(refusal("search delete j").contains("no such search index"));
    let writes =
        || server.printed(&["status", "--json"]).lines().find(|it| it.contains("rows_put")).unwrap().to_owned();
    let before = writes();
    assert!(refusal("search delete i boats").contains("associate buckets"));
    assert_eq!(writes(), before, "a refused delete has detached a bucket");
    assert!(server.printed(&["search", "query", "i", "gull", "--df", "_yz_rk"]).contains("default/boats"));
    assert!(refusal("search create _yz_default --schema none").contains("uses a schema with that name"));
    server.printed(&["search", "delete", "i", "boats", "maps/users"]);

    server.printed(&["props", "set", "maps/users", r#"{"props": {"n_val": 1}}"#]);
    assert!(refusal("search create own maps/users boats").contains("boats must have the same n_val as the index (1)"));
    assert_eq!(server.printed(&["search", "list"]), "");
    let schema = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suites/search/tickets.xml");
    server.printed(&["search", "create", "own", "maps/users", "--schema", schema]);
    assert_eq!(server.printed(&["search", "list"]), "own\town\n");
    assert_eq!(server.printed(&["search", "query", "own", "all:BO"]), "maps/users\tbo\t{\"state_register\":\"new\"}\n");
}

#[test]
fn each_route_needs_its_grants() {
    let dir = tempfile::tempdir().unwrap();
    let server = filled(start_with_https(dir.path()));
    let security =
        |command: &str| server.printed(&["security"].into_iter().chain(command.split(' ')).collect::<Vec<_>>());
    for command in ["add-user u", "add-source u 127.0.0.1/32 trust", "grant search.query on index other to u", "enable"]
    {
        security(command);
    }
    let job = r#"{"inputs":{"module":"yokozuna","function":"mapred_search","arg":["i","*:*"]},"query":[]}"#;
    for (method, path, body, grants) in [
        ("GET", "/search/query/i?q=*:*", "", &["search.query on index i"][..]),
        ("PUT", "/search/index/j", "", &["search.admin on index"]),
        ("GET", "/search/index", "", &["search.admin on index"]),
        ("GET", "/search/schema/_yz_default", "", &["search.admin on schema"]),
        ("POST", "/mapred", job, &["riak_kv.mapreduce on any", "search.query on index i"]),
        (
            "GET",
            "/v1/search/i?values=true",
            "",
            &["search.query on index i", "riak_kv.get on default boats", "riak_kv.get on maps users"],
        ),
    ] {
        let url = format!("https://{}{path}", server.https.unwrap());
        let answer = || curl_trusting(dir.path(), &["-u", "u:x", "-X", method, "-d", body, &url]);
        for grant in grants {
            expect_status(403, &answer());
            security(&format!("grant {grant} to u"));
        }
        assert!(answer().starts_with("HTTP/1.1 20"), "{path}");
        grants.iter().for_each(|grant| drop(security(&format!("revoke {grant} from u"))));
    }
}

#[test]
fn a_delete_that_may_not_detach_all_buckets_attaches_again_only_what_it_has_detached() {
    let dir = tempfile::tempdir().unwrap();
    let server = filled(start_with_https(dir.path()));
    for command in [
        "add-user u",
        "add-source u 127.0.0.1/32 trust",
        "grant search.admin,riak_core.get_bucket on any to u",
        "grant riak_core.get_bucket,riak_core.set_bucket on default boats to u",
        "enable",
    ] {
        server.printed(&["security"].into_iter().chain(command.split(' ')).collect::<Vec<_>>());
    }
    let mut delete = crate::support::ombak();
    delete.args(["search", "delete", "i", "boats", "maps/users", "--user", "u", "--tls-ca"]);
    delete.arg(dir.path().join("server.pem")).args(["--host", &server.https.unwrap().to_string()]);
    let refusal = text(&delete.output().unwrap().stderr);
    assert!(refusal.contains("riak_core.set_bucket") && !refusal.contains("attached again"), "{refusal}");
    let url = format!("https://{}/types/default/buckets/boats/props", server.https.unwrap());
    assert!(curl_trusting(dir.path(), &["-u", "u:x", &url]).contains(r#""search_index":"i""#));
}

#[test]
fn without_search_its_requests_are_unknown() {
    let server = Server::start_with(&[("OMBAK_SEARCH", "false")]);
    for code in [27, 28, 54, 55, 56, 57, 58, 59, 60] {
        assert_eq!(server.connect().call(code, b"\xff"), error_frame(&format!("Unknown message code: {code}")));
    }
    expect_status(404, &ask(&server, "GET /search/index", &[], ""));
    assert!(!told(&server, "GET /", &[], "").contains("yz_wm"));
    assert_eq!(Client::of(&server).refused("GET", "/v1/search/i", ""), "403 disabled");
    assert!(text(&server.ombak(&["search", "list"]).stderr).contains("search is off"));
}

#[test]
fn extracting_too_much_returns_413_with_the_limit() {
    let server = Server::start();
    // The second value is small, but each extracted field repeats its long name.
    let repeated = format!(r#"{{"{}":[{}1]}}"#, "n".repeat(200), "1,".repeat(25_000));
    for value in [" ".repeat(5 << 20), repeated] {
        let response = super::ask(&server, "PUT /search/extract", &[JSON], &value);
        assert!(response.starts_with("HTTP/1.1 413 ") && response.contains("4194304 bytes"), "{response}");
    }
}

fn store_boat(server: &Server, key: &str, content_type: &str, value: &str) {
    let content = RpbContent { value: value.to_owned().into(), content_type: some(content_type), ..Default::default() };
    let put = RpbPutReq { bucket: some("boats"), key: some(key), content: Some(content), ..Default::default() };
    server.connect().call(11, &put.encode_to_vec());
}

#[test]
fn consistent_riak_queries_find_all_json_and_xml_content_types() {
    let server = filled(Server::start());
    let (json, xml) = (r#"{"kind_s":"tug"}"#, "<kind_s>tug</kind_s>");
    let objects = [
        ("application/json; charset=utf-8", json),
        ("Application/JSON ;a=b", json),
        ("application/vnd.api+json", json),
        ("application/atom+xml", xml),
    ];
    store_boat(&server, "other", "application/octet-stream; a=b+json", json);
    for (count, (content_type, value)) in (1..).zip(objects) {
        store_boat(&server, &format!("k{count}"), content_type, value);
        let found = told(&server, "GET /search/query/i?wt=json&q=kind_s:tug&consistent=true", &[], "");
        assert!(found.contains(&format!(r#""numFound":{count},"#)), "{content_type}: {found}");
    }
    expect_status(400, &ask(&server, "GET /search/query/i?q=*:*&consistent=maybe", &[], ""));
}

#[test]
fn indexing_problems_explain_how_to_correct_a_value() {
    let mut server = filled(Server::start());
    for (value, state, advice) in [
        (r#"{"ok_b":"yes"}"#, "incomplete", "indexed as false: store true"),
        (r#"{"n_i":2147483648}"#, "missing", "exceeds 32 bits, so use the type long"),
        (r#"{"at_dt":"2020-01-01"}"#, "missing", "2014-06-15T12:30:45Z"),
    ] {
        store_boat(&server, "k", "application/json", value);
        let page = Client::of(&server).get("/v1/search/i/problems?consistent=true");
        assert_eq!(page["objects"][0]["state"], state, "{page}");
        assert!(page["objects"][0]["reasons"][0].as_str().unwrap().contains(advice), "{page}");
    }
    assert_eq!(server.warnings().iter().filter(|line| line.contains("rejected an object")).count(), 2);
}

#[test]
fn commands_name_excluded_buckets_and_explain_how_to_move_a_bucket() {
    let server = Server::start();
    let run = |line: &str, status, expected: &str| {
        let output = server.ombak(&line.replace('\'', "").split(' ').collect::<Vec<_>>());
        assert!(output.status.code() == Some(status) && text(&output.stderr).contains(expected), "{line}: {output:?}");
    };
    run("search create p maps/p", 0, "");
    run("search delete p maps/p", 0, "");
    run("search create q maps/q sets/q", 0, "");
    run("search create p maps/same --type maps", 0, "(2 in total): maps/p, maps/q. ");
    run("search delete p maps/q", 1, "maps/q belongs to a different index, \"q\"");
    run("search create p --schema none", 1, "`ombak search delete p`");
    let detach = r#"props set maps/fresh '{"props":{"search_index":"_dont_index_"}}'"#;
    run("search create q maps/fresh", 1, detach);
    run(detach, 0, "");
    run("search create q maps/fresh", 0, "");
}
