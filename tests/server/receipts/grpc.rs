//! Requests for maps over gRPC, with every method. No reply shows a write before it is synced.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::pin::Pin;
use std::time::Duration;

use ombak::internals::domain::atomix::{self, MapKey, Partitions};
use ombak::internals::engine::atomix::{MapOptions, Maps};
use ombak::internals::grpc::generated::atomix::cluster::JoinClusterRequest;
use ombak::internals::grpc::generated::atomix::cluster::cluster_service_client::ClusterServiceClient;
use ombak::internals::grpc::generated::atomix::partition::JoinPartitionGroupRequest;
use ombak::internals::grpc::generated::atomix::partition::partition_service_client::PartitionServiceClient;
use ombak::internals::grpc::generated::atomix::pb::map::BackupRequest;
use ombak::internals::grpc::generated::ombak::standby::standby_service_client::StandbyServiceClient;
use ombak::internals::grpc::generated::ombak::standby::{FindMissingRequest, KeyDigest, ListDigestsRequest, MapName};
use ombak::internals::grpc::{GrpcOptions, GrpcServer};
use ombak::internals::net::{Listener, Protocol};
use ombak::internals::receipt::Receipt;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use crate::grpc_client::*;
use crate::in_process::InProcess;
use crate::receipts::{server, wait_for_disk_waiters};
use crate::support::{block_on, text, wait_until};

/// Serves the maps in the server's store. It runs on the runtime of the caller.
pub async fn serve_maps(server: &InProcess) -> (Maps, SocketAddr) {
    let options = MapOptions {
        partitions: Partitions::new(NonZeroU32::new(PARTITIONS).unwrap()),
        protocols: vec![],
        key_size_bytes_max: 1024,
        value_size_bytes_max: 1024,
        name_size_bytes_max: 1024,
        tombstone_retention: Duration::from_secs(3600),
        request_timeout: Duration::from_secs(60),
    };
    let maps = Maps::start(server.store.clone(), options).await.unwrap();
    let options = GrpcOptions {
        group_name: "g".into(),
        namespace: String::new(),
        member_name: "m".into(),
        advertised: None,
        partition_auto: false,
        message_size_bytes_max: 1 << 20,
        requests_in_flight_max: 100,
        streams_per_connection_max: 100,
        connections_max: 100,
        open_streams_max: 100,
        entries_per_request_max: 256,
        backup_requests_in_flight_max: 8,
        request_timeout: Duration::from_secs(60),
        drain_timeout: Duration::from_secs(5),
        slow_request: None,
        access_log: false,
    };
    let listener = Listener::bind(Protocol::Grpc, "127.0.0.1:0", None).await.unwrap();
    let grpc = GrpcServer::new(listener, maps.clone(), options);
    let address = grpc.address();
    tokio::spawn(grpc.serve(CancellationToken::new()));
    (maps, address)
}

/// The value of a key in the map `m`, whether it is durable or not.
pub fn visible_value(maps: &Maps, key: &'static str, receipt: &mut Receipt) -> Option<String> {
    let map = atomix::MapName {
        protocol_namespace: "default".into(),
        protocol_name: "test".into(),
        primitive_namespace: "app".into(),
        primitive_name: "m".into(),
    };
    let partition = maps.find(home(key), &map).unwrap();
    let found = block_on(maps.get(partition, &MapKey { map, key: key.into() }, receipt));
    found.unwrap().map(|found| text(&found.value))
}

/// A key in another partition than `foo`. Each partition has its own terms.
const OTHER: &str = "other";

#[test]
fn no_method_tells_of_what_is_not_synced() {
    let server = server();
    server.runtime.as_ref().unwrap().block_on(async {
        let (maps, address) = serve_maps(&server).await;
        let mut client = connect(address).await;
        let mut standby = StandbyServiceClient::connect(format!("http://{address}")).await.unwrap();
        assert_ne!(home("foo"), home(OTHER));
        put(&mut client, "gone", "old", 0).await.unwrap();
        put(&mut client, "kept", "old", 0).await.unwrap();
        // This stream belongs to a primary. The next mutation here makes this server the primary instead.
        let mut replaced = Stream::open(&mut client).await;
        replaced.send(request(vec![entry("foo", Some("theirs"), 3, 40)])).await;
        replaced.expect_ok().await;

        server.disk.stall();
        let written = [("foo", "new"), (OTHER, "new")].map(|(key, value)| {
            let mut client = client.clone();
            tokio::spawn(async move { put(&mut client, key, value, 0).await.unwrap() })
        });
        let removed = tokio::spawn({
            let mut client = client.clone();
            async move { remove(&mut client, "gone", 0).await.unwrap() }
        });
        let mut unsynced = Receipt::default();
        for (key, value) in [("foo", Some("new")), (OTHER, Some("new")), ("gone", None)] {
            wait_until("the write is visible", || visible_value(&maps, key, &mut unsynced).as_deref() == value);
        }

        type Answer = Pin<Box<dyn Future<Output = ()> + Send>>;
        let [mut a, mut b, mut c, mut d, mut e, mut f, mut g] = std::array::from_fn(|_| client.clone());
        let [mut listing, mut finding] = std::array::from_fn(|_| standby.clone());
        let asked: Vec<(&str, Answer)> = vec![
            ("get", Box::pin(async move { assert_eq!(get(&mut a, OTHER).await.unwrap(), Some((b"new".to_vec(), 1))) })),
            ("get of what was removed", Box::pin(async move { assert_eq!(get(&mut b, "gone").await.unwrap(), None) })),
            ("put", Box::pin(async move { assert!(put(&mut c, "own", "v", 0).await.is_ok()) })),
            (
                "refused put",
                Box::pin(async move {
                    assert_eq!(put(&mut d, OTHER, "v", 7).await.unwrap_err().code(), Code::PermissionDenied);
                }),
            ),
            ("remove", Box::pin(async move { assert!(remove(&mut e, "kept", 0).await.is_ok()) })),
            (
                "remove of what was removed",
                Box::pin(async move { assert_eq!(remove(&mut f, "gone", 0).await.unwrap(), None) }),
            ),
            (
                "refused remove",
                Box::pin(async move {
                    assert_eq!(remove(&mut g, OTHER, 7).await.unwrap_err().code(), Code::PermissionDenied);
                }),
            ),
            (
                "backup of a stale term",
                Box::pin(async move {
                    replaced.send(request(vec![entry("foo", Some("late"), 3, 60)])).await;
                    let status = replaced.expect_error().await;
                    assert_eq!((status.code(), status.message()), (Code::FailedPrecondition, "stale term"));
                }),
            ),
            (
                "list of digests",
                Box::pin(async move {
                    let request = ListDigestsRequest { partition: home(OTHER), after: Default::default() };
                    let listed = listing.list_digests(request).await.unwrap().into_inner();
                    assert!(listed.keys.iter().any(|key| key.key == OTHER));
                }),
            ),
            (
                "find missing",
                Box::pin(async move {
                    let digest = entry(OTHER, None, 1, 1).digest;
                    let keys = vec![KeyDigest { map: 0, key: OTHER.into(), digest, removed: false }];
                    let map = MapName {
                        protocol_namespace: "default".into(),
                        protocol_name: "test".into(),
                        primitive_namespace: "app".into(),
                        primitive_name: "m".into(),
                    };
                    let request = FindMissingRequest { partition: home(OTHER), maps: vec![map], keys };
                    assert_eq!(finding.find_missing(request).await.unwrap().into_inner().missing, [0; 0]);
                }),
            ),
        ];
        let asked: Vec<_> = asked.into_iter().map(|(name, answer)| (name, tokio::spawn(answer))).collect();
        let expect_no_response = || {
            for (name, answer) in &asked {
                assert!(!answer.is_finished(), "{name} was answered");
            }
        };
        // The three writes wait too.
        wait_for_disk_waiters(&unsynced, asked.len() + 3, expect_no_response);

        // These methods report members and terms. A barrier concerns only the stream.
        let mut groups = PartitionServiceClient::connect(format!("http://{address}")).await.unwrap();
        let joined = groups.join_partition_group(JoinPartitionGroupRequest::default()).await.unwrap();
        let group = joined.into_inner().message().await.unwrap().unwrap().group.unwrap();
        let foo = home("foo") as usize - 1;
        assert_eq!(group.partitions[foo].term, 3, "the term that the first mutation began is not synced");
        let mut clusters = ClusterServiceClient::connect(format!("http://{address}")).await.unwrap();
        let joined = clusters.join_cluster(JoinClusterRequest::default()).await.unwrap();
        assert!(joined.into_inner().message().await.unwrap().is_some());
        let mut stream = Stream::open(&mut client).await;
        stream.send(BackupRequest::default()).await;
        stream.expect_ok().await;
        drop(standby.list_digests(ListDigestsRequest { partition: 99, after: Default::default() }).await.unwrap_err());

        expect_no_response();
        server.disk.go_on();
        for (name, answer) in asked {
            answer.await.unwrap_or_else(|error| panic!("{name}: {error}"));
        }
        for written in written {
            written.await.unwrap();
        }
        assert!(removed.await.unwrap().is_some());
    });
}
