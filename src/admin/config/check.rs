//! Checks the range of each value, and whether the limits fit each other.

use super::keys::Config;
use super::values::Durability;
use super::values::{OFF, Replicas, StoreKind, keyspace_by_n_val};

/// Riak has the same upper limit, because it treats a longer length as an error.
const FRAME_BYTES_MAX: u64 = 0x7FFF_FFFB;
/// The largest limit on the size of an object.
pub(super) const OBJECT_BYTES_MAX: u64 = FRAME_BYTES_MAX / 2;

/// Checks all values. Other modules use them without further checks.
///
/// # Errors
/// The first key whose value is wrong, with the reason.
pub(super) fn check(config: &Config) -> Result<(), (&'static str, String)> {
    let preview = &config.pbc_preview_listen;
    if preview != OFF && !is_host_and_port(preview) {
        let reason =
            format!("`{preview}` is not a valid address: use \"off\" or HOST:PORT, for example 127.0.0.1:8088");
        return Err(("pbc_preview_listen", reason));
    }
    if preview != OFF && !config.serves_riak() {
        return Err((
            "pbc_preview_listen",
            "requires group_local_objects when the server is a group member".to_owned(),
        ));
    }
    in_range("idempotency_retention_ms", config.idempotency_retention_ms, 1, 48 * 3_600_000)?;
    in_range("search_retention_ms", config.search_retention_ms, 1000, 366 * 24 * 3_600_000)?;
    if config.watch_interval_ms < 50 {
        return Err(("watch_interval_ms", "must be at least 50".to_owned()));
    }
    if config.pbc_listen.is_empty() {
        return Err(("pbc_listen", "needs at least one address".to_owned()));
    }
    for address in &config.pbc_listen {
        if !is_host_and_port(address) {
            let reason = format!("`{address}` is not HOST:PORT, for example 127.0.0.1:8087 or [::1]:8087");
            return Err(("pbc_listen", reason));
        }
    }
    check_http(config)?;
    check_grpc(config)?;
    check_cassandra(config)?;
    if config.data_dir.as_os_str().is_empty() {
        return Err(("data_dir", "must not be empty".to_owned()));
    }
    if config.node_name.is_empty() || config.node_name.chars().any(|c| c.is_control() || c.is_whitespace()) {
        let reason = "must be a name without spaces, for example riak@127.0.0.1".to_owned();
        return Err(("node_name", reason));
    }
    if !is_server_version(&config.server_version) {
        let reason = format!(
            "`{}` is not a version that clients can parse: use three integers with a major version above 0, \
             for example 3.2.0",
            config.server_version
        );
        return Err(("server_version", reason));
    }
    if !config.ring_size.is_power_of_two() || !(8..=1024).contains(&config.ring_size) {
        let reason = format!("{} is not a power of two from 8 to 1024", config.ring_size);
        return Err(("ring_size", reason));
    }
    in_range("n_val_default", config.n_val_default.into(), 1, config.ring_size.into())?;
    check_bucket_defaults(config)?;
    in_range("list_keys_chunk", config.list_keys_chunk as u64, 1, 100_000)?;
    in_range("list_buckets_chunk", config.list_buckets_chunk as u64, 1, 100_000)?;
    in_range("object_size_bytes_max", config.object_size_bytes_max as u64, 1, OBJECT_BYTES_MAX)?;
    in_range("frame_size_bytes_max", config.frame_size_bytes_max as u64, 1024, FRAME_BYTES_MAX)?;
    in_range("connections_max", config.connections_max as u64, 1, 1_000_000)?;
    if config.frame_size_bytes_max / 2 < config.object_size_bytes_max {
        let reason = format!(
            "{} is less than twice object_size_bytes_max ({})",
            config.frame_size_bytes_max, config.object_size_bytes_max
        );
        return Err(("frame_size_bytes_max", reason));
    }
    in_range("object_size_bytes_warn", config.object_size_bytes_warn as u64, 0, config.object_size_bytes_max as u64)?;
    in_range("key_size_bytes_max", config.key_size_bytes_max as u64, 1, config.frame_size_bytes_max as u64 / 2)?;
    in_range("siblings_max", config.siblings_max as u64, 1, 1_000_000)?;
    in_range("siblings_warn", config.siblings_warn as u64, 0, config.siblings_max as u64)?;
    // Protobuf libraries refuse more than 100 nested messages. In an operation, each map takes two.
    in_range("map_depth_max", config.map_depth_max as u64, 1, 48)?;
    in_range("mapreduce_timeout_ms_max", config.mapreduce_timeout_ms_max, 1, u32::MAX.into())?;
    in_range("mapreduce_inputs_max", config.mapreduce_inputs_max as u64, 1, u64::MAX)?;
    in_range("mapreduce_memory_bytes_max", config.mapreduce_memory_bytes_max as u64, 1024 * 1024, u64::MAX)?;
    in_range("mapreduce_terms_max", config.mapreduce_terms_max as u64, 1, u64::MAX)?;
    // Terms are parsed and printed recursively.
    in_range("mapreduce_depth_max", config.mapreduce_depth_max as u64, 1, 128)?;
    in_range("mapreduce_map_tasks_max", config.mapreduce_map_tasks_max as u64, 1, 1024)?;
    in_range("mapreduce_javascript_engines_max", config.mapreduce_javascript_engines_max as u64, 1, 256)?;
    // A JavaScript engine cannot start with less.
    let javascript_memory = config.mapreduce_javascript_memory_bytes_max as u64;
    in_range("mapreduce_javascript_memory_bytes_max", javascript_memory, 1024 * 1024, u64::MAX)?;
    let javascript_timeout = config.mapreduce_javascript_timeout_ms_max;
    in_range("mapreduce_javascript_timeout_ms_max", javascript_timeout, 1, u32::MAX.into())?;
    in_range("request_timeout_ms_default", config.request_timeout_ms_default.into(), 1, u32::MAX.into())?;
    in_range("connection_requests_max", config.connection_requests_max as u64, 1, 1_000_000)?;
    in_range("buffered_bytes_max", config.buffered_bytes_max as u64, 1024 * 1024, i64::MAX as u64)?;
    // The system counts in seconds.
    if config.keepalive_ms > 0 {
        in_range("keepalive_ms", config.keepalive_ms.into(), 1000, 32_767_000)?;
    }
    in_range("frame_timeout_ms", config.frame_timeout_ms.into(), 1, u32::MAX.into())?;
    in_range("write_timeout_ms", config.write_timeout_ms.into(), 1, u32::MAX.into())?;
    in_range("requests_in_flight_max", config.requests_in_flight_max as u64, 1, 1_000_000)?;
    if config.store_memory_bytes_max > 0 {
        in_range("store_memory_bytes_max", config.store_memory_bytes_max, 32 * 1024 * 1024, i64::MAX as u64)?;
    }
    if config.cache_size_bytes > 0 {
        in_range("cache_size_bytes", config.cache_size_bytes, 1024 * 1024, i64::MAX as u64)?;
    }
    in_range("drain_timeout_ms", config.drain_timeout_ms, 0, u32::MAX.into())?;
    in_range("worker_threads", config.worker_threads as u64, 0, 1024)?;
    let is_url = |url: &str| {
        let address = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
        address.is_some_and(|address| !address.is_empty() && !address.contains(char::is_whitespace))
    };
    if !config.otlp_endpoint.is_empty() && !is_url(&config.otlp_endpoint) {
        let reason =
            format!("`{}` is not a valid URL: use a value such as http://127.0.0.1:4317", config.otlp_endpoint);
        return Err(("otlp_endpoint", reason));
    }
    in_range("otlp_sample_one_in", config.otlp_sample_one_in.into(), 1, u32::MAX.into())?;
    if let Err(error) = tracing_subscriber::EnvFilter::try_new(&config.log) {
        return Err(("log", format!("`{}`: {error}", config.log)));
    }
    Ok(())
}

fn check_bucket_defaults(config: &Config) -> Result<(), (&'static str, String)> {
    in_range("bucket_defaults_n_val", config.bucket_defaults_n_val.into(), 0, config.ring_size.into())?;
    for (key, replicas) in [
        ("bucket_defaults_r", config.bucket_defaults_r),
        ("bucket_defaults_w", config.bucket_defaults_w),
        ("bucket_defaults_rw", config.bucket_defaults_rw),
    ] {
        if replicas == Replicas::Number(0) {
            return Err((key, "must be at least 1".to_owned()));
        }
    }
    for (key, hooks) in [
        ("bucket_defaults_precommit", &config.bucket_defaults_precommit),
        ("bucket_defaults_postcommit", &config.bucket_defaults_postcommit),
    ] {
        let is_hook = |hook: &&str| hook.split(':').count() <= 2 && hook.split(':').all(|part| !part.is_empty());
        if let Some(hook) = hooks.split_whitespace().find(|hook| !is_hook(hook)) {
            return Err((key, format!("`{hook}` is not a valid hook: use MODULE:FUNCTION or a function name")));
        }
    }
    Ok(())
}

fn check_http(config: &Config) -> Result<(), (&'static str, String)> {
    if config.http_listen != OFF && !is_host_and_port(&config.http_listen) {
        let reason = format!(
            "`{}` is not a valid address: use \"off\" or HOST:PORT, for example 127.0.0.1:8098",
            config.http_listen
        );
        return Err(("http_listen", reason));
    }
    if config.https_listen != OFF {
        if !is_host_and_port(&config.https_listen) {
            let reason = format!(
                "`{}` is not a valid address: use \"off\" or HOST:PORT, for example 127.0.0.1:8099",
                config.https_listen
            );
            return Err(("https_listen", reason));
        }
        if config.tls_certificate_file.as_os_str().is_empty() {
            return Err(("https_listen", "needs tls_certificate_file and tls_key_file".to_owned()));
        }
    }
    if config.metrics_listen != OFF && !is_host_and_port(&config.metrics_listen) {
        let reason = format!(
            "`{}` is not a valid address: use \"off\" or HOST:PORT, for example 127.0.0.1:9180",
            config.metrics_listen
        );
        return Err(("metrics_listen", reason));
    }
    let is_origin = |origin: &str| {
        let host = origin.strip_prefix("https://").or_else(|| origin.strip_prefix("http://"));
        origin == "*" || host.is_some_and(|host| !host.is_empty() && !host.contains('/'))
    };
    if let Some(origin) = config.http_allowed_origins.iter().find(|origin| !is_origin(origin)) {
        let reason =
            format!("`{origin}` is not a valid origin: use a URL without a path, for example https://example.org");
        return Err(("http_allowed_origins", reason));
    }
    in_range("http_headers_max", config.http_headers_max as u64, 16, 100_000)?;
    // Hyper's buffer has at least this size.
    in_range("http_header_size_bytes_max", config.http_header_size_bytes_max as u64, 8192, 16 * 1024 * 1024)
}

fn check_security(config: &Config) -> Result<(), (&'static str, String)> {
    let has_certificate = !config.tls_certificate_file.as_os_str().is_empty();
    if config.tls_required && !has_certificate {
        return Err(("tls_required", "needs tls_certificate_file and tls_key_file".to_owned()));
    }
    // If `http_listen` has its default, the server does not listen there when TLS is required.
    if config.tls_required && config.http_listen != OFF && config.http_listen != Config::default().http_listen {
        let reason =
            "plain HTTP cannot be used with tls_required: set this key to \"off\" and use https_listen instead";
        return Err(("http_listen", reason.to_owned()));
    }
    if !config.tls_crl_files.is_empty() && config.tls_ca_file.as_os_str().is_empty() {
        return Err((
            "tls_crl_files",
            "needs tls_ca_file, which must contain the CAs that issued the revocation lists".to_owned(),
        ));
    }
    in_range("handshakes_max", config.handshakes_max as u64, 1, 1_000_000)?;
    in_range("authentication_timeout_ms", config.authentication_timeout_ms.into(), 1, 3_600_000)?;
    in_range("password_checks_max", config.password_checks_max as u64, 0, 1024)
}

fn check_cassandra(config: &Config) -> Result<(), (&'static str, String)> {
    if config.store != StoreKind::Cassandra {
        return Ok(());
    }
    if config.cassandra_contact_points.is_empty() {
        return Err(("cassandra_contact_points", "needs at least one address".to_owned()));
    }
    if let Some(address) = config.cassandra_contact_points.iter().find(|address| !is_host_and_port(address)) {
        return Err(("cassandra_contact_points", format!("`{address}` is not HOST:PORT, for example 10.0.0.1:9042")));
    }
    if config.cassandra_datacenter.is_empty() {
        return Err(("cassandra_datacenter", "must not be empty".to_owned()));
    }
    let is_name = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_lowercase())
            && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
    };
    if !is_name(&config.cassandra_keyspace) {
        return Err(("cassandra_keyspace", "must contain only lowercase letters, digits and underscores".to_owned()));
    }
    let names_keyspace = |entry: &&String| keyspace_by_n_val(entry).is_some_and(|(_, keyspace)| is_name(keyspace));
    if let Some(entry) = config.cassandra_keyspaces_by_n_val.iter().find(|entry| !names_keyspace(entry)) {
        return Err(("cassandra_keyspaces_by_n_val", format!("`{entry}` is not N=KEYSPACE, for example 5=ombak_n5")));
    }
    let names_replicas = |entry: &str| {
        entry.split_once(':').is_some_and(|(name, count)| {
            name.trim().starts_with('\'') && count.trim().trim_matches('\'').parse::<u32>().is_ok()
        })
    };
    if !config.cassandra_replication.is_empty() && !config.cassandra_replication.split(',').all(names_replicas) {
        return Err(("cassandra_replication", r#"must have the form "'east': 3, 'west': 3""#.to_owned()));
    }
    if matches!(config.durability, Durability::Relaxed { interval_ms: ..10_000 }) {
        let reason =
            r#"must be "fsync" or at least "relaxed:10000", because Cassandra may sync only every ten seconds"#;
        return Err(("durability", reason.to_owned()));
    }
    if config.cassandra_username.is_empty() != config.cassandra_password_file.as_os_str().is_empty() {
        return Err(("cassandra_password_file", "the user name and the password file must be set together".to_owned()));
    }
    let is_named = |path: &std::path::Path| !path.as_os_str().is_empty();
    let has_certificate = is_named(&config.cassandra_tls_certificate_file);
    if has_certificate != is_named(&config.cassandra_tls_key_file) {
        return Err(("cassandra_tls_key_file", "the certificate and its private key must be set together".to_owned()));
    }
    if has_certificate && !is_named(&config.cassandra_tls_ca_file) {
        return Err(("cassandra_tls_certificate_file", "needs cassandra_tls_ca_file".to_owned()));
    }
    in_range("cassandra_write_deadline_ms", config.cassandra_write_deadline_ms, 1000, 60_000)?;
    in_range("cassandra_clock_skew_ms_max", config.cassandra_clock_skew_ms_max, 50, 10_000)?;
    in_range("cassandra_lease_ms", config.cassandra_lease_ms, 2000, 600_000)?;
    in_range("cassandra_servers_max", config.cassandra_servers_max.into(), 1, 65_536)?;
    check_without_embedded(config)
}

/// Refuses keys that only the embedded store uses. They would have no effect.
fn check_without_embedded(config: &Config) -> Result<(), (&'static str, String)> {
    if config.grpc_listen != OFF {
        return Err((
            "grpc_listen",
            "must be \"off\" with store = \"cassandra\", which does not support Atomix maps".to_owned(),
        ));
    }
    let defaults = Config::default();
    for (key, is_default) in [
        ("store_memory_bytes_max", config.store_memory_bytes_max == defaults.store_memory_bytes_max),
        ("cache_size_bytes", config.cache_size_bytes == defaults.cache_size_bytes),
        ("map_partitions", config.map_partitions == defaults.map_partitions),
    ] {
        if !is_default {
            return Err((key, "has no effect with store = \"cassandra\"".to_owned()));
        }
    }
    Ok(())
}

fn check_grpc(config: &Config) -> Result<(), (&'static str, String)> {
    if config.grpc_listen != OFF && !is_host_and_port(&config.grpc_listen) {
        let reason = format!(
            "`{}` is not a valid address: use \"off\" or HOST:PORT, for example 127.0.0.1:5678",
            config.grpc_listen
        );
        return Err(("grpc_listen", reason));
    }
    if !config.grpc_advertised.is_empty() && !is_host_and_port(&config.grpc_advertised) {
        return Err(("grpc_advertised", format!("`{}` is not HOST:PORT", config.grpc_advertised)));
    }
    if config.grpc_group_name.is_empty() {
        return Err(("grpc_group_name", "must not be empty".to_owned()));
    }
    if let Some(protocol) = config.grpc_protocols.iter().find(|protocol| !protocol.contains('/')) {
        return Err(("grpc_protocols", format!("`{protocol}` is not NAMESPACE/NAME")));
    }
    if config.tls_certificate_file.as_os_str().is_empty() != config.tls_key_file.as_os_str().is_empty() {
        return Err(("tls_key_file", "the certificate and its private key must be set together".to_owned()));
    }
    check_security(config)?;
    in_range("map_partitions", config.map_partitions.into(), 1, 1024)?;
    in_range("map_key_size_bytes_max", config.map_key_size_bytes_max as u64, 1, 1024 * 1024)?;
    in_range("map_name_size_bytes_max", config.map_name_size_bytes_max as u64, 1, 1024 * 1024)?;
    in_range("map_value_size_bytes_max", config.map_value_size_bytes_max as u64, 1, 1024 * 1024 * 1024)?;
    in_range("map_tombstone_retention_ms", config.map_tombstone_retention_ms, 0, i64::MAX as u64)?;
    let least = config.map_value_size_bytes_max + grpc_overhead_bytes(config);
    in_range("grpc_message_size_bytes_max", config.grpc_message_size_bytes_max as u64, least as u64, 0x7FFF_FFFF)?;
    in_range("grpc_connections_max", config.grpc_connections_max as u64, 1, 1_000_000)?;
    in_range("grpc_streams_per_connection_max", config.grpc_streams_per_connection_max.into(), 1, 1_000_000)?;
    in_range("grpc_requests_in_flight_max", config.grpc_requests_in_flight_max as u64, 1, 1_000_000)?;
    in_range("grpc_open_streams_max", config.grpc_open_streams_max as u64, 0, 1_000_000)?;
    in_range("grpc_backup_entries_max", config.grpc_backup_entries_max as u64, 256, 1_000_000)?;
    in_range("grpc_backup_requests_in_flight_max", config.grpc_backup_requests_in_flight_max as u64, 1, 65_536)
}

/// What a gRPC message may hold besides a value.
pub(super) fn grpc_overhead_bytes(config: &Config) -> usize {
    // The rest is for a digest, numbers, tags and lengths.
    config.map_name_size_bytes_max.saturating_mul(4).saturating_add(config.map_key_size_bytes_max).saturating_add(256)
}

pub(super) fn in_range(key: &'static str, value: u64, min: u64, max: u64) -> Result<(), (&'static str, String)> {
    if (min..=max).contains(&value) {
        return Ok(());
    }
    Err((key, format!("{value} is not between {min} and {max}")))
}

pub(super) fn is_host_and_port(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, port)| {
        let bare_ipv6 = host.contains(':') && !(host.starts_with('[') && host.ends_with(']'));
        !host.is_empty() && !bare_ipv6 && port.parse::<u16>().is_ok()
    })
}

fn is_server_version(version: &str) -> bool {
    let is_number = |part: &str| part.bytes().all(|b| b.is_ascii_digit()) && part.parse::<u32>().is_ok();
    let parts: Vec<_> = version.split('.').collect();
    parts.len() == 3 && parts.iter().all(|part| is_number(part)) && parts[0].parse::<u32>().is_ok_and(|major| major > 0)
}
