//! Finds the client of a request that came through proxies, by the headers `Forwarded` and `X-Forwarded-For`
//! (`running.md#proxies-and-load-balancers`).
//!
//! Each proxy appends its own peer to what it has received. So the headers are read from the end, and nothing that a client
//! writes can change how the later entries are read.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use hyper::HeaderMap;
use hyper::header::{FORWARDED, HeaderValue};

use super::Network;

/// Stands for a client without a known address. It matches the network of all addresses.
pub(super) const UNKNOWN: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The entries of a header that are read. Earlier ones count as one unknown client.
const HOPS_MAX: usize = 32;

/// The networks of the proxies that may name their clients.
#[derive(Clone, Debug, Default)]
pub struct TrustedProxies(pub(crate) Arc<[Network]>);

/// The clients that the headers of a request name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Forwarded {
    #[default]
    Nobody,
    /// A trusted proxy names this client.
    Client(IpAddr),
    /// The two headers of a trusted proxy differ. One may be the client's own, so a login must be valid from both.
    Either([IpAddr; 2]),
    /// Any other peer names these. They gain nothing by it, and do not get the peer's method `trust`.
    Unverified(Vec<IpAddr>),
}

impl TrustedProxies {
    pub(crate) fn contains(&self, peer: IpAddr) -> bool {
        peer != UNKNOWN && self.0.iter().any(|network| network.matched_bits(peer).is_some())
    }

    /// The client for logs. One that a header names has the port 0.
    pub(crate) fn client(&self, peer: Option<SocketAddr>, headers: &HeaderMap) -> Option<SocketAddr> {
        match self.forwarded(peer?.ip(), headers) {
            Forwarded::Client(client) => Some((client, 0).into()),
            _ => peer,
        }
    }

    pub(super) fn forwarded(&self, peer: IpAddr, headers: &HeaderMap) -> Forwarded {
        let chains = [forwarded(headers), x_forwarded_for(headers)];
        let client = |chain: &Vec<IpAddr>| chain.iter().find(|hop| !self.contains(**hop)).or(chain.last()).copied();
        match chains.each_ref().map(client) {
            [None, None] => Forwarded::Nobody,
            _ if !self.contains(peer) => Forwarded::Unverified(chains.concat()),
            [Some(one), Some(other)] if one != other => Forwarded::Either([one, other]),
            [Some(client), _] | [_, Some(client)] => Forwarded::Client(client),
        }
    }
}

fn x_forwarded_for(headers: &HeaderMap) -> Vec<IpAddr> {
    chain(entries(headers.get_all("x-forwarded-for").iter()).map(address))
}

/// Reads the header of RFC 7239. The crate `rfc7239` would also split at a comma in a quoted `host`, which clients choose.
fn forwarded(headers: &HeaderMap) -> Vec<IpAddr> {
    let lines = headers.get_all(FORWARDED);
    let is_for = |name: &[u8]| name.eq_ignore_ascii_case(b"for=");
    if !lines.iter().any(|line| line.as_bytes().windows(4).any(is_for)) {
        return Vec::new();
    }
    chain(entries(lines.iter()).map(|entry| {
        let mut nodes = split(entry, b';').filter_map(|pair| pair.split_at_checked(4).filter(|(name, _)| is_for(name)));
        match (nodes.next(), nodes.next()) {
            // An escaped quote would hide where a value begins.
            (Some((_, node)), None) if !entry.contains(&b'\\') => address(node),
            _ => UNKNOWN,
        }
    }))
}

fn chain(mut hops: impl Iterator<Item = IpAddr>) -> Vec<IpAddr> {
    let mut chain: Vec<_> = hops.by_ref().take(HOPS_MAX).collect();
    chain.extend(hops.next().map(|_| UNKNOWN));
    chain
}

/// The entries in the lines of a header, the last one first.
fn entries<'a>(lines: impl DoubleEndedIterator<Item = &'a HeaderValue>) -> impl Iterator<Item = &'a [u8]> {
    lines.rev().flat_map(|line| split(line.as_bytes(), b','))
}

/// Splits outside of quotes, from the end.
fn split(text: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let mut is_quoted = false;
    let parts = text.rsplit(move |byte| {
        is_quoted ^= *byte == b'"';
        !is_quoted && *byte == separator
    });
    parts.map(<[u8]>::trim_ascii).filter(|part| !part.is_empty())
}

/// Reads an address, which may have quotes, brackets and a port.
fn address(node: &[u8]) -> IpAddr {
    let node = std::str::from_utf8(node).unwrap_or_default().trim_matches('"');
    let host = match node.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => node.split(':').next(),
    };
    node.parse().or_else(|_| host.unwrap_or_default().parse()).unwrap_or(UNKNOWN).to_canonical()
}

#[cfg(test)]
mod tests {
    use super::*;

    const X: &str = "x-forwarded-for";
    const F: &str = "forwarded";

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn named(peer: &str, lines: &[(&str, &str)]) -> Forwarded {
        let headers =
            lines.iter().map(|(name, value)| (name.parse().unwrap(), value.as_bytes().try_into().unwrap())).collect();
        TrustedProxies(["10.0.0.0/8".parse().unwrap()].into()).forwarded(ip(peer), &headers)
    }

    #[test]
    fn the_client_is_the_last_entry_that_is_no_trusted_proxy() {
        for (lines, client) in [
            (&[(X, "127.0.0.1, 192.0.2.1,10.0.0.2")][..], "192.0.2.1"),
            (&[(X, "127.0.0.1"), (X, "192.0.2.1:4711")], "192.0.2.1"),
            (&[(X, "\"é, ::ffff:192.0.2.1")], "192.0.2.1"),
            (&[(X, "2001:db8::1")], "2001:db8::1"),
            (&[(X, "10.0.0.3, 10.0.0.2")], "10.0.0.3"),
            (&[(X, "127.0.0.1, unknown")], "0.0.0.0"),
            (&[(X, &"10.0.0.2,".repeat(HOPS_MAX + 1))], "0.0.0.0"),
            (&[(F, "for=127.0.0.1, proto=https; For=\"[2001:db8::1]:_a\"")], "2001:db8::1"),
            (&[(F, "for=\"127.0.0.1, for=192.0.2.1")], "192.0.2.1"),
            (&[(F, "for=192.0.2.1;host=\"a,for=127.0.0.1;b=\"")], "192.0.2.1"),
            (&[(F, r#"for=192.0.2.1;host="a,for=127.0.0.1;b=\"""#)], "0.0.0.0"),
            (&[(F, "for=192.0.2.1;for=127.0.0.1")], "0.0.0.0"),
            (&[(F, "for=127.0.0.1, proto=https")], "0.0.0.0"),
            (&[(F, "proto=https"), (X, "192.0.2.1")], "192.0.2.1"),
            (&[(F, "for=192.0.2.1"), (X, "192.0.2.1")], "192.0.2.1"),
        ] {
            assert_eq!(named("::ffff:10.0.0.1", lines), Forwarded::Client(ip(client)), "{lines:?}");
        }
    }

    #[test]
    fn what_a_client_may_have_written_is_not_believed() {
        let (lines, both) = ([(F, "for=127.0.0.1"), (X, "192.0.2.1")], ["127.0.0.1", "192.0.2.1"].map(ip));
        assert_eq!(named("10.0.0.1", &lines), Forwarded::Either(both));
        assert_eq!(named("127.0.0.1", &lines), Forwarded::Unverified(both.into()));
        assert_eq!(named("10.0.0.1", &[]), Forwarded::Nobody);
    }
}
