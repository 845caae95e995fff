//! Large values in the tables.

use std::path::Path;

use super::{MIB, QUIET, bytes_of, noise, put_bytes, restart, start};
use crate::requests::delete;
use crate::support::Server;
use crate::v1::{Client, key};

fn bytes_in(dir: &Path) -> usize {
    let size =
        |path: &Path| if path.is_dir() { bytes_in(path) } else { path.metadata().map_or(0, |it| it.len() as usize) };
    dir.read_dir().unwrap().map(|entry| size(&entry.unwrap().path())).sum()
}

fn value_of(server: &Server, name: &str) -> Vec<u8> {
    bytes_of(&Client::of(server).get(&key("default", name))["siblings"][0]["value"])
}

#[test]
fn a_small_object_shares_no_block_with_a_large_one() {
    let env = [("OMBAK_CACHE_SIZE_BYTES", "1048576")];
    let mut first = start(&env);
    for name in ["a", "z"] {
        put_bytes(&first, ("default", "b", name), name.into());
    }
    put_bytes(&first, ("default", "b", "large"), noise(0, 4 * MIB));
    let server = restart(&mut first, &env);
    for name in ["a", "z"] {
        let read = super::bytes_read(&server, || assert_eq!(value_of(&server, name), name.as_bytes()));
        assert!(read < MIB / 4, "{read}");
    }
    let read = super::bytes_read(&server, || drop(value_of(&server, "large")));
    assert!(read >= 3 * MIB, "the metric misses reads of large values: {read}");
}

#[test]
fn a_compaction_keeps_the_last_large_value_and_frees_the_others() {
    let mut first = start(&[]);
    let mut later = None;
    for round in 0..4 {
        let server = later.as_mut().unwrap_or(&mut first);
        for (number, name) in (0..).zip(["kept", "shrunk", "gone"]) {
            put_bytes(server, ("default", "b", name), noise(3 * round + number, 2 * MIB + 1));
        }
        later = Some(restart(server, &[]));
    }
    let mut server = later.unwrap();
    put_bytes(&server, ("default", "b", "shrunk"), "small".into());
    server.connect().ask(&delete("default", "gone"));
    server.printed(&["compact"]);
    assert!((2 * MIB..3 * MIB).contains(&bytes_in(&server.data_dir.join("rows"))));
    let mut server = restart(&mut server, &[]);
    assert!(value_of(&server, "kept") == noise(9, 2 * MIB + 1) && value_of(&server, "shrunk") == b"small");
    server.kill();
    server.printed(&["check"]);
}

/// The last release with the format 3 has written these, whole and without the summary in their header.
#[test]
fn large_values_of_the_format_3_are_read_aged_and_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/v3-large.tar.gz");
    let data = dir.path().join("data");
    std::fs::create_dir(&data).unwrap();
    assert!(
        std::process::Command::new("tar").arg("-xzSf").arg(archive).arg("-C").arg(&data).status().unwrap().success()
    );
    let mut server = Server::start_on(&data, &QUIET);
    for _ in 0..2 {
        let mut client = Client::of(&server);
        for (name, byte) in [("flushed", b'f'), ("logged", b'l')] {
            assert!(bytes_of(&client.get(&key("aging", name))["siblings"][0]["value"]) == [byte; 300_000]);
            assert!(bytes_of(&client.get(&key("maps", name))["value"]["r_register"]) == [byte; 100_000]);
        }
        assert_eq!(client.get("/v1/types/aging/buckets/b/keys")["keys"], serde_json::json!(["flushed", "logged"]));
        server.printed(&["compact"]);
        server = restart(&mut server, &[]);
    }
    server.printed(&["bucket-type", "update", "aging", r#"{"props":{"expire_after_ms":3600000}}"#]);
    put_bytes(&server, ("aging", "b", "logged"), noise(0, MIB));
    let listed = Client::of(&server).get("/v1/types/aging/buckets/b/keys");
    // The fixture may be younger than an hour.
    assert!(listed["keys"].as_array().unwrap().contains(&"logged".into()));
    server.printed(&["bucket-type", "update", "aging", r#"{"props":{"expire_after_ms":1}}"#]);
    assert_eq!(Client::of(&server).get("/v1/types/aging/buckets/b/keys")["keys"], serde_json::json!([]));
    server.kill();
    server.printed(&["check"]);
}
