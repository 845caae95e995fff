//! The networks of sources, such as `10.0.0.0/8`.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// A network: an address with the number of its leading bits that count. The other bits are zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Network(IpNet);

/// A text is not a valid network.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0:?} is not a network: use CIDR notation, such as 10.0.0.0/8 or 2001:db8::/32")]
pub struct NetworkError(String);

/// The number of bits before the IPv4 address in an IPv4-mapped IPv6 address.
const MAPPED_BITS: u8 = 96;

impl Network {
    fn new(address: IpAddr, mask_bits: u8) -> Option<Self> {
        IpNet::new(address, mask_bits).ok().map(Self::from)
    }

    /// The length of the mask.
    pub fn mask_bits(self) -> u8 {
        self.0.prefix_len()
    }

    /// The number of matching leading bits if the network contains the address. An IPv4 address also matches in its
    /// IPv6 form, but lies in no other IPv6 network.
    pub fn matched_bits(self, peer: IpAddr) -> Option<u8> {
        let network = match self.0.addr().to_canonical() {
            address if self.0.addr() == address => self,
            address => Self::new(address, self.mask_bits().checked_sub(MAPPED_BITS)?)?,
        };
        network.0.contains(&peer.to_canonical()).then_some(network.mask_bits())
    }
}

impl From<IpNet> for Network {
    fn from(network: IpNet) -> Self {
        Self(network.trunc())
    }
}

impl FromStr for Network {
    type Err = NetworkError;

    /// Parses `ADDRESS/BITS`. Leading zeros and incomplete addresses are refused, because programs disagree on what
    /// they mean.
    fn from_str(text: &str) -> Result<Self, NetworkError> {
        let parse = || {
            let (address, mask_bits) = text.split_once('/')?;
            let is_number = mask_bits.bytes().all(|byte| byte.is_ascii_digit());
            Self::new(address.parse().ok()?, mask_bits.parse().ok().filter(|_| is_number)?)
        };
        parse().ok_or_else(|| NetworkError(text.to_owned()))
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl TryFrom<String> for Network {
    type Error = NetworkError;

    fn try_from(text: String) -> Result<Self, NetworkError> {
        text.parse()
    }
}

impl From<Network> for String {
    fn from(network: Network) -> Self {
        network.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_bits_are_cleared() {
        for (text, shown) in [
            ("10.1.2.3/8", "10.0.0.0/8"),
            ("10.0.0.0/08", "10.0.0.0/8"),
            ("192.168.1.1/31", "192.168.1.0/31"),
            ("1.2.3.4/0", "0.0.0.0/0"),
            ("1.2.3.4/32", "1.2.3.4/32"),
            ("fe80::ffff/61", "fe80::/61"),
            ("::1/128", "::1/128"),
            ("1::/0", "::/0"),
            ("::ffff:10.0.0.1/128", "::ffff:10.0.0.1/128"),
        ] {
            assert_eq!(text.parse::<Network>().unwrap().to_string(), shown);
        }
    }

    #[test]
    fn what_is_no_network_is_refused() {
        for text in [
            "",
            "/",
            "/8",
            "10.0.0.0",
            "10.0.0.0/",
            "10.0.0.0/33",
            "10.0.0.0/-1",
            "10.0.0.0/+8",
            "10.0.0.0/8/8",
            "10.0.0.0/300",
            "10/8",
            "10.1.2/24",
            "010.0.0.1/32",
            "0x7f.0.0.1/32",
            " 10.0.0.0/8",
            "::1/129",
            "1::2::3/64",
        ] {
            assert!(text.parse::<Network>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_network_holds_addresses_of_its_own_family() {
        let matched =
            |network: &str, peer: &str| network.parse::<Network>().unwrap().matched_bits(peer.parse().unwrap());
        for (network, peer, bits) in [
            ("10.0.0.0/8", "10.200.0.1", Some(8)),
            ("10.0.0.0/8", "11.0.0.1", None),
            ("0.0.0.0/0", "11.0.0.1", Some(0)),
            ("0.0.0.0/0", "::1", None),
            ("::/0", "::1", Some(0)),
            ("::/0", "127.0.0.1", None),
            ("::/0", "::ffff:127.0.0.1", None),
            ("2001:db8::/32", "2001:db8:1::", Some(32)),
            ("2001:db8::/32", "32.1.13.184", None),
            ("10.0.0.0/8", "::ffff:10.0.0.1", Some(8)),
            ("::ffff:10.0.0.0/104", "10.9.9.9", Some(8)),
            ("::ffff:0.0.0.0/96", "10.9.9.9", Some(0)),
            ("127.0.0.1/32", "127.0.0.1", Some(32)),
        ] {
            assert_eq!(matched(network, peer), bits, "{peer} in {network}");
        }
    }
}
