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

pub use accept::Accepting;
pub(crate) use accept::{Accept, Accepted, ConnectionPermit, accept};
pub use budget::Budget;
pub(crate) use budget::{SMALL_BYTES_MAX, Share};
pub use caller::{Caller, Protocol};
pub(crate) use clients::Clients;
pub(crate) use listener::BoundSocket;
pub use listener::Listener;
pub(crate) use proxy_protocol::ProxyProtocol;
pub(crate) use stream::SharedSocket;
pub use stream::Stream;
