//! The bodies of answers. A body is in memory as a whole, or is made piece by piece while the client reads it.

use std::io::{self, Write};
use std::mem;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper::body::{Frame, SizeHint};

use super::work::AtWork;
use crate::security::{Access, NoAccess};
use crate::support::budget::Reservation;
use crate::support::telemetry::request::Sequel;
use crate::support::telemetry::task::caught;

/// The greatest number of bytes to compress before other tasks get a turn.
const COMPRESSED_AT_ONCE: usize = 64 * 1024;

/// The body of an answer.
#[derive(Default)]
pub(super) struct Body {
    content: Content,
    gzip: Option<GzEncoder<Vec<u8>>>,
    /// The request counts as in work until the body is complete.
    at_work: Option<AtWork>,
    sequel: Sequel,
    /// A stream is cut off when these rights expire.
    pub(super) access: Access,
}

#[derive(Default)]
enum Content {
    #[default]
    Empty,
    Whole(Bytes),
    Pieces(Pieces),
}

/// Makes a body piece by piece.
pub(super) trait Source: Send + 'static {
    /// Returns the next piece. All writes that it shows must be durable. `None` at the end. A piece that tells of an error
    /// leaves the reason in `failure`.
    ///
    /// # Errors
    /// When the body cannot be completed. The connection then ends in the middle of the body, so that the client
    /// notices.
    fn next(&mut self, failure: &mut Option<String>) -> impl Future<Output = io::Result<Option<Bytes>>> + Send;
}

/// The pieces that are not made yet. Each one is started when the previous one was taken. They are dropped together
/// with the body.
struct Pieces(Pin<Box<dyn Future<Output = Made> + Send>>);

/// A piece, the following ones, and the error that it tells of. `None` at the end.
type Made = io::Result<Option<(Bytes, Pieces, Option<String>)>>;

impl Pieces {
    fn of(mut source: impl Source) -> Self {
        Self(Box::pin(async move {
            let mut failure = None;
            let piece = caught("an answer", source.next(&mut failure)).await.map_err(io::Error::other)??;
            Ok(piece.map(|piece| (piece, Self::of(source), failure)))
        }))
    }
}

/// Bytes with their part of the budget, which is given back when they are written.
struct Afforded {
    bytes: Bytes,
    _memory: Reservation,
}

pub(super) fn afforded(bytes: Bytes, memory: Reservation) -> Bytes {
    Bytes::from_owner(Afforded { bytes, _memory: memory })
}

impl AsRef<[u8]> for Afforded {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Body {
    pub(super) fn empty() -> Self {
        Self::default()
    }

    /// A body that is made while it is sent.
    pub(super) fn of(source: impl Source) -> Self {
        Self { content: Content::Pieces(Pieces::of(source)), ..Self::default() }
    }

    /// The number of bytes that the body has in memory.
    pub(super) fn held_bytes(&self) -> usize {
        match &self.content {
            Content::Whole(bytes) => bytes.len(),
            Content::Empty | Content::Pieces(_) => 0,
        }
    }

    /// A part of a body that is in memory.
    pub(super) fn slice(self, range: Range<usize>) -> Self {
        match self.content {
            Content::Whole(bytes) => Self::from(bytes.slice(range)),
            content => Self { content, ..self },
        }
    }

    /// The same body with its part of the budget, which is given back when the body is written.
    pub(super) fn with(self, memory: Reservation) -> Self {
        let content = match self.content {
            Content::Whole(bytes) if memory.bytes() > 0 => Content::Whole(afforded(bytes, memory)),
            other => other,
        };
        Self { content, ..self }
    }

    pub(super) fn is_stream(&self) -> bool {
        matches!(self.content, Content::Pieces(_))
    }

    /// The same body. Its request counts as in work until the body is complete, and `sequel` learns if it fails.
    pub(super) fn keeping(self, at_work: AtWork, sequel: Sequel) -> Self {
        Self { at_work: Some(at_work), sequel, ..self }
    }

    /// The same body, compressed. A small one is compressed at once.
    pub(super) fn gzipped(self) -> Self {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        match self.content {
            Content::Whole(bytes) if bytes.len() <= COMPRESSED_AT_ONCE => {
                // Writes to memory never fail.
                let compressed = gzip.write_all(&bytes).and_then(|()| gzip.finish());
                compressed.map_or_else(|_| Self::from(bytes), |bytes| Self::from(Bytes::from(bytes)))
            }
            content => Self { content, gzip: Some(gzip), ..self },
        }
    }

    fn frame(&self, piece: Bytes) -> Frame<Bytes> {
        Frame::data(match &self.at_work {
            Some(at_work) => at_work.sent(piece),
            None => piece,
        })
    }

    /// The next piece, not compressed.
    fn poll_piece(&mut self, ctx: &mut Context<'_>) -> Poll<io::Result<Option<Bytes>>> {
        match &mut self.content {
            Content::Empty => Poll::Ready(Ok(None)),
            Content::Whole(bytes) if self.gzip.is_some() && bytes.len() > COMPRESSED_AT_ONCE => {
                Poll::Ready(Ok(Some(bytes.split_to(COMPRESSED_AT_ONCE))))
            }
            Content::Whole(bytes) => {
                let bytes = mem::take(bytes);
                self.content = Content::Empty;
                Poll::Ready(Ok(Some(bytes)))
            }
            Content::Pieces(pieces) => {
                let made = match ready!(pieces.0.as_mut().poll(ctx)) {
                    Ok(Some((_, _, None))) if self.access.has_expired() => Err(io::Error::other(NoAccess::Expired)),
                    made => made,
                };
                self.content = Content::Empty;
                Poll::Ready(made.inspect_err(|error| self.sequel.fail(&error.to_string())).map(|made| {
                    made.map(|(piece, rest, failure)| {
                        failure.inspect(|reason| self.sequel.fail(reason));
                        self.content = Content::Pieces(rest);
                        piece
                    })
                }))
            }
        }
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self { content: if bytes.is_empty() { Content::Empty } else { Content::Whole(bytes) }, ..Self::default() }
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let body = self.get_mut();
        loop {
            let piece = match ready!(body.poll_piece(ctx)) {
                Ok(piece) => piece,
                Err(error) => return Poll::Ready(Some(Err(error))),
            };
            let Some(gzip) = &mut body.gzip else { return Poll::Ready(piece.map(|piece| Ok(body.frame(piece)))) };
            let compressed = match piece {
                // Each piece is flushed, since the next one may take long.
                Some(piece) => gzip.write_all(&piece).and_then(|()| gzip.flush()).map(|()| mem::take(gzip.get_mut())),
                None => body.gzip.take().map_or(Ok(Vec::new()), GzEncoder::finish),
            };
            match compressed {
                Ok(bytes) if bytes.is_empty() && body.gzip.is_some() => {}
                compressed => return Poll::Ready(Some(compressed.map(|bytes| body.frame(bytes.into())))),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.content, Content::Empty) && self.gzip.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Empty if self.gzip.is_none() => SizeHint::with_exact(0),
            Content::Whole(bytes) if self.gzip.is_none() => SizeHint::with_exact(bytes.len() as u64),
            _ => SizeHint::default(),
        }
    }
}
