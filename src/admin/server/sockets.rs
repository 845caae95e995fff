//! Binds the addresses of the configuration, before the store is opened.

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use super::error::ServerError;
use super::guard::proxy_protocol;
use crate::admin::config::{OFF, Origin, Settings, StoreKind};
use crate::support::net::{BoundSocket, Clients, Protocol};
use crate::support::sorting::DynSort;

/// The sockets of all front ends. They do not listen yet. One that is off is `None`.
pub(super) struct Sockets {
    pub(super) pbc: Vec<BoundSocket>,
    pub(super) preview: Option<BoundSocket>,
    pub(super) http: Option<BoundSocket>,
    pub(super) https: Option<BoundSocket>,
    pub(super) metrics: Option<BoundSocket>,
    pub(super) grpc: Option<BoundSocket>,
}

impl Sockets {
    /// Binds all addresses. A front end that is on only by default stays off if its address is not available. Only that
    /// for Riak's protocol is always needed, and in a group that for gRPC.
    pub(super) async fn bind(settings: &Settings) -> Result<Self, ServerError> {
        let config = &settings.config;
        let mut sockets = Self { pbc: Vec::new(), preview: None, http: None, https: None, metrics: None, grpc: None };
        for address in config.pbc_listen.iter().filter(|_| settings.config.serves_riak()) {
            sockets.pbc.push(bind(settings, Protocol::Pbc, "pbc_listen", address).await?);
        }
        let http = if config.tls_required { OFF } else { &config.http_listen };
        let grpc = if config.store == StoreKind::Embedded { &config.grpc_listen } else { OFF };
        let mut others = [
            ("pbc_preview_listen", &*settings.config.pbc_preview_listen, Protocol::Pbc, &mut sockets.preview),
            ("http_listen", http, Protocol::Http, &mut sockets.http),
            ("https_listen", &config.https_listen, Protocol::Http, &mut sockets.https),
            ("metrics_listen", &config.metrics_listen, Protocol::Http, &mut sockets.metrics),
            ("grpc_listen", grpc, Protocol::Grpc, &mut sockets.grpc),
        ];
        let is_needed = |key| key == "grpc_listen" && settings.config.is_member();
        let is_default = |key| settings.origin(key) == Origin::Default && !is_needed(key);
        // A default must not take an address that is set for another front end.
        others.dyn_sort_by_key(|(key, ..)| is_default(*key));
        for (key, address, protocol, socket) in others.into_iter().filter(|(_, address, ..)| *address != OFF) {
            match bind(settings, protocol, key, address).await {
                Ok(bound) => *socket = Some(bound),
                Err(error) if is_default(key) => {
                    tracing::warn!("{error}; the server starts without this listener")
                }
                Err(error) => return Err(error),
            }
        }
        Ok(sockets)
    }

    /// Refuses an address that is written for two listeners. This binds nothing.
    pub(super) fn check(settings: &Settings) -> Result<(), ServerError> {
        let config = &settings.config;
        let others = [
            ("pbc_preview_listen", settings.config.pbc_preview_listen.as_str()),
            ("http_listen", if config.tls_required { OFF } else { config.http_listen.as_str() }),
            ("https_listen", config.https_listen.as_str()),
            ("metrics_listen", config.metrics_listen.as_str()),
            ("grpc_listen", config.grpc_listen.as_str()),
        ];
        let set = others.into_iter().filter(|(key, _)| settings.origin(key) != Origin::Default);
        let needed = config.pbc_listen.iter().map(|address| ("pbc_listen", address.as_str())).chain(set);
        let mut taken = HashMap::new();
        for (key, address) in needed.filter(|(_, address)| *address != OFF && !address.ends_with(":0")) {
            if let Some(first) = taken.insert(address, key) {
                let cause = io::Error::other(format!(
                    "the address is set in both `{first}` and `{key}`, but each listener needs its own address"
                ));
                return Err(ServerError::Listen { address: address.to_owned(), cause });
            }
        }
        Ok(())
    }

    /// The connections of all listeners except the one for metrics.
    pub(super) fn clients(&self) -> Vec<Clients> {
        let others = [&self.preview, &self.http, &self.https, &self.grpc].into_iter().flatten();
        self.pbc.iter().chain(others).map(|socket| socket.clients.clone()).collect()
    }

    pub(super) fn count(&self) -> usize {
        self.pbc.len()
            + [&self.preview, &self.http, &self.https, &self.metrics, &self.grpc].into_iter().flatten().count()
    }
}

async fn bind(settings: &Settings, protocol: Protocol, key: &str, address: &str) -> Result<BoundSocket, ServerError> {
    let keepalive_ms = settings.config.keepalive_ms;
    // gRPC has pings of its own.
    let keepalive =
        (keepalive_ms > 0 && protocol != Protocol::Grpc).then(|| Duration::from_millis(keepalive_ms.into()));
    let mut socket = BoundSocket::bind(protocol, address, keepalive).await.map_err(|cause| {
        let flag = match key {
            "pbc_listen" => " or flag --pbc",
            "http_listen" => " or flag --http",
            "grpc_listen" => " or flag --grpc",
            _ => "",
        };
        let text = format!("{cause}; key `{key}`{flag} sets the address ({})", settings.origin(key));
        ServerError::Listen { address: address.to_owned(), cause: io::Error::new(cause.kind(), text) }
    })?;
    if settings.config.has_proxy_protocol(key, address) {
        socket.proxy_protocol = proxy_protocol(settings);
    }
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::admin::config::{Config, Settings};

    const FREE: &str = "127.0.0.1:0";

    /// The addresses count as defaults, except those of the keys in `set`.
    async fn bound([pbc, http, grpc]: [&str; 3], set: &[&'static str]) -> Result<Sockets, ServerError> {
        let (pbc_listen, http_listen, grpc_listen) = (vec![pbc.into()], http.into(), grpc.into());
        let config = Config { pbc_listen, http_listen, grpc_listen, ..Config::default() };
        Sockets::bind(&Settings::of_config(config, set)).await
    }

    #[tokio::test]
    async fn a_busy_address_that_nobody_has_asked_for_is_left_out() {
        let other = TcpListener::bind(FREE).unwrap();
        let busy = &other.local_addr().unwrap().to_string();
        assert_eq!(bound([FREE, FREE, FREE], &[]).await.unwrap().count(), 3);
        assert_eq!(bound([FREE, busy, busy], &[]).await.unwrap().count(), 1);
        assert!(bound([FREE, busy, FREE], &["http_listen"]).await.is_err());
        assert!(bound([busy, FREE, FREE], &[]).await.is_err());
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it needs a second loopback address")]
    async fn a_default_gives_way_to_an_address_that_is_set() {
        // No other test gets this port, on any address.
        let held = TcpListener::bind(FREE).unwrap();
        let address = &format!("127.0.0.2:{}", held.local_addr().unwrap().port());
        let sockets = bound([FREE, address, address], &["grpc_listen"]).await.unwrap();
        assert!(sockets.http.is_none() && sockets.grpc.is_some());
    }
}
