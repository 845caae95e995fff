//! The demands of requests on the replicas. This module makes Riak's checks, and finds a level for the store that meets
//! all demands.

use std::time::Duration;

use super::{EngineError, Inner};
use crate::domain::props::BucketProps;
use crate::domain::quorum::{self, Level, Quorum, QuorumError};
use crate::domain::selection::LiveCells;
use crate::support::receipt::{QuorumName, StoreError};

/// The demands of a read. The bucket's properties replace missing ones.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOptions {
    /// How many replicas must reply.
    pub r: Option<Quorum>,
    /// How many primaries must be among them.
    pub pr: Option<Quorum>,
    /// How many replicas the request works with.
    pub n_val: Option<u32>,
    /// How many distinct nodes must reply.
    pub node_confirms: Option<u32>,
    /// Whether "not found" counts as a reply.
    pub notfound_ok: Option<bool>,
    /// How long to wait for the replicas.
    pub timeout: Option<Duration>,
}

/// The demands of a write. The bucket's properties replace missing ones.
#[derive(Clone, Copy, Debug, Default)]
pub struct WriteOptions {
    /// How many replicas must acknowledge the write.
    pub w: Option<Quorum>,
    /// How many of them must have stored it.
    pub dw: Option<Quorum>,
    /// How many primaries must be among them.
    pub pw: Option<Quorum>,
    /// How many replicas the request works with.
    pub n_val: Option<u32>,
    /// How many distinct nodes must acknowledge the write.
    pub node_confirms: Option<Quorum>,
    /// How long to wait for the object. Once a write has begun, its caller waits until it ends.
    pub timeout: Option<Duration>,
}

impl ReadOptions {
    /// Checks the quorums of a read.
    pub(super) fn check(&self, props: &BucketProps) -> Result<(), QuorumError> {
        let n_val = quorum::effective_n_val(props.n_val, self.n_val)?;
        quorum::check(n_val, self.r, Quorum(props.r))?;
        quorum::check(n_val, self.pr, Quorum(props.pr))?;
        quorum::check_read_confirms(self.confirms(props))
    }

    /// The level that meets all quorums of the read.
    pub(super) fn level(&self, inner: &Inner, props: &BucketProps) -> Level {
        let confirms = Quorum(self.confirms(props));
        let quorums = [(self.r, Quorum(props.r)), (self.pr, Quorum(props.pr)), (None, confirms)];
        inner.level(self.n_val.unwrap_or(props.n_val), quorums)
    }

    /// The error of a read that has failed. It names `pr` if the read has asked for primaries.
    pub(super) fn failure(&self, props: &BucketProps, error: StoreError) -> EngineError {
        of_primaries(error, QuorumName::Pr, Level::meeting(props.n_val, [(self.pr, Quorum(props.pr))])).into()
    }

    /// Checks that enough nodes confirm the result of the read. If "not found" does not count as an answer, no node can
    /// confirm that the object does not exist.
    ///
    /// # Errors
    /// [`QuorumError::InsufficientNodes`].
    pub(super) fn check_confirmed(&self, props: &BucketProps, seen: &LiveCells) -> Result<(), QuorumError> {
        let is_answer = !seen.all().is_empty() || self.notfound_ok.unwrap_or(props.notfound_ok);
        match self.confirms(props) {
            want @ 1.. if !is_answer => Err(QuorumError::InsufficientNodes { have: 0, want }),
            _ => Ok(()),
        }
    }

    /// The number of distinct nodes that must reply. It comes from the request, or else from the bucket.
    fn confirms(&self, props: &BucketProps) -> u32 {
        let n_val = self.n_val.unwrap_or(props.n_val);
        let of_bucket = || Quorum(props.node_confirms).replicas(n_val).unwrap_or_default();
        self.node_confirms.unwrap_or_else(of_bucket)
    }
}

impl WriteOptions {
    /// Checks the quorums of a write, before anything is written.
    pub(super) fn check(&self, props: &BucketProps) -> Result<(), QuorumError> {
        let n_val = quorum::effective_n_val(props.n_val, self.n_val)?;
        quorum::check(n_val, self.w, Quorum(props.w))?;
        quorum::check(n_val, self.dw, Quorum(props.dw))?;
        quorum::check(n_val, self.pw, Quorum(props.pw))?;
        quorum::check_write_confirms(n_val, self.node_confirms, Quorum(props.node_confirms))
    }

    /// The error of a write that has failed. It names `pw` if the write has asked for primaries. Riak's write-once
    /// buckets have no `dw`.
    pub(super) fn failure(&self, props: &BucketProps, error: EngineError) -> EngineError {
        let EngineError::Store(error) = error else { return error };
        EngineError::Store(match error {
            StoreError::Shortfall { quorum: QuorumName::Dw, wanted, had } if props.is_write_once() => {
                StoreError::Shortfall { quorum: QuorumName::W, wanted, had }
            }
            _ => of_primaries(error, QuorumName::Pw, Level::meeting(props.n_val, [(self.pw, Quorum(props.pw))])),
        })
    }

    /// The level that meets all quorums of the write.
    pub(super) fn level(&self, inner: &Inner, props: &BucketProps) -> Level {
        let quorums = [
            (self.w, Quorum(props.w)),
            (self.dw, Quorum(props.dw)),
            (self.pw, Quorum(props.pw)),
            (self.node_confirms, Quorum(props.node_confirms)),
        ];
        inner.level(self.n_val.unwrap_or(props.n_val), quorums)
    }
}

impl Inner {
    /// Like [`Level::meeting`], but `all` includes other datacenters. With fewer than three replicas, a store could not
    /// tell `all` from a majority.
    #[inline(always)]
    fn level<const COUNT: usize>(&self, n_val: u32, quorums: [(Option<Quorum>, Quorum); COUNT]) -> Level {
        let is_all = |&(requested, bucket): &(Option<Quorum>, Quorum)| {
            requested.filter(|quorum| *quorum != Quorum::DEFAULT).unwrap_or(bucket) == Quorum::ALL
        };
        let is_ambiguous = n_val < 3 && quorums.iter().any(is_all) && self.store.mode().datacenters().is_some();
        Level::meeting(if is_ambiguous { 3 } else { n_val }, quorums)
    }
}

/// Missing replicas are missing primaries, since there are no fallbacks.
fn of_primaries(error: StoreError, quorum: QuorumName, primaries: Level) -> StoreError {
    match error {
        StoreError::Unavailable { wanted, had } if had > 0 && primaries.wanted > 0 => {
            StoreError::Shortfall { quorum, wanted, had }
        }
        error => error,
    }
}

/// The timeout of a data type request, for which zero means that the default applies.
pub(super) fn nonzero(timeout: Option<Duration>) -> Option<Duration> {
    timeout.filter(|timeout| !timeout.is_zero())
}
