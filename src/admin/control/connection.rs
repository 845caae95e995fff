//! A connection to the control socket, and what all of them share.

use std::path::PathBuf;
use std::sync::Arc;

use tokio::io::{AsyncBufReadExt, BufReader, Interest};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

use super::admin::Admin;
use crate::api::riak::stats::Node;
use crate::backup::archive::Roles;
use crate::group::Group;

/// The server that requests are about.
pub(super) struct Served {
    pub(super) admin: Arc<Admin>,
    pub(super) group: Option<Group>,
    pub(super) archive: Roles,
    pub(super) node: Option<Node>,
    pub(super) data_dir: PathBuf,
    /// Whether the process belongs to another program.
    pub(super) is_embedded: bool,
}

pub(super) struct Connection {
    pub(super) reader: BufReader<OwnedReadHalf>,
    pub(super) writer: OwnedWriteHalf,
}

/// Works for the client, and returns `None` if it closes the connection meanwhile. A client that only closes its
/// sending side still waits for the reply. Further requests stay in the reader.
pub(super) async fn while_there<T>(reader: &mut BufReader<OwnedReadHalf>, work: impl Future<Output = T>) -> Option<T> {
    // The client may have given up while the server was paused. The runtime may not know that yet, but a write does.
    if rustix::io::write(reader.get_ref().as_ref(), &[]) == Err(rustix::io::Errno::PIPE) {
        return None;
    }
    let closed = async {
        let has_left = match reader.fill_buf().await {
            Ok(ahead) if !ahead.is_empty() => false,
            // When the peer closes a Unix socket, both directions are closed.
            _ => reader.get_ref().ready(Interest::WRITABLE).await.is_ok_and(|ready| ready.is_write_closed()),
        };
        if !has_left {
            std::future::pending().await
        }
    };
    tokio::select! {
        biased;
        done = work => Some(done),
        () = closed => None,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::AsyncWriteExt;
    use tokio::net::UnixStream;

    use super::*;

    #[tokio::test]
    async fn what_is_done_for_a_peer_ends_when_it_leaves_and_only_then() {
        let pair = || {
            let (peer, stream) = UnixStream::pair().unwrap();
            let (reader, writer) = stream.into_split();
            (peer, BufReader::new(reader), writer)
        };
        let work = async || tokio::time::sleep(Duration::from_millis(100)).await;
        let (peer, mut reader, _writer) = pair();
        drop(peer);
        assert_eq!(while_there(&mut reader, std::future::pending::<()>()).await, None);
        let (mut peer, mut reader, _writer) = pair();
        peer.shutdown().await.unwrap();
        assert_eq!(while_there(&mut reader, work()).await, Some(()));
        let (mut peer, mut reader, _writer) = pair();
        peer.write_all(b"ahead").await.unwrap();
        assert_eq!(while_there(&mut reader, work()).await, Some(()));
        assert_eq!(reader.fill_buf().await.unwrap(), b"ahead");
    }
}
