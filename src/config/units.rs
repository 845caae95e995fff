//! Parses sizes, durations and switches as people write them, for keys and for flags.

use std::time::Duration;

/// Parses a number of bytes, such as `4096`, `512MB`, `1.5 GiB` or `64k`. All units are powers of 1024, as in riak.conf.
pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    let size = parse_size::Config::new().with_binary().parse_size(text.trim());
    size.map_err(|_| format!("{text:?} is no size, such as 4096, \"64KB\" or \"1.5GB\""))
}

/// Parses a duration, such as `500ms`, `30s` or `1h 30m`. A number without a unit counts in `unit`, such as `s`.
pub(crate) fn parse_duration(text: &str, unit: &str) -> Result<Duration, String> {
    // For the library, `M` is a month. People mean minutes.
    let mut lower = text.trim().to_lowercase();
    if lower.parse::<f64>().is_ok() {
        lower += unit;
    }
    humantime::parse_duration(&lower)
        .map_err(|_| format!("{text:?} is no duration, such as \"500ms\", \"30s\" or \"1h 30m\""))
}
