//! Commands may read from a standby or a former primary, and warn if they do.

use std::sync::Once;

use super::CliError;
use super::connection::Server;
use super::output::warn;
use crate::api::pbc::client::Client;

pub(super) fn warn_of_stale_data() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| warn("warning: this server is not the primary, so its data may be out of date"));
}

impl Server {
    /// Connects over Protocol Buffers, also to a server that turns Riak's clients away.
    pub(super) async fn connect_to_any_role(&self) -> Result<Client, CliError> {
        let mut client = self.connect().await?;
        client.accept_stale_reads(self.entry.clone(), warn_of_stale_data);
        Ok(client)
    }
}
