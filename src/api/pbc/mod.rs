//! Riak's Protocol Buffers API (PBC). A request passes through these modules in order:
//!
//! 1. [`session`] reads a connection, and later writes the responses in request order.
//! 2. [`frame`] splits the byte stream into length-prefixed frames.
//! 3. [`message`] decodes a frame into a request.
//! 4. [`service`] checks permissions, calls the engine, and builds the response.
//!
//! [`client`] is the other side of the protocol. The commands and the import from Riak use it.

pub(crate) mod client;
pub(crate) mod frame;
pub(crate) mod message;
pub(crate) mod service;
pub(crate) mod session;
