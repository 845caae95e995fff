//! A standby that resynchronizes from a base backup after a gap in the log. `OMBAK_TEST_SEED` selects other changes.

use fastrand::Rng;
use serde_json::Value as Json;

use super::Site;
use crate::archives::{files, stop, wait_until_shipped};
use crate::company::noise_text;
use crate::dumps::{done, expect_refusal, members};
use crate::gaps::*;
use crate::requests::{allow_siblings, delete, in_register, map, put, set, update, update_with};
use crate::support::{Env, Server, http_get, setting, text, wait_until};
use crate::v1::{Client, Watcher, key};

const KEEPING: Env = &[("OMBAK_DELETE_MODE", "keep")];
const PURGING: Env = &[("OMBAK_DELETE_MODE", "immediate"), ("OMBAK_MAP_TOMBSTONE_RETENTION_MS", "1")];

fn start(site: &Site, env: Env) -> (Server, Rng) {
    let (primary, mut random) = (site.primary("primary", env), Rng::with_seed(setting("OMBAK_TEST_SEED", 1)));
    done(&mut primary.connect(), &allow_siblings("b"));
    change_randomly(&primary, &mut random, 200);
    (primary, random)
}

/// Runs a primary without its archive for some changes, and then restarts it with the archive.
fn with_gap(site: &Site, (name, primary): (&str, Server), env: Env, change: impl FnOnce(&Server)) -> Server {
    stop(primary);
    let mut unarchived = site.start(name, env);
    unarchived.warnings();
    change(&unarchived);
    stop(unarchived);
    let mut primary = site.primary(name, KEEPING);
    primary.warnings();
    wait_until_shipped(&primary);
    primary
}

fn run(server: &Server, commands: &[&str]) {
    for command in commands {
        server.printed(&command.split(' ').collect::<Vec<_>>());
    }
}

fn increment_once(server: &Server, idempotency_key: &str) -> Json {
    let (mut client, path) = (Client::of(server), key("counters", "once"));
    assert_eq!(client.send("POST", &path, &[&format!("Idempotency-Key: {idempotency_key}")], "1").0, 204);
    client.get(&path)["value"].clone()
}

#[test]
fn after_gaps_a_standby_equals_its_primary_keeps_following_and_is_promoted() {
    let site = Site::in_directory();
    let (primary, mut random) = start(&site, KEEPING);
    run(&primary, &["map put m same 1", "map put m changed 1", "map put m removed 1", "map put m purged 1"]);
    run(&primary, &["security add-user ann", "search create old searched", r#"props set reset {"props":{"r":1}}"#]);
    done(&mut primary.connect(), &put("default", "b", "purged", "v"));
    done(&mut primary.connect(), &update("sets", "held", set(&["a", "b"], &[])));
    increment_once(&primary, "before");
    let (standby, context) = (site.standby("standby", KEEPING), members(&primary, "held").1);
    wait_until_equal(&primary, &standby);

    let primary = with_gap(&site, ("primary", primary), PURGING, |server| {
        change_randomly(server, &mut random, 200);
        run(server, &["map put m changed 2", "map put m added 1", "map remove m purged", "props reset reset"]);
        run(server, &["security del-user ann", "security add-user bob", "search delete old searched"]);
        server.create_type("added", "{}");
        done(&mut server.connect(), &put("added", "b", "k", "v"));
        done(&mut server.connect(), &delete("default", "purged"));
        done(&mut server.connect(), &update("sets", "held", set(&["a"], &[])));
        increment_once(server, "during");
        wait_until_purged(server, "purged");
    });
    wait_until_equal(&primary, &standby);
    for command in [["security", "print-users"], ["bucket-type", "list"]] {
        assert_eq!(standby.printed(&command), primary.printed(&command));
    }
    let primary = with_gap(&site, ("primary", primary), KEEPING, |server| {
        change_randomly(server, &mut random, 100);
        run(server, &["map remove m removed"]);
    });
    change_randomly(&primary, &mut random, 100);
    run(&primary, &["map put m purged 2"]);
    wait_until_equal(&primary, &standby);

    run(&standby, &["promote --lossless"]);
    assert_eq!([increment_once(&standby, "before"), increment_once(&standby, "during")], [2, 2]);
    done(&mut standby.connect(), &update_with("sets", "held", set(&[], &["a", "b"]), &context));
    assert_eq!(members(&standby, "held").0, ["a"]);
    stop(standby);
    crate::dumps::succeeded(site.command("standby").arg("check").output().unwrap());
}

#[test]
fn feeds_watches_and_search_see_only_the_changed_objects() {
    const FEED: &str = "/v1/types/maps/buckets/b/changes";
    let assign = |server: &Server, key, value| {
        done(&mut server.connect(), &update("maps", key, map(&[], &[in_register("r", value)])));
    };
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    run(&primary, &[r#"props set maps/b {"props":{"changes_retention_ms":3600000}}"#, "search create index maps/b"]);
    ["same", "changed", "purged"].into_iter().for_each(|key| assign(&primary, key, "old"));
    let standby = site.standby("standby", &[]);
    let hits = |query| text(&standby.ombak(&["search", "query", "index", query]).stdout).lines().count();
    wait_until("the standby has indexed the objects", || hits("r_register:old") == 3);
    let token = Client::patient(&standby).get(&format!("{FEED}?since=now"))["next"].clone();
    let mut watcher = Watcher::of(&standby, &key("maps", "changed"));
    assert_eq!(watcher.state()["value"]["r_register"], "old");

    let primary = with_gap(&site, ("primary", primary), PURGING, |server| {
        ["added", "changed"].into_iter().for_each(|key| assign(server, key, "new"));
        done(&mut server.connect(), &delete("maps", "purged"));
        wait_until_purged(server, "purged");
    });
    wait_until_equal(&primary, &standby);
    assert_eq!(watcher.state()["value"]["r_register"], "new");
    wait_until("the index is up to date", || (hits("r_register:old"), hits("r_register:new")) == (1, 2));
    let page = Client::patient(&standby).get(&format!("{FEED}?since={}", token.as_str().unwrap()));
    let keys: Vec<_> = page["changes"].as_array().unwrap().iter().map(|change| &change["key"]).collect();
    assert_eq!(keys, ["added", "changed", "purged"]);
}

#[test]
#[cfg(debug_assertions)]
fn a_crash_inside_a_large_object_is_repaired_from_a_later_base() {
    let site = Site::in_directory();
    let (primary, mut random) = start(&site, KEEPING);
    change_large_set(&primary, 0);
    let mut standby = site.standby("standby", &[("PLANTED_FAULT", "resync-write:2")]);
    wait_until_equal(&primary, &standby);
    let primary = with_gap(&site, ("primary", primary), KEEPING, |server| change_large_set(server, 1));
    wait_until("the standby crashes", || !standby.ombak(&["ping"]).status.success());
    assert_eq!(standby.wait().code(), None);
    let primary = with_gap(&site, ("primary", primary), PURGING, |server| {
        change_large_set(server, 2);
        change_randomly(server, &mut random, 100);
    });
    wait_until_equal(&primary, &site.standby("standby", &[]));
}

#[test]
fn a_damaged_base_removes_nothing_beyond_the_damage() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    done(&mut primary.connect(), &update("sets", "cut", set(&["~last"], &[])));
    done(&mut primary.connect(), &update("sets", "later", set(&["a"], &[])));
    let standby = site.standby("standby", &[]);
    wait_until_equal(&primary, &standby);
    stop(standby);
    let primary = with_gap(&site, ("primary", primary), &[], |server| {
        done(&mut server.connect(), &put("default", "b", "earlier", "v"));
        // The second part of the base begins inside this set.
        for seed in 0..120 {
            let member = noise_text(seed, 100_000);
            done(&mut server.connect(), &update("sets", "cut", set(&[&member], &[])));
        }
    });
    let part = files(&site.pieces).into_iter().find(|file| file.ends_with("00000001")).unwrap();
    let intact = std::fs::read(&part).unwrap();
    std::fs::write(&part, vec![0; intact.len()]).unwrap();

    let standby = site.standby("standby", &[]);
    wait_until("the standby reports the damage", || text(&standby.ombak(&["status"]).stdout).contains("damaged"));
    assert_eq!(http_get(standby.http.unwrap(), "/buckets/b/keys/earlier", &[]).0, 200);
    assert!(members(&standby, "cut").0.contains(&"~last".into()));
    assert_eq!(members(&standby, "later").0, ["a"]);
    let read = |server: &Server| {
        Client::of(server).text("POST", "/v1/types/sets/buckets/b/get", r#"{"atomic":true,"keys":[]}"#).0
    };
    assert_eq!(read(&standby), 503, "its objects are from different times");
    for (option, name) in [("--to", "dump"), ("--checkpoint", "checkpoint")] {
        expect_refusal(standby.ombak(&["backup", option, site.path(name).to_str().unwrap()]), "different times");
        assert!(!site.path(name).exists());
    }
    stop(standby);
    super::lines::copy(&site, "standby", "copy");
    let mut copy = site.start("copy", &[]);
    assert!(copy.warnings().concat().contains("different times") && read(&copy) == 200);
    let standby = site.standby("standby", &[]);
    std::fs::write(&part, intact).unwrap();
    wait_until_equal(&primary, &standby);
    wait_until("atomic reads work again", || read(&standby) == 200);
}

#[test]
fn a_former_primary_follows_resynchronizes_and_is_promoted_again_without_a_restart() {
    let site = Site::in_directory();
    let both = [KEEPING[0], ("OMBAK_ARCHIVE_URL", &site.url[..])];
    let (mut original, mut random) = start(&site, KEEPING);
    original.warnings();
    let mut write = |server: &Server, value: &str| {
        change_randomly(server, &mut random, 100);
        run(server, &[&format!("map put m k {value}"), &format!("security add-user {value}")]);
        assert!(server.printed(&["map", "get", "m", "k"]).contains(value));
    };
    let (first, second) = (site.standby("first", &[PURGING[0], both[1]]), site.standby("second", &both));
    write(&original, "original");
    for (primary, standby, value) in [(&first, &second, "first"), (&second, &first, "second")] {
        run(primary, &["promote --lossless"]);
        write(primary, value);
        wait_until("it is a standby", || crate::archives::metric(standby, "standby_lag_seconds"));
        wait_until_equal(primary, standby);
    }
    let second = with_gap(&site, ("second", second), PURGING, |server| write(server, "unarchived"));
    done(&mut second.connect(), &put("default", "b", "purged", "v"));
    done(&mut second.connect(), &delete("default", "purged"));
    wait_until_equal(&second, &first);
    run(&first, &["promote --lossless"]);
    wait_until_purged(&first, "purged");
    write(&first, "again");
    stop(second);
    let second = site.standby("second", &both);
    wait_until("it is a standby", || crate::archives::metric(&second, "standby_lag_seconds"));
    wait_until_equal(&first, &second);
}
