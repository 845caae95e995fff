//! Conditional updates through two servers.

use std::cell::Cell;
use std::time::Duration;

use crate::api::pbc::message::generated::map_field::MapFieldType;
use crate::store::cassandra::database::{Consistency, DatabaseError, Table};
use tokio::time::{Instant, sleep};

use super::cluster::{Call, Cluster, Message, Network, TestClock};
use super::front::Front;
use crate::tests::requests::{change_numbers, counter, field, in_counter, in_register, map, update};

const WRITE_TIME: Duration = Duration::from_millis(100);

async fn shop(network: Network, stock: i64, claims: bool) -> [Front; 2] {
    let cluster = Cluster::new(network, 0);
    let clock = TestClock::new(Instant::now(), Duration::from_secs(1_800_000_000));
    let join = |number| Front::join(cluster.clone(), number, clock.clone(), move |options| options.claims = claims);
    let fronts = [join(0).await, join(1).await];
    fronts[0].ask(&update("counters", "k", counter(stock))).await.unwrap();
    fronts
}

async fn buy(front: &Front) -> Result<(), String> {
    let (mut at_least, mut require) = (Vec::new(), Vec::new());
    prost::encoding::sint64::encode(5, &1, &mut at_least);
    prost::encoding::bytes::encode(1002, &at_least, &mut require);
    front.ask_with(&update("counters", "k", counter(-1)), &require).await.map(drop)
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
    assert!(!buy(&second).await.unwrap_err().starts_with("precondition failed"));
    second.link.fail(|_| None);
    assert!(buy(&second).await.unwrap_err().contains("nothing was written"));
    assert!(buy(&second).await.unwrap_err().starts_with("precondition failed"));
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
