//! The short form of `ombak status`, for a terminal.

use std::time::Duration;

use indicatif::{HumanBytes, HumanCount};
use serde_json::Value as Json;

/// Summarises the metrics of a status response. A line is omitted if the server's store does not have its metrics.
pub(super) fn summary(uptime_s: u64, metrics: &Json) -> String {
    let bytes = |name: &str| metrics[name].as_u64().map(HumanBytes);
    let nonzero = |name: &str| metrics[name].as_u64().filter(|number| *number > 0);
    let client_total = |name: &str, field: &str| {
        let series = metrics[name].as_array().into_iter().flatten().filter(|series| series["door"] != "control");
        HumanCount(series.filter_map(|series| series[field].as_u64()).sum())
    };
    let store_limit = bytes("ombak_store_memory_max_bytes").map(|limit| format!(" (store limit: {limit})"));
    let lines = [
        Some(format!("uptime: {}", humantime::format_duration(Duration::from_secs(uptime_s)))),
        Some(format!("client connections: {}", client_total("ombak_connections", "value"))),
        Some(format!("requests since startup: {}", client_total("ombak_request_duration_seconds", "count"))),
        bytes("process_resident_memory_bytes").map(|used| format!("memory: {used}{}", store_limit.unwrap_or_default())),
        bytes("ombak_store_tables_bytes")
            .zip(bytes("ombak_store_log_bytes"))
            .map(|(tables, log)| format!("data: {tables} in tables, {log} in the write-ahead log")),
        bytes("ombak_store_disk_free_bytes")
            .zip(bytes("ombak_store_disk_bytes"))
            .map(|(free, size)| format!("disk: {free} free of {size}")),
        nonzero("ombak_store_flushes_stopped").map(|_| "flushes are blocked by compaction".to_owned()),
        nonzero("ombak_store_write_limit_bytes")
            .map(|rate| format!("writes are limited to {}/s until compaction catches up", HumanBytes(rate))),
        nonzero("ombak_store_writers_waiting").map(|count| format!("writes waiting for memory: {count}")),
        nonzero("ombak_store_sweeps_pending").map(|count| format!("large removals in progress: {count}")),
        nonzero("ombak_panics_total").map(|count| format!("internal errors since startup: {count} (see the log)")),
    ];
    lines.into_iter().flatten().map(|line| line + "\n").collect()
}

/// Says how much memory the store needs, if it has less.
pub(super) fn memory_advice(metrics: &Json) -> Option<String> {
    let needed_bytes = metrics["ombak_store_memory_needed_bytes"].as_u64()?;
    let limit_bytes = metrics["ombak_store_memory_max_bytes"].as_u64()?;
    (needed_bytes > limit_bytes).then(|| {
        // The need varies by a third as compactions run.
        let advised_mib = (needed_bytes + needed_bytes / 2).div_ceil(1024 * 1024);
        format!(
            "reads are slower because the table indexes lack memory: raise store_memory_bytes_max to {advised_mib}MiB\n"
        )
    })
}
