//! Data of every kind for tests of backups, and the commands that move it.
#![allow(dead_code, reason = "each test binary uses its part")]

use std::io::Write;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use bytes::Bytes;
use ombak::internals::message::generated::{RpbContent, RpbLink, RpbPair};
use ombak::internals::message::{Reply, Request};

use crate::requests::*;
use crate::support::{Connection, Server, http_get, ombak, serve, text};

/// The command `ombak` on the embedded store in a directory.
pub fn embedded(dir: &Path) -> Command {
    let mut command = ombak();
    command.arg("--data-dir").arg(dir);
    command
}

/// The same on the store that the environment names.
pub fn on_cluster(dir: &Path) -> Command {
    let mut command = embedded(dir);
    command.envs(serve(dir).get_envs().filter_map(|(name, value)| Some((name, value?))));
    command
}

/// A server on that store, with the data of a dump.
pub fn restored(dir: &Path, dump: &[u8]) -> Server {
    succeeded(restore(on_cluster(dir), dump, &[]));
    Server::start_on(dir, &[])
}

#[track_caller]
pub fn backup(mut command: Command, options: &[&str]) -> Vec<u8> {
    let output = command.args(["backup", "--to", "-"]).args(options).output().unwrap();
    assert!(output.status.success(), "{}", text(&output.stderr));
    output.stdout
}

pub fn restore(mut command: Command, dump: &[u8], options: &[&str]) -> Output {
    command.args(["restore", "--from", "-"]).args(options);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // A refusal may come before the end.
    let _ = child.stdin.take().unwrap().write_all(dump);
    child.wait_with_output().unwrap()
}

/// What a command has printed, which must have succeeded.
#[track_caller]
pub fn succeeded(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    text(&output.stdout) + &text(&output.stderr)
}

#[track_caller]
pub fn expect_refusal(output: Output, reason: &str) {
    assert!(output.status.code() == Some(1) && text(&output.stderr).contains(reason), "no {reason:?} in {output:?}");
}

#[track_caller]
pub fn done(connection: &mut Connection, request: &Request) -> Reply {
    let reply = connection.ask(request);
    assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
    reply
}

/// Writes objects of every kind, among them the set `large` with so many members.
pub fn fill(server: &Server, members: usize) {
    server.create_type("kept", r#"{"allow_mult": true, "n_val": 1, "young_vclock": 7}"#);
    server.printed(&["bucket-type", "create", "inactive"]);
    server.printed(&["security", "add-user", "ann"]);
    server.printed(&["security", "grant", "riak_kv.get", "on", "kept", "to", "ann"]);
    let sibling = |value: Bytes, term: &'static str| {
        let Request::Put(mut put) = put("kept", "b", "siblings", "") else { unreachable!() };
        let pair = |key: &'static str| RpbPair { key: Some(key.into()), value: Some(term.into()) };
        put.content = Some(RpbContent {
            value,
            content_type: Some("a/b".into()),
            charset: Some("utf-8".into()),
            content_encoding: Some("identity".into()),
            links: vec![RpbLink { bucket: Some("x".into()), key: Some("y".into()), tag: Some("z".into()) }],
            usermeta: vec![pair("colour")],
            indexes: vec![pair("n_int"), pair("t_bin")],
            ..RpbContent::default()
        });
        Request::Put(put)
    };
    let inner =
        in_map("inner", &[], &[in_counter("hits", -3), in_set("tags", &["x", "y"], &[]), in_flag("off", false)]);
    let many: Vec<_> = (0..members).map(|number| format!("member {number}")).collect();
    let many: Vec<_> = many.iter().map(String::as_str).collect();
    let mut requests = vec![
        allow_siblings("own"),
        sibling(Bytes::from_static(b"\0\xff"), "1"),
        sibling(vec![7; 1_200_000].into(), "2"),
        put("default", "b", &"long".repeat(3000), ""),
        put("default", "b", "gone", "x"),
        delete("default", "gone"),
        update("sets", "small", set(&["a", "b", "c"], &[])),
        update("sets", "small", set(&[], &["b"])),
        update("gsets", "g", gset(&["a"])),
        update("hlls", "h", hll(&["a", "b"])),
        update("maps", "m", map(&[], &[in_register("name", "Ann"), in_flag("on", true), inner])),
    ];
    // The totals of this counter need more than 64 bits.
    let amounts = [i64::MAX, -i64::MAX, i64::MAX, -i64::MAX, 5];
    requests.extend(amounts.map(|amount| update("counters", "c", counter(amount))));
    requests.extend(many.chunks(10_000).map(|some| update("sets", "large", set(some, &[]))));
    requests.extend((0..40).map(|key| put("default", "own", &key.to_string(), "v")));
    let mut connection = server.connect();
    requests.iter().for_each(|request| drop(done(&mut connection, request)));
}

/// All that clients can see of it, with the contexts.
pub fn contents(server: &Server) -> Vec<Vec<u8>> {
    let typed = [("sets", "small"), ("sets", "large"), ("gsets", "g"), ("hlls", "h"), ("maps", "m"), ("counters", "c")];
    let mut requests = typed.map(|(bucket_type, key)| fetch(bucket_type, key)).to_vec();
    requests.extend([
        get("kept", "b", "siblings"),
        get("default", "b", &"long".repeat(3000)),
        get("default", "b", "gone"),
    ]);
    requests.extend((0..40).map(|key| get("default", "own", &key.to_string())));
    let (mut connection, mut contents) = (server.connect(), Vec::new());
    for request in requests {
        let (code, reply) = connection.call(request.code().number(), &request.encode());
        assert_ne!(code, 0, "{}", String::from_utf8_lossy(&reply));
        contents.push(reply);
    }
    for path in [
        "/types/kept/props",
        "/buckets/own/props",
        "/buckets/own/index/$bucket/own?pagination_sort=true",
        "/types/kept/buckets/b/index/n_int/0/9?return_terms=true&pagination_sort=true",
        "/types/kept/buckets/b/index/t_bin/2",
    ] {
        let (status, body) = http_get(server.http.unwrap(), path, &[]);
        assert_eq!(status, 200, "{path}: {body}");
        contents.push(body.into());
    }
    for command in [&["bucket-type", "list"][..], &["security", "print-grants", "ann"]] {
        contents.push(server.printed(command).into());
    }
    contents
}

#[track_caller]
pub fn expect_contents(server: &Server, expected: &[Vec<u8>]) {
    let begin = |bytes: &[u8]| bytes[..bytes.len().min(1000)].escape_ascii().to_string();
    for (at, (found, expected)) in contents(server).iter().zip(expected).enumerate() {
        assert!(found == expected, "answer {at}:\n{}\n{}", begin(found), begin(expected));
    }
}

/// The members of a set, and its context.
pub fn members(server: &Server, key: &str) -> (Vec<Bytes>, Bytes) {
    let Reply::DtFetch(reply) = server.connect().ask(&fetch("sets", key)) else { panic!("no set {key}") };
    (reply.value.unwrap_or_default().set_value, reply.context.unwrap_or_default())
}
