//! Job: what all front ends share: listeners, the loop that accepts connections, their streams, and a common memory
//! budget.
//! Knows: sockets, permits, tasks.
//! Must not know: any protocol, what a request means.

mod accept;
mod budget;
mod caller;
mod listener;
mod stream;

pub use accept::{Accept, Accepted, Accepting, ConnectionPermit, accept};
pub use budget::{Budget, SMALL_BYTES_MAX, Share};
pub use caller::{Caller, Door};
pub(crate) use listener::BoundSocket;
pub use listener::Listener;
pub use stream::{SharedSocket, Stream};
