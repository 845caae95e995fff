//! Turns the configuration into the options of each module, with one function per module.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::machine::memory_bytes;
use crate::admin::config::{
    ConditionScope, Config, DeleteMode, Durability, MapOpLayout, Replicas, Settings, WritingDatacenters,
};
use crate::api::grpc::GrpcOptions;
use crate::api::http::HttpOptions;
use crate::api::pbc::message::map_op::MapOpLayoutOption;
use crate::api::pbc::service::ServiceOptions;
use crate::api::pbc::session::SessionOptions;
use crate::api::riak::{IndexQueries, Listings};
use crate::domain::atomix::Partitions;
use crate::domain::datatype::limits::UpdateLimits;
use crate::domain::dot::ActorId;
use crate::domain::object::ObjectLimits;
use crate::domain::props::{Hook, ModFun, Property, PropsChange};
use crate::domain::quorum::Quorum;
use crate::engine::atomix::MapOptions;
use crate::engine::{self, EngineOptions, ExpiryOptions, WatchOptions};
use crate::mapreduce::{JavaScript, JavaScriptLimits, MapReduceOptions};
use crate::store::cassandra::CassandraOptions;
use crate::store::embedded::{self, EmbeddedOptions, Idleness, MemoryShares};
use crate::store::used_keys::KeyLimits;
use crate::support::budget::{MemoryBudget, affordable_bytes};

const OFFLINE_CACHE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The memory that the store may take, in bytes.
pub(crate) fn store_memory_bytes(config: &Config) -> u64 {
    match config.store_memory_bytes_max {
        0 => (memory_bytes() / 4).max(MemoryShares::MEMORY_BYTES_MIN),
        memory_bytes_max => memory_bytes_max,
    }
}

/// The memory for large requests and answers.
pub(super) fn budget(config: &Config) -> MemoryBudget {
    let (process_bytes, store_bytes) = (memory_bytes(), store_memory_bytes(config));
    let bytes_max = match config.buffered_bytes_max {
        default if default == Config::default().buffered_bytes_max => {
            default.min(affordable_bytes(process_bytes, store_bytes))
        }
        chosen => chosen,
    };
    MemoryBudget::new(bytes_max).in_process_of(process_bytes, store_bytes)
}

/// The store's options. A new data directory gets the identity `actor`.
pub(crate) fn store_options(config: &Config, actor: ActorId, idleness: Arc<Idleness>) -> EmbeddedOptions {
    let cache_bytes = (config.cache_size_bytes > 0).then_some(config.cache_size_bytes);
    let shares = MemoryShares::of(store_memory_bytes(config), cache_bytes);
    EmbeddedOptions {
        cache_size_bytes: shares.cache_bytes,
        recent_size_bytes_max: usize::try_from(shares.recent_bytes).unwrap_or(usize::MAX),
        rest_size_bytes: shares.rest_bytes,
        durability: match config.durability {
            Durability::Fsync => embedded::Durability::Fsync,
            Durability::Relaxed { interval_ms } => embedded::Durability::Relaxed(ms(interval_ms)),
        },
        unflushed_size_bytes_max: usize::try_from(shares.unflushed_bytes).unwrap_or(usize::MAX),
        idleness: Some(idleness),
        ..EmbeddedOptions::new(config.data_dir.clone(), actor)
    }
}

/// The options of the Cassandra store. `holder` is a random number that identifies this process.
pub(crate) fn cassandra_options(config: &Config, holder: u128) -> CassandraOptions {
    CassandraOptions {
        write_deadline: ms(config.cassandra_write_deadline_ms),
        clock_skew_max: ms(config.cassandra_clock_skew_ms_max),
        lease: ms(config.cassandra_lease_ms),
        slots_max: config.cassandra_servers_max,
        // Other datacenters catch up by reading from a quorum, which could miss a write that only one replica has.
        quorum_floor: config.cassandra_quorum_floor || config.cassandra_datacenters == WritingDatacenters::Local,
        claims: config.cassandra_conditional == ConditionScope::Cluster,
        ..CassandraOptions::new(holder)
    }
}

/// The options of connections that speak Riak's protocol.
pub(crate) fn session_options(config: &Config) -> SessionOptions {
    SessionOptions {
        frame_size_bytes_max: config.frame_size_bytes_max,
        connection_requests_max: config.connection_requests_max,
        idle_timeout: ms_unless_0(config.idle_timeout_ms),
        frame_timeout: ms(config.frame_timeout_ms),
        write_timeout: ms(config.write_timeout_ms),
        slow_request: ms_unless_0(config.slow_request_ms),
        access_log: config.access_log,
    }
}

/// The engine's options.
pub fn engine_options(config: &Config) -> EngineOptions {
    EngineOptions {
        expiry: ExpiryOptions {
            after_default: Duration::from_millis(config.expire_after_ms_default),
            ..ExpiryOptions::default()
        },
        key_limits: KeyLimits {
            retention: Duration::from_millis(config.idempotency_retention_ms),
            keys_max: config.idempotency_keys_max,
        },
        budget: budget(config),
        delete_mode: match config.delete_mode {
            DeleteMode::After { delay_ms } => engine::DeleteMode::After(ms(delay_ms)),
            DeleteMode::Immediate => engine::DeleteMode::After(Duration::ZERO),
            DeleteMode::Keep => engine::DeleteMode::Keep,
        },
        tombstones_waiting_bytes_max: config.tombstones_waiting_bytes_max,
        object_limits: ObjectLimits {
            siblings_max: config.siblings_max,
            object_size_bytes_max: config.object_size_bytes_max,
        },
        object_warnings: ObjectLimits {
            siblings_max: config.siblings_warn,
            object_size_bytes_max: config.object_size_bytes_warn,
        },
        key_size_bytes_max: config.key_size_bytes_max,
        context_actors_max: config.context_actors_max,
        update_limits: UpdateLimits {
            elements_max: config.update_elements_max,
            member_size_bytes_max: config.member_size_bytes_max,
            field_name_size_bytes_max: config.field_name_size_bytes_max,
            names_size_bytes_max: config.update_names_bytes_max,
        },
        n_val_default: config.n_val_default,
        bucket_defaults: bucket_defaults(config),
        create_default_types: config.create_default_types,
        request_timeout_default: ms(config.request_timeout_ms_default),
    }
}

/// The options for watches.
pub(super) fn watch_options(settings: &Settings) -> WatchOptions {
    WatchOptions::new(Duration::from_millis(settings.config.watch_interval_ms.into()), settings.config.watchers_max)
}

/// The properties of the default type.
fn bucket_defaults(config: &Config) -> PropsChange {
    let quorum = |replicas: Replicas| match replicas {
        Replicas::Number(number) => Quorum(number),
        Replicas::One => Quorum::ONE,
        Replicas::Quorum => Quorum::QUORUM,
        Replicas::All => Quorum::ALL,
    };
    let bytes = |text: &str| Bytes::from(text.to_owned());
    let hook = |text: &str| match text.split_once(':') {
        Some((module, function)) => Hook::ModFun(ModFun { module: bytes(module), function: bytes(function) }),
        None => Hook::Name(bytes(text)),
    };
    let hooks = |text: &str| text.split_whitespace().map(hook).collect();
    let n_val = if config.bucket_defaults_n_val > 0 { config.bucket_defaults_n_val } else { config.n_val_default };
    let properties = vec![
        Property::NVal(n_val),
        Property::AllowMult(config.bucket_defaults_allow_mult),
        Property::LastWriteWins(config.bucket_defaults_last_write_wins),
        Property::R(quorum(config.bucket_defaults_r)),
        Property::W(quorum(config.bucket_defaults_w)),
        Property::Pr(quorum(config.bucket_defaults_pr)),
        Property::Pw(quorum(config.bucket_defaults_pw)),
        Property::Dw(quorum(config.bucket_defaults_dw)),
        Property::Rw(quorum(config.bucket_defaults_rw)),
        Property::BasicQuorum(config.bucket_defaults_basic_quorum),
        Property::NotfoundOk(config.bucket_defaults_notfound_ok),
        Property::Precommit(hooks(&config.bucket_defaults_precommit)),
        Property::Postcommit(hooks(&config.bucket_defaults_postcommit)),
    ];
    PropsChange { properties }
}

/// The options of the Atomix maps.
pub fn map_options(config: &Config) -> MapOptions {
    let protocol = |text: &String| {
        let (namespace, name) = text.split_once('/').unwrap_or((text, ""));
        (namespace.to_owned().into(), name.to_owned().into())
    };
    MapOptions {
        // The configuration is checked, so the number is not 0.
        partitions: Partitions::new(NonZeroU32::new(config.map_partitions).unwrap_or(NonZeroU32::MIN)),
        protocols: config.grpc_protocols.iter().map(protocol).collect(),
        key_size_bytes_max: config.map_key_size_bytes_max,
        value_size_bytes_max: config.map_value_size_bytes_max,
        name_size_bytes_max: config.map_name_size_bytes_max,
        tombstone_retention: ms(config.map_tombstone_retention_ms),
        request_timeout: ms(config.request_timeout_ms_default),
    }
}

/// The options of the HTTP front end.
pub(crate) fn http_options(config: &Config) -> HttpOptions {
    HttpOptions {
        body_size_bytes_max: config.frame_size_bytes_max,
        request_timeout: ms(config.frame_timeout_ms),
        write_timeout: ms(config.write_timeout_ms),
        idle_timeout: ms_unless_0(config.idle_timeout_ms),
        login_timeout: ms(config.authentication_timeout_ms),
        headers_max: config.http_headers_max,
        header_size_bytes_max: config.http_header_size_bytes_max,
        allowed_origins: config.http_allowed_origins.clone(),
        hosts: config.http_hosts.clone(),
        active_content: config.http_active_content,
        slow_request: ms_unless_0(config.slow_request_ms),
        access_log: config.access_log,
    }
}

/// The options of the gRPC front end.
pub(crate) fn grpc_options(config: &Config) -> GrpcOptions {
    let advertised = config.grpc_advertised.rsplit_once(':');
    GrpcOptions {
        group_name: config.grpc_group_name.clone(),
        namespace: String::new(),
        member_name: config.node_name.clone(),
        advertised: advertised.and_then(|(host, port)| Some((host.to_owned(), port.parse().ok()?))),
        partition_auto: config.grpc_partition_auto,
        message_size_bytes_max: config.grpc_message_size_bytes_max,
        requests_in_flight_max: config.grpc_requests_in_flight_max,
        streams_per_connection_max: config.grpc_streams_per_connection_max,
        connections_max: config.grpc_connections_max,
        open_streams_max: config.grpc_open_streams_max,
        entries_per_request_max: config.grpc_backup_entries_max,
        backup_requests_in_flight_max: config.grpc_backup_requests_in_flight_max,
        request_timeout: ms(config.frame_timeout_ms),
        drain_timeout: ms(config.drain_timeout_ms),
        slow_request: ms_unless_0(config.slow_request_ms),
        access_log: config.access_log,
    }
}

/// The options of the service that answers Riak's requests.
pub(crate) fn service_options(config: &Config) -> ServiceOptions {
    ServiceOptions {
        node_name: config.node_name.clone().into(),
        server_version: config.server_version.clone().into(),
        map_op_layout: match config.map_op_layout {
            MapOpLayout::Auto => MapOpLayoutOption::Auto,
            MapOpLayout::Released => MapOpLayoutOption::Released,
            MapOpLayout::Preview => MapOpLayoutOption::Preview,
        },
        map_depth_max: config.map_depth_max,
        ring_size: config.ring_size,
        reply_size_bytes_max: config.frame_size_bytes_max,
        list_keys_chunk: config.list_keys_chunk,
        list_buckets_chunk: config.list_buckets_chunk,
        listings: Listings {
            buckets: config.list_buckets_enabled,
            buckets_stream: config.stream_list_buckets_enabled,
            keys: config.stream_list_keys_enabled,
        },
        index_queries: IndexQueries {
            whole: config.secondary_index_enabled,
            stream: config.stream_secondary_index_enabled,
            timeout_default: ms_unless_0(config.index_timeout_ms),
        },
        map_reduce: map_reduce_options(config),
    }
}

fn map_reduce_options(config: &Config) -> MapReduceOptions {
    let javascript = JavaScriptLimits {
        batch_timeout: ms(config.mapreduce_javascript_timeout_ms_max),
        memory_bytes_max: config.mapreduce_javascript_memory_bytes_max,
        terms_max: config.mapreduce_terms_max,
        interpreters_max: config.mapreduce_javascript_engines_max,
    };
    MapReduceOptions {
        enabled: config.mapreduce_enabled,
        timeout_max: ms(config.mapreduce_timeout_ms_max),
        inputs_max: config.mapreduce_inputs_max,
        intermediate_bytes_max: config.mapreduce_memory_bytes_max,
        terms_max: config.mapreduce_terms_max,
        depth_max: config.mapreduce_depth_max,
        map_tasks_max: config.mapreduce_map_tasks_max,
        javascript: config.mapreduce_javascript.then(|| JavaScript::new(javascript)),
    }
}

fn ms(milliseconds: impl Into<u64>) -> Duration {
    Duration::from_millis(milliseconds.into())
}

/// A time of which 0 means none.
fn ms_unless_0(milliseconds: u32) -> Option<Duration> {
    (milliseconds > 0).then(|| ms(milliseconds))
}

/// The options of the embedded store for a command, which reads most blocks only once.
pub(crate) fn offline_store_options(config: &Config) -> Result<EmbeddedOptions, getrandom::Error> {
    let store = store_options(config, ActorId(getrandom::u64()?), Arc::new(Idleness::new(0)));
    Ok(EmbeddedOptions { cache_size_bytes: store.cache_size_bytes.min(OFFLINE_CACHE_BYTES_MAX), ..store })
}
