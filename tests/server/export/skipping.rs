//! The objects that exports and imports skip, with the store that the environment selects.

use std::io::Write;
use std::process::{Child, Stdio};

use serde_json::{Value as Json, json};

use crate::dumps::{done, expect_refusal, succeeded};
use crate::requests::{set, update};
use crate::support::{Server, ombak, wait_until};

/// 2020-01-01T00:00:00Z.
const LONG_AGO_US: u64 = 1_577_836_800_000_000;

fn set_line(key: &str, member: &str, is_continued: bool) -> Json {
    json!({"bucket_type": "sets", "bucket": "b", "key": key, "type": "set", "value": [member], "continued": is_continued})
}

/// Starts an import, and leaves its standard input open.
fn start_import(server: &Server, options: &[&str], lines: &[Json]) -> Child {
    let mut command = ombak();
    command.arg("--data-dir").arg(&server.data_dir).args(["import", "jsonl", "-"]).args(options);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    lines.iter().for_each(|line| writeln!(child.stdin.as_mut().unwrap(), "{line}").unwrap());
    child
}

#[track_caller]
fn import(server: &Server, options: &[&str], lines: &[Json]) -> String {
    succeeded(start_import(server, options, lines).wait_with_output().unwrap())
}

fn parse(lines: &str) -> Vec<Json> {
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// The members of each set, by key.
fn sets(server: &Server) -> Json {
    let lines = parse(std::str::from_utf8(&server.ombak(&["export", "sets/b"]).stdout).unwrap());
    lines.iter().map(|line| (line["key"].as_str().unwrap(), line["value"].clone())).collect()
}

fn add(server: &Server, key: &str, member: &str) {
    done(&mut server.connect(), &update("sets", key, set(&[member], &[])));
}

#[test]
fn only_missing_skips_all_lines_of_existing_objects() {
    let server = Server::start();
    ["live", "deleted"].iter().for_each(|key| add(&server, key, "client"));
    server.printed(&["del", "sets/b", "deleted"]);
    let mut lines =
        ["live", "deleted", "new"].map(|key| [set_line(key, "a", false), set_line(key, "b", true)]).concat();
    let siblings = json!([{"value": "", "deleted": true}, {"value": "1"}, {"value": "2"}]);
    lines.push(json!({"bucket_type": "sets", "bucket": "plain", "key": "k", "siblings": siblings}));
    assert_eq!(
        import(&server, &["--only-missing"], &lines),
        "Imported 3 objects\nSkipped 1 object that already existed\n"
    );
    assert!(import(&server, &["--only-missing"], &lines).contains("Skipped 4 objects"));
    assert_eq!(sets(&server), json!({"live": ["client"], "deleted": ["a", "b"], "new": ["a", "b"]}));
    assert_eq!(parse(&server.printed(&["export", "sets/plain"]))[0]["siblings"].as_array().unwrap().len(), 3);
}

#[test]
fn only_missing_never_overwrites_a_concurrent_write() {
    let server = Server::start();
    let keys: Vec<_> = (0..64).map(|key| key.to_string()).collect();
    let imports = ["x", "y"].map(|member| {
        let lines: Vec<_> = keys.iter().map(|key| set_line(key, member, false)).collect();
        start_import(&server, &["--only-missing"], &lines)
    });
    let imports = imports.map(|child| std::thread::spawn(|| succeeded(child.wait_with_output().unwrap())));
    keys.iter().rev().for_each(|key| add(&server, key, "client"));
    let (reports, found) = (imports.map(|import| import.join().unwrap()), sets(&server));
    let count =
        |member: &str| keys.iter().filter(|key| found[key].as_array().unwrap().contains(&json!(member))).count();
    assert_eq!(count("client"), keys.len());
    assert!(keys.iter().all(|key| found[key][2].is_null()), "{found}");
    for (member, report) in ["x", "y"].into_iter().zip(reports) {
        assert!(report.starts_with(&format!("Imported {} object", count(member))), "{report}");
    }
}

#[test]
fn only_missing_stops_when_a_client_writes_between_two_parts_of_an_object() {
    let server = Server::start();
    let mut import = start_import(&server, &["--only-missing"], &[set_line("k", "a", false), set_line("k", "b", true)]);
    // Blank lines flush the buffers. The server then writes the first line, and keeps the second in its batch.
    import.stdin.as_mut().unwrap().write_all((" ".repeat(1023) + "\n").repeat(256).as_bytes()).unwrap();
    wait_until("the first line is imported", || sets(&server) == json!({"k": ["a"]}));
    add(&server, "k", "client");
    expect_refusal(import.wait_with_output().unwrap(), "line 2: a client changed the object");
    assert_eq!(sets(&server), json!({"k": ["a", "client"]}));
}

#[test]
fn expired_objects_are_counted_never_replace_live_ones_and_can_be_brought_back() {
    let server = Server::start();
    let mut lines = ["live", "old"].map(|key| [set_line(key, "a", false), set_line(key, "b", true)]).concat();
    lines.iter_mut().for_each(|line| line["last_modified_us"] = LONG_AGO_US.into());
    let siblings = json!([{"value": "v", "last_modified_us": LONG_AGO_US}]);
    lines.push(json!({"bucket_type": "sets", "bucket": "b", "key": "plain", "siblings": siblings}));
    // Without a TTL, the option leaves the times unchanged.
    import(&server, &["--reset-ttl"], &lines);
    server.printed(&["props", "set", "sets/b", r#"{"props": {"expire_after_ms": 3600000}}"#]);
    for export in [&["export"][..], &["export", "sets/b"], &["export", "--expiry-at", "2020-01-01T01:00:01Z"]] {
        let output = succeeded(server.ombak(export));
        assert!(output.lines().count() == 1 && output.contains("skipped 3 objects that had expired"), "{output}");
    }
    let earlier = parse(&succeeded(server.ombak(&["export", "sets/b", "--expiry-at", "2020-01-01T00:59:59Z"])));

    add(&server, "live", "client");
    let report = import(&server, &[], &lines);
    assert!(
        report.starts_with("Imported 0 objects") && report.contains("skipped 3 objects that had expired"),
        "{report}"
    );
    assert_eq!(sets(&server), json!({"live": ["client"]}));
    assert!(import(&server, &["--only-missing", "--reset-ttl"], &earlier).starts_with("Imported 2 objects"));
    assert_eq!(sets(&server), json!({"live": ["client"], "old": ["a", "b"], "plain": null}));
}
