//! Tests one client that sends each request to the other of two servers, without a pause.

use std::time::Duration;

use crate::api::pbc::message::generated::map_field::MapFieldType;
use crate::api::pbc::message::generated::{DtValue, RpbDelReq};
use crate::api::pbc::message::{Reply, Request};
use crate::store::cassandra::database::DatabaseError;
use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::cluster::Call;
use super::front::Front;
use crate::tests::requests::*;

const NO_NODE: DatabaseError = DatabaseError::Unavailable { wanted: 1, had: 0 };

async fn send(front: &Front, request: Request) -> Reply {
    front.ask(&request).await.unwrap().remove(0)
}

async fn fetched(front: &Front, bucket_type: &str) -> (Option<DtValue>, Bytes) {
    let Reply::DtFetch(found) = send(front, fetch(bucket_type, "k")).await else { panic!() };
    (found.value, found.context.unwrap_or_default())
}

async fn siblings(front: &Front, bucket: &str) -> usize {
    let Reply::Get(found) = send(front, get("default", bucket, "k")).await else { panic!() };
    found.content.len()
}

#[tokio::test(start_paused = true)]
async fn a_removed_register_does_not_get_its_old_value_back() {
    let [one, other] = Front::two().await;
    send(&one, update("maps", "k", map(&[], &[in_register("r", "old"), in_flag("f", true)]))).await;
    send(&other, update("maps", "k", map(&[], &[in_register("r", "new"), in_flag("f", false)]))).await;
    let (_, context) = fetched(&other, "maps").await;
    send(&other, update_with("maps", "k", map(&[field("r", MapFieldType::Register)], &[]), &context)).await;
    let fields = fetched(&one, "maps").await.0.unwrap().map_value;
    assert_eq!(fields.iter().map(|entry| entry.field.name()).collect::<Vec<_>>(), [b"f"]);
}

#[tokio::test(start_paused = true)]
async fn an_assignment_erases_the_value_of_another_server() {
    let [one, other] = Front::two().await;
    send(&one, update("maps", "k", map(&[], &[in_register("r", "secret")]))).await;
    send(&other, update("maps", "k", map(&[], &[in_register("r", "new")]))).await;
    let rows = one.cluster.object().rows();
    let has = |text: &str| {
        rows.iter().flat_map(|row| row.columns.iter().flatten()).any(|it| it.value.ends_with(text.as_bytes()))
    };
    assert_eq!((has("secret"), has("new")), (false, true));
}

#[tokio::test(start_paused = true)]
async fn a_read_of_a_large_map_has_each_register_while_another_server_assigns_it() {
    let names: Vec<_> = (0..300).map(|number| format!("{number:03}")).collect();
    let assign = |value| {
        let registers: Vec<_> = names.iter().map(|name| in_register(name, value)).collect();
        update("maps", "k", map(&[], &registers))
    };
    for delay_ms in (5..60).step_by(10) {
        let [one, other] = Front::two().await;
        send(&one, assign("old")).await;
        one.link.delay_reads(Duration::from_millis(10));
        let writing = async {
            sleep(Duration::from_millis(delay_ms)).await;
            send(&other, assign("new")).await;
        };
        let ((value, _), ()) = tokio::join!(fetched(&one, "maps"), writing);
        let fields = value.unwrap().map_value;
        assert_eq!(fields.len(), names.len());
        assert!(fields.iter().all(|entry| entry.register_value().len() == 3), "after {delay_ms} ms");
    }
}

/// Without a publication, as after a crash, the reader repairs the write itself.
#[tokio::test(start_paused = true)]
async fn a_context_covers_a_write_that_has_lost_a_row_whether_its_server_publishes_or_not() {
    for (publishes, wait) in [
        (true, Duration::ZERO..Duration::from_millis(20)),
        (false, Duration::from_millis(100)..Duration::from_millis(200)),
    ] {
        let [one, other] = Front::two().await;
        one.link.fail(move |call| (!publishes && matches!(call, Call::Publish(_))).then_some(NO_NODE));
        send(&one, update("sets", "k", set(&["x", "y"], &[]))).await;
        send(&other, update("sets", "k", set(&[], &["x"]))).await;
        let began = Instant::now();
        let (_, context) = fetched(&other, "sets").await;
        assert!(wait.contains(&began.elapsed()), "{:?}", began.elapsed());
        send(&other, update_with("sets", "k", set(&[], &["y"]), &context)).await;
        assert_eq!(fetched(&one, "sets").await.0.unwrap().set_value, Vec::<Bytes>::new());
    }
}

#[tokio::test(start_paused = true)]
async fn the_vclock_of_a_set_of_several_pages_deletes_it() {
    let [one, other] = Front::two().await;
    let members: Vec<String> = (0..300).map(|number| number.to_string()).collect();
    send(&one, update("sets", "k", set(&members.iter().map(String::as_str).collect::<Vec<_>>(), &[]))).await;
    let Reply::Get(found) = send(&other, get("sets", "b", "k")).await else { panic!() };
    let Request::Delete(delete) = delete("sets", "k") else { panic!() };
    send(&other, Request::Delete(RpbDelReq { vclock: found.vclock, ..delete })).await;
    assert_eq!(fetched(&one, "sets").await.0, None);
}

#[tokio::test(start_paused = true)]
async fn one_publication_serves_many_updates_and_puts_need_none() {
    let [one, _] = Front::two().await;
    for (bucket_type, most) in [("default", 0), ("counters", 2)] {
        one.link.take_traffic();
        for _ in 0..100 {
            send(&one, if most == 0 { put(bucket_type, "b", "k", "v") } else { update(bucket_type, "k", counter(1)) })
                .await;
        }
        sleep(Duration::from_secs(1)).await;
        assert!(one.link.take_traffic().publications <= most);
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_request_goes_by_the_properties_that_were_set_at_the_other_server() {
    let [one, other] = Front::two().await;
    for pause_ms in [0, 20, 60, 90, 120, 700] {
        let bucket = &format!("b{pause_ms}");
        send(&other, put("default", bucket, "k", "first")).await;
        sleep(Duration::from_millis(pause_ms)).await;
        send(&one, allow_siblings(bucket)).await;
        send(&other, put("default", bucket, "k", "second")).await;
        assert_eq!(siblings(&one, bucket).await, 2, "{bucket}");
    }
}

#[tokio::test(start_paused = true)]
async fn requests_outlast_a_failed_check_of_the_records_but_do_not_wait_for_ever() {
    let [one, other] = Front::two().await;
    let fail_checks = |mut times: usize| {
        other.link.fail(move |call| {
            times = times.checked_sub(matches!(call, Call::RecordsVersion).then_some(1)?)?;
            Some(NO_NODE)
        });
    };
    send(&one, put("default", "b", "k", "first")).await;
    fail_checks(3);
    send(&one, allow_siblings("b")).await;
    send(&other, put("default", "b", "k", "second")).await;
    assert_eq!(siblings(&one, "b").await, 2);

    fail_checks(usize::MAX);
    sleep(Duration::from_millis(200)).await;
    let began = Instant::now();
    for _ in 0..10 {
        assert_eq!(siblings(&other, "b").await, 2);
    }
    assert!(began.elapsed() < Duration::from_millis(1100), "{:?}", began.elapsed());
}
