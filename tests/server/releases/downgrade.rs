//! The previous release restores this one's data (`docs/operating/upgrading.md#downgrade`). `tests/long.sh downgrade`
//! builds that release.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use serde_json::{Value as Json, json};

use crate::archives::{State, make, stop, wait_until_shipped};
use crate::dumps::{backup, embedded, restore, succeeded};
use crate::support::{Server, serve, skip, unconfigured, wait_until};
use crate::v1::Client;

const MAPS: &str = "/v1/types/maps/buckets";
const WRITES: u64 = 60;

struct PreviousRelease(OsString);

impl PreviousRelease {
    fn find() -> Option<Self> {
        let program = std::env::var_os("OMBAK_EARLIER_PROGRAM");
        if program.is_none() {
            skip("the downgrade, since OMBAK_EARLIER_PROGRAM is not set");
        }
        program.map(Self)
    }

    /// The same command, for the previous release.
    fn instead_of(&self, original: &Command) -> Command {
        let mut command = unconfigured(&self.0);
        command.args(original.get_args()).current_dir("/");
        command.envs(original.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command
    }

    fn start(&self, dir: &Path) -> Result<Server, String> {
        Server::try_spawn(self.instead_of(&serve(dir)), dir, &dir.with_extension("previous.log"))
    }
}

/// Posts a body with an idempotency key, and returns the status.
fn post(server: &Server, path: &str, key: &str, body: &Json) -> u16 {
    let header = format!("Idempotency-Key: {key}");
    Client::of(server).send("POST", &format!("{MAPS}/{path}"), &[&header], &body.to_string()).0
}

fn transfer() -> Json {
    let writes = [("ann", -30), ("bob", 30)].map(|(key, by)| json!({ "key": key, "update": { "n_counter": by } }));
    json!({ "atomic": true, "writes": writes })
}

/// The maps with their expiry times. Contexts are left out, because each restore chooses a new actor.
fn maps(server: &Server) -> [Json; 4] {
    ["accounts/keys/ann", "accounts/keys/bob", "sessions/keys/k", "offers/keys/k"].map(|path| {
        let map = Client::of(server).get(&format!("{MAPS}/{path}"));
        json!([map["value"], map["expires_at"]])
    })
}

#[test]
fn the_previous_release_restores_a_dump_and_can_be_upgraded_again() {
    let Some(previous) = PreviousRelease::find() else { return };
    let root = tempfile::tempdir().unwrap();
    let server = Server::start_on(&root.path().join("new"), &[]);
    server.printed(&["props", "set", "maps/sessions", r#"{"props": {"expire_after_ms": "1h"}}"#]);
    server.printed(&["props", "set", "maps/offers", r#"{"props": {"expire_at_field": "until_register"}}"#]);
    server.printed(&["props", "set", "maps/accounts", r#"{"props": {"changes_retention_ms": "1h"}}"#]);
    make(&server, 0..WRITES);
    let deposit = json!({ "update": { "n_counter": 50 } });
    let withdrawal = json!({ "require": [{ "field": "n_counter", "at_least": 60 }], "update": { "n_counter": -60 } });
    let offer = json!({ "update": { "until_register": "2100-01-01T00:00:00Z" } });
    assert_eq!(post(&server, "accounts/keys/ann", "deposit", &deposit), 204);
    assert_eq!(post(&server, "accounts/keys/ann?final=true", "withdrawal", &withdrawal), 412);
    assert_eq!(post(&server, "accounts/write", "transfer", &transfer()), 200);
    assert_eq!(post(&server, "sessions/keys/k", "session", &deposit), 204);
    assert_eq!(post(&server, "offers/keys/k", "offer", &offer), 204);
    let expected = maps(&server);
    let feed = Client::of(&server).get(&format!("{MAPS}/accounts/changes?since=now"));
    let new_dir = server.data_dir.clone();
    stop(server);

    let dir = root.path().join("old");
    succeeded(restore(previous.instead_of(&embedded(&dir)), &backup(embedded(&new_dir), &[]), &[]));
    let old = previous.start(&dir).unwrap();
    assert_eq!(State::of(&old), State::after(WRITES));
    assert_eq!(post(&old, "accounts/keys/ann", "deposit", &deposit), 204);
    assert_eq!(post(&old, "accounts/keys/ann?final=true", "withdrawal", &withdrawal), 412);
    assert_eq!(post(&old, "accounts/write", "transfer", &transfer()), 200);
    assert_eq!(maps(&old), expected);
    let changes = format!("{MAPS}/accounts/changes?since={}", feed["next"].as_str().unwrap());
    assert_eq!(Client::of(&old).text("GET", &changes, "").0, 410);
    make(&old, WRITES..2 * WRITES);
    // With a feed, expired objects are removed at once.
    let brief = r#"{"props": {"expire_after_ms": "5s", "changes_retention_ms": "1h"}}"#;
    old.printed(&["props", "set", "maps/brief", brief]);
    assert_eq!(post(&old, "brief/keys/k", "brief", &deposit), 204);
    let brief_feed = Client::of(&old).get(&format!("{MAPS}/brief/changes?since=now"));
    stop(old);

    let upgraded = Server::start_on(&dir, &[]);
    assert_eq!(State::of(&upgraded), State::after(2 * WRITES));
    assert_eq!(post(&upgraded, "accounts/keys/ann?final=true", "withdrawal", &withdrawal), 412);
    assert_eq!(post(&upgraded, "accounts/write", "transfer", &transfer()), 200);
    assert_eq!(maps(&upgraded), expected);
    wait_until("the feed reports the expiry", || {
        let changes =
            Client::of(&upgraded).get(&format!("{MAPS}/brief/changes?since={}", brief_feed["next"].as_str().unwrap()));
        changes["changes"].as_array().unwrap().iter().any(|change| change["deleted"] == true)
    });
}

#[test]
fn the_previous_release_restores_an_archive() {
    let Some(previous) = PreviousRelease::find() else { return };
    let root = tempfile::tempdir().unwrap();
    let url = format!("file://{}", root.path().join("archive").display());
    let server = Server::start_on(&root.path().join("new"), &[("OMBAK_ARCHIVE_URL", &url)]);
    wait_until("there is a base backup", || !server.logged("a new base backup").is_empty());
    make(&server, 0..WRITES);
    assert_eq!(post(&server, "accounts/write", "transfer", &transfer()), 200);
    wait_until_shipped(&server);
    let dir = root.path().join("old");
    succeeded(previous.instead_of(&embedded(&dir)).args(["restore", "--from-archive", &url]).output().unwrap());
    let old = previous.start(&dir).unwrap();
    assert_eq!(State::of(&old), State::after(WRITES));
    assert_eq!(post(&old, "accounts/write", "transfer", &transfer()), 200);
    assert_eq!(Client::of(&old).get(&format!("{MAPS}/accounts/keys/bob"))["value"]["n_counter"], 30);
}
