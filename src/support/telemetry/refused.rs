//! Logs clients that are refused before they have logged in, or are not understood. Anybody can cause these lines, so
//! their number is limited.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};

use super::rate_limit;

/// Clients choose the names.
const NAME_BYTES_MAX: usize = 100;

/// Logs a client that did not get as far as a login.
pub(crate) fn connection(protocol: &'static str, peer: Option<SocketAddr>, reason: &dyn Display) {
    let (Some(peer), reason) = (peer, reason.to_string()) else { return };
    if let Some(suppressed) = rate_limit::admit((peer.ip(), &reason)) {
        tracing::info!(door = protocol, peer = peer.to_string(), reason, suppressed, "a client was refused");
    }
}

/// Logs bytes that are no frame or no request of Riak's protocol.
pub(crate) fn frame(peer: Option<SocketAddr>, reason: &str) {
    if let Some((peer, suppressed)) = peer.and_then(|peer| Some((peer, rate_limit::admit(peer.ip())?))) {
        tracing::info!(peer = peer.to_string(), reason, suppressed, "a frame makes no sense");
    }
}

/// Logs that a `MapOp` was refused, because its layout is unknown.
pub(crate) fn map_op(peer: Option<SocketAddr>, reason: &dyn Display) {
    if let Some((peer, suppressed)) = peer.and_then(|peer| Some((peer, rate_limit::admit(peer.ip())?))) {
        tracing::warn!(peer = peer.to_string(), suppressed, "{reason}");
    }
}

/// Logs a failed login.
pub(crate) fn login(address: IpAddr, user: &str, reason: &dyn Display) {
    let user = shortened(user);
    if let Some(suppressed) = rate_limit::admit((address, user)) {
        tracing::info!(%address, user, reason = reason.to_string(), suppressed,
            "a login failed"
        );
    }
}

/// Logs that the logins of a user from an address are delayed from now on.
pub(crate) fn throttled(address: IpAddr, user: &str) {
    let user = shortened(user);
    if let Some(suppressed) = rate_limit::admit((address, user)) {
        tracing::warn!(%address, user, suppressed,
            "logins are delayed because failed attempts exceeded auth_failures_per_minute_max"
        );
    }
}

pub(crate) fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}
