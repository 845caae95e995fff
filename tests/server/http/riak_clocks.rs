//! Vclocks and contexts that Riak made, in both protocols.

use std::io::Read;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use flate2::Compression;
use flate2::read::{DeflateEncoder, ZlibEncoder};
use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::{Reply, Request};

use super::{TEXT, ask, expect_status};
use crate::requests::{delete, field, get, in_counter, map, put, set, update, update_with};
use crate::support::{Server, text};

/// A list of entries as an external term, without the version.
fn entries(actors: u32, count: &[u8]) -> Vec<u8> {
    let entries = (0..actors).flat_map(|actor| [&b"h\x02m\0\0\0\x08node"[..], &actor.to_be_bytes(), count].concat());
    [&b"l"[..], &actors.to_be_bytes(), &entries.collect::<Vec<_>>(), b"j"].concat()
}

const COUNT_AND_TIME: &[u8] = b"h\x02a\x01n\x05\0\0\xbe\xc6\xda\x0e";

fn deflated(term: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    DeflateEncoder::new(&[b"\x83", term].concat()[..], Compression::fast()).read_to_end(&mut out).unwrap();
    out
}

#[test]
fn a_vclock_of_riak_is_accepted_and_covers_nothing() {
    let server = Server::start();
    server.create_type("plain", "{}");
    let mut connection = server.connect();
    let usual = BASE64_STANDARD.decode("a85hYGBgzGDKBVIsefkpqRlMiYx5rAwM+47d4ssCAA==").unwrap();
    let raw = [&b"\x83h\x02d\0\x0aencode_raw"[..], &entries(500, COUNT_AND_TIME)].concat();
    let named = [&b"\x83h\x02w\x0bencode_zlibm\0\0\0"[..], &[usual.len() as u8], &usual].concat();
    for (key, clock) in
        [("twice", usual.repeat(2)), ("usual", usual), ("raw", raw), ("named", named), ("new", deflated(b"j"))]
    {
        let http = |method: &str, name: &str, value| {
            let header = format!("{name}: {}", BASE64_STANDARD.encode(&clock));
            ask(&server, &format!("{method} /types/plain/buckets/b/keys/{key}"), &[TEXT, &header], value)
        };
        expect_status(204, &http("PUT", "X-Riak-Vclock", "1"));
        expect_status(409, &http("PUT", "X-Riak-If-Not-Modified", "refused"));
        expect_status(204, &http("DELETE", "X-Riak-Vclock", ""));

        let requests = (put("plain", "b", key, "2"), delete("plain", key), get("plain", "b", key));
        let (Request::Put(mut put), Request::Delete(mut delete), Request::Get(mut get)) = requests else {
            panic!("{key}")
        };
        [put.vclock, delete.vclock, get.if_modified] = [(); 3].map(|()| Some(clock.clone().into()));
        assert!(matches!(connection.ask(&Request::Put(put.clone())), Reply::Put(_)));
        put.if_not_modified = Some(true);
        assert_eq!(connection.refused(&Request::Put(put)), "modified");
        assert!(!matches!(connection.ask(&Request::Delete(delete)), Reply::Error(_)));
        let Reply::Get(got) = connection.ask(&Request::Get(get)) else { panic!("{key}") };
        let mut values: Vec<_> = got.content.iter().map(|content| text(&content.value)).collect();
        values.sort();
        assert_eq!(values.concat(), "12");
    }
    let too_large = deflated(&entries(5000, COUNT_AND_TIME));
    for broken in [deflated(b"a\x01"), deflated(&entries(1, b"j")), deflated(b"l"), too_large] {
        let header = format!("X-Riak-Vclock: {}", BASE64_STANDARD.encode(broken));
        expect_status(400, &ask(&server, "PUT /riak/b/k", &[TEXT, &header], "v"));
    }
}

#[test]
fn a_context_of_riak_is_accepted_and_removes_nothing() {
    let server = Server::start();
    let mut connection = server.connect();
    let term = entries(3, b"a\x02");
    let mut compressed = vec![131, 80, 0, 0, 0, term.len() as u8];
    ZlibEncoder::new(&term[..], Compression::fast()).read_to_end(&mut compressed).unwrap();
    for (key, context) in
        [("usual", [&[131], &term[..]].concat()), ("compressed", compressed), ("new", b"\x83j".to_vec())]
    {
        for request in [
            update("sets", key, set(&["x"], &[])),
            update_with("sets", key, set(&["y"], &["x", "absent"]), &context),
            update_with("maps", key, map(&[], &[in_counter("c", 1)]), &context),
            update_with("maps", key, map(&[field("c", MapFieldType::Counter)], &[]), &context),
        ] {
            assert!(matches!(connection.ask(&request), Reply::DtUpdate(_)), "{request:?}");
        }
        for (bucket_type, name, value) in [("sets", "x", r#"["x","y"]"#), ("maps", "c_counter", r#"{"c_counter":1}"#)] {
            let line = format!("POST /types/{bucket_type}/buckets/b/datatypes/{key}?returnbody=true");
            let body = format!(r#"{{"remove":"{name}","context":"{}"}}"#, BASE64_STANDARD.encode(&context));
            let answer = ask(&server, &line, &["Content-Type: application/json"], &body);
            assert!(answer.contains(value), "{answer}");
        }
    }
}
