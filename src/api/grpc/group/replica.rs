//! A backup's answers to its primary: the Backup stream and `GroupService`.

use std::collections::HashSet;

use futures_util::future::try_join;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status, Streaming};

use crate::api::grpc::error::usual;
use crate::api::grpc::generated::atomix::pb::map::{BackupRequest, BackupResponse};
use crate::api::grpc::generated::ombak::group::group_service_server::GroupService;
use crate::api::grpc::generated::ombak::group::{ListChangesRequest, ListChangesResponse, MarkRequest, MarkResponse};
use crate::api::grpc::header;
use crate::api::grpc::login::permit_member;
use crate::api::grpc::standby::service::to_wire;
use crate::api::grpc::streams::{Answers, Streams};
use crate::domain::atomix::{Partition, Partitions};
use crate::engine::atomix::Entries;
use crate::group::{Follower, Group, LinkError, RejectedCall};
use crate::support::receipt::Receipt;

/// The requests of a stream that wait for the disk or for the primary to read their answers.
const REQUESTS_IN_FLIGHT_MAX: usize = 1024;

#[derive(Clone)]
pub(in crate::api::grpc) struct GroupServer {
    pub(in crate::api::grpc) group: Group,
    pub(in crate::api::grpc) partitions: Partitions,
    /// Clients cannot use these up.
    pub(in crate::api::grpc) streams: Streams,
}

impl GroupServer {
    async fn follow(&self, metadata: &MetadataMap, extensions: &Extensions) -> Result<Follower, Status> {
        let bare = || {
            Status::failed_precondition("this server is a member of a group, and accepts entries only from its primary")
        };
        let follower = self.group.follow(header::call(metadata).ok_or_else(bare)?).await.map_err(rejected)?;
        permit_member(extensions, &follower.primary)?;
        Ok(follower)
    }

    /// Opens the stream of a primary.
    pub(in crate::api::grpc) async fn open(
        &self,
        request: Request<Streaming<BackupRequest>>,
    ) -> Result<ReceiverStream<Result<BackupResponse, Status>>, Status> {
        let (metadata, extensions, requests) = request.into_parts();
        let (follower, server) = (self.follow(&metadata, &extensions).await?, self.clone());
        let stream = follower.open().await;
        self.streams.open(REQUESTS_IN_FLIGHT_MAX, |answers| async move {
            let (receipts, waiting) = mpsc::channel(REQUESTS_IN_FLIGHT_MAX);
            tokio::select! {
                status = server.streams.stopped() => Err(status),
                () = answers.closed() => Ok(()),
                ended = try_join(server.store(follower, &extensions, stream, requests, receipts), answer(waiting, &answers)) => ended.map(drop),
            }
        })
    }

    /// Stores each request, and does not wait for the disk. A request that is refused is the last.
    async fn store(
        &self,
        follower: Follower,
        extensions: &Extensions,
        stream: u64,
        mut requests: Streaming<BackupRequest>,
        receipts: mpsc::Sender<Result<Receipt, Status>>,
    ) -> Result<(), Status> {
        while let Some(request) = requests.message().await.transpose() {
            let storing = async {
                // Security may have been enabled since the stream was opened.
                permit_member(extensions, &follower.primary)?;
                let stored = follower.store(stream, self.parse(request.map_err(usual)?)?).await;
                // This comes second, so that it also covers a request without entries, and names the reason of a refusal.
                follower.check().map_err(rejected)?;
                stored.map_err(failed)
            };
            let stored = storing.await;
            let is_last = stored.is_err();
            if receipts.send(stored).await.is_err() || is_last {
                break;
            }
        }
        Ok(())
    }

    /// The limits on sizes do not count here: the primary has taken the entries, and a backup must have them.
    fn parse(&self, request: BackupRequest) -> Result<Option<(Partition, Entries)>, Status> {
        if request.entries.is_empty() {
            return Ok(None);
        }
        let (number, map) = header::parse(request.header);
        let partition = self.partition(number)?;
        let parse = |entry| header::parse_entry(&map, entry);
        let entries: Entries = request.entries.into_iter().map(parse).collect::<Result<_, _>>()?;
        let mut keys = HashSet::new();
        for (key, entry) in &entries {
            if !entry.digest.is_sound() || self.partitions.home_of(&key.key) != partition || !keys.insert(&key.key) {
                return Err(Status::invalid_argument(
                    "malformed entry: a replicated entry has an invalid digest, belongs to another partition, or \
                     repeats a key",
                ));
            }
        }
        Ok(Some((partition, entries)))
    }

    fn partition(&self, number: u32) -> Result<Partition, Status> {
        self.partitions.get(number).ok_or_else(|| Status::not_found("there is no such partition"))
    }
}

/// Answers each request, in order, once it is on disk.
async fn answer(
    mut waiting: mpsc::Receiver<Result<Receipt, Status>>,
    answers: &Answers<BackupResponse>,
) -> Result<(), Status> {
    while let Some(stored) = waiting.recv().await {
        let kept = async { stored?.await.map_err(|error| Status::internal(error.to_string())) }.await;
        let header = if kept.is_ok() { header::ok() } else { header::error() };
        answers.send(Ok(BackupResponse { header })).await.map_err(|_| Status::cancelled("the peer disconnected"))?;
        kept?;
    }
    Ok(())
}

#[tonic::async_trait]
impl GroupService for GroupServer {
    async fn list_changes(
        &self,
        request: Request<ListChangesRequest>,
    ) -> Result<Response<ListChangesResponse>, Status> {
        let (metadata, extensions, ListChangesRequest { partition, after, timestamp }) = request.into_parts();
        let follower = self.follow(&metadata, &extensions).await?;
        let listing = follower.list(self.partition(partition)?, after, timestamp).await.map_err(failed)?;
        let (maps, keys) = to_wire(&listing.keys);
        Ok(Response::new(ListChangesResponse { maps, keys, next: listing.next, has_forgotten: listing.has_forgotten }))
    }

    async fn mark(&self, request: Request<MarkRequest>) -> Result<Response<MarkResponse>, Status> {
        let (metadata, extensions, MarkRequest { positions, holders }) = request.into_parts();
        let follower = self.follow(&metadata, &extensions).await?;
        Ok(Response::new(MarkResponse { positions: follower.mark(&positions, &holders).await.map_err(failed)? }))
    }
}

fn rejected(rejection: RejectedCall) -> Status {
    Status::failed_precondition(rejection.to_string())
}

fn failed(error: LinkError) -> Status {
    Status::unavailable(error.to_string())
}
