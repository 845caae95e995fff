//! `PartitionService`. This server leads every partition. The term of a partition rises when the server stops being its
//! backup.

use std::sync::Arc;

use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::generated::atomix::partition::partition_service_server::PartitionService;
use super::generated::atomix::partition::{
    JoinPartitionGroupRequest, JoinPartitionGroupResponse, Member as WireMember, MemberId, Partition, PartitionGroup,
    PartitionGroupId, PartitionId,
};
use super::login::{permit_at, sender};
use super::member::Member;
use super::options::GrpcOptions;
use super::streams::Streams;
use crate::engine::atomix::Maps;
use crate::security::{Permission, Place};

pub(super) struct PartitionServer {
    pub(super) maps: Maps,
    pub(super) member: Member,
    pub(super) options: Arc<GrpcOptions>,
    pub(super) streams: Streams,
}

#[tonic::async_trait]
impl PartitionService for PartitionServer {
    type JoinPartitionGroupStream = ReceiverStream<Result<JoinPartitionGroupResponse, Status>>;

    /// Clients that join only watch. The group has one member, this server.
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
        let member = self.member.clone();
        let answer = move |terms: &Vec<u64>| {
            // The stream may outlive the grant, or the user.
            permit(&id)?;
            Ok(JoinPartitionGroupResponse { group: Some(group(&id, &member, terms)) })
        };
        Ok(Response::new(self.streams.tell(self.maps.terms(), answer)?))
    }
}

fn group(id: &PartitionGroupId, member: &Member, terms: &[u64]) -> PartitionGroup {
    let member_id = MemberId { name: member.name.clone(), namespace: member.namespace.clone() };
    let members = vec![WireMember { id: Some(member_id.clone()), host: member.host.clone(), port: member.port }];
    let partition = |(index, &term): (u32, &u64)| Partition {
        id: Some(PartitionId { name: format!("{}-{index}", id.name), namespace: id.namespace.clone(), index }),
        term,
        leader: Some(member_id.clone()),
        members: members.clone(),
    };
    PartitionGroup { id: Some(id.clone()), partitions: (1..).zip(terms).map(partition).collect() }
}
