//! The result of a request.

use super::stream::ReplyStream;
use crate::api::pbc::message::Reply;

/// The result of a request.
pub(super) enum PbcOutcome {
    Reply(Reply),
    /// A `DtUpdateResp` without fields. Most updates get it, so it is not built and encoded each time.
    Updated,
    /// Many replies.
    Stream(ReplyStream),
    /// One reply. Then the client begins a TLS handshake.
    Handshake(Reply),
}

impl From<Reply> for PbcOutcome {
    fn from(reply: Reply) -> Self {
        Self::Reply(reply)
    }
}

impl From<ReplyStream> for PbcOutcome {
    fn from(stream: ReplyStream) -> Self {
        Self::Stream(stream)
    }
}
