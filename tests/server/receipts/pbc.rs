//! Requests of Riak's protocol, with every code that the server knows. No reply shows a write before it is synced.

use std::collections::BTreeSet;
use std::io::ErrorKind;

use bytes::Bytes;
use ombak::internals::message::code::{Code, Direction};
use ombak::internals::message::generated::rpb_index_req::IndexQueryType;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};

use crate::receipts::{server, wait_for_disk_waiters, wait_until_visible};
use crate::requests::{allow_siblings, counter, delete, fetch, get, put, set, update};
use crate::support::{Connection, frame};

/// A request, and a check that its replies show the write that is not synced.
struct Case {
    request: Request,
    shows: fn(&[Reply]) -> bool,
}

fn some(text: &'static str) -> Option<Bytes> {
    Some(Bytes::from_static(text.as_bytes()))
}

/// Puts an object with an index entry into the bucket `b`.
fn indexed(key: &'static str) -> Request {
    let indexes = vec![RpbPair { key: some("x_bin"), value: some("term") }];
    let content = RpbContent { value: Bytes::from_static(b"new"), indexes, ..RpbContent::default() };
    let put = RpbPutReq { bucket: some("b"), key: some(key), content: Some(content), ..RpbPutReq::default() };
    Request::Put(Box::new(put))
}

fn index_query(stream: bool) -> Request {
    Request::Index(Box::new(RpbIndexReq {
        bucket: some("b"),
        index: some("x_bin"),
        qtype: Some(IndexQueryType::Eq.into()),
        key: some("term"),
        stream: Some(stream),
        ..RpbIndexReq::default()
    }))
}

fn props(n_val: u32) -> Option<RpbBucketProps> {
    Some(RpbBucketProps { n_val: Some(n_val), ..RpbBucketProps::default() })
}

fn set_props(bucket: &'static str) -> Request {
    Request::SetBucket(Box::new(RpbSetBucketReq { bucket: some(bucket), props: props(2), r#type: None }))
}

fn is_refused(replies: &[Reply], text: &str) -> bool {
    matches!(replies, [Reply::Error(error)] if error.errmsg == text)
}

/// Adds to a counter of the default type.
fn old_counter(key: &'static str, amount: i64) -> Request {
    let (bucket, key) = (some("old"), some(key));
    Request::CounterUpdate(RpbCounterUpdateReq { bucket, key, amount: Some(amount), ..Default::default() })
}

/// These writes are durable before the disk stalls.
fn before() -> Vec<Request> {
    let old = |key| put("default", "b", key, "old");
    let counted = update("counters", "c", counter(1));
    vec![old("gone"), old("to delete"), counted, set_props("own props"), allow_siblings("old")]
}

/// These writes happen while the disk stalls. The last one also makes a new bucket.
fn meanwhile() -> Vec<Request> {
    vec![
        indexed("new"),
        delete("default", "gone"),
        update("counters", "c", counter(1)),
        update("sets", "s", set(&["x"], &[])),
        old_counter("c", 5),
        put("default", "last", "k", "v"),
    ]
}

fn cases() -> Vec<Case> {
    let unless_there = |request| match request {
        Request::Put(put) => Request::Put(Box::new(RpbPutReq { if_none_match: Some(true), ..*put })),
        other => other,
    };
    let list_buckets = |stream| Request::ListBuckets(RpbListBucketsReq { stream: Some(stream), ..Default::default() });
    let names_last = |replies: &[Reply]| {
        let named =
            |reply: &Reply| matches!(reply, Reply::ListBuckets(reply) if reply.buckets.iter().any(|b| b == "last"));
        replies.iter().any(named)
    };
    let finds_new = |replies: &[Reply]| {
        replies.iter().any(|reply| matches!(reply, Reply::Index(reply) if reply.keys.iter().any(|key| key == "new")))
    };
    let job = r#"{"inputs":"b","query":[{"map":{"language":"erlang","module":"riak_kv_mapreduce","function":"map_object_value"}}]}"#;
    let case = |request, shows| Case { request, shows };
    vec![
        case(
            get("default", "b", "new"),
            |replies| matches!(replies, [Reply::Get(get)] if get.content[0].value == "new"),
        ),
        case(get("default", "b", "gone"), |replies| matches!(replies, [Reply::Get(get)] if get.content.is_empty())),
        case(unless_there(put("default", "b", "new", "v")), |replies| is_refused(replies, "match_found")),
        case(put("default", "b", "own", "v"), |replies| matches!(replies, [Reply::Put(_)])),
        case(delete("default", "gone"), |replies| matches!(replies, [Reply::Delete])),
        case(delete("default", "to delete"), |replies| matches!(replies, [Reply::Delete])),
        case(list_buckets(false), names_last),
        case(list_buckets(true), names_last),
        case(Request::ListKeys(RpbListKeysReq { bucket: some("b"), ..Default::default() }), |replies| {
            let named =
                |reply: &Reply| matches!(reply, Reply::ListKeys(reply) if reply.keys.iter().any(|key| key == "new"));
            replies.iter().any(named)
        }),
        case(
            Request::MapReduce(RpbMapRedReq { request: some(job), content_type: some("application/json") }),
            |replies| {
                let named = |reply: &Reply| {
                    matches!(reply, Reply::MapReduce(reply)
                        if reply.response.as_ref().is_some_and(|response| response.windows(5).any(|part| part == b"\"new\"")))
                };
                replies.iter().any(named)
            },
        ),
        case(index_query(false), finds_new),
        case(index_query(true), finds_new),
        case(Request::CsBucket(Box::new(RpbCsBucketReq { bucket: some("b"), ..Default::default() })), |replies| {
            let named =
                |reply: &Reply| matches!(reply, Reply::CsBucket(reply) if reply.objects.iter().any(|o| o.key == "new"));
            replies.iter().any(named)
        }),
        case(old_counter("own", 1), |replies| matches!(replies, [Reply::CounterUpdate(_)])),
        case(
            Request::CounterGet(RpbCounterGetReq { bucket: some("old"), key: some("c"), ..Default::default() }),
            |replies| matches!(replies, [Reply::CounterGet(reply)] if reply.value == Some(5)),
        ),
        case(fetch("counters", "c"), |replies| {
            let value = |reply: &DtFetchResp| reply.value.as_ref().and_then(|value| value.counter_value);
            matches!(replies, [Reply::DtFetch(reply)] if value(reply) == Some(2))
        }),
        case(update("sets", "s", set(&[], &["not there"])), |replies| {
            is_refused(replies, r#"{precondition,{not_present,<<"not there">>}}"#)
        }),
        case(update("counters", "own", counter(1)), |replies| matches!(replies, [Reply::DtUpdate(_)])),
    ]
}

/// Each of these holds the same lock until it is durable, so only one at a time can wait for the disk.
fn property_changes() -> Vec<Case> {
    let case = |request, shows| Case { request, shows };
    vec![
        case(set_props("b2"), |replies| matches!(replies, [Reply::SetBucket])),
        case(Request::ResetBucket(RpbResetBucketReq { bucket: some("own props"), r#type: None }), |replies| {
            matches!(replies, [Reply::ResetBucket])
        }),
        case(
            Request::SetBucketType(Box::new(RpbSetBucketTypeReq { r#type: some("sets"), props: props(2) })),
            |replies| matches!(replies, [Reply::SetBucket]),
        ),
    ]
}

/// The replies to these show no write. The server knows bucket types and properties only once they are durable.
fn telling_nothing() -> Vec<Request> {
    vec![
        Request::Ping,
        Request::GetClientId,
        Request::SetClientId(RpbSetClientIdReq::default()),
        Request::GetServerInfo,
        Request::GetBucket(RpbGetBucketReq { bucket: some("b2"), r#type: None }),
        Request::GetBucketType(RpbGetBucketTypeReq { r#type: some("sets") }),
        Request::Preflist(RpbGetBucketKeyPreflistReq { bucket: some("b"), key: some("new"), r#type: None }),
        Request::StartTls,
    ]
}

fn send(connection: &mut Connection, request: &Request) {
    connection.send(&frame(request.code().number(), &request.encode()));
}

/// Reads the replies to a request. A ping was sent after it and ends them.
fn replies(connection: &mut Connection) -> Vec<Reply> {
    let mut replies = Vec::new();
    loop {
        let (code, payload) = connection.receive();
        match Reply::decode(code, payload.into()).unwrap() {
            Reply::Ping => return replies,
            reply => replies.push(reply),
        }
    }
}

#[test]
fn no_code_is_answered_by_what_is_not_synced() {
    let served = |code: &&Code| code.is_served() && code.direction() != Direction::Reply;
    let served: BTreeSet<u8> = Code::ALL.iter().filter(served).map(|code| code.number()).collect();
    let requests: Vec<_> =
        cases().into_iter().chain(property_changes()).map(|case| case.request).chain(telling_nothing()).collect();
    assert_eq!(requests.iter().map(|request| request.code().number()).collect::<BTreeSet<_>>(), served);

    check_during_stall(cases());
    for case in property_changes() {
        check_during_stall(vec![case]);
    }
}

fn check_during_stall(cases: Vec<Case>) {
    let server = server();
    let mut first = server.connect();
    for request in before() {
        assert!(!matches!(first.ask(&request), Reply::Error(_)), "{request:?}");
    }
    server.disk.stall();
    meanwhile().iter().for_each(|request| send(&mut first, request));
    let unsynced = wait_until_visible(&server, "last", "k");

    let mut asked: Vec<_> = cases.into_iter().map(|case| (server.connect(), case)).collect();
    for (connection, case) in &mut asked {
        send(connection, &case.request);
        send(connection, &Request::Ping);
    }
    let expect_no_response = || {
        for (connection, case) in &asked {
            connection.stream.set_nonblocking(true).unwrap();
            let answered = connection.stream.peek(&mut [0]);
            assert!(
                matches!(&answered, Err(error) if error.kind() == ErrorKind::WouldBlock),
                "{:?} was answered",
                case.request
            );
            connection.stream.set_nonblocking(false).unwrap();
        }
    };
    // The first connection waits too.
    wait_for_disk_waiters(&unsynced, asked.len() + 1, expect_no_response);
    for request in telling_nothing() {
        let mut other = server.connect();
        send(&mut other, &request);
        other.receive();
    }
    expect_no_response();
    server.disk.go_on();
    for (connection, case) in &mut asked {
        let replies = replies(connection);
        assert!((case.shows)(&replies), "{:?}: {replies:?}", case.request);
    }
    for request in meanwhile() {
        let (code, payload) = first.receive();
        assert!(!matches!(Reply::decode(code, payload.into()), Ok(Reply::Error(_))), "{request:?}");
    }
}
