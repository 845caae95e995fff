//! Checkpoints, and the identity of data directories that are copied, moved and restarted.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use ombak::internals::domain::context::{CausalContext, ObjectIdentity};
use ombak::internals::domain::dot::ActorId;
use ombak::internals::domain::key::{BucketName, ObjectName};
use ombak::internals::message::Reply;
use serde_json::Value as Json;
use tempfile::TempDir;

use crate::company::{noise, put_bytes};
use crate::dumps::{backup, embedded, expect_refusal, restore, succeeded};
use crate::grpc_client;
use crate::grpc_client::everything;
use crate::requests::{counter, fetch, get, put, update};
use crate::support::{
    Connection, Env, Server, after_shell, ombak, reserved_address, serve, skip, stop, text, wait_until,
};

/// A directory, and the places of a data directory and of its copy in it.
fn places() -> (TempDir, PathBuf, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let (data, copy) = (dir.path().join("data"), dir.path().join("copy"));
    (dir, data, copy)
}

fn command(data: &Path, to: &Path) -> Command {
    let mut command = ombak();
    command.arg("--data-dir").arg(data).args(["backup", "--checkpoint"]).arg(to);
    command
}

#[track_caller]
fn checkpoint(data: &Path, to: &Path) -> Output {
    let output = command(data, to).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let checked = ombak().arg("--data-dir").arg(to).arg("check").output().unwrap();
    assert!(checked.status.success(), "{checked:?}");
    output
}

fn shell(dir: &TempDir, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    text(&output.stdout)
}

fn value(connection: &mut Connection, key: &str) -> Option<String> {
    let Reply::Get(reply) = connection.ask(&get("default", "b", key)) else { panic!("no reply for {key}") };
    reply.content.first().map(|content| text(&content.value))
}

/// The actor as which a server writes.
fn actor(server: &Server) -> ActorId {
    let mut connection = server.connect();
    connection.ask(&put("default", "b", "actor", ""));
    let Reply::Get(reply) = connection.ask(&get("default", "b", "actor")) else { panic!("no reply") };
    let name = ObjectName { bucket: BucketName::new(None, "b".into()), key: "actor".into() };
    CausalContext::decode(&reply.vclock.unwrap(), || ObjectIdentity::of(&name)).unwrap().entries()[0].0
}

fn actor_of_start(data: &Path) -> ActorId {
    let server = Server::start_on(data, &[]);
    let actor = actor(&server);
    stop(server);
    actor
}

#[test]
fn checkpoints_under_writes_and_merges_are_one_moment_with_all_that_was_acknowledged() {
    let (dir, data, _) = places();
    let server = Server::start_on(&data, &[]);
    let (runtime, acknowledged) = (tokio::runtime::Runtime::new().unwrap(), AtomicU64::new(0));
    let made = thread::scope(|scope| {
        let making = scope.spawn(|| {
            [10, 20, 30, 40].map(|rounds| {
                let to = dir.path().join(rounds.to_string());
                while acknowledged.load(Ordering::SeqCst) < rounds {
                    server.printed(&["compact"]);
                }
                let merging = scope.spawn(|| server.printed(&["compact"]));
                let before = acknowledged.load(Ordering::SeqCst);
                checkpoint(&data, &to);
                merging.join().unwrap();
                (to, before)
            })
        });
        let (mut connection, mut maps) =
            (server.connect(), runtime.block_on(grpc_client::connect(server.grpc.unwrap())));
        for round in (1..).take_while(|_| !making.is_finished()) {
            connection.ask(&put("default", "b", &round.to_string(), "v"));
            let _ = runtime.block_on(grpc_client::put(&mut maps, "round", round.to_string(), 0));
            connection.ask(&update("counters", "rounds", counter(1)));
            acknowledged.store(round, Ordering::SeqCst);
        }
        making.join().unwrap()
    });
    drop(server);
    fs::remove_dir_all(&data).unwrap();
    for (to, before) in made {
        let server = Server::start_on(&to, &[]);
        let (mut connection, mut maps) =
            (server.connect(), runtime.block_on(grpc_client::connect(server.grpc.unwrap())));
        let keys = (1..).take_while(|round: &u64| value(&mut connection, &round.to_string()).is_some()).count() as u64;
        let (mapped, _) = runtime.block_on(grpc_client::get(&mut maps, "round")).unwrap().unwrap();
        let mapped: u64 = text(&mapped).parse().unwrap();
        let Reply::DtFetch(reply) = connection.ask(&fetch("counters", "rounds")) else { panic!("no counter") };
        let counted = reply.value.unwrap().counter_value.unwrap() as u64;
        let order = [before, counted, mapped, keys, counted + 1];
        assert!(order.is_sorted(), "{order:?}");
    }
}

#[test]
fn a_checkpoint_of_a_stopped_or_killed_server_is_linked_complete_and_independent() {
    for end in [stop, drop] {
        let (dir, data, copy) = places();
        let server = Server::start_on(&data, &[]);
        server.printed(&["put", "b", "k", "v"]);
        let original = actor(&server);
        end(server);
        let files = || shell(&dir, "find data/rows data/log data/IDENTITY -type f | sort | xargs cksum");
        let before = files();
        assert_eq!(text(&checkpoint(&data, &copy).stderr), "");
        assert_eq!(copy.metadata().unwrap().mode() & 0o777, 0o700);
        assert_eq!(shell(&dir, "find copy -type f -links 2"), shell(&dir, "find copy/rows/tables -type f"));
        assert!(ombak().arg("--data-dir").arg(&copy).arg("compact").output().unwrap().status.success());
        let server = Server::start_on(&copy, &[]);
        assert_eq!(value(&mut server.connect(), "k").unwrap(), "v");
        assert_ne!(actor(&server), original);
        server.printed(&["compact"]);
        assert_eq!(files(), before);
        assert_eq!(actor_of_start(&data), original);
    }
}

/// The content of each table, by its name.
fn tables(data: &Path) -> BTreeMap<OsString, Vec<u8>> {
    let files = fs::read_dir(data.join("rows/tables")).unwrap().map(Result::unwrap);
    files.map(|file| (file.file_name(), fs::read(file.path()).unwrap())).collect()
}

#[test]
fn a_mirror_that_skips_known_names_of_tables_has_every_write() {
    let (dir, data, copy) = places();
    let (mut server, mut mirrored) = (Server::start_on(&data, &[]), BTreeMap::new());
    for round in 0..6 {
        server.printed(&["put", "b", &round.to_string(), "v"]);
        if round >= 3 {
            server.kill();
        }
        if round == 4 {
            fs::remove_file(data.join("rows/current")).unwrap();
            succeeded(ombak().arg("--data-dir").arg(&data).arg("repair").output().unwrap());
        }
        checkpoint(&data, &copy);
        for (name, content) in tables(&copy) {
            assert!(*mirrored.entry(name.clone()).or_insert(content.clone()) == content, "{name:?} in round {round}");
        }
        shell(&dir, "mkdir -p mirror; cp -R copy/. mirror; rm -r copy");
        if round >= 3 {
            server = Server::start_on(&data, &[]);
        }
    }
    let mirror = Server::start_on(&dir.path().join("mirror"), &[]);
    assert!((0..6).all(|round| value(&mut mirror.connect(), &round.to_string()).is_some()));
}

#[test]
fn a_start_refuses_a_table_of_another_copy_and_changes_nothing() {
    let (dir, data, copy) = places();
    stop(Server::start_on(&data, &[]));
    shell(&dir, "cp -R data copy");
    for (data, letter) in [(&data, "a"), (&copy, "b")] {
        let server = Server::start_on(data, &[]);
        (0..3).for_each(|key| {
            drop(server.connect().ask(&put("default", "b", &key.to_string(), &letter.repeat(1 << 20))))
        });
        stop(server);
    }
    let (name, other) = tables(&copy).into_iter().max_by_key(|(_, content)| content.len()).unwrap();
    let table = data.join("rows/tables").join(name);
    let own = fs::read(&table).unwrap();
    // With the fingerprints of this directory, of the other one, and with none, as in a directory of an earlier release.
    for script in [":", "cp copy/rows/VERIFIED data/rows || :", "rm -f data/rows/VERIFIED"] {
        fs::write(&table, &other).unwrap();
        let files = format!("{script}; find data -type f | sort | xargs cksum");
        let before = shell(&dir, &files);
        let refusal = Server::try_spawn(serve(&data), &data, &dir.path().join("refusal")).err().unwrap();
        assert!(refusal.contains(&format!("{} does not match the list of tables", table.display())), "{refusal}");
        assert_eq!(shell(&dir, &files), before);
        fs::remove_file(dir.path().join("refusal")).unwrap();
    }
    fs::write(&table, own).unwrap();
    stop(Server::start_on(&data, &[]));
    let server = Server::start_on(&data, &[]);
    assert!(value(&mut server.connect(), "0").unwrap().starts_with('a'));
}

#[test]
fn privileged_startup_reads_a_whole_table_only_until_it_is_verified() {
    const VALUE_BYTES: usize = 3 << 20;
    let (_dir, data, _) = places();
    let server = Server::start_on(&data, &[]);
    put_bytes(&server, ("default", "b", "k"), noise(0, VALUE_BYTES));
    stop(server);
    fs::remove_file(data.join("rows/VERIFIED")).unwrap();
    for is_verified in [false, true] {
        let server = Server::start_on(&data, &[]);
        let Ok(io) = fs::read_to_string(format!("/proc/{}/io", server.pid())) else {
            return skip("reading the server's /proc/PID/io needs root with CAP_SYS_PTRACE");
        };
        let read_bytes: usize = io.split_whitespace().nth(1).unwrap().parse().unwrap();
        assert_eq!(read_bytes < VALUE_BYTES, is_verified, "startup has read {read_bytes} bytes");
        stop(server);
    }
}

#[test]
fn a_checkpoint_of_a_read_only_store_has_the_writes_of_its_log() {
    let (_dir, data, copy) = places();
    let server = Server::start_on_small_disk(&data, 9 * 1024 * 1024);
    let mut connection = server.connect();
    let large = "v".repeat(1024 * 1024);
    (0..10).for_each(|key| drop(connection.ask(&put("default", "b", &key.to_string(), &large))));
    // The flush for this checkpoint is the write that fails.
    checkpoint(&data, &copy);
    assert!(connection.refused(&put("default", "b", "k", "v")).contains("read-only"));
    assert!(value(&mut Server::start_on(&copy, &[]).connect(), "9") == Some(large));
}

#[test]
fn a_checkpoint_that_fails_or_is_killed_is_never_served_and_can_be_made_again() {
    let (dir, data, copy) = places();
    Server::start_on(&data, &[]).printed(&["put", "b", "k", "v"]);
    let partial = dir.path().join("copy.ombak-partial");
    // The copy of the log exceeds the limit. This is an error at first, and then it kills the command.
    for (script, code) in [("trap '' XFSZ; ulimit -f 100", Some(1)), ("ulimit -c 0; ulimit -f 100", None)] {
        assert_eq!(after_shell(script, &command(&data, &copy)).output().unwrap().status.code(), code);
        assert_eq!((copy.exists(), partial.exists()), (false, code.is_none()));
    }
    let refusal = Server::try_spawn(serve(&partial), &partial, &dir.path().join("log")).err().unwrap();
    assert!(refusal.contains("not an Ombak data directory"), "{refusal}");
    fs::create_dir(&copy).unwrap();
    checkpoint(&data, &copy);
    assert!(!partial.exists());
    for (from, to, reason) in [
        (&data, &copy, "not an empty directory"),
        (&data, &data, "not an empty directory"),
        (&data, &copy.join("FORMAT"), "not an empty directory"),
        (&data, &data.join("FORMAT"), "the store's own files"),
        (&data, &data.join("engine"), "the store's own files"),
        (&data, &data.join("none/../repair.new/a"), "the store's own files"),
        (&data, &data.join("rows/tables/a/b"), "the store's own files"),
        (&dir.path().join("none"), &dir.path().join("new"), "there is no data directory"),
    ] {
        let output = command(from, to).output().unwrap();
        assert!(output.status.code() == Some(1) && text(&output.stderr).contains(reason), "{output:?}");
    }
    checkpoint(&data, &data.join("checkpoints/nightly"));
    assert_eq!(value(&mut Server::start_on(&data, &[]).connect(), "k").unwrap(), "v");
}

#[test]
fn a_checkpoint_on_another_file_system_is_copied_with_a_warning() {
    let server = Server::start();
    let is_other = |dir: &TempDir| dir.path().metadata().unwrap().dev() != server.data_dir.metadata().unwrap().dev();
    let Some(other) = tempfile::tempdir_in("/dev/shm").ok().filter(is_other) else {
        return skip("it needs /dev/shm as a second file system");
    };
    server.printed(&["put", "b", "k", "v"]);
    let copy = other.path().join("copy");
    assert!(text(&checkpoint(&server.data_dir, &copy).stderr).contains("were copied"));
    assert_eq!(value(&mut Server::start_on(&copy, &[]).connect(), "k").unwrap(), "v");
}

#[test]
fn restarts_keep_the_actor_also_under_another_path_and_with_other_permissions() {
    let (dir, data, moved) = places();
    let first = actor(&Server::start_on(&data, &[]));
    assert_eq!(actor_of_start(&data), first);
    shell(
        &dir,
        "mv data copy; chown -R \"$(id -u)\" copy; chmod -R g+w copy; find copy -exec touch {} +; rm copy/LOCK",
    );
    assert_eq!(actor_of_start(&moved), first);
}

#[test]
fn a_copy_that_comes_back_to_the_old_place_gets_one_new_actor() {
    let (dir, data, _) = places();
    let mut actors = vec![actor_of_start(&data)];
    for back in [
        "rm -r data; cp -Rp copy data",
        "rm -r data; mv copy data",
        "rm -r data/*; tar -C copy -cf - . | tar -C data -xf -",
        // The files at the top are overwritten, and keep their inodes.
        "rm -r data/rows data/log; cp -Rp copy/. data",
        "rm -r data/rows data/log; cp -Rp copy/rows data",
        "rm -r data/rows/* data/log; mv copy/rows/* data/rows",
        "echo copy > data/IDENTITY",
    ] {
        shell(&dir, "rm -rf copy; cp -Rp data copy");
        assert_eq!(actors.last(), Some(&actor(&Server::start_on(&data, &[]))));
        shell(&dir, back);
        let new = actor_of_start(&data);
        assert!(!actors.contains(&new), "{back}");
        actors.push(new);
    }
}

fn feed(primary: &Server, standby: &Server) -> Output {
    primary.ombak(&["map", "backup", "--once", "--to", &standby.grpc.unwrap().to_string()])
}

fn json(server: &Server, arguments: &[&str]) -> Json {
    serde_json::from_str(&server.printed(arguments)).unwrap()
}

#[test]
fn a_plain_copy_can_be_a_standby_and_keeps_values_that_the_original_has_not_seen() {
    let (dir, data, copy) = places();
    let server = Server::start_on(&data, &[]);
    server.create_type("kept", "{}");
    server.printed(&["map", "put", "m", "k", "old"]);
    server.printed(&["update", "counters/b", "k", "5"]);
    server.printed(&["update", "sets/b", "k", r#"{"add": ["a", "b"]}"#]);
    stop(server);
    shell(&dir, "cp -Rp data copy");
    let (copy, original) = (Server::start_on(&copy, &[]), Server::start_on(&data, &[]));
    original.printed(&["map", "put", "m", "k", "new"]);
    let fed = feed(&original, &copy);
    assert!(fed.status.success(), "{fed:?}");
    assert_eq!(copy.printed(&["map", "get", "m", "k"]), original.printed(&["map", "get", "m", "k"]));

    copy.printed(&["put", "kept/b", "k", "unseen"]);
    let seen = json(&original, &["put", "kept/b", "k", "seen", "--return-body"]);
    let both = json(&copy, &["put", "kept/b", "k", "v", "--return-body", "--vclock", seen["vclock"].as_str().unwrap()]);
    assert_eq!(both["siblings"].as_array().unwrap().len(), 2, "{both}");

    copy.printed(&["update", "counters/b", "k", "2"]);
    copy.printed(&["update", "sets/b", "k", r#"{"remove": "a", "add": "c"}"#]);
    assert_eq!(json(&copy, &["fetch", "counters/b", "k"])["value"], 7);
    assert_eq!(json(&copy, &["fetch", "sets/b", "k"])["value"].to_string(), r#"["b","c"]"#);
}

#[test]
fn a_started_checkpoint_repeats_no_version_and_refuses_a_standby_that_is_ahead() {
    let (_dir, data, copy) = places();
    let (original, standby) = (Server::start_on(&data, &[]), Server::start());
    let write = |server: &Server, key, value| {
        server.printed(&["map", "put", "m", key, value]);
        json(server, &["map", "get", "m", key])["version"].as_u64().unwrap()
    };
    write(&original, "k", "early");
    assert!(feed(&original, &standby).status.success());
    checkpoint(&data, &copy);
    write(&original, "k", "late");
    let lost_version = write(&original, "other", "late");
    assert!(feed(&original, &standby).status.success());

    // The copy still knows what it is after a restart.
    drop(Server::start_on(&copy, &[]));
    let copy = Server::start_on(&copy, &[]);
    assert!(write(&copy, "other", "own") > lost_version);
    let refused = feed(&copy, &standby);
    assert!(!refused.status.success() && text(&refused.stderr).contains("ahead"), "{refused:?}");
    assert_eq!(json(&standby, &["map", "get", "m", "other"])["value"], "late");
    assert!(feed(&standby, &copy).status.success() && feed(&copy, &standby).status.success());
    assert_eq!(json(&copy, &["map", "get", "m", "k"])["value"], "late");
}

#[test]
fn a_copy_feeds_a_standby_that_has_missed_a_forgotten_removal() {
    let (dir, data, copy) = places();
    let (original, standby) =
        (Server::start_on(&data, &[("OMBAK_MAP_TOMBSTONE_RETENTION_MS", "100")]), Server::start());
    original.printed(&["map", "put", "m", "k", "v"]);
    succeeded(feed(&original, &standby));
    original.printed(&["map", "remove", "m", "k"]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    wait_until("the tombstone is removed", || runtime.block_on(everything(original.grpc.unwrap())).is_empty());
    checkpoint(&data, &copy);
    let restored = dir.path().join("restored");
    succeeded(restore(embedded(&restored), &backup(embedded(&data), &[]), &[]));
    let second = Server::start();
    succeeded(feed(&standby, &second));
    for (primary, standby) in [(copy, standby), (restored, second)] {
        succeeded(feed(&Server::start_on(&primary, &[]), &standby));
        expect_refusal(standby.ombak(&["map", "get", "m", "k"]), "not found");
    }
}

#[test]
fn a_standby_that_a_later_copy_has_fed_is_ahead_also_of_copies_of_the_earlier_one() {
    let (dir, data, _) = places();
    let env = [("OMBAK_MAP_PARTITIONS", "1")];
    let copy_of = |server: &Server, name| {
        succeeded(command(&server.data_dir, &dir.path().join(name)).output().unwrap());
        Server::start_on(&dir.path().join(name), &env)
    };
    let (original, standby) = (Server::start_on(&data, &env), Server::start_with(&env));
    let (mut earlier, later) = (copy_of(&original, "earlier"), copy_of(&original, "later"));
    later.printed(&["map", "put", "m", "new", "v"]);
    succeeded(feed(&later, &standby));
    for name in ["a", "b", "c"] {
        earlier.printed(&["map", "put", "m", name, "v"]);
        expect_refusal(feed(&earlier, &standby), "the standby is ahead");
        earlier = copy_of(&earlier, name);
    }
}

#[test]
fn a_repair_changes_neither_an_original_nor_a_copy_into_the_other() {
    let (dir, data, copy) = places();
    let first = actor_of_start(&data);
    shell(&dir, "rm data/rows/current; cp -Rp data copy");
    for path in [&data, &copy] {
        assert!(succeeded(embedded(path).arg("repair").output().unwrap()).contains("is repaired"));
        assert_eq!(actor_of_start(path) == first, *path == data);
    }
}

/// A server with the key `k`, and one on its checkpoint.
fn original_and_copy(copy_env: Env) -> (TempDir, Server, Server) {
    let (dir, data, copy) = places();
    let original = Server::start_on(&data, &[]);
    original.printed(&["map", "put", "m", "k", "v"]);
    checkpoint(&data, &copy);
    (dir, original, Server::start_on(&copy, copy_env))
}

#[test]
fn a_standby_that_began_as_a_copy_refuses_the_old_primary_after_it_took_over() {
    let env = [("OMBAK_GRPC_LISTEN", &reserved_address()[..])];
    let (_dir, original, mut standby) = original_and_copy(&env);
    assert!(succeeded(feed(&original, &standby)).contains(" 0 entries"));
    standby.kill();
    let standby = Server::start_on(&standby.data_dir, &env);
    standby.printed(&["map", "put", "m", "k", "taken over"]);
    original.printed(&["map", "remove", "m", "k"]);
    expect_refusal(feed(&original, &standby), "stale term");
}

#[test]
fn a_copy_that_was_written_to_is_refused_as_a_standby() {
    let (_dir, original, copy) = original_and_copy(&[]);
    copy.printed(&["map", "put", "m", "k", "drill"]);
    original.printed(&["map", "put", "m", "k", "real"]);
    expect_refusal(feed(&original, &copy), "use an empty standby");
}

#[test]
fn a_server_that_stops_before_it_answers_is_named() {
    let (_dir, data, copy) = places();
    fs::create_dir(&data).unwrap();
    let socket = std::os::unix::net::UnixListener::bind(data.join("control.sock")).unwrap();
    // The first connection is the command's probe.
    let server = thread::spawn(move || socket.incoming().take(2).for_each(drop));
    expect_refusal(command(&data, &copy).output().unwrap(), "the checkpoint has failed: the server has stopped");
    server.join().unwrap();
    assert!(!copy.exists());
}
