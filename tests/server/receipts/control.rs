//! Requests over the control socket. No reply shows a write before it is synced.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use ombak::internals::control::{
    Admin, BucketTypeState, ControlReply, ControlRequest, ControlServer, Inspected, InspectedField, InspectedKind,
    Inspection, MapAdmin, MapChange, MapPlace, Question, SecurityWords, StandbyFeeder, StandbyProgress, StandbyRequest,
    WireBytes, send,
};
use ombak::internals::engine::atomix::Maps;
use ombak::internals::message::Reply;
use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::security::{Algorithm, Security};
use ombak::internals::telemetry::report::Report;
use serde_json::{Value as Json, json};
use tokio_util::sync::CancellationToken;

use crate::commands::top::matching;
use crate::in_process::InProcess;
use crate::in_process::request;
use crate::receipts::grpc::{serve_maps, visible_value};
use crate::receipts::{server, wait_for_disk_waiters, wait_until_visible};
use crate::requests::{field, get, in_set, map, put, set, update};
use crate::support::{frame, ombak, wait_until};

/// No standby takes part in these tests. `a_standby_is_fed_what_no_power_failure_takes_back` checks what standbys get.
struct NoStandbys;

impl StandbyFeeder for NoStandbys {
    fn feed<'a>(
        &'a self,
        _: StandbyRequest,
        tell: Box<dyn Fn(StandbyProgress) + Send + Sync + 'a>,
    ) -> Pin<Box<dyn Future<Output = String> + Send + 'a>> {
        tell(StandbyProgress::default());
        Box::pin(std::future::pending())
    }
}

/// Serves the control socket. It runs on the runtime of the caller.
pub async fn serve_control(server: &InProcess, maps: Maps) {
    let security =
        Security::load(server.store.clone(), Algorithm::PBKDF2, ombak::internals::security::TlsSupport::Mutual)
            .await
            .unwrap();
    let node_name = "n".into();
    let maps = Some(MapAdmin { maps, standbys: Box::new(NoStandbys) });
    let (engine, started) = (server.engine.clone(), Instant::now());
    let admin = Admin {
        engine,
        maps,
        security,
        node_name,
        started,
        listeners: Vec::new(),
        report: Report::default(),
        test_key: None.into(),
    };
    let control = ControlServer::bind(&server.data_dir()).unwrap();
    tokio::spawn(control.serve(Arc::new(admin), CancellationToken::new()));
}

pub fn inspect(bucket_type: &'static str, key: &'static str, question: Question) -> ControlRequest {
    let [bucket_type, bucket, key] = [bucket_type, "b", key].map(|part| WireBytes(part.into()));
    ControlRequest::Inspect { inspection: Inspection { bucket_type, bucket, key, path: vec![], question } }
}

fn field_of(key: &'static str) -> ControlRequest {
    let ControlRequest::Inspect { mut inspection } = inspect("maps", key, Question::Value) else { unreachable!() };
    inspection.path.push(InspectedField { name: WireBytes("f".into()), kind: InspectedKind::Set });
    ControlRequest::Inspect { inspection }
}

fn security(words: &[&str]) -> ControlRequest {
    let words = words.iter().map(|word| (*word).to_owned()).collect();
    ControlRequest::Security { words: SecurityWords::new(words) }
}

fn place(key: &str) -> MapPlace {
    let [protocol, map] = [("default", "test"), ("app", "m")].map(|(space, name)| (space.into(), name.into()));
    MapPlace { protocol, map, key: key.into() }
}

type Shows = fn(&ControlReply) -> bool;

/// Requests whose answers show a write that the test makes while the disk stalls.
fn cases() -> Vec<(ControlRequest, Shows)> {
    let member = || WireBytes("x".into());
    vec![
        (
            inspect("sets", "s", Question::Value),
            |reply| matches!(reply, ControlReply::Inspected { found: Inspected::Value { parts, .. } } if parts.len() == 1),
        ),
        (inspect("sets", "s", Question::IsMember(member())), |reply| {
            matches!(reply, ControlReply::Inspected { found: Inspected::IsMember(true) })
        }),
        (inspect("sets", "s", Question::Count), |reply| {
            matches!(reply, ControlReply::Inspected { found: Inspected::Count(1) })
        }),
        (
            inspect("sets", "s", Question::Members { from: None, limit: 9 }),
            |reply| matches!(reply, ControlReply::Inspected { found: Inspected::Members { members, .. } } if members.len() == 1),
        ),
        (inspect("sets", "s", Question::State), |reply| {
            matches!(reply, ControlReply::Inspected { found: Inspected::State(_) })
        }),
        (field_of("m"), |reply| matches!(reply, ControlReply::Inspected { found: Inspected::NotFound { .. } })),
        (
            security(&["add-group", "staff"]),
            |reply| matches!(reply, ControlReply::Security { text, .. } if text.contains("staff")),
        ),
        (ControlRequest::MapGet { place: place("new") }, |reply| {
            matches!(reply, ControlReply::MapValue { value: Some(_) })
        }),
        (
            ControlRequest::MapChange { place: place("new"), change: MapChange::Remove { version: 7 } },
            |reply| matches!(reply, ControlReply::Failed { reason } if reason == "optimistic lock failure"),
        ),
        (
            ControlRequest::MapChange {
                place: place("own"),
                change: MapChange::Put { value: WireBytes("v".into()), version: 0 },
            },
            |reply| matches!(reply, ControlReply::MapPut { .. }),
        ),
    ]
}

/// Each of these holds the same lock until it is durable, so only one at a time can wait for the disk.
fn bucket_type_changes() -> Vec<(ControlRequest, Shows)> {
    vec![
        (ControlRequest::BucketTypeCreate { name: "own".into(), props_json: None }, |reply| {
            matches!(reply, ControlReply::BucketTypeCreated { .. })
        }),
        (
            ControlRequest::BucketTypeUpdate { name: "sets".into(), props_json: r#"{"props":{"n_val":2}}"#.into() },
            |reply| matches!(reply, ControlReply::BucketTypeUpdated),
        ),
        (ControlRequest::BucketTypeActivate { name: "created".into() }, |reply| {
            matches!(reply, ControlReply::BucketTypeActivated { .. })
        }),
    ]
}

#[test]
fn no_request_is_answered_by_what_is_not_synced() {
    check_during_stall(cases());
    for case in bucket_type_changes() {
        check_during_stall(vec![case]);
    }
}

fn check_during_stall(cases: Vec<(ControlRequest, Shows)>) {
    let server = server();
    let mut first = server.connect();
    let runtime = server.runtime.as_ref().unwrap();
    let with_field = update("maps", "m", map(&[], &[in_set("f", &["x"], &[])]));
    assert!(!matches!(first.ask(&with_field), Reply::Error(_)));
    let dir = server.data_dir();
    let maps = runtime.block_on(async {
        let (maps, _) = serve_maps(&server).await;
        serve_control(&server, maps.clone()).await;
        server.engine.buckets().create_type("created".into(), Default::default()).await.unwrap();
        maps
    });
    server.disk.stall();
    let removed = [field("f", MapFieldType::Set)];
    for request in [
        update("sets", "s", set(&["x"], &[])),
        update("maps", "m", map(&removed, &[])),
        put("default", "last", "k", "v"),
    ] {
        first.send(&frame(request.code().number(), &request.encode()));
    }
    let put_new = ControlRequest::MapChange {
        place: place("new"),
        change: MapChange::Put { value: WireBytes("v".into()), version: 0 },
    };
    let putting = runtime.spawn({
        let dir = dir.clone();
        async move { request(&dir, &put_new).await.unwrap() }
    });
    let mut unsynced = wait_until_visible(&server, "last", "k");
    runtime.block_on(async {
        wait_until("the put to the map is visible", || visible_value(&maps, "new", &mut unsynced));
        let asked = cases.into_iter().map(|(asked, shows)| {
            let (dir, question) = (dir.clone(), asked);
            let asked = serde_json::to_string(&question).unwrap();
            (asked, shows, tokio::spawn(async move { request(&dir, &question).await.unwrap() }))
        });
        let asked: Vec<_> = asked.collect();
        let expect_no_response = || {
            for (asked, _, answer) in &asked {
                assert!(!answer.is_finished(), "{asked} was answered");
            }
        };
        // The first connection and the put to the map wait too.
        wait_for_disk_waiters(&unsynced, asked.len() + 2, expect_no_response);

        // These answers show no write. The server knows a bucket type only once it is durable.
        let status = ControlRequest::BucketTypeStatus { name: "own".into() };
        let reply = request(&dir, &status).await.unwrap();
        assert!(matches!(reply, ControlReply::BucketTypeStatus { state: BucketTypeState::Undefined, .. }), "{reply:?}");
        let reply = request(&dir, &security(&["print-groups"])).await.unwrap();
        assert!(matches!(&reply, ControlReply::Security { text, .. } if text.is_empty()), "{reply:?}");
        for asked in [ControlRequest::Status, ControlRequest::BucketTypeList] {
            request(&dir, &asked).await.unwrap();
        }
        let standby = StandbyRequest { to: "nowhere".into(), ..StandbyRequest::default() };
        let mut fed = send(&dir, &ControlRequest::MapBackup { standby }).await.unwrap();
        assert!(matches!(fed.next().await.unwrap(), ControlReply::MapBackup { .. }));

        expect_no_response();
        server.disk.go_on();
        for (asked, shows, answer) in asked {
            let reply = answer.await.unwrap();
            assert!(shows(&reply), "{asked}: {reply:?}");
        }
        assert!(matches!(putting.await.unwrap(), ControlReply::MapPut { .. }));
    });
    drop(maps);
    assert!(matches!(server.connect().ask(&get("default", "last", "k")), Reply::Get(_)));
}

#[test]
fn top_lists_the_oldest_request_that_was_stuck_on_the_disk_before_it_started() {
    let server = server();
    server.runtime.as_ref().unwrap().block_on(async { serve_control(&server, serve_maps(&server).await.0).await });
    let mut connection = server.connect();
    let client = json!({ "client": connection.stream.local_addr().unwrap().to_string() });
    let running = || {
        let output = ombak().arg("--data-dir").arg(server.data_dir()).args(["top", "--once", "--json"]).output();
        let sample: Json = serde_json::from_slice(&output.unwrap().stdout).unwrap();
        let entries = matching(&sample["running"], &client).into_iter();
        entries.map(|entry| json!([entry["request"], entry["waits_for_durability"]])).collect::<Vec<_>>()
    };
    server.disk.stall();
    for request in [put("default", "b", "stuck", "v"), get("default", "b", "stuck")] {
        connection.send(&frame(request.code().number(), &request.encode()));
    }
    server.disk.wait_until_asked();
    // Other servers in this process may fill the list for a while.
    wait_until("the put is listed", || running() == [json!(["RpbPutReq", true])]);
    server.disk.go_on();
    connection.receive();
    connection.receive();
    assert_eq!(running(), [] as [Json; 0]);
}
