//! Change feeds, search indexes, idempotency keys, archives and standbys of a release keep working after an upgrade.
//! `tests/fixtures/record/failover.py` shows what each list of steps checks.

use super::deployment::{Deployment, ShiftedClock, expect_replaced};
use super::released::{RELEASES_SINCE_0_3_0, fixture, unzipped};
use crate::archives::{history_of, stop, wait_until_shipped};
use crate::dumps::{embedded, succeeded};
use crate::support::wait_until;
use crate::v1::Client;

fn deployments(snapshot: &str, clock: Option<&ShiftedClock>) -> impl Iterator<Item = Deployment> {
    RELEASES_SINCE_0_3_0.iter().map(move |release| Deployment::unpack(format!("{release}/standby"), snapshot, clock))
}

/// The history of the first primary, and that of the promoted standby.
fn histories(deployment: &Deployment) -> [String; 2] {
    serde_json::from_slice(&std::fs::read(fixture(&deployment.fixtures, "histories.json")).unwrap()).unwrap()
}

fn check_restore(deployment: &Deployment, clock: &ShiftedClock, source: &[&str], steps: &str) {
    let mut restore = embedded(&deployment.data_dir(steps));
    succeeded(restore.envs(clock.env.clone()).arg("restore").args(source).output().unwrap());
    deployment.play(&deployment.start(steps, &[]), steps);
}

fn check_histories(deployment: &Deployment, clock: &ShiftedClock, histories: [String; 2]) {
    for (history, steps) in histories.iter().zip(["first-history", "second-history"]) {
        check_restore(deployment, clock, &["--from-archive", &deployment.archive_url, "--history", history], steps);
    }
}

#[test]
fn a_released_primary_and_its_standby_keep_tokens_indexes_and_idempotency_keys_through_a_promotion() {
    let Some(clock) = ShiftedClock::new() else { return };
    for deployment in deployments("following", Some(&clock)) {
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
        deployment.play(&former_primary, "former-primary");
        expect_replaced(&mut former_primary);
        let promoted = deployment.start_standby(&deployment.archiving());
        deployment.play(&promoted, "promoted");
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
        deployment.play(&deployment.start("standby", &deployment.archiving()), "expired");
    }
}
