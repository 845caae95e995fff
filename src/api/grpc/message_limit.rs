//! Limits the size of the messages of `MapService`.

use std::convert::Infallible;
use std::task::{Context, Poll};

use hyper::{Request, Response};
use tonic::body::Body;
use tonic::codegen::BoxFuture;
use tonic::server::NamedService;
use tower::Service;

use super::generated::atomix::pb::map::map_service_server::{MapServiceServer, SERVICE_NAME};
use super::map::MapServer;

/// The most that any configuration allows. A primary may hold values from a time with a higher limit.
const REPLICATED_BYTES_MAX: usize = i32::MAX as usize;

#[derive(Clone)]
pub(super) struct LimitedMapService {
    service: MapServiceServer<MapServer>,
    bytes_max: usize,
    is_member: bool,
}

impl LimitedMapService {
    pub(super) fn new(server: MapServer, bytes_max: usize) -> Self {
        Self { is_member: server.group.is_some(), service: MapServiceServer::new(server), bytes_max }
    }
}

impl NamedService for LimitedMapService {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<Request<Body>> for LimitedMapService {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // A member reads no message of this stream unless the caller is its primary.
        let is_replication = self.is_member && request.uri().path().ends_with("/Backup");
        let bytes_max = if is_replication { REPLICATED_BYTES_MAX } else { self.bytes_max };
        self.service.clone().max_decoding_message_size(bytes_max).call(request)
    }
}
