//! A request that waits for the other datacenter must not delay other writes to its object.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::buckets::Bucket::{Counters, LastWriteWins, Maps, Siblings};
use super::link::Timeouts;
use super::model::NOTICED_AFTER;
use super::network::{Hints, LATENCY_MS, WEST};
use super::scenarios::{add, contents, items, start, stop, try_add, two};

#[tokio::test(start_paused = true)]
async fn an_unconditional_request_releases_its_lock_before_it_waits_for_the_other_datacenter() {
    let (network, east, west) = two(&[Maps, Siblings, LastWriteWins], true, false).await;
    let increment = json!({"update": {"n_counter": 1}});
    let requests = [
        (Maps, "POST", "datatypes", "?returnbody=true", &increment),
        (Maps, "POST", "datatypes", "?w=all", &increment),
        (Maps, "DELETE", "keys", "", &Value::Null),
        (Siblings, "PUT", "keys", "?returnbody=true", &increment),
        (Siblings, "PUT", "keys", "?w=all", &increment),
        (Siblings, "DELETE", "keys", "", &Value::Null),
        (Siblings, "DELETE", "keys", "?w=all", &Value::Null),
        (LastWriteWins, "PUT", "keys", "", &increment),
    ];
    let mut blocking = Vec::new();
    for (number, (bucket, method, resource, query, body)) in requests.into_iter().enumerate() {
        let (key, path) = (number.to_string(), format!("/types/{bucket:?}/buckets/b/{resource}/{number}{query}"));
        add(&west, bucket, &key, 1).await;
        sleep(Duration::from_millis(LATENCY_MS.end)).await;
        let (response, ()) = tokio::join!(east.request(method, &path, None, body), async {
            for item in 2..16 {
                sleep(Duration::from_millis(LATENCY_MS.start)).await;
                // Local requests take no virtual time.
                let before = network.now();
                add(&east, bucket, &key, item).await;
                blocking.extend((network.now() != before).then(|| format!("{method} {path}")));
            }
        });
        assert!(matches!(response.status, 200 | 204 | 300), "{method} {path}: {response:?}");
    }
    assert!(blocking.is_empty(), "{blocking:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_write_with_a_quorum_of_all_is_in_both_datacenters_when_it_is_acknowledged() {
    let (network, east, west) = two(&[Maps], true, false).await;
    let body = json!({"update": {"items_set": {"add": "1"}}});
    assert_eq!(east.request("POST", "/types/Maps/buckets/b/datatypes/k?w=all", None, &body).await.status, 204);
    network.partition();
    assert_eq!(items(&west, Maps, "k").await, [1].into());
    assert!(Maps.listing(&west).await.unwrap().contains_key("k"));
}

#[tokio::test(start_paused = true)]
async fn a_retry_with_a_quorum_of_all_is_acknowledged_only_when_both_datacenters_have_the_write() {
    let (network, east, west) = two(&[Maps], true, false).await;
    stop(west).await;
    let (path, body) = ("/types/Maps/buckets/b/datatypes/k?w=all", json!({"update": {"items_set": {"add": "1"}}}));
    let send = async || east.request("POST", path, Some("Idempotency-Key: 1"), &body).await.status;
    east.link.controls().partitions_at_write = true;
    for _ in 0..2 {
        assert!(send().await >= 500);
    }
    network.heal(Hints::LOST);
    sleep(NOTICED_AFTER).await;
    assert_eq!(send().await, 204);
    network.partition();
    let west = start(&network, WEST).await;
    assert_eq!(items(&west, Maps, "k").await, [1].into());
}

#[tokio::test(start_paused = true)]
async fn a_quorum_of_all_includes_the_removal_of_index_entries() {
    let (network, east, west) = two(&[LastWriteWins], true, false).await;
    stop(west).await;
    add(&east, LastWriteWins, "k", 1).await;
    sleep(Duration::from_millis(LATENCY_MS.end)).await;
    east.link.controls().partitions_at_write = true;
    let (path, body) = ("/types/LastWriteWins/buckets/b/keys/k?w=all", json!(2));
    let (response, ()) = tokio::join!(east.request("PUT", path, Some("x-riak-index-item_int: 2"), &body), async {
        sleep(Duration::from_secs(1)).await;
        network.heal(Hints::LOST);
    });
    assert_eq!(response.status, 204);
    network.partition();
    let west = start(&network, WEST).await;
    assert_eq!(LastWriteWins.index(&west).await.unwrap(), contents(&[("k", &[2])]));
}

#[tokio::test(start_paused = true)]
async fn resolving_an_unknown_outcome_does_not_delay_other_objects() {
    let (network, east, _west) = two(&[Counters, Maps], true, false).await;
    east.link.controls().timeouts = Timeouts::Objects;
    assert_eq!(try_add(&east, Counters, "k", 1).await.body["code"], "uncertain");
    east.link.controls().timeouts = Timeouts::None;
    tokio::join!(add(&east, Counters, "k", 2), async {
        sleep(Duration::from_millis(LATENCY_MS.start)).await;
        let before = network.now();
        for key in 0..300 {
            add(&east, Maps, &key.to_string(), 1).await;
        }
        assert_eq!(network.now(), before);
    });
}

#[tokio::test(start_paused = true)]
async fn conditional_writes_do_not_delay_other_objects() {
    let (network, east, _west) = two(&[Maps], true, false).await;
    network.state().remote_read_time = Duration::from_secs(2);
    let body = json!({"require": [{"exists": false}], "update": {"n_counter": 1}});
    let create = async |number: usize| east.request("POST", &Maps.key(&format!("k{number}")), None, &body).await;
    tokio::join!(join_all((0..1100).map(create)), async {
        sleep(Duration::from_millis(700)).await;
        let before = network.now();
        for key in 0..1000 {
            add(&east, Maps, &key.to_string(), 1).await;
        }
        assert_eq!(network.now(), before);
    });
}
