//! Watches of objects that another server writes.

use serde_json::{Value as Json, json};

use crate::support::Server;
use crate::v1::{Client, Watcher, key};

#[test]
fn the_writes_of_another_server_arrive() {
    let (dir, keyspace) = (tempfile::tempdir().unwrap(), format!("test_{:x}", fastrand::u64(..)));
    let env = [("OMBAK_CASSANDRA_KEYSPACE", &keyspace[..]), ("OMBAK_WATCH_INTERVAL_MS", "100")];
    let [here, there] = ["here", "there"].map(|name| Server::start_on(&dir.path().join(name), &env));
    let (mut client, set) = (Client::of(&there), key("sets", "k"));
    let mut watcher = Watcher::of(&here, &set);
    assert_eq!(watcher.state(), json!({ "type": null }));
    client.write("POST", &set, json!({ "add": ["a", "b"] }));
    let seen = watcher.until(|state| state["value"] == json!(["a", "b"]));
    client.write("POST", &set, json!({ "remove": "a", "context": seen["context"] }));
    watcher.until(|state| state["value"] == json!(["b"]));
    for member in ["c", "d"] {
        client.write("POST", &set, json!({ "add": member.repeat(40_000) }));
        watcher.until(|state| state["too_large"] == true);
    }
    client.write("DELETE", &set, Json::Null);
    watcher.until(|state| state["type"].is_null());
}
