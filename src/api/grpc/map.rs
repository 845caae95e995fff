//! `MapService`, with one function for each call.

use std::sync::Arc;
use std::time::Duration;

use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use super::error::{read_status, refused, settled, status};
use super::generated::atomix::pb::headers::RequestHeader;
use super::generated::atomix::pb::map::map_service_server::{MapService, SERVICE_NAME as MAP_SERVICE};
use super::generated::atomix::pb::map::{
    BackupRequest, BackupResponse, GetRequest, GetResponse, PutRequest, PutResponse, RemoveRequest, RemoveResponse,
};
use super::group::GroupServer;
use super::login::{permit, sender};
use super::options::GrpcOptions;
use super::replication::Backup;
use super::streams::Streams;
use super::target::Target;
use super::{header, large_answers, monitored};
use crate::domain::atomix::{Condition, MapKey, Partition, Versioned};
use crate::engine::atomix::{MapError, Maps};
use crate::security::{Access, Permission};
use crate::support::budget::{Allowance, NoMemory, Pool};
use crate::support::receipt::{Receipt, StoreError};

pub(super) struct MapServer {
    pub(super) maps: Maps,
    pub(super) options: Arc<GrpcOptions>,
    pub(super) streams: Streams,
    pub(super) health: HealthReporter,
    pub(super) group: Option<GroupServer>,
    pub(super) answers: Pool,
}

impl MapServer {
    /// Finds the partition and key of a request, and checks the sender's permission.
    fn locate(
        &self,
        sender: &Access,
        permission: Permission,
        header: Option<RequestHeader>,
        key: String,
    ) -> Result<(Partition, MapKey), Status> {
        let target = Target::of(header, self.options.partition_auto);
        permit(sender, permission, &target.map)?;
        target.locate(&self.maps, key)
    }

    /// Returns the term in which a member of a group serves a request.
    fn admit(&self, partition: Partition) -> Result<Option<u64>, Status> {
        self.maps.admit_to(partition).map_err(|refusal| refused(&refusal, self.maps.group_term()))
    }

    /// The reason, if an error is the refusal of a member.
    fn refusal(&self, partition: Partition, error: &MapError) -> Option<Status> {
        self.maps.refusal(partition, error).map(|refusal| refused(&refusal, self.maps.group_term()))
    }

    /// An answer. That of a member says who has given it, and in which term.
    fn answer<T>(&self, term: Option<u64>, message: T) -> Response<T> {
        let mut response = Response::new(message);
        if let Some(term) = term {
            header::put_node(response.metadata_mut(), self.maps.node());
            header::put_term(response.metadata_mut(), term);
        }
        response
    }

    /// An answer with a value, for which `memory` was taken.
    fn answer_within<T>(&self, term: Option<u64>, message: T, mut memory: Allowance) -> Response<T> {
        let mut response = self.answer(term, message);
        large_answers::hold(response.extensions_mut(), memory.hand_over());
        response
    }

    /// The memory for one answer. The deadline of the request ends its waits.
    fn allowance(&self) -> Allowance {
        Allowance::new(&self.answers, Duration::MAX)
    }

    /// The status for a failed mutation. If the store takes no more writes, this also reports it to the health service.
    async fn refuse(&self, partition: Partition, error: MapError) -> Status {
        use StoreError::{Closed, Failed, ReadOnly};
        // A full disk may pass, so the regular health check reports it.
        if matches!(&error, MapError::Store(error @ (Closed | Failed { .. } | ReadOnly { .. })) if !error.is_disk_full())
        {
            for service in ["", MAP_SERVICE] {
                self.health.set_service_status(service, ServingStatus::NotServing).await;
            }
        }
        self.refusal(partition, &error).unwrap_or_else(|| status(&error))
    }
}

fn value_bytes(found: Option<&Versioned>) -> usize {
    found.map_or(0, |found| found.value.len())
}

fn no_memory(error: NoMemory) -> Status {
    Status::resource_exhausted(StoreError::from(error).to_string())
}

#[tonic::async_trait]
impl MapService for MapServer {
    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let sender = sender(request.extensions())?;
        monitored::note(&request, |put| (&put.header, &put.key, &put.value));
        let PutRequest { header, key, value } = request.into_inner();
        let (partition, key) = self.locate(&sender, Permission::ATOMIX_PUT, header, key)?;
        let term = self.admit(partition)?;
        // A missing value counts as empty (`atomix.md#operations`).
        let value = value.unwrap_or_default();
        let condition = Condition::of_version(value.version);
        let mut receipt = Receipt::default();
        let put = self.maps.put(partition, key, value.value, condition, &mut receipt).await;
        let version = match settled(put, receipt).await {
            Ok(version) => version,
            Err(error) => return Err(self.refuse(partition, error).await),
        };
        Ok(self.answer(term, PutResponse { header: header::ok(), version }))
    }

    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let sender = sender(request.extensions())?;
        monitored::note(&request, |get| (&get.header, &get.key, &None));
        let GetRequest { header, key } = request.into_inner();
        let (partition, key) = self.locate(&sender, Permission::ATOMIX_GET, header, key)?;
        self.maps.check_fresh().map_err(|error| status(&error))?;
        let mut memory = self.allowance();
        loop {
            let term = self.admit(partition)?;
            let mut receipt = Receipt::default();
            let found = self.maps.get(partition, &key, &mut receipt).await;
            // The size is known only now. The value is not held while its memory is waited for.
            let size_bytes = value_bytes(found.as_ref().ok().and_then(Option::as_ref));
            if memory.try_take(size_bytes) {
                let found = settled(found, receipt).await;
                let found =
                    found.map_err(|error| self.refusal(partition, &error).unwrap_or_else(|| read_status(&error)))?;
                let answer = GetResponse { header: header::ok(), value: found.map(header::value) };
                return Ok(self.answer_within(term, answer, memory));
            }
            drop(found);
            memory.make_room(size_bytes).await.map_err(no_memory)?;
        }
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Result<Response<RemoveResponse>, Status> {
        let sender = sender(request.extensions())?;
        monitored::note(&request, |remove| (&remove.header, &remove.key, &remove.value));
        let RemoveRequest { header, key, value } = request.into_inner();
        let (partition, key) = self.locate(&sender, Permission::ATOMIX_REMOVE, header, key)?;
        let term = self.admit(partition)?;
        let condition = Condition::of_version(value.unwrap_or_default().version);
        let mut receipt = Receipt::default();
        let removed = self.maps.remove(partition, key, condition, &mut receipt).await;
        let removed = match settled(removed, receipt).await {
            Ok(removed) => removed,
            Err(error) => return Err(self.refuse(partition, error).await),
        };
        let mut memory = self.allowance();
        memory.take(value_bytes(removed.as_ref())).await.map_err(no_memory)?;
        Ok(self.answer_within(term, RemoveResponse { header: header::ok(), value: removed.map(header::value) }, memory))
    }

    type BackupStream = ReceiverStream<Result<BackupResponse, Status>>;

    async fn backup(&self, request: Request<Streaming<BackupRequest>>) -> Result<Response<Self::BackupStream>, Status> {
        if let Some(group) = &self.group {
            return group.open(request).await.map(Response::new);
        }
        let backup = Backup {
            sender: sender(request.extensions())?,
            maps: self.maps.clone(),
            options: self.options.clone(),
            streams: self.streams.clone(),
        };
        let answers_ahead = self.options.backup_requests_in_flight_max;
        let stream = self.streams.open(answers_ahead, |answers| backup.run(request.into_inner(), answers))?;
        let mut response = Response::new(stream);
        header::put_node(response.metadata_mut(), self.maps.node());
        Ok(response)
    }
}
