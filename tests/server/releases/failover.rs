//! Change feeds, search indexes, idempotency keys, archives and standbys of a release keep working after an upgrade.
//! `failover.py` and `diverged.py` in `tests/fixtures/record` show what each list of steps checks.

use super::deployment::{Deployment, ShiftedClock, expect_replaced};
use super::released::{RELEASES_SINCE_0_3_0, RELEASES_SINCE_0_4_0, RELEASES_SINCE_0_5_0, fixture, unzipped};
use crate::archives::{history_of, stop, wait_until_shipped};
use crate::documents::{path, recovery_of_0_4_0};
use crate::dumps::{embedded, succeeded};
use crate::support::{sized, text, unconfigured, wait_until};
use crate::v1::Client;

fn deployments(snapshot: &str, clock: Option<&ShiftedClock>) -> impl Iterator<Item = Deployment> {
    RELEASES_SINCE_0_3_0.iter().map(move |release| Deployment::unpack(format!("{release}/standby"), snapshot, clock))
}

fn stranded_deployments(snapshot: &str, clock: &ShiftedClock) -> impl Iterator<Item = Deployment> {
    RELEASES_SINCE_0_4_0
        .iter()
        .map(move |release| Deployment::unpack(format!("{release}/stranded"), snapshot, Some(clock)))
}

/// The history of the first primary, and that of the promoted standby.
fn histories(deployment: &Deployment) -> [String; 2] {
    serde_json::from_slice(&std::fs::read(fixture(&deployment.fixtures, "histories.json")).unwrap()).unwrap()
}

fn check_restore(deployment: &Deployment, clock: &ShiftedClock, source: &[&str], steps: &str) {
    let mut restore = embedded(&deployment.data_dir(steps));
    succeeded(restore.envs(clock.env.clone()).arg("restore").args(source).output().unwrap());
    deployment.play(&mut deployment.start(steps, &[]), steps);
}

fn check_histories(deployment: &Deployment, clock: &ShiftedClock, histories: [String; 2]) {
    for (history, steps) in histories.iter().zip(["first-history", "second-history"]) {
        check_restore(deployment, clock, &["--from-archive", &deployment.archive_url, "--history", history], steps);
    }
}

#[test]
fn a_released_primary_and_its_standby_keep_tokens_indexes_and_idempotency_keys_through_a_promotion() {
    let Some(clock) = ShiftedClock::new() else { return };
    for deployment in deployments("following", Some(&clock)).skip(sized(RELEASES_SINCE_0_3_0.len() - 1, 0)) {
        let promoted = deployment.fail_over(&deployment.archiving());
        wait_until_shipped(&promoted);
        // The first history now has segments from both the release and this program.
        let [first, _] = histories(&deployment);
        check_histories(&deployment, &clock, [first, history_of(&promoted)]);
    }
}

#[test]
fn both_histories_of_a_released_archive_are_restored() {
    let Some(clock) = ShiftedClock::new() else { return };
    for deployment in deployments("promoted", Some(&clock)) {
        check_histories(&deployment, &clock, histories(&deployment));
    }
}

#[test]
fn a_released_dump_keeps_its_feeds_indexes_and_idempotency_keys() {
    let Some(clock) = ShiftedClock::new() else { return };
    for deployment in deployments("promoted", Some(&clock)) {
        let dump = fixture(&deployment.fixtures, "promoted.dump");
        check_restore(&deployment, &clock, &["--from", dump.to_str().unwrap()], "second-history");
    }
}

#[test]
fn both_servers_keep_their_roles_after_a_promotion_by_a_release() {
    let Some(clock) = ShiftedClock::new() else { return };
    for deployment in deployments("promoted", Some(&clock)) {
        let mut former_primary = deployment.start("primary", &deployment.archiving());
        deployment.play(&mut former_primary, "former-primary");
        expect_replaced(&mut former_primary);
        let mut promoted = deployment.start_standby(&deployment.archiving());
        deployment.play(&mut promoted, "promoted");
        wait_until_shipped(&promoted);
        assert_eq!(history_of(&promoted), histories(&deployment)[1]);
    }
}

#[test]
fn indexes_of_0_3_0_are_rebuilt_once_and_never_return_partial_results() {
    let Some(clock) = ShiftedClock::new() else { return };
    let deployment = Deployment::unpack("0.3.0/standby".into(), "promoted", Some(&clock));
    // The second start appends to the same log.
    for _ in 0..2 {
        let server = deployment.start("standby", &[deployment.archiving()[0], ("OMBAK_SEARCH_WAIT_MS", "0")]);
        let mut client = Client::of(&server);
        let orders = client.get("/v1/types/maps/buckets/orders/keys")["keys"].as_array().unwrap().len();
        wait_until("both indexes are ready", || {
            let (status, body) = client.text("GET", "/v1/search/orders", "");
            assert!(status == 503 || body.contains(&format!(r#""total":{orders},"#)), "{body}");
            status == 200 && client.text("GET", "/v1/search/invoices", "").0 == 200
        });
        assert_eq!(server.logged("building a search index").len(), 2);
        stop(server);
    }
}

#[test]
fn a_token_of_0_3_0_is_valid_with_any_prefix() {
    let Some(clock) = ShiftedClock::new() else { return };
    let deployment = Deployment::unpack("0.3.0/standby".into(), "promoted", Some(&clock));
    let server = deployment.start("standby", &deployment.archiving());
    let steps = unzipped(&deployment.fixtures, "expired.steps.gz");
    let (feed, token) = steps.split('"').find_map(|path| path.split_once("?since=")).unwrap();
    let mut client = Client::of(&server);
    for prefix in ["", "a"] {
        let page = client.get(&format!("{feed}?since={token}&prefix={prefix}"));
        let next = page["next"].as_str().unwrap();
        assert_eq!(client.refused("GET", &format!("{feed}?since={next}&prefix=b"), ""), "410 gone");
    }
}

#[test]
fn released_tokens_and_idempotency_keys_expire() {
    for deployment in deployments("promoted", None) {
        deployment.play(&mut deployment.start("standby", &deployment.archiving()), "expired");
    }
}

#[test]
fn stranded_writes_of_a_release_are_reported_and_both_servers_keep_their_data() {
    let Some(clock) = ShiftedClock::new() else { return };
    for deployment in stranded_deployments("stranded", &clock) {
        let mut promoted = deployment.start_standby(&deployment.archiving());
        // Since 0.6.0, the fixtures have a stranded transaction with three writes.
        let extra = if deployment.fixtures.as_str() < "0.6.0" { 0 } else { 3 };
        let report = format!("up to {} writes are stranded in history {}", 19 + extra, histories(&deployment)[0]);
        wait_until("the stranded writes are reported", || {
            let status = text(&promoted.ombak(&["status"]).stdout);
            status.contains(&report).then_some(()).ok_or(status)
        });
        deployment.play(&mut promoted, "west");
        promoted.expect_warning("stranded");
        let mut former_primary = deployment.start("primary", &deployment.archiving());
        deployment.play(&mut former_primary, "former-primary");
        expect_replaced(&mut former_primary);

        let [stranded, _] = histories(&deployment);
        let mut command = vec!["archive", "merge", "--history", &stranded];
        if deployment.fixtures.starts_with("0.4.0") {
            // Both servers have changed the same counters, and this release does not mark replacements.
            crate::dumps::expect_refusal(promoted.ombak(&command), "--force");
            command.push("--force");
        }
        let merge = || text(&promoted.ombak(&command).stdout);
        let (before, first, after) = (promoted.printed(&["export"]), merge(), promoted.printed(&["export"]));
        let summary = format!("{} merged, 1 already present, 3 skipped", 15 + extra);
        assert!(first.contains(&summary) && after != before, "{first}");
        assert!(merge().contains(" 0 merged") && promoted.printed(&["export"]) == after);
        let value = |bucket_type, bucket, key| {
            Client::of(&promoted).get(&format!("/v1/types/{bucket_type}/buckets/{bucket}/keys/{key}"))["value"].take()
        };
        assert_eq!(["total", "retried"].map(|key| value("counters", "b", key)), [111, 1]);
        assert_eq!(value("sets", "b", "small"), serde_json::json!(["contested", "east", "kept", "west"]));
        assert_eq!(value("maps", "orders", "contested"), serde_json::json!({ "by_register": "west" }));
        if extra > 0 {
            assert_eq!(["ann", "bob"].map(|key| value("maps", "wallets", key)["n_counter"].take()), [-30, 30]);
            assert_eq!(value("counters", "audit", "transfers"), 1);
        }
    }
}

#[test]
fn a_merge_by_a_release_is_continued_and_applies_each_write_once() {
    let Some(clock) = ShiftedClock::new() else { return };
    for release in RELEASES_SINCE_0_5_0 {
        let deployment = Deployment::unpack(format!("{release}/merged"), "merged", Some(&clock));
        deployment.continue_merge(&deployment.archiving());
    }
}

#[test]
fn merged_writes_are_restored_after_a_release_has_pruned_their_history() {
    let Some(clock) = ShiftedClock::new() else { return };
    for release in RELEASES_SINCE_0_5_0 {
        let deployment = Deployment::unpack(format!("{release}/merged"), "pruned", Some(&clock));
        check_restore(&deployment, &clock, &["--from-archive", &deployment.archive_url], "pruned");
    }
}

#[test]
fn the_runbook_of_0_4_0_recovers_stranded_objects() {
    let Some(clock) = ShiftedClock::new() else { return };
    let deployment = Deployment::unpack("0.4.0/stranded".into(), "stranded", Some(&clock));
    let mut promoted = deployment.start_standby(&deployment.archiving());
    wait_until("the stranded writes are reported", || !promoted.warnings().is_empty());
    let mut printed = String::new();
    for block in recovery_of_0_4_0() {
        let script = block
            .text
            .replace("s3://backups/ombak", &deployment.archive_url)
            .replace("5831f012ee71b3db", &histories(&deployment)[0])
            .replace("2030-01-31T14:00:00Z", "2025-01-01T00:45:04Z")
            .replace("maps/users", "maps/orders");
        let mut shell = unconfigured("sh");
        shell.envs(clock.env.clone()).envs(deployment.archiving()).env("OMBAK_DATA_DIR", &promoted.data_dir);
        shell.env("PATH", path()).current_dir(promoted.data_dir.parent().unwrap());
        printed += &succeeded(shell.args(["-ec", &script]).output().unwrap());
    }
    assert!(printed.contains("\tupdate\teast-creates\t"), "{printed}");
    let recovered = Client::of(&promoted).get("/v1/types/maps/buckets/orders/keys/east-creates");
    assert_eq!(recovered["value"], serde_json::json!({ "by_register": "east" }));
    promoted.expect_warning("stranded");
}

#[test]
fn stranded_writes_of_a_release_are_restored_only_with_their_history() {
    let Some(clock) = ShiftedClock::new() else { return };
    for deployment in stranded_deployments("stranded", &clock) {
        let [first, _] = histories(&deployment);
        check_restore(&deployment, &clock, &["--from-archive", &deployment.archive_url, "--history", &first], "east");
        check_restore(&deployment, &clock, &["--from-archive", &deployment.archive_url], "west");
    }
}

#[test]
fn histories_that_a_release_has_dismissed_are_not_reported() {
    let Some(clock) = ShiftedClock::new() else { return };
    for deployment in stranded_deployments("dismissed", &clock) {
        let mut promoted = deployment.start_standby(&deployment.archiving());
        deployment.play(&mut promoted, "west");
        let printed = promoted.printed(&["archive", "status", "--json", "--url", &deployment.archive_url]);
        let status: serde_json::Value = serde_json::from_str(&printed).unwrap();
        let histories = status["histories"].as_array().unwrap();
        let states: Vec<_> = histories.iter().map(|history| history["state"].as_str().unwrap()).collect();
        assert_eq!(states, ["superseded", "current", "side branch", "current"]);
        assert!(histories.iter().all(|history| history["stranded_writes"] == 0), "{printed}");
        // A conflict with the separate database would make this command fail.
        promoted.printed(&["status"]);
    }
}
