//! A server in the process of the test. Its disk stalls for as long as the test wants.
#![allow(dead_code, reason = "each test binary uses its part")]

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use ombak::internals::config::Config;
use ombak::internals::control::{ControlError, ControlReply, ControlRequest, ask};
use ombak::internals::domain::dot::ActorId;
use ombak::internals::engine::{Engine, EngineOptions};
use ombak::internals::mapreduce::MapReduceOptions;
use ombak::internals::message::map_op::MapOpLayoutOption;
use ombak::internals::net::{Accepting, Budget, Listener, Protocol};
use ombak::internals::riak::{IndexQueries, Listings};
use ombak::internals::security::{
    Algorithm, Audit, Directory, LoginLimits, Logins, Names, RoleChange, Security, Source,
};
use ombak::internals::service::{Service, ServiceOptions};
use ombak::internals::session::{self, SessionOptions};
use ombak::internals::store::Control;
use ombak::internals::store::embedded::{Disk, EmbeddedOptions, EmbeddedStore};
use ombak::internals::telemetry::measure::Value;
use ombak::internals::tls::Entrance;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::support::Connection;

/// A disk that a test can stall. Its syncs wait until it goes on, and can be made to fail.
#[derive(Default)]
pub struct StallingDisk {
    state: Mutex<Stall>,
    changed: Condvar,
}

#[derive(Default)]
struct Stall {
    is_stalled: bool,
    is_broken: bool,
    /// The number of syncs that wait.
    waiting: usize,
}

impl StallingDisk {
    pub fn stall(&self) {
        self.state.lock().unwrap().is_stalled = true;
    }

    pub fn go_on(&self) {
        self.state.lock().unwrap().is_stalled = false;
        self.changed.notify_all();
    }

    /// Lets the disk go on, but all syncs fail from now on.
    pub fn fail(&self) {
        self.state.lock().unwrap().is_broken = true;
        self.go_on();
    }

    /// Waits until a sync waits.
    pub fn wait_until_asked(&self) {
        let state = self.state.lock().unwrap();
        drop(self.changed.wait_while(state, |state| state.waiting == 0).unwrap());
    }
}

impl Disk for StallingDisk {
    fn create(&self, path: &Path, _is_synced_at_once: bool) -> io::Result<File> {
        File::options().create_new(true).read(true).write(true).open(path)
    }

    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        file.write_all_at(bytes, offset)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        let mut state = self.state.lock().unwrap();
        state.waiting += 1;
        self.changed.notify_all();
        let mut state = self.changed.wait_while(state, |state| state.is_stalled).unwrap();
        state.waiting -= 1;
        let is_broken = state.is_broken;
        drop(state);
        if is_broken { Err(io::Error::other("the disk fails, as the test wants it")) } else { file.sync_data() }
    }
}

/// The server. It stops when this is dropped, and its disk goes on.
pub struct InProcess {
    pub address: SocketAddr,
    pub disk: Arc<StallingDisk>,
    pub store: Arc<EmbeddedStore>,
    pub engine: Engine,
    /// The runtime of the server. Tasks of the test may run there too.
    pub runtime: Option<Runtime>,
    budget: Budget,
    permits: Arc<Semaphore>,
    serving: Option<JoinHandle<()>>,
    stopping: CancellationToken,
    dir: tempfile::TempDir,
}

impl InProcess {
    /// Starts a server on a new data directory. It uses only those limits of the configuration that concern connections
    /// and writes.
    pub fn start(config: &Config) -> InProcess {
        Self::start_with_memory(config, 64 * 1024 * 1024)
    }

    /// The same, with a given write budget in bytes.
    pub fn start_with_memory(config: &Config, unflushed_size_bytes_max: usize) -> InProcess {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let disk = Arc::new(StallingDisk::default());
        let options = EmbeddedOptions {
            unflushed_size_bytes_max,
            log_disk: disk.clone(),
            ..EmbeddedOptions::new(dir.path().join("data"), ActorId(7))
        };
        let store = Arc::new(EmbeddedStore::open(options).unwrap());
        let listener = async {
            let engine = Engine::start(store.clone(), engine_options(config)).await.unwrap();
            let keepalive = Duration::from_millis(config.keepalive_ms.into());
            let listener = Listener::bind(Protocol::Pbc, "127.0.0.1:0", Some(keepalive)).await.unwrap();
            (listener, engine)
        };
        let (listener, engine) = runtime.block_on(listener);
        let service = Service::new(engine.clone(), service_options(config));
        let address = listener.address();
        let permits = Arc::new(Semaphore::new(config.connections_max));
        let accepting =
            Accepting { permits: permits.clone(), drain_timeout: Duration::from_millis(config.drain_timeout_ms) };
        let budget = Budget::new(config.requests_in_flight_max, config.buffered_bytes_max);
        let stopping = CancellationToken::new();
        let options = session_options(config);
        let serving = session::serve(
            listener,
            Entrance::default(),
            accepting,
            service,
            budget.clone(),
            options,
            stopping.clone(),
        );
        let serving = Some(runtime.spawn(serving));
        let runtime = Some(runtime);
        InProcess { address, disk, store, engine, runtime, budget, permits, serving, stopping, dir }
    }

    /// The data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// The current value of a counter or gauge of the store or the request budget.
    #[track_caller]
    pub fn metric(&self, name: &str) -> usize {
        let mut measures = self.store.measures().into_iter().chain(self.budget.measures());
        match measures.find(|measure| measure.metric.name == name).expect(name).value {
            Value::Number(number) => number as usize,
            other => panic!("{name} is {other:?}"),
        }
    }

    /// How many more connections the server would accept.
    pub fn free_connections(&self) -> usize {
        self.permits.available_permits()
    }

    pub fn connect(&self) -> Connection {
        Connection::open(self.address)
    }
}

impl Drop for InProcess {
    fn drop(&mut self) {
        self.disk.go_on();
        self.stopping.cancel();
        let Some(runtime) = self.runtime.take() else { return };
        if let Some(serving) = self.serving.take() {
            let _ = runtime.block_on(serving);
        }
    }
}

/// An empty store, whose directory is deleted when the test's thread ends.
pub fn temporary_store() -> Arc<EmbeddedStore> {
    thread_local!(static DIRS: Mutex<Vec<tempfile::TempDir>> = Mutex::default());
    let dir = tempfile::tempdir().unwrap();
    let options =
        EmbeddedOptions { log_file_size_bytes: 1 << 20, ..EmbeddedOptions::new(dir.path().join("data"), ActorId(7)) };
    DIRS.with(|dirs| dirs.lock().unwrap().push(dir));
    Arc::new(EmbeddedStore::open(options).unwrap())
}

/// A service with a temporary store.
pub async fn service(config: &Config) -> Service {
    let engine = Engine::start(temporary_store(), engine_options(config)).await.unwrap();
    Service::new(engine, service_options(config))
}

/// The same, but clients must log in. The user `bob` can do so from 127.0.0.1 with the password `secret`, and has no
/// permissions.
pub async fn guarded_service(config: &Config) -> Service {
    let algorithm = Algorithm::Pbkdf2 { iterations: 1 };
    let security =
        Security::load(temporary_store(), algorithm, ombak::internals::security::TlsSupport::Mutual).await.unwrap();
    let password = Some(security.hash("secret".to_owned().into()).await.unwrap());
    let source = Source { method: "password".to_owned(), options: vec![] };
    let change = |directory: &mut Directory| {
        directory.enabled = true;
        directory.add_user("bob", RoleChange { password: password.clone(), ..RoleChange::default() })?;
        directory.add_source(&Names::All, "127.0.0.1/32".parse().unwrap(), &source)
    };
    security.change(Audit { by: "a test".to_owned(), command: "a change".to_owned() }, change).await.unwrap();
    let limits = LoginLimits { checks_max: 1, failures_per_minute_max: 60 };
    service(config).await.guarded_by(Logins::new(Default::default(), security, limits).unwrap())
}

fn engine_options(config: &Config) -> EngineOptions {
    EngineOptions { key_size_bytes_max: config.key_size_bytes_max, ..EngineOptions::default() }
}

fn service_options(config: &Config) -> ServiceOptions {
    ServiceOptions {
        node_name: "riak@127.0.0.1".into(),
        server_version: "3.2.0".into(),
        map_op_layout: MapOpLayoutOption::Auto,
        map_depth_max: config.map_depth_max,
        ring_size: config.ring_size,
        reply_size_bytes_max: config.frame_size_bytes_max,
        list_keys_chunk: config.list_keys_chunk,
        list_buckets_chunk: config.list_buckets_chunk,
        listings: Listings { buckets: true, buckets_stream: true, keys: true },
        index_queries: IndexQueries { whole: true, stream: true, timeout_default: None },
        map_reduce: MapReduceOptions::default(),
    }
}

pub fn session_options(config: &Config) -> SessionOptions {
    SessionOptions {
        frame_size_bytes_max: config.frame_size_bytes_max,
        connection_requests_max: config.connection_requests_max,
        idle_timeout: None,
        frame_timeout: Duration::from_millis(config.frame_timeout_ms.into()),
        write_timeout: Duration::from_millis(config.write_timeout_ms.into()),
        slow_request: None,
        access_log: false,
    }
}

/// Sends a request to the control socket of a data directory.
pub async fn request(data_dir: &std::path::Path, request: &ControlRequest) -> Result<ControlReply, ControlError> {
    ask(data_dir, request).await
}
