//! Dumps on their way into Cassandra and out of it. `OMBAK_TEST_MEMBERS` is the size of the large set.

use std::path::Path;
use std::process::Command;

use crate::dumps::*;
use crate::requests::{delete, put, set, update_with};
use crate::support::{Server, serve};

/// The command `ombak` on the keyspace that servers on a directory use.
fn on_cluster(dir: &Path) -> Command {
    let mut command = embedded(dir);
    command.envs(serve(dir).get_envs().filter_map(|(name, value)| Some((name, value?))));
    command
}

fn start_embedded(dir: &Path) -> Server {
    let mut command = embedded(dir);
    command.args(["serve", "--pbc", "127.0.0.1:0"]);
    command.env("OMBAK_HTTP_LISTEN", "127.0.0.1:0").env("OMBAK_GRPC_LISTEN", "127.0.0.1:0");
    Server::try_spawn(command, dir, &dir.with_extension("log")).unwrap()
}

fn stop(mut server: Server) {
    server.signal("TERM");
    assert!(server.wait().success());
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
