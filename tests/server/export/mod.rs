//! `ombak export` and `ombak import jsonl`. `tests/cassandra` runs the tests of `any_store` too.

pub mod any_store;
mod expiry;
mod skipping;

use std::fs;
use std::os::unix::fs::MetadataExt;

use serde_json::json;

use self::any_store::{exported, import, imported};
use crate::support::{Server, broken_pipe, ombak, text};

const GOOD: &str = r#"{"bucket":"b","key":"ké","siblings":[{"value":"v","last_modified_us":1.0}]}"#;

#[test]
fn a_bad_line_is_named_and_changes_nothing_while_those_before_it_are_imported() {
    let line = |bucket_type, rest: &str| format!(r#"{{"bucket_type":"{bucket_type}","bucket":"b","key":"ké",{rest}}}"#);
    let sibling = |rest| line("default", &format!(r#""siblings":[{{"value":"x",{rest}}}]"#));
    let deep = format!(r#""type":"map","value":{}{{}}{}"#, r#"{"m_map":"#.repeat(48), "}".repeat(48));
    let long = format!(r#""type":"set","value":["a","{}"]"#, "x".repeat(1_100_000));
    let cases = [
        (GOOD[..20].to_owned(), "ends too early"),
        (format!("{GOOD},"), "is not JSON"),
        (format!("[{GOOD}]"), "must be a JSON object"),
        ("\0".to_owned(), "zero byte"),
        (r#"{"bucket":"b"}"#.to_owned(), "has no `key`"),
        (line("default", r#""key":"other""#), "`key` appears more than once"),
        (line("default", r#""\u001b[2J":1"#), "is unknown"),
        (line("default", r#""value":"v""#), "plain value, use \"siblings\""),
        (line("default", r#""siblings":[]"#), "has neither"),
        (line("default", r#""siblings":[{"value":"a"},{"value":"b"}]"#), "set allow_mult"),
        (line("sets", r#""siblings":[{"value":"a"},{"value":"b"},{"value":"c"}]"#), "3 siblings"),
        (line("none", r#""siblings":[{"value":"a"}]"#), "no active bucket type `none`"),
        (sibling(r#""charset":{"base64":"?"}"#), "`siblings.0.charset` `?` is not base64"),
        (sibling(r#""indexes":[["n_int","x"]]"#), "in _int if"),
        (sibling(r#""last_modified_us":9000000000000000000"#), "before the year 2106"),
        (line("default", r#""siblings":[{"value":"a"}],"last_modified_us":1"#), "on each sibling"),
        (line("sets", r#""type":"counter","value":1"#), "is for a set"),
        (line("sets", r#""type":"set","value":[],"continued":true"#), "does not follow"),
        (line("sets", &long), "a member is limited to 1048576 bytes: see member_size_bytes_max"),
        (line("counters", r#""type":"counter","value":9223372036854775808"#), "64-bit integer"),
        (line("maps", r#""type":"map","value":{"m_map":{"f_flag":1}}"#), "`value.m_map.f_flag` must be true"),
        (line("counters", r#""type":"counter","value":1.5"#), "64-bit integer"),
        (line("counters", r#""type":"counter","value":9007199254740993.0"#), "64-bit integer"),
        (line("counters", r#""type":"counter","value":"9223372036854775808""#), "64-bit integer"),
        (sibling(r#""json":{}"#), "`siblings.0` is invalid"),
        (line("maps", &deep), "nested deeper"),
        (line("hlls", r#""type":"hll","value":3"#), "`registers`"),
        (
            line("hlls", r#""type":"hll","value":3,"registers":{"precision":99,"dense":""}"#),
            "valid HyperLogLog registers",
        ),
    ];
    let check = |cases: &[(String, &str)]| {
        let server = Server::start_with(&[("OMBAK_SIBLINGS_MAX", "2"), ("OMBAK_SIBLINGS_WARN", "2")]);
        for (bad, reason) in cases {
            // The server stops reading while the command still writes.
            let after = (GOOD.replace("ké", "after") + "\n").repeat(10_000);
            let output = import(&server, format!("{GOOD}\n\n{bad}\n{after}"));
            let error = text(&output.stderr);
            assert_eq!(output.status.code(), Some(1), "{reason}: {error}");
            assert!(
                error.contains(": line 3") && error.contains(reason) && !error.contains('\x1b'),
                "{reason}: {error}"
            );
            let left = exported(&server, &[]);
            assert!(left.len() == 1 && left[0]["siblings"][0]["value"] == "v", "{reason}: {left:?}");
        }
    };
    // Each refused import waits for about a second.
    std::thread::scope(|scope| cases.chunks(4).for_each(|cases| drop(scope.spawn(move || check(cases)))));
}

#[test]
fn lines_are_read_as_windows_saves_them_and_the_last_one_of_a_key_counts() {
    let server = Server::start();
    for (value, is_utf16) in [("8", false), ("16", true)] {
        let lines = format!("\u{feff}{GOOD}\r\n \r\n{}", GOOD.replace("\"v\"", &format!("\"{value}\"")));
        let bytes =
            if is_utf16 { lines.encode_utf16().flat_map(u16::to_le_bytes).collect() } else { lines.into_bytes() };
        assert_eq!(imported(&server, bytes), "Imported 2 objects\n");
        let found = &exported(&server, &[])[0];
        assert!(found["key"] == "ké" && found["siblings"][0]["value"] == value, "{found}");
    }
}

#[test]
fn an_import_survives_a_kill_and_both_commands_work_without_a_server() {
    let mut server = Server::start();
    let lines =
        |keys: std::ops::Range<u32>| keys.map(|key| GOOD.replace("ké", &key.to_string()) + "\n").collect::<String>();
    imported(&server, lines(0..1500));
    let unread = ombak().arg("--data-dir").arg(&server.data_dir).arg("export").stdout(broken_pipe()).output().unwrap();
    assert!(unread.status.success() && unread.stderr.is_empty(), "{unread:?}");
    server.kill();
    imported(&server, lines(1500..2000));
    let file = server.data_dir.with_extension("out");
    let to = file.to_str().unwrap();
    assert!(!server.ombak(&["export", "none/b", "--to", to]).status.success() && !file.exists());
    assert!(server.printed(&["export", "b", "--to", to]).starts_with("Exported 2000 objects"));
    assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
    assert!(fs::read_to_string(&file).unwrap() == Server::start_on(&server.data_dir, &[]).printed(&["export"]));
    let none = server.data_dir.with_extension("none");
    assert!(!ombak().arg("--data-dir").arg(&none).arg("export").output().unwrap().status.success() && !none.exists());
}

#[test]
#[cfg(target_os = "linux")]
fn a_bucket_is_exported_after_a_write_to_it_has_failed() {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    use crate::requests::put;

    let dir = tempfile::tempdir().unwrap();
    let server = Server::start_on_small_disk(&dir.path().join("data"), 9 * 1024 * 1024);
    server.printed(&["put", "b", "k", "v"]);
    // Now a write to the commit log fails.
    let limit = Rlimit { current: Some(0), maximum: Some(0) };
    prlimit(Pid::from_raw(server.pid().try_into().unwrap()), Resource::Fsize, limit).unwrap();
    server.connect().refused(&put("default", "b", "later", "v"));
    assert!(server.connect().refused(&put("default", "b", "k", "w")).contains("read-only"));
    assert_eq!(exported(&server, &["b"])[0]["siblings"][0]["value"], "v");
    let refused = text(&import(&server, GOOD).stderr);
    assert!(refused.contains("read-only") && refused.contains("may be partly replaced"), "{refused}");
}

#[test]
fn a_line_that_is_refused_for_its_long_names_leaves_the_old_value() {
    let mut server = Server::start_with(&[("OMBAK_STORE_MEMORY_BYTES_MAX", "32MB")]);
    let long = || std::iter::repeat_with(fastrand::alphanumeric).take(7000).collect::<String>();
    let line = |bucket: &str, key: usize, members: Vec<String>| {
        json!({"bucket_type": "sets", "bucket": bucket, "key": key.to_string(), "type": "set", "value": members})
            .to_string()
    };
    let map =
        |value| json!({"bucket_type": "maps", "bucket": "kept", "key": "k", "type": "map", "value": value}).to_string();
    imported(&server, line("kept", 0, vec!["old".to_owned()]));
    imported(&server, map(json!({"old_counter": 1})));
    let is_full = |key| {
        server.printed(&["compact"]);
        !import(&server, line("long", key, (0..70).map(|_| long()).collect())).status.success()
    };
    assert!(!server.printed(&["status"]).contains("lack memory"));
    assert!((0..100).any(is_full));
    let status = server.printed(&["status"]);
    let (_, advice) = status.split_once("lack memory: raise store_memory_bytes_max to ").unwrap();
    let advised_mib: u64 = advice.split_once("MiB\n").unwrap().0.parse().unwrap();
    assert!(advised_mib > 48, "the advice must exceed the present 32 MiB by half: {status}");
    assert!(matches!(&server.warnings()[..], [only] if only.contains("has outgrown the store's memory")));
    let members = (0..30_000).map(|member| format!("{member:030}")).chain(["z".to_owned() + &long()]).collect();
    let refused = text(&import(&server, line("kept", 0, members)).stderr);
    assert!(refused.contains("store_memory_bytes_max"), "{refused}");
    assert!(exported(&server, &["sets/kept"])[0]["value"] == json!(["old"]));

    // Alone, this field would fit into the row of its object.
    let many: Vec<_> = (0..30_000).map(|member| member.to_string()).collect();
    assert!(!import(&server, map(json!({"a_set": many, "b_set": ["z".repeat(2000)]}))).status.success());
    assert!(exported(&server, &["maps/kept"])[0]["value"] == json!({"old_counter": 1}));
}

#[test]
fn a_map_whose_halves_are_unequal_is_imported_whole() {
    let server = Server::start();
    let many: Vec<_> = (0..30_000).map(|member| format!("{member:05}")).collect();
    let value = json!({"m_map": {"a_set": many, "b_set": ["z".repeat(2000)], "n_counter": 3}, "n_counter": 5});
    imported(
        &server,
        json!({"bucket_type": "maps", "bucket": "b", "key": "k", "type": "map", "value": value}).to_string(),
    );
    assert!(exported(&server, &["maps/b"])[0]["value"] == value);
}

#[test]
fn the_export_of_a_bucket_without_objects_warns() {
    let output = Server::start().ombak(&["export", "sets"]);
    assert!(output.status.success() && text(&output.stderr).contains("has no objects"), "{output:?}");
}

#[test]
fn an_import_accepts_the_forms_that_v1_returns_and_accepts() {
    let server = Server::start();
    let mut client = crate::v1::Client::of(&server);
    for (bucket_type, method, body) in [
        ("maps", "POST", json!({ "update": { "n_counter": 1_i64 << 60 } })),
        ("default", "PUT", json!({ "json": { "a": [1] } })),
    ] {
        client.write(method, &crate::v1::key(bucket_type, "k"), body);
        let page = format!("/v1/types/{bucket_type}/buckets/b/keys?values=true&json=true&etags=true");
        let mut line = client.get(&page)["objects"][0].take();
        (line["bucket_type"], line["bucket"]) = (json!(bucket_type), json!("copy"));
        imported(&server, line.to_string());
        let [original, copy] =
            ["b", "copy"].map(|bucket| exported(&server, &[&format!("{bucket_type}/{bucket}")]).remove(0));
        assert_eq!((&copy["value"], &copy["siblings"]), (&original["value"], &original["siblings"]));
    }

    let map = r#"{"a_register":1.50,"b_register":true,"c_set":[7],"d_counter":5.0}"#;
    imported(&server, format!(r#"{{"bucket_type":"maps","bucket":"c","key":"k","type":"map","value":{map}}}"#));
    let expected = json!({ "a_register": "1.50", "b_register": "true", "c_set": ["7"], "d_counter": 5 });
    assert_eq!(exported(&server, &["maps/c"])[0]["value"], expected);
    let document = r#"{"z": 1.50, "a": null}"#;
    for field in ["json", "value"] {
        imported(&server, format!(r#"{{"bucket":"{field}","key":"k","siblings":[{{"{field}":{document}}}]}}"#));
        let sibling = &exported(&server, &[field])[0]["siblings"][0];
        assert!(sibling["value"] == document && sibling["content_type"] == "application/json", "{sibling}");
    }
}
