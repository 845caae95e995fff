//! The options of a member.

use std::collections::BTreeMap;
use std::time::Duration;

use super::etcd::EtcdOptions;
use super::view::Share;

pub(crate) struct GroupOptions {
    pub(crate) name: String,
    /// The cluster in which it claims its partitions.
    pub(crate) cluster: Option<String>,
    pub(crate) rules: Rules,
    /// After so long without a word from a member, etcd takes it for dead.
    pub(crate) lease: Duration,
    pub(crate) etcd: EtcdOptions,
}

/// What the state machine needs of them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rules {
    pub(crate) name: String,
    /// Where it serves gRPC, as HOST:PORT.
    pub(crate) address: String,
    pub(crate) tls: bool,
    /// The copies that a write needs, or 0 to let the number of members decide.
    pub(crate) in_sync_min: usize,
    /// How long a backup may be behind.
    pub(crate) lag_max: Duration,
    /// `None` if the group has all partitions.
    pub(crate) share: Option<Share>,
    /// The limits on the sizes of requests, by their keys in the configuration.
    pub(crate) limits: BTreeMap<String, usize>,
}
