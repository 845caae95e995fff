//! The parts of requests and replies for Atomix maps and their standbys.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use zeroize::Zeroize;

use super::wire_bytes::WireBytes;

/// A key of an Atomix map. The server computes its partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MapPlace {
    /// The namespace and name of the protocol.
    pub protocol: (String, String),
    /// The namespace and name of the map.
    pub map: (String, String),
    pub key: String,
}

/// The value of a key, with its version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapValue {
    pub value: WireBytes,
    pub version: u64,
}

/// A change of a key. It is made only if the key has the given version. Version 0 means any.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MapChange {
    /// Stores a value.
    Put {
        value: WireBytes,
        /// The expected version, or 0.
        version: u64,
    },
    /// Removes the key.
    Remove {
        /// The expected version, or 0.
        version: u64,
    },
}

/// The standby to which maps are copied.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StandbyRequest {
    /// The gRPC address: HOST:PORT or a URL.
    pub to: String,
    /// Whether to compare all keys, even if the position of the standby is known.
    pub compare_all: bool,
    /// Whether to remove all keys on the standby first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace: bool,
    /// Whether the standby uses TLS. A URL with `https` means the same.
    #[serde(default)]
    pub tls: bool,
    /// The file with the authorities that may sign the standby's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_ca: Option<PathBuf>,
    /// The files with the client certificate and its key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_certificate: Option<(PathBuf, PathBuf)>,
    /// The login at the standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<StandbyLogin>,
}

/// A login at a standby. The password is never logged, and is wiped from memory.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StandbyLogin {
    /// The name of the user.
    pub user: String,
    pub password: String,
}

impl Drop for StandbyLogin {
    fn drop(&mut self) {
        self.password.zeroize();
    }
}

impl fmt::Debug for StandbyLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StandbyLogin").field("user", &self.user).finish_non_exhaustive()
    }
}

/// The progress of a standby.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyProgress {
    /// The current phase.
    pub phase: StandbyPhase,
    /// The number of keys that were compared.
    pub compared: u64,
    /// The number of keys to compare.
    pub keys: u64,
    /// Entries that the standby has acknowledged.
    pub acknowledged: u64,
    /// An upper bound of the changes that it has not acknowledged.
    pub behind: u64,
    /// The reason why it cannot be reached, if so.
    pub problem: Option<String>,
}

/// The phase of the copying to a standby.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StandbyPhase {
    /// The server is connecting to the standby.
    #[default]
    Connecting,
    /// The keys of both servers are compared.
    Comparing,
    /// The standby gets each change when it happens.
    Following,
}
