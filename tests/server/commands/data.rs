//! Lists, queries, properties and raw values.

use serde_json::json;

use super::{fails, json_of, printed, run};
use crate::support::{Server, broken_pipe, ombak, text};

#[test]
fn buckets_keys_and_index_entries_are_listed() {
    let server = Server::start();
    for (key, age) in [("a", -5), ("b", 20), ("c", 30)] {
        printed(&server, &format!("put users {key} v --index age_int={age} --index name_bin=n{key}"));
    }
    printed(&server, "update counters/pages home 1");
    for (line, expected) in [
        ("buckets", "users\n"),
        ("buckets counters", "pages\n"),
        ("keys users", "a\nb\nc\n"),
        ("keys counters/pages --timeout 1m", "home\n"),
        ("keys none", ""),
        ("index users age_int 20", "b\n"),
        ("index users age_int -9 20 --return-terms", "-5\ta\n20\tb\n"),
        ("index users name_bin a z --term-regex c$", "c\n"),
        ("index users $key b z", "b\nc\n"),
    ] {
        assert_eq!(printed(&server, line), expected, "{line}");
    }
    assert_eq!(json_of(&server, "buckets sets --json"), json!({"buckets": []}));
    assert_eq!(json_of(&server, "index users $key c z --return-terms --json"), json!({"keys": ["c"]}));
    let query = "index users age_int -9 99 --limit 2";
    let page = json_of(&server, &format!("{query} --json"));
    assert_eq!(page["keys"], json!(["a", "b"]));
    let next = format!("--continuation {}", page["continuation"].as_str().unwrap());
    assert!(text(&run(&server, query, b"").stderr).contains(&next));
    let rest = json_of(&server, &format!("{query} --json --return-terms {next}"));
    assert_eq!(rest, json!({"results": [{"term": "30", "key": "c"}]}));

    // These take several pages.
    printed(&server, &(0..1200).fold("put many k v".to_owned(), |line, n| format!("{line} --index n_int={n}")));
    let all = json_of(&server, "index many n_int 0 9999 --return-terms --json");
    assert_eq!(all["results"].as_array().unwrap().len(), 1200);
    let unread = ombak().args(["keys", "users", "--host", &server.address.to_string()]).stdout(broken_pipe()).output();
    assert!(unread.is_ok_and(|output| output.status.success() && output.stderr.is_empty()));
}

#[test]
fn atomix_maps_and_their_keys_are_listed() {
    let server = Server::start_with(&[("OMBAK_MAP_PARTITIONS", "2")]);
    // So many long keys do not fit in two pages.
    let keys: Vec<_> = ('a'..='l').map(|letter| format!("{letter}{}", "x".repeat(60_000))).collect();
    for key in &keys {
        printed(&server, &format!("map put app/m {key} v"));
    }
    for line in ["map put app/m k v --protocol p", "map put gone k v", "map remove gone k"] {
        printed(&server, line);
    }
    assert_eq!(printed(&server, "map list"), "app/m\tdefault\t12\napp/m\tp\t1\n");
    assert_eq!(json_of(&server, "map list --json")["maps"][1], json!({"map": "app/m", "protocol": "p", "keys": 1}));
    assert_eq!(json_of(&server, "map keys app/m --protocol p --json"), json!({"keys": ["k"]}));
    let mut listed: Vec<_> = printed(&server, "map keys app/m").lines().map(str::to_owned).collect();
    listed.sort();
    assert!(listed == keys);
}

#[test]
fn properties_are_set_copied_and_reset() {
    let server = Server::start();
    let before = printed(&server, "props get b");
    printed(&server, r#"props set b {"props":{"sync_on_write":"all"}}"#);
    assert!(run(&server, "props set c -", printed(&server, "props get b").as_bytes()).status.success());
    assert_eq!(json_of(&server, "props get c")["props"]["sync_on_write"], "all");
    fails(&server, r#"props set b {"props":{"n_val":"x"}}"#, "n_val must be an integer");
    fails(&server, r#"props set b {"props":{"alow_mult":true}}"#, "alow_mult: unknown_property");
    fails(&server, "props reset none/b", "bucket type");
    printed(&server, "props reset b");
    assert_eq!(printed(&server, "props get b"), before);
}

#[test]
fn a_raw_value_is_exact_and_no_sibling_is_chosen_in_silence() {
    let server = Server::start();
    server.create_type("t", "{}");
    let value: Vec<u8> = "\u{feff}\r\n".bytes().chain(0..=255).collect();
    assert!(run(&server, "put t/b k -", &value).status.success());
    assert_eq!(run(&server, "get t/b k --raw", b"").stdout, value);
    printed(&server, "put t/b k other");
    fails(&server, "get t/b k --raw", "--sibling N, from 1 to 2");
    fails(&server, "get t/b k --raw --sibling 3", "from 1 to 2");
    let both = [1, 2].map(|n| run(&server, &format!("get t/b k --raw --sibling {n}"), b"").stdout);
    assert!(both.contains(&value) && both.contains(&b"other".to_vec()));
    fails(&server, "get t/b none --raw", "not found");

    printed(&server, "put t/b gone old");
    let old = json_of(&server, "get t/b gone");
    printed(&server, "put t/b gone new");
    printed(&server, &format!("del t/b gone --vclock {}", old["vclock"].as_str().unwrap()));
    let said = |line: &str| String::from_utf8(run(&server, line, b"").stderr).unwrap();
    assert!([1, 2].map(|n| said(&format!("get t/b gone --raw --sibling {n}"))).concat().contains("is a tombstone"));
    printed(&server, "update counters/b k 1");
    assert!(said("get counters/b k --raw").contains("`ombak fetch`"));
}

#[test]
fn json_is_read_as_editors_save_it() {
    let server = Server::start();
    for (command, json) in [
        ("bucket-type create t", r#"{"props":{"r":1}}"#),
        ("bucket-type update sets", r#"{"props":{"r":1}}"#),
        ("props set b", r#"{"props":{"r":1}}"#),
        ("update counters/b k", "5"),
    ] {
        let saved = format!("\u{feff}{json}\r\n");
        printed(&server, &format!("{command} {saved}"));
        for input in [saved.encode_utf16().flat_map(u16::to_le_bytes).collect(), saved.into_bytes()] {
            let output = run(&server, &format!("{command} -"), &input);
            assert!(output.status.success() && output.stderr.is_empty(), "{command}: {output:?}");
        }
    }
    assert_eq!(json_of(&server, "fetch counters/b k")["value"], 15);
    assert_eq!(json_of(&server, "bucket-type status t --json")["props"]["r"], 1);
    fails(&server, "bucket-type create empty -", "invalid json");
}

#[test]
fn refusals_say_what_to_do() {
    let server = Server::start();
    for line in ["get t/b k", "put t/b k v", "del t/b k", "fetch t/b k", "keys t/b", "buckets t", "index t/b a_bin x"] {
        fails(&server, line, "`ombak bucket-type list`");
    }
    fails(&server, "put b k v --index a=1", r#"<<"a">>}]} (an index name must end in _bin or _int"#);
    fails(&server, "put b k v --index a_int=x", "accepts only integers");
    fails(&server, "index b a 1", "must end in _bin or _int, as in age_int");
    fails(&server, "index b a_int x", "accepts only integers");
    printed(&server, "security enable");
    fails(&server, "get b k", "STARTTLS first (log in with --user");
}

#[test]
fn one_backup_to_an_unreachable_port_fails() {
    let server = Server::start();
    let output = run(&server, &format!("map backup --once --to {}", crate::support::reserved_address()), b"");
    let said = text(&output.stderr);
    assert!(
        output.status.code() == Some(1) && said.contains("trying again") && said.contains("gRPC address"),
        "{said}"
    );
}
