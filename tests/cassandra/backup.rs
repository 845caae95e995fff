//! Dumps on their way into Cassandra and out of it. `OMBAK_TEST_MEMBERS` is the size of the large set.

use std::path::Path;

use fastrand::Rng;

use crate::archives::*;
use crate::dumps::*;
use crate::gaps::*;
use crate::idempotency::increment;
use crate::requests::{allow_siblings, delete, put, set, update, update_with};
use crate::support::{Env, Server, serve, setting, text, wait_until};

fn start_embedded(dir: &Path) -> Server {
    start_embedded_with(dir, &[])
}

fn start_embedded_with(dir: &Path, env: Env) -> Server {
    let mut command = embedded(dir);
    command.envs(env.iter().copied());
    command.args(["serve", "--pbc", "127.0.0.1:0"]);
    command.env("OMBAK_HTTP_LISTEN", "127.0.0.1:0").env("OMBAK_GRPC_LISTEN", "127.0.0.1:0");
    Server::try_spawn(command, dir, &dir.with_extension("log")).unwrap()
}

#[test]
fn everything_is_equal_after_the_way_to_cassandra_and_back() {
    let count = std::env::var("OMBAK_TEST_MEMBERS").map_or(2500, |count| count.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let [first, keyspace, last] = ["first", "keyspace", "last"].map(|name| dir.path().join(name));
    let original = start_embedded(&first);
    fill(&original, count);
    original.printed(&["map", "put", "sessions", "k", "v"]);
    let (expected, dump) = (contents(&original), backup(embedded(&first), &[]));
    let restore_objects = |dump| restore(on_cluster(&keyspace), dump, &["--without-atomix-maps"]);

    expect_refusal(restore(on_cluster(&keyspace), &dump, &[]), "/sessions): --without-atomix-maps");
    expect_refusal(restore_objects(&dump[..dump.len() - 1]), "cut off");
    let refusal = Server::try_spawn(serve(&keyspace), &keyspace, &dir.path().join("refused.log")).err().unwrap();
    assert!(refusal.contains("run `ombak restore` again"), "{refusal}");
    let another = backup(embedded(&first), &[]);
    expect_refusal(restore_objects(&another), "a part of another dump");
    succeeded(restore_objects(&dump));
    expect_refusal(restore_objects(&dump), "not empty");
    let of_stopped = backup(on_cluster(&keyspace), &[]);

    let server = Server::start_on(&keyspace, &[]);
    expect_contents(&server, &expected);
    expect_refusal(restore_objects(&dump), "in use");
    for dump in [of_stopped, backup(embedded(&keyspace), &[])] {
        succeeded(restore(embedded(&last), &dump, &[]));
        expect_contents(&start_embedded(&last), &expected);
        std::fs::remove_dir_all(&last).unwrap();
    }
    done(&mut server.connect(), &update_with("sets", "large", set(&[], &["member 0"]), &members(&original, "large").1));
    assert_eq!(members(&server, "large").0.len(), count - 1);
}

#[test]
fn a_restore_notices_that_an_earlier_deletion_hides_an_object() {
    let dir = tempfile::tempdir().unwrap();
    let keyspace = dir.path().join("keyspace");
    let server = Server::start_on(&keyspace, &[]);
    done(&mut server.connect(), &put("default", "b", "k", "v"));
    let dump = backup(on_cluster(&keyspace), &[]);
    done(&mut server.connect(), &delete("default", "k"));
    stop(server);
    expect_refusal(restore(on_cluster(&keyspace), &dump, &[]), "the key \"k\" in default/b was deleted in this store");
}

#[test]
fn a_standby_ends_equal_to_its_primary_and_a_restore_has_an_earlier_moment() {
    let count = std::env::var("OMBAK_TEST_MEMBERS").map_or(2500, |count| count.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let [first, keyspace, earlier] = ["first", "keyspace", "earlier"].map(|name| dir.path().join(name));
    let url = format!("file://{}/archive", dir.path().display());
    let interval = ("OMBAK_ARCHIVE_INTERVAL_MS", "100");
    let mut primary =
        start_embedded_with(&first, &[("OMBAK_ARCHIVE_URL", &url), interval, ("OMBAK_STANDBY_STALE_READS", "true")]);
    make(&primary, 0..100);
    wait_until_shipped(&primary);
    let env = [("OMBAK_STANDBY_OF_ARCHIVE", &url[..]), interval];
    let mut standby = Server::start_on(&keyspace, &env);
    make(&primary, 100..200);
    let moment = now();
    let counted = increment(&primary, "a");
    fill(&primary, count);
    // Cassandra takes no such update at once.
    let wide: Vec<_> = (0..60).map(|number| format!("{number:5}").repeat(20_000)).collect();
    done(&mut primary.connect(), &update("sets", "wide", set(&wide.iter().map(|it| &it[..]).collect::<Vec<_>>(), &[])));
    primary.printed(&["map", "put", "sessions", "k", "v"]);
    wait_until("it stops at the map", || {
        let status = standby.ombak(&["status"]);
        status.status.code() == Some(3) && text(&status.stdout).contains("standby_without_atomix_maps leaves them out")
    });
    standby.warnings();
    stop(standby);
    let refusal = Server::try_spawn(serve(&keyspace), &keyspace, &dir.path().join("refused.log")).err().unwrap();
    assert!(refusal.contains("the keyspace is a standby"), "{refusal}");
    expect_refusal(on_cluster(&keyspace).args(["cassandra", "check"]).output().unwrap(), "the keyspace is a standby");

    let mut standby = Server::start_on(
        &keyspace,
        &[env[0], interval, ("OMBAK_STANDBY_STALE_READS", "true"), ("OMBAK_STANDBY_WITHOUT_ATOMIX_MAPS", "true")],
    );
    assert!(standby.connect().refused(&write(0)).contains("this server is a standby"));
    make(&primary, 200..300);
    assert!(standby.printed(&["promote", "--lossless"]).contains("all writes that the former primary"));
    expect_contents(&standby, &contents(&primary));
    assert_eq!((State::of(&standby), members(&standby, "wide").0.len()), (State::after(300), 60));
    primary.expect_warning("a standby was promoted");
    standby.warnings();
    let mut command = serve(&keyspace);
    let other_dir = dir.path().join("other");
    let envs: Vec<_> =
        command.get_envs().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned()))).collect();
    command = serve(&other_dir);
    command.envs(envs);
    let other = Server::try_spawn(command, &other_dir, &dir.path().join("other.log")).unwrap();
    make(&other, 300..350);
    assert_eq!(increment(&other, "a"), counted);
    make(&standby, 350..400);
    assert_eq!(State::of(&other), State::after(400));

    succeeded(on_cluster(&earlier).args(["restore", "--from-archive", &url, "--at", &moment]).output().unwrap());
    assert_eq!(State::of(&Server::start_on(&earlier, &[])), State::after(200));
}

#[test]
fn after_a_gap_a_standby_equals_its_primary_keeps_following_and_is_promoted() {
    let dir = tempfile::tempdir().unwrap();
    let [first, keyspace] = ["first", "keyspace"].map(|name| dir.path().join(name));
    let url = format!("file://{}/archive", dir.path().display());
    let (archive, interval) = (("OMBAK_ARCHIVE_URL", &url[..]), ("OMBAK_ARCHIVE_INTERVAL_MS", "100"));
    let (purging, random) = (("OMBAK_DELETE_MODE", "immediate"), &mut Rng::with_seed(setting("OMBAK_TEST_SEED", 1)));
    let primary = start_embedded_with(&first, &[archive, interval, ("OMBAK_DELETE_MODE", "keep")]);
    for request in [allow_siblings("b"), put("default", "b", "purged", "old"), delete("default", "purged")] {
        done(&mut primary.connect(), &request);
    }
    primary.printed(&["props", "set", "reset", r#"{"props":{"r":1}}"#]);
    change_randomly(&primary, random, 200);
    change_large_set(&primary, 0);
    wait_until_shipped(&primary);
    let mut standby = Server::start_on(
        &keyspace,
        &[("OMBAK_STANDBY_OF_ARCHIVE", &url), interval, ("OMBAK_STANDBY_STALE_READS", "true")],
    );
    standby.warnings();
    wait_until_followed(&primary, &standby);
    stop(primary);

    let mut unarchived = start_embedded_with(&first, &[purging]);
    unarchived.warnings();
    change_randomly(&unarchived, random, 200);
    change_large_set(&unarchived, 1);
    unarchived.printed(&["props", "reset", "reset"]);
    unarchived.create_type("added", "{}");
    done(&mut unarchived.connect(), &put("added", "b", "k", &"large".repeat(100_000)));
    let (counted, (large, context)) = (increment(&unarchived, "a"), members(&unarchived, "large"));
    wait_until_purged(&unarchived, "purged");
    stop(unarchived);

    let mut primary = start_embedded_with(&first, &[archive, interval, purging]);
    primary.warnings();
    wait_until_equal(&primary, &standby);
    // A tombstone left on the standby would become a sibling of this value.
    done(&mut primary.connect(), &put("default", "b", "purged", "new"));
    change_randomly(&primary, random, 100);
    wait_until_equal(&primary, &standby);
    standby.printed(&["promote", "--lossless"]);
    assert_eq!(increment(&standby, "a"), counted);
    done(&mut standby.connect(), &update_with("sets", "large", set(&[], &[&text(&large[0])]), &context));
    assert!(members(&standby, "large").0 == large[1..]);
}

#[test]
fn a_promoted_standby_merges_stranded_writes_and_counts_a_retry_once() {
    let dir = tempfile::tempdir().unwrap();
    let [first, keyspace] = ["first", "keyspace"].map(|name| dir.path().join(name));
    let url = format!("file://{}/archive", dir.path().display());
    let env = [("OMBAK_ARCHIVE_URL", &url[..]), ("OMBAK_ARCHIVE_INTERVAL_MS", "1h")];
    let primary = start_embedded_with(&first, &env);
    make(&primary, 0..50);
    stop(primary);
    let primary = start_embedded_with(&first, &env);
    let mut standby = Server::start_on(&keyspace, &[("OMBAK_STANDBY_OF_ARCHIVE", &url)]);
    standby.warnings();
    make(&primary, 50..200);
    assert_eq!(["a", "b", "c"].map(|key| increment(&primary, key)), [1, 2, 3]);
    drop(primary);
    standby.printed(&["promote", "--accept-loss"]);
    assert_eq!(increment(&standby, "b"), 1);

    let mut primary = start_embedded_with(&first, &env);
    primary.warnings();
    wait_until_shipped(&primary);
    let merged = standby.printed(&["archive", "merge", "--history", &history_of(&primary)]);
    assert!(merged.contains(" 1 already present, 0 skipped"), "{merged}");
    assert_eq!((State::of(&standby), increment(&standby, "c")), (State::after(200), 3));
    wait_until("the warning clears", || standby.ombak(&["status"]).status.success());
}
