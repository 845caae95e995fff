//! The stream to a standby that carries the entries of one partition.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::connect::Standby;
use super::error::Lost;
use crate::api::grpc::generated::atomix::pb::headers::ResponseStatus;
use crate::api::grpc::generated::atomix::pb::map::map_service_client::MapServiceClient;
use crate::api::grpc::generated::atomix::pb::map::{BackupRequest, BackupResponse};
use crate::api::grpc::header;
use crate::domain::atomix::Partition;
use crate::domain::atomix::{Change, PageLimits};

/// The limits of one request (`atomix.md#backup-streams`).
pub(super) const REQUEST: PageLimits = PageLimits { entries_max: 256, size_bytes_max: 1024 * 1024 };
/// How long a standby may take to accept a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// The stream of one partition.
pub(super) struct BackupStream {
    pub(super) partition: Partition,
    /// The identity of the standby's data directory. It is 0 for a backup that is not an Ombak server.
    pub(super) node: u64,
    requests: mpsc::Sender<BackupRequest>,
    answers: Streaming<BackupResponse>,
}

/// A request with changes of one map.
pub(super) struct Batch {
    pub(super) request: BackupRequest,
    /// The position of the last change in it.
    pub(super) position: u64,
}

impl BackupStream {
    pub(super) async fn open(standby: Standby, partition: Partition) -> Result<Self, Status> {
        let (requests, sent) = mpsc::channel(1);
        let mut client = MapServiceClient::new(standby);
        let opened = timeout(OPEN_TIMEOUT, client.backup(ReceiverStream::new(sent)));
        let response = opened.await.map_err(|_| Status::unavailable("timed out opening a replication stream"))??;
        let node = header::node(response.metadata());
        Ok(Self { partition, node, requests, answers: response.into_inner() })
    }

    /// Sends a request. If the stream has ended, [`Self::receive`] returns the reason.
    pub(super) async fn send(&self, request: BackupRequest) -> Result<(), Lost> {
        self.requests.send(request).await.map_err(|_| Lost::stream_ended())
    }

    /// Waits for the answer to the oldest unanswered request. It is cancellation safe.
    pub(super) async fn receive(&mut self) -> Result<(), Lost> {
        let answer = self.answers.message().await?.ok_or_else(Lost::stream_ended)?;
        if answer.header.unwrap_or_default().status == ResponseStatus::Error as i32 {
            // After such an answer the standby ends the stream, with the reason as its status.
            return Err(match self.answers.message().await {
                Err(status) => status.into(),
                Ok(_) => Lost::ForNow("the standby failed to store a request".to_owned()),
            });
        }
        Ok(())
    }

    /// Packs changes into requests, in their order. Each request is for one map.
    pub(super) fn batches(&self, changes: Vec<Change>) -> Vec<Batch> {
        let mut batches: Vec<Batch> = Vec::new();
        let mut current = None;
        for Change { position, key, entry } in changes {
            let wire = header::entry(&key, entry);
            match batches.last_mut() {
                Some(batch) if current.as_ref() == Some(&key.map) => {
                    batch.request.entries.push(wire);
                    batch.position = position;
                }
                _ => {
                    let header = Some(header::request(self.partition, &key.map));
                    batches.push(Batch { request: BackupRequest { header, entries: vec![wire] }, position });
                    current = Some(key.map);
                }
            }
        }
        batches
    }
}
