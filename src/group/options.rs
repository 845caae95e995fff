//! The options of a member.

use std::time::Duration;

use super::etcd::EtcdOptions;
use super::machine::Rules;

pub(crate) struct GroupOptions {
    pub(crate) name: String,
    pub(crate) rules: Rules,
    /// After so long without a word from a member, etcd takes it for dead.
    pub(crate) lease: Duration,
    pub(crate) etcd: EtcdOptions,
}
