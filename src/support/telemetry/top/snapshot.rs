//! What `ombak top` shows. These types are also the JSON of `ombak top --json` and of `/v1/top`.

use serde::{Deserialize, Serialize};

use crate::support::telemetry::monitor::cut;

/// The maximum length of each ranking.
pub(crate) const ROWS_MAX: usize = 20;
const NAME_BYTES_MAX: usize = 200;

/// A name as text. It is truncated, but its control characters are not escaped.
pub(super) fn name_text(name: &[u8]) -> String {
    cut(name, NAME_BYTES_MAX)
}

/// A bucket or an Atomix map in the form that commands accept, such as `maps/users`.
pub(crate) fn bucket_text(space: &[u8], name: &[u8]) -> String {
    if space.is_empty() { name_text(name) } else { format!("{}/{}", name_text(space), name_text(name)) }
}

/// One sample of a server's activity. Each list is sorted, and starts with its most important entry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    /// The end of the sample, in RFC 3339.
    pub(crate) time: String,
    pub(crate) sample_seconds: f64,
    pub(crate) total: RequestRate,
    /// `None` if the store has no write-ahead log.
    pub(crate) syncs: Option<Rate>,
    pub(crate) connections: u64,
    pub(crate) requests: Vec<NamedRate>,
    pub(crate) busiest_buckets: Vec<Busy>,
    pub(crate) busiest_keys: Vec<Busy>,
    /// The rates of buckets, keys and clients may be too low by this much.
    pub(crate) undercount_per_second: f64,
    pub(crate) clients: Vec<ClientGroup>,
    pub(crate) running: Vec<RunningRequest>,
    /// `None` if no estimate is available. A note then gives the reason.
    pub(crate) disk: Option<DiskUsage>,
    pub(crate) background: Vec<BackgroundWork>,
    /// Sentences about what this snapshot lacks.
    pub(crate) notes: Vec<String>,
}

/// The percentiles are `None` if nothing finished during the sample.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Rate {
    pub(crate) per_second: f64,
    pub(crate) p50_us: Option<u64>,
    pub(crate) p99_us: Option<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RequestRate {
    #[serde(flatten)]
    pub(crate) rate: Rate,
    pub(crate) errors_per_second: f64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NamedRate {
    #[serde(rename = "door")]
    pub(crate) protocol: String,
    pub(crate) request: String,
    #[serde(flatten)]
    pub(crate) rate: RequestRate,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Busy {
    pub(crate) bucket: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
    /// Whether `bucket` names an Atomix map.
    pub(crate) atomix: bool,
    pub(crate) per_second: f64,
}

/// The connections with the same IP address, user and protocol.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ClientGroup {
    pub(crate) address: Option<String>,
    pub(crate) user: Option<String>,
    #[serde(rename = "door")]
    pub(crate) protocol: String,
    pub(crate) connections: u64,
    pub(crate) per_second: f64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RunningRequest {
    pub(crate) seconds: f64,
    #[serde(rename = "door")]
    pub(crate) protocol: String,
    pub(crate) request: String,
    pub(crate) client: Option<String>,
    pub(crate) user: Option<String>,
    /// Only for listings, queries and batches. Recording it would slow down requests for single keys.
    pub(crate) bucket: Option<String>,
    pub(crate) waits_for_durability: bool,
}

/// An estimate of how the data is divided among buckets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DiskUsage {
    pub(crate) buckets: Vec<BucketSize>,
    /// The rest of the tables: smaller buckets, deleted data, change feeds, Atomix maps, and what the estimate missed.
    pub(crate) other_bytes: u64,
    /// The size of the write-ahead log. The buckets' sizes include the rows that it holds.
    pub(crate) unflushed_bytes: u64,
    /// Whether there are too many buckets to examine all of them.
    pub(crate) skips_buckets: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct BucketSize {
    pub(crate) bucket: String,
    pub(crate) bytes: u64,
}

/// Either a job with its age, or an amount of pending work.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct BackgroundWork {
    pub(crate) name: String,
    pub(crate) seconds: Option<f64>,
    pub(crate) count: Option<u64>,
}
