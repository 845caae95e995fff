//! Errors in the code or payload of a frame.

use thiserror::Error;

/// The code and payload are not a valid request or reply.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MessageError {
    /// The code is unknown. The client gets an error, and the connection stays open.
    #[error("unknown message code: {code}")]
    UnknownCode {
        /// The frame's code.
        code: u8,
    },
    /// A client has sent the code of a reply. It gets an error, and the connection is closed.
    #[error("message code {code} is a reply, not a request")]
    NotARequest {
        /// The frame's code.
        code: u8,
    },
    /// The payload does not decode. The client gets an error, and the connection is closed.
    #[error("malformed payload of message code {code}: {reason}")]
    Malformed {
        /// The frame's code.
        code: u8,
        reason: MalformedReason,
    },
}

/// The reason why a payload does not decode.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MalformedReason {
    /// The payload is empty, but the message has required fields.
    #[error("it is empty")]
    Empty,
    /// The bytes are not a protobuf message with these fields.
    #[error(transparent)]
    Undecodable(#[from] prost::DecodeError),
}
