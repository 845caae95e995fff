//! An export and its import, over the store that the environment names.

use std::process::Output;

use bytes::Bytes;
use ombak::internals::message::generated::{RpbContent, RpbLink, RpbPair, RpbPutReq};
use ombak::internals::message::{Reply, Request};
use serde_json::{Value as Json, json};

use crate::support::{Server, http_get, text};

pub fn import(server: &Server, lines: impl AsRef<[u8]>) -> Output {
    let file = server.data_dir.with_extension("jsonl");
    std::fs::write(&file, lines).unwrap();
    server.ombak(&["import", "jsonl", file.to_str().unwrap()])
}

#[track_caller]
pub fn imported(server: &Server, lines: impl AsRef<[u8]>) -> String {
    let output = import(server, lines);
    assert!(output.status.success(), "{output:?}");
    text(&output.stdout)
}

/// The lines of an export, sorted.
pub fn exported(server: &Server, arguments: &[&str]) -> Vec<Json> {
    let printed = server.printed(&[&["export"], arguments].concat());
    let mut lines: Vec<_> = printed.lines().collect();
    lines.sort_unstable();
    lines.into_iter().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn fetched(server: &Server, bucket: &str, key: &str) -> Json {
    serde_json::from_str::<Json>(&server.printed(&["fetch", bucket, key])).unwrap()["value"].take()
}

/// Writes an object whose every part is no text, and returns its line without the time.
fn put_binary(server: &Server) -> Json {
    let odd = || Some(Bytes::from_static(b"\xff\0"));
    let content = RpbContent {
        value: odd().unwrap(),
        content_type: odd(),
        charset: odd(),
        content_encoding: odd(),
        usermeta: vec![RpbPair { key: odd(), value: odd() }],
        indexes: vec![RpbPair { key: Some("i_bin".into()), value: odd() }],
        links: vec![RpbLink { bucket: odd(), key: odd(), tag: odd() }],
        ..RpbContent::default()
    };
    let put = RpbPutReq { bucket: odd(), key: odd(), content: Some(content), ..RpbPutReq::default() };
    assert!(matches!(server.connect().ask(&Request::Put(put.into())), Reply::Put(_)));
    let odd = json!({"base64": "/wA="});
    json!({"bucket_type": "default", "bucket": odd, "key": odd, "siblings": [{
        "value": odd, "content_type": odd, "charset": odd, "content_encoding": odd, "last_modified_us": null,
        "meta": [[odd, odd]], "indexes": [["i_bin", odd]], "links": [[odd, odd, odd]],
    }]})
}

#[test]
fn an_import_gives_the_exported_values_also_when_it_is_repeated_over_later_changes() {
    let (from, to) = (Server::start(), Server::start_with(&[("OMBAK_UPDATE_ELEMENTS_MAX", "100")]));
    [&from, &to].iter().for_each(|server| server.create_type("kept", "{}"));
    let (odd, many) = (json!({"base64": "/wA="}), (0..500).map(|number| number.to_string()).collect::<Vec<_>>());
    let inner = json!({"update": {"s_set": {"add": many}, "n_counter": -2, "e_map": {}, "off_flag": false}});
    let fields = json!({"m_map": inner, "base64:/w==_register": odd, "on_flag": true, "r_register": "\0\n\u{2028}"});
    let updates = [
        ("counters/b", "k", json!(i64::MIN), json!(1)),
        ("sets/b", "k", json!({"add": many}), json!({"add": "later", "remove": "1"})),
        ("sets/b", "empty", json!({}), json!({"add": "later"})),
        ("gsets/b", "k", json!({"add": [odd, ""]}), json!({"add": "later"})),
        ("hlls/b", "k", json!({"add": ["a", "b", "c"]}), json!({"add": "later"})),
        ("maps/b", "k", json!({"update": fields}), json!({"update": {"later_counter": 1}})),
    ];
    updates.iter().for_each(|(bucket, key, first, _)| drop(from.printed(&["update", bucket, key, &first.to_string()])));
    let binary = put_binary(&from);
    from.printed(&["put", "kept/b", "k", "one", "--index", "n_int=1"]);
    from.printed(&["put", "kept/b", "k", "two", "--index", "n_int=2"]);
    from.printed(&["put", "gsets/b", "k", "beside the set"]);
    from.printed(&["put", "kept/b", "deleted", "v"]);
    from.printed(&["del", "kept/b", "deleted"]);

    let all = exported(&from, &[]);
    let mut line = all[1].clone();
    assert!(line["siblings"][0]["last_modified_us"].take().is_u64());
    assert_eq!(line, binary);
    assert_eq!(exported(&from, &["sets/b"]), all[6..]);
    assert_eq!(exported(&from, &["kept/b"])[0]["siblings"][1]["value"], "two");
    for _ in 0..2 {
        assert_eq!(imported(&to, from.printed(&["export"])), "Imported 8 objects\n");
        assert_eq!(exported(&to, &[]), all);
        let indexed = |term| http_get(to.http.unwrap(), &format!("/types/kept/buckets/b/index/n_int/{term}"), &[]).1;
        assert_eq!([1, 2, 3].map(|term| indexed(term).contains(r#""k""#)), [true, true, false]);
        // The HyperLogLog knows this element already.
        to.printed(&["update", "hlls/b", "k", r#"{"add": "a"}"#]);
        for (bucket, key, _, later) in &updates {
            assert_eq!(fetched(&to, bucket, key), fetched(&from, bucket, key));
            to.printed(&["update", bucket, key, &later.to_string()]);
        }
        to.printed(&["put", "kept/b", "k", "later", "--index", "n_int=3"]);
    }

    let part = |member, is_continued| {
        let value = json!({"s_set": [member]});
        json!({"bucket_type": "maps", "bucket": "b", "key": "k", "type": "map", "value": value, "continued": is_continued})
    };
    assert_eq!(imported(&to, format!("{}\n{}", part("a", false), part("b", true))), "Imported 1 object\n");
    assert_eq!(fetched(&to, "maps/b", "k"), json!({"s_set": ["a", "b"]}));
}
