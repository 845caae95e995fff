//! Short functions that make gRPC requests.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use ombak::internals::domain::atomix::fnv1a_32;
use ombak::internals::grpc::generated::atomix::pb::headers::{RequestHeader, ResponseStatus};
use ombak::internals::grpc::generated::atomix::pb::map::map_service_client::MapServiceClient;
use ombak::internals::grpc::generated::atomix::pb::map::{
    BackupRequest, BackupResponse, Digest, Entry, GetRequest, PutRequest, RemoveRequest, Value,
};
use ombak::internals::grpc::generated::atomix::primitive::PrimitiveId;
use ombak::internals::grpc::generated::atomix::protocol::ProtocolId;
use ombak::internals::grpc::generated::ombak::standby::standby_service_client::StandbyServiceClient;
use ombak::internals::grpc::generated::ombak::standby::{KeyDigest, ListDigestsRequest};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Status, Streaming};

/// A test fails if an answer takes longer than this.
pub const PATIENCE: Duration = Duration::from_secs(30);
/// The default number of partitions.
pub const PARTITIONS: u32 = 8;

pub type Client = MapServiceClient<Channel>;

pub async fn connect(address: SocketAddr) -> Client {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap().tcp_nodelay(true);
    MapServiceClient::new(endpoint.connect().await.unwrap())
}

pub fn home(key: &str) -> u32 {
    fnv1a_32(key.as_bytes()) % PARTITIONS + 1
}

pub fn header_of(map: &str, partition: u32) -> Option<RequestHeader> {
    Some(RequestHeader {
        protocol: Some(ProtocolId { namespace: "default".into(), name: "test".into() }),
        primitive: Some(PrimitiveId { name: map.into(), namespace: "app".into() }),
        partition,
    })
}

/// The header of a request about a key of the map `m`.
pub fn header(key: &str) -> Option<RequestHeader> {
    header_of("m", home(key))
}

pub fn value(value: impl AsRef<[u8]>, version: u64) -> Option<Value> {
    Some(Value { value: value.as_ref().to_vec().into(), version })
}

pub async fn put(client: &mut Client, key: &str, bytes: impl AsRef<[u8]>, version: u64) -> Result<u64, Status> {
    let request = PutRequest { header: header(key), key: key.into(), value: value(bytes, version) };
    Ok(client.put(request).await?.into_inner().version)
}

pub async fn get(client: &mut Client, key: &str) -> Result<Option<(Vec<u8>, u64)>, Status> {
    let found = client.get(GetRequest { header: header(key), key: key.into() }).await?.into_inner();
    Ok(found.value.map(|value| (value.value.to_vec(), value.version)))
}

pub async fn remove(client: &mut Client, key: &str, version: u64) -> Result<Option<(Vec<u8>, u64)>, Status> {
    let request = RemoveRequest { header: header(key), key: key.into(), value: value("", version) };
    let removed = client.remove(request).await?.into_inner();
    Ok(removed.value.map(|value| (value.value.to_vec(), value.version)))
}

/// The digest of a key, with its value and version if it exists.
pub type State = (Digest, Option<(Vec<u8>, u64)>);
/// The states of all keys, by partition, map and key.
pub type Everything = BTreeMap<(u32, String, String), State>;

/// The keys of a server with their partitions and maps, also the removed ones.
pub async fn listed(address: SocketAddr) -> Vec<(u32, String, KeyDigest)> {
    let mut standby = StandbyServiceClient::connect(format!("http://{address}")).await.unwrap();
    let mut all = Vec::new();
    for partition in 1..=PARTITIONS {
        let mut after = bytes::Bytes::new();
        loop {
            let page = standby.list_digests(ListDigestsRequest { partition, after }).await.unwrap().into_inner();
            all.extend(
                page.keys
                    .into_iter()
                    .map(|found| (partition, page.maps[found.map as usize].primitive_name.clone(), found)),
            );
            after = page.next;
            if after.is_empty() {
                break;
            }
        }
    }
    all
}

/// Everything that a server has, with removed keys.
pub async fn everything(address: SocketAddr) -> Everything {
    let (mut client, mut all) = (connect(address).await, Everything::new());
    for (partition, map, found) in listed(address).await {
        let header = header_of(&map, partition);
        let value = client.get(GetRequest { header, key: found.key.clone() }).await.unwrap().into_inner().value;
        let value = value.map(|value| (value.value.to_vec(), value.version));
        assert_eq!(found.removed, value.is_none(), "{}", found.key);
        let before = all.insert((partition, map, found.key), (found.digest.unwrap(), value));
        assert!(before.is_none(), "a key is listed twice");
    }
    all
}

pub fn entry(key: &str, bytes: Option<&str>, term: u64, timestamp: u64) -> Entry {
    let value = bytes.and_then(|bytes| value(bytes, timestamp));
    Entry { key: key.into(), value, digest: Some(Digest { term, timestamp }) }
}

/// A request with entries for the map `m`. All of them belong to the same partition.
pub fn request(entries: Vec<Entry>) -> BackupRequest {
    BackupRequest { header: header(&entries[0].key), entries }
}

/// A Backup stream, from the side of the primary.
pub struct Stream {
    pub requests: mpsc::Sender<BackupRequest>,
    pub answers: Streaming<BackupResponse>,
}

impl Stream {
    pub async fn open(client: &mut Client) -> Self {
        let (requests, sent) = mpsc::channel(1);
        let answers = client.backup(ReceiverStream::new(sent)).await.unwrap().into_inner();
        Self { requests, answers }
    }

    pub async fn send(&self, request: BackupRequest) {
        timeout(PATIENCE, self.requests.send(request)).await.unwrap().unwrap();
    }

    /// Returns the status of the next answer, or `None` if the stream ended without an error.
    pub async fn next(&mut self) -> Result<Option<ResponseStatus>, Status> {
        let answer = timeout(PATIENCE, self.answers.message()).await.expect("an answer in time")?;
        Ok(answer.map(|answer| answer.header.unwrap().status()))
    }

    #[track_caller]
    pub fn expect_ok(&mut self) -> impl Future<Output = ()> + '_ {
        let caller = std::panic::Location::caller();
        async move {
            let next = self.next().await;
            assert!(matches!(next, Ok(Some(ResponseStatus::Ok))), "{next:?} at {caller}");
        }
    }

    /// Expects an answer with an error, and then the end of the stream. Returns the reason for the end.
    pub async fn expect_error(mut self) -> Status {
        let next = self.next().await;
        assert!(matches!(next, Ok(Some(ResponseStatus::Error))), "{next:?}");
        self.next().await.expect_err("the stream ends with a reason")
    }
}
