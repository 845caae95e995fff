//! Job: a small client for Riak's protocol. It has one connection, with TLS if asked for, and sends one request after
//! the other.
//! Knows: frames and messages, and the operations of data types.
//! Must not know: anything behind the protocol.

mod datatype;
mod listing;
mod pipeline;
mod protocol;
mod search_catalog;
mod standby;
mod stream;
#[cfg(test)]
mod test_server;

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_util::codec::{Decoder, Encoder};
use tokio_util::either::Either;
use zeroize::Zeroizing;

use crate::api::pbc::frame::{Frame, FrameCodec, FrameError};
use crate::api::pbc::message::generated::RpbAuthReq;
use crate::api::pbc::message::generated::RpbBucketProps;
use crate::api::pbc::message::{MessageError, Reply};
use crate::support::tls::{Protocols, TlsClient, TlsError, TlsStream};

pub(crate) use crate::api::pbc::message::Request;
pub(crate) use crate::api::pbc::message::generated::{
    DtFetchReq, DtUpdateReq, RpbContent, RpbDelReq, RpbGetReq, RpbGetResp, RpbLink, RpbPair, RpbPutReq, RpbPutResp,
};
pub(crate) use datatype::{DataTypeReply, data_type_update, opaque_value};
pub(crate) use listing::{IndexQuery, Listing};
pub(crate) use pipeline::{Pipeline, Received};
pub(crate) use protocol::PortKind;

/// The largest length of a frame in the protocol. Memory grows only with the bytes that have arrived.
pub(crate) const FRAME_SIZE_BYTES_MAX: usize = 0x7FFF_FFFB;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout restarts after each chunk, so that a large request can be sent over a slow network.
const WRITE_CHUNK_BYTES: usize = 256 * 1024;

/// The TLS and login options of a client.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entry {
    /// The TLS options. `None` means plain text.
    pub(crate) tls: Option<TlsClient>,
    /// Whether the client begins in plain text and asks for TLS, as Riak's clients do. Otherwise it begins with the
    /// handshake.
    pub(crate) asks_for_tls: bool,
    /// The user, if the client logs in.
    pub(crate) login: Option<Login>,
}

/// A user's name and password.
#[derive(Clone)]
pub(crate) struct Login {
    pub user: String,
    pub(crate) password: Zeroizing<String>,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

/// A connection to a server.
#[derive(Debug)]
pub(crate) struct Client {
    address: String,
    stream: Either<TcpStream, TlsStream<TcpStream>>,
    codec: FrameCodec,
    received: BytesMut,
    timeout: Option<Duration>,
    /// Set until the first reply, if the client may read from a standby.
    second_try: Option<Box<SecondTry>>,
}

/// What a client needs to repeat its first requests on a standby.
#[derive(Debug)]
struct SecondTry {
    entry: Entry,
    on_standby: fn(),
    /// The frames that were sent so far.
    requests: Vec<u8>,
}

/// An error of the client.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No server listens on the address.
    #[error("connection to {address} refused: check the address, or start a server with `ombak serve`")]
    ConnectionRefused { address: String },
    /// The address is unknown, or does not answer.
    #[error("cannot connect to {address}: {cause}")]
    Connect {
        address: String,
        /// What the system said.
        cause: io::Error,
    },
    /// The connection broke.
    #[error("connection to {address} failed: {cause}")]
    Connection {
        address: String,
        /// What the system said.
        cause: io::Error,
    },
    /// The server closed the connection without a reply. It does so after some errors, and while it cannot serve.
    #[error("the server at {address} closed the connection instead of replying: check its status and its log")]
    Closed { address: String },
    /// The TLS handshake with the server failed.
    #[error("{address}: {cause}")]
    Tls {
        address: String,
        /// The reason.
        cause: TlsError,
    },
    /// The server has sent something that is not a frame.
    #[error("the server's response is malformed: {0}")]
    Frame(FrameError),
    /// The server has sent a frame that is not a reply.
    #[error(transparent)]
    Message(#[from] MessageError),
    /// The reply has a number without a meaning.
    #[error("the server's response is malformed: unknown {what} {number}")]
    UnknownNumber {
        /// The kind of number.
        what: &'static str,
        number: i32,
    },
    /// The reply does not belong to this request.
    #[error("the server's response {} does not match the request", reply.code().name())]
    UnexpectedReply { reply: Box<Reply> },
    /// The server refused the request.
    #[error("{reason}")]
    Refused {
        /// The server's text.
        reason: String,
    },
}

impl Client {
    /// Connects to HOST:PORT, and logs in.
    pub(crate) async fn connect_with(address: &str, entry: &Entry) -> Result<Self, ClientError> {
        let mut client = Self::connect(address).await?;
        if let Some(tls) = &entry.tls {
            if entry.asks_for_tls {
                client.call(&Request::StartTls).await?;
            }
            client = client.secured(tls).await?;
        }
        if let Some(Login { user, password }) = &entry.login {
            let (user, password) = (Some(user.clone().into()), Some(password.as_bytes().to_vec().into()));
            client.call(&Request::Auth(RpbAuthReq { user, password })).await?;
        }
        Ok(client)
    }

    /// Does the TLS handshake.
    async fn secured(self, tls: &TlsClient) -> Result<Self, ClientError> {
        let Either::Left(stream) = self.stream else { return Ok(self) };
        let address = self.address;
        let host = address.rsplit_once(':').map_or(&address[..], |(host, _)| host).trim_matches(['[', ']']);
        let shaking = tokio::time::timeout(CONNECT_TIMEOUT, tls.connect(host, stream, Protocols::UNNAMED));
        match shaking.await {
            Ok(Ok(stream)) => Ok(Self { address, stream: Either::Right(stream), ..self }),
            Ok(Err(cause)) => Err(ClientError::Tls { address, cause }),
            Err(elapsed) => Err(ClientError::Connect { address, cause: elapsed.into() }),
        }
    }

    /// Connects to HOST:PORT, without TLS.
    pub(crate) async fn connect(address: &str) -> Result<Self, ClientError> {
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
        let stream = match connected.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(stream) => stream,
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                return Err(ClientError::ConnectionRefused { address: address.to_owned() });
            }
            Err(cause) => return Err(ClientError::Connect { address: address.to_owned(), cause }),
        };
        let address = address.to_owned();
        // Each request is written in one call, so a delay would not combine anything.
        match stream.set_nodelay(true) {
            Ok(()) => Ok(Self {
                address,
                stream: Either::Left(stream),
                codec: FrameCodec::new(FRAME_SIZE_BYTES_MAX),
                received: BytesMut::new(),
                timeout: None,
                second_try: None,
            }),
            Err(cause) => Err(ClientError::Connection { address, cause }),
        }
    }

    /// Sends a request and waits for its only reply. An error reply becomes [`ClientError::Refused`].
    pub(crate) async fn call(&mut self, request: &Request) -> Result<Reply, ClientError> {
        self.send(request).await?;
        self.receive().await
    }

    pub(crate) async fn ping(&mut self) -> Result<(), ClientError> {
        match self.call(&Request::Ping).await? {
            Reply::Ping => Ok(()),
            reply => Err(unexpected(reply)),
        }
    }

    /// Reads an object. If it does not exist, the reply has neither content nor vclock.
    pub(crate) async fn get(&mut self, request: RpbGetReq) -> Result<RpbGetResp, ClientError> {
        self.send(&Request::Get(request)).await?;
        self.receive_get().await
    }

    /// Waits for the reply to the earliest get that has none.
    pub(crate) async fn receive_get(&mut self) -> Result<RpbGetResp, ClientError> {
        match self.receive().await? {
            Reply::Get(reply) => Ok(reply),
            reply => Err(unexpected(reply)),
        }
    }

    /// Stores an object.
    pub(crate) async fn put(&mut self, request: RpbPutReq) -> Result<RpbPutResp, ClientError> {
        match self.call(&Request::Put(Box::new(request))).await? {
            Reply::Put(reply) => Ok(reply),
            reply => Err(unexpected(reply)),
        }
    }

    /// Deletes an object. It is no error if it does not exist.
    pub(crate) async fn delete(&mut self, request: RpbDelReq) -> Result<(), ClientError> {
        match self.call(&Request::Delete(request)).await? {
            Reply::Delete => Ok(()),
            reply => Err(unexpected(reply)),
        }
    }

    /// Sends a request for the properties of a bucket or of a type.
    pub(crate) async fn props(&mut self, request: &Request) -> Result<RpbBucketProps, ClientError> {
        match self.call(request).await? {
            Reply::Bucket(reply) => Ok(reply.props),
            reply => Err(unexpected(reply)),
        }
    }

    /// Makes a request fail if the connection transfers no data for this long.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = Some(timeout);
    }

    /// Makes a larger reply an error.
    pub(crate) fn limit_replies(&mut self, size_bytes_max: usize) {
        self.codec = FrameCodec::new(size_bytes_max.min(FRAME_SIZE_BYTES_MAX));
    }

    async fn send(&mut self, request: &Request) -> Result<(), ClientError> {
        self.send_all(std::slice::from_ref(request)).await
    }

    /// Sends requests without waiting for their replies.
    pub(crate) async fn send_all(&mut self, requests: &[Request]) -> Result<(), ClientError> {
        let mut bytes = BytesMut::new();
        for request in requests {
            bytes.unsplit(encode_request(request)?);
        }
        self.send_frames(&bytes).await
    }

    /// Sends requests that are encoded already.
    pub(crate) async fn send_frames(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
        self.second_try.iter_mut().for_each(|second| second.requests.extend_from_slice(bytes));
        for chunk in bytes.chunks(WRITE_CHUNK_BYTES) {
            let written = with_timeout(self.timeout, self.stream.write_all(chunk)).await;
            written.flatten().map_err(|cause| self.broken(cause))?;
        }
        Ok(())
    }

    /// Waits for a reply. It is cancellation safe: the bytes that have arrived stay in the buffer.
    async fn receive(&mut self) -> Result<Reply, ClientError> {
        decoded(&self.receive_frame().await?)
    }

    /// Receives the next reply without decoding it.
    pub(crate) async fn receive_frame(&mut self) -> Result<Frame, ClientError> {
        loop {
            let decoded = self.codec.decode(&mut self.received);
            if let Some(frame) = decoded.map_err(|error| self.frame_error(error))? {
                self.second_try = None;
                return Ok(frame);
            }
            let read = with_timeout(self.timeout, self.stream.read_buf(&mut self.received)).await.flatten();
            if read.map_err(|cause| self.broken(cause))? == 0 && Box::pin(self.retry_on_standby()).await.is_none() {
                return Err(ClientError::Closed { address: self.address.clone() });
            }
            self.check_protocol()?;
        }
    }

    fn frame_error(&self, error: FrameError) -> ClientError {
        match error {
            FrameError::Io(cause) => self.broken(cause),
            error => ClientError::Frame(error),
        }
    }

    fn broken(&self, cause: io::Error) -> ClientError {
        ClientError::Connection { address: self.address.clone(), cause }
    }
}

/// Waits for an operation that depends on a server. `None` waits indefinitely.
pub(crate) async fn with_timeout<T>(timeout: Option<Duration>, work: impl Future<Output = T>) -> io::Result<T> {
    let Some(timeout) = timeout else { return Ok(work.await) };
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, format!("no response within {timeout:?}"));
    tokio::time::timeout(timeout, work).await.map_err(timed_out)
}

/// Encodes a request as a frame.
///
/// # Errors
/// When the request is too long for a frame.
pub fn encode_request(request: &Request) -> Result<BytesMut, ClientError> {
    encode_frame(Frame { code: request.code().number(), payload: request.encode() })
}

fn encode_frame(frame: Frame) -> Result<BytesMut, ClientError> {
    let mut bytes = BytesMut::new();
    FrameCodec::new(FRAME_SIZE_BYTES_MAX).encode(frame, &mut bytes).map_err(ClientError::Frame)?;
    Ok(bytes)
}

fn decoded(frame: &Frame) -> Result<Reply, ClientError> {
    match Reply::decode(frame.code, frame.payload.clone())? {
        Reply::Error(error) => {
            Err(ClientError::Refused { reason: String::from_utf8_lossy(&error.errmsg).into_owned() })
        }
        reply => Ok(reply),
    }
}

fn unexpected(reply: Reply) -> ClientError {
    ClientError::UnexpectedReply { reply: Box::new(reply) }
}

#[cfg(test)]
mod tests {
    use super::test_server::{frames, serve};
    use super::*;
    use crate::api::pbc::message::generated::{RpbErrorResp, RpbListKeysReq, RpbListKeysResp};
    use tokio::net::TcpListener;

    async fn call(answer: Vec<u8>) -> Result<Reply, ClientError> {
        let (address, served) = serve(vec![answer]).await;
        let mut client = Client::connect(&address).await.unwrap();
        let reply = client.call(&Request::Ping).await;
        assert_eq!(served.await.unwrap(), [Request::Ping]);
        reply.map_err(|error| match error {
            ClientError::Closed { .. } => ClientError::Closed { address: String::new() },
            error => error,
        })
    }

    #[tokio::test]
    async fn a_call_has_one_reply() {
        assert_eq!(call(frames(&[Reply::Ping])).await.unwrap(), Reply::Ping);
        let error = Reply::Error(RpbErrorResp { errmsg: b"no \xff".to_vec().into(), errcode: 0 });
        assert_eq!(call(frames(&[error])).await.unwrap_err().to_string(), "no \u{fffd}");
    }

    #[tokio::test]
    async fn broken_replies_are_told_apart() {
        assert!(matches!(call(vec![]).await, Err(ClientError::Closed { .. })));
        assert!(matches!(call(vec![0, 0, 0, 9, 2]).await, Err(ClientError::Closed { .. })));
        assert!(matches!(call(vec![0, 0, 0, 0]).await, Err(ClientError::Frame(_))));
        assert!(matches!(call(vec![0xff; 9]).await, Err(ClientError::Frame(_))));
        assert!(matches!(call(vec![0, 0, 0, 1, 99]).await, Err(ClientError::Message(_))));
        assert!(matches!(call(vec![0, 0, 0, 2, 10, 0xff]).await, Err(ClientError::Message(_))));
    }

    #[tokio::test]
    async fn a_refused_connection_names_address_and_remedy() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);
        let line = Client::connect(&address).await.unwrap_err().to_string();
        assert!(line.contains(&address) && line.contains("`ombak serve`"), "{line}");
        let error = Client::connect("nowhere").await.unwrap_err();
        assert!(matches!(error, ClientError::Connect { .. }), "{error}");
    }

    #[tokio::test]
    async fn a_stream_ends_with_its_last_part() {
        let part = |keys: &[&'static str], done| {
            let keys = keys.iter().map(|key| key.as_bytes().into()).collect();
            Reply::ListKeys(RpbListKeysResp { keys, done })
        };
        let parts = [part(&["a", "b"], None), part(&["c"], None), part(&[], Some(true)), Reply::Ping];
        let (address, _served) = serve(vec![frames(&parts)]).await;
        let mut client = Client::connect(&address).await.unwrap();
        let request = Request::ListKeys(RpbListKeysReq { bucket: Some("b".into()), ..Default::default() });
        let mut stream = client.call_stream(&request).await.unwrap();
        let mut taken = Vec::new();
        while let Some(reply) = stream.next().await.unwrap() {
            taken.push(reply);
        }
        assert_eq!(taken, parts[..3]);
        assert_eq!(stream.next().await.unwrap(), None);
    }
}
