//! A request that waits for the other datacenter must not delay other writes to its object.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::buckets::Bucket::{LastWriteWins, Maps, Siblings};
use super::network::LATENCY_MS;
use super::scenarios::{add, items, two};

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
