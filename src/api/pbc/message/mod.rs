//! Job: convert between frames (a code and a payload) and requests or replies, for servers and clients.
//! Knows: every message code, the fields of each message, and the two layouts of a map operation.
//! Must not know: sessions, services, or what a request does.
#![deny(clippy::indexing_slicing)]

pub(crate) mod code;
pub(crate) mod condition;
mod elements;
mod error;
mod fields;
pub mod generated;
pub(crate) mod map_op;
pub(crate) mod payload;
mod reply;
mod request;
pub(crate) mod search;
pub(crate) mod text;
mod update;
pub(crate) mod value;

pub(crate) use self::elements::{count_elements, has_more_members};
pub(crate) use self::error::MessageError;
pub use self::reply::Reply;
pub(crate) use self::request::Place;
pub use self::request::Request;
pub(crate) use self::request::decode_login;

/// A client that sets this id accepts the data of a standby or a former primary. Such a server responds with an error,
/// and serves the connection from then on.
pub(crate) const STALE_READER_ID: &[u8] = b"ombak-stale-reads";

#[cfg(test)]
mod tests;
