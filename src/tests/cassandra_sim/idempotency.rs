//! Increments with an idempotency key count once, whichever replicas their first attempt has reached.

use std::time::Duration;

use crate::store::cassandra::database::{Consistency, Database, DatabaseError, Part, Query, Slice, Table};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, sleep_until};

use super::cluster::{Call, Cluster, Held, Message, Network, TestClock, settle};
use super::front::Front;
use crate::api::pbc::message::Reply;
use crate::domain::props::Property;
use crate::engine::EngineError;
use crate::tests::requests::{counter, fetch, idempotency_key, update};

const WRITE: Message = Message::Write(Table::Objects);
const MINUTE: Duration = Duration::from_secs(60);

/// Their clocks are one minute before a full hour.
async fn two(network: Network) -> [Front; 2] {
    let (cluster, clock) = (Cluster::new(network, 0), TestClock::new(Instant::now(), MINUTE * (60 * 500_000 - 1)));
    [Front::join(cluster.clone(), 0, clock.clone(), |_| {}).await, Front::join(cluster, 1, clock, |_| {}).await]
}

async fn increment(front: &Front, key: &str) -> Result<(), String> {
    front.ask_with(&update("counters", "k", counter(1)), &idempotency_key(key)).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_requests_does_not_make_reservations_lapse() {
    for (readers, writers, latency_ms) in [(0, 6_000, 400), (4_000, 10, 600)] {
        let front = &Front::start(Network::Calm).await;
        let latency = Duration::from_millis(latency_ms);
        front.link.delay_reads(latency);
        front.link.delay_writes(latency);
        let ask = async |number: usize| {
            let key = number.to_string();
            if number >= readers {
                return front.ask_with(&update("counters", &key, counter(1)), &idempotency_key(&key)).await.map(drop);
            }
            for _ in 0..4 {
                front.ask(&fetch("counters", "absent")).await?;
            }
            Ok(())
        };
        let outcomes = join_all((0..readers + writers).map(ask)).await;
        assert_eq!(outcomes.into_iter().find_map(Result::err), None, "beside {readers} readers");
    }
}

/// Lets the first attempt time out, and loses some of its messages. Reads of a quorum then ask the replicas 0 and 1.
async fn after_loss(lost: Held) -> [Front; 2] {
    let fronts = two(Network::ByHand).await;
    let cluster = &fronts[0].cluster;
    cluster.ask([0, 1]);
    cluster.hold(lost);
    assert_eq!(increment(&fronts[0], "a").await, Err("timeout".into()));
    cluster.lose_held().await;
    cluster.release().await;
    fronts
}

async fn expect_count(front: &Front, expected: i64) {
    assert_eq!(front.count("k").await, expected);
    front.cluster.repair();
    assert_eq!(front.count("k").await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_retry_finds_a_write_on_one_replica_and_makes_one_that_has_reached_none() {
    for lost in [(|_, replica, message| message == WRITE && replica < 2) as Held, |_, _, message| message == WRITE] {
        for retried_at in 0..2 {
            let fronts = after_loss(lost).await;
            increment(&fronts[retried_at], "a").await.unwrap();
            increment(&fronts[1 - retried_at], "a").await.unwrap();
            expect_count(&fronts[1], 1).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_increment_does_not_replace_one_that_is_in_doubt() {
    let [first, second] = after_loss(|_, replica, message| message == WRITE && replica < 2).await;
    first.ask(&update("counters", "k", counter(10))).await.unwrap();
    increment(&second, "a").await.unwrap();
    expect_count(&second, 11).await;
}

#[tokio::test(start_paused = true)]
async fn a_retry_needs_only_a_quorum() {
    let [first, second] = after_loss(|_, replica, message| message == WRITE && replica < 2).await;
    first.link.stop(MINUTE);
    let away = DatabaseError::Unavailable { wanted: 3, had: 2 };
    second.link.fail(move |call| matches!(call, Call::Read(Consistency::All)).then(|| away.clone()));
    increment(&second, "a").await.unwrap();
    increment(&second, "b").await.unwrap();
    expect_count(&second, 2).await;
}

/// Returns two servers, and a counter of 1 in the type `brief` that expires at the returned time.
async fn with_expiring_counter() -> ([Front; 2], Instant) {
    let fronts = Front::two().await;
    fronts[0].create_type("brief", vec![Property::Datatype("counter".into()), Property::ExpireAfterMs(60_000)]).await;
    sleep(MINUTE).await;
    fronts[0].ask(&update("brief", "k", counter(1))).await.unwrap();
    (fronts, Instant::now() + MINUTE)
}

/// Adds 10 to that counter with an idempotency key, and returns its value.
async fn add_ten(front: &Front) -> Result<i64, String> {
    front.ask_with(&update("brief", "k", counter(10)), &idempotency_key("a")).await?;
    let Some(Reply::DtFetch(found)) = front.ask(&fetch("brief", "k")).await?.pop() else { panic!() };
    Ok(found.value.unwrap().counter_value())
}

#[tokio::test(start_paused = true)]
async fn a_retry_does_not_succeed_if_a_slow_update_was_removed_with_its_expired_object() {
    let ([first, second], end) = with_expiring_counter().await;
    sleep_until(end - Duration::from_millis(2_500)).await;
    first.link.delay_writes(Duration::from_secs(1));
    let replacing = async {
        sleep_until(end + Duration::from_millis(600)).await;
        second.ask(&update("brief", "k", counter(100))).await.unwrap();
    };
    assert_eq!(tokio::join!(add_ten(&first), replacing).0, Err("timeout".into()));
    assert_eq!(add_ten(&second).await, Err(EngineError::KeyInDoubt.to_string()));
}

#[tokio::test(start_paused = true)]
async fn a_retry_finishes_a_lost_update_only_until_its_object_expires() {
    for is_late in [false, true] {
        let ([first, second], end) = with_expiring_counter().await;
        let silence = DatabaseError::TimedOut { wanted: 2, had: 0 };
        first.link.fail(move |call| matches!(call, Call::Write(..)).then(|| silence.clone()));
        assert_eq!(add_ten(&first).await, Err("timeout".into()));
        if is_late {
            sleep_until(end + Duration::from_secs(1)).await;
        }
        second.ask(&update("brief", "k", counter(100))).await.unwrap();
        assert_eq!(add_ten(&second).await, if is_late { Err(EngineError::KeyInDoubt.to_string()) } else { Ok(111) });
    }
}

#[tokio::test(start_paused = true)]
async fn twins_at_two_servers_count_once_at_any_distance() {
    let [first, second] = two(Network::Calm).await;
    for front in [&first, &second] {
        front.link.delay_reads(Duration::from_millis(2));
        front.link.delay_writes(Duration::from_millis(3));
    }
    for distance in 0..25 {
        let key = distance.to_string();
        let later = async {
            sleep(Duration::from_millis(distance)).await;
            increment(&second, &key).await
        };
        assert_eq!(tokio::join!(increment(&first, &key), later), (Ok(()), Ok(())));
    }
    assert_eq!(first.count("k").await, 25);
}

#[tokio::test(start_paused = true)]
async fn a_key_lasts_for_its_retention_across_hours_and_then_leaves_no_row() {
    let [first, second] = two(Network::Calm).await;
    let rows = async || {
        let mut rows = 0;
        for partition in first.cluster.own_partitions() {
            let of_keys = Slice::of(vec![Part::Number(7)]);
            let query = Query {
                partition,
                rows: of_keys,
                among: Vec::new(),
                is_reversed: false,
                page_rows_max: 100,
                after: None,
            };
            rows += first.link.read(query, Consistency::Quorum, MINUTE).await.unwrap().rows.len();
        }
        rows
    };
    increment(&first, "a").await.unwrap();
    sleep(MINUTE * 60).await;
    increment(&second, "a").await.unwrap();
    settle().await;
    assert_eq!((first.count("k").await, rows().await), (1, 2));
    sleep(MINUTE * 20).await;
    assert_eq!(rows().await, 0);
    increment(&second, "a").await.unwrap();
    assert_eq!(first.count("k").await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_write_may_wait_for_a_busy_object_for_longer_than_a_write_deadline() {
    let [front, _] = two(Network::Calm).await;
    front.link.delay_writes(Duration::from_millis(100));
    let keys: Vec<_> = (0..60).map(|number| number.to_string()).collect();
    futures_util::future::try_join_all(keys.iter().map(|key| increment(&front, key))).await.unwrap();
    assert_eq!(front.count("k").await, 60);
}
