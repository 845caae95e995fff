//! Turns clients away from a standby, a former primary, or a server that cannot use its Cassandra cluster.
//!
//! Basho's Python and Ruby clients treat an error response as the application's problem, and keep using the node. All of
//! Basho's clients try another node if the connection closes without a response. Those with health checks then avoid the
//! node until a ping succeeds. A ping gets an error, because the Node client stops checking a node that closes instead.
//!
//! The port stays open for Ombak's commands. Also, the Python client never gives up a node that has refused the
//! connection for an update of a data type.

use bytes::Bytes;

use super::{ClientState, Service, error};
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::{Reply, STALE_READER_ID};
use crate::engine::EngineError;
use crate::support::receipt::StoreError;
use crate::support::telemetry::refused;

/// What a connection does instead of executing a request.
pub(crate) enum Screened {
    Reply(Reply),
    LastReply(Reply),
    Close,
}

impl Service {
    /// Whether the connection closes instead of reporting this error.
    pub(super) fn turns_away(&self, state: &ClientState, error: &EngineError) -> bool {
        self.engine.is_local_failure(error) && state.client_id != STALE_READER_ID
    }

    /// Returns `None` if the request of a client that has logged in may be executed.
    pub(crate) fn screen(&self, state: &mut ClientState, code: u8, payload: &[u8]) -> Option<Screened> {
        let freshness = self.engine.check_fresh();
        let reply_to = |stale| error::reply(&EngineError::Store(stale).into());
        // The id follows its tag and its length.
        if code == Code::RpbSetClientIdReq.number() && payload.get(2..) == Some(STALE_READER_ID) {
            state.client_id = Bytes::from_static(STALE_READER_ID);
            return Some(Screened::Reply(freshness.map_or_else(reply_to, |()| Reply::SetClientId)));
        }
        let is_ping = code == Code::RpbPingReq.number();
        if is_ping && self.engine.is_shared() && self.engine.outage().is_some() {
            return Some(Screened::LastReply(reply_to(StoreError::NotGranted)));
        }
        let refusal = freshness.err().filter(|_| state.client_id != STALE_READER_ID)?;
        refused::connection(state.caller.protocol.name(), state.caller.peer, &refusal);
        Some(if is_ping { Screened::LastReply(reply_to(refusal)) } else { Screened::Close })
    }
}
