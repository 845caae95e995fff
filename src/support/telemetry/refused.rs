//! Logs clients that are refused before they have logged in, or are not understood. Anybody can cause these lines, so their number is limited.

use std::collections::HashMap;
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_secs(60);
/// The lines of one kind in a window.
const LINES_MAX: u32 = 100;
/// The lines in a window that tell the same of one client, so that it does not hide the others.
const REPEATS_MAX: u32 = 5;
/// Clients choose the names.
const NAME_BYTES_MAX: usize = 100;

/// Logs a client that did not get as far as a login.
pub(crate) fn connection(door: &'static str, peer: Option<SocketAddr>, reason: &dyn Display) {
    static LIMIT: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
    let (Some(peer), reason) = (peer, reason.to_string()) else { return };
    if let Some(suppressed) = LIMIT.admit(peer.ip(), &reason, Instant::now()) {
        tracing::info!(
            target: "ombak::telemetry::refused",
            door, peer = peer.to_string(), reason, suppressed,
            "a client was refused"
        );
    }
}

/// Logs bytes that are no frame or no request of Riak's protocol.
pub(crate) fn frame(peer: Option<SocketAddr>, reason: &str) {
    static LIMIT: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
    if let Some((peer, suppressed)) = peer.and_then(|peer| Some((peer, LIMIT.admit(peer.ip(), "", Instant::now())?))) {
        tracing::info!(
            target: "ombak::telemetry::refused",
            peer = peer.to_string(), reason, suppressed,
            "a frame makes no sense"
        );
    }
}

/// Logs that the layout of a `MapOp` was guessed.
pub(crate) fn guess(peer: Option<SocketAddr>) {
    static LIMIT: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
    if let Some((peer, suppressed)) = peer.and_then(|peer| Some((peer, LIMIT.admit(peer.ip(), "", Instant::now())?))) {
        tracing::warn!(
            target: "ombak::telemetry::refused",
            peer = peer.to_string(),
            suppressed,
            "the layout of a MapOp was guessed: the map update could mean either `removes` (released protocol) or \
             `adds` (preview protocol), and the server chose `removes`. If the client meant `adds`, connect the \
             client to the pbc_preview_listen address. If the client meant `removes`, send a context or set \
             map_op_layout = \"released\" to silence this warning"
        );
    }
}

/// Logs a deadline that is valid, but probably an unset time.
pub(crate) fn ancient_deadline(bucket: &str) {
    static LIMIT: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
    let bucket = shortened(bucket);
    if let Some(suppressed) = LIMIT.admit(Ipv4Addr::UNSPECIFIED.into(), bucket, Instant::now()) {
        tracing::warn!(
            target: "ombak::telemetry::refused",
            bucket, suppressed,
            "a write has a deadline before September 2001, so its object expires at once: the client may have sent an \
             unset time"
        );
    }
}

/// Logs a failed login.
pub(crate) fn login(address: IpAddr, user: &str, reason: &dyn Display) {
    static LIMIT: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
    let user = shortened(user);
    if let Some(suppressed) = LIMIT.admit(address, user, Instant::now()) {
        tracing::info!(
            target: "ombak::telemetry::refused",
            %address, user, reason = reason.to_string(), suppressed,
            "a login failed"
        );
    }
}

/// Logs that the logins of a user from an address are delayed from now on.
pub(crate) fn throttled(address: IpAddr, user: &str) {
    static LIMIT: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
    let user = shortened(user);
    if let Some(suppressed) = LIMIT.admit(address, user, Instant::now()) {
        tracing::warn!(
            target: "ombak::telemetry::refused",
            %address, user, suppressed,
            "logins are delayed because failed attempts exceeded auth_failures_per_minute_max"
        );
    }
}

fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

#[derive(Default)]
struct RateLimit(Mutex<Window>);

#[derive(Default)]
struct Window {
    ends: Option<Instant>,
    lines: u32,
    repeats: HashMap<(IpAddr, String), u32>,
    suppressed: u64,
}

impl RateLimit {
    /// If a line may be logged, returns the number of those that were left out since the last one.
    fn admit(&self, address: IpAddr, subject: &str, now: Instant) -> Option<u64> {
        let window = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if window.ends.is_none_or(|ends| now >= ends) {
            *window = Window { ends: Some(now + WINDOW), suppressed: window.suppressed, ..Window::default() };
        }
        if window.lines < LINES_MAX {
            let repeats = window.repeats.entry((address, subject.to_owned())).or_default();
            if *repeats < REPEATS_MAX {
                *repeats += 1;
                window.lines += 1;
                return Some(std::mem::take(&mut window.suppressed));
            }
        }
        window.suppressed += 1;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_limited_and_the_others_counted() {
        let (limit, now) = (RateLimit::default(), Instant::now());
        let admit = |host: u8, at| limit.admit([10, 0, 0, host].into(), "bob", at);
        assert_eq!((0..20).filter_map(|_| admit(0, now)).count(), 5);
        assert_eq!(admit(1, now), Some(15));
        assert_eq!((2..202).filter_map(|host| admit(host, now)).count(), 94);
        assert_eq!(admit(0, now + WINDOW), Some(106));
    }
}
