//! Job: what all front ends share: listeners, the loop that accepts connections, their streams, and a common memory
//! budget.
//! Knows: sockets, permits, tasks.
//! Must not know: the protocols of clients, what a request means.

mod accept;
mod budget;
mod caller;
mod clients;
pub(crate) mod connection_limit;
mod listener;
mod proxy_protocol;
mod stream;

pub use accept::{Accept, Accepted, Accepting, ConnectionPermit, accept};
pub use budget::{Budget, SMALL_BYTES_MAX, Share};
pub use caller::{Caller, Door};
pub(crate) use clients::Clients;
pub(crate) use listener::BoundSocket;
pub use listener::Listener;
pub(crate) use proxy_protocol::ProxyProtocol;
pub use stream::{SharedSocket, Stream};
