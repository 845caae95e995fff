//! Tests that indexes and listings become right without a command after writes that did not end.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::store::cassandra::database::{Change, Consistency, Database, DatabaseError, Table};
use tokio::time::sleep;

use super::cluster::Call;
use super::front::Front;
use super::races::{found, only, race_without_an_end, write};

/// The manual's time until a sweep begins.
const NOTICED: Duration = Duration::from_secs(120);
const DAY: Duration = Duration::from_secs(24 * 3_600);
const DOWN: DatabaseError = DatabaseError::Unavailable { wanted: 2, had: 0 };

type Step = fn(&Call<'_>) -> bool;

async fn two() -> [Front; 2] {
    Front::two_with(|options| options.lease = Duration::from_secs(15)).await
}

fn writes_object(call: &Call<'_>) -> bool {
    matches!(call, Call::Write(to, _) if to.partition.table == Table::Objects)
}

fn removes_entries(call: &Call<'_>) -> bool {
    let Call::Write(to, _) = call else { return false };
    to.partition.table == Table::Terms
        && !matches!(&to.changes[0], Change::Put { columns: [Some(whole), _], .. } if whole.is_empty())
}

/// The server reaches the cluster no more from one step of a write on.
async fn cut_off_in(front: &Front, value: &'static str, step: Step) {
    let mut is_cut_off = false;
    front.link.fail(move |call| {
        is_cut_off |= step(&call);
        is_cut_off.then_some(DOWN)
    });
    front.ask(&write(value)).await.unwrap_err();
}

fn count_scans(front: &Front) -> Arc<AtomicUsize> {
    let scans = Arc::new(AtomicUsize::new(0));
    let counted = scans.clone();
    front.link.fail(move |call| {
        counted.fetch_add(usize::from(matches!(call, Call::Scan)), Ordering::Relaxed);
        None
    });
    scans
}

#[tokio::test(start_paused = true)]
async fn another_server_removes_what_a_crash_at_any_step_has_left_and_sweeps_once() {
    let steps: [(_, _, Step, _); 5] = [
        (None, "new", writes_object, "delete"),
        (None, "plain", writes_object, "delete"),
        (Some("old"), "new", writes_object, "old"),
        (Some("old"), "new", removes_entries, "new"),
        (Some("old"), "delete", removes_entries, "delete"),
    ];
    for (before, value, step, after) in steps {
        let [crashing, other] = two().await;
        if let Some(before) = before {
            other.ask(&write(before)).await.unwrap();
            sleep(NOTICED * 10).await;
        }
        cut_off_in(&crashing, value, step).await;
        assert_ne!(found(&other).await, only(after));
        sleep(NOTICED).await;
        assert_eq!(found(&other).await, only(after), "{value} over {before:?}");
        let scans = count_scans(&other);
        sleep(NOTICED * 10).await;
        assert_eq!(scans.load(Ordering::Relaxed), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn the_loser_of_a_race_goes_if_its_server_crashes_or_stops() {
    for (winner, stops) in [("b", false), ("delete", false), ("b", true)] {
        let [leaving, other] = race_without_an_end(two().await, winner).await;
        if stops {
            leaving.store.leave().await.unwrap();
        }
        leaving.link.fail(|_| Some(DOWN));
        sleep(NOTICED).await;
        assert_eq!(found(&other).await, only(winner));
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_stops_with_nothing_unfinished_causes_no_sweep() {
    let [leaving, other] = two().await;
    let scans = count_scans(&other);
    leaving.ask(&write("a")).await.unwrap();
    leaving.store.leave().await.unwrap();
    sleep(NOTICED * 10).await;
    assert_eq!(scans.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn what_a_server_could_not_clean_up_in_a_long_outage_goes_afterwards() {
    let front = Front::start_with(super::cluster::Network::Calm, |options| options.lease = NOTICED / 8).await;
    cut_off_in(&front, "new", writes_object).await;
    sleep(NOTICED * 10).await;
    front.link.fail(|_| None);
    assert_ne!(found(&front).await, only("delete"));
    sleep(NOTICED + NOTICED / 8).await;
    assert_eq!(found(&front).await, only("delete"));
}

#[tokio::test(start_paused = true)]
async fn a_sweep_removes_nothing_until_all_replicas_answer() {
    let [crashing, other] = two().await;
    cut_off_in(&crashing, "new", writes_object).await;
    other.link.fail(|call| matches!(call, Call::Read(Consistency::All)).then_some(DOWN));
    sleep(NOTICED * 10).await;
    assert_eq!(found(&other).await, (None, vec!["new".to_owned()], true));
    other.link.fail(|_| None);
    sleep(NOTICED * 3).await;
    assert_eq!(found(&other).await, only("delete"));
}

#[tokio::test(start_paused = true)]
async fn a_write_that_took_effect_too_late_to_be_acknowledged_loses_the_old_entries_without_a_sweep() {
    let [front, other] = two().await;
    let scans = count_scans(&front);
    front.ask(&write("old")).await.unwrap();
    front.link.delay_writes(Duration::from_secs(6));
    front.ask(&write("plain")).await.unwrap_err();
    front.link.delay_writes(Duration::ZERO);
    assert_eq!(found(&other).await, (Some("plain".to_owned()), vec!["old".to_owned()], true));
    sleep(NOTICED).await;
    assert_eq!((found(&other).await, scans.load(Ordering::Relaxed)), (only("plain"), 0));
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_a_failed_write_has_renewed_goes_within_a_day_after_its_value() {
    let [front, other] = Front::two().await;
    front.ask(&write("same")).await.unwrap();
    front.link.fail(|call| writes_object(&call).then_some(DOWN));
    front.ask(&write("same")).await.unwrap_err();
    front.link.fail(|_| None);
    // The first sweep finds the value still there.
    sleep(DAY + DAY / 4).await;
    other.ask(&write("next")).await.unwrap();
    assert_eq!(found(&other).await.1, ["next", "same"]);
    sleep(DAY).await;
    assert_eq!(found(&other).await, only("next"));
}

#[tokio::test(start_paused = true)]
async fn a_server_that_leaves_during_a_renewal_frees_its_slot() {
    let [front, _] = Front::two().await;
    *front.link.slot_latency.lock().unwrap() = Duration::from_millis(500);
    let slot = async || front.link.slot(0).await.unwrap().unwrap();
    let before = slot().await.version;
    while slot().await.version == before {
        sleep(Duration::from_millis(10)).await;
    }
    front.store.leave().await.unwrap();
    assert_eq!(slot().await.holder, None);
}
