//! The one table of configuration keys: name, type, default and meaning.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::bucket_types::{BucketTypes, deserialize_bucket_types};
use super::values::{
    ConditionScope, DeleteMode, Durability, LogFormat, MapOpLayout, PasswordHash, Replicas, StoreKind,
    WritingDatacenters, deserialize_addresses,
};

/// The section of the file for these defaults. Outside the file, its keys begin with this name, as in
/// `bucket_defaults_allow_mult`.
pub(super) const SECTION: &str = "bucket_defaults";

/// Declares each key once. So the struct, its defaults and the table of meanings always have the same keys.
macro_rules! config_keys {
    ($($(#[serde($($serde:tt)+)])? $key:ident: $type:ty = $default:expr, $doc:literal;)*) => {
        /// The value of every key.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub struct Config {
            $(#[doc = $doc] $(#[serde($($serde)+)])? pub $key: $type,)*
        }

        impl Default for Config {
            fn default() -> Self {
                Self { $($key: $default,)* }
            }
        }

        const KEY_DOCS: &[(&str, &str)] = &[$((stringify!($key), $doc),)*];
    };
}

config_keys! {
    data_dir: PathBuf = PathBuf::from("./ombak-data"),
        "Directory that contains the store and the control socket. It is created if it does not exist. A relative path is resolved from the current directory.";
    store: StoreKind = StoreKind::Embedded,
        "Storage backend. \"embedded\" stores data in data_dir. \"cassandra\" stores it in a Cassandra cluster, which up to cassandra_servers_max Ombak servers can share.";
    #[serde(deserialize_with = "deserialize_addresses")]
    cassandra_contact_points: Vec<String> = Vec::new(),
        "List of Cassandra nodes (HOST:PORT) used to discover the cluster.";
    cassandra_datacenter: String = String::new(),
        "Cassandra datacenter that this server sends queries to.";
    cassandra_keyspace: String = "ombak".to_owned(),
        "Keyspace that contains Ombak's tables.";
    cassandra_replication: String = String::new(),
        "Replication factor for each datacenter, such as \"'dc1': 3\". If set, the server creates missing tables at startup. Start only one server until the tables exist.";
    cassandra_username: String = String::new(),
        "User name for Cassandra, if the cluster requires authentication.";
    cassandra_password_file: PathBuf = PathBuf::new(),
        "File whose first line is the Cassandra password.";
    cassandra_tls_ca_file: PathBuf = PathBuf::new(),
        "PEM file with the CA certificates for verifying Cassandra nodes. Setting it enables TLS for connections to Cassandra.";
    cassandra_tls_certificate_file: PathBuf = PathBuf::new(),
        "PEM file with the client certificate and its chain, for Cassandra nodes that require one.";
    cassandra_tls_key_file: PathBuf = PathBuf::new(),
        "PEM file with the private key for cassandra_tls_certificate_file.";
    cassandra_write_deadline_ms: u64 = 5000,
        "Time limit for a write to Cassandra. A write that takes longer is never acknowledged. If unset, the value stored in the keyspace applies.";
    cassandra_clock_skew_ms_max: u64 = 250,
        "Maximum allowed clock difference between any two servers. A server rejects writes if its clock is too far \
         from the cluster's clocks. If unset, the value stored in the keyspace applies.";
    cassandra_lease_ms: u64 = 15_000,
        "Duration of the lease that a server must hold in order to write. If unset, the value stored in the keyspace applies.";
    cassandra_servers_max: u32 = 256,
        "Maximum number of Ombak servers that can write concurrently.";
    #[serde(deserialize_with = "deserialize_addresses")]
    cassandra_keyspaces_by_n_val: Vec<String> = Vec::new(),
        "List of additional keyspaces for bucket types that need a different replication factor. For example, \"5=ombak_n5\" stores types with n_val 5 in ombak_n5. A bucket type never moves to another keyspace. If unset, the value stored in the keyspace applies.";
    cassandra_datacenters: WritingDatacenters = WritingDatacenters::Single,
        "Write mode for multiple datacenters. With \"single\", only one datacenter accepts writes. With \"each\", all datacenters accept writes, and every write waits for all of them. With \"local\", all accept writes, and a write waits only for the local datacenter. If unset, the value stored in the keyspace applies.";
    cassandra_quorum_floor: bool = true,
        "Whether reads and writes of plain objects always use a majority of replicas, even if the request asks for fewer. If disabled, acknowledged writes can be lost. Always enabled if `cassandra_datacenters` is \"local\".";
    cassandra_conditional: ConditionScope = ConditionScope::Server,
        "Scope in which conditional puts are atomic: one \"server\" or the whole \"cluster\". With \"cluster\", each \
         conditional put costs two lightweight transactions. If this key is unset, \
         the server uses the value stored in the keyspace. The stored value is \"cluster\" for new keyspaces and \
         \"server\" for keyspaces created before 0.3.0.";
    #[serde(deserialize_with = "deserialize_addresses")]
    pbc_listen: Vec<String> = vec!["127.0.0.1:8087".to_owned()],
        "List of addresses (HOST:PORT) for Riak's Protocol Buffers API. Port 0 selects a free port.";
    http_listen: String = "127.0.0.1:8098".to_owned(),
        "Listen address (HOST:PORT) for the HTTP API, or \"off\". Port 0 selects a free port.";
    https_listen: String = "off".to_owned(),
        "Listen address (HOST:PORT) for HTTPS, or \"off\". Requires tls_certificate_file. When security is enabled, HTTP clients must use this address to log in.";
    metrics_listen: String = "off".to_owned(),
        "Address (HOST:PORT) of a separate HTTP listener for health checks and metrics, or \"off\". Health checks \
         and metrics are also available on the other HTTP listeners.";
    metrics_token_file: PathBuf = PathBuf::new(),
        "File containing a bearer token of at least 16 characters. If set, clients must send the token in the \
         Authorization header to read metrics. When security is enabled, clients can log in as a user instead.";
    #[serde(deserialize_with = "deserialize_addresses")]
    http_allowed_origins: Vec<String> = Vec::new(),
        "List of origins, such as `https://example.org`, whose web pages may read and write data over HTTP (CORS). \
         With \"*\", any website can access the data if a visitor's browser can reach this server.";
    #[serde(deserialize_with = "deserialize_addresses")]
    http_hosts: Vec<String> = Vec::new(),
        "List of additional host names accepted in the Host header. IP addresses and names without dots are always accepted. \"*\" accepts any name, and so does a non-loopback listener while security is enabled.";
    http_active_content: bool = false,
        "Whether browsers may run HTML pages and scripts that are stored as object values.";
    http_headers_max: usize = 1000,
        "Maximum number of headers in an HTTP request.";
    http_header_size_bytes_max: usize = 128 * 1024,
        "Maximum combined size of an HTTP request line and its headers.";
    grpc_listen: String = "127.0.0.1:5678".to_owned(),
        "Listen address (HOST:PORT) for the Atomix gRPC API, or \"off\". Port 0 selects a free port.";
    grpc_advertised: String = String::new(),
        "Address (HOST:PORT) advertised to gRPC clients by the partition and cluster services. If empty, the listen address is used.";
    grpc_group_name: String = "default".to_owned(),
        "Partition group name to use when a request does not specify one.";
    #[serde(deserialize_with = "deserialize_addresses")]
    grpc_protocols: Vec<String> = Vec::new(),
        "List of Atomix protocols (NAMESPACE/NAME) that map requests may specify. If empty, any protocol is \
         accepted.";
    grpc_partition_auto: bool = false,
        "Whether to route an Atomix request automatically if it specifies partition 0. The server then computes the \
         partition from the map key.";
    tls_certificate_file: PathBuf = PathBuf::new(),
        "PEM file with the server certificate followed by its chain. Set this and tls_key_file to enable TLS.";
    tls_key_file: PathBuf = PathBuf::new(),
        "PEM file with the private key for tls_certificate_file.";
    tls_ca_file: PathBuf = PathBuf::new(),
        "File or directory with the CA certificates for verifying client certificates. The server also uses these \
         CAs to complete its own certificate chain. Commands such as `ombak map backup` use the same CAs to verify \
         the servers they connect to.";
    #[serde(deserialize_with = "deserialize_addresses")]
    tls_crl_files: Vec<String> = Vec::new(),
        "List of PEM files with certificate revocation lists (CRLs). If set, a client certificate is accepted only if there is a current CRL from its CA.";
    tls_required: bool = false,
        "Whether every connection must start with a TLS handshake. This disables plain HTTP. If false, clients can also connect in plain text and then upgrade to TLS, as Riak clients do.";
    handshakes_max: usize = 1000,
        "Maximum number of concurrent TLS handshakes. At the limit, new handshakes wait, and handshakes older than 2 seconds are aborted to make room.";
    authentication_timeout_ms: u32 = 30_000,
        "Time limit for a new connection to complete the TLS handshake and log in, when a login is required.";
    password_hash: PasswordHash = PasswordHash::Pbkdf2,
        "Hash algorithm for new passwords: \"pbkdf2\" (as in Riak) or \"argon2id\".";
    password_checks_max: usize = 0,
        "Maximum number of concurrent password checks. 0 means the number of CPUs minus one, with a minimum of one.";
    auth_failures_per_minute_max: u32 = 60,
        "Maximum number of failed logins per minute for each combination of user and client address. Above the limit, login attempts are throttled to one every 5 seconds.";
    security_file: PathBuf = PathBuf::new(),
        "File of `ombak security` commands, one per line. The server runs them the first time it starts on a data directory.";
    node_name: String = "riak@127.0.0.1".to_owned(),
        "Node name reported to clients.";
    server_version: String = "3.2.0".to_owned(),
        "Riak version reported to clients, which use it to detect features. The format is MAJOR.MINOR.PATCH, and MAJOR must be at least 1.";
    create_default_types: bool = true,
        "Whether to create and activate the bucket types counters, sets, gsets, hlls and maps on first startup.";
    delete_mode: DeleteMode = DeleteMode::After { delay_ms: 3000 },
        "How long to keep the tombstone of a deleted object: a duration, \"immediate\" or \"keep\".";
    tombstones_waiting_bytes_max: usize = 32 * 1024 * 1024,
        "Memory limit for the queue of tombstones awaiting removal. Tombstones that do not fit in the queue are \
         removed later. The embedded store finds them by scanning, and the Cassandra store finds them when their \
         keys are next read.";
    map_op_layout: MapOpLayout = MapOpLayout::Auto,
        "Accepted wire layout for MapOp messages. \"auto\" accepts both layouts and detects which one a client uses. \"released\" or \"preview\" accepts only that layout.";
    ring_size: u32 = 64,
        "Number of partitions used to compute Riak preference lists. Must be a power of two from 8 to 1024.";
    n_val_default: u32 = 3,
        "Default n_val (number of replicas) for buckets and bucket types.";
    bucket_defaults_n_val: u32 = 0,
        "Number of replicas for buckets of the default type. 0 means use n_val_default.";
    bucket_defaults_allow_mult: bool = false,
        "Whether buckets of the default type keep concurrent values as siblings.";
    bucket_defaults_last_write_wins: bool = false,
        "Whether a write to a bucket of the default type replaces all existing values of the object.";
    bucket_defaults_r: Replicas = Replicas::Quorum,
        "Number of replicas that must respond to a read: a number, \"one\", \"quorum\" or \"all\".";
    bucket_defaults_w: Replicas = Replicas::Quorum,
        "Number of replicas that must acknowledge a write.";
    bucket_defaults_pr: Replicas = Replicas::Number(0),
        "Number of primary replicas that must respond to a read.";
    bucket_defaults_pw: Replicas = Replicas::Number(0),
        "Number of primary replicas that must acknowledge a write.";
    bucket_defaults_dw: Replicas = Replicas::Quorum,
        "Number of replicas that must store a write on disk before it is acknowledged.";
    bucket_defaults_rw: Replicas = Replicas::Quorum,
        "Number of replicas that must respond to the read and write phases of a delete.";
    bucket_defaults_basic_quorum: bool = false,
        "Whether a read returns as soon as a majority of replicas report \"not found\".";
    bucket_defaults_notfound_ok: bool = true,
        "Whether a \"not found\" response counts towards the read quorum.";
    bucket_defaults_precommit: String = String::new(),
        "Space-separated precommit hooks, each written as MODULE:FUNCTION or a JavaScript function name. Ombak cannot run custom hooks, so setting one makes writes fail.";
    bucket_defaults_postcommit: String = String::new(),
        "Space-separated postcommit hooks, each written as MODULE:FUNCTION or a JavaScript function name. They appear in the bucket properties, but Ombak never runs them.";
    list_keys_chunk: usize = 100,
        "Number of keys per response message in a key listing.";
    list_buckets_chunk: usize = 1000,
        "Number of buckets per response message in a streamed bucket listing.";
    list_buckets_enabled: bool = true,
        "Whether to allow non-streaming bucket listings.";
    stream_list_buckets_enabled: bool = true,
        "Whether to allow streaming bucket listings.";
    stream_list_keys_enabled: bool = true,
        "Whether to allow streaming key listings, and paginated key listings in the /v1 API.";
    secondary_index_enabled: bool = true,
        "Whether to allow non-streaming secondary index queries.";
    stream_secondary_index_enabled: bool = true,
        "Whether to allow streaming secondary index queries.";
    index_timeout_ms: u32 = 0,
        "Default timeout for secondary index queries and bucket folds. 0 disables the timeout.";
    frame_size_bytes_max: usize = 128 * 1024 * 1024,
        "Maximum size of a request frame. Must be at least twice object_size_bytes_max, so that the server can read an oversized object and return a specific error.";
    connections_max: usize = 10_000,
        "Maximum number of concurrent client connections. Additional connections wait.";
    connection_requests_max: usize = 1024,
        "Maximum number of requests that can wait for the disk on one connection. At the limit, the server pauses \
         reading from that connection.";
    requests_in_flight_max: usize = 65_536,
        "Maximum number of requests in progress across all connections, including those waiting for the disk.";
    buffered_bytes_max: usize = 256 * 1024 * 1024,
        "Total memory for buffering requests, responses, exports and imports larger than 64 KiB. Operations wait \
         until memory is available. An operation that needs more than the limit runs alone. If you keep the default \
         value, the buffers are also limited to one eighth of the memory that remains after the store takes its \
         share.";
    idle_timeout_ms: u32 = 0,
        "Time after which an idle connection is closed. 0 keeps idle connections open, which connection pools expect.";
    keepalive_ms: u32 = 15_000,
        "Idle time before TCP keepalive probes are sent, in whole seconds. 0 disables keepalive. When a broken connection is detected, its requests are cancelled.";
    frame_timeout_ms: u32 = 300_000,
        "Time limit for receiving a request, from its first byte to its last. For gRPC, the limit also includes processing the request.";
    write_timeout_ms: u32 = 60_000,
        "Time after which a connection is closed if the client has stopped reading a pending response.";
    key_size_bytes_max: usize = 65_536,
        "Maximum length of an object key or bucket name in a write.";
    update_elements_max: usize = 200_000,
        "Maximum number of set members and map fields in one data type update, including those in nested maps. This \
         key also limits the number of links, metadata entries and index entries in a plain object, but that limit \
         is never lower than 250000.";
    member_size_bytes_max: usize = 1024 * 1024,
        "Maximum size of a member added to a set, gset or hll.";
    field_name_size_bytes_max: usize = 65_536,
        "Maximum length of a map field name.";
    update_names_bytes_max: usize = 64 * 1024 * 1024,
        "Maximum total size of the paths in one map update. Each updated member or field has a path, which consists \
         of the names of the enclosing fields. This key also applies to plain objects: the total size of an object's \
         index entries must not exceed half the value. The size of an index entry is the combined length of the \
         bucket type, bucket, key and index name.";
    context_actors_max: usize = 4096,
        "Maximum number of actors in a request's causal context. An object has one actor for each data directory that has written to it.";
    object_size_bytes_max: usize = 50 * 1024 * 1024,
        "Maximum size of a stored object. As in Riak, the size includes siblings, metadata and the vector clock.";
    object_size_bytes_warn: usize = 5 * 1024 * 1024,
        "Log a warning when storing an object larger than this.";
    siblings_max: usize = 100,
        "Maximum number of siblings per object.";
    siblings_warn: usize = 25,
        "Log a warning when storing an object with more siblings than this.";
    map_depth_max: usize = 32,
        "Maximum nesting depth of maps, from 1 to 48.";
    mapreduce_enabled: bool = true,
        "Whether MapReduce jobs are accepted.";
    mapreduce_timeout_ms_max: u64 = 86_400_000,
        "Maximum run time of a MapReduce job, even if the job requests a longer timeout.";
    mapreduce_inputs_max: usize = 10_000_000,
        "Maximum number of inputs to a MapReduce job, including inputs produced by key listings.";
    mapreduce_memory_bytes_max: usize = 256 * 1024 * 1024,
        "Size of the memory pool for intermediate MapReduce results. Large jobs that run concurrently share the \
         pool. A second shared pool of the same size holds job inputs and arguments.";
    mapreduce_terms_max: usize = 2_000_000,
        "Maximum number of values in a MapReduce job definition, or in one batch of results from a JavaScript function.";
    mapreduce_depth_max: usize = 64,
        "Maximum number of phases in a MapReduce job, and maximum nesting depth of its Erlang terms. From 1 to 128.";
    mapreduce_map_tasks_max: usize = 8,
        "Maximum number of concurrent map tasks per MapReduce job.";
    mapreduce_javascript: bool = false,
        "Whether to run JavaScript MapReduce phases, as Riak 2 does. If false, they are rejected, as in Riak 3.";
    mapreduce_javascript_engines_max: usize = 8,
        "Maximum number of concurrent JavaScript engines across all jobs.";
    mapreduce_javascript_memory_bytes_max: usize = 64 * 1024 * 1024,
        "Memory limit for each JavaScript engine.";
    mapreduce_javascript_timeout_ms_max: u64 = 5_000,
        "Time limit for a JavaScript function to process one batch. A batch is up to 64 objects in a map phase, or the collected inputs of a reduce phase.";
    map_partitions: u32 = 8,
        "Number of partitions for Atomix maps, from 1 to 1024. It cannot be changed once the data directory contains Atomix maps.";
    map_key_size_bytes_max: usize = 65_536,
        "Maximum size of a key in an Atomix map.";
    map_value_size_bytes_max: usize = 3 * 1024 * 1024,
        "Maximum size of a value in an Atomix map.";
    map_name_size_bytes_max: usize = 4096,
        "Maximum length of each name or namespace in an Atomix request header.";
    map_tombstone_retention_ms: u64 = 86_400_000,
        "How long to keep the tombstone of a deleted Atomix key, excluding server downtime. If a tombstone is purged \
         before it reaches a standby, the server must compare all keys to resynchronise that standby.";
    grpc_message_size_bytes_max: usize = 4 * 1024 * 1024,
        "Maximum size of an incoming gRPC message. Must be large enough for the largest allowed value, key and header.";
    grpc_connections_max: usize = 1000,
        "Maximum number of concurrent gRPC connections. Additional connections wait.";
    grpc_streams_per_connection_max: u32 = 256,
        "Maximum number of concurrent requests and streams per gRPC connection. Additional requests wait.";
    grpc_requests_in_flight_max: usize = 1024,
        "Maximum number of gRPC requests in progress across all connections. Additional requests wait.";
    grpc_open_streams_max: usize = 256,
        "Maximum number of open backup, partition and cluster streams across all gRPC connections. Additional streams are rejected.";
    grpc_backup_entries_max: usize = 1024,
        "Maximum number of entries per request in a gRPC Backup stream.";
    grpc_backup_requests_in_flight_max: usize = 64,
        "Maximum number of requests in progress per gRPC Backup stream. Additional requests wait.";
    request_timeout_ms_default: u32 = 60_000,
        "Timeout for requests that do not specify one. It limits how long a write waits for an object lock and how long a read waits for memory.";
    slow_request_ms: u32 = 1000,
        "Log requests that take longer than this, with the number of rows read and written. 0 disables the slow request log.";
    shutdown_delay_ms: u32 = 0,
        "How long to keep serving clients after a shutdown request. During this time, `/readyz` fails so that load balancers send new clients elsewhere.";
    access_log: bool = false,
        "Whether to log every completed request with its client, bucket, outcome and duration.";
    drain_timeout_ms: u64 = 10_000,
        "How long to wait for requests in progress to finish during shutdown.";
    durability: Durability = Durability::Fsync,
        "When to acknowledge a write. \"fsync\" waits until the write is on disk. \"relaxed:MS\" acknowledges it immediately, so a power failure can lose the last MS milliseconds of writes. With Cassandra, \"fsync\" requires that every node syncs its commit log before it acknowledges, and \"relaxed:10000\" or more leaves that to the nodes.";
    store_memory_bytes_max: u64 = 0,
        "Memory limit for the store's memtables, block cache, filters and indexes. 0 means a quarter of the available memory, taking cgroup limits and `ulimit -d` into account.";
    cache_size_bytes: u64 = 0,
        "Size of the block cache, which counts towards store_memory_bytes_max. 0 gives the cache all remaining store memory.";
    log: String = "info,fjall=warn,lsm_tree=warn,lsm_tree::compaction=off,lsm_tree::tree=error,scylla=warn,scylla::client::session_builder=error,scylla::cluster::metadata=off".to_owned(),
        "Log level, or a list of filter directives such as \"info,ombak::session=debug\". If you set levels only for specific modules, the other modules keep their defaults. By default, routine flushes and compactions are not logged.";
    log_format: LogFormat = LogFormat::Text,
        "Log format: \"text\" or \"json\".";
    otlp_endpoint: String = String::new(),
        "URL of an OpenTelemetry collector that receives request traces over OTLP/gRPC, such as `http://127.0.0.1:4317`. If empty, traces are not exported. For https URLs, the collector is verified with tls_ca_file if set, otherwise with the system's CAs.";
    otlp_sample_one_in: u32 = 1,
        "Sampling rate for traces. If set to N, one in every N requests is traced. If a request carries a trace \
         context, the client's sampling decision applies instead.";
    worker_threads: usize = 0,
        "Number of threads that serve requests. 0 means one per CPU.";
    pbc_preview_listen: String = "off".to_owned(),
        "Address (HOST:PORT) of an additional Protocol Buffers listener, or \"off\". This listener decodes every MapOp with the preview layout (adds = 1, removes = 2, updates = 3).";
    allow_anonymous: bool = true,
        "Whether security may be off. If false, as in the container image, the server refuses to start without security, and refuses `ombak security disable`.";
    #[serde(deserialize_with = "deserialize_addresses")]
    trusted_proxies: Vec<String> = Vec::new(),
        "List of proxy addresses or networks that are trusted to report the client's address, using the Forwarded header, the X-Forwarded-For header or the PROXY protocol.";
    #[serde(deserialize_with = "deserialize_addresses")]
    proxy_protocol: Vec<String> = Vec::new(),
        "List of listeners that use the PROXY protocol. On these listeners, connections from trusted_proxies must \
         start with a PROXY header. Each entry is pbc, pbc_preview, http, https, metrics, grpc, or an address from \
         pbc_listen.";
    #[serde(deserialize_with = "deserialize_bucket_types")]
    bucket_types: BucketTypes = BucketTypes::new(),
        "Bucket types to create and activate at startup. Use a string such as \"carts=set,users=map\", or a table \
         keyed by bucket type name. Each value in the table is either a data type or a table of properties.";
    bucket_types_dir: PathBuf = PathBuf::new(),
        "Directory of NAME.dt files that declare additional bucket types. Each file contains a data type name or JSON properties.";
    refused_riak_config_dir: PathBuf = PathBuf::new(),
        "If this directory contains Riak's configuration files or startup scripts, the server refuses to start instead of ignoring them. The container image sets this to /etc/riak.";
    list_keys_enabled: bool = true,
        "Whether to allow non-streaming key listings (keys=true in Riak's HTTP API).";
    expire_after_ms_default: u64 = 0,
        "Default lifetime of an object, measured from the object's last write. The default applies to buckets of \
         every type, unless the expire_after_ms property overrides it. 0 disables expiry.";
    idempotency_retention_ms: u64 = 3_600_000,
        "How long to remember a write's idempotency key, up to two days. A retry within this time is not applied again.";
    idempotency_keys_max: usize = 2_000_000_000,
        "Maximum number of idempotency keys stored per server, without short-lived ones. At the limit, writes with new \
         idempotency keys are rejected.";
    watchers_max: usize = 8000,
        "Maximum total number of concurrent watches, change feed streams and long polls. Additional requests are \
         rejected. With HTTP/1.1, each of these requests also counts towards connections_max.";
    watch_interval_ms: u32 = 1000,
        "How often to poll a watched object. Polling detects that the object has expired. With Cassandra, polling \
         also detects writes made by other servers. The minimum is 50.";
    search: bool = true,
        "Whether to enable Riak Search. If false, search requests are rejected as in Riak 3, and this server stops updating its search indexes.";
    search_wait_ms: u32 = 15_000,
        "Maximum time that a search query waits for an index to be built, or for a turn in the query queue. The \
         query fails after this time.";
    search_retention_ms: u64 = 3_600_000,
        "How long to keep entries in the change log, from one second to one year. Search indexes are updated from \
         this log, so an index is rebuilt if it lags by more than this time. With Cassandra, the lowest value \
         configured on any server applies.";
    #[serde(deserialize_with = "deserialize_addresses")]
    group_etcd_endpoints: Vec<String> = Vec::new(),
        "List of etcd URLs, such as `http://10.0.0.1:2379`. To join a replication group for Atomix maps, set this \
         key together with group_name and group_member.";
    group_name: String = String::new(),
        "Name of the replication group, which must be the same on all members. Use up to 64 letters, digits, dots, hyphens and underscores.";
    group_member: String = String::new(),
        "Name of this group member, in the same format as group_name. When security is enabled, the name must match \
         the common name in tls_certificate_file.";
    group_cluster: String = String::new(),
        "Name of the cluster that this group belongs to, in the same format as group_name. Groups that use the same \
         cluster name and the same etcd servers serve one set of Atomix maps together.";
    group_partitions: String = String::new(),
        "Partitions that this group serves within its cluster, such as \"1-4\" or \"1,3,5-6\". If empty, the group \
         serves all partitions. The list cannot be changed after the group is created.";
    group_local_objects: bool = false,
        "Whether a group member also serves Riak requests. Riak objects are stored only on this member and are not replicated.";
    group_in_sync_min: usize = 0,
        "Minimum number of members that must be in sync for the group to serve requests, up to 5. If set to 0, \
         groups of three or more members require two in-sync members, and smaller groups require one.";
    group_lease_ms: u32 = 3000,
        "Duration of a member's etcd lease. Must be a whole number of seconds, and at least 2 seconds. Failover after a crash takes about this long.";
    group_lag_ms_max: u32 = 2000,
        "How long writes wait for a slow or unresponsive replica before the replica is marked as out of sync.";
    group_etcd_username: String = String::new(),
        "User name for etcd.";
    group_etcd_password_file: PathBuf = PathBuf::new(),
        "File whose first line is the etcd password.";
    group_etcd_tls_ca_file: PathBuf = PathBuf::new(),
        "CA certificates for verifying etcd servers with https URLs. If empty, the system's CAs are used.";
    group_etcd_tls_certificate_file: PathBuf = PathBuf::new(),
        "Client certificate for etcd.";
    group_etcd_tls_key_file: PathBuf = PathBuf::new(),
        "Private key for group_etcd_tls_certificate_file.";
    archive_url: String = String::new(),
        "Destination for continuous backups of the embedded store: `s3://BUCKET/PREFIX` or `file:///DIR`. If empty, archiving is disabled.";
    archive_interval_ms: u32 = 1000,
        "How often the server uploads new writes to the archive, and how often a standby checks for them. The minimum is 50.";
    archive_retention_ms: u64 = 7 * 24 * 3_600_000,
        "How long the archive keeps data for point-in-time recovery. The minimum is 1000.";
    archive_base_interval_ms: u64 = 24 * 3_600_000,
        "How often to upload a new base backup, if data has changed. The server uploads a base backup sooner if the \
         archived log grows larger than the last base backup. The minimum is 1000.";
    archive_backlog_bytes_max: u64 = 1024 * 1024 * 1024,
        "Maximum disk space in data_dir for writes waiting to be archived. If it is exceeded, the server discards the backlog and uploads a new base backup, leaving a gap in the archive. The minimum is 1 MiB.";
    archive_server_name: String = String::new(),
        "Name that identifies this server in the archive, together with data_dir. Empty means the host name.";
    archive_restore_if_empty: bool = false,
        "Whether an empty store is restored from archive_url at startup.";
    archive_allow_empty_start: bool = false,
        "Whether the server may start with an empty store although the archive is unreachable or has data. Set it for one start only. archive_restore_if_empty takes precedence.";
    archive_s3_endpoint: String = String::new(),
        "URL of the S3 server, such as `http://127.0.0.1:3900`. For virtual-hosted addressing, put `{bucket}` in the host name. Defaults to AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL if set, otherwise to Amazon S3.";
    archive_s3_region: String = String::new(),
        "Region of the S3 bucket. Defaults to AWS_REGION or AWS_DEFAULT_REGION if set, otherwise to us-east-1.";
    archive_s3_credentials_file: PathBuf = PathBuf::new(),
        "Credentials file in the format of `~/.aws/credentials`. The file is reloaded for each request. The server \
         uses the profile named by AWS_PROFILE, or the `default` profile if that variable is unset. If no file is \
         set, the server tries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY first, then AWS_SHARED_CREDENTIALS_FILE.";
    archive_s3_instance_role: bool = false,
        "Whether to obtain S3 credentials from the IAM role of the AWS instance, task or pod.";
    archive_s3_ca_file: PathBuf = PathBuf::new(),
        "CA certificates for verifying the S3 server. If empty, the system's CAs are used.";
    standby_of_archive: String = String::new(),
        "URL of an archive to follow as a standby. The server restores the archive into its empty store and keeps applying new writes from it. The server accepts no writes until you run `ombak promote`.";
    standby_of_history: String = String::new(),
        "ID of the history (backup timeline) that a standby follows if the archive contains several databases or a fork. The standby still follows later failovers.";
    standby_stale_reads: bool = false,
        "Whether a standby or a former primary serves reads to clients, although its data may be out of date. A client that lists several servers can then miss its own writes.";
    standby_without_atomix_maps: bool = false,
        "Whether a standby skips the Atomix maps in the archive. This is useful for a standby on Cassandra, because \
         the Cassandra store does not support Atomix maps.";
}

/// Every key with its meaning, in the order in which they are shown.
pub fn key_docs() -> impl Iterator<Item = (&'static str, &'static str)> {
    KEY_DOCS.iter().copied()
}
