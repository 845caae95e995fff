//! The servers under test: the service in this process with each store, and the program behind a socket.

use std::sync::Arc;
use std::time::Duration;

use ombak::domain::dot::ActorId;
use ombak::domain::object::ObjectLimits;
use ombak::domain::props::{Property, PropsChange};
use ombak::engine::{DeleteMode, Engine, EngineOptions};
use ombak::message::{Reply, Request};
use ombak::service::{Answer, ClientState, Service, ServiceOptions};
use ombak::store::embedded::{EmbeddedOptions, EmbeddedStore};
use ombak::store::memory::MemoryStore;
use ombak::store::{Store, StoreBase};
use tempfile::TempDir;

use crate::kv_model::rules::{KEY_SIZE_BYTES_MAX, OBJECT_SIZE_BYTES_MAX, SIBLINGS_MAX};
use crate::service;
use crate::store::support::open_with;
use crate::support::{Connection, Server};

/// The time at which tombstones are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaping {
    Never,
    /// They are removed as soon as an object has nothing else.
    AtOnce,
    /// They are removed when the history has such a step. Until then, the clock stands still.
    WhenTold,
}

pub trait Door {
    /// Sends a request, and returns all replies.
    async fn ask(&mut self, request: &Request) -> Vec<Reply>;

    /// Restarts the server on the same data, if that is possible.
    async fn restart(&mut self);
}

fn limits() -> ObjectLimits {
    ObjectLimits { siblings_max: SIBLINGS_MAX, object_size_bytes_max: OBJECT_SIZE_BYTES_MAX }
}

/// The service in this process.
pub struct Inside {
    service: Service,
    engine: Engine,
    state: ClientState,
}

impl Inside {
    async fn start(store: Arc<dyn Store>, reaping: Reaping) -> Self {
        let options = EngineOptions {
            delete_mode: match reaping {
                Reaping::Never => DeleteMode::Keep,
                Reaping::AtOnce => DeleteMode::After(Duration::ZERO),
                Reaping::WhenTold => DeleteMode::After(REAPED_AFTER),
            },
            object_limits: limits(),
            key_size_bytes_max: KEY_SIZE_BYTES_MAX,
            ..EngineOptions::default()
        };
        let engine = Engine::start(store, options).await.unwrap();
        let service_options = ServiceOptions {
            map_depth_max: 32,
            // Listings must have several frames.
            list_keys_chunk: 2,
            list_buckets_chunk: 2,
            ..service::options()
        };
        Self { service: Service::new(engine.clone(), service_options), engine, state: service::client() }
    }

    async fn create_types(&self) {
        let types: [(&'static str, &[Property]); 3] =
            [("plain", &[]), ("single", &[Property::AllowMult(false)]), ("once", &[Property::WriteOnce(true)])];
        for (name, properties) in types {
            let change = PropsChange { properties: properties.to_vec() };
            self.engine.buckets().create_type(name.into(), change).await.unwrap();
            self.engine.buckets().activate_type(name.into()).await.unwrap();
        }
    }

    async fn ask(&mut self, request: &Request) -> Vec<Reply> {
        match self.service.answer(&mut self.state, request.code().number(), &request.encode()).await {
            Answer::Reply(reply, _) => vec![reply],
            Answer::LastReply(reply, _) => panic!("{request:?} would close the connection: {reply:?}"),
            Answer::Handshake(_) => panic!("nobody may ask for a handshake"),
            Answer::Stream(mut stream) => {
                let mut replies = Vec::new();
                while let Some((reply, _)) = stream.recv().await {
                    replies.push(reply);
                }
                replies
            }
        }
    }
}

const REAPED_AFTER: Duration = Duration::from_secs(3);

/// The service with the memory store. It cannot be restarted.
pub struct Memory(Inside);

impl Memory {
    pub async fn start(reaping: Reaping) -> Self {
        let inside = Inside::start(Arc::new(MemoryStore::new(ActorId(1))), reaping).await;
        inside.create_types().await;
        Self(inside)
    }
}

impl Door for Memory {
    async fn ask(&mut self, request: &Request) -> Vec<Reply> {
        self.0.ask(request).await
    }

    async fn restart(&mut self) {}
}

/// The service with the embedded store.
pub struct Embedded {
    open: Option<(Arc<EmbeddedStore>, Inside)>,
    reaping: Reaping,
    dir: TempDir,
}

impl Embedded {
    pub async fn start(reaping: Reaping) -> Self {
        let mut embedded = Self { dir: tempfile::tempdir().unwrap(), reaping, open: None };
        embedded.restart().await;
        embedded.inside().create_types().await;
        embedded
    }

    fn inside(&mut self) -> &mut Inside {
        &mut self.open.as_mut().expect("open but for a restart").1
    }
}

impl Door for Embedded {
    async fn ask(&mut self, request: &Request) -> Vec<Reply> {
        self.inside().ask(request).await
    }

    async fn restart(&mut self) {
        if let Some((store, inside)) = self.open.take() {
            drop(inside);
            store.close();
            // The task that removes tombstones holds the store until it runs again.
            while Arc::strong_count(&store) > 1 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        let options = EmbeddedOptions {
            cache_size_bytes: 1024 * 1024,
            ..EmbeddedOptions::new(self.dir.path().join("data"), ActorId(1))
        };
        let store = Arc::new(open_with(options));
        self.open = Some((store.clone(), Inside::start(store, self.reaping).await));
    }
}

/// The program, behind a socket. Each restart is a crash.
pub struct Wire {
    // This is dropped first, and the directory afterwards.
    open: Option<(Server, Connection)>,
    reaping: Reaping,
    dir: TempDir,
}

impl Wire {
    pub async fn start(reaping: Reaping) -> Self {
        let mut wire = Self { dir: tempfile::tempdir().unwrap(), reaping, open: None };
        wire.restart().await;
        let (server, _) = wire.open.as_ref().expect("started");
        server.create_type("plain", "{}");
        server.create_type("single", r#"{"allow_mult":false}"#);
        server.create_type("once", r#"{"write_once":true}"#);
        wire
    }
}

impl Door for Wire {
    async fn ask(&mut self, request: &Request) -> Vec<Reply> {
        let (_, connection) = self.open.as_mut().expect("open but for a restart");
        connection.send_frame(request.code().number(), &request.encode());
        let mut replies = Vec::new();
        loop {
            let (code, payload) = connection.receive();
            let reply = Reply::decode(code, payload.into()).unwrap();
            let goes_on = match &reply {
                Reply::ListKeys(part) => part.done != Some(true),
                Reply::ListBuckets(part) => {
                    let streams = matches!(request, Request::ListBuckets(list) if list.stream == Some(true));
                    streams && part.done != Some(true)
                }
                Reply::Index(part) => {
                    let streams = matches!(request, Request::Index(query) if query.stream == Some(true));
                    streams && part.done != Some(true)
                }
                _ => false,
            };
            replies.push(reply);
            if !goes_on {
                return replies;
            }
        }
    }

    async fn restart(&mut self) {
        if let Some((mut server, _)) = self.open.take() {
            server.kill();
        }
        let (siblings, size) = (SIBLINGS_MAX.to_string(), OBJECT_SIZE_BYTES_MAX.to_string());
        let key = KEY_SIZE_BYTES_MAX.to_string();
        let env = [
            ("OMBAK_DELETE_MODE", if self.reaping == Reaping::Never { "keep" } else { "immediate" }),
            ("OMBAK_SIBLINGS_MAX", &siblings),
            ("OMBAK_SIBLINGS_WARN", &siblings),
            ("OMBAK_OBJECT_SIZE_BYTES_MAX", &size),
            ("OMBAK_OBJECT_SIZE_BYTES_WARN", &size),
            ("OMBAK_KEY_SIZE_BYTES_MAX", &key),
            ("OMBAK_LIST_KEYS_CHUNK", "2"),
            ("OMBAK_LIST_BUCKETS_CHUNK", "2"),
        ];
        let server = Server::start_on(&self.dir.path().join("data"), &env);
        let connection = server.connect();
        self.open = Some((server, connection));
    }
}
