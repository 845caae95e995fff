//! The replies of a connection. They leave in the order of their requests, and only when all writes that they show are
//! durable. Several replies are written together.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use std::{io, mem};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::AsyncWrite;
use tokio::time::timeout;

use crate::api::pbc::frame;
use crate::api::pbc::message::Reply;
use crate::api::pbc::service::settled;
use crate::support::budget::Reservation;
use crate::support::net::{Protocol, Share};
use crate::support::receipt::Receipt;
use crate::support::telemetry::clients::{Client, Stamp};
use crate::support::telemetry::request::AnsweredTrace;
use crate::support::telemetry::requests::Answered;

/// The greatest size of a part that is copied to the buffer for small parts. A larger part is written without a copy,
/// since the copy would cost more than a system call.
const GATHERED_BYTES_MAX: usize = 16 * 1024;
/// A buffer that has grown beyond this size is freed once it is empty.
const KEPT_BYTES_MAX: usize = 64 * 1024;

/// The replies that have not been written yet.
pub(super) struct Pipeline {
    /// The connection's entry in `ombak top`.
    pub(super) client: Arc<Client>,
    /// Replies that wait for the disk, or follow such a reply, in order.
    held: VecDeque<Held>,
    ready: Ready,
}

/// The bytes that may be written: large parts, and the collected small ones after them.
#[derive(Default)]
struct Ready {
    large: VecDeque<(Bytes, Reservation)>,
    gathered: BytesMut,
    size_bytes: usize,
}

struct Held {
    receipt: Receipt,
    frame: ReplyFrame,
    stamp: Stamp,
    /// The request's part of the budget. It ends when the reply may be written.
    _request: Share,
}

/// An encoded reply.
pub(super) struct ReplyFrame {
    header: [u8; frame::HEADER_BYTES],
    parts: [Bytes; 2],
    /// The memory of a large reply, until it is written.
    memory: Reservation,
    /// The trace of its request, until the reply may be written.
    trace: AnsweredTrace,
    /// Counts the request when the reply may be written.
    answered: Option<Answered>,
}

impl ReplyFrame {
    #[inline(always)]
    pub(super) fn new(reply: Reply) -> io::Result<Self> {
        let code = reply.code().number();
        let parts = match reply {
            Reply::Value(encoded) => encoded.into_parts(),
            reply => reply.encode_parts(),
        };
        let header = frame::header(code, parts.iter().map(Bytes::len).sum());
        Ok(Self {
            header: header.map_err(io::Error::other)?,
            parts,
            memory: Reservation::default(),
            trace: AnsweredTrace::default(),
            answered: None,
        })
    }

    /// Gives a large frame its memory.
    pub(super) fn hold(&mut self, memory: Reservation) {
        self.memory = memory;
    }

    /// Gives the frame the trace of its request.
    #[inline(always)]
    pub(super) fn watch(&mut self, trace: AnsweredTrace, answered: Answered) {
        self.trace = trace;
        self.answered = Some(answered);
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.header.len() + self.parts.iter().map(Bytes::len).sum::<usize>()
    }
}

impl Ready {
    fn add(&mut self, frame: &mut ReplyFrame) {
        self.size_bytes += frame.size_bytes();
        self.gathered.extend_from_slice(&frame.header);
        for part in frame.parts.iter_mut().filter(|part| !part.is_empty()) {
            if part.len() <= GATHERED_BYTES_MAX {
                self.gathered.extend_from_slice(part);
                continue;
            }
            if !self.gathered.is_empty() {
                self.large.push_back((self.gathered.split().freeze(), Reservation::default()));
            }
            // The value is the last part, and it has the frame's memory.
            self.large.push_back((mem::take(part), mem::take(&mut frame.memory)));
        }
    }
}

impl Pipeline {
    pub(super) fn new(client: Arc<Client>) -> Self {
        Self { client, held: VecDeque::new(), ready: Ready::default() }
    }

    /// Adds the reply to the next request.
    #[inline(always)]
    pub(super) fn push(&mut self, mut frame: ReplyFrame, receipt: Receipt, request: Share) {
        let stamp = self.client.end_executing();
        if self.held.is_empty() && receipt.is_durable() {
            self.ready.add(&mut frame);
        } else {
            if let Some(answered) = &mut frame.answered {
                answered.wait();
            }
            if self.held.is_empty() {
                self.client.set_waiting(stamp);
            }
            self.held.push_back(Held { receipt, frame, stamp, _request: request });
        }
    }

    /// Whether all replies have been written.
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.ready.size_bytes == 0
    }

    /// The number of replies that may not be written yet.
    pub(super) fn held_count(&self) -> usize {
        self.held.len()
    }

    /// Whether there are enough bytes for a system call.
    pub(super) fn is_worth_writing(&self) -> bool {
        self.ready.size_bytes >= GATHERED_BYTES_MAX
    }

    /// Releases the replies whose writes are durable by now.
    fn release(&mut self) {
        // All of them may leave at the same time.
        let (mut now, mut released) = (None, 0);
        for held in self.held.iter_mut().take_while(|held| held.receipt.is_durable()) {
            if let Some(answered) = held.frame.answered.take() {
                answered.leave(*now.get_or_insert_with(Instant::now));
            }
            self.ready.add(&mut held.frame);
            released += 1;
        }
        if released > 0 {
            self.held.drain(..released);
            self.show_oldest();
        }
    }

    fn show_oldest(&self) {
        self.client.set_waiting(self.held.front().map(|held| held.stamp).unwrap_or_default());
    }

    /// Waits until the first held reply may be written. Without any held reply, it waits for ever. If its writes fail,
    /// an error replaces the reply, and the replies after it are not affected. This is cancellation safe.
    pub(super) async fn settle_first(&mut self) -> io::Result<()> {
        let Some(first) = self.held.front_mut() else { return std::future::pending().await };
        if let Err(refusal) = settled(&mut first.receipt).await {
            if let Some(mut held) = self.held.pop_front() {
                held.frame.trace.fail(|| refusal.error_text().unwrap_or_default());
            }
            self.show_oldest();
            self.ready.add(&mut ReplyFrame::new(refusal)?);
        }
        self.release();
        Ok(())
    }

    /// Writes all replies that may be written. This is cancellation safe.
    ///
    /// # Errors
    /// When the client accepts no bytes for as long as `patience`.
    pub(super) async fn write(&mut self, writer: &mut (impl AsyncWrite + Unpin), patience: Duration) -> io::Result<()> {
        self.release();
        while self.ready.size_bytes > 0 {
            let written = poll_fn(|context| Poll::Ready(self.poll_write(writer, context))).await;
            let count = match written {
                Poll::Ready(written) => written?,
                Poll::Pending => self.write_slowly(writer, patience).await?,
            };
            if count == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.take_out(count);
        }
        Ok(())
    }

    /// Tries to write the next bytes. Returns how many were written.
    fn poll_write(&self, writer: &mut (impl AsyncWrite + Unpin), context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let next = self.ready.large.front().map_or(&self.ready.gathered[..], |(part, _)| part);
        Pin::new(writer).poll_write(context, next)
    }

    /// Removes the bytes that were written.
    fn take_out(&mut self, count: usize) {
        Protocol::Pbc.note_sent(count);
        self.ready.size_bytes -= count;
        if let Some((part, _)) = self.ready.large.front_mut() {
            part.advance(count);
            self.ready.large.pop_front_if(|(part, _)| part.is_empty());
        } else if count < self.ready.gathered.len() {
            self.ready.gathered.advance(count);
        } else {
            self.ready.gathered.clear();
            if self.ready.gathered.capacity() > KEPT_BYTES_MAX {
                self.ready.gathered = BytesMut::new();
            }
        }
    }

    /// Writes to a client that accepts no bytes at the moment, and waits until it does. Meanwhile, replies that become
    /// durable give their part of the request budget back.
    async fn write_slowly(&mut self, writer: &mut (impl AsyncWrite + Unpin), patience: Duration) -> io::Result<usize> {
        let writing = poll_fn(|context| {
            loop {
                if let Poll::Ready(written) = self.poll_write(writer, context) {
                    return Poll::Ready(written);
                }
                // `settle_first` can be called again each time, because it loses nothing when it is dropped.
                if let Err(error) = ready!(pin!(self.settle_first()).poll(context)) {
                    return Poll::Ready(Err(error));
                }
            }
        });
        timeout(patience, writing).await.map_err(|_| io::ErrorKind::TimedOut)?
    }

    /// Frees buffers above this size. This must only be called when no reply waits.
    pub(super) fn shrink(&mut self, kept_bytes_max: usize) {
        self.ready.large = VecDeque::new();
        if self.held.capacity() * size_of::<Held>() > kept_bytes_max {
            self.held = VecDeque::new();
        }
        if self.ready.gathered.capacity() > kept_bytes_max {
            self.ready.gathered = BytesMut::new();
        }
    }
}
