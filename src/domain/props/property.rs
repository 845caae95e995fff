//! One property of a bucket: the values that it can have, and its name.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::error::PropertyError;
use super::{AAE_TREE_EXCLUDE, BucketProps, CHANGES_RETENTION_MS, EXPIRE_AFTER_MS, EXPIRE_AT_FIELD, INDEXES};
use crate::domain::query::definition::Definitions;
use crate::domain::quorum::Quorum;

/// One property's new value.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "each is the property of its name in BucketProps")]
pub enum Property {
    NVal(u32),
    OldVclock(u32),
    YoungVclock(u32),
    BigVclock(u32),
    SmallVclock(u32),
    HllPrecision(u32),
    AllowMult(bool),
    LastWriteWins(bool),
    BasicQuorum(bool),
    NotfoundOk(bool),
    Search(bool),
    Consistent(bool),
    WriteOnce(bool),
    Precommit(Vec<Hook>),
    Postcommit(Vec<Hook>),
    ChashKeyfun(ModFun),
    Linkfun(ModFun),
    Backend(Bytes),
    SearchIndex(Bytes),
    Pr(Quorum),
    R(Quorum),
    W(Quorum),
    Pw(Quorum),
    Dw(Quorum),
    Rw(Quorum),
    Repl(ReplicationMode),
    Datatype(Bytes),
    DvvEnabled(bool),
    NodeConfirms(Quorum),
    SyncOnWrite(SyncOnWrite),
    StatTracked(bool),
    ExpireAfterMs(u64),
    ExpireAtField(String),
    ChangesRetentionMs(u64),
    Indexes(Definitions),
    /// A property without effect: its name, and its value as JSON.
    Other(String, String),
    /// A property with a value that no bucket can have.
    Unfit(PropertyError),
}

/// The approximate memory for a property or a hook, without its texts, in bytes.
const OVERHEAD_BYTES: usize = 64;

/// The known properties that records store among the extensions.
const KNOWN_OTHERS: [&str; 5] = [EXPIRE_AFTER_MS, EXPIRE_AT_FIELD, CHANGES_RETENTION_MS, INDEXES, AAE_TREE_EXCLUDE];

/// The remaining properties that have no value in the default type.
const WITHOUT_DEFAULT: [&str; 7] =
    ["backend", "search", "search_index", "datatype", "consistent", "hll_precision", "stat_tracked"];

impl Property {
    /// Its approximate memory, in bytes.
    pub(super) fn size_bytes(&self) -> usize {
        let of_function = |function: &ModFun| function.module.len() + function.function.len();
        let of_hook = |hook: &Hook| match hook {
            Hook::ModFun(function) => OVERHEAD_BYTES + of_function(function),
            Hook::Name(name) => OVERHEAD_BYTES + name.len(),
        };
        let value_bytes = match self {
            Self::Precommit(hooks) | Self::Postcommit(hooks) => hooks.iter().map(of_hook).sum(),
            Self::ChashKeyfun(function) | Self::Linkfun(function) => of_function(function),
            Self::Backend(name) | Self::SearchIndex(name) | Self::Datatype(name) => name.len(),
            Self::ExpireAtField(name) => name.len(),
            Self::Indexes(indexes) => indexes.to_json().len(),
            Self::Other(name, value) => name.len() + value.len(),
            _ => 0,
        };
        OVERHEAD_BYTES + value_bytes
    }

    /// Whether Ombak does not know it, so that it has no effect.
    pub(crate) fn is_unknown(&self) -> bool {
        matches!(self, Self::Other(name, _) if !KNOWN_OTHERS.contains(&&name[..]))
    }

    /// The known property whose name is most similar to `name`, unless all names are very different.
    pub(crate) fn nearest_name(name: &str) -> Option<String> {
        let defaults = BucketProps::of_default_type(1).properties();
        let known = defaults.iter().map(Self::name).chain(WITHOUT_DEFAULT).chain(KNOWN_OTHERS);
        // A much longer name cannot be similar, and would take long to compare.
        let scored = known
            .filter(|known| name.len() <= 5 * known.len())
            .map(|known| (strsim::sorensen_dice(name, known), known));
        let (similarity, nearest) = scored.max_by(|a, b| a.0.total_cmp(&b.0))?;
        (similarity >= 0.4).then(|| nearest.to_owned())
    }

    pub fn name(&self) -> &str {
        match self {
            Self::NVal(_) => "n_val",
            Self::OldVclock(_) => "old_vclock",
            Self::YoungVclock(_) => "young_vclock",
            Self::BigVclock(_) => "big_vclock",
            Self::SmallVclock(_) => "small_vclock",
            Self::HllPrecision(_) => "hll_precision",
            Self::AllowMult(_) => "allow_mult",
            Self::LastWriteWins(_) => "last_write_wins",
            Self::BasicQuorum(_) => "basic_quorum",
            Self::NotfoundOk(_) => "notfound_ok",
            Self::Search(_) => "search",
            Self::Consistent(_) => "consistent",
            Self::WriteOnce(_) => "write_once",
            Self::Precommit(_) => "precommit",
            Self::Postcommit(_) => "postcommit",
            Self::ChashKeyfun(_) => "chash_keyfun",
            Self::Linkfun(_) => "linkfun",
            Self::Backend(_) => "backend",
            Self::SearchIndex(_) => "search_index",
            Self::Pr(_) => "pr",
            Self::R(_) => "r",
            Self::W(_) => "w",
            Self::Pw(_) => "pw",
            Self::Dw(_) => "dw",
            Self::Rw(_) => "rw",
            Self::Repl(_) => "repl",
            Self::Datatype(_) => "datatype",
            Self::DvvEnabled(_) => "dvv_enabled",
            Self::NodeConfirms(_) => "node_confirms",
            Self::SyncOnWrite(_) => "sync_on_write",
            Self::StatTracked(_) => "stat_tracked",
            Self::ExpireAfterMs(_) => EXPIRE_AFTER_MS,
            Self::ExpireAtField(_) => EXPIRE_AT_FIELD,
            Self::Indexes(_) => INDEXES,
            Self::ChangesRetentionMs(_) => CHANGES_RETENTION_MS,
            Self::Other(name, _) => name,
            Self::Unfit(error) => &error.property,
        }
    }
}

/// A function in Erlang, by its module and name. It is stored and shown, and never called.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModFun {
    /// The module's name.
    pub module: Bytes,
    /// The function's name.
    pub function: Bytes,
}

impl ModFun {
    pub(super) fn of(module: &'static str, function: &'static str) -> Self {
        let bytes = |name: &'static str| Bytes::from_static(name.as_bytes());
        Self { module: bytes(module), function: bytes(function) }
    }
}

/// A commit hook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hook {
    /// An Erlang function.
    ModFun(ModFun),
    /// A JavaScript function's name.
    Name(Bytes),
}

/// A bucket's part in replication between clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicationMode {
    /// The bucket is not replicated.
    Off,
    /// Riak sends each write as it happens.
    RealTime,
    /// Riak compares the clusters as a whole.
    FullSync,
    /// Riak does both.
    Both,
}

/// The time at which a write is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SyncOnWrite {
    /// The store's configuration decides.
    Backend,
    /// The write is on the disk of the node that takes it.
    One,
    /// The write is on the disks of all nodes that keep it.
    All,
}

impl SyncOnWrite {
    /// Every value.
    pub const VALUES: [Self; 3] = [Self::Backend, Self::One, Self::All];

    /// The word for it in Riak's properties.
    pub fn name(self) -> &'static str {
        match self {
            Self::Backend => "backend",
            Self::One => "one",
            Self::All => "all",
        }
    }
}
