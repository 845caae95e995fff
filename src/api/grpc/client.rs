//! A client of the maps, with which commands reach the primary of a partition.

use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;
use tokio::time::timeout;
use tonic::{Response, Status};

use super::generated::atomix::pb::map::map_service_client::MapServiceClient;
use super::generated::atomix::pb::map::{GetRequest, PutRequest, RemoveRequest, Value};
use super::generated::ombak::standby::ListDigestsRequest;
use super::generated::ombak::standby::standby_service_client::StandbyServiceClient;
use super::header;
use super::standby::feed::{Connector, FeedLogin, FeedOptions, Standby};
use super::standby::service::from_wire;
use crate::domain::atomix::{MapKey, Partition, Versioned};
use crate::support::tls::TlsClient;

/// A member that hangs ends no request by itself.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a request follows a refusal that names another primary.
const REDIRECTS_MAX: usize = 2;

#[derive(Debug, Error)]
#[error("the primary at {address}: {reason}")]
pub(crate) struct ClientError {
    address: String,
    reason: String,
}

/// Calls the member at an address, or the primary that it names.
pub(crate) struct MapClient {
    options: FeedOptions,
    connection: Option<Standby>,
}

impl MapClient {
    /// This does not connect yet.
    pub(crate) fn new(address: String, tls: Option<TlsClient>, login: FeedLogin) -> Self {
        Self { options: FeedOptions { to: address, compare_all: false, replace: false, tls, login }, connection: None }
    }

    pub(crate) async fn get(&mut self, partition: Partition, key: &MapKey) -> Result<Option<Versioned>, ClientError> {
        let request = GetRequest { header: Some(header::request(partition, &key.map)), key: header::text(&key.key) };
        Ok(self.call(async |to| maps(to).get(request.clone()).await).await?.value.map(versioned))
    }

    /// Stores a value if the key has its version, or that is 0. Returns the new version.
    pub(crate) async fn put(
        &mut self,
        partition: Partition,
        key: &MapKey,
        value: Versioned,
    ) -> Result<u64, ClientError> {
        let (header, value) = (Some(header::request(partition, &key.map)), Some(header::value(value)));
        let request = PutRequest { header, key: header::text(&key.key), value };
        Ok(self.call(async |to| maps(to).put(request.clone()).await).await?.version)
    }

    /// Removes a key if it has this version, or that is 0. Returns what it held.
    pub(crate) async fn remove(
        &mut self,
        partition: Partition,
        key: &MapKey,
        version: u64,
    ) -> Result<Option<Versioned>, ClientError> {
        let (header, value) = (Some(header::request(partition, &key.map)), Some(Value { version, ..Value::default() }));
        let request = RemoveRequest { header, key: header::text(&key.key), value };
        Ok(self.call(async |to| maps(to).remove(request.clone()).await).await?.value.map(versioned))
    }

    /// A page of the keys of all maps in a partition, and where the next one begins. That is empty after the last.
    pub(crate) async fn keys(
        &mut self,
        partition: Partition,
        after: Bytes,
    ) -> Result<(Vec<MapKey>, Bytes), ClientError> {
        let request = ListDigestsRequest { partition: partition.number(), after };
        let list = async |to| {
            StandbyServiceClient::new(to).max_decoding_message_size(usize::MAX).list_digests(request.clone()).await
        };
        let mut page = self.call(list).await?;
        page.keys.retain(|key| !key.removed);
        let keys = from_wire(page.maps, page.keys).map_err(|status| self.error(status.message()))?;
        Ok((keys.into_iter().map(|(key, _)| key).collect(), page.next))
    }

    async fn call<T>(&mut self, send: impl AsyncFn(Standby) -> Result<Response<T>, Status>) -> Result<T, ClientError> {
        let mut redirects = 0;
        loop {
            let connection = self.connect().await?;
            let status = match timeout(ANSWER_TIMEOUT, send(connection)).await {
                Ok(Ok(answer)) => return Ok(answer.into_inner()),
                Ok(Err(status)) => status,
                Err(_) => return Err(self.error("the request timed out: outcome unknown")),
            };
            // Only a request that was not begun gets this address.
            let Some(primary) = header::primary(status.metadata()).filter(|_| redirects < REDIRECTS_MAX) else {
                // A status with a source is not the server's, but that of a broken connection.
                let is_broken = std::error::Error::source(&status).is_some();
                return Err(self.error(if is_broken {
                    "the connection was lost: outcome unknown"
                } else {
                    status.message()
                }));
            };
            (self.options.to, self.connection) = (primary.to_owned(), None);
            redirects += 1;
        }
    }

    async fn connect(&mut self) -> Result<Standby, ClientError> {
        if let Some(connection) = &self.connection {
            return Ok(connection.clone());
        }
        let connector = Connector::new(&self.options).map_err(|error| self.error(error))?;
        let connection = connector.connect().await.map_err(|reason| self.error(reason))?;
        Ok(self.connection.insert(connection).clone())
    }

    fn error(&self, reason: impl ToString) -> ClientError {
        ClientError { address: self.options.to.clone(), reason: reason.to_string() }
    }
}

/// The primary has limited the size of a value when it took it.
fn maps(connection: Standby) -> MapServiceClient<Standby> {
    MapServiceClient::new(connection).max_decoding_message_size(usize::MAX)
}

fn versioned(Value { value, version }: Value) -> Versioned {
    Versioned { value, version }
}
