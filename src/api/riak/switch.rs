//! Operations that the configuration can switch off.

use std::time::Duration;

/// The timeout of a key listing that names none.
pub(crate) const LIST_KEYS_TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);
/// The timeout of a bucket listing that names none.
pub(crate) const LIST_BUCKETS_TIMEOUT_DEFAULT: Duration = Duration::from_secs(480);

/// The listings that are allowed.
#[derive(Clone, Copy, Debug)]
pub struct Listings {
    /// Buckets in one reply.
    pub buckets: bool,
    pub buckets_stream: bool,
    /// The keys of a bucket.
    pub keys: bool,
}

/// The index queries that are allowed.
#[derive(Clone, Copy, Debug)]
pub struct IndexQueries {
    /// Queries that are answered in one reply.
    pub whole: bool,
    /// Queries that are answered as a stream.
    pub stream: bool,
    /// The timeout of a query that names none. `None` means forever.
    pub timeout_default: Option<Duration>,
}

impl IndexQueries {
    /// The timeout of a query for which a client names this one. Clients send zero for none.
    pub(crate) fn timeout(self, named: Option<Duration>) -> Option<Duration> {
        named.map_or(self.timeout_default, |timeout| (!timeout.is_zero()).then_some(timeout))
    }
}

/// The configuration does not allow an operation. The text is Riak's.
#[derive(Debug, thiserror::Error)]
#[error("Operation '{{riak_kv,{}}}' is not enabled", .0)]
pub(crate) struct Off(pub(super) &'static str);

impl Off {
    /// A listing of keys in one answer, which only the HTTP API has.
    pub(crate) const LIST_KEYS: Self = Self("list_keys");
}

/// An operation that the configuration can switch off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is the operation of its name")]
pub(crate) enum Switch {
    ListBuckets,
    StreamListBuckets,
    StreamListKeys,
    MapReduce,
    Index,
    StreamIndex,
}

impl Switch {
    /// Riak's name for it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ListBuckets => "list_buckets",
            Self::StreamListBuckets => "stream_list_buckets",
            Self::StreamListKeys => "stream_list_keys",
            Self::MapReduce => "map_reduce",
            Self::Index => "secondary_index",
            Self::StreamIndex => "stream_secondary_index",
        }
    }
}
