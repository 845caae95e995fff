//! Clients log in, and send requests in any order. There is no real TLS here: after a handshake, the target only
//! changes the state of the client. A model predicts every answer, so no request works too early.
#![no_main]

use std::net::SocketAddr;
use std::sync::LazyLock;

use arbitrary::{Arbitrary, Unstructured};
use bytes::Bytes;
use libfuzzer_sys::{Corpus, fuzz_target};
use ombak::internals::message::Reply;
use ombak::internals::message::generated::RpbAuthReq;
use ombak::internals::net::{Caller, Protocol};
use ombak::internals::service::{Answer, ClientState, Service};
use ombak_fuzz::conversation::{guarded_service, runtime};
use ombak_fuzz::heap;
use prost::Message;
use tokio::runtime::Runtime;
use tokio::time::{Duration, Instant};

#[derive(Arbitrary, Debug)]
enum Step {
    /// Sends any frame.
    Frame { code: u8, payload: Vec<u8> },
    /// Sends a frame that starts a TLS handshake.
    StartTls { payload: Vec<u8> },
    /// Sends a login.
    LogIn { is_user: bool, is_right: bool },
    /// Sends a read. It needs a permission, which no user has.
    Get,
    /// Replaces the connection with a new one.
    Reconnect,
}

/// The stages of a login, as `docs/operating/security.md` describes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Plain,
    Secured { failures: u32 },
    In,
}

fuzz_target!(|input: &[u8]| -> Corpus {
    let Ok(steps) = Vec::<Step>::arbitrary_take_rest(Unstructured::new(input)) else { return Corpus::Reject };
    heap::bounded(input.len(), || run(&steps));
    Corpus::Keep
});

/// The service of all executions. Requests cannot change it, because its user has no permissions.
static SERVER: LazyLock<(Runtime, Service)> = LazyLock::new(|| {
    let runtime = runtime();
    let service = runtime.block_on(guarded_service());
    (runtime, service)
});

fn run(steps: &[Step]) {
    let (runtime, service) = &*SERVER;
    runtime.block_on(async {
        let (mut state, mut stage) = (connect(service), Stage::Plain);
        for step in steps {
            let (code, payload) = match step {
                Step::Frame { code, payload } => (*code, payload.clone()),
                Step::StartTls { payload } => (255, payload.clone()),
                Step::LogIn { is_user, is_right } => (253, login(*is_user, *is_right)),
                Step::Get => (9, b"\x0a\x01b\x12\x01k".to_vec()),
                Step::Reconnect => {
                    (state, stage) = (connect(service), Stage::Plain);
                    continue;
                }
            };
            let answer = service.answer(&mut state, code, &Bytes::from(payload.clone())).await;
            let is_last = matches!(answer, Answer::LastReply(..));
            stage = match (stage, code) {
                (Stage::Plain, 255) => {
                    assert!(matches!(answer, Answer::Handshake(Reply::StartTls)));
                    state = state.behind_handshake(None);
                    Stage::Secured { failures: 0 }
                }
                (Stage::Plain, _) => told(stage, &answer, "Security is enabled, please STARTTLS first"),
                (Stage::Secured { .. }, 253) if payload == login(true, true) => {
                    assert!(matches!(answer, Answer::Reply(Reply::Auth, _)));
                    Stage::In
                }
                (Stage::Secured { failures }, 253) => match text(&answer) {
                    "Authentication failed" => {
                        assert_eq!(is_last, failures == 2);
                        Stage::Secured { failures: failures + 1 }
                    }
                    _ => {
                        assert!(is_last && RpbAuthReq::decode(&payload[..]).is_err() || payload.is_empty());
                        stage
                    }
                },
                (Stage::Secured { .. }, _) => told(stage, &answer, "Security is enabled, please authenticate first"),
                (Stage::In, 255) => told(stage, &answer, "Security not enabled; STARTTLS not allowed."),
                (Stage::In, 253) => told(stage, &answer, "Unknown message code: 253"),
                (Stage::In, 9) => {
                    assert!(is_last || text(&answer).starts_with("Permission denied: User 'bob' does not have"));
                    stage
                }
                (Stage::In, _) => stage,
            };
            if is_last {
                (state, stage) = (connect(service), Stage::Plain);
            }
        }
    });
}

fn connect(service: &Service) -> ClientState {
    let peer = Some(SocketAddr::from(([127, 0, 0, 1], 4711)));
    service.receive(Caller { protocol: Protocol::Pbc, peer }, true, Instant::now() + Duration::from_secs(30))
}

fn login(is_user: bool, is_right: bool) -> Vec<u8> {
    let (user, password) = (if is_user { "bob" } else { "eve" }, if is_right { "secret" } else { "guess" });
    RpbAuthReq { user: Some(user.into()), password: Some(password.into()) }.encode_to_vec()
}

/// The text of an error.
fn text(answer: &Answer) -> &str {
    match answer {
        Answer::Reply(Reply::Error(error), _) | Answer::LastReply(Reply::Error(error), _) => {
            std::str::from_utf8(&error.errmsg).expect("texts are UTF-8")
        }
        other => panic!("no error: {other:?}"),
    }
}

fn told(stage: Stage, answer: &Answer, expected: &str) -> Stage {
    assert_eq!(text(answer), expected);
    stage
}
