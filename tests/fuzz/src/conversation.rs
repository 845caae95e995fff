//! Runs the service with a temporary store. Clients send it requests, and check the form of every reply.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ombak::internals::domain::datatype::limits::UpdateLimits;
use ombak::internals::domain::dot::ActorId;
use ombak::internals::domain::object::ObjectLimits;
use ombak::internals::domain::props::{Property, PropsChange};
use ombak::internals::engine::{DeleteMode, Engine, EngineOptions};
use ombak::internals::http::{Client, HttpOptions, HttpService};
use ombak::internals::mapreduce::MapReduceOptions;
use ombak::internals::message::Reply;
use ombak::internals::message::map_op::MapOpLayoutOption;
use ombak::internals::net::{Budget, Caller, Protocol};
use ombak::internals::riak::{IndexQueries, Listings};
use ombak::internals::security::{
    Algorithm, Audit, Directory, LoginLimits, Logins, Names, PasswordHash, RoleChange, Security, Source,
};
use ombak::internals::service::{Answer, ClientState, Service, ServiceOptions};
use ombak::internals::store::embedded::{Durability, EmbeddedOptions, EmbeddedStore};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The largest number of frames in one answer. Short inputs cannot ask for nearly as many.
const FRAMES_MAX: usize = 100_000;
/// An answer must come within this time. The clock is paused, so this takes no real time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10 * 24 * 60 * 60);

thread_local! {
    /// The store of the current execution.
    static STORE: RefCell<Option<(Arc<EmbeddedStore>, TempDir)>> = const { RefCell::new(None) };
}

/// Replaces the previous store with an empty one.
fn open_store() -> Arc<EmbeddedStore> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let options = EmbeddedOptions {
        durability: Durability::NoneForBenches,
        log_file_size_bytes: 64 * 1024,
        ..EmbeddedOptions::new(dir.path().join("data"), ActorId(1))
    };
    let store = Arc::new(EmbeddedStore::open(options).expect("the directory is new"));
    STORE.set(Some((store.clone(), dir)));
    store
}

/// Keeps the paused clock from advancing while the store's own threads work.
fn wait_for_store() {
    while STORE.with_borrow(|store| store.as_ref().is_some_and(|(store, _)| store.has_unsynced_writes())) {
        std::thread::yield_now();
    }
}

/// Runs a conversation with a new service. When the conversation ends, so do all its tasks.
pub fn converse<C: AsyncFnOnce(Clients)>(conversation: C) {
    paused(async {
        let clients = Clients::start().await;
        conversation(clients).await;
    });
}

/// Runs some work to its end, and then ends all its tasks. The clock is paused.
pub fn paused(work: impl Future<Output = ()>) {
    runtime().block_on(work);
}

/// A service whose clients must log in. The user `bob` has the password `secret` and no permissions.
///
/// # Panics
/// Never, because a new store does not fail.
pub async fn guarded_service() -> Service {
    let store = open_store();
    let engine = Engine::start(store.clone(), engine_options()).await.expect("the store is new");
    let security =
        Security::load(store, Algorithm::Pbkdf2 { iterations: 1 }, ombak::internals::security::TlsSupport::Mutual)
            .await
            .expect("nobody has changed anything");
    let password = PasswordHash::new(Algorithm::Pbkdf2 { iterations: 1 }, [0; 16], b"secret")
        .expect("the algorithm has its bounds");
    let source = Source { method: "password".to_owned(), options: Vec::new() };
    let change = |directory: &mut Directory| {
        directory.enabled = true;
        directory.add_user("bob", RoleChange { password: Some(password.clone()), ..RoleChange::default() })?;
        directory.add_source(&Names::All, "127.0.0.0/8".parse().expect("it is a network"), &source)
    };
    let audit = Audit { by: String::new(), command: String::new() };
    security.change(audit, change).await.expect("the names are new");
    let limits = LoginLimits { checks_max: 1, failures_per_minute_max: 60 };
    Service::new(engine, service_options())
        .guarded_by(Logins::new(Default::default(), security, limits).expect("there are random numbers"))
}

fn client() -> ClientState {
    ClientState::new(Caller { protocol: Protocol::Pbc, peer: None })
}

/// A runtime whose clock is paused. It only moves on when every task waits for it.
///
/// # Panics
/// Never, because the runtime needs nothing from the system.
pub fn runtime() -> Runtime {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .on_thread_park(wait_for_store)
        .build();
    runtime.expect("a runtime without I/O")
}

/// Connections to the same service.
pub struct Clients {
    service: Service,
    states: [ClientState; 2],
    seen: Vec<Bytes>,
}

/// An engine with a temporary store, and with several bucket types.
async fn engine() -> Engine {
    let engine = Engine::start(open_store(), engine_options()).await;
    let engine = engine.expect("the store is new");
    let single = [Property::AllowMult(false), Property::LastWriteWins(true), Property::DvvEnabled(false)];
    let types: [(&'static str, &[Property]); 3] =
        [("plain", &[]), ("lww", &single), ("wo", &[Property::WriteOnce(true)])];
    for (name, properties) in types {
        let change = PropsChange { properties: properties.to_vec() };
        engine.buckets().create_type(name.into(), change).await.expect("the type is new");
        engine.buckets().activate_type(name.into()).await.expect("the type is there");
    }
    engine
}

/// Sends bytes to a new HTTP service over one connection. Returns everything that the service sends back.
///
/// # Panics
/// When the connection does not end.
pub fn exchange_http(bytes: &[u8]) -> Vec<u8> {
    runtime().block_on(async {
        let address = SocketAddr::from(([127, 0, 0, 1], 8098));
        let budget = Budget::new(16, 1 << 20);
        let service = HttpService::new(engine().await, service_options(), http_options(), budget, address);
        let (near, far) = tokio::io::duplex(4096);
        let stopping = CancellationToken::new();
        let caller = Caller { protocol: Protocol::Http, peer: None };
        let client = Client { caller, since: Instant::now(), socket: None };
        let serving = service.serve(near, client, &stopping);
        let (mut reader, mut writer) = tokio::io::split(far);
        let mut answers = Vec::new();
        let talking = async {
            let sending = async {
                // The service may close the connection before it has read everything.
                let _ = writer.write_all(bytes).await;
                let _ = writer.shutdown().await;
            };
            let _ = tokio::join!(sending, reader.read_to_end(&mut answers));
        };
        let both = async { tokio::join!(serving, talking) };
        tokio::time::timeout(ANSWER_TIMEOUT, both).await.expect("every connection ends");
        answers
    })
}

fn http_options() -> HttpOptions {
    HttpOptions {
        body_size_bytes_max: 4096,
        request_timeout: Duration::from_secs(10),
        write_timeout: Duration::from_secs(10),
        idle_timeout: Some(Duration::from_secs(10)),
        login_timeout: Duration::from_secs(10),
        headers_max: 100,
        header_size_bytes_max: 8192,
        allowed_origins: vec!["https://app.example".to_owned()],
        hosts: vec!["riak.example".to_owned()],
        active_content: false,
        slow_request: None,
        access_log: false,
    }
}

impl Clients {
    async fn start() -> Self {
        let service = Service::new(engine().await, service_options());
        Self { service, states: [client(), client()], seen: Vec::new() }
    }

    /// The contexts, continuations and generated keys in all replies so far.
    pub fn seen(&self) -> &[Bytes] {
        &self.seen
    }

    /// Sends a frame on one of the connections, and reads the whole answer.
    ///
    /// # Panics
    /// When the answer does not belong to the request, or does not end.
    pub async fn ask(&mut self, connection: usize, code: u8, payload: Bytes) {
        let connection = connection % self.states.len();
        let answered = tokio::time::timeout(ANSWER_TIMEOUT, self.answer(connection, code, payload));
        answered.await.expect("every request is answered");
    }

    async fn answer(&mut self, connection: usize, code: u8, payload: Bytes) {
        match self.service.answer(&mut self.states[connection], code, &payload).await {
            Answer::Reply(reply, _) => {
                self.take(code, &reply);
            }
            Answer::LastReply(reply, _) => {
                self.take(code, &reply);
                self.states[connection] = client();
            }
            Answer::Handshake(_) => panic!("nobody may ask for a handshake"),
            Answer::Stream(mut replies) => {
                let mut frames = 0;
                let mut ended = false;
                while let Some((reply, _)) = replies.recv().await {
                    assert!(!ended, "a frame follows the last one: {reply:?}");
                    ended = self.take(code, &reply);
                    frames += 1;
                    assert!(frames <= FRAMES_MAX, "code {code} is answered without an end");
                }
                assert!(ended, "code {code}: the stream has no last frame");
            }
        }
    }

    /// Checks a reply as a client reads it. Returns whether the answer ends with it.
    fn take(&mut self, code: u8, reply: &Reply) -> bool {
        let encoded = reply.encode();
        assert_eq!(reply.encode_parts().concat(), encoded);
        let number = reply.code().number();
        assert!(number == 0 || reply_codes(code).contains(&number), "code {code} is answered by {number}");
        let decoded = Reply::decode(number, encoded).expect("a client can read every reply");
        let (done, opaque) = match decoded {
            Reply::Error(error) => {
                assert!(!error.errmsg.is_empty());
                (true, [None, None])
            }
            Reply::Get(reply) => (false, [reply.vclock, None]),
            Reply::Put(reply) => (false, [reply.vclock, reply.key]),
            Reply::DtFetch(reply) => (false, [reply.context, None]),
            Reply::DtUpdate(reply) => (false, [reply.context, reply.key]),
            Reply::Index(reply) => (reply.done(), [reply.continuation, None]),
            Reply::CsBucket(reply) => (reply.done(), [reply.continuation, None]),
            Reply::ListBuckets(reply) => (reply.done(), [None, None]),
            Reply::ListKeys(reply) => (reply.done(), [None, None]),
            Reply::MapReduce(reply) => (reply.done(), [None, None]),
            _ => (false, [None, None]),
        };
        self.seen.extend(opaque.into_iter().flatten());
        done
    }
}

/// The codes that a reply to this request can have, except for that of an error.
fn reply_codes(code: u8) -> &'static [u8] {
    match code {
        1 => &[2],
        3 => &[4],
        5 => &[6],
        7 => &[8],
        9 => &[10],
        11 => &[12],
        13 => &[14],
        15 => &[16],
        17 => &[18],
        19 | 31 => &[20],
        21 | 32 => &[22],
        23 => &[24],
        25 => &[26, 42],
        29 => &[30],
        33 => &[34],
        40 => &[41],
        50 => &[51],
        52 => &[53],
        80 => &[81],
        82 => &[83],
        _ => &[],
    }
}

/// These limits are so low that short inputs reach them.
fn engine_options() -> EngineOptions {
    let limits = ObjectLimits { siblings_max: 4, object_size_bytes_max: 512 };
    EngineOptions {
        delete_mode: DeleteMode::After(Duration::from_secs(3)),
        object_limits: limits,
        key_size_bytes_max: 32,
        context_actors_max: 100,
        update_limits: UpdateLimits {
            elements_max: 64,
            member_size_bytes_max: 32,
            field_name_size_bytes_max: 32,
            names_size_bytes_max: 1000,
        },
        create_default_types: true,
        ..EngineOptions::default()
    }
}

fn service_options() -> ServiceOptions {
    ServiceOptions {
        node_name: "riak@127.0.0.1".into(),
        server_version: "3.2.0".into(),
        map_op_layout: MapOpLayoutOption::Auto,
        map_depth_max: 8,
        ring_size: 64,
        reply_size_bytes_max: 1024,
        list_keys_chunk: 2,
        list_buckets_chunk: 2,
        listings: Listings { buckets: true, buckets_stream: true, keys: true },
        index_queries: IndexQueries { whole: true, stream: true, timeout_default: None },
        map_reduce: MapReduceOptions {
            inputs_max: 100,
            intermediate_bytes_max: 4096,
            terms_max: 500,
            depth_max: 16,
            ..MapReduceOptions::default()
        },
    }
}
