//! Tests what clients are told while nodes fail.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::api::pbc::message::generated::{
    DtFetchReq, DtUpdateReq, RpbDelReq, RpbGetReq, RpbIndexReq, RpbListBucketsReq, RpbPair, RpbPutReq,
};
use crate::api::pbc::message::{Reply, Request};
use crate::domain::dot::Time;
use crate::domain::props::Property;
use crate::domain::quorum::Quorum;
use crate::store::cassandra::database::{Change, Consistency, Database, DatabaseError, Part, Slot, Table};
use crate::store::{Control, Objects, RecordStore};
use crate::support::receipt::{Receipt, StoreError};
use bytes::Bytes;
use tokio::time::{Instant, sleep, sleep_until};

use super::cluster::{Call, Cluster, Network, TestClock};
use super::front::{Front, LEASE};
use crate::tests::requests::{counter, fetch, fetch_req, get, put, set, update, update_req, update_with};

const NO_NODE: DatabaseError = DatabaseError::Unavailable { wanted: 1, had: 0 };
const ONE_NODE: DatabaseError = DatabaseError::Unavailable { wanted: 2, had: 1 };
const SILENCE: DatabaseError = DatabaseError::TimedOut { wanted: 2, had: 1 };

fn put_with(bucket_type: &str, key: &str, change: impl FnOnce(&mut RpbPutReq)) -> Request {
    let Request::Put(mut request) = put(bucket_type, "b", key, "v") else { unreachable!() };
    change(&mut request);
    Request::Put(request)
}

fn get_with(bucket_type: &str, change: impl FnOnce(&mut RpbGetReq)) -> Request {
    let Request::Get(mut request) = get(bucket_type, "b", "k") else { unreachable!() };
    change(&mut request);
    Request::Get(request)
}

fn indexed(key: &str, entries: &[(&'static str, &'static str)]) -> Request {
    let pair =
        |&(index, term): &(&'static str, &'static str)| RpbPair { key: Some(index.into()), value: Some(term.into()) };
    put_with("default", key, |put| put.content.as_mut().unwrap().indexes = entries.iter().map(pair).collect())
}

fn one_of_three_is_down(call: Call<'_>) -> Option<DatabaseError> {
    let needs_all = matches!(call, Call::Read(Consistency::All) | Call::Write(_, Consistency::All));
    needs_all.then_some(DatabaseError::Unavailable { wanted: 3, had: 2 })
}

fn fail_writes(front: &Front, table: Table, error: DatabaseError) {
    front
        .link
        .fail(move |call| matches!(call, Call::Write(to, _) if to.partition.table == table).then(|| error.clone()));
}

#[tokio::test(start_paused = true)]
async fn an_error_says_that_nothing_was_made_only_if_no_attempt_can_have_arrived() {
    let front = Front::start(Network::Calm).await;
    let add = update("sets", "k", set(&["a"], &[]));
    assert_eq!(front.outcome(&add).await, "ok");
    for (attempts, text) in [
        ([NO_NODE, NO_NODE, NO_NODE], "all_nodes_down"),
        ([ONE_NODE, NO_NODE, NO_NODE], "{insufficient_vnodes,1,need,2}"),
        ([SILENCE, NO_NODE, ONE_NODE], "timeout"),
        ([SILENCE, DatabaseError::Overloaded, DatabaseError::Overloaded], "timeout"),
    ] {
        let mut attempts = attempts.into_iter();
        front.link.fail(move |call| matches!(call, Call::Write(..)).then(|| attempts.next()).flatten());
        assert_eq!(front.outcome(&add).await, text);
        // The server finishes a write that has timed out.
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_fails_after_one_of_its_steps_is_not_called_refused() {
    let front = Front::start(Network::Calm).await;
    assert_eq!(front.outcome(&indexed("k", &[("t_bin", "old")])).await, "ok");
    // The value is written, and its old index entry stays.
    front.link.fail(|call| {
        matches!(call, Call::Write(to, _) if to.partition.table == Table::Terms && matches!(to.changes[0], Change::Delete { .. }))
            .then_some(NO_NODE)
    });
    assert_eq!(front.outcome(&indexed("k", &[("t_bin", "new")])).await, "timeout");
    // One of two index entries is written.
    front.link.fail(|call| {
        matches!(call, Call::Write(to, _) if to.partition.key.contains(&Part::Blob("u_bin".into()))).then_some(NO_NODE)
    });
    assert_eq!(front.outcome(&indexed("k", &[("t_bin", "x"), ("u_bin", "x")])).await, "timeout");
    assert_eq!(front.outcome(&indexed("k", &[("u_bin", "x")])).await, "all_nodes_down");
    // An index entry or a name is written, and the object is not.
    fail_writes(&front, Table::Objects, NO_NODE);
    assert_eq!(front.outcome(&indexed("k", &[("t_bin", "y")])).await, "timeout");
    assert_eq!(front.outcome(&indexed("other", &[])).await, "timeout");
    assert_eq!(front.outcome(&indexed("k", &[])).await, "all_nodes_down");
}

#[tokio::test(start_paused = true)]
async fn a_change_of_a_record_that_may_still_arrive_is_not_called_overtaken() {
    let front = Front::start(Network::Calm).await;
    let since = front.store.records().await.unwrap().version;
    let put = async || front.store.put_record("r".into(), Some("v".into()), Some(since), &mut Receipt::default()).await;
    front.link.fail(|call| matches!(call, Call::PutRecord).then_some(SILENCE));
    assert!(matches!(put().await, Err(StoreError::Unanswered { .. })));
    let mut once = Some(SILENCE);
    front.link.fail(move |_| once.take());
    assert_eq!(put().await, Ok(since + 1));
}

#[tokio::test(start_paused = true)]
async fn a_change_that_times_out_among_others_is_in_doubt_only_if_they_change_its_record() {
    let in_doubt = StoreError::Unanswered { wanted: 1, had: 0 };
    for (changed, expected) in [("other", StoreError::Overtaken), ("r", in_doubt)] {
        let front = Front::start(Network::Calm).await;
        let since = front.store.records().await.unwrap().version;
        let (cluster, mut once) = (front.cluster.clone(), Some(SILENCE));
        front.link.fail(move |call| match call {
            Call::PutRecord => {
                cluster.change_records();
                cluster.change_record(changed, "\0theirs");
                Some(SILENCE)
            }
            Call::Records => once.take(),
            _ => None,
        });
        let put = front.store.put_record("r".into(), Some("v".into()), Some(since), &mut Receipt::default()).await;
        assert_eq!(put, Err(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn default_quorums_are_met_with_one_node_down_whatever_the_n_val_is() {
    let front = Front::start(Network::Calm).await;
    front.link.fail(one_of_three_is_down);
    for (name, n_val) in [("n1", 1), ("n2", 2), ("n3", 3), ("n4", 4), ("n5", 5)] {
        front.create_type(name, vec![Property::NVal(n_val)]).await;
        let delete = RpbDelReq {
            bucket: Some("b".into()),
            key: Some("k".into()),
            r#type: Some(name.into()),
            ..RpbDelReq::default()
        };
        for request in [put(name, "b", "k", "v"), get(name, "b", "k"), Request::Delete(delete)] {
            assert_eq!(front.outcome(&request).await, "ok", "{request:?}");
        }
    }
    assert_eq!(front.outcome(&put_with("n3", "k", |put| put.n_val = Some(2))).await, "ok");
    // Three replicas are all of three, and a majority of five.
    let three = put_with("n3", "k", |put| put.w = Some(3));
    assert_eq!(front.outcome(&three).await, "{insufficient_vnodes,2,need,3}");
    front.link.replicas.store(5, Ordering::Relaxed);
    assert_eq!(front.outcome(&three).await, "ok");
}

#[tokio::test(start_paused = true)]
async fn without_the_floor_only_a_quorum_of_one_is_met_by_one_replica() {
    let front = Front::start_with(Network::Calm, |options| options.quorum_floor = false).await;
    front.create_type("n5", vec![Property::NVal(5)]).await;
    front.link.fail(|call| matches!(call, Call::Read(Consistency::Quorum)).then_some(ONE_NODE));
    assert_eq!(front.outcome(&get_with("n5", |get| get.r = Some(1))).await, "ok");
    assert_eq!(front.outcome(&get_with("n5", |get| get.r = Some(2))).await, "{insufficient_vnodes,1,need,2}");
}

#[tokio::test(start_paused = true)]
async fn missing_primaries_have_the_texts_of_riak() {
    let front = Front::start(Network::Calm).await;
    front.create_type("strict", vec![Property::Pr(Quorum(3)), Property::Pw(Quorum(3))]).await;
    front.link.fail(one_of_three_is_down);
    let reads = [
        get_with("default", |get| get.pr = Some(3)),
        get("strict", "b", "k"),
        Request::DtFetch(DtFetchReq { pr: Some(3), ..fetch_req("sets", "k") }),
    ];
    for request in reads {
        assert_eq!(front.outcome(&request).await, "{pr_val_unsatisfied,3,2}", "{request:?}");
    }
    let writes = [
        put_with("default", "k", |put| put.pw = Some(3)),
        put("strict", "b", "k", "v"),
        crate::tests::requests::delete("strict", "k"),
        Request::DtUpdate(Box::new(DtUpdateReq { pw: Some(3), ..update_req("sets", "k", set(&["a"], &[])) })),
    ];
    for request in writes {
        assert_eq!(front.outcome(&request).await, "{pw_val_unsatisfied,3,2}", "{request:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn failures_of_the_database_have_the_texts_of_riak() {
    let front = Front::start(Network::Calm).await;
    front.create_type("once", vec![Property::WriteOnce(true)]).await;
    let failed = || DatabaseError::Failed { wanted: 2, had: 1, reason: "UNKNOWN from /10.0.0.1:7000".into() };
    fail_writes(&front, Table::Objects, failed());
    assert_eq!(front.outcome(&put("default", "b", "k", "v")).await, "{dw_val_unsatisfied,2,1}");
    assert_eq!(front.outcome(&put("once", "b", "k", "v")).await, "{w_val_unsatisfied,2,1}");
    let buckets = Request::ListBuckets(RpbListBucketsReq { stream: Some(true), ..RpbListBucketsReq::default() });
    for (error, text) in
        [(failed(), "{r_val_unsatisfied,2,1}"), (DatabaseError::Overloaded, "overload"), (SILENCE, "timeout")]
    {
        front.link.fail(move |_| Some(error.clone()));
        assert_eq!(front.outcome(&get("default", "b", "k")).await, text);
        assert_eq!(front.outcome(&buckets).await, text);
    }
    let query = RpbIndexReq {
        bucket: Some("b".into()),
        index: Some("$bucket".into()),
        qtype: Some(0),
        key: Some("b".into()),
        stream: Some(true),
        ..RpbIndexReq::default()
    };
    assert_eq!(front.outcome(&Request::Index(Box::new(query))).await, "{error,timeout}");

    front.link.fail(|_| None);
    front.link.forget_decisions();
    sleep(LEASE).await;
    assert_eq!(front.outcome(&put("default", "b", "k", "v")).await, "all_nodes_down");
}

#[tokio::test(start_paused = true)]
async fn a_check_and_a_backup_wait_until_the_nodes_notice_that_one_has_died() {
    let front = Front::start(Network::Calm).await;
    assert_eq!(front.outcome(&put("default", "b", "k", "v")).await, "ok");
    let kill = || {
        let noticed = Instant::now() + Duration::from_secs(21);
        front.link.fail(move |call| (matches!(call, Call::Scan) && Instant::now() < noticed).then_some(SILENCE));
    };
    kill();
    assert_eq!(front.store.check().await.unwrap().objects, 1);
    kill();
    assert!(front.store.snapshot().await.unwrap().next_object().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_lease_outlasts_two_renewals_that_time_out() {
    let front = Front::start_with(Network::Calm, |options| options.lease = Duration::from_secs(15)).await;
    *front.link.slot_timeouts.lock().unwrap() = vec![Duration::from_secs(4); 2];
    for second in 0..30 {
        sleep(Duration::from_secs(1)).await;
        assert_eq!(front.store.outage(), None, "after {second} s");
    }
    assert!(front.link.slot_timeouts.lock().unwrap().is_empty());
}

/// Two servers with leases of 15 seconds. The clock of the second is ahead by 200 ms.
async fn two_servers() -> [Front; 2] {
    let (cluster, start) = (Cluster::new(Network::Calm, 0), Instant::now());
    let join = |number: usize| {
        let clock = TestClock::new(start, Duration::from_millis(1_000_000 + 200 * number as u64));
        Front::join(cluster.clone(), number, clock, |options| {
            (options.lease, options.actor_rest) = (Duration::from_secs(15), Duration::ZERO)
        })
    };
    [join(0).await, join(1).await]
}

/// Keeps a server from renewing its lease for so many seconds.
fn lose_lease(front: &Front, seconds: u64) {
    *front.link.slot_timeouts.lock().unwrap() = vec![Duration::from_secs(seconds)];
}

/// The same, and the slot cannot be renewed afterwards.
async fn lose_slot(front: &Front, number: u32, seconds: u64) {
    let slot = front.link.slot(number).await.unwrap().unwrap();
    let taken = Slot { holder: Some(99), version: slot.version + 1, ..slot };
    assert!(front.link.put_slot(number, Some(slot.version), &taken).await.unwrap());
    lose_lease(front, seconds);
}

async fn members_and_context(front: &Front) -> (Vec<Bytes>, Bytes) {
    let Some(Reply::DtFetch(found)) = front.ask(&fetch("sets", "k")).await.unwrap().pop() else { panic!() };
    (found.value.unwrap().set_value, found.context.unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_context_covers_what_another_server_wrote_as_the_former_actor_of_this_one() {
    let [first, second] = two_servers().await;
    let actor = |front: &Front| front.store.grant(Time(0)).unwrap().actor;
    let former = actor(&first);
    lose_lease(&first, 30);
    lose_slot(&second, 1, 20).await;
    sleep(Duration::from_secs(40)).await;
    assert!(actor(&second) == former && actor(&first) != former);

    assert_eq!(second.outcome(&update("sets", "k", set(&["a", "b"], &[]))).await, "ok");
    let context = members_and_context(&first).await.1;
    assert_eq!(first.outcome(&update_with("sets", "k", set(&[], &["a"]), &context)).await, "ok");
    assert_eq!(members_and_context(&first).await.0, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_gets_its_actor_back_writes_after_the_server_that_had_it() {
    let began = Instant::now();
    let [first, second] = two_servers().await;
    lose_lease(&first, 30);
    lose_slot(&second, 1, 20).await;
    // The first server takes its slot again just after the second one has left it.
    sleep_until(began + Duration::from_millis(32_950)).await;
    assert_eq!(second.outcome(&update("counters", "k", counter(1))).await, "ok");
    let actor = second.store.grant(Time(0)).unwrap().actor;
    second.store.leave().await.unwrap();
    sleep(Duration::from_millis(100)).await;
    assert_eq!(first.store.grant(Time(0)).unwrap().actor, actor);

    assert_eq!(first.outcome(&update("counters", "k", counter(2))).await, "ok");
    let Some(Reply::DtFetch(found)) = first.ask(&fetch("counters", "k")).await.unwrap().pop() else { panic!() };
    assert_eq!(found.value.unwrap().counter_value, Some(3));
}

#[tokio::test(start_paused = true)]
async fn an_update_that_ends_after_its_object_has_expired_has_an_unknown_outcome() {
    let front = Front::start(Network::Calm).await;
    front.create_type("brief", vec![Property::Datatype("counter".into()), Property::ExpireAfterMs(60_000)]).await;
    let increment = update("brief", "k", counter(1));
    assert_eq!(front.outcome(&increment).await, "ok");
    sleep(Duration::from_millis(59_900)).await;
    front.link.delay_writes(Duration::from_secs(1));
    assert_eq!(front.outcome(&increment).await, "timeout");
}
