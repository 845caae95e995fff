//! Chooses the address for a client command that has no `--host`.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Once;
use std::time::Duration;

use tokio::net::lookup_host;

use super::{CliError, warn};
use crate::admin::config::{ENV_PREFIX, OFF, Origin, Settings};
use crate::admin::control::{self, ControlError, ControlReply, ControlRequest};

/// A kind of listener that commands connect to.
#[derive(Clone, Copy)]
pub(super) struct Listener {
    /// The configuration key that sets its address.
    pub(super) key: &'static str,
    /// The text before its address in a status response. Scripts match this text too, so it does not change.
    label: &'static str,
}

impl Listener {
    pub(super) const PBC: Self = Self { key: "pbc_listen", label: "Riak clients on " };
    pub(super) const PREVIEW: Self = Self { key: "pbc_preview_listen", label: "the preview layout on " };
    pub(super) const HTTP: Self = Self { key: "http_listen", label: "Riak's HTTP API on " };
    pub(super) const HTTPS: Self = Self { key: "https_listen", label: "Riak's HTTP API over TLS on " };

    /// Whether the configured address takes precedence over the server on the data directory.
    pub(super) fn is_selected(self, configured: &str, settings: &Settings) -> bool {
        // A wildcard address in the environment only tells a server where to listen.
        let by_environment = std::env::var_os(format!("{ENV_PREFIX}{}", self.key.to_uppercase())).is_some()
            && connectable(configured) == configured;
        let by_file =
            matches!((settings.origin(self.key), settings.origin("data_dir")), (Origin::File(_), Origin::Default));
        (by_environment || by_file) && configured != OFF && !configured.ends_with(":0")
    }

    /// Returns the address to connect to, or `None` if the listener is off.
    pub(super) async fn address(
        self,
        configured: &str,
        settings: &Settings,
        timeout: Duration,
    ) -> Result<Option<String>, CliError> {
        // `wait-for-service` asks repeatedly.
        static WARNING: Once = Once::new();
        let (data_dir, fallback) = (&settings.config.data_dir, (configured != OFF).then(|| connectable(configured)));
        if self.is_selected(configured, settings) {
            return Ok(fallback);
        }
        let Some(listeners) = running_listeners(data_dir, timeout).await? else {
            if let (Some(address), Origin::Flag) = (&fallback, settings.origin("data_dir")) {
                let text = format!("no server was found on data directory {}; trying {address}", data_dir.display());
                WARNING.call_once(|| warn(text));
            }
            return Ok(fallback);
        };
        let bound = listeners.iter().find_map(|line| line.strip_prefix(self.label)?.parse::<SocketAddr>().ok());
        let Some(bound) = bound else { return Ok(None) };
        // A configured host name is kept, because the server's certificate may not include its IP address.
        let is_configured = lookup_host(configured).await.is_ok_and(|mut found| found.any(|address| address == bound));
        Ok(Some(if is_configured { connectable(configured) } else { connectable(&bound.to_string()) }))
    }
}

/// Lists the listeners of the server on a data directory. Returns `None` if this user can see no server there.
async fn running_listeners(data_dir: &Path, timeout: Duration) -> Result<Option<Vec<String>>, CliError> {
    use ErrorKind::{InvalidInput, NotADirectory, PermissionDenied};
    match control::with_timeout(timeout, control::ask(data_dir, &ControlRequest::Status)).await {
        Ok(ControlReply::Status { listeners, .. }) => Ok(Some(listeners)),
        Ok(other) => Err(CliError::of_reply(other)),
        Err(ControlError::NoServer { .. }) => Ok(None),
        Err(ControlError::Io { cause, .. })
            if matches!(cause.kind(), PermissionDenied | InvalidInput | NotADirectory) =>
        {
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

/// Replaces a wildcard address with the loopback address.
pub(super) fn connectable(listen: &str) -> String {
    match listen.rsplit_once(':') {
        Some(("0.0.0.0", port)) => format!("127.0.0.1:{port}"),
        Some(("[::]", port)) => format!("[::1]:{port}"),
        _ => listen.to_owned(),
    }
}
