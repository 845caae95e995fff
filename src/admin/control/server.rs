//! Serves the control socket: reads requests line by line, and writes the replies.

use std::io;
use std::mem::ManuallyDrop;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::io::BufReader;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::admin::Admin;
use super::answer::{Answer, answer};
use super::connection::{Connection, Served, while_there};
use super::error::ControlError;
use super::message::{CallReply, ControlReply, decode, encode};
use super::request::ControlRequest;
use super::socket::{IDLE_TIMEOUT, Line, SOCKET_NAME, bind, connect, exists, read_request, write_reply};
use crate::api::riak::stats::Node;
use crate::backup::archive::Roles;
use crate::engine::atomix::MapError;
use crate::group::Group;
use crate::support::net::{Accept, Accepted, Accepting, Caller, Protocol, accept};
use crate::support::telemetry::registry;

/// The server of the control socket, which is bound already.
#[derive(Debug)]
pub struct ControlServer {
    socket: Socket,
    path: PathBuf,
    pub(crate) connections_max: usize,
    /// The wrapper keeps a trait that this type was released with.
    pub(crate) group: AssertUnwindSafe<Option<Group>>,
    pub(crate) archive: AssertUnwindSafe<Roles>,
    /// `None` if the program that embeds the server has not named it.
    pub(crate) node: Option<Node>,
    /// Whether the process belongs to another program.
    pub(crate) is_embedded: bool,
}

#[derive(Debug)]
struct Socket(UnixListener);

impl Accept for Socket {
    type Stream = UnixStream;

    fn protocol(&self) -> Protocol {
        Protocol::Control
    }

    async fn accept(&self) -> io::Result<(UnixStream, Caller)> {
        let (stream, _) = self.0.accept().await?;
        Ok((stream, Caller { protocol: Protocol::Control, peer: None }))
    }
}

impl ControlServer {
    /// The largest number of connections. Administrators are few; further connections wait.
    pub(crate) const CONNECTIONS_MAX: usize = 32;

    /// Whether a server listens on the socket of a data directory.
    ///
    /// # Errors
    /// When another file is in the place of the socket.
    pub(crate) async fn is_served(data_dir: &Path) -> Result<bool, ControlError> {
        Ok(exists(data_dir)? && connect(data_dir).await.is_ok())
    }

    /// Binds the socket in a data directory. The caller must hold the lock of the directory.
    pub fn bind(data_dir: &Path) -> Result<Self, ControlError> {
        let socket = Socket(bind(data_dir)?);
        let (path, connections_max) = (data_dir.join(SOCKET_NAME), Self::CONNECTIONS_MAX);
        Ok(Self {
            socket,
            path,
            connections_max,
            group: AssertUnwindSafe(None),
            archive: AssertUnwindSafe::default(),
            node: None,
            is_embedded: false,
        })
    }

    /// Answers requests until `shutdown` is cancelled. Then it finishes the requests in progress and removes the
    /// socket.
    pub async fn serve(self, admin: Arc<Admin>, shutdown: CancellationToken) {
        let data_dir = self.path.with_file_name("");
        let served = Arc::new(Served {
            admin,
            group: self.group.0,
            archive: self.archive.0,
            node: self.node,
            data_dir,
            is_embedded: self.is_embedded,
        });
        let accepting =
            Accepting { permits: Arc::new(Semaphore::new(self.connections_max)), drain_timeout: IDLE_TIMEOUT };
        let stopping = shutdown.clone();
        let serve = |Accepted { stream, permit, .. }| {
            let (served, shutdown) = (served.clone(), shutdown.clone());
            async move {
                if let Err(error) = converse(stream, &served, &shutdown).await {
                    tracing::debug!(%error, "control connection ended");
                }
                drop(permit);
            }
        };
        accept(self.socket, accepting, stopping, serve).await;
        if let Err(error) = std::fs::remove_file(&self.path) {
            tracing::debug!(%error, "cannot remove the control socket");
        }
    }
}

/// Serves one connection: answers each line, until the client closes it or sends a line that is too long.
async fn converse(stream: UnixStream, served: &Served, shutdown: &CancellationToken) -> io::Result<()> {
    let uid = stream.peer_cred()?.uid();
    let (reader, mut writer) = stream.into_split();
    if !is_administrator(uid) {
        let reason = "only the server's own user and root may use the control socket";
        return write_reply(&mut writer, &ControlReply::failed(reason)).await;
    }
    let mut connection = Connection { reader: BufReader::new(reader), writer };
    let bytes_max = served.admin.maps.as_ref().map_or(0, |admin| admin.maps.value_size_bytes_max());
    let last = loop {
        let line = tokio::select! {
            () = shutdown.cancelled() => return Ok(()),
            line = tokio::time::timeout(IDLE_TIMEOUT, read_request(&mut connection.reader, bytes_max)) => line??,
        };
        let _job;
        let answer = match line {
            Line::Closed => return Ok(()),
            Line::TooLong => break ControlReply::failed(ControlError::LineTooLong),
            Line::ValueTooLong => break ControlReply::failed(MapError::ValueTooLarge { bytes_max }),
            Line::Whole(line) => match decode::<ControlRequest>(&line) {
                Ok(request) => {
                    _job = request.job_name().map(registry::begin_job);
                    while_there(&mut connection.reader, answer(served, uid, request)).await
                }
                Err(reason) => Some(Answer::failed(format!("request not understood: {reason}"))),
            },
        };
        match answer {
            None => return Ok(()),
            Some(Answer::Replies(replies)) => {
                for reply in replies {
                    write_reply(&mut connection.writer, &reply).await?;
                }
            }
            Some(Answer::Done(result)) => write_reply(&mut connection.writer, &CallReply::Done { result }).await?,
            Some(Answer::Stopping) => {
                write_reply(&mut connection.writer, &CallReply::Done { result: () }).await?;
                // The connection closes with the process. So the command knows when the directory is free.
                let writer = ManuallyDrop::new(connection.writer);
                served.archive.on_unarchived_writes(Box::new(move |reason| {
                    if let Ok(line) = encode(&ControlReply::failed(reason)) {
                        drop(writer.try_write(&[&line[..], b"\n"].concat()));
                    }
                }));
                return Ok(());
            }
            Some(Answer::Progress(job)) => match shutdown.run_until_cancelled(job(served, &mut connection)).await {
                Some(ended) => return ended,
                None => break ControlReply::failed("the server is stopping"),
            },
            Some(Answer::Stream(job)) => {
                return shutdown.run_until_cancelled(job(served, &mut connection)).await.unwrap_or(Ok(()));
            }
        }
    };
    write_reply(&mut connection.writer, &last).await
}

/// Whether a user may use the socket. The file mode of the socket should ensure this already, but somebody may change
/// it.
pub(super) fn is_administrator(uid: u32) -> bool {
    uid == 0 || uid == rustix::process::geteuid().as_raw()
}
