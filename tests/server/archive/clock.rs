//! The primary's clock is a year ahead, and is then corrected.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde_json::json;

use super::Site;
use crate::archives::*;
use crate::dumps::succeeded;
use crate::releases::deployment::ShiftedClock;
use crate::support::{Server, text, wait_until};
use crate::v1::Client;

const JSON: &str = "Content-Type: application/json";
const YEAR_S: u64 = 365 * 86_400;
const SESSION: &str = "/v1/types/maps/buckets/sessions/keys/k";
const CHANGES: &str = "/v1/types/maps/buckets/sessions/changes";
const BRIEF: &str = "/v1/types/maps/buckets/brief/keys/k";

/// A primary with frequent base backups. The length of the file is added to its clock, in seconds.
fn start(site: &Site, clock: &ShiftedClock, shift_s: u64) -> (Server, File) {
    let shift_path = site.path("shift");
    let shift = File::create(&shift_path).unwrap();
    shift.set_len(shift_s).unwrap();
    let mut env: Vec<_> = clock.env.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    env.extend([("CLOCK_SHIFT_SECONDS", "0"), ("CLOCK_SHIFT_FILE", shift_path.to_str().unwrap())]);
    env.extend([("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1s"), ("OMBAK_ARCHIVE_RETENTION_MS", "1h")]);
    env.extend(site.pieces.exists().then_some(("OMBAK_ARCHIVE_RESTORE_IF_EMPTY", "true")));
    let mut primary = site.primary("data", &env);
    primary.warnings();
    for (bucket, ttl) in [("maps/sessions", "1h"), ("maps/brief", "2s")] {
        let props = json!({ "props": { "expire_after_ms": ttl, "changes_retention_ms": "1h" } });
        primary.printed(&["props", "set", bucket, &props.to_string()]);
    }
    (primary, shift)
}

fn increment(server: &Server, path: &str) {
    Client::of(server).write("POST", path, json!({ "update": { "n_counter": 1 } }));
}

fn status(server: &Server) -> String {
    text(&server.ombak(&["status"]).stdout)
}

fn write_until_next_base(server: &Server) {
    let bases = || server.logged("a new base backup").len();
    let before = bases();
    wait_until("there is a new base backup", || {
        increment(server, "/v1/types/maps/buckets/lasting/keys/k");
        bases() > before
    });
}

fn expect_expiry_on_time(server: &Server) {
    let before = server.metric("ombak_objects_expired_total");
    let path = format!("{BRIEF}?return_body=true");
    let (_, map, _) = Client::of(server).send("POST", &path, &[JSON], r#"{"update": {"n_counter": 1}}"#);
    let map: serde_json::Value = serde_json::from_str(&map).unwrap();
    let end = humantime::parse_rfc3339(map["expires_at"].as_str().unwrap()).unwrap();
    assert!(end <= SystemTime::now() + Duration::from_secs(2), "{map}");
    wait_until("the map is removed", || server.metric("ombak_objects_expired_total") > before);
}

fn expect_state_at(site: &Site, name: &str, moment: &str, writes: u64) {
    succeeded(site.restore(name, &["--at", moment]));
    let mut restored = site.start(name, &[]);
    restored.warnings();
    assert_eq!(State::of(&restored), State::after(writes));
}

/// With `is_followed`, the jump lasts until the server uses the new time, and the server is restarted meanwhile.
fn check_jump(is_followed: bool) {
    let Some(clock) = ShiftedClock::new() else { return };
    let site = Site::in_directory();
    let (mut primary, mut shift) = start(&site, &clock, 0);
    increment(&primary, SESSION);
    write_until_next_base(&primary);
    make(&primary, 0..2);
    let before_jump = now();
    write_until_next_base(&primary);

    shift.set_len(YEAR_S).unwrap();
    let read = |server: &Server| Client::of(server).refused("GET", SESSION, "");
    assert_eq!(read(&primary), "503 unavailable");
    assert!(status(&primary).contains("clock: jumped forward by") && primary.metric("ombak_clock_jump_seconds") > 3e7);
    if is_followed {
        wait_until("the server uses the new time", || read(&primary) == "404 not_found");
        primary.kill();
        (primary, shift) = start(&site, &clock, YEAR_S);
        wait_until("the restarted server uses the new time", || read(&primary) == "404 not_found");
        let update = json!({ "update": { "n_counter": 1 } });
        assert_eq!(Client::of(&primary).refused("POST", SESSION, update), "503 unavailable");
    }
    make(&primary, 2..8);
    (0..3).for_each(|_| write_until_next_base(&primary));
    shift.set_len(0).unwrap();

    assert_eq!(Client::of(&primary).get(SESSION)["value"]["n_counter"], 1);
    make(&primary, 8..12);
    expect_expiry_on_time(&primary);
    write_until_next_base(&primary);
    wait_until("the archive has a base after the jump", || !status(&primary).contains("in the future"));
    primary.printed(&["status"]);
    let after_jump = now();
    make(&primary, 12..14);
    stop(primary);
    expect_state_at(&site, "before", &before_jump, 2);
    expect_state_at(&site, "after", &after_jump, 12);
}

#[test]
fn a_brief_jump_loses_no_object_and_no_restore_point() {
    check_jump(false);
}

#[test]
fn a_jump_that_the_server_has_followed_loses_none_either() {
    check_jump(true);
}

/// Stores a map with a TTL and a change feed, and returns a token from before the write.
fn write_session(server: &Server) -> String {
    let token = Client::of(server).get(&format!("{CHANGES}?since=now"))["next"].as_str().unwrap().to_owned();
    increment_once(server, SESSION);
    token
}

fn increment_once(server: &Server, path: &str) {
    let headers = ["Idempotency-Key: the-same-key-for-every-attempt"];
    assert_eq!(Client::of(server).send("POST", path, &headers, r#"{"update": {"n_counter": 1}}"#).0, 204);
}

#[test]
fn a_start_with_a_wrong_clock_removes_no_live_data() {
    let Some(clock) = ShiftedClock::new() else { return };
    // The shift, and what becomes of the saved time: a reboot changes its first line, and an earlier release has none.
    let same_boot: fn(&Path) = |_| {};
    let no_file: fn(&Path) = |file| drop(fs::remove_file(file));
    let no_volume: fn(&Path) = |file| fs::remove_dir_all(file.parent().unwrap()).unwrap();
    let cases = [(YEAR_S, same_boot), (7200, same_boot), (YEAR_S, reboot), (YEAR_S, no_file), (YEAR_S, no_volume)];
    for (shift_s, change) in cases {
        let site = Site::in_directory();
        let (primary, _) = start(&site, &clock, 0);
        make(&primary, 0..2);
        let token = write_session(&primary);
        write_until_next_base(&primary);
        let moment = now();
        make(&primary, 2..4);
        stop(primary);
        change(&site.path("data/CLOCK"));

        for _ in 0..2 {
            let (mut primary, _) = start(&site, &clock, shift_s);
            let update = json!({ "update": { "n_counter": 1 } });
            assert_eq!(Client::of(&primary).refused("POST", SESSION, update), "503 unavailable");
            assert!(status(&primary).contains("clock: "));
            (0..3).for_each(|_| write_until_next_base(&primary));
            primary.warnings();
            primary.kill();
        }

        let (mut primary, _) = start(&site, &clock, 0);
        increment_once(&primary, SESSION);
        assert_eq!(Client::of(&primary).get(SESSION)["value"]["n_counter"], 1);
        // A restore ends all tokens.
        if site.histories().len() == 1 {
            assert_eq!(Client::of(&primary).get(&format!("{CHANGES}?since={token}"))["changes"][0]["key"], "k");
        }
        primary.warnings();
        stop(primary);
        expect_state_at(&site, "restored", &moment, 2);
    }
}

fn reboot(file: &Path) {
    let saved = fs::read_to_string(file).unwrap_or_default();
    fs::write(file, format!("another-boot-{saved}")).unwrap();
}

#[test]
fn after_downtime_only_the_cleanup_is_late() {
    let Some(clock) = ShiftedClock::new() else { return };
    let site = Site::in_directory();
    let (primary, _) = start(&site, &clock, 0);
    increment(&primary, SESSION);
    stop(primary);
    reboot(&site.path("data/CLOCK"));
    let (primary, _) = start(&site, &clock, 86_400);
    write_until_next_base(&primary);
    assert!(primary.printed(&["status"]).contains("expired data is kept for up to an hour"));
    assert_eq!([primary.metric("ombak_clock_jump_seconds"), primary.metric("ombak_objects_expired_total")], [0.0; 2]);
    assert_eq!(Client::of(&primary).refused("GET", SESSION, ""), "404 not_found");
    increment(&primary, SESSION);
    assert_eq!(Client::of(&primary).get(SESSION)["value"]["n_counter"], 1);
}

#[test]
fn ttls_and_backups_recover_after_a_start_with_a_wrong_clock() {
    let Some(clock) = ShiftedClock::new() else { return };
    let site = Site::in_directory();
    let (primary, _) = start(&site, &clock, YEAR_S);
    make(&primary, 0..4);
    increment(&primary, SESSION);
    write_until_next_base(&primary);
    stop(primary);

    let (mut primary, _) = start(&site, &clock, 0);
    make(&primary, 4..8);
    expect_expiry_on_time(&primary);
    primary.kill();
    let replacements = primary.logged("continues as a new actor").len();
    assert_eq!(replacements, 1);
    let (primary, _) = start(&site, &clock, 0);
    increment(&primary, SESSION);
    let session = Client::of(&primary).get(SESSION);
    let end = humantime::parse_rfc3339(session["expires_at"].as_str().unwrap()).unwrap();
    assert!(end <= SystemTime::now() + Duration::from_secs(3600) && session["value"]["n_counter"] == 2, "{session}");
    write_until_next_base(&primary);
    let moment = now();
    make(&primary, 8..10);
    stop(primary);
    expect_state_at(&site, "restored", &moment, 8);
}
