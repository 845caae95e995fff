//! Two servers, one of which is the warm standby of the other (`ombak map backup`).

use std::net::SocketAddr;
use std::process::{Child, Command, Output, Stdio};

use ombak::internals::grpc::generated::atomix::pb::map::PutRequest;

use crate::dumps::{backup, embedded, expect_refusal, restored, succeeded};
use crate::grpc_client::*;
use crate::support::{Server, block_on, ombak, reserved_address, wait_until};

/// Waits until the standby has the same data as the primary.
#[track_caller]
fn expect_same(primary: SocketAddr, standby: SocketAddr) -> Everything {
    wait_until("the standby has the primary's data", || {
        let (here, there) = (block_on(everything(primary)), block_on(everything(standby)));
        if here == there { Ok(here) } else { Err(format!("{here:?}\n{there:?}")) }
    })
}

/// A running `ombak map backup`. It is killed when this is dropped.
pub struct Follower(Child);

impl Follower {
    pub fn start(primary: &Server, to: SocketAddr) -> Self {
        let mut command: Command = ombak();
        command.arg("--data-dir").arg(&primary.data_dir).args(["map", "backup", "--to", &to.to_string()]);
        Self(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

async fn fill(client: &mut Client, keys: std::ops::Range<u32>) {
    for n in keys {
        let key = format!("key-{n}");
        let map = ["m", "n"][n as usize % 2];
        let request = PutRequest { header: header_of(map, home(&key)), key, value: value(format!("value {n}"), 0) };
        client.put(request).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_gets_everything_and_follows() {
    let (primary, standby) = (Server::start(), Server::start());
    let (here, there) = (primary.grpc.unwrap(), standby.grpc.unwrap());
    let mut client = connect(here).await;
    fill(&mut client, 0..300).await;
    put(&mut client, "", "", 0).await.unwrap();
    put(&mut client, "gone", "x", 0).await.unwrap();
    remove(&mut client, "gone", 0).await.unwrap();
    let _follower = Follower::start(&primary, there);
    assert_eq!(expect_same(here, there).len(), 302);
    // From here on, the standby follows each change.
    fill(&mut client, 200..400).await;
    remove(&mut client, "", 0).await.unwrap();
    let all = expect_same(here, there);
    assert_eq!(all.len(), 402);
    assert!(all.values().any(|(_, value)| value.is_none()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_goes_on_where_it_was() {
    let (primary, standby) = (Server::start(), Server::start());
    let (here, there) = (primary.grpc.unwrap(), standby.grpc.unwrap());
    let mut client = connect(here).await;
    fill(&mut client, 0..100).await;
    let to = there.to_string();
    let backup = ["map", "backup", "--to", &to, "--once"];
    assert_eq!(primary.printed(&backup), format!("{to} has everything: 100 entries were sent\n"));
    expect_same(here, there);
    fill(&mut client, 90..110).await;
    assert_eq!(primary.printed(&backup), format!("{to} has everything: 20 entries were sent\n"));
    expect_same(here, there);
    assert_eq!(primary.printed(&backup), format!("{to} has everything: 0 entries were sent\n"));
    let all = ["map", "backup", "--to", &to, "--once", "--compare-all"];
    assert_eq!(primary.printed(&all), format!("{to} has everything: 0 entries were sent\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_was_emptied_is_filled_again_and_one_that_comes_back_goes_on() {
    let primary = Server::start();
    let here = primary.grpc.unwrap();
    let mut client = connect(here).await;
    fill(&mut client, 0..50).await;
    let dir = tempfile::tempdir().unwrap();
    let mut standby = Server::start_on(&dir.path().join("one"), &[("OMBAK_GRPC_LISTEN", &reserved_address())]);
    let address = standby.grpc.unwrap();
    let at = address.to_string();
    let _follower = Follower::start(&primary, address);
    expect_same(here, address);

    standby.kill();
    fill(&mut client, 40..60).await;
    let mut standby = Server::start_on(&dir.path().join("one"), &[("OMBAK_GRPC_LISTEN", &at)]);
    expect_same(here, address);

    standby.kill();
    let _standby = Server::start_on(&dir.path().join("another"), &[("OMBAK_GRPC_LISTEN", &at)]);
    assert_eq!(expect_same(here, address).len(), 60);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_gap_longer_than_the_retention_all_keys_are_compared() {
    let primary = Server::start_with(&[("OMBAK_MAP_TOMBSTONE_RETENTION_MS", "300")]);
    let standby = Server::start();
    let (here, there) = (primary.grpc.unwrap(), standby.grpc.unwrap());
    let mut client = connect(here).await;
    fill(&mut client, 0..20).await;
    put(&mut client, "gone", "x", 0).await.unwrap();
    let to = there.to_string();
    primary.printed(&["map", "backup", "--to", &to, "--once"]);
    assert_eq!(expect_same(here, there).len(), 21);

    remove(&mut client, "gone", 0).await.unwrap();
    wait_until("the tombstone is removed", || block_on(everything(here)).len() != 21);
    put(&mut client, "key-7", "new", 0).await.unwrap();
    primary.printed(&["map", "backup", "--to", &to, "--once"]);
    let mut there = connect(there).await;
    assert_eq!(get(&mut there, "gone").await.unwrap(), None);
    assert_eq!(get(&mut there, "key-7").await.unwrap().unwrap().0, b"new");
}

#[tokio::test]
async fn a_standby_that_was_written_to_refuses() {
    let (primary, standby) = (Server::start(), Server::start());
    let mut here = connect(primary.grpc.unwrap()).await;
    let mut there = connect(standby.grpc.unwrap()).await;
    put(&mut here, "foo", "1", 0).await.unwrap();
    let to = standby.grpc.unwrap().to_string();
    primary.printed(&["map", "backup", "--to", &to, "--once"]);
    put(&mut there, "foo", "taken over", 0).await.unwrap();
    put(&mut here, "foo", "2", 0).await.unwrap();
    let output = primary.ombak(&["map", "backup", "--to", &to, "--once"]);
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(errors.contains("(stale term), because it has taken over") && errors.contains("--replace"), "{errors}");
    assert_eq!(get(&mut there, "foo").await.unwrap().unwrap().0, b"taken over");
    standby.printed(&["map", "backup", "--to", &primary.grpc.unwrap().to_string(), "--once"]);
    assert_eq!(get(&mut here, "foo").await.unwrap().unwrap().0, b"taken over");
    put(&mut here, "foo", "3", 0).await.unwrap();
    primary.printed(&["map", "backup", "--to", &to, "--once", "--replace"]);
    assert_eq!(get(&mut there, "foo").await.unwrap().unwrap().0, b"3");

    let itself = primary.grpc.unwrap().to_string();
    let output = primary.ombak(&["map", "backup", "--to", &itself, "--once"]);
    assert_eq!(String::from_utf8(output.stderr).unwrap(), "ombak: the standby is this server itself\n");
    let output = primary.ombak(&["map", "backup", "--to", "no address", "--once"]);
    assert!(String::from_utf8(output.stderr).unwrap().starts_with("ombak: no address is not a valid address"));
}

fn replicate(from: &Server, to: &Server, options: &[&str]) -> Output {
    from.ombak(&[&["map", "backup", "--once", "--to", &to.grpc.unwrap().to_string()], options].concat())
}

/// A server with the keys `NAME-0` and so on. Each value is `name`.
fn server_with(name: &str, count: u32) -> Server {
    let server = Server::start();
    put_keys(&server, name, name, count);
    server
}

fn put_keys(server: &Server, name: &str, value: &str, count: u32) {
    block_on(async {
        let mut client = connect(server.grpc.unwrap()).await;
        for number in 0..count {
            put(&mut client, &format!("{name}-{number}"), value.to_owned(), 0).await.unwrap();
        }
    });
}

fn entries(server: &Server) -> Everything {
    block_on(everything(server.grpc.unwrap()))
}

#[track_caller]
fn expect_no_change(from: &Server, to: &Server, reason: &str) {
    let before = (entries(from), entries(to));
    for options in [&[][..], &["--compare-all"]] {
        expect_refusal(replicate(from, to, options), reason);
    }
    assert_eq!((entries(from), entries(to)), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_maps_of_another_database_are_erased_only_with_replace() {
    let (first, standby) = (server_with("first", 4), Server::start());
    succeeded(replicate(&first, &standby, &[]));
    let (emptied, unrelated) = (server_with("new", 32), server_with("unrelated", 3));
    for (from, to) in
        [(&emptied, &standby), (&Server::start(), &standby), (&emptied, &unrelated), (&standby, &unrelated)]
    {
        expect_no_change(from, to, "another database");
    }

    // The standby takes over, and gets higher terms and versions for keys that the new primary has too.
    put_keys(&standby, "new", "old value", 600);
    succeeded(replicate(&emptied, &standby, &["--replace"]));
    assert_eq!(entries(&standby), entries(&emptied));
    put_keys(&emptied, "new", "changed", 40);
    succeeded(replicate(&emptied, &standby, &[]));
    assert_eq!(entries(&standby), entries(&emptied));
    expect_no_change(&first, &standby, "another database");
    succeeded(replicate(&first, &standby, &["--replace"]));
    assert_eq!(entries(&standby), entries(&first));
}

#[tokio::test(flavor = "multi_thread")]
async fn tombstones_of_another_database_hide_nothing() {
    let (primary, standby) = (server_with("key", 1), server_with("key", 1));
    block_on(async { remove(&mut connect(standby.grpc.unwrap()).await, "key-0", 0).await.unwrap() });
    succeeded(replicate(&primary, &standby, &[]));
    assert_eq!(entries(&standby), entries(&primary));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_is_behind_does_not_overwrite_its_primary() {
    let (primary, standby) = (server_with("early", 40), Server::start());
    succeeded(replicate(&primary, &standby, &[]));
    put_keys(&primary, "late", "v", 3);
    expect_no_change(&standby, &primary, "is ahead of this server");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_primary_keeps_its_origin_and_the_versions_that_it_lacks() {
    let dir = tempfile::tempdir().unwrap();
    let restore = |name, from: &Server| restored(&dir.path().join(name), &backup(embedded(&from.data_dir), &[]));
    let (original, behind, ahead) = (server_with("early", 20), Server::start(), Server::start());
    succeeded(replicate(&original, &behind, &[]));
    put_keys(&original, "early", "changed", 20);
    let first = restore("first", &original);
    put_keys(&original, "late", "v", 3);
    succeeded(replicate(&original, &ahead, &[]));
    put_keys(&first, "restored", "v", 40);
    let second = restore("second", &first);
    expect_no_change(&second, &ahead, "is ahead of this server");
    succeeded(replicate(&second, &behind, &[]));
    assert_eq!(entries(&behind), entries(&second));
}

#[tokio::test]
async fn maps_are_read_and_changed_on_the_command_line() {
    let server = Server::start();
    let mut client = connect(server.grpc.unwrap()).await;
    assert_eq!(
        server.printed(&["map", "put", "app/m", "foo", "bar", "--protocol", "default/test"]),
        "{\n  \"version\": 1\n}\n"
    );
    assert_eq!(get(&mut client, "foo").await.unwrap(), Some((b"bar".to_vec(), 1)));
    put(&mut client, "foo", [0xff], 1).await.unwrap();
    let get = ["map", "get", "app/m", "foo", "--protocol", "default/test"];
    assert_eq!(server.printed(&get), "{\n  \"value\": {\n    \"base64\": \"/w==\"\n  },\n  \"version\": 2\n}\n");
    let output = server.ombak(&["map", "remove", "app/m", "foo", "--protocol", "default/test", "--version", "1"]);
    assert_eq!(String::from_utf8(output.stderr).unwrap(), "ombak: optimistic lock failure\n");
    server.printed(&["map", "remove", "app/m", "foo", "--protocol", "default/test", "--version", "2"]);
    let output = server.ombak(&get);
    assert_eq!(String::from_utf8(output.stderr).unwrap(), "ombak: not found\n");
}
