//! Reads the requests of a connection, and has the service answer them one after the other.
//!
//! A connection works on any stream. When a client asks for a handshake in the middle of one, as for TLS, the connection
//! ends and hands the stream back. Another connection then goes on with what the handshake makes of the stream.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::LazyLock;
use std::task::{Poll, ready};
use std::time::{self, Duration};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadBuf};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_util::codec::Decoder;
use tokio_util::sync::{CancellationToken, WaitForCancellationFuture};
use zeroize::Zeroize;

use super::peer::Peer;
use super::pipeline::{Pipeline, ReplyFrame};
use crate::api::pbc::frame::{self, Frame, FrameCodec, FrameError};
use crate::api::pbc::message::Reply;
use crate::api::pbc::message::code::{Code, Direction};
use crate::api::pbc::message::value::EncodedReply;
use crate::api::pbc::service::{
    ClientState, Replies, Response, Screened, Service, frame_over_limit, frame_too_large, request_info, settled,
    stream_failure,
};
use crate::support::budget::Reservation;
use crate::support::net::{Budget, Protocol, SMALL_BYTES_MAX, Share, Stream};
use crate::support::receipt::Receipt;
use crate::support::telemetry::clients::{Client, Running};
use crate::support::telemetry::request::{AnsweredTrace, RequestInfo, RequestLog, RequestTrace};
use crate::support::telemetry::requests::{Meter, RequestKind, RequestOutcome};
use crate::support::telemetry::top::snapshot::bucket_text;
use crate::support::telemetry::work::counted;

/// The largest number of bytes that one read returns.
const READ_BYTES: usize = 16 * 1024;
/// The size up to which an idle connection keeps its buffers.
const IDLE_BYTES_MAX: usize = 2 * 1024;
/// The largest frame of a client that has not logged in, in bytes. The memory budget does not count such frames.
const STRANGER_FRAME_BYTES_MAX: usize = SMALL_BYTES_MAX;

thread_local! {
    /// The buffer for reads. All connections of a thread share it.
    static ARRIVED: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_BYTES].into());
}

/// The names of requests in metrics, by their codes.
static KINDS: LazyLock<[RequestKind; 256]> = LazyLock::new(|| {
    let unknown = RequestKind::new(Protocol::Pbc.name(), "unknown");
    let kind = |code: Code| match code.direction() {
        Direction::Request | Direction::Either => RequestKind::new(Protocol::Pbc.name(), code.name()),
        Direction::Reply => unknown,
    };
    std::array::from_fn(|code| Code::from_number(code as u8).map_or(unknown, kind))
});

/// Resolves when the server is stopping.
type Cancelled<'a, 'b> = Pin<&'a mut WaitForCancellationFuture<'b>>;

/// How long the server waits for a peer to notice that the connection is closed.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// The options of a connection.
#[derive(Clone, Copy, Debug)]
pub struct SessionOptions {
    /// The largest length of a frame, in bytes. It includes the code, but not the length itself.
    pub frame_size_bytes_max: usize,
    /// The greatest number of replies that may wait for the disk. With this many, no further request is started.
    pub connection_requests_max: usize,
    /// How long a connection may be idle between two requests. `None` means forever.
    pub idle_timeout: Option<Duration>,
    /// How long a frame may take from its first byte to its last.
    pub frame_timeout: Duration,
    /// How long a peer may leave replies unread.
    pub write_timeout: Duration,
    /// Requests that take longer than this are logged. `None` means that none is logged.
    pub slow_request: Option<Duration>,
    /// Whether every request is logged.
    pub access_log: bool,
}

/// How a connection ended.
#[derive(Debug)]
pub enum Ended<S> {
    /// The connection is closed.
    Closed,
    /// The client was told to begin a TLS handshake, and has sent nothing before it. The caller does the handshake, and
    /// opens another connection on the resulting stream.
    Handshake(S, ClientState),
}

/// The reason why a connection stops answering requests.
#[derive(Debug, PartialEq, Eq)]
enum End {
    /// The peer sends no more.
    Closed,
    /// The server is stopping.
    Stopped,
    /// The peer has made an error after which the connection cannot go on.
    Refused,
    /// The peer was too slow.
    TimedOut,
    /// The client begins a handshake.
    Handshake,
}

/// A client's connection.
pub struct Connection<S> {
    peer: Peer<S>,
    codec: FrameCodec,
    input: BytesMut,
    /// The largest number of bytes that were in `input` at once. Its buffer has at least this capacity.
    input_bytes_most: usize,
    budget: Budget,
    options: SessionOptions,
    /// The time by which the current frame must have arrived.
    frame_deadline: Option<Instant>,
    /// The memory of the current frame, if it is large.
    frame_memory: Reservation,
    state: ClientState,
    service: Service,
}

impl<S: Stream> Connection<S> {
    /// A connection on a stream from which nothing was read yet.
    pub fn new(stream: S, state: ClientState, service: Service, budget: Budget, options: SessionOptions) -> Self {
        let client = Client::connect(Protocol::Pbc.name(), state.caller().peer);
        Self {
            peer: Peer::new(stream, Pipeline::new(client), options.write_timeout),
            codec: codec(&state, &options),
            input: BytesMut::new(),
            input_bytes_most: 0,
            budget,
            options,
            frame_deadline: None,
            frame_memory: Reservation::default(),
            state,
            service,
        }
    }

    /// Answers requests until the connection ends. When `stopping` is cancelled, requests that have begun are still
    /// answered.
    ///
    /// # Errors
    /// When the connection breaks, or the client leaves replies unread for too long.
    pub async fn run(mut self, stopping: CancellationToken) -> io::Result<Ended<S>> {
        let cancelled = pin!(stopping.cancelled());
        let end = self.answer_requests(&stopping, cancelled).await?;
        if matches!(end, End::Closed | End::TimedOut) && !self.input.is_empty() {
            self.state.note_bad_frame(&frame::cut(&self.input));
        }
        self.peer.write_all().await?;
        let may_be_sending = match end {
            End::Handshake => return Ok(Ended::Handshake(self.peer.stream, self.state)),
            End::Closed => false,
            End::TimedOut => {
                self.state.note_timeout();
                false
            }
            End::Stopped => self.has_unread().await,
            End::Refused => true,
        };
        let ended = timeout(LINGER_TIMEOUT, self.end(may_be_sending)).await;
        ended.unwrap_or(Ok(())).map(|()| Ended::Closed)
    }

    /// Whether the peer has sent bytes that were not handled yet.
    async fn has_unread(&mut self) -> bool {
        if !self.input.is_empty() {
            return true;
        }
        let mut reading = pin!(self.peer.stream.read_buf(&mut self.input));
        poll_fn(|context| Poll::Ready(matches!(reading.as_mut().poll(context), Poll::Ready(Ok(1..))))).await
    }

    /// Closes the connection, so that the peer still gets all replies. If a connection is closed with unread bytes, the
    /// system resets it, and the peer loses replies that it has not read. So this first reads and drops what the peer
    /// still sends.
    async fn end(mut self, may_be_sending: bool) -> io::Result<()> {
        self.peer.stream.shutdown().await?;
        if may_be_sending {
            while {
                self.input.clear();
                self.input.reserve(READ_BYTES);
                self.peer.stream.read_buf(&mut self.input).await? > 0
            } {}
        }
        Ok(())
    }

    async fn answer_requests(
        &mut self,
        stopping: &CancellationToken,
        mut cancelled: Cancelled<'_, '_>,
    ) -> io::Result<End> {
        // Whether a request was answered since the last wait.
        let mut has_answered = false;
        loop {
            // For connections without work, `wait` notices that the server stops.
            if !self.input.is_empty() && (has_answered || !self.peer.pipeline.is_empty()) && stopping.is_cancelled() {
                return Ok(End::Stopped);
            }
            if self.peer.pipeline.held_count() >= self.options.connection_requests_max {
                self.peer.write_next().await?;
                continue;
            }
            self.input_bytes_most = self.input.len().max(self.input_bytes_most);
            match self.codec.decode(&mut self.input) {
                Ok(Some(frame)) => {
                    self.frame_deadline = None;
                    let end = match self.state.login_deadline() {
                        None => match self.service.screen(&mut self.state, frame.code, &frame.payload) {
                            None => self.answer(frame).await?,
                            Some(Screened::Reply(reply)) => self.push(reply).map(|()| None)?,
                            Some(Screened::LastReply(reply)) => self.push(reply).map(|()| Some(End::Refused))?,
                            Some(Screened::Close) => Some(End::Refused),
                        },
                        Some(deadline) => self.answer_stranger(frame, deadline).await?,
                    };
                    self.frame_memory = Reservation::default();
                    has_answered = true;
                    if let Some(end) = end {
                        return Ok(end);
                    }
                }
                Ok(None) => {
                    self.peer.write().await?;
                    match self.wait(cancelled.as_mut()).await? {
                        Waited::GoOn => has_answered = false,
                        Waited::Closed => return Ok(End::Closed),
                        Waited::Stopped => return Ok(End::Stopped),
                        Waited::TimedOut => return Ok(End::TimedOut),
                    }
                }
                Err(FrameError::Io(error)) => return Err(error),
                Err(error) => {
                    self.state.note_bad_frame(&error.to_string());
                    if let FrameError::TooLarge { length_bytes, max_bytes } = error {
                        // Before a login, a smaller limit applies than the configured one.
                        let is_configured = max_bytes == self.options.frame_size_bytes_max;
                        self.push(if is_configured {
                            frame_over_limit(length_bytes, max_bytes)
                        } else {
                            frame_too_large()
                        })?;
                    }
                    return Ok(End::Refused);
                }
            }
        }
    }

    /// Answers a client that has not logged in, within its time. The frame may hold a password, so it is wiped from
    /// memory afterwards.
    async fn answer_stranger(&mut self, frame: Frame, deadline: Instant) -> io::Result<Option<End>> {
        let payload = frame.payload.clone();
        let answered = timeout_at(deadline, Box::pin(self.answer(frame))).await;
        // The payload can be wiped only if nothing else uses its memory.
        self.input = BytesMut::from(&self.input[..]);
        if let Ok(mut payload) = payload.try_into_mut() {
            payload.as_mut().zeroize();
        }
        self.codec = codec(&self.state, &self.options);
        if let Some(user) = self.state.user() {
            self.peer.pipeline.client.set_user(user);
        }
        answered.unwrap_or(Ok(Some(End::TimedOut)))
    }

    /// Answers one request. Its reply may wait for the disk while further requests are answered. If this must be the
    /// last request, returns the reason.
    async fn answer(&mut self, frame: Frame) -> io::Result<Option<End>> {
        // Clients that have not logged in must not use up the budget of the others.
        let share = match self.state.login_deadline() {
            None => self.peer.attend(self.budget.request()).await?,
            Some(_) => Share::default(),
        };
        let log = RequestLog { slow: self.options.slow_request, all: self.options.access_log };
        let trace = RequestTrace::begin(log, frame.payload.len(), || self.request_info(&frame));
        let kind = KINDS[usize::from(frame.code)];
        let meter = Meter::begin(kind, trace.began());
        self.peer.pipeline.client.begin_executing(kind, trace.began());
        self.peer.pipeline.client.count_request();
        let mut receipt = Receipt::default();
        let (response, work) = {
            // These futures are large. Pinned here, they are not moved.
            let responding = pin!(self.service.respond(&mut self.state, frame.code, &frame.payload, &mut receipt));
            self.peer.attend(pin!(counted(trace.span(), Some(trace.began()), responding))).await?
        };
        let (reply, end) = match response {
            Response::Reply(reply) => (reply, None),
            Response::Updated => (Reply::Value(EncodedReply::whole(Code::DtUpdateResp, Bytes::new())), None),
            Response::LastReply(reply) => (reply, Some(End::Refused)),
            Response::TurnedAway(_) => return Ok(Some(End::Refused)),
            // Bytes that were sent in plain text must not count as sent over TLS.
            Response::Handshake(_) if self.has_unread().await => return Ok(Some(End::Refused)),
            Response::Handshake(reply) => (reply, Some(End::Handshake)),
            Response::Stream(replies) => {
                let _running = self.list_stream(&frame, kind, trace.began());
                let now = time::Instant::now();
                let _answered = meter.answered(now, RequestOutcome::Stream, &work);
                let mut trace = trace.answered(now, 0, "stream", work, || self.request_info(&frame));
                trace.show(|| self.service.sight(&self.state, frame.code, &frame.payload, true));
                // A slow client can make a stream last long. Other connections must not wait for that.
                drop((share, receipt));
                return self.stream(replies, &mut trace).await;
            }
        };
        let error = reply.error_text();
        let outcome = RequestOutcome::of(error.is_none());
        let mut reply = ReplyFrame::new(reply)?;
        // A small reply is ready right after the operation. Another look at the clock would not be cheap, compared with a
        // small request.
        let ended = work.ended.filter(|_| reply.size_bytes() <= SMALL_BYTES_MAX);
        self.settle(&mut reply, &mut receipt).await?;
        let at = ended.unwrap_or_else(time::Instant::now);
        let answered = meter.answered(at, outcome, &work);
        let info = || self.request_info(&frame);
        let mut trace = trace.answered(at, reply.size_bytes(), outcome.name(), work, info);
        trace.show(|| self.service.sight(&self.state, frame.code, &frame.payload, error.is_some()));
        if let Some(error) = error {
            trace.fail(|| error);
        }
        reply.watch(trace, answered);
        self.peer.pipeline.push(reply, receipt, share);
        if self.peer.pipeline.is_worth_writing() {
            self.peer.write().await?;
        }
        Ok(end)
    }

    fn request_info(&self, frame: &Frame) -> RequestInfo {
        request_info(&self.state, frame.code, &frame.payload)
    }

    /// Lists a stream in `ombak top` until its last reply.
    fn list_stream(&self, frame: &Frame, kind: RequestKind, began: time::Instant) -> Running {
        let RequestInfo { bucket_type, bucket, .. } = self.request_info(frame);
        let bucket = (!bucket.is_empty()).then(|| bucket_text(bucket_type.as_bytes(), bucket.as_bytes()));
        let client = &self.peer.pipeline.client;
        client.end_executing();
        client.begin(kind, began, bucket)
    }

    /// Sends the replies of a stream when they are ready, several in one write if possible. If a reply can never be
    /// sent, an error ends the stream. If the connection must end too, returns the reason.
    async fn stream(&mut self, mut replies: Replies, trace: &mut AnsweredTrace) -> io::Result<Option<End>> {
        while let Some((reply, mut receipt)) = self.peer.attend(replies.recv()).await? {
            if let Some(refusal) = self.state.expiry_reply() {
                trace.fail(|| refusal.error_text().unwrap_or_default());
                return self.push(refusal).map(|()| Some(End::Refused));
            }
            if let Err(refusal) = self.peer.attend(settled(&mut receipt)).await? {
                trace.fail(|| refusal.error_text().unwrap_or_default());
                return self.push(refusal).map(|()| None);
            }
            if let Some(error) = reply.error_text() {
                trace.fail(|| stream_failure(error));
            }
            let mut reply = ReplyFrame::new(reply)?;
            // To wait for more would be a deadlock, since the next replies have their memory already.
            reply.hold(receipt.memory.hand_over());
            self.peer.pipeline.push(reply, receipt, Share::default());
            if replies.is_empty() || self.peer.pipeline.is_worth_writing() {
                self.peer.write_all().await?;
            }
        }
        Ok(None)
    }

    /// Queues a small reply that depends on nothing.
    fn push(&mut self, reply: Reply) -> io::Result<()> {
        self.peer.pipeline.push(ReplyFrame::new(reply)?, Receipt::default(), Share::default());
        Ok(())
    }

    /// Gives a large reply the memory that its request has taken for it.
    async fn settle(&mut self, reply: &mut ReplyFrame, receipt: &mut Receipt) -> io::Result<()> {
        match reply.size_bytes() {
            ..=SMALL_BYTES_MAX => receipt.memory.release(),
            bytes => reply.hold(self.peer.attend(receipt.memory.settle(&self.budget.memory.answers, bytes)).await?),
        }
        Ok(())
    }

    /// Waits until bytes arrive, a reply may be written, or the connection ends.
    async fn wait(&mut self, cancelled: Cancelled<'_, '_>) -> io::Result<Waited> {
        if FrameCodec::announced_bytes(&self.input).is_some_and(|announced| announced > SMALL_BYTES_MAX) {
            return self.wait_for_large_frame(cancelled).await;
        }
        let login_deadline = self.state.login_deadline();
        let Self { peer: Peer { stream, pipeline, .. }, input, input_bytes_most, options, .. } = self;
        let deadline = if !input.is_empty() {
            Some(*self.frame_deadline.get_or_insert_with(|| Instant::now() + options.frame_timeout))
        } else if pipeline.is_empty() {
            // Thousands of connections may be idle, so each frees its buffers.
            if *input_bytes_most > IDLE_BYTES_MAX {
                *input = BytesMut::new();
                *input_bytes_most = 0;
            }
            pipeline.shrink(IDLE_BYTES_MAX);
            options.idle_timeout.map(|idle| Instant::now() + idle)
        } else {
            None
        };
        let deadline = deadline.into_iter().chain(login_deadline).min();
        // Replies that wait for the disk can be sent soon. So a connection checks whether the server stops only when it
        // has none.
        tokio::select! {
            biased;
            settled = pipeline.settle_first() => settled.map(|()| Waited::GoOn),
            () = cancelled, if pipeline.is_empty() => Ok(Waited::Stopped),
            read = read_some(stream, input, login_deadline.is_some()) => {
                Ok(if read? > 0 { Waited::GoOn } else { Waited::Closed })
            }
            () = sleep_until_if(deadline) => Ok(Waited::TimedOut),
        }
    }

    /// Waits for the share of the budget that a large frame needs, and then reads more of the frame.
    async fn wait_for_large_frame(&mut self, mut cancelled: Cancelled<'_, '_>) -> io::Result<Waited> {
        self.peer.write_all().await?;
        let announced_bytes = FrameCodec::announced_bytes(&self.input).unwrap_or_default();
        if self.frame_memory.bytes() == 0 {
            tokio::select! {
                () = &mut cancelled => return Ok(Waited::Stopped),
                memory = self.peer.attend(self.budget.memory.requests.reserve(announced_bytes)) => {
                    self.frame_memory = memory?;
                }
            }
            // The peer did not cause the wait, so its time begins now.
            self.frame_deadline = None;
        }
        if self.input.len() > SMALL_BYTES_MAX {
            // The frame is really coming. A buffer that grows by doubling would take up to three times its share.
            self.input.reserve((announced_bytes + size_of::<u32>()).saturating_sub(self.input.len()));
        }
        let deadline = *self.frame_deadline.get_or_insert_with(|| Instant::now() + self.options.frame_timeout);
        tokio::select! {
            () = cancelled => Ok(Waited::Stopped),
            () = sleep_until(deadline) => Ok(Waited::TimedOut),
            read = self.peer.stream.read_buf(&mut self.input) => {
                let arrived_bytes = read?;
                Protocol::Pbc.note_received(arrived_bytes);
                Ok(if arrived_bytes > 0 { Waited::GoOn } else { Waited::Closed })
            }
        }
    }
}

/// How a wait ended.
enum Waited {
    /// There is something to do.
    GoOn,
    /// The peer sends no more.
    Closed,
    /// The server is stopping.
    Stopped,
    /// The peer was too slow.
    TimedOut,
}

/// Accepts only small frames before the client has logged in.
fn codec(state: &ClientState, options: &SessionOptions) -> FrameCodec {
    let size_bytes_max = options.frame_size_bytes_max;
    FrameCodec::new(match state.login_deadline() {
        None => size_bytes_max,
        Some(_) => size_bytes_max.min(STRANGER_FRAME_BYTES_MAX),
    })
}

/// Reads the available bytes, up to [`READ_BYTES`]. It is cancellation safe. A secret is wiped from the shared buffer.
async fn read_some(stream: &mut impl Stream, input: &mut BytesMut, is_secret: bool) -> io::Result<usize> {
    poll_fn(|context| {
        // With a shared buffer, a connection needs memory only for the bytes that have arrived.
        ARRIVED.with_borrow_mut(|arrived| {
            let mut arrived = ReadBuf::new(arrived);
            ready!(Pin::new(&mut *stream).poll_read(context, &mut arrived))?;
            input.extend_from_slice(arrived.filled());
            let arrived_bytes = arrived.filled().len();
            if is_secret {
                arrived.filled_mut().zeroize();
            }
            Protocol::Pbc.note_received(arrived_bytes);
            Poll::Ready(Ok(arrived_bytes))
        })
    })
    .await
}

/// Waits until `deadline`. `None` means forever.
pub(super) async fn sleep_until_if(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
