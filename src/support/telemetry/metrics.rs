//! The table of all metrics, with their labels and meanings. `docs/reference/metrics.md` has the same table.

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricType {
    /// A count that never falls.
    Counter,
    /// A current number.
    Gauge,
    /// A distribution of durations or sizes.
    Histogram,
}

impl MetricType {
    /// The name of the type in `docs/reference/metrics.md`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// A metric.
#[derive(Debug, PartialEq, Eq)]
pub struct Metric {
    /// Its name in Prometheus.
    pub name: &'static str,
    pub metric_type: MetricType,
    /// The names of its labels.
    pub labels: &'static [&'static str],
    /// Its meaning. This phrase can follow the number, so it begins with the unit.
    pub what: &'static str,
}

impl Metric {
    /// The unit, which is a part of the name. It is empty for plain numbers.
    pub fn unit(&self) -> &'static str {
        let name = self.name.trim_end_matches("_total");
        ["seconds", "bytes"].into_iter().find(|unit| name.ends_with(unit)).unwrap_or_default()
    }
}

/// `ombak status` prints the `what` of store metrics, and scripts match those lines, so that text must not change.
/// To describe such a metric differently in Prometheus and the reference, append `=> "description"`.
macro_rules! metrics {
    ($($visibility:vis static { $($metric:ident: $metric_type:ident, $name:literal, [$($label:literal),*], $what:literal $(=> $description:literal)?;)+ })+) => {
        $($(
            #[doc = concat!("`", $name, "`: ", $what, ".")]
            $visibility static $metric: Metric =
                Metric { name: $name, metric_type: MetricType::$metric_type, labels: &[$($label),*], what: $what };
        )+)+

        impl Metric {
            /// The text for Prometheus and the reference.
            pub(crate) fn description(&self) -> &'static str {
                match self.name {
                    $($($($name => $description,)?)+)+
                    _ => self.what,
                }
            }
        }

        pub static ALL: &[&Metric] = &[$($(&$metric),+),+];
    };
}

metrics! { pub static {
    // Requests
    REQUEST_DURATION: Histogram, "ombak_request_duration_seconds", ["door", "request", "outcome"], "seconds from the start of a request until its response is ready, including the wait for durability";
    REQUESTS_IN_FLIGHT: Gauge, "ombak_requests_in_flight", [], "Riak API requests currently being processed";
    REQUESTS_IN_FLIGHT_MAX: Gauge, "ombak_requests_in_flight_max", [], "maximum number of concurrent Riak API requests; additional requests wait";
    BUFFERED_BYTES: Gauge, "ombak_buffered_bytes", [], "bytes of memory used to buffer large requests and responses";
    BUFFERED_MAX_BYTES: Gauge, "ombak_buffered_max_bytes", [], "maximum bytes of memory for buffering large requests and responses";
    SLOW_REQUESTS: Counter, "ombak_slow_requests_total", ["door"], "requests that took longer than `slow_request_ms`";
    OPERATION_DURATION: Histogram, "ombak_operation_duration_seconds", ["operation"], "seconds per object operation, including lock and memory waits but excluding the wait for durability";
    LOCK_WAIT: Histogram, "ombak_lock_wait_seconds", [], "seconds that a write waited for the object's lock; only writes that waited are counted";
    ROOM_WAIT: Histogram, "ombak_room_wait_seconds", [], "seconds that a write was stalled waiting for memtable space; only stalled writes are counted";
    DURABILITY_WAIT: Histogram, "ombak_durability_wait_seconds", [], "seconds that a response waited for its data to become durable; only responses that waited are counted";

    // Objects
    OBJECT_SIBLINGS: Histogram, "ombak_object_siblings", ["operation"], "siblings in each plain object that is read or written";
    OBJECT_SIZE: Histogram, "ombak_object_size_bytes", ["operation"], "bytes in each plain object that is read or written, including all siblings";
    LARGE_OBJECTS: Counter, "ombak_large_objects_total", [], "writes after which the object exceeded `siblings_warn` or `object_size_bytes_warn`";
    TOMBSTONES_WAITING: Gauge, "ombak_tombstones_waiting", [], "tombstones (markers for deleted objects) that are waiting to be removed";
    OBJECTS_EXPIRED: Counter, "ombak_objects_expired_total", [], "expired objects removed by this server";

    // Connections
    CONNECTIONS: Gauge, "ombak_connections", ["door"], "open connections";
    CONNECTIONS_MAX: Gauge, "ombak_connections_max", ["door"], "maximum number of open connections; `pbc` and `http` share one limit";
    CONNECTIONS_ACCEPTED: Counter, "ombak_connections_accepted_total", ["door"], "connections accepted";
    RECEIVED_BYTES: Counter, "ombak_received_bytes_total", ["door"], "bytes received from clients, excluding TLS overhead";
    SENT_BYTES: Counter, "ombak_sent_bytes_total", ["door"], "bytes sent to clients, excluding TLS overhead";
    TLS_HANDSHAKES: Counter, "ombak_tls_handshakes_total", ["outcome"], "TLS handshakes with clients";
    TLS_CERTIFICATE_EXPIRATION: Gauge, "ombak_tls_certificate_expiration_timestamp_seconds", [], "expiry time of the server's certificate, as a Unix timestamp";
    LOGINS: Counter, "ombak_logins_total", ["outcome"], "client login attempts";

    // Store
    LAST_BACKUP: Gauge, "ombak_last_backup_timestamp_seconds", [], "completion time of the last backup, as a Unix timestamp; absent until the first backup";
    STORE_DAMAGED_FILES: Gauge, "ombak_store_damaged_files", [], "files in which the store has found damage since its start" => "corrupt files detected since startup";
    STORE_DAMAGED: Gauge, "ombak_store_damaged", ["file"], "1 for each corrupt file detected since startup";
    STORE_FAILED: Gauge, "ombak_store_failed", [], "1 if the store is rejecting writes, otherwise 0";
    STORE_WRITES: Counter, "ombak_store_writes_total", [], "writes made durable";
    STORE_SYNCS: Counter, "ombak_store_syncs_total", [], "write-ahead log syncs; each sync makes all earlier writes durable";
    STORE_SYNC_DURATION: Histogram, "ombak_store_sync_duration_seconds", [], "seconds per write-ahead log sync";
    STORE_SYNC_WRITES: Histogram, "ombak_store_sync_writes", [], "writes made durable per sync (group commit size)";
    STORE_LOG_WRITTEN_BYTES: Counter, "ombak_store_log_written_bytes_total", [], "bytes written to the log" => "bytes written to the write-ahead log";
    STORE_LOG_BYTES: Gauge, "ombak_store_log_bytes", [], "bytes of the log whose rows are not in tables yet" => "bytes in the write-ahead log not yet flushed to table files";
    STORE_DISK_BYTES: Gauge, "ombak_store_disk_bytes", [], "total bytes on the data directory's file system";
    STORE_DISK_FREE_BYTES: Gauge, "ombak_store_disk_free_bytes", [], "free bytes on the data directory's file system";
    STORE_MEMORY_MAX_BYTES: Gauge, "ombak_store_memory_max_bytes", [], "bytes of memory that the store may take" => "memory limit of the store, in bytes";
    STORE_UNFLUSHED_BYTES: Gauge, "ombak_store_unflushed_bytes", [], "bytes of rows in memory that are not in tables yet" => "bytes in memtables not yet flushed to table files";
    STORE_UNFLUSHED_MAX_BYTES: Gauge, "ombak_store_unflushed_max_bytes", [], "bytes of memory that rows may take that are not in tables yet" => "memory limit for unflushed memtables, in bytes";
    STORE_RECENT_BYTES: Gauge, "ombak_store_recent_bytes", [], "bytes of rows in memory that are in tables too" => "bytes in flushed memtables that are kept in memory for reads";
    STORE_RECENT_MAX_BYTES: Gauge, "ombak_store_recent_max_bytes", [], "bytes of memory that rows may take that are in tables too" => "memory limit for flushed memtables, in bytes";
    STORE_CACHE_BYTES: Gauge, "ombak_store_cache_bytes", [], "bytes of blocks in the cache" => "bytes in the block cache";
    STORE_CACHE_MAX_BYTES: Gauge, "ombak_store_cache_max_bytes", [], "bytes of memory that the cache may take" => "capacity of the block cache, in bytes";
    STORE_PINNED_BYTES: Gauge, "ombak_store_pinned_bytes", [], "bytes of filters and indexes of tables that stay in memory" => "bytes of table filters and indexes pinned in memory";
    STORE_BLOCKS_READ: Counter, "ombak_store_blocks_read_total", [], "blocks read from tables" => "blocks read from table files (block cache misses)";
    STORE_BLOCKS_CACHED: Counter, "ombak_store_blocks_cached_total", [], "blocks found in the cache" => "block cache hits";
    STORE_READ_BYTES: Counter, "ombak_store_read_bytes_total", [], "bytes read from tables" => "bytes read from table files";
    STORE_TABLES: Gauge, "ombak_store_tables", [], "tables on disk" => "table files on disk";
    STORE_TABLES_BYTES: Gauge, "ombak_store_tables_bytes", [], "bytes of tables on disk" => "total size of the table files, in bytes";
    STORE_NEW_RUNS: Gauge, "ombak_store_new_runs", [], "runs of new tables that are not merged yet" => "sorted runs of newly flushed tables awaiting compaction";
    STORE_FLUSH_DURATION: Histogram, "ombak_store_flush_duration_seconds", [], "seconds per memtable flush";
    STORE_FLUSHED_BYTES: Counter, "ombak_store_flushed_bytes_total", [], "bytes of new rows written to tables" => "bytes written by memtable flushes";
    STORE_MERGE_DURATION: Histogram, "ombak_store_merge_duration_seconds", [], "seconds per compaction";
    STORE_MERGED_BYTES: Counter, "ombak_store_merged_bytes_total", [], "bytes written by merges of tables" => "bytes written by compactions";
    STORE_FLUSHES_STOPPED: Gauge, "ombak_store_flushes_stopped", [], "1 while flushes wait for merges, else 0" => "1 if flushes are blocked waiting for compaction, otherwise 0";
    STORE_WRITE_LIMIT: Gauge, "ombak_store_write_limit_bytes", [], "bytes that may be written in a second while merges are behind; 0 means no limit" => "write rate limit in bytes per second, applied while compaction is behind; 0 means unlimited";
    STORE_WRITERS_WAITING: Gauge, "ombak_store_writers_waiting", [], "writes that wait for memory in the store" => "writes currently stalled waiting for memtable space";
    STORE_ROWS_READ: Counter, "ombak_store_rows_read_total", [], "rows looked up" => "rows read by point lookups";
    STORE_ROWS_SCANNED: Counter, "ombak_store_rows_scanned_total", [], "rows read by scans";
    STORE_ROWS_PUT: Counter, "ombak_store_rows_put_total", [], "rows put" => "rows written";
    STORE_ROWS_DELETED: Counter, "ombak_store_rows_deleted_total", [], "rows deleted";

    // Store over Cassandra
    CASSANDRA_LEASE: Gauge, "ombak_cassandra_lease_remaining_seconds", [], "seconds until the server's lease ends, if it is not renewed" => "seconds until the server's lease expires unless renewed";
    CASSANDRA_NODES: Gauge, "ombak_cassandra_nodes", [], "nodes of the cluster that answer this server" => "Cassandra nodes reachable from this server";
    CASSANDRA_CLOCK_OFFSET: Gauge, "ombak_cassandra_clock_offset_seconds", [], "seconds between the server's clock and those of the cluster" => "clock offset between this server and the Cassandra cluster, in seconds";
    CASSANDRA_REQUESTS_REPEATED: Counter, "ombak_cassandra_requests_repeated_total", [], "requests to the database that were repeated" => "Cassandra requests retried";
    CASSANDRA_READS_REPEATED: Counter, "ombak_cassandra_reads_repeated_total", [], "reads that were repeated because others wrote meanwhile" => "reads retried because of concurrent writes";
    CASSANDRA_READS_SHORTENED: Counter, "ombak_cassandra_reads_shortened_total", [], "pages that were read again with fewer rows because they met too many deletions" => "reads retried with a smaller page size because they scanned too many tombstones";
    CASSANDRA_WRITES_UNKNOWN: Counter, "ombak_cassandra_writes_unknown_total", [], "writes whose outcome is unknown";

    // Scans, indexes and jobs
    SCANS_RUNNING: Gauge, "ombak_scans_running", [], "store scans in progress; each scan reads one page of keys, buckets, index entries or map entries";
    SCAN_DURATION: Histogram, "ombak_scan_duration_seconds", [], "seconds per store scan";
    LISTINGS: Counter, "ombak_listings_total", ["listed"], "key listings and bucket listings";
    INDEX_QUERIES: Counter, "ombak_index_queries_total", [], "secondary index queries";
    INDEX_ENTRIES_ADDED: Counter, "ombak_index_entries_added_total", [], "secondary index entries added by object writes";
    INDEX_ENTRIES_REMOVED: Counter, "ombak_index_entries_removed_total", [], "secondary index entries removed by object writes";
    MAPREDUCE_JOBS_RUNNING: Gauge, "ombak_mapreduce_jobs_running", [], "MapReduce jobs in progress";
    MAPREDUCE_JOB_DURATION: Histogram, "ombak_mapreduce_job_duration_seconds", ["outcome"], "seconds per MapReduce job";

    // Maps and standbys
    MAP_PARTITIONS: Gauge, "ombak_map_partitions", [], "Atomix map partitions";
    MAP_CHANGES: Counter, "ombak_map_changes_total", [], "changes made to Atomix maps since the data directory was created";
    MAP_STREAMS: Gauge, "ombak_map_streams", [], "open gRPC streams for backups, partition state and cluster state";
    STANDBY_CONNECTED: Gauge, "ombak_standby_connected", ["standby"], "1 if the standby is connected and receiving changes, otherwise 0";
    STANDBY_BEHIND: Gauge, "ombak_standby_changes_behind", ["standby"], "changes to Atomix maps that the standby has not yet acknowledged";
    STANDBY_ACKNOWLEDGED: Counter, "ombak_standby_acknowledged_total", ["standby"], "map entries acknowledged by the standby since `ombak map backup` started";
    GROUP_ROLE: Gauge, "ombak_group_role", ["role"], "1 for this member's current role, 0 for the other roles";
    GROUP_TERM: Gauge, "ombak_group_term", [], "the group's current term, which increases with each failover";
    GROUP_HAS_PRIMARY: Gauge, "ombak_group_has_primary", [], "1 if the group had a primary in the last response from etcd, otherwise 0";
    GROUP_IN_SYNC_MIN: Gauge, "ombak_group_in_sync_min", [], "minimum number of in-sync members required to serve requests";
    GROUP_MEMBER_IN_SYNC: Gauge, "ombak_group_member_in_sync", ["member"], "1 if the member is running and in sync, otherwise 0";
    GROUP_MEMBER_BEHIND: Gauge, "ombak_group_member_changes_behind", ["member"], "changes to Atomix maps that the member has not yet acknowledged to this primary";

    // Process
    BUILD_INFO: Gauge, "ombak_build_info", ["version"], "always 1; the label contains the server version";
    READY: Gauge, "ombak_ready", ["check"], "1 if this `/readyz` check passes, otherwise 0";
    PANICS: Counter, "ombak_panics_total", [], "faults of the program that ended a request or a task" => "panics (internal errors) that aborted a request or background task";
    PROCESS_START_TIME: Gauge, "process_start_time_seconds", [], "start time of the server, as a Unix timestamp";
    PROCESS_CPU: Counter, "process_cpu_seconds_total", [], "seconds of CPU time used by the server";
    PROCESS_RESIDENT_MEMORY_BYTES: Gauge, "process_resident_memory_bytes", [], "bytes of resident memory";
    PROCESS_VIRTUAL_MEMORY_BYTES: Gauge, "process_virtual_memory_bytes", [], "bytes of virtual memory";
    PROCESS_OPEN_FDS: Gauge, "process_open_fds", [], "open file descriptors";
    PROCESS_MAX_FDS: Gauge, "process_max_fds", [], "maximum number of open file descriptors";
}
// New ones go here.
pub(crate) static {
    MAP_OP_GUESSES: Counter, "ombak_map_op_guesses_total", [], "map updates that could mean a removal (released `MapOp` layout) or an addition (preview layout), and that the server decided by their bucket and context, or refused";
    CLOCK_JUMP: Gauge, "ombak_clock_jump_seconds", [], "size of a recent jump of the system clock that the server does not fully trust yet, otherwise 0";
    CONNECTIONS_BLOCKED: Gauge, "ombak_connections_blocked", ["door"], "1 while new clients wait because of the connection limit";
    LOG_LINES_DROPPED: Counter, "ombak_log_lines_dropped_total", ["reason"], "log lines dropped as `blocked` or `repeated`";
    STORE_SYNC_AGE: Gauge, "ombak_store_sync_age_seconds", [], "age of the unfinished write-ahead log sync, or 0";
    IDEMPOTENCY_KEYS: Gauge, "ombak_idempotency_keys", [], "idempotency keys that count towards `idempotency_keys_max`";
    IDEMPOTENCY_KEYS_MAX: Gauge, "ombak_idempotency_keys_max", [], "the setting `idempotency_keys_max`";
    EXPIRY_DELAY: Gauge, "ombak_expiry_delay_seconds", [], "seconds by which the removal of expired objects is behind";
    ARCHIVE_LAG: Gauge, "ombak_archive_lag_seconds", [], "seconds since the oldest write that cannot yet be restored from the archive";
    ARCHIVE_WRITE_AGE: Gauge, "ombak_archive_restorable_age_seconds", [], "seconds since the newest write that can be restored from the archive";
    ARCHIVE_FAILING: Gauge, "ombak_archive_failing", [], "1 if archive uploads, base backups, retention cleanup or standby replication are failing, otherwise 0";
    ARCHIVE_BACKLOG_BYTES: Gauge, "ombak_archive_backlog_bytes", [], "bytes of writes waiting to be uploaded to the archive";
    ARCHIVE_UPLOADED_BYTES: Counter, "ombak_archive_uploaded_bytes_total", [], "bytes of log segments and base backups uploaded to the archive";
    ARCHIVE_GAPS: Counter, "ombak_archive_gaps_total", [], "gaps in the archived writes that required a new base backup";
    ARCHIVE_REPLACED: Gauge, "ombak_archive_replaced", [], "1 if the server refuses writes because its standby was promoted";
    ARCHIVE_STANDBY_LAG: Gauge, "ombak_archive_standby_lag_seconds", [], "seconds since this standby was last caught up with its archive";
    ARCHIVE_STANDBY_WRITE_AGE: Gauge, "ombak_archive_standby_write_age_seconds", [], "age of the newest write applied by this standby, in seconds";
    SEARCH_READY: Gauge, "ombak_search_ready", ["index"], "1 if the search index is ready for queries, otherwise 0";
    SEARCH_LAG: Gauge, "ombak_search_lag_seconds", ["index"], "seconds since the search index was last caught up with writes";
    SEARCH_DOCUMENTS: Gauge, "ombak_search_documents", ["index"], "documents in the search index";
    SEARCH_BYTES: Gauge, "ombak_search_index_bytes", ["index"], "bytes of disk space used by the search index";
    SEARCH_REJECTED: Counter, "ombak_search_rejected_total", ["index"], "times that the search index rejected an object";
    SEARCH_BUILDS: Counter, "ombak_search_builds_total", ["index"], "times that the search index started a build from scratch";
    SEARCH_MISSING: Gauge, "ombak_search_missing_objects", ["index"], "objects that the search index lacks because they could not be indexed";
    SEARCH_INCOMPLETE: Gauge, "ombak_search_incomplete_objects", ["index"], "objects that are in the search index without some of their values";
    ARCHIVE_STALE: Gauge, "ombak_archive_stale", [], "1 while a standby has not caught up, or the server is a former primary";
    ARCHIVE_STRANDED_WRITES: Gauge, "ombak_archive_stranded_writes", [], "writes in superseded histories that this primary may lack";
    ARCHIVE_CONFLICT: Gauge, "ombak_archive_conflict", [], "1 if the database has forked, or this server writes a side branch or second database, or has left its archive";
    ARCHIVE_PRIMARY_SILENCE: Gauge, "ombak_archive_primary_silence_seconds", [], "seconds since this standby's primary last archived a write or heartbeat";
    CASSANDRA_DATACENTERS_UNREACHABLE: Gauge, "ombak_cassandra_datacenters_unreachable", [], "other datacenters that are unreachable";
    CASSANDRA_DATACENTER_LAG: Gauge, "ombak_cassandra_datacenter_lag_seconds", [], "seconds of the other datacenters' writes that this datacenter may still lack";
    CASSANDRA_DATACENTER_CONFLICT: Gauge, "ombak_cassandra_datacenter_conflict", [], "1 if `cassandra_datacenters` is `single`, and another datacenter has taken over";
    // Embedded store
    STORE_MEMORY_NEEDED_BYTES: Gauge, "ombak_store_memory_needed_bytes", [], "bytes of store memory that the table indexes need for full speed";
    STORE_SWEEPS_PENDING: Gauge, "ombak_store_sweeps_pending", [], "removed fields and objects whose rows are still being deleted";
    STORE_CLEANUPS_PENDING: Gauge, "ombak_store_cleanups_pending", [], "objects that await a cleanup of their tombstones";
}}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_follow_the_customs_of_prometheus() {
        let names: BTreeSet<_> = ALL.iter().map(|metric| metric.name).collect();
        assert_eq!(names.len(), ALL.len(), "no name stands for two metrics");
        for Metric { name, metric_type, what, .. } in ALL {
            assert_eq!(name.ends_with("_total"), *metric_type == MetricType::Counter, "{name}");
            assert!(!what.ends_with('.') && !what.is_empty(), "{name}");
        }
    }
}
