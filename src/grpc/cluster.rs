//! `ClusterService`. The cluster has one member, this server, and clients that join only watch it.

use tokio::sync::watch;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::generated::atomix::cluster::cluster_service_server::ClusterService;
use super::generated::atomix::cluster::{JoinClusterRequest, JoinClusterResponse, Member as WireMember, MemberId};
use super::login::{permit_at, sender};
use super::member::Member;
use super::streams::Streams;
use crate::security::{Permission, Place};

pub(super) struct ClusterServer {
    pub(super) member: Member,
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
        let Member { name, namespace, host, port } = self.member.clone();
        let member = WireMember { id: Some(MemberId { name, namespace }), host, port };
        let cluster_id = request.into_inner().cluster_id.unwrap_or_default();
        permit_at(
            &sender,
            Permission::ATOMIX_ADMIN,
            Place::Bucket(cluster_id.namespace.as_bytes(), cluster_id.name.as_bytes()),
        )?;
        // The list of members never changes.
        let (_, members) = watch::channel(vec![member]);
        let answer = move |members: &Vec<_>| {
            Ok(JoinClusterResponse { cluster_id: Some(cluster_id.clone()), members: members.clone() })
        };
        Ok(Response::new(self.streams.tell(members, answer)?))
    }
}
