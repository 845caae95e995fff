//! Traces requests, and answers those whose work panics.

use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};
use std::time::Instant;

use tonic::Status;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};

use super::connection::Peer;
use super::login::LoggedUser;
use super::monitored::Monitored;
use crate::security::TrustedProxies;
use crate::support::net::{Caller, Protocol};
use crate::support::telemetry::clients::Running;
use crate::support::telemetry::monitor;
use crate::support::telemetry::request::{RequestInfo, RequestLog, RequestTrace, TraceContext};
use crate::support::telemetry::requests::{Meter, RequestKinds, RequestOutcome};
use crate::support::telemetry::task::caught;
use crate::support::telemetry::work::counted;

/// The names of the requests in metrics.
static KINDS: LazyLock<RequestKinds> = LazyLock::new(|| RequestKinds::new(Protocol::Grpc.name(), REQUESTS));

/// All requests, except those of old versions of the reflection service.
const REQUESTS: [&str; 14] = [
    "atomix.cluster.ClusterService/JoinCluster",
    "atomix.partition.PartitionService/JoinPartitionGroup",
    "atomix.pb.map.MapService/Backup",
    "atomix.pb.map.MapService/Get",
    "atomix.pb.map.MapService/Put",
    "atomix.pb.map.MapService/Remove",
    "grpc.health.v1.Health/Check",
    "grpc.health.v1.Health/Watch",
    "grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "ombak.group.GroupService/ListChanges",
    "ombak.group.GroupService/Mark",
    "ombak.standby.StandbyService/Adopt",
    "ombak.standby.StandbyService/FindMissing",
    "ombak.standby.StandbyService/ListDigests",
];

/// A service whose requests are traced. The trace of a stream ends when the stream has begun.
#[derive(Clone, Debug)]
pub(super) struct Traced<S> {
    pub(super) inner: S,
    pub(super) log: RequestLog,
    pub(super) proxies: TrustedProxies,
}

impl<S, A, B> Service<Request<A>> for Traced<S>
where
    S: Service<Request<A>, Response = Response<B>>,
    S::Future: Send + 'static,
    B: Default,
{
    type Response = Response<B>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<B>, S::Error>> + Send>>;

    fn poll_ready(&mut self, ctx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(ctx)
    }

    fn call(&mut self, mut request: Request<A>) -> Self::Future {
        let (uri, caller) = (request.uri().clone(), caller(&request));
        let caller = Caller { peer: self.proxies.client(caller.peer, request.headers()), ..caller };
        let monitored = monitor::is_on().then(|| request.extensions_mut().get_or_insert_default::<Monitored>().clone());
        let user = (self.log.all || monitored.is_some())
            .then(|| request.extensions_mut().get_or_insert_default::<LoggedUser>().clone());
        let context = TraceContext::of(request.headers());
        let info = move || RequestInfo {
            request: uri.path().trim_start_matches('/').to_owned().into(),
            protocol: caller.protocol.name(),
            peer: caller.to_string(),
            user: user.as_ref().and_then(|user| user.0.get().cloned()),
            trace: context.clone(),
            ..RequestInfo::default()
        };
        let trace = RequestTrace::begin(self.log, 0, &info);
        let kind = KINDS.named(request.uri().path().trim_start_matches('/'));
        let meter = Meter::begin(kind, trace.began());
        let running = request.extensions().get::<Peer>().map(|peer| peer.client.begin(kind, trace.began(), None));
        let answer = self.inner.call(request);
        Box::pin(async move {
            let (answer, work) = counted(trace.span(), Some(trace.began()), caught("a gRPC request", answer)).await;
            let answer = answer.unwrap_or_else(|panicked| Ok(Status::internal(panicked.to_string()).into_http()))?;
            // An error has its status among the headers. Other answers have it after the body.
            let outcome = RequestOutcome::of(!answer.headers().contains_key("grpc-status"));
            let now = Instant::now();
            running.iter().for_each(Running::count);
            let _answered = meter.answered(now, outcome, &work);
            let mut trace = trace.answered(now, 0, outcome.name(), work, info);
            if let Some(monitored) = monitored {
                trace.show(|| monitored.take());
            }
            if let Some(status) = Status::from_header_map(answer.headers()) {
                trace.fail(|| format!("{:?}: {}", status.code(), status.message()));
            }
            Ok(answer)
        })
    }
}

/// The sender of a request.
fn caller<A>(request: &Request<A>) -> Caller {
    let peer = request.extensions().get::<Peer>();
    peer.map_or(Caller { protocol: Protocol::Grpc, peer: None }, |peer| peer.caller)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use prost::Message;
    use prost_types::FileDescriptorSet;

    use super::*;
    use crate::api::grpc::generated::FILE_DESCRIPTORS;

    #[test]
    fn every_request_of_our_services_has_its_name_in_metrics() {
        let files = FileDescriptorSet::decode(FILE_DESCRIPTORS).unwrap().file;
        let services = files.iter().flat_map(|file| file.service.iter().map(|service| (file.package(), service)));
        let requests = services.flat_map(|(package, service)| {
            service.method.iter().map(move |method| format!("{package}.{}/{}", service.name(), method.name()))
        });
        let mut requests: Vec<_> = requests.collect();
        requests.sort();
        let own: Vec<_> = REQUESTS.into_iter().filter(|name| !name.starts_with("grpc.")).collect();
        assert_eq!(requests, own);
    }

    #[tokio::test]
    async fn a_request_whose_work_panics_is_answered() {
        let panicking = tower::service_fn(|request: Request<()>| async move {
            assert_eq!(request.uri().path(), "/other", "the test wants it");
            Ok::<_, Infallible>(Response::new(String::from("done")))
        });
        let mut service = Traced { inner: panicking, log: RequestLog::default(), proxies: TrustedProxies::default() };
        let answer = service.call(Request::new(())).await.unwrap();
        assert_eq!(answer.headers()["grpc-status"], "13");
        let other = Request::builder().uri("/other").body(()).unwrap();
        assert_eq!(service.call(other).await.unwrap().into_body(), "done");
    }
}
