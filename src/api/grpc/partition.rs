//! `PartitionService`. A partition has the term and the primary of its group. Without a group this server leads all,
//! and the term of a partition rises when the server stops being its backup.

use std::sync::Arc;

use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::generated::atomix::partition::partition_service_server::PartitionService;
use super::generated::atomix::partition::{
    JoinPartitionGroupRequest, JoinPartitionGroupResponse, Member as WireMember, MemberId, Partition, PartitionGroup,
    PartitionGroupId, PartitionId,
};
use super::login::{permit_at, sender};
use super::member::{Member, Members, unique_name};
use super::options::GrpcOptions;
use super::streams::Streams;
use crate::engine::atomix::Maps;
use crate::group::{Shard, Topology};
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
        let answer = move |leads: Vec<Lead>| {
            // The stream may outlive the grant, or the user.
            permit(&id)?;
            Ok(JoinPartitionGroupResponse { group: Some(group(&id, leads)) })
        };
        let (own, partitions) = (self.members.own.clone(), self.maps.partitions());
        let stream = match self.members.group.clone() {
            None => self.streams.tell(self.maps.terms(), move |terms| {
                let lead = |&term| Lead { term, leader: Some(own.name.clone()), members: vec![own.clone()] };
                answer(terms.iter().map(lead).collect())
            }),
            Some(topology) => self.streams.tell(topology, move |topology| {
                let lead = |partition| topology.shard_of(partition).map(|shard| Lead::of(topology, shard, &own));
                answer(partitions.all().map(lead).map(Option::unwrap_or_default).collect())
            }),
        };
        stream.map(Response::new)
    }
}

/// Who serves a partition. One that no group has gets the default.
#[derive(Default)]
struct Lead {
    term: u64,
    leader: Option<String>,
    members: Vec<Member>,
}

impl Lead {
    fn of(topology: &Topology, shard: &Shard, own: &Member) -> Self {
        let leader = shard.roster.primary.as_ref().map(|primary| unique_name(topology, shard, &primary.name));
        Self { term: shard.roster.term, leader, members: own.all(topology, shard) }
    }
}

fn group(id: &PartitionGroupId, leads: Vec<Lead>) -> PartitionGroup {
    let id_of = |member: &Member| MemberId { name: member.name.clone(), namespace: member.namespace.clone() };
    let on_wire =
        |member: &Member| WireMember { id: Some(id_of(member)), host: member.host.clone(), port: member.port };
    let partition = |(index, Lead { term, leader, members }): (u32, Lead)| Partition {
        id: Some(PartitionId { name: format!("{}-{index}", id.name), namespace: id.namespace.clone(), index }),
        term,
        leader: members.iter().find(|member| Some(&member.name) == leader.as_ref()).map(id_of),
        members: members.iter().map(on_wire).collect(),
    };
    PartitionGroup { id: Some(id.clone()), partitions: (1..).zip(leads).map(partition).collect() }
}
