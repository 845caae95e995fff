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
    /// Its type.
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

macro_rules! metrics {
    ($($visibility:vis static { $($metric:ident: $metric_type:ident, $name:literal, [$($label:literal),*], $what:literal;)+ })+) => {
        $($(
            #[doc = concat!("`", $name, "`: ", $what, ".")]
            $visibility static $metric: Metric =
                Metric { name: $name, metric_type: MetricType::$metric_type, labels: &[$($label),*], what: $what };
        )+)+

        /// All metrics.
        pub static ALL: &[&Metric] = &[$($(&$metric),+),+];
    };
}

metrics! { pub static {
    // Requests
    REQUEST_DURATION: Histogram, "ombak_request_duration_seconds", ["door", "request", "outcome"], "seconds from the start of a request until its answer may be sent, which includes the wait for the disk";
    REQUESTS_IN_FLIGHT: Gauge, "ombak_requests_in_flight", [], "requests of Riak clients that the server works on";
    REQUESTS_IN_FLIGHT_MAX: Gauge, "ombak_requests_in_flight_max", [], "requests of Riak clients that the server works on at most; further ones wait";
    BUFFERED_BYTES: Gauge, "ombak_buffered_bytes", [], "bytes of large requests and answers in memory";
    BUFFERED_MAX_BYTES: Gauge, "ombak_buffered_max_bytes", [], "bytes that large requests and answers may take in memory";
    SLOW_REQUESTS: Counter, "ombak_slow_requests_total", ["door"], "requests that took longer than `slow_request_ms`";
    OPERATION_DURATION: Histogram, "ombak_operation_duration_seconds", ["operation"], "seconds that an operation on an object took, which includes the waits for its lock and for memory, but not for the disk";
    LOCK_WAIT: Histogram, "ombak_lock_wait_seconds", [], "seconds that a write waited for other writes of the same object; writes that did not wait are not counted";
    ROOM_WAIT: Histogram, "ombak_room_wait_seconds", [], "seconds that a write waited for memory in the store; writes that did not wait are not counted";
    DURABILITY_WAIT: Histogram, "ombak_durability_wait_seconds", [], "seconds that an answer waited until its data was on the disk; answers that did not wait are not counted";

    // Objects
    OBJECT_SIBLINGS: Histogram, "ombak_object_siblings", ["operation"], "siblings of each plain object that was read or written";
    OBJECT_SIZE: Histogram, "ombak_object_size_bytes", ["operation"], "bytes of each plain object that was read or written, with all its siblings";
    LARGE_OBJECTS: Counter, "ombak_large_objects_total", [], "writes that left an object above `siblings_warn` or `object_size_bytes_warn`";
    TOMBSTONES_WAITING: Gauge, "ombak_tombstones_waiting", [], "deleted objects whose tombstones are still to be removed";
    OBJECTS_EXPIRED: Counter, "ombak_objects_expired_total", [], "expired objects that this server has removed from the store";

    // Connections
    CONNECTIONS: Gauge, "ombak_connections", ["door"], "open connections";
    CONNECTIONS_MAX: Gauge, "ombak_connections_max", ["door"], "connections that may be open at a time; `pbc` and `http` share one limit";
    CONNECTIONS_ACCEPTED: Counter, "ombak_connections_accepted_total", ["door"], "connections that were accepted";
    RECEIVED_BYTES: Counter, "ombak_received_bytes_total", ["door"], "bytes received from clients, without the overhead of TLS";
    SENT_BYTES: Counter, "ombak_sent_bytes_total", ["door"], "bytes sent to clients, without the overhead of TLS";
    TLS_HANDSHAKES: Counter, "ombak_tls_handshakes_total", ["outcome"], "TLS handshakes with clients";
    TLS_CERTIFICATE_EXPIRATION: Gauge, "ombak_tls_certificate_expiration_timestamp_seconds", [], "seconds from 1970 until the server's certificate expires";
    LOGINS: Counter, "ombak_logins_total", ["outcome"], "attempts of clients to log in";

    // Store
    LAST_BACKUP: Gauge, "ombak_last_backup_timestamp_seconds", [], "seconds from 1970 until the last backup was complete; absent before the first one";
    STORE_DAMAGED_FILES: Gauge, "ombak_store_damaged_files", [], "files in which the store has found damage since its start";
    STORE_DAMAGED: Gauge, "ombak_store_damaged", ["file"], "1 for each file in which the store has found damage since its start";
    STORE_FAILED: Gauge, "ombak_store_failed", [], "1 if the store takes no writes, else 0";
    STORE_WRITES: Counter, "ombak_store_writes_total", [], "writes made durable";
    STORE_SYNCS: Counter, "ombak_store_syncs_total", [], "syncs of the log to the disk; one sync makes all writes before it durable";
    STORE_SYNC_DURATION: Histogram, "ombak_store_sync_duration_seconds", [], "seconds that the disk took for a sync of the log";
    STORE_SYNC_WRITES: Histogram, "ombak_store_sync_writes", [], "writes that became durable with one sync";
    STORE_LOG_WRITTEN_BYTES: Counter, "ombak_store_log_written_bytes_total", [], "bytes written to the log";
    STORE_LOG_BYTES: Gauge, "ombak_store_log_bytes", [], "bytes of the log whose rows are not in tables yet";
    STORE_DISK_BYTES: Gauge, "ombak_store_disk_bytes", [], "bytes that the file system of the data directory can hold";
    STORE_DISK_FREE_BYTES: Gauge, "ombak_store_disk_free_bytes", [], "bytes that are free in the file system of the data directory";
    STORE_MEMORY_MAX_BYTES: Gauge, "ombak_store_memory_max_bytes", [], "bytes of memory that the store may take";
    STORE_UNFLUSHED_BYTES: Gauge, "ombak_store_unflushed_bytes", [], "bytes of rows in memory that are not in tables yet";
    STORE_UNFLUSHED_MAX_BYTES: Gauge, "ombak_store_unflushed_max_bytes", [], "bytes of memory that rows may take that are not in tables yet";
    STORE_RECENT_BYTES: Gauge, "ombak_store_recent_bytes", [], "bytes of rows in memory that are in tables too";
    STORE_RECENT_MAX_BYTES: Gauge, "ombak_store_recent_max_bytes", [], "bytes of memory that rows may take that are in tables too";
    STORE_CACHE_BYTES: Gauge, "ombak_store_cache_bytes", [], "bytes of blocks in the cache";
    STORE_CACHE_MAX_BYTES: Gauge, "ombak_store_cache_max_bytes", [], "bytes of memory that the cache may take";
    STORE_PINNED_BYTES: Gauge, "ombak_store_pinned_bytes", [], "bytes of filters and indexes of tables that stay in memory";
    STORE_BLOCKS_READ: Counter, "ombak_store_blocks_read_total", [], "blocks read from tables";
    STORE_BLOCKS_CACHED: Counter, "ombak_store_blocks_cached_total", [], "blocks found in the cache";
    STORE_READ_BYTES: Counter, "ombak_store_read_bytes_total", [], "bytes read from tables";
    STORE_TABLES: Gauge, "ombak_store_tables", [], "tables on disk";
    STORE_TABLES_BYTES: Gauge, "ombak_store_tables_bytes", [], "bytes of tables on disk";
    STORE_NEW_RUNS: Gauge, "ombak_store_new_runs", [], "runs of new tables that are not merged yet";
    STORE_FLUSH_DURATION: Histogram, "ombak_store_flush_duration_seconds", [], "seconds that it took to write the rows of a memtable to new tables";
    STORE_FLUSHED_BYTES: Counter, "ombak_store_flushed_bytes_total", [], "bytes of new rows written to tables";
    STORE_MERGE_DURATION: Histogram, "ombak_store_merge_duration_seconds", [], "seconds that a merge of tables took; other databases call this a compaction";
    STORE_MERGED_BYTES: Counter, "ombak_store_merged_bytes_total", [], "bytes written by merges of tables";
    STORE_FLUSHES_STOPPED: Gauge, "ombak_store_flushes_stopped", [], "1 while flushes wait for merges, else 0";
    STORE_WRITE_LIMIT: Gauge, "ombak_store_write_limit_bytes", [], "bytes that may be written in a second while merges are behind; 0 means no limit";
    STORE_WRITERS_WAITING: Gauge, "ombak_store_writers_waiting", [], "writes that wait for memory in the store";
    STORE_ROWS_READ: Counter, "ombak_store_rows_read_total", [], "rows looked up";
    STORE_ROWS_SCANNED: Counter, "ombak_store_rows_scanned_total", [], "rows read by scans";
    STORE_ROWS_PUT: Counter, "ombak_store_rows_put_total", [], "rows put";
    STORE_ROWS_DELETED: Counter, "ombak_store_rows_deleted_total", [], "rows deleted";

    // Store over Cassandra
    CASSANDRA_LEASE: Gauge, "ombak_cassandra_lease_remaining_seconds", [], "seconds until the server's lease ends, if it is not renewed";
    CASSANDRA_NODES: Gauge, "ombak_cassandra_nodes", [], "nodes of the cluster that answer this server";
    CASSANDRA_CLOCK_OFFSET: Gauge, "ombak_cassandra_clock_offset_seconds", [], "seconds between the server's clock and those of the cluster";
    CASSANDRA_REQUESTS_REPEATED: Counter, "ombak_cassandra_requests_repeated_total", [], "requests to the database that were repeated";
    CASSANDRA_READS_REPEATED: Counter, "ombak_cassandra_reads_repeated_total", [], "reads that were repeated because others wrote meanwhile";
    CASSANDRA_READS_SHORTENED: Counter, "ombak_cassandra_reads_shortened_total", [], "pages that were read again with fewer rows because they met too many deletions";
    CASSANDRA_WRITES_UNKNOWN: Counter, "ombak_cassandra_writes_unknown_total", [], "writes whose outcome is unknown";

    // Scans, indexes and jobs
    SCANS_RUNNING: Gauge, "ombak_scans_running", [], "scans of the store that run now; each reads one page of keys, buckets, index entries or map entries";
    SCAN_DURATION: Histogram, "ombak_scan_duration_seconds", [], "seconds that a scan of the store took";
    LISTINGS: Counter, "ombak_listings_total", ["listed"], "listings of keys and of buckets";
    INDEX_QUERIES: Counter, "ombak_index_queries_total", [], "queries of indexes";
    INDEX_ENTRIES_ADDED: Counter, "ombak_index_entries_added_total", [], "index entries added by writes of objects";
    INDEX_ENTRIES_REMOVED: Counter, "ombak_index_entries_removed_total", [], "index entries removed by writes of objects";
    MAPREDUCE_JOBS_RUNNING: Gauge, "ombak_mapreduce_jobs_running", [], "MapReduce jobs that run now";
    MAPREDUCE_JOB_DURATION: Histogram, "ombak_mapreduce_job_duration_seconds", ["outcome"], "seconds that a MapReduce job took";

    // Maps and standbys
    MAP_PARTITIONS: Gauge, "ombak_map_partitions", [], "partitions of the Atomix maps";
    MAP_CHANGES: Counter, "ombak_map_changes_total", [], "changes of the Atomix maps since the data directory was made";
    MAP_STREAMS: Gauge, "ombak_map_streams", [], "open streams to gRPC clients, for backups and for the state of partitions and cluster";
    STANDBY_CONNECTED: Gauge, "ombak_standby_connected", ["standby"], "1 while changes are sent to the standby, else 0";
    STANDBY_BEHIND: Gauge, "ombak_standby_changes_behind", ["standby"], "changes of maps that the standby has not acknowledged yet";
    STANDBY_ACKNOWLEDGED: Counter, "ombak_standby_acknowledged_total", ["standby"], "map entries that the standby has acknowledged since the command began to feed it";
    GROUP_ROLE: Gauge, "ombak_group_role", ["role"], "1 for the role that this member has, else 0";
    GROUP_TERM: Gauge, "ombak_group_term", [], "the term of the group, which rises with each takeover";
    GROUP_HAS_PRIMARY: Gauge, "ombak_group_has_primary", [], "1 if the group had a primary when etcd last answered, else 0";
    GROUP_IN_SYNC_MIN: Gauge, "ombak_group_in_sync_min", [], "members that must be in sync for the group to serve";
    GROUP_MEMBER_IN_SYNC: Gauge, "ombak_group_member_in_sync", ["member"], "1 if the member runs and is in sync, else 0";
    GROUP_MEMBER_BEHIND: Gauge, "ombak_group_member_changes_behind", ["member"], "changes of maps that the member has not acknowledged to this primary";

    // Process
    BUILD_INFO: Gauge, "ombak_build_info", ["version"], "always 1; the label has the version that runs";
    READY: Gauge, "ombak_ready", ["check"], "1 if this check of `/readyz` passes, else 0";
    PANICS: Counter, "ombak_panics_total", [], "faults of the program that ended a request or a task";
    PROCESS_START_TIME: Gauge, "process_start_time_seconds", [], "seconds from 1970 until the start of the server";
    PROCESS_CPU: Counter, "process_cpu_seconds_total", [], "seconds of processor time that the server has used";
    PROCESS_RESIDENT_MEMORY_BYTES: Gauge, "process_resident_memory_bytes", [], "bytes of memory that the server uses";
    PROCESS_VIRTUAL_MEMORY_BYTES: Gauge, "process_virtual_memory_bytes", [], "bytes of address space that the server uses";
    PROCESS_OPEN_FDS: Gauge, "process_open_fds", [], "files and sockets that are open";
    PROCESS_MAX_FDS: Gauge, "process_max_fds", [], "files and sockets that may be open";
}
// New ones go here.
pub(crate) static {
    MAP_OP_GUESSES: Counter, "ombak_map_op_guesses_total", [], "updates of maps without a context that were read as removes, but are adds in the preview layout";
    IDEMPOTENCY_KEYS: Gauge, "ombak_idempotency_keys", [], "idempotency keys that count towards `idempotency_keys_max`";
    ARCHIVE_LAG: Gauge, "ombak_archive_lag_seconds", [], "seconds for which there have been writes that the archive cannot restore";
    ARCHIVE_WRITE_AGE: Gauge, "ombak_archive_restorable_age_seconds", [], "seconds since the last write that the archive can restore";
    ARCHIVE_FAILING: Gauge, "ombak_archive_failing", [], "1 while shipping, a base, the retention or following fails";
    ARCHIVE_BACKLOG_BYTES: Gauge, "ombak_archive_backlog_bytes", [], "bytes of writes that wait for the archive";
    ARCHIVE_UPLOADED_BYTES: Counter, "ombak_archive_uploaded_bytes_total", [], "bytes of segments and bases that the archive has taken";
    ARCHIVE_GAPS: Counter, "ombak_archive_gaps_total", [], "times that the archive has needed a new base, because it lacks writes";
    ARCHIVE_REPLACED: Gauge, "ombak_archive_replaced", [], "1 if the server refuses writes because its standby was promoted";
    ARCHIVE_STANDBY_LAG: Gauge, "ombak_archive_standby_lag_seconds", [], "seconds since this standby last had all that its archive had";
    ARCHIVE_STANDBY_WRITE_AGE: Gauge, "ombak_archive_standby_write_age_seconds", [], "seconds since the primary made the last write that this standby has";
    SEARCH_READY: Gauge, "ombak_search_ready", ["index"], "1 if a search index answers queries";
    SEARCH_LAG: Gauge, "ombak_search_lag_seconds", ["index"], "seconds since a search index last had all writes that it could read";
    SEARCH_DOCUMENTS: Gauge, "ombak_search_documents", ["index"], "documents in a search index";
    SEARCH_BYTES: Gauge, "ombak_search_index_bytes", ["index"], "bytes of a search index on the disk";
    SEARCH_REJECTED: Counter, "ombak_search_rejected_total", ["index"], "times that a search index has rejected an object";
    SEARCH_BUILDS: Counter, "ombak_search_builds_total", ["index"], "times that a search index was begun from nothing";
    ARCHIVE_STALE: Gauge, "ombak_archive_stale", [], "1 while a standby has not caught up, or the server is a former primary";
    ARCHIVE_STRANDED_WRITES: Gauge, "ombak_archive_stranded_writes", [], "writes in superseded histories that this primary lacks";
    ARCHIVE_CONFLICT: Gauge, "ombak_archive_conflict", [], "1 if the database has forked, or this server writes a side branch or started empty although the archive has data";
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
