//! Conditional updates through two servers.

use std::cell::Cell;
use std::time::Duration;

use crate::api::pbc::message::generated::map_field::MapFieldType;
use crate::store::cassandra::database::{Change, Consistency, DatabaseError, Mutation, Part, Table};
use crate::store::cassandra::{CassandraOptions, Precautions};
use tokio::time::{Instant, sleep};

use super::cluster::{Call, Cluster, Message, Network, TestClock};
use super::front::Front;
use crate::tests::requests::{
    change_numbers, counter, counter_at_least, fetch, field, in_counter, in_register, map, update,
};

/// The section of markers.
const PROOFS: i64 = 6;
const WRITE_TIME: Duration = Duration::from_millis(100);

async fn shop(network: Network, stock: i64, claims: bool) -> [Front; 2] {
    shop_with(network, stock, claims, Precautions::default()).await
}

async fn shop_with(network: Network, stock: i64, claims: bool, precautions: Precautions) -> [Front; 2] {
    let cluster = Cluster::new(network, 0);
    let clock = TestClock::new(Instant::now(), Duration::from_secs(1_800_000_000));
    let change = move |options: &mut CassandraOptions| (options.claims, options.precautions) = (claims, precautions);
    let join = |number| Front::join(cluster.clone(), number, clock.clone(), change);
    let fronts = [join(0).await, join(1).await];
    fronts[0].ask(&update("counters", "k", counter(stock))).await.unwrap();
    fronts
}

async fn buy(front: &Front) -> Result<(), String> {
    front.ask_with(&update("counters", "k", counter(-1)), &counter_at_least(1)).await.map(drop)
}

/// A server crashes while it sells the last item, and another server sells that item too. Then a write of the
/// first server arrives: its marker, or else its decrement.
pub(super) async fn stock_after_late_write(precautions: Precautions, is_marker_late: bool) -> i64 {
    let [first, second] = shop_with(Network::ByHand, 1, true, precautions).await;
    let cluster = first.cluster.clone();
    let is_marker = |mutation: &Mutation| matches!(&mutation.changes[0], Change::Put { row, .. } if row[..2] == [Part::Number(PROOFS), Part::Number(0)]);
    first.link.fail(move |call| {
        if matches!(call, Call::Write(mutation, _) if is_marker_late || !is_marker(mutation)) {
            cluster.hold(|server, _, message| (server, message) == (0, Message::Write(Table::Objects)));
        }
        None
    });
    let crash = async {
        sleep(WRITE_TIME).await;
        first.link.stop(Duration::from_secs(3_000));
        sleep(Duration::from_secs(5)).await;
    };
    tokio::select! {
        result = buy(&first) => panic!("{result:?}"),
        () = crash => {}
    }
    let _ = buy(&second).await;
    first.cluster.release().await;
    assert!(buy(&second).await.unwrap_err().starts_with("precondition failed"));
    second.count("k").await
}

#[tokio::test(start_paused = true)]
async fn conditions_are_refused_if_they_would_hold_on_one_server_only() {
    let [front, _] = shop(Network::Calm, 1, false).await;
    assert!(buy(&front).await.unwrap_err().contains("cassandra_conditional"));
}

#[tokio::test(start_paused = true)]
async fn a_sale_that_reached_one_replica_is_not_repeated() {
    let [first, second] = shop(Network::ByHand, 1, true).await;
    let cluster = &first.cluster;
    cluster.ask([0, 1]);
    first.link.delay_writes(WRITE_TIME);
    let lose_write_after_marker = async {
        sleep(WRITE_TIME * 3 / 2).await;
        cluster.hold(|_, replica, message| message == Message::Write(Table::Objects) && replica < 2);
    };
    assert_eq!(tokio::join!(buy(&first), lose_write_after_marker).0, Err("timeout".into()));
    cluster.lose_held().await;
    cluster.release().await;

    let away = DatabaseError::Unavailable { wanted: 3, had: 2 };
    second.link.fail(move |call| matches!(call, Call::Read(Consistency::All)).then(|| away.clone()));
    assert!(buy(&second).await.unwrap_err().starts_with("precondition failed"));
    assert_eq!(second.count("k").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_busy_server_does_not_starve_another() {
    let [busy, other] = shop(Network::Calm, 1_000_000, true).await;
    busy.link.delay_writes(Duration::from_millis(37));
    let is_over = Cell::new(false);
    let continuous = async {
        while !is_over.get() {
            buy(&busy).await.unwrap();
            // The claim is released, and then taken again without any delay.
            tokio::task::yield_now().await;
        }
    };
    let occasional = async {
        for _ in 0..10 {
            sleep(WRITE_TIME * 5).await;
            buy(&other).await.unwrap();
        }
        is_over.set(true);
    };
    tokio::join!(continuous, occasional);
}

#[tokio::test(start_paused = true)]
async fn three_busy_servers_take_turns() {
    let [first, second] = shop(Network::Calm, 1_000_000, true).await;
    let clock = TestClock::new(Instant::now(), Duration::from_secs(1_800_000_001));
    let third = Front::join(first.cluster.clone(), 2, clock, |options| options.claims = true).await;
    let end = Instant::now() + Duration::from_secs(60);
    let busy = async |front: &Front| {
        front.link.delay_writes(Duration::from_millis(37));
        while Instant::now() < end {
            tokio::time::timeout(Duration::from_secs(2), buy(front)).await.unwrap().unwrap();
            tokio::task::yield_now().await;
        }
    };
    tokio::join!(busy(&first), busy(&second), busy(&third));
}

#[tokio::test(start_paused = true)]
async fn a_read_finishes_while_another_server_multiplies_the_size_of_its_map() {
    for delay_ms in (5..100).step_by(10) {
        let [one, other] = shop(Network::Calm, 1, true).await;
        let add = |numbers| update("maps", "m", map(&[], &[in_register("r", "v"), change_numbers("s", numbers, 0..0)]));
        one.ask(&add(0..300)).await.unwrap();
        other.ask(&add(300..301)).await.unwrap();
        let growing = async {
            sleep(Duration::from_millis(delay_ms)).await;
            one.ask(&add(301..3000)).await.unwrap();
        };
        other.link.delay_reads(Duration::from_millis(10));
        let request = fetch("maps", "m");
        tokio::join!(other.ask(&request), growing).0.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_condition_finds_a_register_of_a_large_map_while_another_server_assigns_it() {
    let mut equals = Vec::new();
    prost::encoding::message::encode(1, &field("r", MapFieldType::Register), &mut equals);
    prost::encoding::bytes::encode(3, &b"v".to_vec(), &mut equals);
    let mut require = Vec::new();
    prost::encoding::bytes::encode(1002, &equals, &mut require);
    for delay_ms in (5..100).step_by(10) {
        let [one, other] = shop(Network::Calm, 1, true).await;
        let large = map(&[], &[in_register("r", "v"), change_numbers("s", 0..300, 0..0)]);
        one.ask(&update("maps", "m", large)).await.unwrap();
        one.link.delay_reads(Duration::from_millis(10));
        let assigning = async {
            sleep(Duration::from_millis(delay_ms)).await;
            other.ask(&update("maps", "m", map(&[], &[in_register("r", "v")]))).await.unwrap();
        };
        let increment = update("maps", "m", map(&[], &[in_counter("n", 1)]));
        tokio::join!(one.ask_with(&increment, &require), assigning).0.unwrap();
    }
}
