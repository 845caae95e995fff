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
    ($(#[$meta:meta])* $name:ident, $docs:ident; $($(#[serde($($serde:tt)+)])? $key:ident: $type:ty = $default:expr, $doc:literal;)*) => {
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        $(#[$meta])*
        pub struct $name {
            $(#[doc = $doc] $(#[serde($($serde)+)])? pub $key: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($key: $default,)* }
            }
        }

        pub(super) const $docs: &[(&str, &str)] = &[$((stringify!($key), $doc),)*];
    };
}

config_keys! {
    /// The keys of release 0.1.1. [`load`](super::load) has checked the values.
    ///
    /// Programs may build it with a literal, so it gets no new fields. Later keys are in [`ExtraConfig`].
    Config, KEY_DOCS;

    data_dir: PathBuf = PathBuf::from("./ombak-data"),
        "Directory of the store and the control socket. It is created when missing. A relative path starts at the current directory.";
    store: StoreKind = StoreKind::Embedded,
        "Where objects are kept: \"embedded\", in data_dir, or \"cassandra\", in a Cassandra cluster that up to cassandra_servers_max servers share.";
    #[serde(deserialize_with = "deserialize_addresses")]
    cassandra_contact_points: Vec<String> = Vec::new(),
        "Some nodes of the cluster (HOST:PORT): a list, or a comma-separated string.";
    cassandra_datacenter: String = String::new(),
        "The datacenter of the cluster whose nodes are asked.";
    cassandra_keyspace: String = "ombak".to_owned(),
        "The keyspace of the tables.";
    cassandra_replication: String = String::new(),
        "Replicas in each datacenter, such as \"'dc1': 3\". If it is set, a server creates the tables when they are missing; only one server may do that at a time.";
    cassandra_username: String = String::new(),
        "User of the cluster, if it requires a login.";
    cassandra_password_file: PathBuf = PathBuf::new(),
        "File with the user's password in its first line.";
    cassandra_tls_ca_file: PathBuf = PathBuf::new(),
        "Certificates in PEM of the CAs that sign the certificates of the cluster's nodes. If it is set, the server connects to the nodes over TLS.";
    cassandra_tls_certificate_file: PathBuf = PathBuf::new(),
        "Certificate in PEM of this server, followed by its chain, for nodes that require client certificates.";
    cassandra_tls_key_file: PathBuf = PathBuf::new(),
        "The private key of that certificate, in PEM.";
    cassandra_write_deadline_ms: u64 = 5000,
        "How long a write may take. After that time, it is never acknowledged. All servers of a cluster need the same value.";
    cassandra_clock_skew_ms_max: u64 = 250,
        "The greatest difference between the clocks of two servers. A server whose clock differs too much from those of the cluster refuses writes. All servers of a cluster need the same value.";
    cassandra_lease_ms: u64 = 15_000,
        "How long a server may write before it must renew its lease in the cluster. When a server dies, another can take its actor after that time. All servers of a cluster need the same value.";
    cassandra_servers_max: u32 = 256,
        "How many servers may write at the same time.";
    #[serde(deserialize_with = "deserialize_addresses")]
    cassandra_keyspaces_by_n_val: Vec<String> = Vec::new(),
        "Keyspaces for the objects of bucket types with other replication factors, such as \"5=ombak_n5\": a list, or a comma-separated string. A bucket type stays in its keyspace. All servers need the same value.";
    cassandra_datacenters: WritingDatacenters = WritingDatacenters::Single,
        "The datacenters whose servers write: \"single\" for one; \"each\" for all, and each write waits for all of them; \"local\" for all, and each write waits only for its own. All servers need the same value.";
    cassandra_quorum_floor: bool = true,
        "Whether plain objects are read and written with more than half of the replicas even if a request asks for fewer. Without that, acknowledged writes can be lost.";
    cassandra_conditional: ConditionScope = ConditionScope::Server,
        "Where the conditions of a put hold: among the puts of one \"server\", or of the whole \"cluster\". The latter costs two lightweight transactions for each of these puts. All servers need the same value. If the key is not set, the keyspace decides: a new one gets \"cluster\", and one from before 0.3.0 keeps \"server\".";
    #[serde(deserialize_with = "deserialize_addresses")]
    pbc_listen: Vec<String> = vec!["127.0.0.1:8087".to_owned()],
        "Addresses (HOST:PORT) on which Riak clients are served over Protocol Buffers: a list, or a comma-separated string. Port 0 picks a free one.";
    http_listen: String = "127.0.0.1:8098".to_owned(),
        "Address (HOST:PORT) on which Riak clients are served over HTTP, or \"off\". Port 0 picks a free one.";
    https_listen: String = "off".to_owned(),
        "Address (HOST:PORT) on which they are served over HTTPS, with the certificate in tls_certificate_file, or \"off\". Where clients must log in they can do so here only.";
    metrics_listen: String = "off".to_owned(),
        "Address (HOST:PORT) that serves only health and metrics, over HTTP, or \"off\". The other HTTP addresses serve them too.";
    metrics_token_file: PathBuf = PathBuf::new(),
        "File with a token of at least 16 characters. If it is set, metrics are only for clients that send the token (Authorization: Bearer) and, while security is on, for users.";
    #[serde(deserialize_with = "deserialize_addresses")]
    http_allowed_origins: Vec<String> = Vec::new(),
        "Origins whose web pages may read and change data over HTTP, such as `https://example.org`: a list, or a comma-separated string. \"*\" is every page that a browser near this server opens.";
    #[serde(deserialize_with = "deserialize_addresses")]
    http_hosts: Vec<String> = Vec::new(),
        "Names with dots under which clients reach an HTTP listener on a loopback address: a list, or a comma-separated string. Addresses and names without dots need no entry; \"*\" is any name.";
    http_active_content: bool = false,
        "Whether browsers may run pages and scripts that are stored as values.";
    http_headers_max: usize = 1000,
        "Headers of one HTTP request.";
    http_header_size_bytes_max: usize = 128 * 1024,
        "Size of the request line and all headers of one HTTP request, in bytes.";
    grpc_listen: String = "127.0.0.1:5678".to_owned(),
        "Address (HOST:PORT) on which Atomix maps are served over gRPC, or \"off\". Port 0 picks a free one.";
    grpc_advertised: String = String::new(),
        "Address (HOST:PORT) that the partition and cluster services tell gRPC clients; empty means the one that is listened on.";
    grpc_group_name: String = "default".to_owned(),
        "Name of the partition group where a request names none.";
    #[serde(deserialize_with = "deserialize_addresses")]
    grpc_protocols: Vec<String> = Vec::new(),
        "Protocols (NAMESPACE/NAME) whose maps are served: a list, or a comma-separated string. Empty means all.";
    grpc_partition_auto: bool = false,
        "Whether partition 0 in a map's request stands for the one that the key belongs to.";
    tls_certificate_file: PathBuf = PathBuf::new(),
        "Certificate in PEM, followed by its chain. With it and tls_key_file the server speaks TLS.";
    tls_key_file: PathBuf = PathBuf::new(),
        "Key of the certificate, in PEM.";
    tls_ca_file: PathBuf = PathBuf::new(),
        "File or directory with the certificates of the CAs whose client certificates are accepted. They also complete the server's own chain. Ombak's commands and `ombak map backup` trust servers by it.";
    #[serde(deserialize_with = "deserialize_addresses")]
    tls_crl_files: Vec<String> = Vec::new(),
        "Certificate revocation lists (CRLs) in PEM: a list of files, or a comma-separated string. With any, a CA needs a current list for its client certificates to be accepted.";
    tls_required: bool = false,
        "Whether each connection must begin with a TLS handshake; plain HTTP is not served then. Otherwise a client may also begin without, and ask for TLS as Riak's clients do.";
    handshakes_max: usize = 1000,
        "TLS handshakes at a time, over all connections. Further ones wait, and those that take longer than 2 seconds give way to them.";
    authentication_timeout_ms: u32 = 30_000,
        "How long a client that has to log in may take from its connection until it is authenticated, its handshake included.";
    password_hash: PasswordHash = PasswordHash::Pbkdf2,
        "How new passwords are hashed: \"pbkdf2\" as in Riak, or \"argon2id\".";
    password_checks_max: usize = 0,
        "Passwords that are checked at a time; 0 means one less than there are CPUs, and at least one.";
    auth_failures_per_minute_max: u32 = 60,
        "Failed logins of one user from one address in a minute. Above that, the user has one login from there answered every 5 seconds.";
    security_file: PathBuf = PathBuf::new(),
        "File with commands of `ombak security`, one per line, which the first start of a data directory runs.";
    node_name: String = "riak@127.0.0.1".to_owned(),
        "The node name that clients are told.";
    server_version: String = "3.2.0".to_owned(),
        "The Riak version that clients are told: three integers with dots, the first above 0. Clients decide by it which features they use.";
    create_default_types: bool = true,
        "Whether the first start creates and activates the bucket types counters, sets, gsets, hlls and maps.";
    delete_mode: DeleteMode = DeleteMode::After { delay_ms: 3000 },
        "How long a deleted object's tombstone is kept: a number of milliseconds, \"immediate\" or \"keep\".";
    tombstones_waiting_bytes_max: usize = 32 * 1024 * 1024,
        "Memory for tombstones that wait to be reaped, in bytes. The embedded store finds those that do not fit by a search. Over Cassandra, they begin to wait at the next read of their keys.";
    map_op_layout: MapOpLayout = MapOpLayout::Auto,
        "Which wire layout of MapOp is accepted: \"auto\" takes both and tells them apart, \"released\" and \"preview\" refuse the other.";
    ring_size: u32 = 64,
        "Number of partitions that preflists are computed with: a power of two from 8 to 1024.";
    n_val_default: u32 = 3,
        "The n_val of buckets and bucket types that set none.";
    bucket_defaults_n_val: u32 = 0,
        "Replicas of an object in a bucket of the default type; 0 means n_val_default.";
    bucket_defaults_allow_mult: bool = false,
        "Whether a bucket of the default type keeps concurrent values as siblings.";
    bucket_defaults_last_write_wins: bool = false,
        "Whether in a bucket of the default type the last write replaces everything.";
    bucket_defaults_r: Replicas = Replicas::Quorum,
        "Replicas that a read waits for: a number, \"one\", \"quorum\" or \"all\".";
    bucket_defaults_w: Replicas = Replicas::Quorum,
        "Replicas that a write waits for.";
    bucket_defaults_pr: Replicas = Replicas::Number(0),
        "Primary replicas that a read waits for.";
    bucket_defaults_pw: Replicas = Replicas::Number(0),
        "Primary replicas that a write waits for.";
    bucket_defaults_dw: Replicas = Replicas::Quorum,
        "Replicas that have a write on disk before it is answered.";
    bucket_defaults_rw: Replicas = Replicas::Quorum,
        "Replicas that both halves of a delete wait for.";
    bucket_defaults_basic_quorum: bool = false,
        "Whether a majority of \"not found\" ends a read early.";
    bucket_defaults_notfound_ok: bool = true,
        "Whether \"not found\" counts as an answer to a read.";
    bucket_defaults_precommit: String = String::new(),
        "Hooks that must agree to a write, separated by spaces: MODULE:FUNCTION, or the name of a function in JavaScript.";
    bucket_defaults_postcommit: String = String::new(),
        "Hooks that are told of a write, in the same form.";
    list_keys_chunk: usize = 100,
        "Number of keys in one frame of a key listing.";
    list_buckets_chunk: usize = 1000,
        "Number of buckets in one frame of a streamed bucket listing.";
    list_buckets_enabled: bool = true,
        "Whether buckets may be listed in one reply.";
    stream_list_buckets_enabled: bool = true,
        "Whether buckets may be listed as a stream.";
    stream_list_keys_enabled: bool = true,
        "Whether the keys of a bucket may be listed as a stream, or in pages under /v1.";
    secondary_index_enabled: bool = true,
        "Whether index queries may be answered in one reply.";
    stream_secondary_index_enabled: bool = true,
        "Whether index queries may be answered as a stream.";
    index_timeout_ms: u32 = 0,
        "How long an index query or a bucket fold may take if the request names no timeout; 0 means forever.";
    frame_size_bytes_max: usize = 128 * 1024 * 1024,
        "Largest frame that is accepted; at least twice object_size_bytes_max, so that an object too large is refused by name.";
    connections_max: usize = 10_000,
        "Connections served at once; further ones wait.";
    connection_requests_max: usize = 1024,
        "Requests of one connection that may wait for the disk before the server stops reading from it.";
    requests_in_flight_max: usize = 65_536,
        "Requests of all connections that may be in flight or wait for the disk.";
    buffered_bytes_max: usize = 256 * 1024 * 1024,
        "Memory for requests, answers, exports and imports of more than 64 KiB, over all connections, in bytes. What does not fit waits; what is larger than this runs alone. In a small process, the value 268435456 is lowered to an eighth of the memory that the store leaves. Any other is taken as it is.";
    idle_timeout_ms: u32 = 0,
        "How long a connection may be idle before it is closed; 0 means forever, which connection pools expect.";
    keepalive_ms: u32 = 15_000,
        "How long a client may be silent before TCP keepalive probes whether it is still there, in whole seconds; 0 means forever. Work for a client ends when the system reports the connection as broken.";
    frame_timeout_ms: u32 = 300_000,
        "How long a request may take to arrive, from its first byte to its last. Over gRPC it is how long a request may take until it is answered.";
    write_timeout_ms: u32 = 60_000,
        "How long a client may read nothing of a reply that waits for it before its connection is closed.";
    key_size_bytes_max: usize = 65_536,
        "Longest key that an object may be stored under, and longest name of a bucket that may be written to.";
    update_elements_max: usize = 200_000,
        "Members and fields that one update of a data type may name, including those of nested maps. A plain object may have as many links, metadata and index entries, and at least 250000.";
    member_size_bytes_max: usize = 1024 * 1024,
        "Longest member that may be added to a set, gset or hll.";
    field_name_size_bytes_max: usize = 65_536,
        "Longest name that a field of a map may have.";
    update_names_bytes_max: usize = 64 * 1024 * 1024,
        "Bytes that the names of the fields around an update's members and fields may take. They count once for each member and field. Half of this is the limit for the names of type, bucket, key and index of a plain object, counted for each index entry.";
    context_actors_max: usize = 4096,
        "Actors that the causal context of a request may name. An object has one for each data directory that has written to it.";
    object_size_bytes_max: usize = 50 * 1024 * 1024,
        "Largest object that may be stored, in the size that it has in Riak: with siblings, metadata and clock.";
    object_size_bytes_warn: usize = 5 * 1024 * 1024,
        "Size above which storing an object is logged as a warning.";
    siblings_max: usize = 100,
        "Siblings that an object may have at most.";
    siblings_warn: usize = 25,
        "Number of siblings above which storing an object is logged as a warning.";
    map_depth_max: usize = 32,
        "How deep maps may be nested, from 1 to 48.";
    mapreduce_enabled: bool = true,
        "Whether MapReduce jobs are accepted.";
    mapreduce_timeout_ms_max: u64 = 86_400_000,
        "How long a MapReduce job may take, whatever it asks for.";
    mapreduce_inputs_max: usize = 10_000_000,
        "Inputs that a MapReduce job may have, listed ones included.";
    mapreduce_memory_bytes_max: usize = 256 * 1024 * 1024,
        "Memory that the results between the phases of one MapReduce job may take, in bytes. Large jobs that run at once share it, and as much again for their inputs and arguments.";
    mapreduce_terms_max: usize = 2_000_000,
        "Values that one MapReduce job may consist of, and one batch of results of a JavaScript function.";
    mapreduce_depth_max: usize = 64,
        "Phases that a MapReduce job may have, and how deep its Erlang terms may be nested, from 1 to 128.";
    mapreduce_map_tasks_max: usize = 8,
        "Tasks that read and map the objects of one MapReduce job at the same time.";
    mapreduce_javascript: bool = false,
        "Whether phases in JavaScript run, as in Riak 2. Otherwise they are refused, as in Riak 3.";
    mapreduce_javascript_engines_max: usize = 8,
        "JavaScript engines that run at the same time, over all jobs.";
    mapreduce_javascript_memory_bytes_max: usize = 64 * 1024 * 1024,
        "Memory that a JavaScript engine may take.";
    mapreduce_javascript_timeout_ms_max: u64 = 5_000,
        "How long a JavaScript function may run on one batch: at most 64 objects of a map phase, or the gathered inputs of a reduce phase.";
    map_partitions: u32 = 8,
        "Number of partitions of the Atomix maps, from 1 to 1024. It cannot change once the data directory holds maps.";
    map_key_size_bytes_max: usize = 65_536,
        "Longest key of an Atomix map.";
    map_value_size_bytes_max: usize = 3 * 1024 * 1024,
        "Largest value in an Atomix map.";
    map_name_size_bytes_max: usize = 4096,
        "Longest of the four names in the header of a map's request.";
    map_tombstone_retention_ms: u64 = 86_400_000,
        "How long the tombstone of an Atomix key is kept, counted while the server runs. A standby that missed a purged tombstone is compared key by key.";
    grpc_message_size_bytes_max: usize = 4 * 1024 * 1024,
        "Largest gRPC message that is accepted; it holds the largest value with its key and names.";
    grpc_connections_max: usize = 1000,
        "gRPC connections served at once; further ones wait.";
    grpc_streams_per_connection_max: u32 = 256,
        "Requests and streams that one gRPC connection may have open; further ones wait.";
    grpc_requests_in_flight_max: usize = 1024,
        "gRPC requests in flight, over all connections; further ones wait.";
    grpc_open_streams_max: usize = 256,
        "Open backup, partition and cluster streams, over all connections; further ones are refused.";
    grpc_backup_entries_max: usize = 1024,
        "Entries that one request of a Backup stream may have.";
    grpc_backup_requests_in_flight_max: usize = 64,
        "Requests of one Backup stream that are in flight; further ones wait.";
    request_timeout_ms_default: u32 = 60_000,
        "How long a write waits for its turn at an object, and a read for its memory, if the request names no timeout.";
    slow_request_ms: u32 = 1000,
        "Requests that take longer than this to answer are logged, with the rows that they read and wrote; 0 means none.";
    shutdown_delay_ms: u32 = 0,
        "How long the server still serves clients after it was told to stop. Meanwhile `/readyz` says that it is not ready, so that load balancers send new clients elsewhere.";
    access_log: bool = false,
        "Whether every request is logged when its answer leaves, with its client, its bucket, its outcome and its time.";
    drain_timeout_ms: u64 = 10_000,
        "How long requests in flight may take to finish when the server is told to stop.";
    durability: Durability = Durability::Fsync,
        "When a write is answered: \"fsync\", once it is on disk; \"relaxed:MS\", at once, so that a power failure may lose the writes of the last MS milliseconds.";
    store_memory_bytes_max: u64 = 0,
        "Memory that the store may take for memtables, the block cache, filters and indexes, in bytes. 0 means a quarter of the machine's memory, or of the cgroup's limit or of ulimit -d.";
    cache_size_bytes: u64 = 0,
        "The part of store_memory_bytes_max for the block cache, in bytes. 0 means what the other parts leave.";
    log: String = "info,fjall=warn,lsm_tree=warn,lsm_tree::compaction=off,scylla=warn,scylla::client::session_builder=error,scylla::cluster::metadata=off".to_owned(),
        "What is logged: a level, or directives such as \"info,ombak::session=debug\". Without a bare level, other modules keep the default, which leaves out routine flushes and compactions.";
    log_format: LogFormat = LogFormat::Text,
        "How a log line looks: \"text\" or \"json\".";
    otlp_endpoint: String = String::new(),
        "URL of a collector that gets the spans of requests with OTLP over gRPC, such as `http://127.0.0.1:4317`. Empty means none. With https, the collector's certificate must come from a CA in tls_ca_file, or from one that the system trusts if that is not set.";
    otlp_sample_one_in: u32 = 1,
        "Of the requests that belong to no trace of their client, one in this many starts a trace. All others follow the choice of their client.";
    worker_threads: usize = 0,
        "Threads that serve requests; 0 means one per CPU.";
}

config_keys! {
    /// The keys that [`Config`] does not have. Each new key goes here.
    #[non_exhaustive]
    ExtraConfig, EXTRA_KEY_DOCS;

    pbc_preview_listen: String = "off".to_owned(),
        "Address (HOST:PORT) of a further listener for Protocol Buffers, which reads every MapOp in the preview layout, or \"off\".";
    #[serde(deserialize_with = "deserialize_addresses")]
    trusted_proxies: Vec<String> = Vec::new(),
        "Addresses or networks of the proxies whose Forwarded, X-Forwarded-For and PROXY protocol name the client: a list, or a comma-separated string.";
    #[serde(deserialize_with = "deserialize_addresses")]
    proxy_protocol: Vec<String> = Vec::new(),
        "Listeners on which trusted_proxies must begin with the PROXY protocol: pbc, pbc_preview, http, https, metrics, grpc, or single addresses of pbc_listen. A list, or a comma-separated string.";
    #[serde(deserialize_with = "deserialize_bucket_types")]
    bucket_types: BucketTypes = BucketTypes::new(),
        "Bucket types that each start creates and activates: a table of names, each with a data type or a table of properties, or a string such as \"carts=set,users=map\".";
    bucket_types_dir: PathBuf = PathBuf::new(),
        "Directory whose files NAME.dt declare further bucket types. Each holds a data type, or properties as JSON.";
    list_keys_enabled: bool = true,
        "Whether the keys of a bucket may be listed in one answer, with keys=true in Riak's HTTP API.";
    expire_after_ms_default: u64 = 0,
        "Objects expire this long after their last write, in every bucket of every type that does not set the property expire_after_ms. 0 means never.";
    idempotency_retention_ms: u64 = 3_600_000,
        "How long the idempotency key of a write is kept, up to two days. A retry within this time has no further effect.";
    idempotency_keys_max: usize = 20_000_000,
        "Idempotency keys that a server may have stored. Beyond this, writes with new keys are refused.";
    watchers_max: usize = 8000,
        "Watches, and streams and long polls of change feeds, at once; further ones are refused. Over HTTP/1.1, each takes one of connections_max.";
    watch_interval_ms: u32 = 1000,
        "How often a watched object is read to find changes by other servers over Cassandra, and its expiry. At least 50.";
    search: bool = true,
        "Whether Riak Search is served. Without it, its requests are unknown as in Riak 3, and this server does not update its indexes.";
    search_wait_ms: u32 = 15_000,
        "How long a search query waits for an index that is not complete, and then for its turn, before it gets an error.";
    search_retention_ms: u64 = 3_600_000,
        "How long the names of written objects are kept for search indexes, from a second to a year. An index that falls further behind is built anew. Over Cassandra, the lowest value of all servers counts.";
    #[serde(deserialize_with = "deserialize_addresses")]
    group_etcd_endpoints: Vec<String> = Vec::new(),
        "URLs of an etcd cluster, such as `http://10.0.0.1:2379`: a list, or a comma-separated string. With group_name and group_member, the server is a member of a group that replicates the Atomix maps.";
    group_name: String = String::new(),
        "Name of the group, the same on all members: up to 64 letters, digits, dots, hyphens and underscores.";
    group_member: String = String::new(),
        "Name of this member, in the same form. With security on, it is the common name in tls_certificate_file.";
    group_cluster: String = String::new(),
        "Name of a cluster, in the same form. Groups with the same one and the same etcd serve one set of Atomix maps.";
    group_partitions: String = String::new(),
        "The partitions of this group in its cluster, such as \"1-4\" or \"1,3,5-6\". Empty means all. They cannot change once the group is founded.";
    group_local_objects: bool = false,
        "Whether a member also serves Riak's requests. Their objects stay on this member alone.";
    group_in_sync_min: usize = 0,
        "Members that must be in sync for the group to serve, up to 5. 0 means 2 in a group of three or more, and otherwise 1.";
    group_lease_ms: u32 = 3000,
        "How long etcd keeps a member that it does not hear from, in whole seconds from 2 on. A failover after a crash takes about as long.";
    group_lag_ms_max: u32 = 2000,
        "How long writes wait for a replica that is slow or unresponsive, before it is no longer in sync.";
    group_etcd_username: String = String::new(),
        "User to log in as at etcd.";
    group_etcd_password_file: PathBuf = PathBuf::new(),
        "File with that user's password in its first line.";
    group_etcd_tls_ca_file: PathBuf = PathBuf::new(),
        "CAs that may sign the certificates of etcd, for URLs with https. Empty means those of the system.";
    group_etcd_tls_certificate_file: PathBuf = PathBuf::new(),
        "Client certificate for etcd.";
    group_etcd_tls_key_file: PathBuf = PathBuf::new(),
        "Key of that certificate.";
    archive_url: String = String::new(),
        "Where the server keeps a continuous backup of the embedded store: `s3://BUCKET/PREFIX` or `file:///DIR`. Empty means nowhere.";
    archive_interval_ms: u32 = 1000,
        "How often new writes go to the archive, and how often a standby looks for them. At least 50.";
    archive_retention_ms: u64 = 7 * 24 * 3_600_000,
        "How far back the archive can restore. At least 1000.";
    archive_base_interval_ms: u64 = 24 * 3_600_000,
        "How often the archive gets a new base, if there were writes. It gets one sooner when its log has outgrown the last one. At least 1000.";
    archive_backlog_bytes_max: u64 = 1024 * 1024 * 1024,
        "Disk space in data_dir for writes that the archive still lacks, in bytes. Beyond that they are dropped, and the archive gets a gap and a new base. At least 1 MiB.";
    archive_restore_if_empty: bool = false,
        "Whether an empty store is restored from archive_url at startup. Such a server does not start while the archive is unreachable.";
    archive_allow_empty_start: bool = false,
        "Whether the server may start with an empty store although the archive has data from the same host and path. Set it for one start only. archive_restore_if_empty takes precedence.";
    archive_s3_endpoint: String = String::new(),
        "URL of the S3 server, such as `http://127.0.0.1:3900`. For virtual-hosted addressing, put `{bucket}` in the host name. Empty means that in AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL, or else Amazon's.";
    archive_s3_region: String = String::new(),
        "Region of the bucket. Empty means that in AWS_REGION or AWS_DEFAULT_REGION, or else us-east-1.";
    archive_s3_credentials_file: PathBuf = PathBuf::new(),
        "File in the form of `~/.aws/credentials`, with the profile in AWS_PROFILE or `default`. It is read again for each request. Empty means AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or else the file in AWS_SHARED_CREDENTIALS_FILE.";
    archive_s3_instance_role: bool = false,
        "Whether the credentials come from the role of the instance, task or pod in AWS.";
    archive_s3_ca_file: PathBuf = PathBuf::new(),
        "CAs that may sign the certificate of the S3 server. Empty means those of the system.";
    standby_of_archive: String = String::new(),
        "URL of an archive. An empty store is restored from it, follows it, and takes no writes until `ombak promote`.";
    standby_of_history: String = String::new(),
        "The history to begin with, if that archive has several.";
    standby_without_atomix_maps: bool = false,
        "Whether a standby leaves out the Atomix maps, which Cassandra cannot hold.";
}

/// Every key of [`Config`] with its meaning, in the order in which they are shown.
pub fn key_docs() -> &'static [(&'static str, &'static str)] {
    KEY_DOCS
}

pub(super) fn all_key_docs() -> impl Iterator<Item = (&'static str, &'static str)> {
    KEY_DOCS.iter().chain(EXTRA_KEY_DOCS).copied()
}
