//! Exports and backups whose output nobody reads.

use serde_json::json;

use super::{MIB, Paused, bytes_of, noise, put_bytes, start};
use crate::export::any_store::imported;
use crate::support::{Connection, sized};
use crate::v1::{Client, key};

#[test]
fn a_paused_export_of_a_bucket_holds_up_no_write() {
    let server = start(&[("OMBAK_STORE_MEMORY_BYTES_MAX", sized("32MiB", "64MiB"))]);
    let members: Vec<_> = (0..2000).map(|member| format!("{member:0100}")).collect();
    let set =
        |key| json!({"bucket_type": "sets", "bucket": "b", "key": format!("{key}"), "type": "set", "value": members});
    imported(&server, (0..20).map(|key| format!("{}\n", set(key))).collect::<String>());
    let value = noise(0, 50_000);
    let write =
        |count| (0..count).for_each(|key| put_bytes(&server, ("default", "b", &format!("{key}")), value.clone()));
    write(sized(500, 1000));
    let export = Paused::start(&server, &["export", "sets/b"]);
    write(sized(1500, 3000));
    let lines = export.lines();
    assert!(lines.len() == 20 && lines.iter().all(|line| line["value"] == json!(members)));
}

#[test]
fn paused_copies_of_large_values_leave_the_memory_to_other_readers() {
    let server = start(&[("OMBAK_BUFFERED_BYTES_MAX", "4194304")]);
    let value = |number| noise(number, 6 * MIB);
    for number in 0..5 {
        put_bytes(&server, ("default", "b", &number.to_string()), value(number));
    }
    let export = Paused::start(&server, &["export"]);
    let backup = Paused::start(&server, &["backup", "--to", "-"]);
    assert!(bytes_of(&Client::of(&server).get(&key("default", "4"))["siblings"][0]["value"]) == value(4));
    assert!(export.lines().iter().map(|line| bytes_of(&line["siblings"][0]["value"])).eq((0..5).map(value)));
    assert!(backup.finish().len() > 30 * MIB);
}

#[test]
fn paused_gets_of_large_values_hold_up_no_write_and_no_modest_read() {
    let server = start(&[("OMBAK_BUFFERED_BYTES_MAX", "33554432"), ("OMBAK_WRITE_TIMEOUT_MS", "600000")]);
    for (key, size_bytes) in [("read", 20 * MIB), ("deleted", 5 * MIB), ("modest", 100_000)] {
        put_bytes(&server, ("default", "b", key), noise(0, size_bytes));
    }
    let members: Vec<_> = (0..50).map(|member| format!("{member:04}").repeat(25_000)).collect();
    let set = json!({"bucket_type": "sets", "bucket": "b", "key": "k", "type": "set", "value": members});
    imported(&server, set.to_string());
    let mut paused = Connection::open(server.http.unwrap());
    paused.send(b"GET /buckets/b/keys/read HTTP/1.1\r\nHost: localhost\r\n\r\n");
    paused.stream.peek(&mut [0]).unwrap();
    let mut client = Client::of(&server);
    server.printed(&["update", "sets/b", "k", r#"{"add":"more"}"#]);
    assert_eq!(client.text("DELETE", "/buckets/b/keys/deleted", "").0, 204);
    assert!(bytes_of(&client.get(&key("default", "modest"))["siblings"][0]["value"]) == noise(0, 100_000));
}
