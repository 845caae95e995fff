//! The stream below a connection. It cuts off clients that are too slow, in any state of the protocol above it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use smallvec::SmallVec;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

use super::framing::{Framing, SPOILER};
use super::oversize::explained;
use super::url_escapes::escaped;
use super::work::InWork;
use crate::support::net::{Protocol, SharedSocket};

/// The time limits for a client.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    /// The time for the head of a request to arrive.
    pub(super) head: Duration,
    /// The time in which the client must read more of an answer.
    pub(super) write: Duration,
    /// The time between requests. `None` means that there is no limit.
    pub(super) idle: Option<Duration>,
    /// The time at which the client must have logged in, if this is necessary.
    pub(super) login: Option<Instant>,
}

/// A stream that limits the time of its client.
pub(super) struct Wire<S> {
    stream: S,
    patience: Patience,
    in_work: InWork,
    framing: Framing,
    /// Input that grew when its URL was percent-encoded, and that the library has not read yet.
    unread: Bytes,
    /// The start of the current time limit for reads.
    began: Instant,
    reading: Timer,
    writing: Timer,
    /// Wakes the task that reads, once the client has taken an answer.
    reader: Option<Waker>,
    /// The socket, if there is one. It shows when the connection is broken.
    socket: Option<SharedSocket>,
    /// Whether the client has closed its side of the connection.
    has_ended: bool,
    /// Whether all answers are written, so that the next write begins with a status line.
    is_between_answers: bool,
    /// The unwritten part of an answer that replaces one of the library.
    replacement: Option<Bytes>,
    /// The unwritten part of a head with corrected names. It stands for as many bytes of the library.
    corrected: Bytes,
    /// Resolves when the connection is broken.
    left: Option<Pin<Box<dyn Future<Output = io::Error> + Send>>>,
}

impl<S> Wire<S> {
    pub(super) fn new(stream: S, socket: Option<SharedSocket>, patience: Patience, in_work: InWork) -> Self {
        Self {
            stream,
            socket,
            has_ended: false,
            is_between_answers: true,
            replacement: None,
            corrected: Bytes::new(),
            left: None,
            patience,
            in_work,
            framing: Framing::default(),
            unread: Bytes::new(),
            began: Instant::now(),
            reading: Timer::default(),
            writing: Timer::default(),
            reader: None,
        }
    }

    /// The time by which the client must have sent more. `None` if there is no limit.
    fn deadline(&self) -> Option<Instant> {
        let is_idle = self.in_work.is_none();
        let patience = match &self.framing {
            Framing::Head(_) => Some(self.patience.head),
            // The client could receive data, but it does not take an answer that waits for it.
            Framing::Lost if self.in_work.is_untaken() => Some(self.patience.write),
            Framing::Rest | Framing::Lost => self.patience.idle.filter(|_| is_idle),
            // The reader of the body has its own time limit.
            _ => None,
        };
        let login = self.patience.login.filter(|_| is_idle && !self.in_work.is_let_in());
        patience.and_then(|patience| self.began.checked_add(patience)).into_iter().chain(login).min()
    }

    /// Waits after the client has closed its side, since it may still wait for an answer. The wait ends when it has
    /// this answer, or has left.
    fn poll_end(&mut self, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.in_work.is_none() {
            return Poll::Ready(Ok(()));
        }
        // The writer of the answer wakes the reader.
        self.reader = Some(ctx.waker().clone());
        match &mut self.left {
            Some(left) => left.as_mut().poll(ctx).map(Err),
            None => Poll::Pending,
        }
    }

    fn take_unread(&mut self, buffer: &mut ReadBuf<'_>) {
        buffer.put_slice(&self.unread.split_to(self.unread.len().min(buffer.remaining())));
    }

    /// Notes the result of a write.
    fn wrote(&mut self, written: Poll<io::Result<usize>>, ctx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = written {
            Protocol::Http.note_sent(bytes);
        }
        if written.is_ready() && !self.framing.is_in_head() {
            self.began = Instant::now();
        }
        self.is_taken(written, true, ctx)
    }

    /// Limits the time until the client takes the waiting data. Then this wakes the task that reads, if its situation may
    /// have changed. The library also flushes a stream to which it has written nothing, each time it reads. If this woke
    /// the reader, a request in work would keep a processor busy.
    fn is_taken<T>(
        &mut self,
        taken: Poll<io::Result<T>>,
        has_written: bool,
        ctx: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        if taken.is_ready() {
            let is_news = if self.has_ended { self.in_work.is_none() } else { has_written || self.writing.is_on() };
            self.writing.stop();
            if let Some(reader) = self.reader.take_if(|_| is_news) {
                reader.wake();
            }
            return taken;
        }
        ready!(self.writing.poll_within(self.patience.write, ctx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Wire<S> {
    fn poll_read(self: Pin<&mut Self>, ctx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let wire = self.get_mut();
        // If a client does not take its answers, no more requests are read from it. HTTP/2 has such limits itself, and
        // must read before it may write.
        if wire.writing.is_on() && !matches!(wire.framing, Framing::Lost) {
            wire.reader = Some(ctx.waker().clone());
            return Poll::Pending;
        }
        if !wire.unread.is_empty() {
            wire.take_unread(buffer);
            return Poll::Ready(Ok(()));
        }
        if wire.has_ended {
            return wire.poll_end(ctx);
        }
        let filled = buffer.filled().len();
        if let Poll::Ready(read) = Pin::new(&mut wire.stream).poll_read(ctx, buffer) {
            Protocol::Http.note_received(buffer.filled().len() - filled);
            if read.is_ok() && buffer.filled().len() == filled && matches!(wire.framing, Framing::Rest) {
                wire.has_ended = true;
                wire.in_work.note_client_end();
                wire.left = wire.socket.take().map(|socket| Box::pin(async move { socket.broken().await }) as _);
                return wire.poll_end(ctx);
            }
            let was_in_head = wire.framing.is_in_head();
            let unescaped = wire.framing.pass(&mut buffer.filled_mut()[filled..]);
            if !unescaped.is_empty() {
                wire.unread = escaped(&buffer.filled()[filled..], &unescaped);
                buffer.set_filled(filled);
                wire.take_unread(buffer);
            }
            if !(was_in_head && wire.framing.is_in_head()) {
                wire.began = Instant::now();
            }
            return Poll::Ready(read);
        }
        let Some(deadline) = wire.deadline() else {
            let is_stranger = wire.patience.login.is_some() && !wire.in_work.is_let_in();
            if is_stranger || wire.patience.idle.is_some() {
                // The time for the next request begins when this answer is written.
                wire.reader = Some(ctx.waker().clone());
            }
            return Poll::Pending;
        };
        ready!(wire.reading.poll_until(deadline, ctx));
        if wire.framing.is_in_head() {
            // The library takes these bytes for an invalid request. It answers with an error, and closes the
            // connection.
            buffer.put_slice(&SPOILER[..SPOILER.len().min(buffer.remaining())]);
            wire.framing = Framing::Lost;
        } else if wire.in_work.is_untaken() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        // A read without any byte is the end of the stream.
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> Wire<S> {
    /// Writes the parts. If they begin with a head, its names get their spelling.
    fn poll_write_corrected(&mut self, ctx: &mut Context<'_>, parts: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let Some((first, others)) = parts.split_first() else { return Poll::Ready(Ok(0)) };
        if let Some(spellings) = self.in_work.take_spellings() {
            self.corrected = spellings.corrected(first).unwrap_or_default();
        }
        let stream = Pin::new(&mut self.stream);
        if self.corrected.is_empty() {
            return poll_write_parts(stream, ctx, parts);
        }
        let count = {
            let rest = first.get(self.corrected.len()..).unwrap_or_default();
            let parts: SmallVec<_, 4> =
                [&self.corrected[..], rest].map(io::IoSlice::new).into_iter().chain(others.iter().copied()).collect();
            ready!(poll_write_parts(stream, ctx, &parts))?
        };
        self.corrected.advance(count.min(self.corrected.len()));
        if self.corrected.is_empty() {
            // An idle connection must not keep the memory.
            self.corrected = Bytes::new();
        }
        Poll::Ready(Ok(count))
    }

    /// Writes another answer if these bytes are one that lacks its reason. Returns whether it has done so.
    fn poll_replace(&mut self, ctx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<bool>> {
        if std::mem::take(&mut self.is_between_answers) {
            self.replacement = explained(bytes);
        }
        while let Some(rest) = self.replacement.as_mut().filter(|rest| !rest.is_empty()) {
            let written = Pin::new(&mut self.stream).poll_write(ctx, rest);
            if let Poll::Ready(Ok(count)) = written {
                rest.advance(count);
            }
            if ready!(self.wrote(written, ctx))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
        }
        Poll::Ready(Ok(self.replacement.take().is_some()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Wire<S> {
    fn poll_write(self: Pin<&mut Self>, ctx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(ctx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        ctx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let wire = self.get_mut();
        if let Some(first) = parts.first()
            && ready!(wire.poll_replace(ctx, first))?
        {
            return Poll::Ready(Ok(first.len()));
        }
        let written = wire.poll_write_corrected(ctx, parts);
        wire.wrote(written, ctx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let wire = self.get_mut();
        // The library flushes only when it has written all that it holds.
        wire.in_work.note_flush();
        wire.is_between_answers = wire.in_work.is_none();
        let flushed = Pin::new(&mut wire.stream).poll_flush(ctx);
        wire.is_taken(flushed, false, ctx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let wire = self.get_mut();
        let ended = Pin::new(&mut wire.stream).poll_shutdown(ctx);
        wire.is_taken(ended, false, ctx)
    }
}

/// TLS takes one part at a time. So small ones are joined, which would each need a record and a system call.
fn poll_write_parts(
    stream: Pin<&mut impl AsyncWrite>,
    ctx: &mut Context<'_>,
    parts: &[io::IoSlice<'_>],
) -> Poll<io::Result<usize>> {
    const RECORD_BYTES: usize = 16 * 1024;
    if stream.is_write_vectored() || !matches!(parts, [first, _, ..] if first.len() < RECORD_BYTES) {
        return stream.poll_write_vectored(ctx, parts);
    }
    let mut record = Vec::new();
    for part in parts {
        record.extend_from_slice(&part[..part.len().min(RECORD_BYTES - record.len())]);
    }
    stream.poll_write(ctx, &record)
}

/// A timer that is made when it is first needed.
#[derive(Debug, Default)]
struct Timer {
    sleep: Option<Pin<Box<Sleep>>>,
    is_on: bool,
}

impl Timer {
    fn is_on(&self) -> bool {
        self.is_on
    }

    fn stop(&mut self) {
        self.is_on = false;
    }

    /// Waits for a duration that begins with the first call after `stop`.
    fn poll_within(&mut self, time: Duration, ctx: &mut Context<'_>) -> Poll<()> {
        let deadline = match &self.sleep {
            Some(sleep) if self.is_on => sleep.deadline(),
            _ => Instant::now() + time,
        };
        self.poll_until(deadline, ctx)
    }

    fn poll_until(&mut self, deadline: Instant, ctx: &mut Context<'_>) -> Poll<()> {
        self.is_on = true;
        let sleep = self.sleep.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if sleep.deadline() != deadline {
            sleep.as_mut().reset(deadline);
        }
        sleep.as_mut().poll(ctx)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::time::advance;

    use super::*;
    use crate::api::http::work::AtWork;

    const SECOND: Duration = Duration::from_secs(1);

    fn pair() -> (Wire<DuplexStream>, DuplexStream, InWork) {
        let patience = Patience { head: 5 * SECOND, write: 3 * SECOND, idle: Some(10 * SECOND), login: None };
        let (near, far) = duplex(16);
        let in_work = InWork::default();
        (Wire::new(near, None, patience, in_work.clone()), far, in_work)
    }

    #[tokio::test(start_paused = true)]
    async fn a_head_that_takes_too_long_is_spoilt() {
        let (mut wire, mut far, _) = pair();
        let began = Instant::now();
        let slow = async {
            for byte in b"GET / HTTP/1.1\r\n" {
                far.write_all(&[*byte]).await.unwrap();
                tokio::time::sleep(SECOND).await;
            }
        };
        let mut read = Vec::new();
        let reading = async {
            while !read.ends_with(&SPOILER) {
                wire.read_buf(&mut read).await.unwrap();
            }
        };
        tokio::select! { () = slow => panic!("nobody stops it"), () = reading => {} }
        assert_eq!(began.elapsed(), 5 * SECOND);
    }

    /// The stream must end after the request, and not before.
    async fn expect_end_after(at_work: AtWork, wire: &mut Wire<DuplexStream>) {
        let mut byte = [0];
        assert!(tokio::time::timeout(100 * SECOND, wire.read(&mut byte)).await.is_err());
        drop(at_work);
        assert_eq!(wire.read(&mut byte).await.unwrap(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_peer_is_left_unless_it_waits_for_an_answer() {
        let (mut wire, _far, in_work) = pair();
        let at_work = in_work.begin(false);
        expect_end_after(at_work, &mut wire).await;
    }

    #[tokio::test(start_paused = true)]
    async fn who_is_not_let_in_has_to_leave() {
        for is_let_in in [false, true] {
            let (mut wire, mut far, in_work) = pair();
            wire.patience.login = Some(Instant::now() + 4 * SECOND);
            let at_work = in_work.begin(false);
            if is_let_in {
                at_work.let_in();
            }
            drop(at_work);
            let began = Instant::now();
            far.write_all(b"\r\n").await.unwrap();
            assert_eq!(wire.read(&mut [0; 2]).await.unwrap(), 2);
            assert_eq!(wire.read(&mut [0]).await.unwrap(), 0);
            assert_eq!(began.elapsed(), if is_let_in { 10 * SECOND } else { 4 * SECOND });
        }
    }

    #[tokio::test]
    async fn a_head_is_corrected_in_small_writes_too() {
        let (mut wire, mut far, in_work) = pair();
        in_work.begin(false).spell(["ETag".into()].into_iter().collect(), false).await;
        let answer = format!("HTTP/1.1 200 OK\r\nEtag: Etag\r\n\r\n{}", "Etag: x\r\n".repeat(3000));
        let mut read = vec![0; answer.len()];
        tokio::try_join!(wire.write_all(answer.as_bytes()), far.read_exact(&mut read)).unwrap();
        assert_eq!(read, answer.replacen("Etag", "ETag", 1).as_bytes());
    }

    /// Counts how often it is woken.
    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_in_work_does_not_keep_a_processor_busy() {
        let (mut wire, mut far, in_work) = pair();
        far.write_all(b"\r\n").await.unwrap();
        assert_eq!(wire.read(&mut [0; 2]).await.unwrap(), 2);
        let at_work = in_work.begin(false);
        let count = Arc::new(Count::default());
        let (waker, mut wire) = (Waker::from(count.clone()), Pin::new(&mut wire));
        let mut ctx = Context::from_waker(&waker);
        let mut byte = [0];
        assert!(wire.as_mut().poll_read(&mut ctx, &mut ReadBuf::new(&mut byte)).is_pending());
        assert!(wire.as_mut().poll_flush(&mut ctx).is_ready());
        assert_eq!(count.0.load(Ordering::Relaxed), 0);
        // The time for the next request begins after the answer.
        assert!(wire.as_mut().poll_write(&mut ctx, b"x").is_ready());
        assert_eq!(count.0.load(Ordering::Relaxed), 1);
        drop(at_work);
    }

    #[tokio::test(start_paused = true)]
    async fn who_takes_nothing_of_one_answer_is_cut_off() {
        let (mut wire, mut far, in_work) = pair();
        far.write_all(b"PRI * HTTP/2.0\r\n").await.unwrap();
        let mut bytes = [0; 16];
        wire.read_exact(&mut bytes).await.unwrap();
        let piece = in_work.begin(true).sent("x".into());
        let began = Instant::now();
        assert_eq!(wire.read(&mut bytes).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(began.elapsed(), 3 * SECOND);
        drop(piece);
        assert_eq!(wire.read(&mut bytes).await.unwrap(), 0);
        assert_eq!(began.elapsed(), 10 * SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn who_sends_no_more_gets_the_answer() {
        let (mut wire, far, in_work) = pair();
        drop(far);
        let at_work = in_work.begin(false);
        expect_end_after(at_work, &mut wire).await;
    }

    #[tokio::test(start_paused = true)]
    async fn who_takes_no_answer_sends_no_request_and_is_cut_off() {
        let (mut wire, mut far, _) = pair();
        far.write_all(b"x").await.unwrap();
        wire.write_all(&[1; 16]).await.unwrap();
        let began = Instant::now();
        let (mut reader, mut writer) = tokio::io::split(wire);
        let mut byte = [0];
        let writing = async {
            let failed = writer.write_all(&[1]).await.unwrap_err();
            assert_eq!(failed.kind(), io::ErrorKind::TimedOut);
        };
        tokio::select! {
            biased;
            () = writing => {}
            _ = reader.read(&mut byte) => panic!("a request was taken"),
        }
        assert_eq!(began.elapsed(), 3 * SECOND);
        advance(SECOND).await;
    }
}
