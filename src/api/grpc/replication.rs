//! The server's side of a Backup stream. Each request is answered once, in order, when its entries are durable.
//!
//! Requests that arrive during a commit are committed together after it. Their number and size are limited. When the
//! limit is reached, or when the sender does not read its answers, the server reads no further requests. The flow
//! control of HTTP/2 then stops the sender.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;
use tonic::{Code, Status, Streaming};

use super::error::{settled, status, usual};
use super::generated::atomix::pb::map::{BackupRequest, BackupResponse};
use super::header;
use super::login::permit;
use super::options::GrpcOptions;
use super::streams::{self, Streams};
use super::target::Target;
use crate::domain::atomix::Partition;
use crate::engine::atomix::{Entries, Maps};
use crate::security::{Access, Permission};
use crate::support::receipt::Receipt;

/// The size in bytes at which a group of requests takes no further one.
const TOGETHER_SIZE_BYTES_MAX: usize = 1024 * 1024;

/// Stores the entries that a primary sends over one stream.
pub(super) struct Backup {
    pub(super) sender: Access,
    pub(super) maps: Maps,
    pub(super) options: Arc<GrpcOptions>,
    pub(super) streams: Streams,
}

type Answers = streams::Answers<BackupResponse>;

impl Backup {
    /// Answers requests until the peer ends the stream, a request is refused, or the server stops.
    pub(super) async fn run(self, mut requests: Streaming<BackupRequest>, answers: Answers) -> Result<(), Status> {
        let answers = &answers;
        loop {
            let first = tokio::select! {
                status = self.streams.stopped() => return Err(status),
                () = answers.closed() => return Ok(()),
                first = requests.message() => first,
            };
            let first = match first {
                Ok(Some(first)) => first,
                Ok(None) => return Ok(()),
                Err(status) => return unreadable(status, answers).await,
            };
            let mut size_bytes = stored_bytes(&first);
            let mut arrived = vec![first];
            let mut ended = None;
            while arrived.len() < self.options.backup_requests_in_flight_max && size_bytes < TOGETHER_SIZE_BYTES_MAX {
                tokio::select! {
                    biased;
                    next = requests.message() => match next {
                        Ok(Some(next)) => {
                            size_bytes += stored_bytes(&next);
                            arrived.push(next);
                        }
                        Ok(None) => ended = Some(Ok(())),
                        Err(status) => ended = Some(Err(status)),
                    },
                    () = std::future::ready(()) => break,
                }
                if ended.is_some() {
                    break;
                }
            }
            self.take_in(arrived, answers).await?;
            match ended {
                None => {}
                Some(Ok(())) => return Ok(()),
                Some(Err(status)) => return unreadable(status, answers).await,
            }
        }
    }

    /// Commits requests and answers them. The first invalid one ends the stream, and those after it are ignored.
    async fn take_in(&self, arrived: Vec<BackupRequest>, answers: &Answers) -> Result<(), Status> {
        // Consecutive requests for the same partition are committed together.
        let mut run: Option<(Partition, Vec<Entries>)> = None;
        for request in arrived {
            match self.check(request) {
                Ok(Checked::Barrier) => {
                    self.commit(run.take(), answers).await?;
                    answer(answers, header_of(true)).await?;
                }
                Ok(Checked::Entries(partition, entries)) => match &mut run {
                    Some((of, requests)) if *of == partition => requests.push(entries),
                    _ => {
                        self.commit(run.take(), answers).await?;
                        run = Some((partition, vec![entries]));
                    }
                },
                Ok(Checked::Split(parts)) => {
                    self.commit(run.take(), answers).await?;
                    let stored = self.store_parts(parts).await;
                    answer(answers, header_of(stored.is_ok())).await?;
                    stored?;
                }
                Err(status) => {
                    self.commit(run.take(), answers).await?;
                    answer(answers, header_of(false)).await?;
                    return Err(status);
                }
            }
        }
        self.commit(run, answers).await
    }

    async fn commit(&self, run: Option<(Partition, Vec<Entries>)>, answers: &Answers) -> Result<(), Status> {
        let Some((partition, requests)) = run else { return Ok(()) };
        let count = requests.len();
        let stored = self.store(partition, requests).await;
        let stored_count = stored.as_ref().map_or(0, |count| *count);
        for _ in 0..stored_count {
            answer(answers, header_of(true)).await?;
        }
        if stored_count < count {
            answer(answers, header_of(false)).await?;
            return Err(stored.err().unwrap_or_else(stale_term));
        }
        Ok(())
    }

    /// Stores one request partition by partition. After a failure, the earlier partitions keep their entries.
    async fn store_parts(&self, parts: BTreeMap<Partition, Entries>) -> Result<(), Status> {
        for (partition, entries) in parts {
            if self.store(partition, vec![entries]).await? == 0 {
                return Err(stale_term());
            }
        }
        Ok(())
    }

    /// Stores requests durably, stopping at the first one with a stale term. Returns how many were stored.
    async fn store(&self, partition: Partition, requests: Vec<Entries>) -> Result<usize, Status> {
        let mut receipt = Receipt::default();
        let applied = self.maps.apply(partition, requests, &mut receipt).await;
        settled(applied, receipt).await.map(|applied| applied.requests).map_err(|error| {
            let status = status(&error);
            let internal = matches!(status.code(), Code::Unknown | Code::DataLoss);
            if internal { Status::internal(error.to_string()) } else { status }
        })
    }

    /// Checks a whole request before any part of it is stored.
    fn check(&self, request: BackupRequest) -> Result<Checked, Status> {
        let BackupRequest { header, entries } = request;
        if header.is_none() && entries.is_empty() {
            return Ok(Checked::Barrier);
        }
        let target = Target::of(header, self.options.partition_auto);
        // The permission is checked for each request, so that a revoke ends the stream.
        permit(&self.sender, Permission::ATOMIX_BACKUP, &target.map)?;
        let entries_max = self.options.entries_per_request_max;
        if entries.len() > entries_max {
            return Err(Status::resource_exhausted(format!(
                "too many entries: a request is limited to {entries_max} entries"
            )));
        }
        // The map must exist even if there are no entries. Every map has a partition 1.
        let found = self.maps.find(target.partition.unwrap_or(1), &target.map);
        let found = found.map_err(|error| target.status(&self.maps, &error))?;
        let named = target.partition.map(|_| found);

        let mut parts = BTreeMap::<Partition, Entries>::new();
        for entry in entries {
            let (key, entry) = header::parse_entry(&target.map, entry)?;
            let partition = named.unwrap_or_else(|| self.maps.partitions().home_of(&key.key));
            self.maps.check_entry(partition.number(), &key, &entry).map_err(|error| status(&error))?;
            parts.entry(partition).or_default().push((key, entry));
        }
        if parts.len() > 1 {
            return Ok(Checked::Split(parts));
        }
        Ok(parts.pop_first().map_or(Checked::Barrier, |(partition, entries)| Checked::Entries(partition, entries)))
    }
}

/// The approximate size of a request in the store, where each entry has the names of the header.
fn stored_bytes(request: &BackupRequest) -> usize {
    let header_bytes = request.header.as_ref().map_or(0, Message::encoded_len);
    request.encoded_len().saturating_add(header_bytes.saturating_mul(request.entries.len()))
}

/// Ends a stream whose next request cannot be read. If the request is too large, it still gets an answer.
async fn unreadable(status: Status, answers: &Answers) -> Result<(), Status> {
    let status = usual(status);
    if status.code() == Code::ResourceExhausted {
        answer(answers, header_of(false)).await?;
    }
    Err(status)
}

/// A valid request.
enum Checked {
    Barrier,
    Entries(Partition, Entries),
    /// Entries for several partitions, from a request that does not name one.
    Split(BTreeMap<Partition, Entries>),
}

/// The message that tells a primary that it has been replaced.
pub(super) const STALE_TERM: &str = "stale term";

fn stale_term() -> Status {
    Status::failed_precondition(STALE_TERM)
}

fn header_of(kept: bool) -> BackupResponse {
    BackupResponse { header: if kept { header::ok() } else { header::error() } }
}

/// Sends an answer. This waits while the peer does not read.
async fn answer(answers: &Answers, response: BackupResponse) -> Result<(), Status> {
    answers.send(Ok(response)).await.map_err(|_| Status::cancelled("the peer disconnected"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::grpc::generated::atomix::pb::headers::RequestHeader;
    use crate::api::grpc::generated::atomix::pb::map::Entry as WireEntry;
    use crate::api::grpc::generated::atomix::primitive::PrimitiveId;

    #[test]
    fn a_small_request_with_long_names_fills_a_group() {
        let primitive = Some(PrimitiveId { name: "n".repeat(4096), namespace: String::new() });
        let header = Some(RequestHeader { primitive, ..RequestHeader::default() });
        let request = |entries| BackupRequest { header: header.clone(), entries: vec![WireEntry::default(); entries] };
        assert!(stored_bytes(&request(1)) < TOGETHER_SIZE_BYTES_MAX);
        assert!(stored_bytes(&request(256)) > TOGETHER_SIZE_BYTES_MAX);
    }
}
