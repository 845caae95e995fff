//! Reads from a standby or a former primary, which closes a connection unless its client accepts stale data.

use super::{Client, ClientError, Entry, Request, SecondTry, with_timeout};
use crate::api::pbc::message::STALE_READER_ID;
use crate::api::pbc::message::generated::RpbSetClientIdReq;

impl ClientError {
    /// Whether the server has said that it is a standby or a former primary.
    pub(crate) fn is_from_standby(&self) -> bool {
        matches!(self, Self::Refused { reason } if reason.contains("standby_stale_reads"))
    }
}

impl Client {
    /// If the server turns out to be a standby, calls `on_standby` and continues on a new connection.
    pub(crate) fn accept_stale_reads(&mut self, entry: Entry, on_standby: fn()) {
        self.second_try = Some(Box::new(SecondTry { entry, on_standby, requests: Vec::new() }));
    }

    /// Repeats the requests of a closed connection, but only if the server is a standby, which applies no writes.
    pub(super) async fn retry_on_standby(&mut self) -> Option<()> {
        let SecondTry { entry, on_standby, requests } = *self.second_try.take()?;
        let mut client = with_timeout(self.timeout, Self::connect_with(&self.address, &entry)).await.ok()?.ok()?;
        client.timeout = self.timeout;
        let request = Request::SetClientId(RpbSetClientIdReq { client_id: Some(STALE_READER_ID.into()) });
        client.call(&request).await.err().filter(ClientError::is_from_standby)?;
        on_standby();
        client.send_frames(&requests).await.ok()?;
        (self.stream, self.received) = (client.stream, client.received);
        Some(())
    }
}
