//! Job: carry out the requests of Riak's protocol. Turns a message into an operation of the engine, and the result into
//! replies.
//! Knows: messages, the engine, the domain, Riak's error texts.
//! Must not know: frames, connections, stores.

mod admin;
mod answer;
mod bucket;
mod datatype;
mod decode;
mod dispatch;
mod error;
mod fields;
mod index;
mod kv;
mod login;
mod outcome;
mod permission;
mod raw_request;
mod refusal;
mod search;
mod standby;
mod state;
mod stream;

pub use self::answer::Answer;
pub(crate) use self::answer::{Response, frame_over_limit, stream_failure};
pub(crate) use self::answer::{frame_too_large, request_info, settled};
pub(crate) use self::standby::Screened;
pub use self::state::{ClientState, Service};
pub(crate) use self::stream::Replies;
pub use crate::api::riak::ServiceOptions;
