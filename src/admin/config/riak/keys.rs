//! The keys of riak.conf that have a counterpart, and how their values carry over.

use crate::admin::config::keys::key_docs;

/// How the value of Ombak's key follows from that of Riak's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::admin::config) enum Rule {
    /// It is the same.
    Same,
    /// It is this text, whatever Riak has.
    Always(&'static str),
    /// It is the directory of the service, whichever directory Riak has.
    DataDir,
    /// It is on, because Riak runs JavaScript.
    JavaScript,
    /// It is an address, with brackets around one of IPv6.
    Address,
    /// It is a size, up to the largest limit on objects.
    ObjectSize,
    /// It is a level of the log.
    Level,
    /// It is `enabled` or `disabled`.
    Job,
    /// It is an age, or a word for never.
    Age,
    /// It is the switch for `leveldb.expiration.retention_time`.
    Expiration,
    /// The default stays, for this reason.
    Keep(&'static str),
    /// The default does the same as the first text, a value of Riak's. For another value, the second text is advice.
    Unless(&'static str, &'static str),
}

const SYNCED: Rule = Rule::Keep("each write is synced to disk before it is acknowledged");
const ATOMIC: Rule = Rule::Keep("a conditional put checks its condition and writes atomically");

/// Riak's key, Ombak's, and the rule. `NAME` stands for any last part. A test compares this with
/// `riak-admin.md#setting-equivalents`.
pub(in crate::admin::config) const RIAK_KEYS: &[(&str, &str, Rule)] = &[
    ("nodename", "node_name", Rule::Same),
    ("platform_data_dir", "data_dir", Rule::DataDir),
    ("ring_size", "ring_size", Rule::Same),
    ("storage_backend", "store", Rule::Always("embedded")),
    ("listener.protobuf.NAME", "pbc_listen", Rule::Address),
    ("listener.http.NAME", "http_listen", Rule::Address),
    ("listener.https.NAME", "https_listen", Rule::Address),
    ("ssl.certfile", "tls_certificate_file", Rule::Same),
    ("ssl.keyfile", "tls_key_file", Rule::Same),
    ("ssl.cacertfile", "tls_ca_file", Rule::Same),
    ("check_crl", "tls_crl_files", Rule::Unless("off", "list the certificate revocation list files in tls_crl_files")),
    ("log.console.level", "log", Rule::Level),
    ("logger.level", "log", Rule::Level),
    ("object.size.maximum", "object_size_bytes_max", Rule::ObjectSize),
    ("object.size.warning_threshold", "object_size_bytes_warn", Rule::ObjectSize),
    ("object.siblings.maximum", "siblings_max", Rule::Same),
    ("object.siblings.warning_threshold", "siblings_warn", Rule::Same),
    ("buckets.default.NAME", "bucket_defaults_NAME", Rule::Same),
    ("bitcask.expiry", "expire_after_ms_default", Rule::Age),
    ("leveldb.expiration", "expire_after_ms_default", Rule::Expiration),
    ("leveldb.expiration.retention_time", "expire_after_ms_default", Rule::Age),
    ("memory_backend.ttl", "expire_after_ms_default", Rule::Age),
    ("delete_mode", "delete_mode", Rule::Same),
    ("secondary_index_timeout", "index_timeout_ms", Rule::Same),
    ("search", "search", Rule::Same),
    ("strong_consistency", "cassandra_conditional", Rule::Keep("strongly consistent bucket types are supported")),
    ("conditional_put_mode", "cassandra_conditional", ATOMIC),
    ("token_request_mode", "cassandra_conditional", ATOMIC),
    ("max_concurrent_requests", "requests_in_flight_max", Rule::Same),
    ("leveldb.maximum_memory", "store_memory_bytes_max", Rule::Same),
    ("leveldb.sync_on_write", "durability", SYNCED),
    ("bitcask.sync.strategy", "durability", SYNCED),
    ("erlang.schedulers.total", "worker_threads", Rule::Same),
    (
        "secure_referer_check",
        "http_allowed_origins",
        Rule::Unless("on", "list the allowed origins in http_allowed_origins"),
    ),
    ("cluster.job.riak_kv.list_buckets", "list_buckets_enabled", Rule::Job),
    ("cluster.job.riak_kv.stream_list_buckets", "stream_list_buckets_enabled", Rule::Job),
    ("cluster.job.riak_kv.list_keys", "list_keys_enabled", Rule::Job),
    ("cluster.job.riak_kv.stream_list_keys", "stream_list_keys_enabled", Rule::Job),
    ("cluster.job.riak_kv.secondary_index", "secondary_index_enabled", Rule::Job),
    ("cluster.job.riak_kv.stream_secondary_index", "stream_secondary_index_enabled", Rule::Job),
    ("cluster.job.riak_kv.map_reduce", "mapreduce_enabled", Rule::Job),
    ("cluster.job.riak_kv.map_reduce_js", "mapreduce_javascript", Rule::Job),
    ("javascript.NAME", "mapreduce_javascript", Rule::JavaScript),
];

/// Ombak's key for one of riak.conf, and the rule for its value.
pub(in crate::admin::config) fn counterpart(key: &str) -> Option<(&'static str, Rule)> {
    RIAK_KEYS.iter().find_map(|(riak, ours, rule)| {
        let ours = match riak.strip_suffix("NAME") {
            Some(start) => ours.replace("NAME", key.strip_prefix(start)?),
            None => (*riak == key).then(|| (*ours).to_owned())?,
        };
        key_docs().find(|(known, _)| *known == ours).map(|(known, _)| (known, *rule))
    })
}
