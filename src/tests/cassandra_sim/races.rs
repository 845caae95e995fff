//! Tests writes of one key at two servers at once: puts in a bucket without `allow_mult`, and increments at an expiry.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::api::pbc::message::generated::rpb_index_req::IndexQueryType;
use crate::api::pbc::message::generated::{RpbIndexReq, RpbListKeysReq, RpbPair};
use crate::api::pbc::message::{Reply, Request};
use crate::domain::props::{Property, PropsChange};
use crate::store::cassandra::database::{DatabaseError, Table};
use tokio::time::sleep;

use super::cluster::Call;
use super::front::Front;
use crate::tests::requests::{counter, delete, get, put, update};
use crate::tests::text;

/// The value is its own term. `delete` is a delete, and `plain` has no term.
pub fn write(value: &'static str) -> Request {
    let Request::Put(mut put) = put("default", "b", "k", value) else { panic!() };
    let entry = RpbPair { key: Some("s_bin".into()), value: Some(value.into()) };
    put.content.as_mut().unwrap().indexes.extend((value != "plain").then_some(entry));
    if value == "delete" { delete("default", "k") } else { Request::Put(put) }
}

/// Both read before one writes. The second one has the later time.
async fn race([one, other]: &[Front; 2], first: &'static str, second: &'static str) {
    one.ask(&write("old")).await.unwrap();
    one.link.delay_writes(Duration::from_millis(20));
    let later = async {
        sleep(Duration::from_millis(5)).await;
        other.ask(&write(second)).await.unwrap();
    };
    tokio::join!(async { one.ask(&write(first)).await.unwrap() }, later);
    one.link.delay_writes(Duration::ZERO);
}

/// What a get shows, the terms that find the key, and whether it is listed.
pub async fn found(front: &Front) -> (Option<String>, Vec<String>, bool) {
    let [Reply::Get(got)] = &front.ask(&get("default", "b", "k")).await.unwrap()[..] else { panic!() };
    let query = RpbIndexReq {
        bucket: Some("b".into()),
        index: Some("s_bin".into()),
        qtype: Some(IndexQueryType::Range.into()),
        range_min: Some("a".into()),
        range_max: Some("z".into()),
        return_terms: Some(true),
        ..RpbIndexReq::default()
    };
    let [Reply::Index(index)] = &front.ask(&Request::Index(Box::new(query))).await.unwrap()[..] else { panic!() };
    let listing = Request::ListKeys(RpbListKeysReq { bucket: Some("b".into()), ..RpbListKeysReq::default() });
    let has_keys = |reply: &Reply| matches!(reply, Reply::ListKeys(page) if !page.keys.is_empty());
    let is_listed = front.ask(&listing).await.unwrap().iter().any(has_keys);
    let terms = index.results.iter().map(|result| text(result.key())).collect();
    (got.content.first().map(|content| text(&content.value)), terms, is_listed)
}

pub fn only(value: &str) -> (Option<String>, Vec<String>, bool) {
    let value = Some(value.to_owned()).filter(|value| value != "delete");
    (value.clone(), value.iter().filter(|value| *value != "plain").cloned().collect(), value.is_some())
}

#[tokio::test(start_paused = true)]
async fn indexes_and_listings_name_only_the_winner_once_both_writes_are_acknowledged() {
    for (first, second) in
        [("a", "b"), ("a", "plain"), ("plain", "b"), ("a", "delete"), ("plain", "delete"), ("delete", "b")]
    {
        let fronts = Front::two().await;
        race(&fronts, first, second).await;
        assert_eq!(found(&fronts[1]).await, only(second), "{first} and {second}");
    }
}

/// The server whose write ends last cannot read the object again.
pub async fn race_without_an_end(fronts: [Front; 2], second: &'static str) -> [Front; 2] {
    let mut puts = 0;
    fronts[0].link.fail(move |call| {
        puts += usize::from(matches!(call, Call::Write(to, _) if to.partition.table == Table::Objects));
        (puts > 1 && matches!(call, Call::Read(_))).then_some(DatabaseError::Unavailable { wanted: 1, had: 0 })
    });
    race(&fronts, "a", second).await;
    fronts[0].link.fail(|_| None);
    assert!(found(&fronts[1]).await.1.contains(&"a".to_owned()));
    fronts
}

#[tokio::test(start_paused = true)]
async fn a_loser_that_a_failure_leaves_goes_after_a_minute() {
    let fronts = race_without_an_end(Front::two().await, "b").await;
    sleep(Duration::from_secs(61)).await;
    assert_eq!(found(&fronts[1]).await, only("b"));
}

#[tokio::test(start_paused = true)]
async fn a_further_delete_removes_the_loser_under_a_tombstone() {
    let fronts = race_without_an_end(Front::two().await, "delete").await;
    fronts[1].ask(&write("delete")).await.unwrap();
    assert_eq!(found(&fronts[1]).await, only("delete"));
}

#[tokio::test(start_paused = true)]
async fn an_increment_in_flight_at_an_expiry_does_not_carry_the_old_count() {
    let mut counts = BTreeSet::new();
    for delay_ms in (0..1_000).step_by(90) {
        let [one, other] = Front::two().await;
        let properties = vec![Property::ExpireAfterMs(10_000)];
        one.engine.buckets().update_type("counters".into(), PropsChange { properties }).await.unwrap();
        sleep(Duration::from_secs(5)).await;
        one.ask(&update("counters", "k", counter(5))).await.unwrap();
        sleep(Duration::from_millis(9_990)).await;
        one.link.delay_writes(Duration::from_millis(delay_ms));
        let after_expiry = async {
            sleep(Duration::from_millis(20)).await;
            other.ask(&update("counters", "k", counter(100))).await.unwrap();
            other.count("k").await
        };
        let increment = update("counters", "k", counter(1));
        let (in_flight, first) = tokio::join!(one.ask(&increment), after_expiry);
        // Either the increment has renewed the counter, or it has expired with the counter and is not acknowledged.
        assert!(first == 106 || (first == 100 && in_flight.is_err()), "{first} after {delay_ms} ms");
        assert_eq!(other.count("k").await, first, "after {delay_ms} ms");
        counts.insert(first);
    }
    assert_eq!(counts.len(), 2);
}
