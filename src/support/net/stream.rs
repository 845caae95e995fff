//! The streams of connections: a socket, or TLS over one.

use std::io::{self, IoSlice, Read};
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

/// A stream that can report that its connection is broken while somebody writes to it.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    /// Returns a writer, and a future that resolves when the connection breaks. The future reads nothing, and makes no
    /// system call before that.
    fn watched(&mut self) -> (impl AsyncWrite + Unpin + Send, impl Future<Output = io::Error> + Send);
}

impl Stream for TcpStream {
    fn watched(&mut self) -> (impl AsyncWrite + Unpin + Send, impl Future<Output = io::Error> + Send) {
        let (reader, writer) = self.split();
        (writer, async move { broken(reader.as_ref()).await })
    }
}

/// Resolves when the connection breaks.
async fn broken(stream: &TcpStream) -> io::Error {
    match stream.ready(Interest::ERROR).await.and_then(|_| stream.take_error()) {
        Ok(None) => io::ErrorKind::ConnectionReset.into(),
        Ok(Some(error)) | Err(error) => error,
    }
}

/// A socket that TLS can own while somebody else watches it.
#[derive(Clone, Debug)]
pub struct SharedSocket(Arc<TcpStream>);

impl SharedSocket {
    /// Resolves when the connection breaks. It reads nothing, and makes no system call before that.
    pub async fn broken(&self) -> io::Error {
        broken(&self.0).await
    }
}

impl From<TcpStream> for SharedSocket {
    fn from(stream: TcpStream) -> Self {
        Self(Arc::new(stream))
    }
}

impl AsyncRead for SharedSocket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.0.poll_read_ready(context))?;
            let mut read = None;
            let tried = self.0.try_io(Interest::READABLE, || {
                let room = buffer.initialize_unfilled();
                let count = (&*SockRef::from(&*self.0)).read(room)?;
                read = Some(count);
                // If the buffer is not full, the socket has no more bytes. This error tells tokio, which saves the next
                // read a system call.
                if count > 0 && count < room.len() { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
            });
            match (read, tried) {
                (Some(count), _) => {
                    buffer.advance(count);
                    return Poll::Ready(Ok(()));
                }
                (None, Err(error)) if error.kind() != io::ErrorKind::WouldBlock => return Poll::Ready(Err(error)),
                (None, _) => {}
            }
        }
    }
}

impl AsyncWrite for SharedSocket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.0.poll_write_ready(context))?;
            match self.0.try_write(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.0.poll_write_ready(context))?;
            match self.0.try_write_vectored(parts) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(SockRef::from(&*self.0).shutdown(Shutdown::Write))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_shared_socket_is_used_and_watched_at_a_time() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut socket = SharedSocket::from(listener.accept().await.unwrap().0);
        client.write_all(b"ab").await.unwrap();
        assert_eq!(socket.read_u8().await.unwrap(), b'a');
        socket.write_all(b"c").await.unwrap();
        socket.shutdown().await.unwrap();
        let mut sent = String::new();
        client.read_to_string(&mut sent).await.unwrap();
        assert_eq!(sent, "c");
        // The client closes its socket with an unread byte in it, which breaks the connection.
        let watched = socket.clone();
        let client_leaves =
            async { SockRef::from(&client).set_linger(Some(std::time::Duration::ZERO)).map(|()| drop(client)) };
        let (error, _) = tokio::join!(watched.broken(), client_leaves);
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }
}
