//! TLS to etcd. The client crate takes no connector of ours, only the TLS of another library, with other rules for
//! certificates. So it talks to a Unix socket of this process, and that is passed on through our own TLS.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::io::copy_bidirectional;
use tokio::net::{UnixListener, UnixStream};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Uri;

use crate::door::SocketPath;
use crate::telemetry::task::{self, Tasks};
use crate::tls::{TlsClient, TlsClientFiles};

/// The way to one endpoint. Its socket is removed with it.
pub(super) struct Tunnel {
    path: SocketPath,
    failure: Arc<Mutex<Option<String>>>,
    _task: AbortOnDropHandle<()>,
}

impl Tunnel {
    pub(super) fn open(dir: &Path, name: &str, to: Uri, files: TlsClientFiles) -> io::Result<Self> {
        let (path, failure) = (SocketPath::new(dir, name)?, Arc::default());
        let passing = pass_all(path.bind()?, to, files, Arc::clone(&failure));
        Ok(Self { path, failure, _task: AbortOnDropHandle::new(task::spawn("the tunnel to etcd", passing)) })
    }

    /// The address for the client.
    pub(super) fn url(&self) -> String {
        format!("unix://{}", self.path.get().display())
    }

    /// Why the last connection has failed, if it has. The client sees only its end.
    pub(super) fn failure(&self) -> Option<String> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        // The next start replaces it otherwise.
        let _ = std::fs::remove_file(self.path.get());
    }
}

async fn pass_all(listener: UnixListener, to: Uri, files: TlsClientFiles, failure: Arc<Mutex<Option<String>>>) {
    let mut connection = Tasks::new();
    loop {
        let Ok((near, _)) = listener.accept().await else {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            continue;
        };
        if near.peer_cred().is_ok_and(|peer| peer.pid() == i32::try_from(std::process::id()).ok()) {
            // The client has one connection at a time, so the last one is dead.
            drop(std::mem::take(&mut connection));
            connection.spawn("a connection to etcd", pass(near, to.clone(), files.clone(), failure.clone()));
        }
    }
}

async fn pass(mut near: UnixStream, to: Uri, files: TlsClientFiles, failure: Arc<Mutex<Option<String>>>) {
    let note = |reason: Option<String>| *failure.lock().unwrap_or_else(PoisonError::into_inner) = reason;
    let passing = async {
        // The files are read each time, since they may have been renewed.
        let mut far = TlsClient::new(&files).map_err(io::Error::other)?.dial(&to).await?;
        note(None);
        copy_bidirectional(&mut near, &mut far).await
    };
    if let Err(error) = passing.await {
        note(Some(error.to_string()));
    }
}
