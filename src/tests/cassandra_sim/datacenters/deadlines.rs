//! Deadlines and ignored removals while a datacenter lacks writes of the other one.

use std::sync::Arc;
use std::time::Duration;

use crate::domain::props::{Property, PropsChange};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::buckets::Bucket::{Maps, Siblings};
use super::model::{CAUGHT_UP_AFTER, NOTICED_AFTER};
use super::network::{EAST, Hints, Network, WEST};
use super::server::{EPOCH, SKEW, Server};

const MINUTE: Duration = Duration::from_secs(60);

async fn two() -> (Arc<Network>, Arc<Server>, Arc<Server>) {
    let network = Network::new(0);
    let east = Server::start(&network, EAST, true).await.unwrap();
    Maps.create(&east, true).await;
    let west = Server::start(&network, WEST, true).await.unwrap();
    (network, east, west)
}

async fn use_deadlines(server: &Server) -> Result<(), String> {
    let properties = vec![Property::ExpireAtField("until_register".into())];
    server.engine.buckets().update_type("Maps".into(), PropsChange { properties }).await.map_err(|it| it.to_string())
}

async fn post(server: &Server, key: &str, body: Value) -> u16 {
    server.request("POST", &Maps.key(key), None, &body).await.status
}

#[tokio::test(start_paused = true)]
async fn a_deadline_that_one_side_extends_during_a_partition_holds_on_both() {
    let (network, east, west) = two().await;
    use_deadlines(&east).await.unwrap();
    let until = |time: Duration| json!({"update": {"until_register": (EPOCH + network.now() + time).as_secs()}});
    let keys: Vec<_> = (0..20).map(|key| key.to_string()).collect();
    for key in &keys {
        assert_eq!(post(&east, key, until(MINUTE)).await, 204);
    }
    sleep(Duration::from_secs(5)).await;
    network.partition();
    for key in &keys {
        assert_eq!(post(&east, key, until(MINUTE * 60)).await, 204);
    }
    sleep(MINUTE + NOTICED_AFTER).await;
    assert_eq!(west.get(&Maps.key("0")).await.status, 404);
    let increment = async |key: &str| post(&west, key, json!({"update": {"n_counter": 1}})).await;
    assert_eq!(increment("0").await, 503);

    // These updates start as soon as the partition ends, before the catch-up has copied the new deadlines.
    network.heal(Hints::LOST);
    for key in &keys {
        while increment(key).await == 503 {
            sleep(Duration::from_millis(10)).await;
        }
    }
    sleep(CAUGHT_UP_AFTER).await;
    for (server, key) in keys.iter().flat_map(|key| [(&east, key), (&west, key)]) {
        let map = server.get(&Maps.key(key)).await.body;
        assert!(map["value"]["n_counter"] == 1 && map["expires_at"].is_string(), "{key}: {map}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_conditional_update_does_not_survive_an_expiry_on_a_server_whose_clock_is_ahead() {
    let (network, behind, _west) = two().await;
    use_deadlines(&behind).await.unwrap();
    network.state().clocks_ahead[EAST] = Duration::from_millis(900);
    let ahead = Server::start(&network, EAST, true).await.unwrap();
    ahead.link.controls().write_delay = Duration::from_millis(200);
    let touch = json!({"require": [{"exists": true}], "update": {"n_counter": 1}});
    // Both requests remove the expired map, and are then refused.
    let requests = [(touch.clone(), 412), (json!({"remove": "absent_counter"}), 409)];
    for (lag_ms, (request, status)) in (0..700).step_by(50).flat_map(|lag| requests.iter().map(move |it| (lag, it))) {
        let key = format!("{lag_ms}-{status}");
        let deadline = Duration::from_secs((EPOCH + network.now()).as_secs() + 3);
        assert_eq!(post(&behind, &key, json!({"update": {"until_register": deadline.as_secs()}})).await, 204);
        // Only one server sees that the map has expired.
        sleep(deadline - EPOCH - network.now() - Duration::from_millis(890)).await;
        let late_touch = async {
            sleep(Duration::from_millis(lag_ms)).await;
            post(&behind, &key, touch.clone()).await
        };
        let (mut answer, _) = tokio::join!(post(&ahead, &key, request.clone()), late_touch);
        if answer == 503 {
            // The other request has kept the lock for a whole write deadline, which is only a second here.
            answer = post(&ahead, &key, request.clone()).await;
        }
        assert_eq!(answer, *status, "{key}");
        assert_eq!(ahead.get(&Maps.key(&key)).await.status, 404);
    }
}

#[tokio::test(start_paused = true)]
async fn an_ignored_removal_covers_a_map_that_has_not_arrived_yet() {
    let (network, east, west) = two().await;
    sleep(CAUGHT_UP_AFTER).await;
    network.partition();
    assert_eq!(post(&east, "k", json!({"update": {"s_set": {"add": ["a", "b"]}}})).await, 204);
    let context = east.get(&Maps.key("k")).await.body["context"].take();
    sleep(NOTICED_AFTER).await;
    let removal = json!({"update": {"s_set": {"remove": "a"}}, "context": context});
    assert_eq!(post(&west, "k?ignore_absent=true", removal).await, 204);
    assert_eq!(west.get(&Maps.key("k")).await.status, 404);
    network.heal(Hints::LOST);
    sleep(CAUGHT_UP_AFTER).await;
    for server in [east, west] {
        assert_eq!(server.get(&Maps.key("k")).await.body["value"], json!({"s_set": ["b"]}));
    }
}

#[tokio::test(start_paused = true)]
async fn a_conditional_update_does_not_survive_a_delete_without_its_deadline() {
    let (_network, east, west) = two().await;
    use_deadlines(&east).await.unwrap();
    let lags = (-400i64..400).step_by(20);
    for (number, (lag_ms, deleter)) in lags.flat_map(|lag| [(lag, &west), (lag, &east)]).enumerate() {
        let key = number.to_string();
        assert_eq!(post(&east, &key, json!({"update": {"until_register": "2999-01-01T00:00:00Z"}})).await, 204);
        sleep(Duration::from_secs(5)).await;
        let delete = async {
            sleep(Duration::from_millis(lag_ms.max(0).unsigned_abs())).await;
            deleter.request("DELETE", &Maps.key(&key), None, &Value::Null).await.status
        };
        let touch = async {
            sleep(Duration::from_millis(lag_ms.min(0).unsigned_abs())).await;
            post(&east, &key, json!({"require": [{"exists": true}], "update": {"n_counter": 1}})).await
        };
        let statuses = tokio::join!(touch, delete);
        assert!(matches!(statuses, (204 | 412, 204)), "{key}: {statuses:?}");
        sleep(Duration::from_secs(1)).await;
        assert_eq!(east.get(&Maps.key(&key)).await.status, 404, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_sibling_does_not_revive_an_expired_value_during_a_partition() {
    let (network, east, _west) = two().await;
    Siblings.create(&east, false).await;
    let properties = vec![Property::ExpireAtField("until".into())];
    east.engine.buckets().update_type("Siblings".into(), PropsChange { properties }).await.unwrap();
    let header = format!("X-Riak-Meta-Until: {}", (EPOCH + network.now()).as_secs() + 2);
    let put = async |header| east.request("PUT", "/types/Siblings/buckets/b/keys/k", header, &json!(1)).await.status;
    assert_eq!(put(Some(&header)).await, 204);
    network.partition();
    sleep(NOTICED_AFTER).await;
    assert_eq!((put(None).await, east.get(&Siblings.key("k")).await.status), (503, 404));
}

#[tokio::test(start_paused = true)]
async fn a_renewal_during_a_partition_is_not_acknowledged_if_a_removal_would_cover_it() {
    let (network, east, _west) = two().await;
    let properties = vec![Property::ExpireAfterMs(600_000)];
    east.engine.buckets().update_type("Maps".into(), PropsChange { properties }).await.unwrap();
    sleep(MINUTE).await;
    let increment = async |key: u64| post(&east, &key.to_string(), json!({"update": {"n_counter": 1}})).await;
    assert_eq!(join_all((0..100).map(increment)).await, [204; 100]);
    network.partition();
    // A removal covers the updates until one clock skew after the maps' end. Half of the updates begin before that time,
    // and the jitter makes some of those end after it.
    sleep(MINUTE * 10 + SKEW - Duration::from_millis(49)).await;
    network.state().has_jitter = true;
    let renew = async |key: u64| {
        sleep(Duration::from_millis(key)).await;
        increment(key).await
    };
    let statuses = join_all((0..100).map(renew)).await;
    assert!(statuses[..50].contains(&503) && statuses[50..] == [204; 50], "{statuses:?}");
}

#[tokio::test(start_paused = true)]
async fn a_delete_does_not_delay_updates_while_it_waits_for_its_claim() {
    let (network, east, _west) = two().await;
    use_deadlines(&east).await.unwrap();
    let update = json!({"update": {"until_register": "2999-01-01T00:00:00Z"}});
    assert_eq!(post(&east, "k", update.clone()).await, 204);
    // The new property starts a rebuild of the expiry queue, which would also delay an update.
    sleep(MINUTE).await;
    let path = Maps.key("k");
    let (deleted, ()) = tokio::join!(east.request("DELETE", &path, None, &Value::Null), async {
        for _ in 0..50 {
            sleep(Duration::from_millis(10)).await;
            // Local requests take no virtual time.
            let before = network.now();
            assert_eq!((post(&east, "k", update.clone()).await, network.now()), (204, before));
        }
    });
    assert_eq!(deleted.status, 204);
}

#[tokio::test(start_paused = true)]
async fn concurrent_updates_of_an_expired_map_wait_for_only_one_claim() {
    let (network, east, _west) = two().await;
    use_deadlines(&east).await.unwrap();
    let deadline = (EPOCH + network.now()).as_secs() + 2;
    assert_eq!(post(&east, "k", json!({"update": {"until_register": deadline, "n_counter": 100}})).await, 204);
    sleep(Duration::from_millis(2100)).await;
    let increment = async || (post(&east, "k", json!({"update": {"n_counter": 1}})).await, network.now());
    // Local requests take no virtual time.
    let ends = futures_util::future::join_all((0..10).map(|_| increment())).await;
    assert_eq!(ends, [(204, network.now()); 10]);
    assert_eq!(east.get(&Maps.key("k")).await.body["value"], json!({"n_counter": 10}));
}
