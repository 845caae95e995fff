//! How the catch-up scales, and how it handles objects that it cannot copy.

use std::sync::Arc;
use std::time::Duration;

use crate::store::cassandra::database::Part;
use serde_json::json;
use tokio::time::sleep;

use super::buckets::Bucket::{Maps, Siblings};
use super::buckets::Mirror;
use super::model::{CAUGHT_UP_AFTER, NOTICED_AFTER};
use super::network::{EAST, Hints, Network, WEST};
use super::scenarios::{MINUTE, add, items, start, stop, two};
use super::server::Server;

/// The greatest number of concurrent reads while West catches up with a backlog.
async fn reads_in_flight(objects: usize, servers: usize, extra_latency_ms: u64) -> usize {
    let network = Network::new(0);
    let east = start(&network, EAST).await;
    Siblings.create(&east, false).await;
    network.state().extra_latency = Duration::from_millis(extra_latency_ms);
    let mut west = Vec::new();
    for _ in 0..servers {
        west.push(start(&network, WEST).await);
    }
    sleep(NOTICED_AFTER).await;
    network.partition();
    for key in 0..objects {
        east.request("PUT", &Siblings.key(&key.to_string()), None, &json!({"value": "1"})).await;
    }
    // The servers start their rounds at different times, so slow reads make the rounds overlap.
    network.state().remote_read_time = Duration::from_millis(2_500);
    network.heal(Hints::LOST);
    sleep(CAUGHT_UP_AFTER).await;
    network.partition();
    assert_eq!(Siblings.snapshot(&west[0]).await.unwrap().len(), objects);
    network.state().remote_reads_peak
}

#[tokio::test(start_paused = true)]
async fn the_reads_in_flight_grow_with_the_servers_and_the_round_trip() {
    let one = reads_in_flight(1_000, 1, 0).await;
    let (three, distant) = (reads_in_flight(1_000, 3, 0).await, reads_in_flight(1_000, 1, 75).await);
    println!("one server: {one}, three servers: {three}, one distant server: {distant}");
    assert!(three >= 2 * one && distant >= 2 * one);
}

#[tokio::test(start_paused = true)]
async fn more_servers_than_shards_share_the_work() {
    let (network, east, west) = two(&[Maps], true, false).await;
    let mut servers = vec![west];
    for _ in 1..11 {
        servers.push(start(&network, WEST).await);
    }
    sleep(Duration::from_secs(3)).await;
    network.partition();
    for key in 0..200 {
        add(&east, Maps, &key.to_string(), 1).await;
    }
    network.heal(Hints::LOST);
    servers.iter().for_each(|server| server.link.controls().objects_copied = 0);
    sleep(NOTICED_AFTER).await;
    let copied: Vec<_> = servers.iter().map(|server| server.link.controls().objects_copied).collect();
    assert!(copied.iter().sum::<usize>() == 200 && !copied.contains(&0), "{copied:?}");
    assert_eq!(Maps.snapshot(&servers[0]).await.unwrap().len(), 200);
}

#[tokio::test(start_paused = true)]
async fn idle_statements_grow_at_most_linearly_and_fall_when_servers_stop() {
    let count = async |servers: &[Arc<Server>]| {
        sleep(NOTICED_AFTER).await;
        servers.iter().for_each(|server| *server.link.controls() = Default::default());
        sleep(Duration::from_secs(5)).await;
        let controls = servers.iter().map(|server| server.link.controls());
        controls.fold([0, 0], |[rows, slots], it| [rows + it.statements.0 + it.statements.1, slots + it.slots_read])
    };
    let (network, east, west) = two(&[], true, false).await;
    let mut servers = vec![east, west];
    let few = count(&servers).await;
    for number in 2..16 {
        servers.push(start(&network, number % 2).await);
    }
    let many = count(&servers).await;
    for server in servers.split_off(2) {
        stop(server).await;
    }
    let few_again = count(&servers).await;
    // A measurement includes four or five rounds.
    assert!(many[0] <= 8 * few[0] && many[1] <= 8 * few[1] * 5 / 4, "{few:?}, then {many:?}");
    assert!(few_again[0] <= few[0] * 5 / 4, "{few:?}, then {few_again:?}");
}

#[tokio::test(start_paused = true)]
async fn an_unavailable_keyspace_or_object_does_not_stop_the_catch_up_of_others() {
    for unavailable in ["Siblings", "stuck"] {
        let ((network, east, west), mut mirror) = (two(&[Maps, Siblings], true, true).await, Mirror::default());
        mirror.catch_up(Maps, &west).await.unwrap();
        network.state().unavailable = Some(Part::Blob(unavailable.into()));
        network.partition();
        add(&east, Siblings, "stuck", 1).await;
        network.heal(Hints::LOST);
        add(&east, Siblings, "stuck", 2).await;
        sleep(MINUTE).await;
        stop(west).await;

        let west = start(&network, WEST).await;
        network.partition();
        for key in 0..40 {
            add(&east, Maps, &key.to_string(), 1).await;
        }
        network.heal(Hints::LOST);
        sleep(CAUGHT_UP_AFTER).await;
        mirror.catch_up(Maps, &west).await.unwrap();
        assert_eq!((mirror.restarts, mirror.contents.len()), (0, 40));

        // The object's position must not have passed the missing write.
        let context = west.get(&Siblings.key("stuck")).await.body["context"].take();
        west.request("DELETE", &Siblings.key("stuck"), None, &json!({"context": context})).await;
        stop(east).await;
        network.state().unavailable = None;
        sleep(MINUTE / 2).await;
        let before = network.now();
        assert_eq!(items(&west, Siblings, "stuck").await, [1].into());
        assert_eq!(network.now(), before, "the read waited for East, so the position has not advanced");
    }
}

#[tokio::test(start_paused = true)]
async fn the_cost_of_an_unavailable_keyspace_does_not_grow_with_its_backlog() {
    let (network, east, west) = two(&[Siblings], true, false).await;
    network.state().unavailable = Some(Part::Blob("Siblings".into()));
    network.partition();
    for key in 0..600 {
        add(&east, Siblings, &key.to_string(), 1).await;
    }
    network.heal(Hints::LOST);
    sleep(CAUGHT_UP_AFTER).await;
    west.link.controls().unavailable_reads = 0;
    sleep(NOTICED_AFTER).await;
    let failed_reads = west.link.controls().unavailable_reads;
    assert!((1..300).contains(&failed_reads), "{failed_reads}");
    network.state().unavailable = None;
    sleep(NOTICED_AFTER).await;
    network.partition();
    assert_eq!(Siblings.snapshot(&west).await.unwrap().len(), 600);
}

#[tokio::test(start_paused = true)]
async fn an_unavailable_keyspace_does_not_stop_the_full_scan_of_others() {
    let (network, east, west) = two(&[Maps, Siblings], false, false).await;
    network.partition();
    add(&east, Maps, "old", 1).await;
    add(&east, Siblings, "old", 1).await;
    network.heal(Hints::LOST);
    stop(east).await;
    stop(west).await;
    network.state().unavailable = Some(Part::Blob("Maps".into()));
    let (east, west) = (start(&network, EAST).await, start(&network, WEST).await);
    sleep(MINUTE / 2).await;
    network.partition();
    add(&east, Maps, "new", 1).await;
    add(&east, Siblings, "new", 1).await;
    for bucket in [Siblings, Maps] {
        network.heal(Hints::LOST);
        sleep(CAUGHT_UP_AFTER).await;
        network.partition();
        assert_eq!(bucket.snapshot(&west).await.unwrap().len(), 2, "{bucket:?}");
        network.state().unavailable = None;
    }
}
