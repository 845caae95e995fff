//! Tests events that the random histories do not include, and the costs of requests.

use std::sync::Arc;
use std::time::Duration;

use crate::domain::dot::{ActorId, Time};
use crate::store::cassandra::database::{Part, Slot};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::buckets::Bucket::{self, Consistent, Counters, LastWriteWins, Maps, Siblings};
use super::buckets::{Contents, Item, Items, Mirror, SHARED_TERM, items_of};
use super::link::Timeouts;
use super::model::{CAUGHT_UP_AFTER, NOTICED_AFTER};
use super::network::{EAST, Hints, LATENCY_MS, Network, Side, Update, WEST};
use super::server::{EPOCH, Response, Server};

pub const MINUTE: Duration = Duration::from_secs(60);

pub async fn two(buckets: &[Bucket], has_topology: bool, has_feeds: bool) -> (Arc<Network>, Arc<Server>, Arc<Server>) {
    let network = Network::new(0);
    let east = Server::start(&network, EAST, has_topology).await.unwrap();
    for bucket in buckets {
        bucket.create(&east, has_feeds).await;
    }
    let west = Server::start(&network, WEST, has_topology).await.unwrap();
    (network, east, west)
}

pub async fn start(network: &Arc<Network>, side: Side) -> Arc<Server> {
    Server::start(network, side, true).await.unwrap()
}

pub async fn stop(server: Arc<Server>) {
    server.stop().await;
}

pub async fn try_add(server: &Server, bucket: Bucket, key: &str, item: Item) -> Response {
    let (method, body) = bucket.addition(item, false);
    let header = (bucket == Counters).then(|| format!("Idempotency-Key: {item}"));
    server.request(method, &bucket.key(key), header.as_deref(), &body).await
}

pub async fn add(server: &Server, bucket: Bucket, key: &str, item: Item) {
    let response = try_add(server, bucket, key, item).await;
    assert_eq!(response.status, 204, "{response:?}");
}

pub async fn delete(server: &Server, bucket: Bucket, key: &str) {
    assert_eq!(server.request("DELETE", &bucket.key(key), None, &Value::Null).await.status, 204);
}

pub async fn items(server: &Server, bucket: Bucket, key: &str) -> Items {
    let response = server.get(&bucket.key(key)).await;
    assert!(matches!(response.status, 200 | 404), "{response:?}");
    items_of(&response.body)
}

pub fn contents(objects: &[(&str, &[Item])]) -> Contents {
    objects.iter().map(|(key, items)| (key.to_string(), items.iter().copied().collect())).collect()
}

fn journal_entries(network: &Network, side: Side) -> usize {
    let partitions = &network.state().replicas[side].partitions;
    let is_journal = |key: &[Part]| matches!(key.last(), Some(Part::Blob(name)) if name.starts_with(b"journal"));
    partitions.iter().filter(|(partition, _)| is_journal(&partition.key)).map(|(_, data)| data.rows().len()).sum()
}

#[tokio::test(start_paused = true)]
async fn a_server_does_not_start_while_an_old_release_has_a_lease_in_any_datacenter() {
    let (network, _east, _west) = two(&[Maps], true, true).await;
    for side in [EAST, WEST] {
        let bound = Time((EPOCH + network.now() + Duration::from_secs(10)).as_micros() as u64);
        let slot = Slot { actor: ActorId(7), holder: Some(7), version: 3 << 20, bound };
        network.write(side, Update::Slot(side, 1, slot));
        sleep(Duration::from_secs(2)).await;
        let refusal = Server::start(&network, EAST, true).await.err().unwrap();
        assert!(refusal.contains("upgrade all servers to 0.6.0 first"), "{refusal}");
        sleep(Duration::from_secs(10)).await;
    }
    start(&network, EAST).await;
}

#[tokio::test(start_paused = true)]
async fn a_change_of_mode_recovers_the_writes_without_a_journal_and_invalidates_feed_tokens() {
    let (network, east, west) = two(&[Maps, LastWriteWins], false, true).await;
    add(&east, Maps, "deleted", 1).await;
    add(&east, Maps, "deleted-later", 1).await;
    stop(west).await;
    let (west, mut mirror) = (start(&network, WEST).await, Mirror::default());
    mirror.catch_up(Maps, &west).await.unwrap();
    network.partition();
    add(&east, Maps, "cart", 2).await;
    add(&east, Maps, "new", 3).await;
    delete(&east, Maps, "deleted").await;
    add(&west, LastWriteWins, "k", 4).await;
    sleep(NOTICED_AFTER).await;
    add(&east, LastWriteWins, "k", 5).await;
    network.heal(Hints::LOST);
    add(&east, Maps, "cart", 6).await;
    sleep(CAUGHT_UP_AFTER).await;

    // The old server keeps no journal, so the new one must not assume that it has caught up.
    network.partition();
    let cart = west.get(&Maps.key("cart")).await.body;
    assert_eq!(items_of(&cart), [6].into());
    let removal = json!({"remove": "items_set", "context": cart["context"]});
    assert_eq!(west.request("POST", &Maps.key("cart"), None, &removal).await.status, 204);
    delete(&east, Maps, "deleted-later").await;
    network.heal(Hints::LOST);

    stop(east).await;
    let east = start(&network, EAST).await;
    sleep(CAUGHT_UP_AFTER).await;
    let expected = contents(&[("cart", &[2]), ("new", &[3])]);
    mirror.catch_up(Maps, &west).await.unwrap();
    assert_eq!((mirror.restarts, &mirror.contents), (1, &expected));
    network.partition();
    for server in [&east, &west] {
        assert_eq!(Maps.snapshot(server).await.unwrap(), expected);
        assert_eq!(LastWriteWins.index(server).await.unwrap(), contents(&[("k", &[SHARED_TERM, 5])]));
    }
    for key in ["deleted", "deleted-later"] {
        add(&west, Maps, key, 7).await;
        assert_eq!(items(&west, Maps, key).await, [7].into(), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_datacenter_that_has_missed_the_journal_compares_all_objects_and_invalidates_feed_tokens() {
    let ((network, east, west), mut mirror) = (two(&[Maps, Siblings], true, true).await, Mirror::default());
    mirror.catch_up(Maps, &west).await.unwrap();
    add(&east, Siblings, "deleted", 3).await;
    sleep(CAUGHT_UP_AFTER).await;
    network.partition();
    delete(&east, Siblings, "deleted").await;
    add(&east, Maps, "e", 1).await;
    add(&west, Maps, "w", 2).await;
    tokio::join!(stop(east), stop(west));
    // A sleep would run every tick of the timers that the stopped servers have left behind.
    tokio::time::advance(MINUTE * 60 * 24 * 8).await;
    assert_eq!(journal_entries(&network, EAST), 5, "three writes and two removed index entries");
    let (east, west) = tokio::join!(start(&network, EAST), start(&network, WEST));
    sleep(NOTICED_AFTER).await;
    assert_eq!(journal_entries(&network, EAST), 0);
    network.heal(Hints::LOST);
    sleep(CAUGHT_UP_AFTER).await;
    let expected = contents(&[("e", &[1]), ("w", &[2])]);
    mirror.catch_up(Maps, &west).await.unwrap();
    assert_eq!((mirror.restarts, &mirror.contents), (1, &expected));
    assert_eq!(Maps.snapshot(&east).await.unwrap(), expected);
    assert_eq!(Siblings.index(&west).await.unwrap(), Contents::new());
}

#[tokio::test(start_paused = true)]
async fn the_journal_is_trimmed_only_after_every_datacenter_has_read_it() {
    let ((network, east, west), mut mirror) = (two(&[Maps], true, true).await, Mirror::default());
    mirror.catch_up(Maps, &west).await.unwrap();
    network.partition();
    add(&east, Maps, "k", 1).await;
    tokio::join!(stop(east), stop(west));
    network.heal(Hints::LOST);
    sleep(MINUTE * 15).await;
    let _east = start(&network, EAST).await;
    sleep(CAUGHT_UP_AFTER).await;
    assert_eq!(journal_entries(&network, EAST), 1);
    let west = start(&network, WEST).await;
    sleep(CAUGHT_UP_AFTER).await;
    assert_eq!([EAST, WEST].map(|side| journal_entries(&network, side)), [0, 0]);
    mirror.catch_up(Maps, &west).await.unwrap();
    assert_eq!((mirror.restarts, mirror.contents), (0, contents(&[("k", &[1])])));
}

#[tokio::test(start_paused = true)]
async fn a_feed_token_is_invalid_in_the_other_datacenter() {
    let ((_, east, west), mut mirror) = (two(&[Maps], true, true).await, Mirror::default());
    mirror.catch_up(Maps, &east).await.unwrap();
    mirror.catch_up(Maps, &west).await.unwrap();
    assert_eq!(mirror.restarts, 1);
}

#[tokio::test(start_paused = true)]
async fn retiring_a_lost_datacenter_restores_conditional_writes_and_removals() {
    let (network, east, west) = two(&[Maps, Consistent], true, false).await;
    add(&west, Maps, "k", 1).await;
    sleep(Duration::from_millis(LATENCY_MS.end)).await;
    network.partition();
    west.link.ended.cancel();
    drop(west);
    sleep(CAUGHT_UP_AFTER).await;
    let refusal = try_add(&east, Consistent, "k", 2).await;
    assert!(refusal.body["detail"].as_str().unwrap().contains("nothing was written"), "{refusal:?}");

    network.state().is_west_retired = true;
    sleep(NOTICED_AFTER).await;
    add(&east, Consistent, "k", 2).await;
    let map = east.get(&Maps.key("k")).await.body;
    assert_eq!(items_of(&map), [1].into());
    east.request("DELETE", &Maps.key("k"), None, &json!({"context": map["context"]})).await;
    assert_eq!(items(&east, Maps, "k").await, Items::new());
}

#[tokio::test(start_paused = true)]
async fn an_increment_with_an_unknown_outcome_does_not_block_its_object_during_a_partition() {
    let (network, east, west) = two(&[Counters], true, false).await;
    network.partition();
    // The first round starts before the server has noticed the partition.
    for item in [2, 4, 6, 8] {
        east.link.controls().timeouts = Timeouts::Objects;
        assert_eq!(try_add(&east, Counters, "k", item).await.body["code"], "uncertain");
        east.link.controls().timeouts = Timeouts::None;
        let (method, without_key) = Counters.addition(item + 1, false);
        assert_eq!(east.request(method, &Counters.key("k"), None, &without_key).await.status, 204);
        add(&east, Counters, "k", item).await;
    }
    network.heal(Hints::LOST);
    sleep(CAUGHT_UP_AFTER).await;
    for server in [east, west] {
        assert_eq!(server.get(&Counters.key("k")).await.body["value"]["writes_counter"], 8);
    }
}

#[tokio::test(start_paused = true)]
async fn map_updates_and_fetches_of_local_data_do_not_wait_for_the_other_datacenter() {
    let (network, east, west) = two(&[Maps, Counters], true, true).await;
    let neighbour = start(&network, EAST).await;
    sleep(Duration::from_secs(2)).await;
    add(&west, Maps, "shared", 1).await;
    sleep(Duration::from_millis(LATENCY_MS.end)).await;
    // Local requests take no virtual time, whereas every message to the other datacenter does.
    let before = network.now();
    add(&east, Maps, "shared", 2).await;
    add(&east, Counters, "k", 3).await;
    add(&east, Maps, "local", 4).await;
    let map = neighbour.get(&Maps.key("local")).await.body;
    let removal = json!({"remove": "items_set", "context": map["context"]});
    neighbour.request("POST", &Maps.key("local"), None, &removal).await;
    assert_eq!((items_of(&map), items(&east, Maps, "local").await), ([4].into(), Items::new()));
    assert_eq!(network.now(), before);
}

#[tokio::test(start_paused = true)]
async fn requests_without_a_topology_send_no_additional_statements() {
    let buckets = [Maps, Siblings, LastWriteWins, Consistent];
    let (network, east, _west) = two(&buckets, false, false).await;
    let statements = async || {
        sleep(Duration::from_millis(10)).await;
        std::mem::take(&mut east.link.controls().statements)
    };
    statements().await;
    let mut counts = Vec::new();
    for bucket in buckets {
        add(&east, bucket, "k", 1).await;
        let of_write = statements().await;
        items(&east, bucket, "k").await;
        let of_read = statements().await;
        delete(&east, bucket, "k").await;
        counts.push([of_write, of_read, statements().await]);
    }
    let expected =
        [[(1, 4), (1, 0), (2, 2)], [(1, 4), (1, 0), (2, 3)], [(2, 4), (1, 0), (3, 3)], [(4, 6), (1, 0), (4, 5)]];
    assert_eq!(counts, expected);
    assert_eq!(journal_entries(&network, EAST), 0);
}

#[tokio::test(start_paused = true)]
async fn a_context_covers_the_writes_that_its_own_read_has_copied() {
    let (_, east, west) = two(&[Siblings], true, false).await;
    add(&east, Siblings, "k", 1).await;
    sleep(Duration::from_millis(LATENCY_MS.end)).await;
    add(&east, Siblings, "k", 2).await;
    let object = west.get(&Siblings.key("k")).await.body;
    assert_eq!(items_of(&object), [1, 2].into());
    west.request("DELETE", &Siblings.key("k"), None, &json!({"context": object["context"]})).await;
    assert_eq!(items(&west, Siblings, "k").await, Items::new());
}

#[tokio::test(start_paused = true)]
async fn a_large_value_that_has_partly_arrived_does_not_fail_a_backup_during_a_partition() {
    let (network, east, west) = two(&[Siblings], true, false).await;
    let (method, large) = Siblings.addition(1, true);
    network.partition();
    east.request(method, &Siblings.key("k"), None, &large).await;
    network.heal(Hints::LOST);
    add(&west, Siblings, "k", 2).await;
    sleep(Duration::from_millis(LATENCY_MS.end)).await;
    // This read repairs West's sibling rows, but not its chunks.
    assert_eq!(items(&east, Siblings, "k").await, [1, 2].into());
    network.partition();
    assert_eq!(Siblings.snapshot(&west).await.unwrap(), contents(&[("k", &[2])]));
    assert_eq!(west.get(&Siblings.key("k")).await.body["code"], "unavailable");
    network.heal(Hints::LOST);
    sleep(NOTICED_AFTER).await;
    assert_eq!(items(&west, Siblings, "k").await, [1, 2].into());
}

#[tokio::test(start_paused = true)]
async fn a_value_that_was_replaced_from_the_other_side_of_a_partition_loses_its_index_entries() {
    let (network, east, west) = two(&[Siblings], true, false).await;
    network.partition();
    for (key, first, second) in [("e", &east, &west), ("w", &west, &east)] {
        add(first, Siblings, key, 1).await;
        let context = first.get(&Siblings.key(key)).await.body["context"].take();
        let unindexed = json!({"value": "2", "context": context});
        assert_eq!(second.request("PUT", &Siblings.key(key), None, &unindexed).await.status, 204);
    }
    sleep(MINUTE / 2).await;
    network.heal(Hints::LOST);
    sleep(MINUTE).await;
    for server in [east, west] {
        assert_eq!(Siblings.index(&server).await.unwrap(), Contents::new());
    }
}

#[tokio::test(start_paused = true)]
async fn a_datacenter_whose_clocks_were_ahead_invalidates_its_feed_tokens() {
    let (network, east, west) = two(&[Maps], true, true).await;
    stop(west).await;
    network.state().clocks_ahead[WEST] = MINUTE;
    let (west, mut mirror) = (start(&network, WEST).await, Mirror::default());
    sleep(CAUGHT_UP_AFTER).await;
    mirror.catch_up(Maps, &west).await.unwrap();
    // By West's clock, this write is older than the mirror's token.
    add(&east, Maps, "cart", 1).await;
    stop(west).await;
    network.state().clocks_ahead[WEST] = Duration::ZERO;
    sleep(MINUTE * 2).await;
    let west = start(&network, WEST).await;
    sleep(CAUGHT_UP_AFTER).await;
    mirror.catch_up(Maps, &west).await.unwrap();
    assert_eq!((mirror.restarts, &mirror.contents), (1, &contents(&[("cart", &[1])])));
}

#[tokio::test(start_paused = true)]
async fn conditions_on_fields_hold_across_datacenters() {
    let ((network, east, west), path) = (two(&[Maps], true, false).await, Maps.key("tea"));
    let sale = json!({"require": [{"field": "left_counter", "at_least": 1}], "update": {"left_counter": -1}});
    let stock = json!({"value": {"left_counter": 20}});
    assert_eq!(east.request("PUT", &path, None, &stock).await.status, 204);
    network.partition();
    for (method, body) in [("POST", &sale), ("PUT", &stock)] {
        let refusal = west.request(method, &path, None, body).await;
        assert!(refusal.body["detail"].as_str().unwrap().contains("nothing was written"), "{refusal:?}");
    }
    network.heal(Hints::LOST);
    let buy_all = async |server: &Server| {
        let mut bought = 0;
        for _ in 0..200 {
            let key = format!("Idempotency-Key: {}-{bought}", server.link.side);
            match server.request("POST", &path, Some(&key), &sale).await.status {
                204 => bought += 1,
                412 => return bought,
                _ => sleep(Duration::from_secs(1)).await,
            }
        }
        panic!("the stock never ran out")
    };
    let (in_east, in_west) = tokio::join!(buy_all(&east), buy_all(&west));
    assert!(in_east + in_west == 20 && in_east > 0 && in_west > 0, "{in_east} + {in_west}");
}

#[tokio::test(start_paused = true)]
async fn an_increment_that_is_concurrent_with_a_replacement_counts_once() {
    let ((_network, east, west), increment) = (two(&[Maps], true, false).await, json!({"update": {"n_counter": 1}}));
    for delay_ms in (0..600).step_by(15) {
        let (path, replacement) = (Maps.key(&delay_ms.to_string()), json!({"value": {"n_counter": 90}}));
        assert_eq!(east.request("POST", &path, None, &json!({"update": {"n_counter": 100}})).await.status, 204);
        let (put, post) = tokio::join!(west.request("PUT", &path, None, &replacement), async {
            sleep(Duration::from_millis(delay_ms)).await;
            east.request("POST", &path, None, &increment).await
        });
        assert_eq!((put.status, post.status), (204, 204));
        sleep(Duration::from_secs(1)).await;
        let value = &west.get(&path).await.body["value"]["n_counter"];
        assert!(*value == 90 || *value == 91, "{value} after {delay_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn index_entries_of_replaced_values_disappear_after_lost_hints_without_a_repair() {
    let (network, east, west) = two(&[LastWriteWins], true, false).await;
    let long_key = "k".repeat(1_500);
    for key in ["replaced", &long_key] {
        add(&east, LastWriteWins, key, 1).await;
    }
    sleep(CAUGHT_UP_AFTER).await;
    network.partition();
    add(&east, LastWriteWins, "replaced", 2).await;
    delete(&east, LastWriteWins, &long_key).await;
    network.heal(Hints::LOST);
    sleep(CAUGHT_UP_AFTER).await;
    assert_eq!(LastWriteWins.index(&west).await.unwrap(), contents(&[("replaced", &[SHARED_TERM, 2])]));
}

#[tokio::test(start_paused = true)]
async fn a_quorum_of_all_needs_the_other_datacenter_with_any_n_val() {
    let (network, east, _west) = two(&[Siblings], true, false).await;
    let put = async |n_val, quorum| {
        let bucket = format!("/types/Siblings/buckets/{n_val}");
        east.request("PUT", &format!("{bucket}/keys/k?w={quorum}"), None, &json!(1)).await.status
    };
    for n_val in 1..=3 {
        let (path, props) = (format!("/types/Siblings/buckets/{n_val}/props"), json!({"props": {"n_val": n_val}}));
        assert_eq!((east.request("PUT", &path, None, &props).await.status, put(n_val, "all").await), (204, 204));
    }
    network.partition();
    for n_val in 1..=3 {
        assert_eq!((put(n_val, "quorum").await, put(n_val, "all").await), (204, 503), "n_val {n_val}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_delete_without_a_context_removes_only_writes_that_precede_it() {
    let (network, east, west) = two(&[Maps], true, false).await;
    network.partition();
    add(&east, Maps, "k", 1).await;
    network.heal(Hints::LOST);
    add(&east, Maps, "k", 2).await;
    sleep(Duration::from_millis(LATENCY_MS.end)).await;
    network.partition();
    add(&east, Maps, "k", 3).await;
    delete(&west, Maps, "k").await;
    network.heal(Hints::LOST);
    sleep(CAUGHT_UP_AFTER).await;
    assert_eq!([items(&east, Maps, "k").await, items(&west, Maps, "k").await], [[3].into(), [3].into()]);
}
