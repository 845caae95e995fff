//! Change feeds, search indexes, idempotency keys, archives and standbys of a release keep working after an upgrade.
//! `tests/fixtures/record/failover.py` shows what each list of steps checks.

use super::deployment::{Deployment, ShiftedClock, expect_replaced};
use super::released::{RELEASES_SINCE_0_3_0, fixture};
use crate::archives::{history_of, wait_until_shipped};
use crate::dumps::{embedded, succeeded};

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
    let clock = ShiftedClock::new();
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
    let clock = ShiftedClock::new();
    for deployment in deployments("promoted", Some(&clock)) {
        check_histories(&deployment, &clock, histories(&deployment));
    }
}

#[test]
fn a_released_dump_keeps_its_feeds_indexes_and_idempotency_keys() {
    let clock = ShiftedClock::new();
    for deployment in deployments("promoted", Some(&clock)) {
        let dump = fixture(&deployment.fixtures, "promoted.dump");
        check_restore(&deployment, &clock, &["--from", dump.to_str().unwrap()], "second-history");
    }
}

#[test]
fn both_servers_keep_their_roles_after_a_promotion_by_a_release() {
    let clock = ShiftedClock::new();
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
fn released_tokens_and_idempotency_keys_expire() {
    for deployment in deployments("promoted", None) {
        deployment.play(&deployment.start("standby", &deployment.archiving()), "expired");
    }
}
