//! What a restored server has, and how it goes on.

use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use ombak::internals::message::{Reply, Request};

use super::restored;
use crate::dumps::*;
use crate::grpc_client as maps;
use crate::grpc_client::everything;
use crate::requests::{get, in_register, map, put, set, update, update_with};
use crate::support::{Server, http_get};

fn values(server: &Server, key: &str) -> Vec<bytes::Bytes> {
    let Reply::Get(reply) = server.connect().ask(&get("default", "b", key)) else { panic!("no answer for {key}") };
    reply.content.into_iter().map(|content| content.value).collect()
}

#[tokio::test]
async fn a_dump_of_a_running_a_killed_and_a_stopped_server_has_everything() {
    let mut original = Server::start();
    fill(&original, 2500);
    let mut client = maps::connect(original.grpc.unwrap()).await;
    for (key, value) in [("k", &b"v"[..]), ("k", b"\xff"), ("empty", b""), ("gone", b"v")] {
        maps::put(&mut client, key, value, 0).await.unwrap();
    }
    maps::remove(&mut client, "gone", 0).await.unwrap();
    let (expected, expected_maps) = (contents(&original), everything(original.grpc.unwrap()).await);
    original.kill();
    let dir = &original.data_dir;
    let tables = fs::read(dir.join("rows/current")).unwrap();
    let of_killed = backup(embedded(dir), &[]);
    assert_eq!(fs::read(dir.join("rows/current")).unwrap(), tables, "the log is replayed in memory");
    let mut again = Server::start_on(dir, &[]);
    let of_running = backup(embedded(dir), &[]);
    again.signal("TERM");
    again.wait();
    for dump in [of_killed, of_running, backup(embedded(dir), &[])] {
        let (_dir, mut server) = restored(&dump);
        expect_contents(&server, &expected);
        assert_eq!(everything(server.grpc.unwrap()).await, expected_maps);
        server.kill();
        server.printed(&["check"]);
    }
}

#[tokio::test]
async fn a_backup_under_load_is_one_moment_of_the_history() {
    const KEYS: usize = 30;
    let server = Server::start();
    let (mut connection, mut client) = (server.connect(), maps::connect(server.grpc.unwrap()).await);
    // These come first among the objects, and hold the backup up until its output is read.
    for key in 0..8 {
        let noise: String = std::iter::repeat_with(fastrand::alphanumeric).take(100_000).collect();
        done(&mut connection, &put("default", "a", &key.to_string(), &noise.repeat(6)));
    }
    let mut written = 0;
    let mut write = async || {
        let (key, number) = ((written % KEYS).to_string(), written.to_string());
        match written % 3 {
            0 => drop(done(&mut connection, &put("default", "b", &key, &number))),
            1 => drop(maps::put(&mut client, &key, &number, 0).await.unwrap()),
            _ => drop(done(&mut connection, &update("sets", "numbers", set(&[&number], &[])))),
        }
        written += 1;
        written
    };
    while write().await < 2 * KEYS {}
    let mut backup = embedded(&server.data_dir).args(["backup", "--to", "-"]).stdout(Stdio::piped()).spawn().unwrap();
    let (mut output, mut dump) = (backup.stdout.take().unwrap(), vec![0; 100]);
    let beginning = std::thread::spawn(move || output.read_exact(&mut dump).map(|()| (output, dump)));
    while !beginning.is_finished() {
        write().await;
    }
    let begun_by = write().await;
    while write().await < begun_by + KEYS {}
    // This replaces every table that the backup reads.
    let tables: Vec<_> = fs::read_dir(server.data_dir.join("rows/tables")).unwrap().map(Result::unwrap).collect();
    server.printed(&["compact"]);
    assert!(tables.iter().any(|table| table.path().exists()), "the backup keeps its files");
    let (mut output, mut dump) = beginning.join().unwrap().unwrap();
    output.read_to_end(&mut dump).unwrap();
    assert!(backup.wait().unwrap().success());

    let (_dir, server) = restored(&dump);
    let mut client = maps::connect(server.grpc.unwrap()).await;
    let mut found = members(&server, "numbers").0;
    for key in (0..KEYS).map(|key| key.to_string()) {
        found.extend(values(&server, &key));
        found.extend(maps::get(&mut client, &key).await.unwrap().map(|(value, _)| value.into()));
    }
    let mut found: Vec<usize> = found.iter().map(|number| str::from_utf8(number).unwrap().parse().unwrap()).collect();
    found.sort_unstable();
    let count = found.last().unwrap() + 1;
    assert!((2 * KEYS..begun_by).contains(&count), "{count} of {begun_by}");
    assert_eq!(found, (0..count).filter(|number| number % 3 == 2 || number + KEYS >= count).collect::<Vec<_>>());
}

#[test]
fn contexts_cover_what_their_clients_saw_and_no_write_of_the_restored_server() {
    let original = Server::start();
    fill(&original, 1);
    let (_dir, server) = restored(&backup(embedded(&original.data_dir), &[]));
    let (mut here, mut there) = (server.connect(), original.connect());
    // The original writes last, so with one actor its contexts would cover the other's writes.
    for connection in [&mut here, &mut there] {
        done(connection, &update("sets", "small", set(&["new"], &[])));
        done(connection, &put("kept", "b", "siblings", "new"));
    }
    done(&mut here, &update_with("sets", "small", set(&[], &["a", "new"]), &members(&original, "small").1));
    assert_eq!(members(&server, "small").0, ["c", "new"]);

    let Reply::Get(seen) = there.ask(&get("kept", "b", "siblings")) else { panic!() };
    let Request::Put(mut resolve) = put("kept", "b", "siblings", "resolved") else { panic!() };
    (resolve.vclock, resolve.return_body) = (seen.vclock, Some(true));
    let Reply::Put(left) = here.ask(&Request::Put(resolve)) else { panic!() };
    let mut left: Vec<_> = left.content.into_iter().map(|content| content.value).collect();
    left.sort();
    assert_eq!(left, ["new", "resolved"]);
}

#[tokio::test]
async fn a_standby_that_is_ahead_is_refused_and_no_version_comes_twice() {
    let feed =
        |from: &Server, to: &Server| from.ombak(&["map", "backup", "--once", "--to", &to.grpc.unwrap().to_string()]);
    for later_key in ["k", "another"] {
        let (original, standby) = (Server::start(), Server::start());
        let mut client = maps::connect(original.grpc.unwrap()).await;
        let first = maps::put(&mut client, "k", "dumped", 0).await.unwrap();
        succeeded(feed(&original, &standby));
        let dump = backup(embedded(&original.data_dir), &[]);
        maps::put(&mut client, later_key, "later", 0).await.unwrap();
        succeeded(feed(&original, &standby));
        let ahead = everything(standby.grpc.unwrap()).await;

        let (_dir, server) = restored(&dump);
        expect_refusal(feed(&server, &standby), "the standby is ahead of this server");
        succeeded(feed(&standby, &server));
        succeeded(feed(&server, &standby));
        assert_eq!(everything(server.grpc.unwrap()).await, ahead);
        assert_eq!(everything(standby.grpc.unwrap()).await, ahead);

        let (_dir, server) = restored(&dump);
        let lost = maps::put(&mut client, "k", "lost", 0).await.unwrap();
        assert!(maps::put(&mut maps::connect(server.grpc.unwrap()).await, "k", "new", first).await.unwrap() > lost);
    }
}

#[test]
fn a_store_that_has_become_read_only_is_backed_up() {
    const FILE_BYTES_MAX: u64 = 9 * 1024 * 1024;
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let mut server = Server::start_on_small_disk(&data, FILE_BYTES_MAX);
    let value = "v".repeat(1024 * 1024);
    (0..10).for_each(|key| drop(done(&mut server.connect(), &put("default", "b", &key.to_string(), &value))));
    // The flush of the first backup fails, and so does that of the next start.
    for _ in 0..2 {
        let dump = backup(embedded(&data), &[]);
        assert!(server.connect().refused(&put("default", "b", "k", "v")).contains("read-only"));
        let (_dir, copy) = restored(&dump);
        assert!((0..10).all(|key| values(&copy, &key.to_string()) == [value.clone()]));
        server.kill();
        server = Server::start_on_small_disk(&data, FILE_BYTES_MAX);
    }
}

#[test]
fn a_file_is_private_is_counted_by_the_metric_and_may_lack_users() {
    let server = Server::start();
    server.printed(&["security", "add-user", "secretive"]);
    let has_metric =
        || http_get(server.http.unwrap(), "/metrics", &[]).1.contains("\nombak_last_backup_timestamp_seconds ");
    let file = server.data_dir.with_extension("dump");
    fs::write(&file, "an older one").unwrap();
    assert!(!has_metric());
    server.printed(&["backup", "--to", file.to_str().unwrap(), "--without-security", "--rate-limit", "1MB"]);
    assert!(has_metric());
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let has_user = |dump: &[u8]| String::from_utf8_lossy(&zstd::decode_all(dump).unwrap()).contains("secretive");
    assert!(!has_user(&fs::read(&file).unwrap()) && has_user(&backup(embedded(&server.data_dir), &[])));
    let output = embedded(&file.with_extension("new")).args(["restore", "--from"]).arg(&file).output().unwrap();
    assert!(succeeded(output).contains("security is off"));
}

#[test]
fn an_assignment_after_a_restore_erases_the_old_value() {
    // Random text stays recognizable in compressed blocks.
    let mut random = fastrand::Rng::with_seed(1);
    let secret: String = std::iter::repeat_with(|| random.alphanumeric()).take(5000).collect();
    let assign = |server: &Server, key, value| {
        done(&mut server.connect(), &update("maps", key, map(&[], &[in_register("r", value)])));
    };
    let original = Server::start();
    assign(&original, "packed", &secret[..100]);
    assign(&original, "spread", &secret);
    let (_dir, server) = restored(&backup(embedded(&original.data_dir), &[]));
    let copies_of_secret = || {
        server.printed(&["compact"]);
        let dump = zstd::decode_all(&backup(embedded(&server.data_dir), &[])[..]).unwrap();
        let tables = fs::read_dir(server.data_dir.join("rows/tables")).unwrap();
        let tables: Vec<u8> = tables.flat_map(|file| fs::read(file.unwrap().path()).unwrap_or_default()).collect();
        [dump, tables].map(|bytes| bytes.windows(20).any(|part| *part == secret.as_bytes()[40..60]))
    };
    assert_eq!(copies_of_secret(), [true, true]);
    assign(&server, "packed", "gone");
    assign(&server, "spread", "gone");
    assert_eq!(copies_of_secret(), [false, false]);
}
