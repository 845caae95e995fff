//! A server inside another program, for its tests.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use tempfile::TempDir;
use tokio::sync::mpsc;

use super::host::Host;
use super::{runtime, serve_for};
use crate::admin::config::{Flags, Settings};
use crate::support::telemetry::registry;

/// A server for the tests of your program. It runs on threads of its own, so a test may be async or not. It takes no
/// signals, prints nothing, and logs through `tracing`. Dropping the handle stops it.
///
/// Several can run side by side. They share the metrics of the process, and raise its limit on open files.
///
/// ```
/// use std::io::{Read, Write};
///
/// let server = ombak::server::TestServer::start(r#"bucket_types = "carts=set""#)?;
///
/// // Give this address to your Riak client. Here, a ping gets its pong.
/// let mut client = std::net::TcpStream::connect(server.pbc_address())?;
/// client.write_all(&[0, 0, 0, 1, 1])?;
/// let mut pong = [0; 5];
/// client.read_exact(&mut pong)?;
/// assert_eq!(pong, [0, 0, 0, 1, 2]);
///
/// server.stop()?;
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Debug)]
pub struct TestServer {
    pbc: SocketAddr,
    http: Option<SocketAddr>,
    grpc: Option<SocketAddr>,
    data_dir: PathBuf,
    running: Running,
}

#[derive(Debug)]
struct Running {
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<io::Result<()>>>,
    /// It is deleted after the server has stopped.
    _temporary: TempDir,
}

impl TestServer {
    /// Starts a server, and returns when it takes connections. `config` is the text of an `ombak.toml`, and may be
    /// empty. Unless it says otherwise, the server has free ports on 127.0.0.1, and a temporary data directory.
    /// Environment variables set no keys.
    ///
    /// # Errors
    /// When the configuration is invalid, or the server cannot start.
    pub fn start(config: &str) -> io::Result<Self> {
        let temporary = TempDir::with_prefix("ombak-")?;
        let free = || Some("127.0.0.1:0".to_owned());
        let (data_dir, pbc_listen) = (Some(temporary.path().join("data")), Vec::from_iter(free()));
        let defaults = Flags { data_dir, pbc_listen, http_listen: free(), grpc_listen: free(), ..Flags::default() };
        let settings = Settings::of_text(config, &defaults).map_err(io::Error::other)?;
        let data_dir = settings.config.data_dir.clone();

        let ((ready, addresses), (stop, stopped)) = (std::sync::mpsc::channel(), mpsc::channel(1));
        let thread = thread::Builder::new().name("ombak".to_owned()).spawn(move || {
            registry::join(Arc::default());
            let (runtime, idleness) = runtime(&settings.config)?;
            let served = serve_for(Host::Program { ready, stop: stopped }, &settings, idleness);
            runtime.block_on(Box::pin(served)).map_err(io::Error::other)
        })?;
        let mut running = Running { stop, thread: Some(thread), _temporary: temporary };
        match addresses.recv() {
            Ok(found) if let Some(pbc) = found.pbc => {
                Ok(Self { pbc, http: found.http, grpc: found.grpc, data_dir, running })
            }
            _ => running.end().and(Err(io::Error::other("this configuration serves no Riak clients"))),
        }
    }

    /// The address for Riak's Protocol Buffers.
    pub fn pbc_address(&self) -> SocketAddr {
        self.pbc
    }

    /// The address for Riak's HTTP API and `/v1` in plain text, unless that is off.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http
    }

    /// The address for Atomix maps, unless that is off.
    pub fn grpc_address(&self) -> Option<SocketAddr> {
        self.grpc
    }

    /// The data directory, for commands such as `ombak --data-dir DIR security enable`.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Stops the server, and waits until the requests in flight have ended and the store is closed.
    ///
    /// # Errors
    /// When the server had failed.
    pub fn stop(mut self) -> io::Result<()> {
        self.running.end()
    }
}

impl Running {
    fn end(&mut self) -> io::Result<()> {
        let Some(thread) = self.thread.take() else { return Ok(()) };
        // This fails only if the server has ended already.
        let _ = self.stop.try_send(());
        thread.join().map_err(|_| io::Error::other("the server has panicked"))?
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Err(error) = self.end() {
            tracing::error!(%error, "the test server had failed");
        }
    }
}
