//! One table of updates gives the same results through PBC, HTTP and the command line.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::generated::{DtOp, DtUpdateReq, MapEntry};
use ombak::internals::message::{Reply, Request};
use serde_json::{Value, json};

use super::FrontEnds;
use crate::requests::*;
use crate::support::text;

#[derive(Clone, Copy, Debug)]
enum FrontEnd {
    Pbc,
    Http,
    Command,
    /// The command, with the context inside the operation.
    CommandInline,
}

/// An update in JSON and as a message, and then the value in JSON or the reason of the refusal.
type Step = (&'static str, DtOp, Result<&'static str, &'static str>);

/// Each case is a bucket type and the updates of one object. Those in the second list send the context that was read
/// after the very first update.
#[rustfmt::skip]
fn cases() -> Vec<(&'static str, Vec<Step>, Vec<Step>)> {
    let updates = |updates: &[_]| map(&[], updates);
    let inner = |removes: &[_], inside: &[_]| map(&[], &[in_map("m", removes, inside)]);
    let (n, m) = ([field("n", MapFieldType::Counter)], [field("m", MapFieldType::Map)]);
    let no_z = Err(r#"{precondition,{not_present,<<"z">>}}"#);
    vec![
        ("counters", vec![
            ("0", counter(0), Ok("0")),
            ("-3", counter(-3), Ok("-3")),
            (r#""increment""#, counter(1), Ok("-2")),
            (r#""decrement""#, counter(-1), Ok("-3")),
            (r#"{"increment":10}"#, counter(10), Ok("7")),
            (r#"{"decrement":2}"#, counter(-2), Ok("5")),
            (r#"{"decrement":-2}"#, counter(2), Ok("7")),
            ("9223372036854775807", counter(i64::MAX), Err("counter_overflow")),
        ], vec![]),
        ("sets", vec![
            ("{}", set(&[], &[]), Ok("[]")),
            (r#"{"add_all":["x","\u00e9\""]}"#, set(&["x", "é\""], &[]), Ok(r#"["x","é\""]"#)),
            (r#"{"remove":"x","add":"x"}"#, set(&["x"], &[]), Ok(r#"["x","é\""]"#)),
            (r#"{"add":"x","remove_all":["x","é\""]}"#, set(&["x"], &["x", "é\""]), Ok("[]")),
            (r#"{"add":"a","add":"b"}"#, set(&["a", "b"], &[]), Ok(r#"["a","b"]"#)),
            (r#"{"update":[{"add":"c"},{"remove":"a"}]}"#, set(&["c"], &["a"]), Ok(r#"["b","c"]"#)),
            (r#"{"add":"d","remove_all":["z"],"remove":"y"}"#, set(&["d"], &["z", "y"]), no_z),
        ], vec![]),
        ("sets", vec![
            (r#"{"add_all":["a","b"]}"#, set(&["a", "b"], &[]), Ok(r#"["a","b"]"#)),
            (r#"{"add":"b"}"#, set(&["b"], &[]), Ok(r#"["a","b"]"#)),
        ], vec![
            (r#"{"remove_all":["a","b","z"]}"#, set(&[], &["a", "b", "z"]), Ok(r#"["b"]"#)),
            (r#"{"add":"c","remove":"c"}"#, set(&["c"], &["c"]), Ok(r#"["b","c"]"#)),
        ]),
        ("gsets", vec![
            (r#"{"add":"b"}"#, gset(&["b"]), Ok(r#"["b"]"#)),
            (r#"{"add_all":["b","a",""]}"#, gset(&["b", "a", ""]), Ok(r#"["","a","b"]"#)),
        ], vec![]),
        ("hlls", vec![
            ("{}", hll(&[]), Ok("0")),
            (r#"{"add":"a","add_all":["a","b","c"]}"#, hll(&["a", "a", "b", "c"]), Ok("3")),
        ], vec![]),
        ("maps", vec![
            ("{}", updates(&[]), Ok("{}")),
            (r#"{"update":{"n_counter":1,"n_counter":2}}"#, updates(&[in_counter("n", 1), in_counter("n", 2)]),
                Ok(r#"{"n_counter":3}"#)),
            (r#"{"update":{"n_counter":1},"remove":"n_counter"}"#, map(&n, &[in_counter("n", 1)]),
                Ok(r#"{"n_counter":1}"#)),
            (r#"{"remove":["n_counter"]}"#, map(&n, &[]), Ok("{}")),
            (r#"{"remove":"m_map"}"#, map(&m, &[]), Err(r#"{precondition,{not_present,{<<"m">>,riak_dt_map}}}"#)),
        ], vec![]),
        ("maps", vec![
            (r#"{"update":{"_flag":"enable","a_set_register":"x"}}"#,
                updates(&[in_flag("", true), in_register("a_set", "x")]), Ok(r#"{"_flag":true,"a_set_register":"x"}"#)),
            (r#"{"update":{"_flag":"disable","a_set_register":{"assign":""}}}"#,
                updates(&[in_flag("", false), in_register("a_set", "")]), Ok(r#"{"_flag":false,"a_set_register":""}"#)),
            (r#"{"update":{"t_set":{"remove":"z"},"s_set":{"remove":"y"}}}"#,
                updates(&[in_set("t", &[], &["z"]), in_set("s", &[], &["y"])]), no_z),
            (r#"{"remove":"base64:eA==_map"}"#, map(&[field("base64:eA==", MapFieldType::Map)], &[]),
                Err(r#"{precondition,{not_present,{<<"base64:eA==">>,riak_dt_map}}}"#)),
        ], vec![]),
        ("maps", vec![
            (r#"{"update":{"m_map":{"update":{"s_set":{"add_all":["x","y"]},"m_map":{"update":{"n_counter":-1}}}}}}"#,
                inner(&[], &[in_set("s", &["x", "y"], &[]), in_map("m", &[], &[in_counter("n", -1)])]),
                Ok(r#"{"m_map":{"m_map":{"n_counter":-1},"s_set":["x","y"]}}"#)),
            (r#"{"update":{"m_map":{"remove":"m_map","update":{"s_set":{"remove":"x","add":"x"},"f_flag":"enable"}}}}"#,
                inner(&m, &[in_set("s", &["x"], &[]), in_flag("f", true)]),
                Ok(r#"{"m_map":{"f_flag":true,"s_set":["x","y"]}}"#)),
        ], vec![
            (r#"{"update":{"m_map":{"update":{"f_flag":"disable"}}}}"#, inner(&[], &[in_flag("f", false)]),
                Ok(r#"{"m_map":{"f_flag":true,"s_set":["x","y"]}}"#)),
            (r#"{"remove":"m_map"}"#, map(&m, &[]), Ok(r#"{"m_map":{"f_flag":true,"s_set":["x"]}}"#)),
        ]),
    ]
}

fn members(members: &[Bytes]) -> Value {
    members.iter().map(|member| text(member)).collect()
}

fn fields(entries: &[MapEntry]) -> Value {
    let field = |entry: &MapEntry| {
        let kind = entry.field.r#type();
        let value = match kind {
            MapFieldType::Counter => json!(entry.counter_value),
            MapFieldType::Set => members(&entry.set_value),
            MapFieldType::Register => json!(text(entry.register_value())),
            MapFieldType::Flag => json!(entry.flag_value),
            MapFieldType::Map => fields(&entry.map_value),
        };
        (format!("{}_{}", text(entry.field.name()), kind.as_str_name().to_lowercase()), value)
    };
    entries.iter().map(field).collect()
}

/// Reads the value and the context. All front ends must show the same.
fn read(front_ends: &mut FrontEnds, bucket_type: &str, key: &str) -> (Value, Option<Bytes>) {
    let Reply::DtFetch(reply) = front_ends.pbc.ask(&fetch(bucket_type, key)) else { panic!("cannot fetch {key}") };
    let found = reply.value.unwrap();
    let value = match bucket_type {
        "counters" => json!(found.counter_value),
        "sets" => members(&found.set_value),
        "gsets" => members(&found.gset_value),
        "hlls" => json!(found.hll_value),
        _ => fields(&found.map_value),
    };
    let mut whole = json!({"type": bucket_type.strip_suffix('s'), "value": value});
    if let Some(context) = &reply.context {
        whole["context"] = BASE64.encode(context).into();
    }
    assert_eq!(front_ends.get(&format!("/types/{bucket_type}/buckets/b/datatypes/{key}")).json(), whole);
    assert_eq!(front_ends.server.printed(&["fetch", &format!("{bucket_type}/b"), key]), format!("{whole:#}\n"));
    (value, reply.context)
}

/// Sends an update. Returns the text of the refusal, if there is one.
fn write(
    front_ends: &mut FrontEnds,
    front_end: FrontEnd,
    (bucket_type, key): (&str, &str),
    step: &Step,
    context: Option<Bytes>,
) -> Option<String> {
    let (json, op, _) = step;
    let encoded = context.as_ref().map(|context| BASE64.encode(context));
    let inline = encoded.as_ref().map_or(json.to_string(), |text| format!(r#"{{"context":"{text}",{}"#, &json[1..]));
    let command = |arguments: &[&str]| {
        let output = front_ends.server.ombak(&[&["update", &format!("{bucket_type}/b"), key], arguments].concat());
        (!output.status.success()).then(|| text(&output.stderr))
    };
    match (front_end, encoded) {
        (FrontEnd::Pbc, _) => {
            let request = DtUpdateReq { context, ..update_req(bucket_type, key, op.clone()) };
            match front_ends.pbc.ask(&Request::DtUpdate(Box::new(request))) {
                Reply::Error(error) => Some(text(&error.errmsg)),
                _ => None,
            }
        }
        (FrontEnd::Http, _) => {
            let line = format!("POST /types/{bucket_type}/buckets/b/datatypes/{key}");
            let answer = front_ends.http(&line, &[("Content-Type", "application/json")], &inline);
            (answer.status != 204).then(|| text(&answer.body))
        }
        (FrontEnd::Command, Some(encoded)) => command(&[json, "--context", &encoded]),
        (FrontEnd::Command | FrontEnd::CommandInline, _) => command(&[&inline]),
    }
}

#[test]
fn one_table_of_cases_gives_the_same_results_through_all_front_ends() {
    let mut front_ends = FrontEnds::open();
    let mut wrong = Vec::new();
    for (number, (bucket_type, without, with)) in cases().into_iter().enumerate() {
        let inline = (!with.is_empty()).then_some(FrontEnd::CommandInline);
        for front_end in [FrontEnd::Pbc, FrontEnd::Http, FrontEnd::Command].into_iter().chain(inline) {
            let key = format!("{front_end:?}{number}");
            let mut states: Vec<(Value, Option<Bytes>)> = Vec::new();
            for (index, step) in without.iter().chain(&with).enumerate() {
                let context = (index >= without.len()).then(|| states[0].1.clone().unwrap());
                let refusal = write(&mut front_ends, front_end, (bucket_type, &key), step, context);
                let state = read(&mut front_ends, bucket_type, &key);
                let is_right = match (step.2, &refusal) {
                    (Ok(value), None) => state.0 == serde_json::from_str::<Value>(value).unwrap(),
                    (Err(reason), Some(refusal)) => refusal.contains(reason) && states.last() == Some(&state),
                    _ => false,
                };
                if !is_right {
                    wrong.push(format!("{key}: {} gives {} and {refusal:?}, not {:?}", step.0, state.0, step.2));
                }
                states.push(state);
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn malformed_operations_are_refused_by_http_and_the_command() {
    let front_ends = FrontEnds::open();
    for (bucket_type, operation) in [
        ("counters", "1.5"),
        ("counters", "9223372036854775808"),
        ("counters", r#"{"increment":1,"decrement":1}"#),
        ("sets", r#"{"add":null}"#),
        ("sets", r#"{"add":"a","context":"!"}"#),
        ("gsets", r#"{"remove":"a"}"#),
        ("hlls", r#"{"remove_all":["a"]}"#),
        ("maps", r#"{"update":{"f_flag":null}}"#),
        ("maps", r#"{"update":{"m_map":{"remove":"a_gset"}}}"#),
        ("maps", "{"),
    ] {
        let path = format!("/types/{bucket_type}/buckets/b/datatypes/k");
        let posted = front_ends.http(&format!("POST {path}"), &[("Content-Type", "application/json")], operation);
        let command = front_ends.server.ombak(&["update", &format!("{bucket_type}/b"), "k", operation]);
        let after = front_ends.http(&format!("GET {path}"), &[], "");
        assert_eq!((posted.status, command.status.code(), after.status), (400, Some(2), 404), "{operation}");
    }
    let twice = front_ends.server.ombak(&["update", "sets/b", "k", r#"{"context":"YQ=="}"#, "--context", "Yg=="]);
    assert_eq!(
        text(&twice.stderr),
        "ombak: --context: this option cannot be used when the JSON operation already contains a context\n"
    );
}
