//! A primary's calls to a backup.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};

use crate::api::grpc::error::in_one_line;
use crate::api::grpc::generated::atomix::pb::headers::ResponseStatus;
use crate::api::grpc::generated::atomix::pb::map::map_service_client::MapServiceClient;
use crate::api::grpc::generated::atomix::pb::map::{BackupRequest, BackupResponse};
use crate::api::grpc::generated::ombak::group::group_service_client::GroupServiceClient;
use crate::api::grpc::generated::ombak::group::{ListChangesRequest, MarkRequest};
use crate::api::grpc::header;
use crate::api::grpc::standby::service::from_wire;
use crate::domain::atomix::{Change, KeyState, Partition};
use crate::group::{Backup, Call, Dial, Link, LinkError, Listing, Round};
use crate::security::Logins;
use crate::support::fault;
use crate::support::sorting::DynSort;
use crate::support::tls::{TlsClient, TlsClientFiles};

/// A connection ends if a backup is silent for so long. The backup is out of sync long before.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_ENTRIES_MAX: usize = 256;
/// Only a request with one entry is larger.
const REQUEST_BYTES_MAX: usize = 256 * 1024;
/// A listing has 1 MiB, and one more key with its names.
const LISTING_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Makes the links of a primary. `files` are for backups with TLS, and all members take messages of the same size.
pub(crate) fn dial(files: TlsClientFiles, logins: Logins, message_bytes_max: usize) -> Dial {
    Arc::new(move |link| {
        let (files, logins) = (files.clone(), logins.clone());
        Box::pin(async move {
            match Connection::open(&link, &files, logins, message_bytes_max.min(REQUEST_BYTES_MAX)).await {
                Ok(connection) => link.run(connection).await,
                Err(error) => error,
            }
        })
    })
}

struct Connection {
    call: Call,
    client: GroupServiceClient<Channel>,
    requests: mpsc::Sender<BackupRequest>,
    answers: Streaming<BackupResponse>,
    request_bytes_max: usize,
    /// For a connection without TLS. Security may be enabled at any time.
    logins: Option<Logins>,
}

impl Connection {
    async fn open(
        link: &Link,
        files: &TlsClientFiles,
        logins: Logins,
        request_bytes_max: usize,
    ) -> Result<Self, LinkError> {
        let (to, call) = (link.to(), link.call());
        let logins = (!to.tls).then_some(logins);
        refuse_plain_text(logins.as_ref())?;
        let failed = |error: tonic::transport::Error| LinkError::Other(in_one_line(&error));
        let url = format!("{}://{}", if to.tls { "https" } else { "http" }, to.address);
        let endpoint = Endpoint::from_shared(url).map_err(failed)?.connect_timeout(CONNECT_TIMEOUT).tcp_nodelay(true);
        let channel = if to.tls {
            // The files are read each time, since they may have been renewed.
            let tls = TlsClient::new(files).map_err(|error| LinkError::Other(error.to_string()))?;
            endpoint.connect_with_connector(tls.connector()).await
        } else {
            endpoint.connect().await
        };
        let (channel, (requests, sent)) = (channel.map_err(failed)?, mpsc::channel(64));
        let mut maps = MapServiceClient::new(channel.clone());
        let answers = in_time(maps.backup(request(call, ReceiverStream::new(sent)))).await?.into_inner();
        let client = GroupServiceClient::new(channel).max_decoding_message_size(LISTING_BYTES_MAX);
        Ok(Self { call, client, requests, answers, request_bytes_max, logins })
    }

    /// Each request is for one map.
    fn pack(&self, partition: Partition, mut changes: Vec<Change>, requests: &mut Vec<BackupRequest>) {
        changes.dyn_sort_by(|a, b| a.key.map.cmp(&b.key.map));
        for of_map in changes.chunk_by(|a, b| a.key.map == b.key.map) {
            let mut room_bytes = 0;
            for Change { key, entry, .. } in of_map {
                let entry = header::entry(key, entry.clone());
                // Its tag and its length come before it.
                let entry_bytes = entry.encoded_len() + 6;
                match requests.last_mut() {
                    Some(last) if entry_bytes <= room_bytes && last.entries.len() < REQUEST_ENTRIES_MAX => {
                        room_bytes -= entry_bytes;
                        last.entries.push(entry);
                    }
                    _ => {
                        let first =
                            BackupRequest { header: Some(header::request(partition, &key.map)), entries: vec![entry] };
                        room_bytes = self.request_bytes_max.saturating_sub(first.encoded_len());
                        requests.push(first);
                    }
                }
            }
        }
    }
}

impl Backup for Connection {
    async fn list(&self, partition: Partition, after: Option<u64>, timestamp: u64) -> Result<Listing, LinkError> {
        let asked = request(self.call, ListChangesRequest { partition: partition.number(), after, timestamp });
        let page = in_time(self.client.clone().list_changes(asked)).await?.into_inner();
        let removed: Vec<bool> = page.keys.iter().map(|key| key.removed).collect();
        let keys = from_wire(page.maps, page.keys).map_err(lost)?.into_iter().zip(removed);
        let keys = keys.map(|((key, digest), removed)| KeyState { key, digest, removed }).collect();
        Ok(Listing { keys, next: page.next, has_forgotten: page.has_forgotten })
    }

    async fn send(&mut self, round: Round) -> Result<(), LinkError> {
        refuse_plain_text(self.logins.as_ref())?;
        let mut requests = Vec::new();
        for (partition, changes) in round {
            self.pack(partition, changes, &mut requests);
        }
        if requests.is_empty() {
            requests.push(BackupRequest::default());
        }
        let (count, Self { requests: stream, answers, .. }) = (requests.len(), self);
        let sending = async {
            for request in requests {
                // If the stream has ended, its answers have the reason.
                let _ = stream.send(request).await;
            }
            Ok(())
        };
        let receiving = async {
            let mut kept = 0;
            while kept < count {
                let answer = in_time(answers.message())
                    .await?
                    .ok_or_else(|| LinkError::Other("the replica closed the stream".to_owned()))?;
                // After an error, the next message is the reason.
                kept += usize::from(answer.header.unwrap_or_default().status == ResponseStatus::Ok as i32);
                if kept < count {
                    fault::crash_point("mid-round");
                }
            }
            Ok(())
        };
        try_join(sending, receiving).await.map(drop)
    }

    async fn mark(&self, positions: Vec<u64>, holders: Vec<u64>) -> Result<Vec<u64>, LinkError> {
        let asked = request(self.call, MarkRequest { positions, holders });
        Ok(in_time(self.client.clone().mark(asked)).await?.into_inner().positions)
    }
}

fn refuse_plain_text(logins: Option<&Logins>) -> Result<(), LinkError> {
    match logins.is_some_and(Logins::are_asked_for) {
        true => Err(LinkError::Other(
            "security is enabled on this server, so all group members must use TLS, but the other member has no \
             certificate"
                .to_owned(),
        )),
        false => Ok(()),
    }
}

fn request<T>(call: Call, message: T) -> Request<T> {
    let mut request = Request::new(message);
    header::put_call(request.metadata_mut(), call);
    request
}

async fn in_time<T>(answer: impl Future<Output = Result<T, Status>>) -> Result<T, LinkError> {
    timeout(ANSWER_TIMEOUT, answer)
        .await
        .map_err(|_| LinkError::Other("the request timed out".to_owned()))?
        .map_err(lost)
}

fn lost(status: Status) -> LinkError {
    LinkError::received(status.message())
}
