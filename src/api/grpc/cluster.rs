//! `ClusterService`. The cluster is this server or its groups, and clients that join only watch it.

use tokio::sync::watch;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::generated::atomix::cluster::cluster_service_server::ClusterService;
use super::generated::atomix::cluster::{
    ClusterId, JoinClusterRequest, JoinClusterResponse, Member as WireMember, MemberId,
};
use super::login::{permit_at, sender};
use super::member::{Member, Members};
use super::streams::Streams;
use crate::security::{Permission, Place};

pub(super) struct ClusterServer {
    pub(super) members: Members,
    pub(super) streams: Streams,
}

#[tonic::async_trait]
impl ClusterService for ClusterServer {
    type JoinClusterStream = ReceiverStream<Result<JoinClusterResponse, Status>>;

    async fn join_cluster(
        &self,
        request: Request<JoinClusterRequest>,
    ) -> Result<Response<Self::JoinClusterStream>, Status> {
        let sender = sender(request.extensions())?;
        let cluster_id = request.into_inner().cluster_id.unwrap_or_default();
        let permit = move |id: &ClusterId| {
            permit_at(&sender, Permission::ATOMIX_ADMIN, Place::Bucket(id.namespace.as_bytes(), id.name.as_bytes()))
        };
        permit(&cluster_id)?;
        let answer = move |members: Vec<Member>| {
            // The stream may outlive the grant, or the user.
            permit(&cluster_id)?;
            let on_wire = |Member { name, namespace, host, port }| WireMember {
                id: Some(MemberId { name, namespace }),
                host,
                port,
            };
            Ok(JoinClusterResponse {
                cluster_id: Some(cluster_id.clone()),
                members: members.into_iter().map(on_wire).collect(),
            })
        };
        let own = self.members.own.clone();
        let stream = match self.members.group.clone() {
            // The list of members never changes.
            None => self.streams.tell(watch::channel(own).1, move |own| answer(vec![own.clone()])),
            Some(topology) => self.streams.tell(topology, move |topology| {
                answer(topology.shards().flat_map(|shard| own.all(topology, shard)).collect())
            }),
        };
        stream.map(Response::new)
    }
}
