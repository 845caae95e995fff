//! Runs every operation that Riak's protocol and HTTP share, on the same objects through both. What a client writes
//! through one, the other shows, with the same contexts, vclocks and continuations. gRPC is not here, because its maps
//! are different objects.

mod data_types;

use std::io::{Read, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::generated::rpb_index_req::IndexQueryType;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};
use serde_json::{Value, json};

use crate::requests;
use crate::requests::{
    counter, delete, fetch, get, gset, hll, in_counter, in_flag, in_map, in_register, in_set, map, set, update,
};
use crate::support::{Connection, Server, text};

/// An HTTP response.
struct Answer {
    status: u16,
    head: String,
    body: Vec<u8>,
}

impl Answer {
    /// The value of a header, if the response has it.
    fn header(&self, name: &str) -> Option<&str> {
        let line =
            self.head.lines().find(|line| line.to_lowercase().starts_with(&format!("{}:", name.to_lowercase())))?;
        Some(line[name.len() + 1..].trim())
    }

    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }
}

/// A server, with a connection for each protocol.
struct FrontEnds {
    server: Server,
    pbc: Connection,
}

impl FrontEnds {
    fn open() -> Self {
        let server = Server::start();
        server.create_type("plain", r#"{"allow_mult":true}"#);
        let pbc = server.connect();
        Self { server, pbc }
    }

    /// Sends a request over HTTP 1.0. The server then ends the response by closing the connection.
    #[track_caller]
    fn http(&self, request_line: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        let mut request = format!("{request_line} HTTP/1.0\r\nContent-Length: {}\r\n", body.len());
        headers.iter().for_each(|(name, value)| request.push_str(&format!("{name}: {value}\r\n")));
        let mut stream = Connection::open(self.server.http.unwrap()).stream;
        stream.write_all(format!("{request}\r\n{body}").as_bytes()).unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).unwrap();
        let end = answer.windows(4).position(|end| end == b"\r\n\r\n").expect("a head");
        let head = text(&answer[..end]);
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        Answer { status, head, body: answer.split_off(end + 4) }
    }

    #[track_caller]
    fn get(&self, path: &str) -> Answer {
        let answer = self.http(&format!("GET {path}"), &[], "");
        assert_eq!(answer.status, 200, "{path}: {} {:?}", answer.head, answer.body);
        answer
    }

    #[track_caller]
    fn post_json(&self, path: &str, body: &Value) -> Answer {
        let answer = self.http(&format!("POST {path}"), &[("Content-Type", "application/json")], &body.to_string());
        assert!(answer.status < 300, "{path}: {} {}", answer.head, text(&answer.body));
        answer
    }

    #[track_caller]
    fn found(&mut self, bucket_type: &str, key: &str) -> RpbGetResp {
        match self.pbc.ask(&get(bucket_type, "b", key)) {
            Reply::Get(reply) => reply,
            other => panic!("{other:?}"),
        }
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn pair(name: &str, value: &str) -> RpbPair {
    RpbPair { key: Some(bytes(name)), value: Some(bytes(value)) }
}

#[test]
fn objects_are_the_same_through_both_front_ends() {
    let mut front_ends = FrontEnds::open();
    let headers = [
        ("Content-Type", "text/html; charset=utf-8"),
        ("Content-Encoding", "x-mine"),
        ("X-Riak-Meta-Colour", "red"),
        ("X-Riak-Index-n_int", "7"),
        ("Link", "</buckets/other/keys/o%2F1>; riaktag=\"next\""),
    ];
    assert_eq!(front_ends.http("PUT /types/plain/buckets/b/keys/one", &headers, "<p>").status, 204);
    let found = front_ends.found("plain", "one");
    let [content] = &found.content[..] else { panic!("{found:?}") };
    assert_eq!(content.value, "<p>");
    assert_eq!([&content.content_type, &content.charset], [&Some(bytes("text/html")), &Some(bytes("utf-8"))]);
    assert_eq!(content.content_encoding, Some(bytes("x-mine")));
    assert_eq!(content.usermeta, [pair("X-Riak-Meta-Colour", "red")]);
    assert_eq!(content.indexes, [pair("n_int", "7")]);
    let link = RpbLink { bucket: Some(bytes("other")), key: Some(bytes("o/1")), tag: Some(bytes("next")) };
    assert_eq!(content.links, [link]);

    // HTTP shows the same content. Its vclock is valid in the other protocol.
    let shown = front_ends.get("/types/plain/buckets/b/keys/one");
    assert_eq!(shown.header("ETag").unwrap().trim_matches('"'), text(content.vtag.as_ref().unwrap()));
    let vclock = BASE64.decode(shown.header("X-Riak-Vclock").unwrap()).unwrap();
    assert_eq!(found.vclock.as_deref(), Some(&vclock[..]));
    let written = RpbPutReq {
        bucket: Some(bytes("b")),
        key: Some(bytes("one")),
        r#type: Some(bytes("plain")),
        vclock: Some(vclock.into()),
        content: Some(RpbContent { value: "<q>".into(), vtag: None, ..content.clone() }),
        ..RpbPutReq::default()
    };
    assert!(matches!(front_ends.pbc.ask(&Request::Put(Box::new(written))), Reply::Put(_)));
    let changed = front_ends.get("/types/plain/buckets/b/keys/one");
    assert_eq!(changed.body, b"<q>");
    for name in ["Content-Type", "Content-Encoding", "X-Riak-Meta-Colour", "X-Riak-Index-n_int", "Link"] {
        assert_eq!(changed.header(name), shown.header(name), "{name}");
    }

    // Neither writer has read the object, so both values stay.
    assert!(matches!(front_ends.pbc.ask(&requests::put("plain", "b", "two", "x")), Reply::Put(_)));
    assert_eq!(
        front_ends.http("PUT /types/plain/buckets/b/keys/two", &[("Content-Type", "text/plain")], "y").status,
        204
    );
    let siblings = front_ends.found("plain", "two").content;
    let listed = front_ends.http("GET /types/plain/buckets/b/keys/two", &[], "");
    assert_eq!((listed.status, siblings.len()), (300, 2));
    for sibling in siblings {
        let vtag = text(&sibling.vtag.unwrap());
        assert!(text(&listed.body).contains(&vtag));
        assert_eq!(front_ends.get(&format!("/types/plain/buckets/b/keys/two?vtag={vtag}")).body, sibling.value);
    }

    assert!(matches!(front_ends.pbc.ask(&delete("plain", "one")), Reply::Delete));
    assert_eq!(front_ends.http("GET /types/plain/buckets/b/keys/one", &[], "").status, 404);
    assert_eq!(front_ends.http("DELETE /types/plain/buckets/b/keys/two", &[], "").status, 204);
    assert!(front_ends.found("plain", "two").content.is_empty());
}

#[test]
fn lists_queries_and_jobs_find_the_same() {
    let mut front_ends = FrontEnds::open();
    for number in 1..=5 {
        let headers = [("Content-Type", "text/plain"), ("X-Riak-Index-n_int", &number.to_string())];
        assert_eq!(
            front_ends.http(&format!("PUT /buckets/b/keys/k{number}"), &headers, &number.to_string()).status,
            204
        );
    }
    assert_eq!(front_ends.get("/buckets?buckets=true").json(), json!({ "buckets": ["b"] }));
    let Reply::ListBuckets(buckets) = front_ends.pbc.ask(&Request::ListBuckets(RpbListBucketsReq::default())) else {
        panic!()
    };
    assert_eq!(buckets.buckets, ["b"]);
    let mut keys = front_ends.get("/buckets/b/keys?keys=true").json()["keys"].as_array().unwrap().clone();
    keys.sort_by_key(ToString::to_string);
    assert_eq!(keys, ["k1", "k2", "k3", "k4", "k5"]);
    let mut listed = Vec::new();
    let list = Request::ListKeys(RpbListKeysReq { bucket: Some(bytes("b")), ..RpbListKeysReq::default() });
    let mut part = front_ends.pbc.ask(&list);
    loop {
        let Reply::ListKeys(found) = &part else { panic!("{part:?}") };
        listed.extend(found.keys.iter().map(|key| Value::from(text(key))));
        if found.done() {
            break;
        }
        let (code, payload) = front_ends.pbc.receive();
        part = Reply::decode(code, payload.into()).unwrap();
    }
    listed.sort_by_key(ToString::to_string);
    assert_eq!(listed, keys);

    // HTTP returns the first page, and its continuation works in the other protocol.
    let page = front_ends.get("/buckets/b/index/n_int/1/9?max_results=2&return_terms=true").json();
    assert_eq!(page["results"], json!([{ "1": "k1" }, { "2": "k2" }]));
    let query = RpbIndexReq {
        bucket: Some(bytes("b")),
        index: Some(bytes("n_int")),
        qtype: Some(IndexQueryType::Range.into()),
        range_min: Some(bytes("1")),
        range_max: Some(bytes("9")),
        max_results: Some(2),
        continuation: Some(bytes(page["continuation"].as_str().unwrap())),
        ..RpbIndexReq::default()
    };
    let Reply::Index(next) = front_ends.pbc.ask(&Request::Index(Box::new(query))) else { panic!() };
    assert_eq!(next.keys, ["k3", "k4"]);
    let token = text(&next.continuation.unwrap()).replace('+', "%2B").replace('=', "%3D");
    let last = front_ends.get(&format!("/buckets/b/index/n_int/1/9?max_results=2&continuation={token}")).json();
    assert_eq!(last, json!({ "keys": ["k5"] }));

    let function = |kind: &str, function: &str| json!({ kind: { "language": "erlang", "module": "riak_kv_mapreduce", "function": function } });
    let phases = [
        function("map", "map_object_value"),
        function("reduce", "reduce_string_to_integer"),
        function("reduce", "reduce_sum"),
    ];
    let job = json!({ "inputs": "b", "query": phases });
    assert_eq!(front_ends.post_json("/mapred", &job).json(), json!([15]));
    let request =
        RpbMapRedReq { request: Some(bytes(&job.to_string())), content_type: Some(bytes("application/json")) };
    let Reply::MapReduce(result) = front_ends.pbc.ask(&Request::MapReduce(request)) else { panic!() };
    assert_eq!(result.response.unwrap(), "[15]");
}

#[test]
fn properties_are_the_same_through_both_front_ends() {
    let mut front_ends = FrontEnds::open();
    let change = json!({ "props": { "n_val": 5, "r": "all", "precommit": [{ "mod": "m", "fun": "f" }] } });
    let answer = front_ends.http("PUT /buckets/b/props", &[("Content-Type", "application/json")], &change.to_string());
    assert_eq!(answer.status, 204);
    let asked = RpbGetBucketReq { bucket: Some(bytes("b")), ..RpbGetBucketReq::default() };
    let Reply::Bucket(found) = front_ends.pbc.ask(&Request::GetBucket(asked)) else { panic!() };
    let found = found.props;
    assert_eq!((found.n_val, found.r, found.precommit.len()), (Some(5), Some(u32::MAX - 3), 1));
    let change = RpbBucketProps { allow_mult: Some(true), ..RpbBucketProps::default() };
    let change = RpbSetBucketReq { bucket: Some(bytes("b")), props: Some(change), ..RpbSetBucketReq::default() };
    assert!(matches!(front_ends.pbc.ask(&Request::SetBucket(Box::new(change))), Reply::SetBucket));
    let props = &front_ends.get("/buckets/b/props").json()["props"];
    assert_eq!([&props["n_val"], &props["r"], &props["allow_mult"]], [&json!(5), &json!("all"), &json!(true)]);
    assert_eq!(front_ends.http("DELETE /buckets/b/props", &[], "").status, 204);
    assert_eq!(front_ends.get("/buckets/b/props").json()["props"]["n_val"], 3);
    let json = [("Content-Type", "application/json")];
    assert_eq!(front_ends.http("PUT /buckets/b/props", &json, r#"{"props":{"w":"one"}}"#).status, 204);
    let reset = RpbResetBucketReq { bucket: Some(bytes("b")), ..RpbResetBucketReq::default() };
    assert!(matches!(front_ends.pbc.ask(&Request::ResetBucket(reset)), Reply::ResetBucket));
    assert_eq!(front_ends.get("/buckets/b/props").json()["props"]["w"], "quorum");

    // These are the properties of a bucket type.
    assert_eq!(front_ends.http("PUT /types/plain/props", &json, r#"{"props":{"dw":"all"}}"#).status, 204);
    let asked = RpbGetBucketTypeReq { r#type: Some(bytes("plain")) };
    let Reply::Bucket(found) = front_ends.pbc.ask(&Request::GetBucketType(asked)) else { panic!() };
    assert_eq!(found.props.dw, Some(u32::MAX - 3));
    let change = RpbBucketProps { notfound_ok: Some(false), ..RpbBucketProps::default() };
    let change = RpbSetBucketTypeReq { r#type: Some(bytes("plain")), props: Some(change) };
    assert!(matches!(front_ends.pbc.ask(&Request::SetBucketType(Box::new(change))), Reply::SetBucket));
    let props = &front_ends.get("/types/plain/props").json()["props"];
    assert_eq!([&props["dw"], &props["notfound_ok"]], [&json!("all"), &json!(false)]);
}

#[test]
fn data_types_are_the_same_through_both_front_ends() {
    let mut front_ends = FrontEnds::open();
    let inner = in_map("m", &[], &[in_flag("f", true)]);
    let fields = [in_counter("c", 2), in_set("s", &["x", "y"], &[]), in_register("r", "v"), inner];
    for (bucket_type, operation, again, value) in [
        ("counters", counter(5), json!(-2), json!(3)),
        ("sets", set(&["a", "b"], &[]), json!({ "add": "c" }), json!(["a", "b", "c"])),
        ("gsets", gset(&["a"]), json!({ "add_all": ["b", "a"] }), json!(["a", "b"])),
        ("hlls", hll(&["a", "b"]), json!({ "add": "c" }), json!(3)),
        (
            "maps",
            map(&[], &fields),
            json!({ "update": { "c_counter": 1, "m_map": { "update": { "g_flag": "disable" } } } }),
            json!({ "c_counter": 3, "m_map": { "f_flag": true, "g_flag": false }, "r_register": "v", "s_set": ["x", "y"] }),
        ),
    ] {
        assert!(matches!(front_ends.pbc.ask(&update(bucket_type, "k", operation)), Reply::DtUpdate(_)));
        let path = format!("/types/{bucket_type}/buckets/b/datatypes/k");
        front_ends.post_json(&path, &again);
        let shown = front_ends.get(&path).json();
        assert_eq!(shown["value"], value, "{bucket_type}");
        let Reply::DtFetch(found) = front_ends.pbc.ask(&fetch(bucket_type, "k")) else { panic!() };
        let context = found.context.map(|context| BASE64.encode(context));
        assert_eq!(shown.get("context").and_then(Value::as_str), context.as_deref(), "{bucket_type}");
    }

    // HTTP returned this context, and a remove in the other protocol uses it. It removes only what the context covers.
    let seen = front_ends.get("/types/sets/buckets/b/datatypes/k").json();
    assert!(matches!(front_ends.pbc.ask(&update("sets", "k", set(&["a"], &[]))), Reply::DtUpdate(_)));
    let removal = json!({ "remove_all": ["a", "b"], "context": seen["context"] });
    front_ends.post_json("/types/sets/buckets/b/datatypes/k", &removal);
    assert_eq!(front_ends.get("/types/sets/buckets/b/datatypes/k").json()["value"], json!(["a", "c"]));
    let Reply::DtFetch(found) = front_ends.pbc.ask(&fetch("maps", "k")) else { panic!() };
    let removal = map(&[requests::field("s", MapFieldType::Set)], &[]);
    let removal = requests::update_with("maps", "k", removal, &found.context.unwrap());
    assert!(matches!(front_ends.pbc.ask(&removal), Reply::DtUpdate(_)));
    assert_eq!(front_ends.get("/types/maps/buckets/b/datatypes/k").json()["value"].get("s_set"), None);

    // These are the counters of Riak 1.4.
    assert!(matches!(front_ends.pbc.ask(&requests::allow_siblings("old")), Reply::SetBucket));
    assert_eq!(front_ends.http("POST /buckets/old/counters/c", &[], "5").status, 204);
    let more = RpbCounterUpdateReq {
        bucket: Some(bytes("old")),
        key: Some(bytes("c")),
        amount: Some(-7),
        ..Default::default()
    };
    assert!(matches!(front_ends.pbc.ask(&Request::CounterUpdate(more)), Reply::CounterUpdate(_)));
    assert_eq!(front_ends.get("/buckets/old/counters/c").body, b"-2");
}

#[test]
fn refusals_have_the_same_reason() {
    let mut front_ends = FrontEnds::open();
    let too_many = RpbGetReq { r: Some(4), ..requests_get("plain") };
    assert_eq!(front_ends.pbc.refused(&Request::Get(too_many)), "{n_val_violation,3}");
    let answer = front_ends.http("GET /types/plain/buckets/b/keys/k?r=4", &[], "");
    assert!(answer.status == 400 && text(&answer.body).contains("n value of 3"));
    assert_eq!(front_ends.pbc.refused(&Request::Get(requests_get("none"))), "no_type");
    assert_eq!(text(&front_ends.http("GET /types/none/buckets/b/keys/k", &[], "").body), "Unknown bucket type: none");
    // An object from one protocol is not new in the other.
    assert!(matches!(front_ends.pbc.ask(&requests::put("plain", "b", "new", "x")), Reply::Put(_)));
    let only_new = [("Content-Type", "text/plain"), ("If-None-Match", "*")];
    assert_eq!(front_ends.http("PUT /types/plain/buckets/b/keys/new", &only_new, "y").status, 412);
    assert_eq!(front_ends.http("PUT /types/plain/buckets/b/keys/newer", &only_new, "y").status, 204);
    let Request::Put(put) = requests::put("plain", "b", "newer", "x") else { panic!() };
    let put = Request::Put(Box::new(RpbPutReq { if_none_match: Some(true), ..*put }));
    assert_eq!(front_ends.pbc.refused(&put), "match_found");
    assert_eq!(front_ends.http("GET /ping", &[], "").body, b"OK");
    assert!(matches!(front_ends.pbc.ask(&Request::Ping), Reply::Ping));
}

fn requests_get(bucket_type: &str) -> RpbGetReq {
    RpbGetReq {
        bucket: Some(bytes("b")),
        key: Some(bytes("k")),
        r#type: Some(bytes(bucket_type)),
        ..RpbGetReq::default()
    }
}
