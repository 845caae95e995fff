//! Idempotency keys in the embedded store and its copies.

mod any_store;

use std::time::{Duration, Instant};

use serde_json::Value as Json;

use self::any_store::{increment, status};
use crate::archives::{stop, wait_until_shipped};
use crate::dumps::{embedded, succeeded};
use crate::support::{Server, wait_until};
use crate::v1::key;

fn keys_in(server: &Server) -> Json {
    serde_json::from_str::<Json>(&server.printed(&["status", "--json"])).unwrap()["metrics"]["ombak_idempotency_keys"]
        .take()
}

#[test]
fn keys_are_counted_after_a_start_and_deleted_after_their_retention() {
    let dir = tempfile::tempdir().unwrap();
    let start =
        |retention| Server::start_on(&dir.path().join("data"), &[("OMBAK_IDEMPOTENCY_RETENTION_MS", retention)]);
    let server = start("1h");
    let writes = vec![r#"{"key":"many","increment":1}"#; 600].join(",");
    assert_eq!(
        status(&server, "POST", "/v1/types/counters/buckets/b/write", "a", &format!(r#"{{"writes":[{writes}]}}"#)),
        200
    );
    stop(server);
    let server = start("1h");
    wait_until("all are counted", || keys_in(&server) == 600);
    stop(server);

    let (server, began) = (start("2s"), Instant::now());
    wait_until("the key is free again", || increment(&server, "a") == 2);
    assert!(began.elapsed() >= Duration::from_secs(2), "it was forgotten early");
    wait_until("all are deleted", || keys_in(&server) == 0);
    server.printed(&["compact"]);
    stop(server);
    assert_eq!(increment(&start("1h"), "a"), 3);
}

#[test]
fn keys_are_in_archives_standbys_and_checkpoints() {
    let dir = tempfile::tempdir().unwrap();
    let [data, restored, checkpoint] = ["data", "restored", "checkpoint"].map(|name| dir.path().join(name));
    let (url, interval) = (format!("file://{}/archive", dir.path().display()), ("OMBAK_ARCHIVE_INTERVAL_MS", "100"));
    increment(&Server::start_on(&data, &[]), "in the base");
    let mut primary = Server::start_on(&data, &[("OMBAK_ARCHIVE_URL", &url), interval]);
    let standby =
        Server::start_with(&[("OMBAK_STANDBY_OF_ARCHIVE", &url), interval, ("OMBAK_STANDBY_STALE_READS", "true")]);
    increment(&primary, "in the log");
    assert_eq!(status(&primary, "DELETE", &key("counters", "none"), "alone", ""), 204);
    wait_until_shipped(&primary);
    succeeded(embedded(&restored).args(["restore", "--from-archive", &url]).output().unwrap());
    succeeded(embedded(&restored).arg("check").output().unwrap());
    primary.printed(&["backup", "--checkpoint", checkpoint.to_str().unwrap()]);
    assert_eq!(status(&standby, "POST", &key("counters", "k"), "new", "1"), 503);
    // A standby cannot look up the key, so it must not claim that an invalid update was never applied.
    assert_eq!(status(&standby, "POST", &key("sets", "k"), "new", r#"{"add":["x"],"context":"AAAA"}"#), 503);
    standby.printed(&["promote"]);
    for mut copy in [standby, Server::start_on(&restored, &[]), Server::start_on(&checkpoint, &[])] {
        assert_eq!(["in the base", "in the log", "new"].map(|name| increment(&copy, name)), [2, 2, 3]);
        assert_eq!(status(&copy, "POST", &key("counters", "none"), "alone", "1"), 422);
        copy.warnings();
    }
    primary.warnings();
}
