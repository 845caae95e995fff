//! Connections can use streams other than sockets. These tests make a handshake inside a connection, and read the spans
//! of its requests.

use std::io::{self, Read, Seek};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use ombak::internals::config::Config;
use ombak::internals::message::Reply;
use ombak::internals::message::generated::RpbAuthReq;
use ombak::internals::net::{Budget, Caller, Protocol, Stream};
use ombak::internals::service::{ClientState, Service};
use ombak::internals::session::{Connection, Ended, SessionOptions};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf, duplex};
use tokio::runtime::Builder;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::Level;
use tracing_subscriber::fmt::format::FmtSpan;

use crate::in_process;
use crate::requests::{get, put};
use crate::support::frame;

const PING: [u8; 5] = [0, 0, 0, 1, 1];
const PONG: [u8; 5] = [0, 0, 0, 1, 2];
const START_TLS: [u8; 5] = [0, 0, 0, 1, 255];

/// A stream that applies XOR with a mask to each byte. A mask other than zero stands for TLS.
struct Masked {
    stream: DuplexStream,
    mask: u8,
}

impl AsyncRead for Masked {
    fn poll_read(mut self: Pin<&mut Self>, ctx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (before, mask) = (buffer.filled().len(), self.mask);
        let read = Pin::new(&mut self.stream).poll_read(ctx, buffer);
        buffer.filled_mut()[before..].iter_mut().for_each(|byte| *byte ^= mask);
        read
    }
}

impl AsyncWrite for Masked {
    fn poll_write(mut self: Pin<&mut Self>, ctx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let masked: Vec<u8> = bytes.iter().map(|byte| byte ^ self.mask).collect();
        Pin::new(&mut self.stream).poll_write(ctx, &masked)
    }

    fn poll_flush(mut self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(ctx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(ctx)
    }
}

impl Stream for Masked {
    fn watched(&mut self) -> (impl AsyncWrite + Unpin + Send, impl Future<Output = io::Error> + Send) {
        (self, std::future::pending())
    }
}

fn state() -> ClientState {
    ClientState::new(Caller { protocol: Protocol::Pbc, peer: Some("127.0.0.1:4711".parse().unwrap()) })
}

fn connection(stream: Masked, state: ClientState, service: &Service, options: SessionOptions) -> Connection<Masked> {
    Connection::new(stream, state, service.clone(), Budget::new(10, 1_000_000), options)
}

/// The two ends of a connection.
fn pair() -> (Masked, Masked) {
    let (client, server) = duplex(1024);
    (Masked { stream: client, mask: 0 }, Masked { stream: server, mask: 0 })
}

async fn check(client: &mut Masked, request: &[u8], reply: [u8; 5]) {
    client.write_all(request).await.unwrap();
    let mut found = [0; 5];
    client.read_exact(&mut found).await.unwrap();
    assert_eq!(found, reply);
}

/// The state of a new client at 127.0.0.1, which has 30 seconds to log in if it must.
fn arrived(service: &Service) -> ClientState {
    let caller = Caller { protocol: Protocol::Pbc, peer: Some("127.0.0.1:4711".parse().unwrap()) };
    service.receive(caller, true, Instant::now() + Duration::from_secs(30))
}

/// Sends a frame that must fail. Returns the text of the error, and how many seconds it took.
async fn refused(client: &mut Masked, request: &[u8]) -> (String, u64) {
    let sent = Instant::now();
    client.write_all(request).await.unwrap();
    let length = client.read_u32().await.unwrap();
    let mut reply = vec![0; length as usize];
    client.read_exact(&mut reply).await.unwrap();
    let Ok(Reply::Error(error)) = Reply::decode(reply[0], reply[1..].to_vec().into()) else { panic!("{reply:?}") };
    (String::from_utf8(error.errmsg.to_vec()).unwrap(), sent.elapsed().as_secs())
}

fn login(user: &str, password: &str) -> Vec<u8> {
    let (user, password) = (Some(user.to_owned().into()), Some(password.to_owned().into()));
    frame(253, &RpbAuthReq { user, password }.encode_to_vec())
}

/// Makes a connection after its handshake. Returns the client, and the task that answers it.
async fn secured(service: &Service) -> (Masked, JoinHandle<io::Result<Ended<Masked>>>) {
    let options = in_process::session_options(&Config::default());
    let (mut client, server) = pair();
    let plain = tokio::spawn(connection(server, arrived(service), service, options).run(CancellationToken::new()));
    check(&mut client, &START_TLS, START_TLS).await;
    let Ended::Handshake(server, state) = plain.await.unwrap().unwrap() else { panic!("the connection is closed") };
    let state = state.behind_handshake(None);
    let secured = connection(Masked { mask: 0xff, ..server }, state, service, options);
    client.mask = 0xff;
    (client, tokio::spawn(secured.run(CancellationToken::new())))
}

#[tokio::test]
async fn a_connection_goes_on_behind_a_handshake() {
    let service = in_process::guarded_service(&Config::default()).await;
    let (mut client, secured) = secured(&service).await;
    assert_eq!(refused(&mut client, &PING).await.0, "Security is enabled, please authenticate first");
    check(&mut client, &login("bob", "secret"), [0, 0, 0, 1, 254]).await;
    check(&mut client, &PING, PONG).await;
    let denied = "Permission denied: User 'bob' does not have 'riak_kv.get' on default/b";
    assert_eq!(refused(&mut client, &frame(9, &get("default", "b", "k").encode())).await.0, denied);
    drop(client);
    assert!(matches!(secured.await.unwrap().unwrap(), Ended::Closed));
}

#[tokio::test(start_paused = true)]
async fn a_wrong_login_takes_five_seconds_whatever_was_wrong_and_the_third_is_the_last() {
    let service = in_process::guarded_service(&Config::default()).await;
    let failed = || ("Authentication failed".to_owned(), 5);
    for wrong in [("bob", "guess"), ("eve", "secret"), ("BOB", "secret"), ("", ""), ("bob", "")] {
        let (mut client, secured) = secured(&service).await;
        for _ in 0..2 {
            assert_eq!(refused(&mut client, &login(wrong.0, wrong.1)).await, failed(), "{wrong:?}");
        }
        // Other requests do not count as failures. A request after a failed login waits until that has its answer.
        assert_eq!(refused(&mut client, &PING).await.1, 0);
        assert_eq!(refused(&mut client, &login(wrong.0, wrong.1)).await, failed());
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
        drop(client);
        assert!(matches!(secured.await.unwrap().unwrap(), Ended::Closed));
    }
}

#[tokio::test(start_paused = true)]
async fn who_is_not_let_in_has_to_leave() {
    let service = in_process::guarded_service(&Config::default()).await;
    let began = Instant::now();
    let (mut client, silent) = secured(&service).await;
    assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
    assert_eq!(began.elapsed().as_secs(), 30);
    assert!(matches!(silent.await.unwrap().unwrap(), Ended::Closed));
}

/// An attacker between client and server could insert these bytes, and they would look like the client's.
#[tokio::test]
async fn what_arrives_ahead_of_a_handshake_ends_the_connection() {
    let service = in_process::guarded_service(&Config::default()).await;
    let options = in_process::session_options(&Config::default());
    let (mut client, server) = pair();
    let plain = tokio::spawn(connection(server, arrived(&service), &service, options).run(CancellationToken::new()));
    client.write_all(&[START_TLS, PING].concat()).await.unwrap();
    let mut answer = Vec::new();
    client.read_to_end(&mut answer).await.unwrap();
    assert_eq!(answer, b"", "there is no answer to take for the other side's");
    drop(client);
    assert!(matches!(plain.await.unwrap().unwrap(), Ended::Closed));
}

/// The memory budget does not count the frames of such clients, so they must be small.
#[tokio::test]
async fn a_large_frame_of_somebody_who_is_not_let_in_is_not_read() {
    let service = in_process::guarded_service(&Config::default()).await;
    let (mut client, _secured) = secured(&service).await;
    assert_eq!(refused(&mut client, &[0, 1, 0, 1, 253]).await.0, "Invalid message packet, reason: invalid");
    assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
}

/// Returns what a server logs while a client sends these requests one by one. Each line is an object.
fn logged(slow_request: Option<Duration>, requests: &[Vec<u8>]) -> Vec<serde_json::Value> {
    let log = Arc::new(tempfile::tempfile().unwrap());
    let lines = tracing_subscriber::fmt().json().with_max_level(Level::DEBUG).with_span_events(FmtSpan::CLOSE);
    let lines = lines.with_writer(log.clone()).finish();
    // While there is only one subscriber, tracing lets the first thread that reaches a span decide for all of them.
    // Other tests run in threads without a subscriber.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::default());
    tracing::subscriber::with_default(lines, || {
        let config = Config::default();
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let options = SessionOptions { slow_request, ..in_process::session_options(&config) };
            let (mut client, server) = pair();
            let running = connection(server, state(), &in_process::service(&config).await, options);
            let running = tokio::spawn(running.run(CancellationToken::new()));
            for request in requests {
                client.write_all(request).await.unwrap();
                let length = client.read_u32().await.unwrap();
                client.read_exact(&mut vec![0; length as usize]).await.unwrap();
            }
            drop(client);
            running.await.unwrap().unwrap();
        });
    });
    let mut text = String::new();
    (&*log).rewind().unwrap();
    (&*log).read_to_string(&mut text).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn requests() -> [Vec<u8>; 2] {
    [put("default", "b", "k", "value"), get("nope", "b", "k")]
        .map(|request| frame(request.code().number(), &request.encode()))
}

#[test]
fn a_request_has_a_span() {
    let logged = logged(None, &requests());
    let spans: Vec<_> = logged.iter().filter(|line| line["target"] == "ombak::request").collect();
    assert_eq!(spans.len(), 2, "{logged:#?}");
    let of = |line: &serde_json::Value, field: &str| line["span"][field].clone();
    for (span, request, bucket_type, outcome) in
        [(spans[0], "RpbPutReq", "default", "ok"), (spans[1], "RpbGetReq", "nope", "error")]
    {
        assert_eq!(of(span, "request"), request);
        assert_eq!((of(span, "door"), of(span, "peer")), ("pbc".into(), "127.0.0.1:4711".into()));
        assert_eq!((of(span, "bucket_type"), of(span, "bucket")), (bucket_type.into(), "b".into()));
        assert_eq!(of(span, "outcome"), outcome);
        for measure in ["size_in", "size_out", "store_us", "durable_us"] {
            assert!(of(span, measure).is_u64(), "{measure}: {span:#?}");
        }
    }
}

#[test]
fn slow_requests_are_logged() {
    let slow = |logged: Vec<serde_json::Value>| {
        logged.into_iter().map(|line| line["fields"].clone()).filter(|fields| fields["message"] == "a request was slow")
    };
    assert_eq!(slow(logged(None, &requests())).count(), 0);
    let all: Vec<_> = slow(logged(Some(Duration::ZERO), &requests())).collect();
    assert_eq!(all.len(), 2);
    assert_eq!(
        (&all[0]["request"], &all[0]["bucket"], &all[0]["peer"]),
        (&"RpbPutReq".into(), &"b".into(), &"127.0.0.1:4711".into())
    );
    assert!(all[0]["rows_read"].is_u64() && all[0]["rows_written"].is_u64() && all[0]["took_ms"].is_u64());
}

/// A large write waits for its turn with a timer. This runtime has no timers, so the write panics.
#[test]
fn a_request_that_panics_is_answered_and_the_connection_goes_on() {
    let config = Config::default();
    let runtime = Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        let service = in_process::service(&config).await;
        let mut state = state();
        let large = put("default", "b", "k", &"v".repeat(2 << 20));
        let answer = service.answer(&mut state, large.code().number(), &large.encode()).await;
        let ombak::internals::service::Answer::Reply(ombak::internals::message::Reply::Error(error), _) = answer else {
            panic!("{answer:?}")
        };
        assert_eq!(error.errmsg, "Error processing incoming message: error:internal_error");
        let small = put("default", "b", "k", "v");
        let answer = service.answer(&mut state, small.code().number(), &small.encode()).await;
        assert!(
            matches!(answer, ombak::internals::service::Answer::Reply(ombak::internals::message::Reply::Put(_), _)),
            "{answer:?}"
        );
    });
}
