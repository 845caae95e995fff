//! The properties of buckets and bucket types (`riak-behaviour.md#bucket-properties`).

mod error;
mod extensions;
mod inheritance;
mod property;
mod rules;
mod terms;

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::cell::FieldKind;
use super::datatype::DataType;
use super::hll;
use super::key::BucketName;
use super::quorum::Quorum;
use crate::domain::query::definition::Definition;

pub(crate) use self::error::{PropertyError, PropsError, Reason};
pub(crate) use self::extensions::Extensions;
pub(crate) use self::inheritance::Inherits;
pub use self::property::Property;
pub(crate) use self::property::{Hook, ModFun, ReplicationMode, SyncOnWrite};
pub use self::rules::PropsChange;

/// The precision of HyperLogLogs in types that name none.
pub(crate) const HLL_PRECISION_DEFAULT: u32 = 14;

pub(crate) const EXPIRE_AFTER_MS: &str = "expire_after_ms";
pub(crate) const EXPIRE_AT_FIELD: &str = "expire_at_field";
/// The property that declares indexes on the fields of maps.
pub(crate) const INDEXES: &str = "indexes";
pub(crate) const CHANGES_RETENTION_MS: &str = "changes_retention_ms";
/// A property of Riak 3.4. It has no effect, since there is no anti-entropy.
pub(crate) const AAE_TREE_EXCLUDE: &str = "aae_tree_exclude";
pub(crate) const REGISTER_SUFFIX: &[u8] = FieldKind::Register.suffix().as_bytes();

/// Riak's own hooks that Ombak can skip, because they only feed Riak's search. Each is a module and a function.
const HOOKS_WITHOUT_EFFECT: [(&[u8], &[u8]); 1] = [(b"riak_search_kv_hook", b"precommit")];

/// The effective properties of a bucket or bucket type. If a stored record lacks a property, its value is that of a new
/// type.
///
/// Some properties are stored and shown, and have no effect here.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BucketProps {
    /// How many replicas an object has. A single store answers as if it held them all.
    pub n_val: u32,
    /// Whether an object keeps all of its concurrent values.
    pub allow_mult: bool,
    /// Whether each write replaces all earlier ones.
    pub last_write_wins: bool,
    /// Hooks that must agree to a write.
    pub precommit: Vec<Hook>,
    /// Hooks that run after a write. They have no effect.
    pub postcommit: Vec<Hook>,
    /// The function that places keys on the ring. Only preflists depend on it.
    pub chash_keyfun: ModFun,
    /// The function that extracts links. It has no effect.
    pub linkfun: ModFun,
    /// The age from which Riak prunes vector clocks, in seconds. It has no effect, because contexts need no pruning
    /// here.
    pub old_vclock: u32,
    /// The age up to which Riak never prunes vector clocks, in seconds. It has no effect.
    pub young_vclock: u32,
    /// The length from which Riak prunes vector clocks, in entries. It has no effect.
    pub big_vclock: u32,
    /// The length up to which Riak never prunes vector clocks, in entries. It has no effect.
    pub small_vclock: u32,
    /// How many primaries a read waits for. This and the next five are numbers as a [`Quorum`] holds them.
    pub pr: u32,
    /// How many replicas a read waits for.
    pub r: u32,
    /// How many replicas a write waits for.
    pub w: u32,
    /// How many primaries a write waits for.
    pub pw: u32,
    /// How many replicas must have stored a write.
    pub dw: u32,
    /// How many replicas both the read and the write of a delete wait for.
    pub rw: u32,
    /// Whether a read ends early when most replicas say "not found". It has no effect.
    pub basic_quorum: bool,
    /// Whether "not found" counts as an answer.
    pub notfound_ok: bool,
    /// The name of the storage backend. It has no effect.
    pub backend: Option<Bytes>,
    /// Whether the search of Riak 1 indexes the bucket. It has no effect.
    pub search: Option<bool>,
    /// The bucket's part in replication between clusters. It has no effect.
    pub repl: Option<ReplicationMode>,
    /// The name of the search index.
    pub search_index: Option<Bytes>,
    /// The name of the data type. Buckets of the default type may have any name here, and it has no effect.
    pub datatype: Option<Bytes>,
    /// Whether the bucket is strongly consistent: a write then needs the current context.
    pub consistent: Option<bool>,
    /// Whether each value is written once. Such writes do not read the object first.
    pub write_once: Option<bool>,
    /// The precision of HyperLogLogs.
    pub hll_precision: Option<u32>,
    /// Whether Riak would use dotted version vectors. This only decides which changes are refused, because Ombak always
    /// has them.
    pub dvv_enabled: bool,
    /// How many distinct nodes a read or write waits for.
    pub node_confirms: u32,
    /// Whether writes wait for the disk.
    pub sync_on_write: SyncOnWrite,
    /// Whether Riak would count the bucket's requests. It has no effect.
    pub stat_tracked: Option<bool>,
    /// The properties that Riak lacks.
    #[serde(rename = "others")]
    pub extensions: Extensions,
}

impl Default for BucketProps {
    fn default() -> Self {
        Self::of_new_type(3)
    }
}

impl BucketProps {
    /// The properties of the default type, with `n_val` replicas of each object.
    pub fn of_default_type(n_val: u32) -> Self {
        Self {
            n_val,
            allow_mult: false,
            last_write_wins: false,
            precommit: Vec::new(),
            postcommit: Vec::new(),
            chash_keyfun: ModFun::of("riak_core_util", "chash_std_keyfun"),
            linkfun: ModFun::of("riak_kv_wm_link_walker", "mapreduce_linkfun"),
            old_vclock: 86_400,
            young_vclock: 20,
            big_vclock: 50,
            small_vclock: 50,
            pr: 0,
            r: Quorum::QUORUM.0,
            w: Quorum::QUORUM.0,
            pw: 0,
            dw: Quorum::QUORUM.0,
            rw: Quorum::QUORUM.0,
            basic_quorum: false,
            notfound_ok: true,
            backend: None,
            search: None,
            repl: Some(ReplicationMode::Both),
            search_index: None,
            datatype: None,
            consistent: None,
            write_once: Some(false),
            hll_precision: None,
            dvv_enabled: false,
            node_confirms: 0,
            sync_on_write: SyncOnWrite::Backend,
            stat_tracked: None,
            extensions: Extensions::default(),
        }
    }

    /// The properties that a new bucket type starts from.
    pub fn of_new_type(n_val: u32) -> Self {
        Self { allow_mult: true, repl: None, write_once: None, dvv_enabled: true, ..Self::of_default_type(n_val) }
    }

    /// Whether an object may have several values.
    pub fn keeps_siblings(&self) -> bool {
        self.allow_mult && !self.last_write_wins && !self.is_write_once()
    }

    /// Whether each value is written once.
    pub fn is_write_once(&self) -> bool {
        self.write_once == Some(true)
    }

    pub(crate) fn is_consistent(&self) -> bool {
        self.consistent == Some(true)
    }

    /// What holds for the objects of a consistent bucket: each has one value, and every request needs a majority.
    pub(crate) fn as_consistent(&self) -> Self {
        let Self { r, w, dw, rw, pr, pw, node_confirms, notfound_ok, .. } = Self::of_new_type(self.n_val);
        Self { allow_mult: false, r, w, dw, rw, pr, pw, node_confirms, notfound_ok, ..self.clone() }
    }

    /// The data type that these properties name. See [`data_type_in`](Self::data_type_in) for that of a bucket.
    pub fn data_type(&self) -> Option<DataType> {
        self.datatype.as_deref().and_then(DataType::from_name)
    }

    /// The data type of a bucket with these properties. Buckets of the default type only have counters, and their
    /// properties do not change that.
    pub fn data_type_in(&self, bucket: &BucketName) -> Option<DataType> {
        if bucket.is_default_type() { Some(DataType::Counter) } else { self.data_type() }
    }

    /// The precision of HyperLogLogs: one of [`hll::PRECISIONS`].
    pub fn hll_precision(&self) -> u8 {
        let precision = self.hll_precision.unwrap_or(HLL_PRECISION_DEFAULT);
        // Buckets of other data types may store any number.
        u8::try_from(precision).unwrap_or(u8::MAX).clamp(*hll::PRECISIONS.start(), *hll::PRECISIONS.end())
    }

    /// The age after which objects expire, if it is set. Zero means never.
    pub(crate) fn expire_after(&self) -> Option<Duration> {
        self.extensions.expire_after_ms.map(Duration::from_millis)
    }

    /// The name in `expire_at_field`, unless it is missing or empty.
    #[inline]
    pub(crate) fn deadline_field(&self) -> Option<&[u8]> {
        self.extensions.expire_at_field.as_ref().map(String::as_bytes).filter(|name| !name.is_empty())
    }

    /// The indexes on fields, with their names.
    #[inline]
    pub(crate) fn indexes(&self) -> impl Iterator<Item = (&String, &Definition)> {
        self.extensions.indexes.iter().flat_map(|indexes| &indexes.0)
    }

    #[inline]
    pub(crate) fn has_unique_index(&self) -> bool {
        self.extensions.indexes.as_ref().is_some_and(|indexes| indexes.0.values().any(|index| index.unique))
    }

    /// How long the change feed keeps its entries, if there is to be one.
    pub(crate) fn changes_retention(&self) -> Option<Duration> {
        self.extensions.changes_retention_ms.filter(|ms| *ms > 0).map(Duration::from_millis)
    }

    /// The search index that they name. It need not exist.
    pub(crate) fn index_name(&self) -> Option<&Bytes> {
        self.search_index.as_ref().filter(|name| !name.is_empty() && *name != super::search::DONT_INDEX)
    }

    /// The first precommit hook that would have to run for a write. Consistent buckets, and those that are written
    /// once, run none.
    pub fn needed_precommit_hook(&self) -> Option<&Hook> {
        let is_needed = |hook: &&Hook| match hook {
            Hook::ModFun(hook) => !HOOKS_WITHOUT_EFFECT.contains(&(&hook.module[..], &hook.function[..])),
            Hook::Name(_) => true,
        };
        self.precommit.iter().find(is_needed).filter(|_| !self.is_write_once() && !self.is_consistent())
    }

    /// What becomes of the hooks, since none can run.
    pub(crate) fn hook_warnings(&self) -> Vec<String> {
        let name = |hook: &Hook| match hook {
            Hook::ModFun(hook) => String::from_utf8_lossy(&[&hook.module[..], &hook.function].join(&b':')).into_owned(),
            Hook::Name(name) => String::from_utf8_lossy(name).into_owned(),
        };
        let refused = |hook| {
            format!("Ombak cannot run the precommit hook {}, so writes are refused until you remove it", name(hook))
        };
        let skipped: Vec<_> = self.postcommit.iter().map(name).collect();
        let skipped =
            (!skipped.is_empty()).then(|| format!("Ombak does not run postcommit hooks: {}", skipped.join(", ")));
        self.needed_precommit_hook().map(refused).into_iter().chain(skipped).collect()
    }

    /// Every property that has a value. A bucket for which all of them are set has the same properties.
    pub fn properties(&self) -> Vec<Property> {
        let always = [
            Property::NVal(self.n_val),
            Property::OldVclock(self.old_vclock),
            Property::YoungVclock(self.young_vclock),
            Property::BigVclock(self.big_vclock),
            Property::SmallVclock(self.small_vclock),
            Property::AllowMult(self.allow_mult),
            Property::LastWriteWins(self.last_write_wins),
            Property::BasicQuorum(self.basic_quorum),
            Property::NotfoundOk(self.notfound_ok),
            Property::Precommit(self.precommit.clone()),
            Property::Postcommit(self.postcommit.clone()),
            Property::ChashKeyfun(self.chash_keyfun.clone()),
            Property::Linkfun(self.linkfun.clone()),
            Property::Pr(Quorum(self.pr)),
            Property::R(Quorum(self.r)),
            Property::W(Quorum(self.w)),
            Property::Pw(Quorum(self.pw)),
            Property::Dw(Quorum(self.dw)),
            Property::Rw(Quorum(self.rw)),
            Property::DvvEnabled(self.dvv_enabled),
            Property::NodeConfirms(Quorum(self.node_confirms)),
            Property::SyncOnWrite(self.sync_on_write),
        ];
        let where_set = [
            self.backend.clone().map(Property::Backend),
            self.search.map(Property::Search),
            self.repl.map(Property::Repl),
            self.search_index.clone().map(Property::SearchIndex),
            self.datatype.clone().map(Property::Datatype),
            self.consistent.map(Property::Consistent),
            self.write_once.map(Property::WriteOnce),
            self.hll_precision.map(Property::HllPrecision),
            self.stat_tracked.map(Property::StatTracked),
        ];
        always.into_iter().chain(where_set.into_iter().flatten()).chain(self.extensions.properties()).collect()
    }

    /// Sets a property. It checks nothing.
    fn set(&mut self, property: Property) {
        match property {
            Property::NVal(value) => self.n_val = value,
            Property::OldVclock(value) => self.old_vclock = value,
            Property::YoungVclock(value) => self.young_vclock = value,
            Property::BigVclock(value) => self.big_vclock = value,
            Property::SmallVclock(value) => self.small_vclock = value,
            Property::HllPrecision(value) => self.hll_precision = Some(value),
            Property::AllowMult(value) => self.allow_mult = value,
            Property::LastWriteWins(value) => self.last_write_wins = value,
            Property::BasicQuorum(value) => self.basic_quorum = value,
            Property::NotfoundOk(value) => self.notfound_ok = value,
            Property::Search(value) => self.search = Some(value),
            Property::Consistent(value) => self.consistent = Some(value),
            Property::WriteOnce(value) => self.write_once = Some(value),
            Property::Precommit(value) => self.precommit = value,
            Property::Postcommit(value) => self.postcommit = value,
            Property::ChashKeyfun(value) => self.chash_keyfun = value,
            Property::Linkfun(value) => self.linkfun = value,
            Property::Backend(value) => self.backend = Some(value),
            Property::SearchIndex(value) => self.search_index = Some(value),
            Property::Pr(value) => self.pr = value.0,
            Property::R(value) => self.r = value.0,
            Property::W(value) => self.w = value.0,
            Property::Pw(value) => self.pw = value.0,
            Property::Dw(value) => self.dw = value.0,
            Property::Rw(value) => self.rw = value.0,
            Property::Repl(value) => self.repl = Some(value),
            Property::Datatype(value) => self.datatype = Some(value),
            Property::DvvEnabled(value) => self.dvv_enabled = value,
            Property::NodeConfirms(value) => self.node_confirms = value.0,
            Property::SyncOnWrite(value) => self.sync_on_write = value,
            Property::StatTracked(value) => self.stat_tracked = Some(value),
            Property::ExpireAfterMs(_)
            | Property::ExpireAtField(_)
            | Property::Indexes(_)
            | Property::ChangesRetentionMs(_)
            | Property::Other(..) => self.extensions.set(property),
            Property::Unfit(_) => {}
        }
    }
}
