//! MapReduce jobs: which ones the server accepts, their limits, the form of their results, and the errors of those that
//! fail (`riak-behaviour.md#mapreduce`).

use bytes::Bytes;
use ombak::internals::erlang::Term;
use ombak::internals::erlang::external::encode_list;
use ombak::internals::message::generated::{RpbBucketProps, RpbCsBucketReq, RpbMapRedReq, RpbSetBucketReq};
use ombak::internals::message::{Reply, Request};
use serde_json::{Value, json};

use crate::requests::{get, put};
use crate::support::{Connection, Server, text, wait_until};

fn job(request: impl Into<Bytes>, content_type: &'static str) -> Request {
    Request::MapReduce(RpbMapRedReq { request: Some(request.into()), content_type: Some(content_type.into()) })
}

/// A job in JSON with these inputs and no phases.
fn job_on(inputs: &str) -> Request {
    job(format!(r#"{{"inputs":{inputs},"query":[]}}"#), "application/json")
}

fn property(name: &'static str, value: Term) -> Term {
    Term::Tuple(vec![Term::atom(name), value])
}

fn term_job(properties: &[Term]) -> Request {
    job(encode_list(properties).unwrap(), "application/x-erlang-binary")
}

/// Runs a job. Returns the frames of its results, each with its phase, or the text of the error that ends it.
#[track_caller]
fn run(connection: &mut Connection, request: &Request) -> Result<Vec<(u32, Bytes)>, String> {
    connection.send_frame(request.code().number(), &request.encode());
    let mut frames = Vec::new();
    loop {
        let (code, payload) = connection.receive();
        match Reply::decode(code, payload.into()).unwrap() {
            Reply::MapReduce(reply) if reply.done == Some(true) => return Ok(frames),
            Reply::MapReduce(reply) => frames.push((reply.phase(), reply.response.unwrap())),
            Reply::Error(error) => return Err(text(&error.errmsg)),
            reply => panic!("{request:?} was answered by {reply:?}"),
        }
    }
}

/// Runs a job, and returns the content of each frame of its results.
#[track_caller]
fn frames(connection: &mut Connection, request: &Request) -> Vec<Bytes> {
    run(connection, request).unwrap().into_iter().map(|(_, response)| response).collect()
}

/// Runs a job in JSON that has at most one phase, and returns all results.
#[track_caller]
fn results(connection: &mut Connection, request: &Request) -> Vec<Value> {
    frames(connection, request).iter().flat_map(|frame| serde_json::from_slice::<Vec<Value>>(frame).unwrap()).collect()
}

/// Starts a server with the keys `a` to `e` in bucket `b`.
fn server() -> Server {
    let server = Server::start();
    let mut connection = server.connect();
    for key in ["a", "b", "c", "d", "e"] {
        assert!(matches!(connection.ask(&put("default", "b", key, "v")), Reply::Put(_)));
    }
    server
}

#[test]
fn a_job_gets_the_range_of_the_bucket_that_it_asks_for() {
    let server = server();
    let mut connection = server.connect();
    let mut keys = |bounds: &str| {
        let inputs = format!(r#"{{"bucket":"b","index":"$bucket",{bounds}}}"#);
        results(&mut connection, &job_on(&inputs))
    };
    assert_eq!(keys(r#""start":"b","end":"d""#), [json!(["b", "b"]), json!(["b", "c"]), json!(["b", "d"])]);
    assert_eq!(keys(r#""start":"z","end":"d""#), [json!(["b", "d"]), json!(["b", "e"])]);
    assert!(keys(r#""start":"bb","end":"bc""#).is_empty());
    assert_eq!(keys(r#""key":"b""#).len(), 5);
    let bound = |bound: &str| Term::binary(bound.as_bytes());
    let range = vec![Term::atom("index"), bound("b"), bound("$bucket"), bound("d"), bound("z")];
    let count = ["modfun", "riak_kv_mapreduce", "reduce_count_inputs"].map(Term::atom);
    let phase = [Term::atom("reduce"), Term::Tuple(count.into()), Term::atom("none"), Term::atom("true")];
    let query = Term::List(vec![Term::Tuple(phase.into())]);
    let request = term_job(&[property("inputs", Term::Tuple(range)), property("query", query)]);
    assert_eq!(frames(&mut connection, &request), [encode_list(&[Term::Integer(2)]).unwrap()]);
}

#[test]
fn json_is_taken_as_riak_takes_it() {
    let server = server();
    let mut connection = server.connect();
    let mut key_data = |data: &str| results(&mut connection, &job_on(&format!(r#"[["b","k",{data}],]"#)));
    assert_eq!(key_data(r#""\d{3}\'""#), [json!(["b", "k", r"\d{3}\'"])]);
    assert_eq!(key_data("\"a\n\tb\""), [json!(["b", "k", "a\n\tb"])]);
    assert_eq!(key_data(r#"{7:[1,],"a":null,}"#), [json!(["b", "k", {"7": [1], "a": null}])]);
    assert_eq!(connection.refused(&job_on("[,]")), r#"{invalid_json,<<"the JSON is malformed at byte 11">>}"#);
    connection.expect_alive();
}

#[test]
fn bounds_that_are_none_are_refused() {
    let server = server();
    let mut connection = server.connect();
    let number = job_on(r#"{"bucket":"b","index":"w_bin","key":5}"#);
    assert_eq!(connection.refused(&number), r#"{inputs,[{field_parsing_failed,{<<"w_bin">>,5}}]}"#);
    let mut refused = |timeout| {
        let inputs = property("inputs", Term::binary(b"b"));
        let query = property("query", Term::List(vec![]));
        connection.refused(&term_job(&[inputs, query, property("timeout", timeout)]))
    };
    assert_eq!(refused(Term::Integer(0)), "timeout");
    assert_eq!(refused(Term::Integer(-1)), "{badarg,{timeout,-1}}");
    assert_eq!(refused(Term::atom("infinity")), "{badarg,{timeout,infinity}}");
    connection.expect_alive();
}

#[test]
fn malformed_jobs_in_terms_are_told_in_terms() {
    let server = server();
    let mut connection = server.connect();
    let key = || Term::Tuple(vec![Term::binary(b"b"), Term::binary(b"k")]);
    let list = Term::List(vec![Term::binary(b"b"), Term::binary(b"k")]);
    let inputs = property("inputs", Term::List(vec![key(), list, key()]));
    let rest = r#"[[<<"b">>,<<"k">>],{<<"b">>,<<"k">>}]"#;
    let refused = format!(r#"{{inputs,{{"Inputs target tuples must be {{B,K}} or {{{{B,K}},KeyData}}:",{rest}}}}}"#);
    assert_eq!(connection.refused(&term_job(&[inputs])), refused);
    let refused = connection.refused(&term_job(&[property("inputs", Term::binary(b"b"))]));
    assert_eq!(refused, r#"{query,{"Query takes a list of step tuples",undefined}}"#);
    connection.expect_alive();
}

/// A job in JSON with these phases. `more` follows the phases.
fn job_of(inputs: &str, phases: &[String], more: &str) -> Request {
    job(format!(r#"{{"inputs":{inputs},"query":[{}]{more}}}"#, phases.join(",")), "application/json")
}

fn native(kind: &str, function: &str, more: &str) -> String {
    format!(r#"{{"{kind}":{{"language":"erlang","module":"riak_kv_mapreduce","function":"{function}"{more}}}}}"#)
}

fn script(source: &str) -> String {
    format!(r#"{{"map":{{"language":"javascript","source":"{source}"}}}}"#)
}

#[test]
fn few_results_come_one_by_one_and_pairs_as_objects() {
    let server = server();
    let mut connection = server.connect();
    let mut run = |inputs, phases: &[String]| run(&mut connection, &job_of(inputs, phases, "")).unwrap();
    let value = native("map", "map_object_value", r#","arg":"include_notfound","keep":true"#);
    let single = |frame: &'static str| (0, Bytes::from(frame));
    let values = vec![single(r#"["v"]"#); 5];
    assert_eq!(run(r#""b""#, std::slice::from_ref(&value)), values);
    let found = run(r#"[["b","a"],["b","x"]]"#, std::slice::from_ref(&value));
    assert_eq!(found, [single(r#"["v"]"#), single(r#"{"error":"notfound"}"#)]);
    let counted = run(r#""b""#, &[value, native("reduce", "reduce_count_inputs", "")]);
    assert_eq!(counted, [values, vec![(1, "[5]".into())]].concat());
}

#[test]
fn failed_phases_are_told_as_json() {
    let server = server();
    let mut connection = server.connect();
    let mut told = |phases: &[String]| -> Value {
        let error = run(&mut connection, &job_of(r#"[["b","a"]]"#, phases, "")).unwrap_err();
        serde_json::from_str(&error).unwrap_or_else(|_| panic!("{error}"))
    };
    let value = || native("map", "map_object_value", "");
    // The second phase gets a value that names no object. The error names the phase that made the value.
    let no_key = told(&[value(), value()]);
    assert_eq!(
        [&no_key["phase"], &no_key["error"], &no_key["type"]],
        [&json!(0), &json!("function_clause"), &json!("error")]
    );
    assert!(no_key["input"].as_str().unwrap().contains(r#"<<"v">>"#), "{no_key}");
    let sum = told(&[value(), native("reduce", "reduce_sum", "")]);
    assert!(sum["error"].as_str().unwrap().starts_with(r#"{badarith,[{erlang,'+',[<<"v">>,0]"#), "{sum}");
    assert_eq!([&sum["phase"], &sum["input"], &sum["type"]], [&json!(1), &Value::Null, &Value::Null]);
    assert_eq!(told(&[native("map", "map_object_value_list", "")])["error"], "non_list_result");
    connection.expect_alive();
}

#[test]
fn a_job_that_runs_out_of_time_is_told_so_in_one_word() {
    let server = Server::start_with(&[
        ("OMBAK_MAPREDUCE_JAVASCRIPT", "true"),
        ("OMBAK_MAPREDUCE_JAVASCRIPT_TIMEOUT_MS_MAX", "1000"),
    ]);
    let mut connection = server.connect();
    assert!(matches!(connection.ask(&put("default", "b", "k", "v")), Reply::Put(_)));
    let mut run = |source, more| run(&mut connection, &job_of(r#""b""#, &[script(source)], more));
    for more in ["", r#","timeout":10"#] {
        assert_eq!(run("function() { for (;;) {} }", more), Err("timeout".to_owned()));
    }
    // A function may wait in a loop until some time has passed.
    let waits = "function() { var end = Date.now() + 20; while (Date.now() < end) {} return [1] }";
    let result =
        wait_until("the function ends in time", || Some(run(waits, "")).filter(|it| *it != Err("timeout".into())));
    assert_eq!(result, Ok(vec![(0, "[1]".into())]));
}

#[test]
fn jobs_and_folds_read_what_a_get_has_no_quorum_for() {
    let server = server();
    let mut connection = server.connect();
    let props = Some(RpbBucketProps { r: Some(4), pr: Some(4), ..RpbBucketProps::default() });
    let set_bucket = RpbSetBucketReq { bucket: Some("b".into()), props, ..RpbSetBucketReq::default() };
    assert_eq!(connection.ask(&Request::SetBucket(Box::new(set_bucket))), Reply::SetBucket);
    assert_eq!(connection.refused(&get("default", "b", "a")), "{n_val_violation,3}");

    let map = r#"{"map":{"language":"erlang","module":"riak_kv_mapreduce","function":"map_object_value"}}"#;
    let request = job(format!(r#"{{"inputs":[["b","a"]],"query":[{map}]}}"#), "application/json");
    assert_eq!(results(&mut connection, &request).len(), 1);

    let fold = RpbCsBucketReq { bucket: Some("b".into()), start_key: Some("".into()), ..RpbCsBucketReq::default() };
    match connection.ask(&Request::CsBucket(Box::new(fold))) {
        Reply::CsBucket(reply) => assert_eq!(reply.objects.len(), 5),
        reply => panic!("{reply:?}"),
    }
}
