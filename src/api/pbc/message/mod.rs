//! Job: convert between frames (a code and a payload) and requests or replies, for servers and clients.
//! Knows: every message code, the fields of each message, and the two layouts of a map operation.
//! Must not know: sessions, services, the domain, or what a request does.
#![deny(clippy::indexing_slicing)]

pub mod code;
mod elements;
mod error;
mod fields;
pub mod generated;
pub(crate) mod later;
pub mod map_op;
mod payload;
mod reply;
mod request;
pub(crate) mod search;
pub(crate) mod text;
pub mod value;

pub(crate) use self::elements::{count_elements, has_more_members};
pub use self::error::{MalformedReason, MessageError};
pub use self::reply::Reply;
pub use self::request::{Place, Request};

#[cfg(test)]
mod tests;
