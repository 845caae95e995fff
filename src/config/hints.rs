//! Says what was probably meant by an unknown key, or by a file that is no TOML.

use super::keys::{SECTION, all_key_docs};

/// The keys of riak.conf that have a counterpart, as in `riak-conf.md`. `NAME` stands for any last part.
pub(super) const RIAK_KEYS: &[(&str, &str)] = &[
    ("nodename", "node_name"),
    ("platform_data_dir", "data_dir"),
    ("ring_size", "ring_size"),
    ("storage_backend", "store"),
    ("listener.protobuf.NAME", "pbc_listen"),
    ("listener.http.NAME", "http_listen"),
    ("listener.https.NAME", "https_listen"),
    ("ssl.certfile", "tls_certificate_file"),
    ("ssl.keyfile", "tls_key_file"),
    ("ssl.cacertfile", "tls_ca_file"),
    ("check_crl", "tls_crl_files"),
    ("log.console.level", "log"),
    ("logger.level", "log"),
    ("object.size.maximum", "object_size_bytes_max"),
    ("object.size.warning_threshold", "object_size_bytes_warn"),
    ("object.siblings.maximum", "siblings_max"),
    ("object.siblings.warning_threshold", "siblings_warn"),
    ("buckets.default.NAME", "bucket_defaults_NAME"),
    ("max_concurrent_requests", "requests_in_flight_max"),
    ("leveldb.maximum_memory", "store_memory_bytes_max"),
    ("leveldb.sync_on_write", "durability"),
    ("bitcask.sync.strategy", "durability"),
    ("erlang.schedulers.total", "worker_threads"),
    ("secure_referer_check", "http_allowed_origins"),
    ("cluster.job.riak_kv.list_buckets", "list_buckets_enabled"),
    ("cluster.job.riak_kv.stream_list_buckets", "stream_list_buckets_enabled"),
    ("cluster.job.riak_kv.stream_list_keys", "stream_list_keys_enabled"),
    ("cluster.job.riak_kv.secondary_index", "secondary_index_enabled"),
    ("cluster.job.riak_kv.stream_secondary_index", "stream_secondary_index_enabled"),
    ("cluster.job.riak_kv.map_reduce", "mapreduce_enabled"),
    ("cluster.job.riak_kv.map_reduce_js", "mapreduce_javascript"),
];

/// What to write in place of an unknown key. The parts of a key inside a table are joined with dots.
pub(super) fn for_unknown_key(key: &str) -> String {
    if let Some(ours) = counterpart(key) {
        return format!("that is a key of riak.conf, and Ombak's is `{ours}`");
    }
    let in_section = key.strip_prefix(SECTION).and_then(|rest| rest.strip_prefix('_')).map(|rest| (SECTION, rest));
    if let Some((section, rest)) = in_section.or(key.rsplit_once('.')).filter(|(_, rest)| is_known(rest)) {
        return format!("`{rest}` belongs above the line [{}]", section.escape_debug());
    }
    let key = key.to_lowercase().replace(['-', '.'], "_");
    let key = key.trim_start_matches("ombak_").trim_end_matches("_level");
    // Shared pairs of letters find words that are missing or in another order. The edit distance finds slips.
    let similarity =
        |known: &str| strsim::sorensen_dice(key, known) + strsim::normalized_damerau_levenshtein(key, known) / 2.0;
    let nearest = all_key_docs().map(|(known, _)| known).max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
    format!("the nearest known key is `{}`", nearest.unwrap_or_default())
}

/// The reason for a syntax error in a line, counted from 1. `message` is that of the parser.
pub(super) fn for_syntax(text: &str, line: usize, message: &str) -> String {
    let keys = text.lines().filter_map(assignment).map(|(key, _)| key).filter(|key| !is_known(key));
    let of_riak: Vec<_> =
        keys.filter_map(|key| Some(format!("`{}` for `{}`", counterpart(key)?, key.escape_debug()))).collect();
    if !of_riak.is_empty() {
        return format!(
            "this looks like a riak.conf, but Ombak reads TOML, with values in quotes and its own keys: {}",
            of_riak.join(", ")
        );
    }
    let line = text.lines().nth(line - 1).unwrap_or_default();
    let is_typographic = |c: &char| "“”„‘’\u{200b}".contains(*c) || c.is_whitespace() && !c.is_ascii();
    if let Some(found) = line.chars().find(is_typographic) {
        return format!("{message}; the line has {found:?}, but TOML needs plain quotes and blanks");
    }
    match assignment(line) {
        Some((key, value))
            if !value.contains(['"', '\'', '[']) && !value.is_empty() && value.parse::<toml::Value>().is_err() =>
        {
            format!("the value needs quotes: {} = {value:?}", key.escape_debug())
        }
        _ => format!("{message} (the file must be TOML)"),
    }
}

fn assignment(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.split('#').next()?.split_once('=')?;
    Some((key.trim(), value.trim()))
}

fn is_known(key: &str) -> bool {
    all_key_docs().any(|(known, _)| known == key)
}

/// Ombak's key for one of riak.conf.
pub(super) fn counterpart(key: &str) -> Option<String> {
    let ours = RIAK_KEYS.iter().find_map(|(riak, ours)| match riak.strip_suffix("NAME") {
        Some(start) => key.strip_prefix(start).map(|name| ours.replace("NAME", name)),
        None => (*riak == key).then(|| (*ours).to_owned()),
    });
    ours.filter(|ours| is_known(ours))
}
