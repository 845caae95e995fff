//! The PROXY protocol, versions 1 and 2: a load balancer begins each connection with the address of its client.

use std::net::{IpAddr, SocketAddr};
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use proxy_header::{Error, ParseConfig, ProxyHeader};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::caller::Caller;

/// The bytes that are looked at in one step. Most headers are shorter.
const STEP_BYTES: usize = 512;

/// Which peers of a listener must send the header. By default, none.
#[derive(Clone, Default)]
pub(crate) struct ProxyProtocol {
    is_proxy: Option<Arc<dyn Fn(IpAddr) -> bool + Send + Sync + RefUnwindSafe>>,
    timeout: Duration,
}

impl ProxyProtocol {
    pub(crate) fn new(
        is_proxy: impl Fn(IpAddr) -> bool + Send + Sync + RefUnwindSafe + 'static,
        timeout: Duration,
    ) -> Self {
        Self { is_proxy: Some(Arc::new(is_proxy)), timeout }
    }

    /// The client of a new connection. This takes a proxy's header from the stream. `None` if the connection must end.
    ///
    /// The header is never optional. Otherwise, a client could send its own through a proxy that sends none.
    pub(crate) async fn caller(
        &self,
        stream: &mut TcpStream,
        caller: Caller,
        stopping: &CancellationToken,
    ) -> Option<Caller> {
        if !self.is_proxy.as_ref().zip(caller.peer).is_some_and(|(is_proxy, peer)| is_proxy(peer.ip())) {
            return Some(caller);
        }
        // Boxed, so that connections do not hold its memory for life.
        match Box::pin(stopping.run_until_cancelled(timeout(self.timeout, read_header(stream)))).await? {
            Ok(Ok(client)) => return Some(Caller { peer: client.or(caller.peer), ..caller }),
            // Health checks connect and leave.
            Ok(Err(error)) if error.kind() != io::ErrorKind::InvalidData => {}
            _ => caller.log_refused(&"the peer is in trusted_proxies but sent no PROXY protocol header"),
        }
        None
    }
}

impl fmt::Debug for ProxyProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ProxyProtocol").field(&self.is_proxy.is_some()).finish()
    }
}

/// Reads the header, and no byte behind it. `None` means that the proxy speaks for itself. The parser refuses a line of
/// more than 107 bytes, and the length of a binary header has 16 bits.
async fn read_header(stream: &mut TcpStream) -> io::Result<Option<SocketAddr>> {
    let mut bytes = Vec::new();
    loop {
        let taken = bytes.len();
        bytes.resize(taken + STEP_BYTES, 0);
        let arrived = stream.peek(&mut bytes[taken..]).await?;
        if arrived == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        bytes.truncate(taken + arrived);
        let (client, end) = match ProxyHeader::parse(&bytes, ParseConfig::default()) {
            Ok((header, end)) => (Some(header.proxied_address().map(|address| address.source)), end),
            Err(Error::BufferTooShort) => (None, bytes.len()),
            Err(_) => return Err(io::ErrorKind::InvalidData.into()),
        };
        stream.read_exact(bytes.get_mut(taken..end).ok_or(io::ErrorKind::InvalidData)?).await?;
        if let Some(client) = client {
            return Ok(client);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    /// The client that the bytes name, and what is left of them.
    async fn read(bytes: &[u8], piece_bytes: usize) -> io::Result<(Option<SocketAddr>, String)> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let mut proxy = TcpStream::connect(listener.local_addr()?).await?;
        proxy.set_nodelay(true)?;
        let mut stream = listener.accept().await?.0;
        let sending = async move {
            for piece in bytes.chunks(piece_bytes) {
                proxy.write_all(piece).await.unwrap();
                tokio::task::yield_now().await;
            }
        };
        let (client, mut rest) = (tokio::join!(read_header(&mut stream), sending).0?, String::new());
        stream.read_to_string(&mut rest).await?;
        Ok((client, rest))
    }

    #[tokio::test]
    async fn only_the_header_is_taken_in_whatever_pieces_it_comes() {
        let binary = |rest: &[u8]| [b"\r\n\r\n\0\r\nQUIT\n", rest].concat();
        let padded = [&b"\x21\x11\x04\x0f\xc0\0\x02\x01\x7f\0\0\x01\0\x07\0\x08\x04\x04\0"[..], &[0; 1024]].concat();
        for (header, client) in [
            (b"PROXY TCP4 192.0.2.1 127.0.0.1 7 8\r\n".to_vec(), Some("192.0.2.1:7")),
            (b"PROXY TCP6 2001:db8::1 ::1 7 8\r\n".to_vec(), Some("[2001:db8::1]:7")),
            (b"PROXY UNKNOWN\r\n".to_vec(), None),
            (binary(&padded), Some("192.0.2.1:7")),
            (binary(b"\x20\0\0\0"), None),
        ] {
            for piece_bytes in [1, 7, 4096] {
                let found = read(&[&header[..], b"rest"].concat(), piece_bytes).await.unwrap();
                assert_eq!(found, (client.map(|client| client.parse().unwrap()), "rest".to_owned()));
            }
            assert_eq!(read(&header[..header.len() - 1], 7).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        }
        let endless = [&b"PROXY TCP4 "[..], &[b'1'; 200]].concat();
        for wrong in
            [&b"\0\0\0\x01\x01"[..], b"PUT /riak/b/k HTTP/1.1\r\n", &endless, &binary(b"\x21\x11\0\x0b123456789012")]
        {
            assert_eq!(read(wrong, 7).await.unwrap_err().kind(), io::ErrorKind::InvalidData, "{wrong:?}");
        }
    }
}
