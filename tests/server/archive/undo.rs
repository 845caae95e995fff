//! Finding an accidental delete in the archive, and undoing it.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;

use serde_json::{Value as Json, json};

use super::Site;
use crate::archives::{files, history_of, now, stop, wait_until_shipped};
use crate::dumps::{expect_refusal, succeeded};
use crate::support::{Server, text};

const KEEP_TOMBSTONES: (&str, &str) = ("OMBAK_DELETE_MODE", "keep");

/// The JSON output of `ombak archive log`.
#[track_caller]
fn log(site: &Site, arguments: &[&str], exit_code: i32) -> Json {
    let output = site.archive(&[&["log", "--json"], arguments].concat());
    assert_eq!(output.status.code(), Some(exit_code), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// The kind and key of each write.
fn writes(log: &Json) -> Vec<String> {
    let describe = |write: &Json| ["kind", "key"].map(|field| write[field].as_str().unwrap()).join(" ");
    log["writes"].as_array().unwrap().iter().map(describe).collect()
}

fn put_and_ship(server: &Server, key: &str) {
    wait_until_shipped(server);
    server.printed(&["put", "b", key, "v"]);
    wait_until_shipped(server);
}

#[test]
fn a_delete_is_found_in_the_log_and_undone_without_losing_later_writes() {
    let site = Site::in_directory();
    let server = site.primary("data", &[KEEP_TOMBSTONES]);
    put_and_ship(&server, "two\nlines");
    for command in [
        "update counters/b x 100",
        "update counters/b y 100",
        "del counters/b x",
        "del counters/b y",
        "update counters/b y 7",
    ] {
        server.printed(&command.split(' ').collect::<Vec<_>>());
    }
    wait_until_shipped(&server);

    let all = log(&site, &["counters/b"], 0);
    assert_eq!(writes(&all), ["update x", "update y", "delete x", "delete y", "update y"]);
    assert_eq!(writes(&log(&site, &["counters/b", "--key", "x"], 0)), ["update x", "delete x"]);
    let [time, before] = ["time", "restore_at"].map(|field| all["writes"][2][field].as_str().unwrap());
    let line = site.archive(&["log", "counters/b", "--since", time, "--until", time]).stdout;
    assert_eq!(text(&line), format!("{time}\tdelete\tx\t{before}\n"));
    assert_eq!(text(&site.archive(&["log", "b"]).stdout).lines().count(), 1);
    assert!(succeeded(site.archive(&["log", "other"])).contains("no matching writes"));
    assert_eq!(site.archive(&["log", "b", "--since", time, "--until", before]).status.code(), Some(2));

    let [_, lines] = [("at", time, 1), ("before", before, 2)].map(|(name, time, objects)| {
        succeeded(site.restore(name, &["--at", time]));
        let lines = succeeded(site.command(name).args(["export", "counters/b", "--expiry-at", time]).output().unwrap());
        assert_eq!(lines.lines().count(), objects, "{lines}");
        lines
    });
    let file = site.path("undo.jsonl");
    std::fs::write(&file, lines).unwrap();
    server.printed(&["import", "jsonl", "--only-missing", file.to_str().unwrap()]);
    let value =
        |key| serde_json::from_str::<Json>(&server.printed(&["fetch", "counters/b", key])).unwrap()["value"].take();
    assert_eq!([value("x"), value("y")], [100, 7]);
}

#[test]
fn the_log_continues_across_a_failover() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    put_and_ship(&primary, "old");
    let (old, standby) = (history_of(&primary), site.standby("standby", &[("OMBAK_ARCHIVE_URL", &site.url)]));
    stop(primary);
    succeeded(standby.ombak(&["promote", "--lossless"]));
    put_and_ship(&standby, "new");
    assert_eq!(writes(&log(&site, &["b"], 0)), ["put old", "put new"]);
    assert_eq!(writes(&log(&site, &["b", "--history", &old], 0)), ["put old"]);
}

#[test]
fn an_incomplete_log_is_reported() {
    let site = Site::in_directory();
    let server = site.primary("data", &[]);
    put_and_ship(&server, "first");
    stop(server);
    assert!(log(&site, &["b", "--since", "2020-01-01T00:00:00Z"], 3)["gaps"].to_string().contains("no log before"));

    let mut server = site.start("data", &[]);
    server.printed(&["put", "b", "unarchived", "v"]);
    server.warnings();
    stop(server);
    let mut server = site.primary("data", &[]);
    wait_until_shipped(&server);
    let after_gap = now();
    put_and_ship(&server, "last");
    server.warnings();
    stop(server);
    let all = log(&site, &["b"], 3);
    assert!(writes(&all) == ["put first", "put last"] && all["gaps"][0].is_string(), "{all}");
    assert!(text(&site.archive(&["log", "b"]).stderr).contains("the list is incomplete"));
    assert_eq!(writes(&log(&site, &["b", "--since", &after_gap], 0)), ["put last"]);

    let segment = files(&site.pieces).into_iter().rfind(|file| file.to_str().unwrap().contains("/log/")).unwrap();
    std::fs::write(segment, "damage").unwrap();
    let damaged = site.archive(&["log", "b", "--json"]);
    let partial: Json = serde_json::from_slice(&damaged.stdout).unwrap();
    assert!(writes(&partial)[0] == "put first" && partial["error"].is_string() && partial["to"].is_null(), "{partial}");
    expect_refusal(damaged, "damaged");
}

#[test]
fn a_server_of_an_earlier_release_cannot_ignore_only_missing() {
    let site = Site::in_directory();
    std::fs::create_dir(site.path("old")).unwrap();
    let listener = UnixListener::bind(site.path("old/control.sock")).unwrap();
    let old_server = std::thread::spawn(move || {
        // The first connection is the command's probe.
        let stream = listener.incoming().nth(1).unwrap().unwrap();
        let request: Json = serde_json::from_str(&BufReader::new(&stream).lines().next().unwrap().unwrap()).unwrap();
        let body = json!({"reply": "failed", "reason": "request not understood: unknown variant `x`"});
        writeln!(&stream, "{}", json!({"version": 1, "body": body})).unwrap();
        request
    });
    let output = site.command("old").args(["import", "jsonl", "--only-missing", "-"]).output().unwrap();
    expect_refusal(output, "runs a release before 0.6.0");
    assert_ne!(old_server.join().unwrap()["body"]["request"], "import_jsonl");
}
