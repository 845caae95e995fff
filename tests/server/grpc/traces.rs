//! The spans that a collector gets, and the lines of the log about requests.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use ombak::internals::grpc::generated::atomix::pb::map::PutRequest;
use ombak::internals::tls::{Protocols, TlsFiles, TlsServer};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server as TonicServer;
use tonic::{Request, Response, Status};

use super::process::certificates;
use crate::grpc_client::*;
use crate::support::{Connection, Server, hex, text};

/// A collector that keeps everything it gets.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<ExportTraceServiceRequest>>>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.0.lock().unwrap().push(request.into_inner());
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    async fn start() -> (Self, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (collector, address) = (Self::default(), listener.local_addr().unwrap());
        let router = TonicServer::builder().add_service(TraceServiceServer::new(collector.clone()));
        tokio::spawn(router.serve_with_incoming(TcpListenerStream::new(listener)));
        (collector, address)
    }

    /// Stops a server, which sends its last spans then, and returns all its spans.
    async fn spans_of(&self, mut server: Server) -> Vec<Span> {
        server.signal("TERM");
        let status = tokio::task::spawn_blocking(move || server.wait()).await.unwrap();
        assert!(status.success());
        let requests = std::mem::take(&mut *self.0.lock().unwrap());
        let mut spans = Vec::new();
        for of_server in requests.into_iter().flat_map(|request| request.resource_spans) {
            let resource = of_server.resource.unwrap();
            let names = attributes(&resource.attributes);
            assert_eq!((&*names["service.name"], &*names["service.instance.id"]), ("ombak", "riak@127.0.0.1"));
            spans.extend(of_server.scope_spans.into_iter().flat_map(|scope| scope.spans));
        }
        spans
    }
}

fn attributes(attributes: &[KeyValue]) -> BTreeMap<&str, String> {
    let text = |value: &KeyValue| match value.value.as_ref().unwrap().value.as_ref().unwrap() {
        Value::StringValue(text) => text.clone(),
        Value::IntValue(number) => number.to_string(),
        other => panic!("{other:?}"),
    };
    attributes.iter().map(|attribute| (&*attribute.key, text(attribute))).collect()
}

/// The only span of a name.
#[track_caller]
fn the<'a>(spans: &'a [Span], name: &str) -> &'a Span {
    let found: Vec<_> = spans.iter().filter(|span| span.name == name).collect();
    assert_eq!(found.len(), 1, "{name} in {spans:#?}");
    found[0]
}

fn put_over_http(server: &Server, key: &str, headers: &str) {
    let request = format!(
        "PUT /buckets/b/keys/{key} HTTP/1.0\r\n{headers}Content-Type: text/plain\r\nContent-Length: 1\r\n\r\nv"
    );
    let mut stream = Connection::open(server.http.unwrap()).stream;
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    assert!(answer.starts_with(b"HTTP/1.0 204"), "{}", text(&answer));
}

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const CALLER: &str = "b7ad6b7169203331";

/// The caller's span must be the parent of the request's span, and that one the parent of the store's spans.
#[track_caller]
fn expect_to_go_on_with_the_trace<'a>(spans: &'a [Span], name: &str) -> BTreeMap<&'a str, String> {
    let request = the(spans, name);
    assert_eq!((hex(&request.trace_id), hex(&request.parent_span_id)), (TRACE.to_owned(), CALLER.to_owned()));
    assert_eq!((request.kind(), &*request.trace_state), (SpanKind::Server, "vendor=1"));
    let store: Vec<_> = spans.iter().filter(|span| span.parent_span_id == request.span_id).collect();
    assert!(!store.is_empty(), "{spans:#?}");
    for store in store {
        assert_eq!((&*store.name, store.kind(), hex(&store.trace_id)), ("store", SpanKind::Internal, TRACE.to_owned()));
        assert!(store.start_time_unix_nano >= request.start_time_unix_nano);
        assert!(store.end_time_unix_nano <= request.end_time_unix_nano, "the request lasts until its answer may leave");
    }
    attributes(&request.attributes)
}

#[tokio::test]
async fn traces_of_clients_go_on_over_http_and_grpc() {
    let (collector, address) = Collector::start().await;
    let server = Server::start_with(&[("OMBAK_OTLP_ENDPOINT", &format!("http://{address}"))]);
    put_over_http(&server, "k", &format!("traceparent: 00-{TRACE}-{CALLER}-01\r\ntracestate: vendor=1\r\n"));
    let mut client = connect(server.grpc.unwrap()).await;
    let mut put = Request::new(PutRequest { header: header("k"), key: "k".into(), value: value("v", 0) });
    put.metadata_mut().insert("traceparent", format!("00-{TRACE}-{CALLER}-01").parse().unwrap());
    put.metadata_mut().insert("tracestate", "vendor=1".parse().unwrap());
    client.put(put).await.unwrap();

    let spans = collector.spans_of(server).await;
    let http = expect_to_go_on_with_the_trace(&spans, "PUT object");
    assert_eq!((&*http["door"], &*http["bucket"], &*http["outcome"]), ("http", "b", "ok"));
    assert!(http["peer"].starts_with("127.0.0.1:"), "{http:?}");
    assert!(http["durable_us"] != "0", "a write waits for the disk: {http:?}");
    let grpc = expect_to_go_on_with_the_trace(&spans, "atomix.pb.map.MapService/Put");
    assert_eq!((&*grpc["door"], &*grpc["outcome"]), ("grpc", "ok"));
}

#[tokio::test]
async fn the_environment_names_the_service() {
    for (name, expected) in [("carts", "carts"), ("", "shop")] {
        let (collector, address) = Collector::start().await;
        let mut server = Server::start_with(&[
            ("OMBAK_OTLP_ENDPOINT", &format!("http://{address}")),
            ("OTEL_SERVICE_NAME", name),
            ("OTEL_RESOURCE_ATTRIBUTES", "service.name=shop,service.instance.id=pod-1"),
        ]);
        put_over_http(&server, "k", "");
        server.signal("TERM");
        tokio::task::spawn_blocking(move || server.wait()).await.unwrap();
        let resource = collector.0.lock().unwrap()[0].resource_spans[0].resource.clone().unwrap();
        let names = attributes(&resource.attributes);
        assert_eq!((&*names["service.name"], &*names["service.instance.id"]), (expected, "pod-1"));
        assert_eq!(names["service.version"], env!("CARGO_PKG_VERSION"));
    }
}

#[tokio::test]
async fn requests_without_a_trace_begin_one_and_clients_may_want_none() {
    let (collector, address) = Collector::start().await;
    let server = Server::start_with(&[("OMBAK_OTLP_ENDPOINT", &format!("http://{address}"))]);
    put_over_http(&server, "unwanted", &format!("traceparent: 00-{TRACE}-{CALLER}-00\r\n"));
    put_over_http(&server, "unreadable", "traceparent: 00-nonsense\r\n");
    // This bucket type does not exist.
    assert!(server.connect().call_hex("09 0a0162 12016b 6a046e6f7065").starts_with("00"));
    let spans = collector.spans_of(server).await;
    for span in ["PUT object", "RpbGetReq"].map(|name| the(&spans, name)) {
        assert!(span.parent_span_id.is_empty() && hex(&span.trace_id) != TRACE, "{span:#?}");
    }
    assert_eq!(the(&spans, "RpbGetReq").status.as_ref().unwrap().code(), StatusCode::Error);
}

#[tokio::test]
async fn few_requests_of_many_begin_a_trace_but_all_go_on_with_one() {
    let (collector, address) = Collector::start().await;
    let endpoint = format!("http://{address}");
    let server = Server::start_with(&[("OMBAK_OTLP_ENDPOINT", &*endpoint), ("OMBAK_OTLP_SAMPLE_ONE_IN", "4000000000")]);
    put_over_http(&server, "a", "");
    put_over_http(&server, "b", &format!("traceparent: 00-{TRACE}-{CALLER}-01\r\n"));
    let spans = collector.spans_of(server).await;
    assert_eq!(hex(&the(&spans, "PUT object").trace_id), TRACE);
}

#[tokio::test]
async fn a_collector_may_be_behind_tls() {
    let dir = tempfile::tempdir().unwrap();
    assert!(certificates(dir.path()), "this test needs openssl");
    let (collector, address) = Collector::start().await;
    let files =
        TlsFiles { certificate: dir.path().join("cert.pem"), key: dir.path().join("key.pem"), ..TlsFiles::default() };
    let tls = TlsServer::new(files, 10).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("https://localhost:{}", listener.local_addr().unwrap().port());
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let mut client = tls.accept(stream, Protocols::HTTP_2).await.unwrap();
            let mut behind = TcpStream::connect(address).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut behind).await });
        }
    });
    let authority = dir.path().join("ca.pem").display().to_string();
    let server = Server::start_with(&[("OMBAK_OTLP_ENDPOINT", &*endpoint), ("OMBAK_TLS_CA_FILE", &*authority)]);
    put_over_http(&server, "k", "");
    the(&collector.spans_of(server).await, "PUT object");
}

#[tokio::test]
async fn a_collector_that_does_not_answer_holds_nobody_up() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let mut server = Server::start_with(&[("OMBAK_OTLP_ENDPOINT", &*endpoint)]);
    put_over_http(&server, "a", "");
    // The server has begun to send, and waits for the first answer.
    let _silent = listener.accept().await.unwrap();
    put_over_http(&server, "b", "");
    server.signal("TERM");
    assert!(tokio::task::spawn_blocking(move || server.wait()).await.unwrap().success());
}

/// A collector changes nothing about the log.
#[tokio::test]
async fn every_request_is_logged_where_that_is_wanted() {
    let (collector, address) = Collector::start().await;
    let endpoint = format!("http://{address}");
    for env in [
        vec![("OMBAK_ACCESS_LOG", "true"), ("OMBAK_LOG_FORMAT", "json")],
        vec![("OMBAK_ACCESS_LOG", "true"), ("OMBAK_LOG_FORMAT", "json"), ("OMBAK_OTLP_ENDPOINT", &endpoint)],
        vec![("OMBAK_LOG_FORMAT", "json")],
    ] {
        let is_on = env[0].0 == "OMBAK_ACCESS_LOG";
        let mut server = Server::start_with(&env);
        put_over_http(&server, "k", &format!("traceparent: 00-{TRACE}-{CALLER}-01\r\n"));
        server.connect().expect_alive();
        put(&mut connect(server.grpc.unwrap()).await, "k", "v", 0).await.unwrap();
        let log = server.log();
        server.kill();
        let lines = log.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        let lines: Vec<_> = lines.filter(|line| line["target"] == "ombak::access").collect();
        let of =
            |name: &str| lines.iter().map(|line| line["fields"][name].as_str().unwrap_or_default()).collect::<Vec<_>>();
        if !is_on {
            assert!(lines.is_empty(), "{lines:?}");
            continue;
        }
        assert_eq!(of("request"), ["PUT object", "RpbPingReq", "atomix.pb.map.MapService/Put"]);
        assert_eq!(of("door"), ["http", "pbc", "grpc"]);
        assert_eq!(of("outcome"), ["ok"; 3]);
        assert_eq!(of("traceparent"), [&*format!("00-{TRACE}-{CALLER}-01"), "", ""]);
        assert!(lines.iter().all(|line| line["fields"]["took_us"].is_u64()), "{lines:?}");
    }
    drop(collector);
}
