//! Serves the control socket while a server restores its store, and therefore has no engine yet.

use std::convert::Infallible;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde_json::json;
use tokio::io::BufReader;
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

use super::answer::{Answer, stop};
use super::connection::while_there;
use super::error::ControlError;
use super::message::{CallReply, ControlReply, NodeState, decode, encode};
use super::request::ControlRequest;
use super::server::{ControlServer, is_administrator};
use super::socket::{IDLE_TIMEOUT, Line, SOCKET_NAME, connect, exists, read_request, write_reply};
use super::socket_path::SocketPath;
use crate::support::telemetry::health::{Health, Notice};

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Serves the control socket until the future is dropped. `state` describes what the server is doing.
///
/// The caller need not hold the directory's lock, because the socket of a running server is never replaced.
pub(crate) async fn answer_while_starting(
    data_dir: &Path,
    state: impl Fn() -> String + Send + Sync,
    is_embedded: bool,
) -> Infallible {
    let server = StartingServer { state: &state, started: Instant::now(), health: Health::default(), is_embedded };
    let socket = loop {
        match TemporarySocket::bind(data_dir).await {
            Ok(socket) => break socket,
            // The store reports an unusable or locked directory itself.
            Err(error) => tracing::debug!(%error, "cannot bind the control socket"),
        }
        sleep(RETRY_INTERVAL).await;
    };
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = socket.listener.accept(), if connections.len() < ControlServer::CONNECTIONS_MAX => {
                match accepted {
                    Ok((stream, _)) => connections.push(timeout(IDLE_TIMEOUT, server.answer(stream))),
                    Err(_) => sleep(RETRY_INTERVAL).await,
                }
            }
            Some(_) = connections.next() => {}
        }
    }
}

/// A socket whose file is removed on drop.
struct TemporarySocket {
    listener: UnixListener,
    path: SocketPath,
    inode: u64,
}

impl TemporarySocket {
    async fn bind(data_dir: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(data_dir)?;
        // Without this lock, two starting servers could both replace the socket of a crashed one. Some network file
        // systems cannot lock a directory, which is no reason to go without a socket.
        let directory = File::open(data_dir)?;
        if let Err(TryLockError::WouldBlock) = directory.try_lock() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let path = SocketPath::new(data_dir, SOCKET_NAME)?;
        let has_socket = exists(data_dir).map_err(io::Error::other)?;
        if has_socket && matches!(connect(data_dir).await, Err(ControlError::NoServer { .. })) {
            fs::remove_file(path.get())?;
        }
        let listener = path.bind_new()?;
        Ok(Self { listener, inode: path.get().symlink_metadata()?.ino(), path })
    }
}

impl Drop for TemporarySocket {
    fn drop(&mut self) {
        // A server that has won the store's lock may have replaced the socket with its own.
        if self.path.get().symlink_metadata().is_ok_and(|file| file.ino() == self.inode) {
            let _ = fs::remove_file(self.path.get());
        }
    }
}

struct StartingServer<'a> {
    state: &'a (dyn Fn() -> String + Send + Sync),
    started: Instant,
    health: Health,
    is_embedded: bool,
}

impl StartingServer<'_> {
    /// Answers one request, and closes the connection.
    async fn answer(&self, stream: UnixStream) -> io::Result<()> {
        if !is_administrator(stream.peer_cred()?.uid()) {
            return Ok(());
        }
        let (reader, mut writer) = stream.into_split();
        let mut reader = BufReader::new(reader);
        let request = match read_request(&mut reader, 0).await? {
            Line::Closed => return Ok(()),
            Line::Whole(line) => decode(&line).ok(),
            Line::TooLong | Line::ValueTooLong => None,
        };
        let state = (self.state)();
        let refuse = |advice| json!(ControlReply::failed(format!("the server is still starting ({state}): {advice}")));
        let reply = match request {
            Some(ControlRequest::StartupStatus) => json!(self.status()),
            Some(ControlRequest::Notices) => {
                let (name, text) = ("startup".to_owned(), "the server does not accept clients yet".to_owned());
                json!(CallReply::Done { result: [Notice { name, text, problem: Some(state) }] })
            }
            Some(ControlRequest::Node) => {
                let result = NodeState { node: "the server".to_owned(), problem: Some(state), is_starting: true };
                json!(CallReply::Done { result })
            }
            Some(ControlRequest::Stop) => {
                // The signal cancels this future, so there must be no await between the signal and the reply.
                let Some(writable) = while_there(&mut reader, writer.writable()).await else { return Ok(()) };
                writable?;
                let Answer::Replies(refusals) = stop(&self.health, self.is_embedded) else {
                    writer.try_write(&[&encode(&CallReply::Done { result: () })?[..], b"\n"].concat())?;
                    // The command waits until the end of the process closes the connection.
                    std::mem::forget(writer);
                    return Ok(());
                };
                json!(refusals.first())
            }
            Some(ControlRequest::Promote { .. } | ControlRequest::PromoteLossless) => {
                refuse("it cannot be promoted until its restore is complete")
            }
            _ => refuse("run `ombak wait-for-service`, then try again"),
        };
        write_reply(&mut writer, &reply).await
    }

    fn status(&self) -> ControlReply {
        ControlReply::Status {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            process_id: std::process::id(),
            uptime_ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            listeners: Vec::new(),
            writes: 0,
            syncs: 0,
            measures: Vec::new(),
            metrics: json!({ "ombak_archive_stale": 1 }),
            failure: None,
            needs_restart: false,
        }
    }
}
