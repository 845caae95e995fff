//! Job: run one task for each connection. It reads frames, has the service answer the requests, and writes the replies
//! in order.
//! Knows: sockets, frames, the codes of messages, and that the service answers.
//! Must not know: what a request means, the engine, the domain, stores.

mod connection;
mod listener;
mod peer;
mod pipeline;

pub use connection::{Connection, Ended, SessionOptions};
pub use listener::serve;
