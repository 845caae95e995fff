//! What commands send, and what they print of prepared replies.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::thread;

use bytes::Bytes;
use ombak::internals::message::code::Code;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};
use serde_json::json;

use crate::support::{frame, ombak, text};

/// Runs a command against a server that gives these replies, each to a request of its own. Returns its output or its error.
fn against(replies: Vec<Reply>, line: &[&str]) -> (Result<String, String>, Vec<Request>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let served = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let answer = |reply: Reply| {
            let mut length = [0; 4];
            stream.read_exact(&mut length).unwrap();
            let mut request = vec![0; u32::from_be_bytes(length) as usize];
            stream.read_exact(&mut request).unwrap();
            stream.write_all(&frame(reply.code().number(), &reply.encode())).unwrap();
            Request::decode(Code::from_number(request[0]).unwrap(), &Bytes::from(request).slice(1..)).unwrap()
        };
        replies.into_iter().map(answer).collect()
    });
    let output = ombak().env("OMBAK_PBC_LISTEN", address).args(line).output().unwrap();
    let error = text(&output.stderr).trim_start_matches("ombak: ").trim_end().to_owned();
    (if output.status.success() { Ok(text(&output.stdout)) } else { Err(error) }, served.join().unwrap())
}

fn printed(outcome: Result<String, String>) -> serde_json::Value {
    serde_json::from_str(&outcome.unwrap()).unwrap()
}

/// A command first asks whether a bucket without a type has the name of a type.
fn no_such_type() -> Reply {
    error_reply("Invalid bucket type")
}

fn error_reply(text: &'static str) -> Reply {
    Reply::Error(RpbErrorResp { errmsg: text.into(), errcode: 0 })
}

#[test]
fn the_arguments_are_consistent() {
    ombak::internals::program::definition().debug_assert();
}

#[test]
fn wrong_arguments_are_usage_errors() {
    for line in [
        &["get", "b"][..],
        &["get", "b", "k", "--r", "most"],
        &["put", "b", "k"],
        &["put", "b", "k", "v", "--vclock", "?"],
        &["put", "b", "k", "v", "--meta", "x"],
        &["put", "b", "k", "v", "--link", "x"],
        &["update", "b", "k", "1", "--as", "register"],
        &["bucket-type", "create"],
        &["bucket-type", "update", "T"],
        &["bucket-type", "activate"],
        &["bucket-type", "status"],
        &["config"],
        &["cassandra", "schema"],
        &["cassandra", "schema", "--print", "--apply"],
        &["cassandra", "schema", "--apply", "--for", "scylla"],
        &["cassandra", "slots", "--retire", "x"],
        &["inspect", "sets/b", "k"],
        &["inspect", "sets/b", "k", "is-member"],
        &["inspect", "sets/b", "k", "members", "--limit", "0"],
        &["map", "get", "m"],
        &["map", "put", "m", "k"],
        &["map", "backup"],
        &["security"],
        &["security", "add-user"],
        &["security", "alter-user", "bob"],
        &["security", "alter-group", "staff"],
        &["security", "del-user", "a", "b"],
        &["security", "del-source", "all", "10.0.0.0/8", "trust"],
        &["security", "grant"],
        &["security", "ciphers", "a", "b"],
        &["get", "b", "k", "--password-file", "f"],
        &["get", "b", "k", "--tls-cert", "f"],
        &["frobnicate"],
    ] {
        assert_eq!(ombak().args(line).output().unwrap().status.code(), Some(2), "{line:?}");
    }
    let create = text(&ombak().args(["bucket-type", "create"]).output().unwrap().stderr);
    assert!(create.contains("Usage: ombak bucket-type create NAME ["), "{create}");
}

#[test]
fn get_prints_siblings() {
    let content = |value: &'static str| RpbContent { value: value.into(), ..RpbContent::default() };
    let reply = RpbGetResp { content: vec![content("a"), content("b")], vclock: Some("c".into()), unchanged: None };
    let line = ["get", "plain/users", "alice", "--r", "all"];
    let (outcome, requests) = against(vec![Reply::Get(reply)], &line);
    assert_eq!(printed(outcome), json!({"siblings": [{"value": "a"}, {"value": "b"}], "vclock": "Yw=="}));
    let [Request::Get(request)] = requests.as_slice() else { panic!("{requests:?}") };
    assert_eq!((request.r#type(), request.bucket(), request.key()), (&b"plain"[..], &b"users"[..], &b"alice"[..]));
    assert_eq!(request.r(), 4_294_967_292);

    let (outcome, _) = against(vec![no_such_type(), Reply::Get(RpbGetResp::default())], &["get", "users", "bob"]);
    assert_eq!(outcome, Err("not found".to_owned()));
}

#[test]
fn put_sends_all_that_was_given() {
    let line = [
        "put",
        "users",
        "alice",
        "v",
        "--content-type",
        "a/b",
        "--vclock",
        "Yw==",
        "--meta",
        "m=1",
        "--index",
        "i_int=2",
        "--link",
        "b/k/t",
        "--w",
        "2",
        "--if-none-match",
    ];
    let (outcome, requests) = against(vec![no_such_type(), Reply::Put(RpbPutResp::default())], &line);
    assert_eq!(outcome, Ok(String::new()));
    let [Request::GetBucketType(_), Request::Put(request)] = requests.as_slice() else { panic!("{requests:?}") };
    let content = request.content.as_ref().unwrap();
    assert_eq!((request.vclock(), request.w(), request.if_none_match()), (&b"c"[..], 2, true));
    assert_eq!((&content.value[..], content.content_type()), (&b"v"[..], &b"a/b"[..]));
    assert_eq!(content.usermeta[0].value(), b"1");
    assert_eq!(content.indexes[0].key(), b"i_int");
    assert_eq!(content.links[0].tag(), b"t");

    let content = RpbContent { value: "v".into(), ..RpbContent::default() };
    let reply = RpbPutResp { content: vec![content], ..RpbPutResp::default() };
    let (outcome, _) = against(vec![no_such_type(), Reply::Put(reply)], &["put", "b", "k", "v", "--return-body"]);
    assert_eq!(printed(outcome), json!({"siblings": [{"value": "v"}], "vclock": null}));
}

#[test]
fn del_sends_the_context() {
    let (outcome, requests) = against(vec![no_such_type(), Reply::Delete], &["del", "b", "k", "--vclock", "Yw=="]);
    assert_eq!(outcome, Ok(String::new()));
    let [Request::GetBucketType(_), Request::Delete(request)] = requests.as_slice() else { panic!("{requests:?}") };
    assert_eq!(request.vclock(), b"c");
}

#[test]
fn fetch_prints_value_and_context() {
    let value = DtValue { set_value: vec!["a".into()], ..DtValue::default() };
    let reply = DtFetchResp { context: Some("c".into()), r#type: 2, value: Some(value) };
    let (outcome, _) = against(vec![Reply::DtFetch(reply.into())], &["fetch", "sets/b", "k"]);
    assert_eq!(printed(outcome), json!({"type": "set", "value": ["a"], "context": "Yw=="}));

    let missing = DtFetchResp { context: None, r#type: 2, value: None };
    let (outcome, requests) = against(vec![Reply::DtFetch(missing.into())], &["fetch", "sets/b", "k", "--no-context"]);
    assert_eq!(outcome, Err("not found".to_owned()));
    let [Request::DtFetch(request)] = requests.as_slice() else { panic!("{requests:?}") };
    assert!(!request.include_context());
}

#[test]
fn update_asks_for_the_data_type_unless_told() {
    let found = |number| Reply::DtFetch(DtFetchResp { context: None, r#type: number, value: None }.into());
    let done = || Reply::DtUpdate(Box::default());
    let (outcome, requests) = against(vec![found(5), done()], &["update", "t/b", "k", r#"{"add": "a"}"#]);
    assert_eq!(outcome, Ok(String::new()));
    let [Request::DtFetch(_), Request::DtUpdate(request)] = requests.as_slice() else { panic!("{requests:?}") };
    assert_eq!(request.op.as_ref().unwrap().gset_op.as_ref().unwrap().adds, ["a"]);

    let five = Reply::DtUpdate(DtUpdateResp { counter_value: Some(5), ..DtUpdateResp::default() }.into());
    let line = ["update", "t/b", "k", "-3", "--as", "counter", "--return-body", "--context", "Yw=="];
    let (outcome, requests) = against(vec![five], &line);
    assert_eq!(printed(outcome), json!({"type": "counter", "value": 5}));
    let [Request::DtUpdate(request)] = requests.as_slice() else { panic!("{requests:?}") };
    assert_eq!(request.op.as_ref().unwrap().counter_op.as_ref().unwrap().increment(), -3);
    assert_eq!(request.context(), b"c");

    let (outcome, requests) = against(vec![found(1)], &["update", "t/b", "k", r#"{"add": "a"}"#]);
    assert!(outcome.unwrap_err().starts_with("operation: a counter takes "));
    assert_eq!(requests.len(), 1);
}

#[test]
fn refusals_are_the_servers_own_words() {
    let (outcome, _) = against(vec![error_reply("no such type")], &["update", "t/b", "k", "1"]);
    assert_eq!(outcome, Err("no such type".to_owned()));
    let (outcome, _) = against(vec![Reply::Ping], &["del", "b", "k"]);
    assert_eq!(outcome, Err("the server's response RpbPingResp does not match the request".to_owned()));
}
