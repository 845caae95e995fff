//! Decodes and encodes payloads.

use bytes::Bytes;
use prost::Message;

use super::code::Code;
use super::error::{MalformedReason, MessageError};

/// Decodes a message that has required fields. An empty payload is malformed.
pub(crate) fn decode_required<M: Message + Default>(code: Code, payload: Bytes) -> Result<M, MessageError> {
    if payload.is_empty() {
        return Err(MessageError::Malformed { code: code.number(), reason: MalformedReason::Empty });
    }
    decode_optional(code, payload)
}

/// Decodes a message whose fields are all optional.
pub(crate) fn decode_optional<M: Message + Default>(code: Code, payload: Bytes) -> Result<M, MessageError> {
    M::decode(payload).map_err(|error| MessageError::Malformed { code: code.number(), reason: error.into() })
}

pub(super) fn encode(message: &impl Message) -> Bytes {
    // Most responses to writes are empty.
    let mut encoded = match message.encoded_len() {
        0 => return Bytes::new(),
        length => Vec::with_capacity(length),
    };
    message.encode_raw(&mut encoded);
    encoded.into()
}
