//! The keys `trusted_proxies` and `proxy_protocol`.

use std::net::IpAddr;

use ipnet::IpNet;

use super::keys::Config;

/// Each is the name of a key without `_listen`.
const LISTENERS: [&str; 6] = ["pbc", "http", "https", "metrics", "grpc", "pbc_preview"];

impl Config {
    pub(crate) fn trusted_networks(&self) -> impl Iterator<Item = IpNet> {
        self.trusted_proxies.iter().filter_map(|text| network(text))
    }

    /// Whether `proxy_protocol` names the listener with this key and address.
    pub(crate) fn has_proxy_protocol(&self, key: &str, address: &str) -> bool {
        self.proxy_protocol
            .iter()
            .any(|entry| key.strip_suffix("_listen") == Some(entry.as_str()) || key == "pbc_listen" && entry == address)
    }
}

pub(super) fn check(config: &Config) -> Result<(), (&'static str, String)> {
    if let Some(text) = config.trusted_proxies.iter().find(|text| network(text).is_none()) {
        return Err(("trusted_proxies", format!("`{text}` is not an IP address or a network such as 10.0.0.0/24")));
    }
    let is_listener = |entry: &&String| LISTENERS.contains(&entry.as_str()) || config.pbc_listen.contains(entry);
    if let Some(entry) = config.proxy_protocol.iter().find(|entry| !is_listener(entry)) {
        let reason = format!("`{entry}` must be one of {}, or an address from pbc_listen", LISTENERS.join(", "));
        return Err(("proxy_protocol", reason));
    }
    if !config.proxy_protocol.is_empty() && config.trusted_proxies.is_empty() {
        return Err((
            "proxy_protocol",
            "needs trusted_proxies, which must list the addresses that may send PROXY protocol headers".to_owned(),
        ));
    }
    Ok(())
}

/// `IpNet`'s own parser accepts leading zeros, on whose meaning programs disagree.
fn network(text: &str) -> Option<IpNet> {
    match text.split_once('/') {
        Some((address, bits)) => IpNet::new(address.parse().ok()?, bits.parse().ok()?).ok(),
        None => text.parse::<IpAddr>().ok().map(IpNet::from),
    }
}
