//! Tests large objects, long listings and bursts against the limits of the database and of time.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::api::pbc::message::generated::map_field::MapFieldType;
use crate::api::pbc::message::generated::{DtFetchReq, DtUpdateReq};
use crate::api::pbc::message::{Reply, Request};
use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::sleep;

use super::cluster::{MUTATION_BYTES_MAX, Network};
use super::front::Front;
use crate::domain::cell::{FieldKind, FieldName, Path};
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::MemberRange;
use crate::support::receipt::Receipt;
use crate::tests::large::{bucket_query, buckets, change, keys, members, names_in};
use crate::tests::requests::{
    change_numbers, delete, fetch, fetch_req, field, get, map, put, update, update_req, update_with,
};
use crate::tests::text;

const SECOND: Duration = Duration::from_secs(1);
/// The duration of a delayed read.
const READ: Duration = Duration::from_millis(10);

async fn add(front: &Front, members: &[Bytes], together: usize) {
    for adds in members.chunks(together) {
        assert_eq!(front.outcome(&update("sets", "k", change(adds.to_vec(), Vec::new()))).await, "ok");
    }
}

/// The members of the set, and its context.
async fn fetched(front: &Front) -> (Vec<Bytes>, Bytes) {
    let Some(Reply::DtFetch(found)) = front.ask(&fetch("sets", "k")).await.unwrap().pop() else { panic!() };
    (found.value.unwrap().set_value, found.context.unwrap())
}

/// The number of names in the replies to a listing or a query.
async fn listed(front: &Front, request: Request) -> Result<usize, String> {
    Ok(front.ask(&request).await?.iter().map(names_in).sum())
}

#[tokio::test(start_paused = true)]
async fn a_listing_of_deleted_keys_has_the_timeout_of_its_request() {
    let front = Front::start(Network::Calm).await;
    for number in 0..1_200 {
        front.ask(&put("default", "b", &number.to_string(), "v")).await.unwrap();
        if number >= 10 {
            front.ask(&delete("default", &number.to_string())).await.unwrap();
        }
    }
    front.link.delay_reads(SECOND / 2);
    assert_eq!(listed(&front, keys(60_000)).await, Ok(10));
    assert_eq!(listed(&front, bucket_query()).await, Ok(10));
    assert_eq!(listed(&front, buckets()).await, Ok(1));
    assert_eq!(listed(&front, keys(6_000)).await, Err("timeout".into()));
}

#[tokio::test(start_paused = true)]
async fn many_buckets_are_listed_together_and_each_only_up_to_its_first_key() {
    const BUCKETS: usize = 1_000;
    let front = Front::start(Network::Calm).await;
    for number in 0..BUCKETS {
        front.ask(&put("default", &format!("b{number}"), &number.to_string(), "v")).await.unwrap();
    }
    front.link.delay_reads(SECOND / 20);
    front.link.take_traffic();
    assert_eq!(listed(&front, buckets()).await, Ok(BUCKETS));
    let traffic = front.link.take_traffic();
    assert!(traffic.requests < BUCKETS * 20, "{traffic:?}");
}

#[tokio::test(start_paused = true)]
async fn a_read_has_the_timeout_of_its_request() {
    let front = Front::start(Network::Calm).await;
    add(&front, &members(0..600, 8), 600).await;
    front.link.delay_reads(SECOND * 11 / 2);
    assert_eq!(fetched(&front).await.0.len(), 600);
    assert_eq!(front.outcome(&get("default", "b", "k")).await, "ok");
    let hurried = DtFetchReq { timeout: Some(3_000), ..fetch_req("sets", "k") };
    assert_eq!(front.outcome(&Request::DtFetch(hurried)).await, "timeout");
}

#[tokio::test(start_paused = true)]
async fn writes_succeed_in_a_burst_that_takes_much_longer_than_their_deadline() {
    for (readers, writers) in [(0, 8_000), (6_000, 10)] {
        let front = &Front::start(Network::Calm).await;
        front.link.delay_reads(SECOND * 9 / 10);
        front.link.delay_writes(SECOND * 9 / 10);
        let ask = async |number: usize| {
            if number < readers {
                front.ask(&get("default", "b", "absent")).await.unwrap();
                front.ask(&get("default", "b", "absent")).await.unwrap();
                return front.outcome(&get("default", "b", "absent")).await;
            }
            sleep(SECOND / 10).await;
            front.outcome(&put("default", "b", &number.to_string(), "v")).await
        };
        let outcomes = join_all((0..readers + writers).map(ask)).await;
        assert_eq!(outcomes.iter().find(|outcome| *outcome != "ok"), None, "beside {readers} readers");
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_queries_waits_in_the_server_and_leaves_room_for_other_requests() {
    let front = Front::start(Network::Calm).await;
    front.ask(&put("default", "b", "k", "v")).await.unwrap();
    front.link.delay_reads(SECOND / 5);
    let hurried = Request::DtFetch(DtFetchReq { timeout: Some(300), ..fetch_req("sets", "k") });
    let queries = join_all((0..200).map(|_| listed(&front, bucket_query())));
    let beside = async {
        tokio::time::sleep(SECOND / 10).await;
        front.outcome(&hurried).await
    };
    assert_eq!(tokio::join!(queries, beside), (vec![Ok(1); 200], "ok".to_owned()));
    let traffic = front.link.take_traffic();
    assert!(traffic.reads_at_once_max < 200, "{traffic:?}");
}

/// A set with many small members and then large ones. One of the replicas that reads use has none of them.
async fn set_that_a_replica_has_missed(small: usize, large: usize, bytes: usize) -> (Front, Vec<Bytes>) {
    let front = Front::start(Network::ByHand).await;
    let (small, large) = (members(0..small, 8), members(small..small + large, bytes));
    add(&front, &small, 5_000).await;
    add(&front, &large, 3).await;
    front.cluster.lose_replica(1);
    front.link.take_traffic();
    (front, [small, large].concat())
}

#[tokio::test(start_paused = true)]
async fn pages_are_limited_in_bytes_even_where_members_become_large() {
    for (small, large, bytes) in [(0, 200, 100_000), (2_000, 20, 1 << 20)] {
        let (front, members) = set_that_a_replica_has_missed(small, large, bytes).await;
        assert!(fetched(&front).await.0 == members);
        let traffic = front.link.take_traffic();
        assert!(traffic.reads_failed == 0 && traffic.page_bytes_max < MUTATION_BYTES_MAX, "{traffic:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn large_members_without_spacers_are_read_with_a_replica_that_has_missed_them() {
    let (front, members) = set_that_a_replica_has_missed(0, 200, 100_000).await;
    front.cluster.lose_spacers();
    assert!(fetched(&front).await.0 == members);
    assert!(front.link.take_traffic().reads_failed > 0, "the first page is too large to be repaired");
    // Once the server has met a page that is too large, it asks for no such page again.
    fetched(&front).await;
    front.link.take_traffic();
    assert!(fetched(&front).await.0 == members);
    let traffic = front.link.take_traffic();
    assert!(traffic.page_bytes_max < MUTATION_BYTES_MAX / 2, "{traffic:?}");
}

#[tokio::test(start_paused = true)]
async fn the_first_members_of_a_set_are_read_while_another_server_keeps_replacing_them() {
    const STEP: usize = 300;
    const SIZE: usize = 10 * STEP;
    let [reader, writer] = &Front::two().await;
    add(writer, &members(0..SIZE, 8), SIZE).await;
    reader.link.delay_reads(SECOND / 10);
    let writing = async {
        for first in (0..).step_by(STEP) {
            let window = change(members(first + SIZE..first + SIZE + STEP, 8), members(first..first + STEP, 8));
            writer.ask(&update("sets", "k", window)).await.unwrap();
            sleep(SECOND / 10).await;
        }
    };
    let name = ObjectName { bucket: BucketName::new(Some("sets".into()), "b".into()), key: "k".into() };
    let (root, range) = (Path::root(), MemberRange { from: None, count_max: 5, size_bytes_max: usize::MAX });
    let receipt = &mut Receipt::default();
    let found = tokio::select! {
        () = writing => unreachable!(),
        found = reader.engine.members(&name, &root, range, receipt) => found.unwrap().members,
    };
    let first: usize = text(&found[0]).parse().unwrap();
    assert_eq!((first % STEP, found), (0, members(first..first + 5, 8)));
}

/// Another server adds to a large set and deletes it, at every pair of moments of a request. Returns the sizes that the
/// replies have shown, where `None` is a missing set.
async fn sizes_during_a_delete(request: &Request) -> BTreeSet<Option<usize>> {
    let [reader, writer] = &Front::two().await;
    reader.link.delay_reads(READ);
    let mut sizes = BTreeSet::new();
    for (added, deleted) in (0..12).flat_map(|added| (0..8).map(move |deleted| (added, deleted))) {
        add(writer, &members(0..1_100, 8), 1_100).await;
        let writing = async {
            sleep(READ * added + READ / 2).await;
            add(writer, &members(1_100..1_102, 8), 2).await;
            sleep(READ * deleted).await;
            assert_eq!(writer.outcome(&delete("sets", "k")).await, "ok");
        };
        sizes.insert(match tokio::join!(writing, reader.ask(request)).1.unwrap().pop() {
            Some(Reply::DtFetch(reply)) => reply.value.map(|value| value.set_value.len()),
            Some(Reply::DtUpdate(reply)) => Some(reply.set_value.len()),
            reply => panic!("{reply:?}"),
        });
        assert_eq!(writer.outcome(&delete("sets", "k")).await, "ok");
    }
    sizes
}

#[tokio::test(start_paused = true)]
async fn a_fetch_during_a_delete_shows_the_whole_set_or_none() {
    assert_eq!(sizes_during_a_delete(&fetch("sets", "k")).await, [None, Some(1_100), Some(1_102)].into());
}

#[tokio::test(start_paused = true)]
async fn an_update_returns_a_value_although_its_set_is_deleted_meanwhile() {
    let addition = update_req("sets", "k", change(members(0..1, 8), Vec::new()));
    let request = Request::DtUpdate(Box::new(DtUpdateReq { return_body: Some(true), ..addition }));
    assert_eq!(sizes_during_a_delete(&request).await, [0, 1, 1_100, 1_102].map(Some).into());
}

/// Another server sends a request for a large map, at every moment of a read that counts the members of its set `s`.
/// Returns the different results.
async fn counts_during(request: &Request) -> Vec<String> {
    let [reader, writer] = &Front::two().await;
    reader.link.delay_reads(READ);
    let name = ObjectName { bucket: BucketName::new(Some("maps".into()), "b".into()), key: "k".into() };
    let set = Path::root().child(FieldName { name: "s".into(), kind: FieldKind::Set });
    let mut counts = BTreeSet::new();
    for reads in 0..12 {
        writer.ask(&delete("maps", "k")).await.unwrap();
        reader.ask(&update("maps", "k", map(&[], &[change_numbers("s", 0..1_100, 0..0)]))).await.unwrap();
        let writing = async {
            sleep(READ * reads + READ / 2).await;
            writer.ask(request).await.unwrap();
        };
        let receipt = &mut Receipt::default();
        counts.insert(format!("{:?}", tokio::join!(writing, reader.engine.count(&name, &set, receipt)).1));
    }
    Vec::from_iter(counts)
}

#[tokio::test(start_paused = true)]
async fn a_field_read_during_a_delete_reports_the_map_as_missing() {
    assert_eq!(counts_during(&delete("maps", "k")).await, ["Err(NotFound)", "Ok(1100)"]);
}

#[tokio::test(start_paused = true)]
async fn a_field_read_during_its_replacement_finds_the_old_or_the_new_field() {
    let replacement = map(&[field("s", MapFieldType::Set)], &[change_numbers("s", 0..1_200, 0..0)]);
    assert_eq!(counts_during(&update("maps", "k", replacement)).await, ["Ok(1100)", "Ok(1200)"]);
}

#[tokio::test(start_paused = true)]
async fn a_large_member_takes_its_spacers_along() {
    let front = Front::start(Network::Calm).await;
    let large = members(0..3, 100_000);
    add(&front, &large, 3).await;
    let removal = change(Vec::new(), vec![large[0].clone(), large[2].clone()]);
    front.ask(&update_with("sets", "k", removal, &fetched(&front).await.1)).await.unwrap();
    assert!(fetched(&front).await.0 == large[1..2]);
    front.ask(&update("sets", "k", change(Vec::new(), large[1..2].to_vec()))).await.unwrap();
    front.link.take_traffic();
    assert!(fetched(&front).await.0.is_empty());
    assert_eq!(front.link.take_traffic().rows_read, 1, "only the head is left");
}

#[tokio::test(start_paused = true)]
async fn an_update_that_is_too_large_is_refused_with_the_text_of_riak() {
    let front = Front::start(Network::Calm).await;
    let add = |key: &str, count| update("sets", key, change(members(0..count, 8), Vec::new()));
    assert_eq!(front.outcome(&add("k", 59_000)).await, "{too_large,4194304}");
    // Each statement repeats the key.
    assert_eq!(front.outcome(&add(&"k".repeat(1_000), 20_000)).await, "{too_large,15728640}");
    assert_eq!(front.link.take_traffic().changes, 0);
    // Spacers do not count.
    assert_eq!(front.outcome(&update("sets", "k", change(members(0..4, 1_040_000), Vec::new()))).await, "ok");
}
