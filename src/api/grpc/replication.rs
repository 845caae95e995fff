//! The server's side of a Backup stream. Each request is answered once, in order, when its entries are durable.
//!
//! Requests that arrive during a commit are committed together after it. Their number and size are limited. When the
//! limit is reached, or when the sender does not read its answers, the server reads no further requests. The flow
//! control of HTTP/2 then stops the sender.

use std::sync::Arc;

use prost::Message;
use tonic::{Code, Status, Streaming};

use super::error::{settled, status, usual};
use super::generated::atomix::pb::map::{BackupRequest, BackupResponse, Entry as WireEntry};
use super::header;
use super::login::permit;
use super::options::GrpcOptions;
use super::streams::{self, Streams};
use crate::domain::atomix::{MapEntry, MapKey, MapName, Partition};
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
        let mut receipt = Receipt::default();
        let applied = self.maps.apply(partition, requests, &mut receipt).await;
        let applied = match settled(applied, receipt).await {
            Ok(applied) => applied,
            Err(error) => {
                answer(answers, header_of(false)).await?;
                let status = status(&error);
                let internal = matches!(status.code(), Code::Unknown | Code::DataLoss);
                return Err(if internal { Status::internal(error.to_string()) } else { status });
            }
        };
        for _ in 0..applied.requests {
            answer(answers, header_of(true)).await?;
        }
        if applied.requests < count {
            answer(answers, header_of(false)).await?;
            return Err(Status::failed_precondition("stale term"));
        }
        Ok(())
    }

    /// Checks a whole request before any part of it is stored.
    fn check(&self, request: BackupRequest) -> Result<Checked, Status> {
        let BackupRequest { header, entries } = request;
        let is_bare = header.is_none();
        let (number, map) = header::parse(header);
        // The permission is checked for each request, so that a revoke ends the stream.
        if !is_bare || !entries.is_empty() {
            permit(&self.sender, Permission::ATOMIX_BACKUP, &map)?;
        }
        if entries.is_empty() {
            // A barrier concerns the whole stream. If it names a map, that must exist.
            if !is_bare {
                self.maps.find(number, &map).map_err(|error| status(&error))?;
            }
            return Ok(Checked::Barrier);
        }
        let entries_max = self.options.entries_per_request_max;
        if entries.len() > entries_max {
            return Err(Status::resource_exhausted(format!("a request may have {entries_max} entries")));
        }
        let partition = self.maps.find(number, &map).map_err(|error| status(&error))?;
        let parse = |entry| self.parse(number, &map, entry);
        Ok(Checked::Entries(partition, entries.into_iter().map(parse).collect::<Result<_, _>>()?))
    }

    fn parse(&self, number: u32, map: &MapName, entry: WireEntry) -> Result<(MapKey, MapEntry), Status> {
        let (key, entry) = header::parse_entry(map, entry)?;
        self.maps.check_entry(number, &key, &entry).map_err(|error| status(&error))?;
        Ok((key, entry))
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
}

fn header_of(kept: bool) -> BackupResponse {
    BackupResponse { header: if kept { header::ok() } else { header::error() } }
}

/// Sends an answer. This waits while the peer does not read.
async fn answer(answers: &Answers, response: BackupResponse) -> Result<(), Status> {
    answers.send(Ok(response)).await.map_err(|_| Status::cancelled("the peer left"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::grpc::generated::atomix::pb::headers::RequestHeader;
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
