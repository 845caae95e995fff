//! Removes and retries in a datacenter that has not caught up with the other.

use std::sync::Arc;
use std::time::Duration;

use crate::security::{Algorithm, Audit, RoleChange, Security};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::buckets::Bucket::{Counters, Maps, Siblings};
use super::buckets::{Items, SHARED_TERM};
use super::link::Timeouts;
use super::model::{CAUGHT_UP_AFTER, NOTICED_AFTER};
use super::network::{EAST, Hints, LATENCY_MS, Network, WEST};
use super::scenarios::{MINUTE, add, contents, items, start, stop, try_add, two};
use super::server::{Response, Server};

/// West has replicas, but no server.
async fn with_standby() -> (Arc<Network>, Arc<Server>) {
    let (network, east, west) = two(&[Maps, Siblings], true, false).await;
    stop(west).await;
    (network, east)
}

async fn fail_over(network: &Arc<Network>) -> Arc<Server> {
    sleep(Duration::from_millis(LATENCY_MS.end)).await;
    network.partition();
    start(network, WEST).await
}

async fn update(server: &Server, key: &str, fields: Value) {
    assert_eq!(server.request("POST", &Maps.key(key), None, &json!({"update": fields})).await.status, 204);
}

async fn with_fresh_context(server: &Server, method: &str, path: &str, mut body: Value) -> Response {
    body["context"] = server.get(path).await.body["context"].take();
    server.request(method, path, None, &body).await
}

fn members(count: usize) -> Value {
    json!({"add": (0..count).map(|number| format!("m{number}")).collect::<Vec<_>>()})
}

#[tokio::test(start_paused = true)]
async fn removes_disables_and_deletes_take_effect_in_a_standby_datacenter() {
    let (network, east) = with_standby().await;
    for (key, filler) in [("small", 1), ("large", 300), ("deleted", 1), ("large-deleted", 300)] {
        update(&east, key, json!({"roles_set": {"add": ["admin", "staff"]}, "on_flag": "enable", "n_counter": 5}))
            .await;
        update(&east, key, json!({"inner_map": {"update": {"x_register": "x", "all_set": members(filler)}}})).await;
    }
    add(&east, Siblings, "replaced", 1).await;
    add(&east, Siblings, "deleted", 2).await;

    let west = fail_over(&network).await;
    let fields = json!({"roles_set": {"remove": "admin"}, "on_flag": "disable", "n_counter": 1});
    let removal = json!({"remove": ["inner_map", "n_counter"], "update": fields});
    let deleted = [Maps.key("deleted"), Maps.key("large-deleted"), Siblings.key("deleted")];
    for key in ["small", "large"] {
        assert_eq!(with_fresh_context(&west, "POST", &Maps.key(key), removal.clone()).await.status, 204);
    }
    for path in &deleted {
        assert_eq!(with_fresh_context(&west, "DELETE", path, json!({})).await.status, 204);
    }
    with_fresh_context(&west, "PUT", &Siblings.key("replaced"), Siblings.addition(3, false).1).await;

    let check = async |server: &Server| {
        for key in ["small", "large"] {
            let expected = json!({"roles_set": ["staff"], "on_flag": false, "n_counter": 1});
            assert_eq!(server.get(&Maps.key(key)).await.body["value"], expected, "{key}");
        }
        for path in &deleted {
            assert_eq!(server.get(path).await.status, 404, "{path}");
        }
        assert_eq!(items(server, Siblings, "replaced").await, [3].into());
        assert_eq!(Maps.listing(server).await.unwrap(), contents(&[("small", &[]), ("large", &[])]));
    };
    check(&west).await;
    network.heal(Hints::LOST);
    sleep(MINUTE).await;
    for server in [east, west] {
        check(&server).await;
        assert_eq!(Siblings.index(&server).await.unwrap(), contents(&[("replaced", &[SHARED_TERM, 3])]));
    }
    let state = network.state();
    let mut partitions = state.replicas[EAST].partitions.iter();
    let (_, data) = partitions.find(|(partition, _)| format!("{partition:?}").contains("large-deleted")).unwrap();
    assert_eq!(data.rows(), []);
}

#[tokio::test(start_paused = true)]
async fn an_earlier_write_that_had_not_arrived_survives_a_remove_and_can_be_removed_later() {
    let (network, east) = with_standby().await;
    let removals = [
        (Maps, "field", "POST", json!({"remove": "items_set"})),
        (Maps, "map", "DELETE", json!({})),
        (Siblings, "value", "DELETE", json!({})),
    ];
    network.partition();
    for item in [1, 2] {
        for (bucket, key, ..) in &removals {
            add(&east, *bucket, key, item).await;
        }
        network.heal(Hints::LOST);
    }
    let west = fail_over(&network).await;
    for (bucket, key, method, body) in &removals {
        assert_eq!(items(&west, *bucket, key).await, [2].into(), "{key}");
        with_fresh_context(&west, method, &bucket.key(key), body.clone()).await;
        assert_eq!(items(&west, *bucket, key).await, Items::new(), "{key}");
    }
    network.heal(Hints::LOST);
    sleep(MINUTE).await;
    for server in [&east, &west] {
        assert_eq!(Maps.snapshot(server).await.unwrap(), contents(&[("field", &[1]), ("map", &[1])]));
        assert_eq!(Siblings.index(server).await.unwrap(), contents(&[("value", &[SHARED_TERM, 1])]));
    }
    for (bucket, key, method, body) in &removals {
        assert_eq!(west.request(method, &bucket.key(key), None, body).await.status, 204);
        assert_eq!(items(&west, *bucket, key).await, Items::new(), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_arrives_between_the_read_and_the_remove_survives() {
    let (network, east) = with_standby().await;
    network.partition();
    add(&east, Maps, "k", 1).await;
    network.heal(Hints::LOST);
    add(&east, Maps, "k", 2).await;
    let west = fail_over(&network).await;
    let context = west.get(&Maps.key("k")).await.body["context"].take();
    network.repair();
    let fields = json!({"items_set": {"remove": ["1", "2"]}, "writes_counter": 7});
    let removal = json!({"remove": "writes_counter", "update": fields, "context": context});
    for server in [west, east] {
        assert_eq!(server.request("POST", &Maps.key("k"), None, &removal).await.status, 204);
        assert_eq!(server.get(&Maps.key("k")).await.body["value"], json!({"items_set": ["1"], "writes_counter": 7}));
    }
}

#[tokio::test(start_paused = true)]
async fn a_remove_is_refused_if_its_context_cannot_list_what_was_shown() {
    let ((network, east), path) = (with_standby().await, Maps.key("k"));
    update(&east, "k", json!({"all_set": members(1_001)})).await;
    let west = fail_over(&network).await;
    update(&west, "k", json!({"all_set": {"add": "local"}})).await;
    let removal = |member: &str| json!({"update": {"all_set": {"remove": member}}});
    for (method, body) in [("POST", removal("m0")), ("POST", json!({"remove": "all_set"})), ("DELETE", json!({}))] {
        let refusal = with_fresh_context(&west, method, &path, body).await;
        assert_eq!(refusal.body["code"], "conflict");
        assert!(refusal.body["detail"].as_str().unwrap().contains("had not caught up"), "{refusal:?}");
    }
    assert_eq!(with_fresh_context(&west, "POST", &path, removal("local")).await.status, 204);
    network.heal(Hints::LOST);
    sleep(NOTICED_AFTER).await;
    assert_eq!(with_fresh_context(&west, "POST", &path, removal("m1")).await.status, 204);
    assert_eq!(west.get(&path).await.body["value"]["all_set"].as_array().unwrap().len(), 1_000);
}

#[tokio::test(start_paused = true)]
async fn a_retry_counts_once_in_a_datacenter_that_has_caught_up() {
    let (network, east, west) = two(&[Counters], true, false).await;
    // After the initial copy of all keys, only the journal delivers them.
    sleep(NOTICED_AFTER).await;
    network.partition();
    add(&east, Counters, "1", 1).await;
    east.link.controls().timeouts = Timeouts::Objects;
    for item in 2..8 {
        assert_eq!(try_add(&east, Counters, &item.to_string(), item).await.body["code"], "uncertain");
    }
    network.heal(Hints::LOST);
    sleep(CAUGHT_UP_AFTER).await;

    network.partition();
    add(&west, Counters, "1", 1).await;
    assert_eq!(try_add(&west, Counters, "2", 2).await.body["code"], "uncertain", "only East can know the outcome");
    // West must finish the writes of East.
    east.link.ended.cancel();
    network.heal(Hints::LOST);
    sleep(NOTICED_AFTER).await;
    for item in 1..8 {
        let key = item.to_string();
        add(&west, Counters, &key, item).await;
        assert_eq!(west.get(&Counters.key(&key)).await.body["value"]["writes_counter"], 1, "{item}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_conditional_write_that_is_sent_to_both_datacenters_counts_once() {
    let ((_network, east, west), path) = (two(&[Maps], true, false).await, Maps.key("k"));
    update(&east, "k", json!({"left_counter": 100})).await;
    let sale = json!({"require": [{"field": "left_counter", "at_least": 1}], "update": {"left_counter": -1}});
    for number in 0..10 {
        let key = format!("Idempotency-Key: {number}");
        let buy = async |server: &Server| server.request("POST", &path, Some(&key), &sale).await.status;
        assert_eq!(tokio::join!(buy(&east), buy(&west)), (204, 204));
    }
    sleep(Duration::from_secs(1)).await;
    assert_eq!(west.get(&path).await.body["value"]["left_counter"], 90);
}

#[tokio::test(start_paused = true)]
async fn the_context_of_one_member_removes_it_from_a_large_set() {
    let ((network, east), path) = (with_standby().await, Maps.key("k"));
    update(&east, "k", json!({"all_set": members(300)})).await;
    let (west, member) = (fail_over(&network).await, format!("{path}/members/m7?field=all_set"));
    let context = west.get(&member).await.body["context"].take();
    assert!(context.is_string());
    let removal = json!({"update": {"all_set": {"remove": "m7"}}, "context": context});
    assert_eq!(west.request("POST", &path, None, &removal).await.status, 204);
    assert_eq!(west.get(&member).await.status, 404);
}

#[tokio::test(start_paused = true)]
async fn a_remove_is_refused_if_its_listed_cells_cannot_be_found_in_time() {
    let (network, east) = with_standby().await;
    add(&east, Maps, "k", 1).await;
    let west = fail_over(&network).await;
    west.link.controls().local_read_time = Duration::from_millis(1_100);
    let refusal = with_fresh_context(&west, "POST", &Maps.key("k"), json!({"remove": "items_set"})).await;
    assert_eq!(refusal.body["code"], "conflict");
    assert_eq!(items(&west, Maps, "k").await, [1].into());
}

#[tokio::test(start_paused = true)]
async fn a_change_of_users_reports_an_unknown_outcome_if_it_cannot_be_verified() {
    let (_network, east) = with_standby().await;
    let security =
        Security::load(east.store.clone(), Algorithm::Pbkdf2 { iterations: 1 }, crate::security::TlsSupport::Mutual)
            .await
            .unwrap();
    east.link.controls().loses_record_response = true;
    let audit = Audit { by: String::new(), command: String::new() };
    let adding = security.change(audit, |directory| directory.add_user("ann", RoleChange::default()));
    let (added, ()) = tokio::join!(adding, async {
        sleep(Duration::from_secs(1)).await;
        east.link.controls().refuses_record_reads = true;
    });
    let error = added.unwrap_err().to_string();
    assert!(error.contains("may or may not have been applied"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_queue_with_many_tombstones_keeps_concurrent_adds_and_removes() {
    let (network, east, west) = two(&[Maps], true, false).await;
    update(&east, "queue", json!({"jobs_set": {"add": ["done", "retried"]}, "n_counter": 1})).await;
    // After this many removals, west reads single cells instead of the start of the partition.
    update(&west, "queue", json!({"jobs_set": members(2000), "n_counter": 10})).await;
    update(&west, "queue", json!({"jobs_set": {"remove": members(2000)["add"]}})).await;
    sleep(MINUTE).await;
    network.partition();
    update(&east, "queue", json!({"jobs_set": {"add": "retried"}, "n_counter": 100})).await;
    update(&west, "queue", json!({"jobs_set": {"remove": ["done", "retried"]}, "n_counter": 1000})).await;
    network.heal(Hints::LOST);
    sleep(MINUTE).await;
    for server in [east, west] {
        let value = server.get(&Maps.key("queue")).await.body["value"].take();
        assert_eq!(value, json!({"jobs_set": ["retried"], "n_counter": 1111}));
    }
}

#[tokio::test(start_paused = true)]
async fn a_delete_also_removes_shown_updates_that_have_not_arrived() {
    let (network, east, west) = two(&[Maps], true, false).await;
    add(&east, Maps, "old", 1).await;
    sleep(MINUTE).await;
    network.partition();
    for key in ["old", "new"] {
        add(&east, Maps, key, 2).await;
        let body = json!({"context": east.get(&Maps.key(key)).await.body["context"]});
        assert_eq!(west.request("DELETE", &Maps.key(key), None, &body).await.status, 204);
    }
    network.heal(Hints::LOST);
    sleep(MINUTE).await;
    for server in [east, west] {
        assert_eq!(
            [items(&server, Maps, "old").await, items(&server, Maps, "new").await],
            [Items::new(), Items::new()]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_has_arrived_in_part_is_not_completed_twice() {
    let (network, east, west) = two(&[Maps], true, false).await;
    let write = |key: &str| json!({"key": key, "idempotency_key": "transfer", "update": {"n_counter": 1}});
    let send = async |server: &Server, keys: &[&str]| {
        let batch = json!({"stop_on_failure": true, "writes": Vec::from_iter(keys.iter().copied().map(write))});
        server.request("POST", "/v1/types/Maps/buckets/b/write", None, &batch).await.body["results"].take()
    };
    send(&east, &["debit"]).await;
    sleep(CAUGHT_UP_AFTER).await;
    network.partition();
    send(&east, &["credit"]).await;
    assert_eq!(send(&west, &["debit", "credit"]).await[1]["status"], 503);
    network.heal(Hints::LOST);
    sleep(CAUGHT_UP_AFTER).await;
    assert_eq!(send(&west, &["debit", "credit"]).await[1]["replayed"], true);
    assert_eq!(west.get(&Maps.key("credit")).await.body["value"]["n_counter"], 1);
}
