//! `PartitionService`. In a group, all partitions have its term and its primary. Otherwise this server leads them, and
//! the term of a partition rises when the server stops being its backup.

use std::slice::from_ref;
use std::sync::Arc;

use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::generated::atomix::partition::partition_service_server::PartitionService;
use super::generated::atomix::partition::{
    JoinPartitionGroupRequest, JoinPartitionGroupResponse, Member as WireMember, MemberId, Partition, PartitionGroup,
    PartitionGroupId, PartitionId,
};
use super::login::{permit_at, sender};
use super::member::{Member, Members};
use super::options::GrpcOptions;
use super::streams::Streams;
use crate::engine::atomix::Maps;
use crate::security::{Permission, Place};

pub(super) struct PartitionServer {
    pub(super) maps: Maps,
    pub(super) members: Members,
    pub(super) options: Arc<GrpcOptions>,
    pub(super) streams: Streams,
}

#[tonic::async_trait]
impl PartitionService for PartitionServer {
    type JoinPartitionGroupStream = ReceiverStream<Result<JoinPartitionGroupResponse, Status>>;

    /// Clients that join only watch.
    async fn join_partition_group(
        &self,
        request: Request<JoinPartitionGroupRequest>,
    ) -> Result<Response<Self::JoinPartitionGroupStream>, Status> {
        let sender = sender(request.extensions())?;
        let mut id = request.into_inner().group_id.unwrap_or_default();
        if id.name.is_empty() {
            id.name.clone_from(&self.options.group_name);
        }
        let permit = move |id: &PartitionGroupId| {
            permit_at(&sender, Permission::ATOMIX_ADMIN, Place::Bucket(id.namespace.as_bytes(), id.name.as_bytes()))
        };
        permit(&id)?;
        // A partition group has the name of its protocol.
        if !self.maps.knows_protocol(id.namespace.as_bytes(), id.name.as_bytes()) {
            return Err(Status::not_found("partition group not found"));
        }
        let answer = move |members: &[Member], leader: Option<&String>, terms: &[u64]| {
            // The stream may outlive the grant, or the user.
            permit(&id)?;
            Ok(JoinPartitionGroupResponse { group: Some(group(&id, members, leader, terms)) })
        };
        let (own, count) = (self.members.own.clone(), self.maps.partitions().count() as usize);
        let stream = match self.members.group.clone() {
            None => self.streams.tell(self.maps.terms(), move |terms| answer(from_ref(&own), Some(&own.name), terms)),
            Some(roster) => self.streams.tell(roster, move |roster| {
                answer(&own.all(roster), roster.primary.as_ref(), &vec![roster.term; count])
            }),
        };
        stream.map(Response::new)
    }
}

fn group(id: &PartitionGroupId, members: &[Member], leader: Option<&String>, terms: &[u64]) -> PartitionGroup {
    let id_of = |member: &Member| MemberId { name: member.name.clone(), namespace: member.namespace.clone() };
    let on_wire =
        |member: &Member| WireMember { id: Some(id_of(member)), host: member.host.clone(), port: member.port };
    let partition = |(index, &term): (u32, &u64)| Partition {
        id: Some(PartitionId { name: format!("{}-{index}", id.name), namespace: id.namespace.clone(), index }),
        term,
        leader: members.iter().find(|member| Some(&member.name) == leader).map(id_of),
        members: members.iter().map(on_wire).collect(),
    };
    PartitionGroup { id: Some(id.clone()), partitions: (1..).zip(terms).map(partition).collect() }
}
