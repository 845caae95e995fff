//! TCP listeners.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpSocket, TcpStream, lookup_host};

use super::accept::Accept;
use super::caller::{Caller, Protocol};
use super::clients::Clients;
use super::proxy_protocol::ProxyProtocol;

/// The number of connections that the system queues for the server (`riak-behaviour.md#connections`).
const BACKLOG: u32 = 128;

/// A bound TCP socket.
#[derive(Debug)]
pub struct Listener {
    protocol: Protocol,
    socket: TcpListener,
    pub(crate) clients: Clients,
    address: SocketAddr,
    pub(crate) proxy_protocol: ProxyProtocol,
}

impl Listener {
    /// Binds `HOST:PORT`. Port 0 takes a free port. When a client has been silent for `keepalive`, the system probes
    /// whether it is still there. The shortest time is a second.
    ///
    /// # Errors
    /// When the name does not resolve, or none of its addresses can be bound.
    pub async fn bind(protocol: Protocol, address: &str, keepalive: Option<Duration>) -> io::Result<Self> {
        BoundSocket::bind(protocol, address, keepalive).await?.listen()
    }

    /// The address that was bound.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// A socket that holds its address, and does not listen yet. So a client that waits for the port does not come too early.
pub(crate) struct BoundSocket {
    protocol: Protocol,
    socket: TcpSocket,
    pub(crate) clients: Clients,
    pub(crate) address: SocketAddr,
    pub(crate) proxy_protocol: ProxyProtocol,
}

impl BoundSocket {
    /// The first half of [`Listener::bind`].
    pub(crate) async fn bind(protocol: Protocol, address: &str, keepalive: Option<Duration>) -> io::Result<Self> {
        let mut last_error = io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve to an address");
        for address in lookup_host(address).await? {
            match Self::bind_one(protocol, address, keepalive) {
                Ok(socket) => return Ok(socket),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    fn bind_one(protocol: Protocol, address: SocketAddr, keepalive: Option<Duration>) -> io::Result<Self> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        if let Some(keepalive) = keepalive {
            // Accepted connections inherit this option.
            let keepalive = TcpKeepalive::new().with_time(keepalive).with_interval(keepalive);
            SockRef::from(&socket).set_tcp_keepalive(&keepalive)?;
        }
        // Sockets with `SO_REUSEADDR` can share an address until one of them listens. So the option is only on while it
        // is needed: connections of the last server may linger on the port.
        if socket.bind(address).is_err() {
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            socket.set_reuseaddr(false)?;
        }
        let address = socket.local_addr()?;
        Ok(Self { protocol, socket, clients: Clients::default(), address, proxy_protocol: ProxyProtocol::default() })
    }

    pub(crate) fn listen(self) -> io::Result<Listener> {
        let Self { protocol, socket, clients, address, proxy_protocol } = self;
        // A restarted server can then bind the same port at once.
        socket.set_reuseaddr(true)?;
        Ok(Listener { protocol, socket: socket.listen(BACKLOG)?, clients, address, proxy_protocol })
    }
}

impl Accept for Listener {
    type Stream = TcpStream;

    fn protocol(&self) -> Protocol {
        self.protocol
    }

    async fn accept(&self) -> io::Result<(TcpStream, Caller)> {
        let (stream, peer) = self.socket.accept().await?;
        // Replies are small, and clients wait for them.
        stream.set_nodelay(true)?;
        Ok((stream, Caller { protocol: self.protocol, peer: Some(peer) }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it needs a second loopback address")]
    async fn a_bound_address_is_held_and_refuses_clients_also_after_a_restart() {
        // No other test uses this host.
        let mut address = "127.0.0.3:0".to_owned();
        let mut lingering = Vec::new();
        for _ in 0..2 {
            let socket = BoundSocket::bind(Protocol::Pbc, &address, None).await.unwrap();
            address = socket.address.to_string();
            assert_eq!(TcpListener::bind(&address).await.unwrap_err().kind(), io::ErrorKind::AddrInUse);
            assert_eq!(TcpStream::connect(&address).await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
            let listener = socket.listen().unwrap();
            lingering.push(TcpStream::connect(&address).await.unwrap());
            listener.accept().await.unwrap();
        }
    }
}
