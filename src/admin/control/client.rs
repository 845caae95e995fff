//! The client of the control socket, for `ombak` commands.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::error::ControlError;
use super::message::{ControlReply, LINE_SIZE_BYTES_MAX, decode, encode, is_map_change};
use super::request::ControlRequest;
use super::socket::{connect, read_reply};

/// How long a command waits for a server, unless it has a `--timeout`.
pub(crate) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

tokio::task_local! {
    static TIMEOUT: Duration;
}

/// Sets the timeout for the control requests that `work` sends.
pub(crate) fn with_timeout<T>(timeout: Duration, work: impl Future<Output = T>) -> impl Future<Output = T> {
    TIMEOUT.scope(timeout, work)
}

/// Sends a request to the server of a data directory. Returns its reply.
///
/// # Errors
/// When no server runs there, the connection fails, or the server does not respond in time.
pub async fn ask<T: DeserializeOwned>(data_dir: &Path, request: &ControlRequest) -> Result<T, ControlError> {
    send(data_dir, request).await?.next_of_kind().await
}

/// Decodes the result in a `CallReply`. This is a separate step, so that the reply's decoder is compiled only once.
pub(crate) fn decode_result<T: DeserializeOwned>(result: serde_json::Value) -> Result<T, ControlError> {
    serde_json::from_value(result).map_err(|error| ControlError::BadReply { reason: error.to_string() })
}

/// Decodes a reply. Release 0.6.0 knows every request, so only an older server can refuse one as unknown.
pub(super) fn decode_reply<T: DeserializeOwned>(line: &[u8]) -> Result<T, ControlError> {
    const UNKNOWN: &[u8] = br#""reason":"request not understood: unknown variant"#;
    if line.windows(UNKNOWN.len()).take(64).any(|part| part == UNKNOWN) {
        return Err(ControlError::OldServer);
    }
    decode(line).map_err(|reason| ControlError::BadReply { reason })
}

/// Sends a request that may have several replies.
///
/// The server must first answer a probe within the timeout. Otherwise the request is not sent, so a paused server cannot
/// execute it later. The first reply must arrive within the timeout too, unless the request starts a long job.
pub async fn send(data_dir: &Path, request: &ControlRequest) -> Result<Replies, ControlError> {
    let io = |cause| ControlError::Io { data_dir: data_dir.to_owned(), cause };
    let mut line = encode(request).map_err(|error| io(error.into()))?;
    if line.len() > LINE_SIZE_BYTES_MAX && !is_map_change(&line) {
        return Err(ControlError::LineTooLong);
    }
    line.push(b'\n');
    let limit = TIMEOUT.try_get().unwrap_or(TIMEOUT_DEFAULT);
    let late = |outcome| {
        io(io::Error::new(ErrorKind::TimedOut, format!("the server did not respond within {limit:?}; {outcome}")))
    };
    timeout(limit, probe(data_dir)).await.map_err(|_| late("the request was not sent"))??;
    let exchange = async {
        let mut reader = BufReader::new(connect(data_dir).await?);
        match reader.write_all(&line).await {
            // The server has stopped reading, and its reply says why.
            Err(cause) if matches!(cause.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {}
            written => written.map_err(io)?,
        }
        if !request.starts_long_job() {
            reader.fill_buf().await.map_err(io)?;
        }
        Ok(Replies { reader, data_dir: data_dir.to_owned() })
    };
    timeout(limit, exchange).await.map_err(|_| late("a requested change may still take effect"))?
}

/// Waits until the server reacts to an empty line, which every release rejects without side effects. This needs its own
/// connection, because a starting server closes each connection after one reply.
async fn probe(data_dir: &Path) -> Result<(), ControlError> {
    let mut stream = connect(data_dir).await?;
    // If the connection fails, the request itself will find out why.
    if stream.write_all(b"\n").await.is_ok() {
        drop(read_reply(&mut BufReader::new(stream)).await);
    }
    Ok(())
}

/// The replies to a request. Dropping this closes the connection.
#[derive(Debug)]
pub struct Replies {
    pub(super) reader: BufReader<UnixStream>,
    data_dir: PathBuf,
}

impl Replies {
    /// Waits for the next reply.
    pub async fn next(&mut self) -> Result<ControlReply, ControlError> {
        self.next_of_kind().await
    }

    /// The bytes that a reply has announced.
    pub(super) async fn next_bytes(&mut self, count: usize) -> Result<Vec<u8>, ControlError> {
        let mut bytes = vec![0; count];
        let read = self.reader.read_exact(&mut bytes).await;
        read.map(|_| bytes).map_err(|cause| ControlError::Io { data_dir: self.data_dir.clone(), cause })
    }

    pub(crate) async fn next_of_kind<T: DeserializeOwned>(&mut self) -> Result<T, ControlError> {
        let io = |cause| ControlError::Io { data_dir: self.data_dir.clone(), cause };
        match read_reply(&mut self.reader).await.map_err(io)? {
            Some(line) => decode_reply(&line),
            None => Err(io(ErrorKind::UnexpectedEof.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::UnixListener;

    use super::super::socket::SOCKET_NAME;
    use super::*;

    #[tokio::test]
    async fn only_a_long_job_may_delay_its_first_reply() {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join(SOCKET_NAME)).unwrap();
        for (request, is_long) in [(ControlRequest::Stop, false), (ControlRequest::Compact, true)] {
            let answer_only_the_probe = async {
                drop(listener.accept().await);
                let connection = listener.accept().await;
                tokio::time::pause();
                connection
            };
            let reply = timeout(100 * TIMEOUT_DEFAULT, ask::<ControlReply>(dir.path(), &request));
            let (reply, _connection) = tokio::join!(reply, answer_only_the_probe);
            match reply {
                Ok(reply) => assert!(!is_long && reply.unwrap_err().to_string().contains("may still take effect")),
                Err(_) => assert!(is_long),
            }
            tokio::time::resume();
        }
    }
}
