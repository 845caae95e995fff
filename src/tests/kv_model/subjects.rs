//! The servers under test: the service in this process, with each store.

use std::sync::Arc;
use std::time::Duration;

use crate::api::pbc::message::{Reply, Request};
use crate::api::pbc::service::{Answer, ClientState, Service, ServiceOptions};
use crate::domain::dot::ActorId;
use crate::domain::object::ObjectLimits;
use crate::domain::props::{Property, PropsChange};
use crate::engine::{DeleteMode, Engine, EngineOptions};
use crate::store::embedded::{EmbeddedOptions, EmbeddedStore};
use crate::store::{Control, Store};
use crate::tests::SlowStore;
use tempfile::TempDir;

use super::history::{Reaping, Subject};
use super::rules::{KEY_SIZE_BYTES_MAX, OBJECT_SIZE_BYTES_MAX, SIBLINGS_MAX};
use crate::tests::service;
use crate::tests::store::support::open_with;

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

/// The service with a store that lets the clock be paused. It cannot be restarted.
pub struct Paused(Inside);

impl Paused {
    pub async fn start(reaping: Reaping) -> Self {
        let inside = Inside::start(Arc::new(SlowStore::new(ActorId(1))), reaping).await;
        inside.create_types().await;
        Self(inside)
    }
}

impl Subject for Paused {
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

impl Subject for Embedded {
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
