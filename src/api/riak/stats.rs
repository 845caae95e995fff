//! Riak's statistics with all their names. Numbers without a counterpart in Ombak are 0.

use bytes::Bytes;
use serde_json::{Map, Value, json};

use super::ServiceOptions;
use crate::support::erlang::print;
use crate::support::telemetry::histogram::Distribution;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::operation::Operation;
use crate::support::telemetry::process::Machine;
use crate::support::telemetry::tally::{self, Event, Tally, Task};
use crate::support::telemetry::{measure, metrics, traffic};

const GETS: &[Operation] =
    &[Operation::Get, Operation::GetCounter, Operation::GetSet, Operation::GetMap, Operation::GetHll];
const PUTS: &[Operation] =
    &[Operation::Put, Operation::PutCounter, Operation::PutSet, Operation::PutMap, Operation::PutHll];

/// The statistics in `RATES` that count operations.
const COUNTED: [(&str, &[Operation]); 16] = [
    ("node_gets", GETS),
    ("node_gets_counter", &[Operation::GetCounter]),
    ("node_gets_hll", &[Operation::GetHll]),
    ("node_gets_map", &[Operation::GetMap]),
    ("node_gets_set", &[Operation::GetSet]),
    ("node_puts", PUTS),
    ("node_puts_counter", &[Operation::PutCounter]),
    ("node_puts_hll", &[Operation::PutHll]),
    ("node_puts_map", &[Operation::PutMap]),
    ("node_puts_set", &[Operation::PutSet]),
    ("vnode_gets", GETS),
    ("vnode_puts", PUTS),
    ("vnode_counter_update", &[Operation::PutCounter]),
    ("vnode_hll_update", &[Operation::PutHll]),
    ("vnode_map_update", &[Operation::PutMap]),
    ("vnode_set_update", &[Operation::PutSet]),
];

/// The statistics in `RATES` that count events.
const EVENTS: [(&str, Event); 6] = [
    ("consistent_gets", Event::ConsistentGet),
    ("consistent_puts", Event::ConsistentPut),
    ("vnode_index_writes", Event::IndexWrite),
    ("vnode_index_writes_postings", Event::EntryAdded),
    ("vnode_index_deletes", Event::IndexDelete),
    ("vnode_index_deletes_postings", Event::EntryRemoved),
];

/// The statistics in `SPREADS` with the durations of writes, including the wait for the disk.
const ANSWERED: [(&str, &[Operation]); 5] = [
    ("node_put_fsm_time", PUTS),
    ("node_put_fsm_counter_time", &[Operation::PutCounter]),
    ("node_put_fsm_hll_time", &[Operation::PutHll]),
    ("node_put_fsm_map_time", &[Operation::PutMap]),
    ("node_put_fsm_set_time", &[Operation::PutSet]),
];

/// The statistics in `SPREADS` with the durations of operations, without the wait for the disk.
const WORKED: [(&str, &[Operation]); 11] = [
    ("node_get_fsm_time", GETS),
    ("node_get_fsm_counter_time", &[Operation::GetCounter]),
    ("node_get_fsm_hll_time", &[Operation::GetHll]),
    ("node_get_fsm_map_time", &[Operation::GetMap]),
    ("node_get_fsm_set_time", &[Operation::GetSet]),
    ("vnode_get_fsm_time", GETS),
    ("vnode_put_fsm_time", PUTS),
    ("vnode_counter_update_time", &[Operation::PutCounter]),
    ("vnode_hll_update_time", &[Operation::PutHll]),
    ("vnode_map_update_time", &[Operation::PutMap]),
    ("vnode_set_update_time", &[Operation::PutSet]),
];

/// Times and sizes. Each is shown as its mean, median, maximum, and 95th and 99th percentile.
const SPREADS: &str = "consistent_get_objsize consistent_get_time consistent_put_objsize consistent_put_time counter_actor_counts \
    hll_bytes index_fsm_results index_fsm_time map_actor_counts node_get_fsm_counter_objsize \
    node_get_fsm_counter_siblings node_get_fsm_counter_time node_get_fsm_hll_objsize node_get_fsm_hll_siblings \
    node_get_fsm_hll_time node_get_fsm_map_objsize node_get_fsm_map_siblings node_get_fsm_map_time \
    node_get_fsm_objsize node_get_fsm_set_objsize node_get_fsm_set_siblings node_get_fsm_set_time \
    node_get_fsm_siblings node_get_fsm_time node_put_fsm_counter_time node_put_fsm_hll_time node_put_fsm_map_time \
    node_put_fsm_set_time node_put_fsm_time object_counter_merge_time object_hll_merge_time object_map_merge_time \
    object_merge_time object_set_merge_time set_actor_counts vnode_counter_update_time vnode_get_fsm_time \
    vnode_head_fsm_time vnode_hll_update_time vnode_map_update_time vnode_put_fsm_time vnode_set_update_time \
    write_once_put_objsize write_once_put_time";

/// Counts of the last minute. The counts since the start have the suffix `_total`.
const RATES: &str = "consistent_gets consistent_puts hll_bytes list_fsm_create list_fsm_create_error ngrfetch_nofetch \
    ngrfetch_prefetch ngrfetch_tofetch ngrrepl_empty ngrrepl_error ngrrepl_object ngrrepl_srcdiscard \
    node_get_fsm_errors node_get_fsm_rejected node_gets node_gets_counter node_gets_hll node_gets_map node_gets_set \
    node_put_fsm_rejected node_puts node_puts_counter node_puts_hll node_puts_map node_puts_set object_counter_merge \
    object_hll_merge object_map_merge object_merge object_set_merge pbc_connects read_repairs read_repairs_counter \
    read_repairs_hll read_repairs_map read_repairs_set rings_reconciled skipped_read_repairs \
    tictacaae_branch_compare tictacaae_bucket tictacaae_clock_compare tictacaae_error tictacaae_exchange \
    tictacaae_modtime tictacaae_not_supported tictacaae_root_compare tictacaae_timeout vnode_counter_update \
    vnode_gets vnode_heads vnode_hll_update vnode_index_deletes vnode_index_deletes_postings vnode_index_reads \
    vnode_index_refreshes vnode_index_writes vnode_index_writes_postings vnode_map_update vnode_puts \
    vnode_set_update write_once_puts";

/// Counts with the suffixes `_one` and `_count`.
const STEPS: &str = "pipeline_create pipeline_create_error read_repairs_fallback_notfound read_repairs_fallback_outofdate \
    read_repairs_primary_notfound read_repairs_primary_outofdate search_index_fail search_index_throughput search_query_fail \
    search_query_throughput";

/// The durations of Riak Search. They are 0: the metrics have the figures of search.
const SEARCH: &str = "search_index_latency search_query_latency";

/// Names without a suffix.
const ALONE: &str = "clusteraae_fsm_active clusteraae_fsm_create clusteraae_fsm_create_error converge_delay_last converge_delay_max \
    converge_delay_mean converge_delay_min coord_local_soft_loaded_total coord_local_unloaded_total \
    coord_redir_least_loaded_total coord_redir_loaded_local_total coord_redir_unloaded_total coord_redirs_total \
    cpu_avg1 cpu_avg15 cpu_avg5 dropped_vnode_requests_total dropped_vnode_requests_totals executing_mappers gossip_received handoff_timeouts \
    ignored_gossip_total index_fsm_active index_fsm_complete index_fsm_create index_fsm_create_error \
    late_put_fsm_coordinator_ack leveldb_read_block_error list_fsm_active mem_allocated mem_total memory_atom \
    memory_atom_used memory_binary memory_code memory_ets memory_processes memory_processes_used memory_system \
    memory_total node_get_fsm_active node_get_fsm_active_60s node_get_fsm_in_rate node_get_fsm_out_rate \
    node_get_fsm_rejected_60s node_put_fsm_active node_put_fsm_active_60s node_put_fsm_in_rate node_put_fsm_out_rate \
    node_put_fsm_rejected_60s pbc_active pipeline_active postcommit_fail precommit_fail rebalance_delay_last \
    rebalance_delay_max rebalance_delay_mean rebalance_delay_min rejected_handoffs riak_kv_vnodeq_max \
    riak_kv_vnodeq_mean riak_kv_vnodeq_median riak_kv_vnodeq_min riak_kv_vnodeq_total riak_kv_vnodes_running \
    riak_pipe_vnodeq_max riak_pipe_vnodeq_mean riak_pipe_vnodeq_median riak_pipe_vnodeq_min riak_pipe_vnodeq_total \
    riak_pipe_vnodes_running search_queue_capacity search_queue_total_length soft_loaded_vnode_mbox_total sys_monitor_count sys_port_count \
    sys_process_count sys_thread_pool_size tictacaae_queue_microsec__max tictacaae_queue_microsec_mean \
    ttaaefs_allcheck_total ttaaefs_daycheck_total ttaaefs_fail_time_100 ttaaefs_fail_total ttaaefs_hourcheck_total \
    ttaaefs_nosync_time_100 ttaaefs_nosync_total ttaaefs_rangecheck_total ttaaefs_snk_ahead_total \
    ttaaefs_src_ahead_total ttaaefs_sync_time_100 ttaaefs_sync_total vnode_mbox_check_timeout_total \
    worker_af1_pool_queuetime_100 worker_af1_pool_queuetime_mean worker_af1_pool_total worker_af1_pool_worktime_100 \
    worker_af1_pool_worktime_mean worker_af2_pool_queuetime_100 worker_af2_pool_queuetime_mean worker_af2_pool_total \
    worker_af2_pool_worktime_100 worker_af2_pool_worktime_mean worker_af3_pool_queuetime_100 \
    worker_af3_pool_queuetime_mean worker_af3_pool_total worker_af3_pool_worktime_100 worker_af3_pool_worktime_mean \
    worker_af4_pool_queuetime_100 worker_af4_pool_queuetime_mean worker_af4_pool_total worker_af4_pool_worktime_100 \
    worker_af4_pool_worktime_mean worker_be_pool_queuetime_100 worker_be_pool_queuetime_mean worker_be_pool_total \
    worker_be_pool_worktime_100 worker_be_pool_worktime_mean worker_node_worker_pool_queuetime_100 \
    worker_node_worker_pool_queuetime_mean worker_node_worker_pool_total worker_node_worker_pool_worktime_100 \
    worker_node_worker_pool_worktime_mean worker_unregistered_queuetime_100 worker_unregistered_queuetime_mean \
    worker_unregistered_total worker_unregistered_worktime_100 worker_unregistered_worktime_mean \
    worker_vnode_pool_queuetime_100 worker_vnode_pool_queuetime_mean worker_vnode_pool_total \
    worker_vnode_pool_worktime_100 worker_vnode_pool_worktime_mean write_once_merge";

/// What the statistics say of the node itself.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    name: Bytes,
    version: Bytes,
    ring_size: u32,
}

impl Node {
    pub(crate) fn of(options: &ServiceOptions) -> Self {
        Self { name: options.node_name.clone(), version: options.server_version.clone(), ring_size: options.ring_size }
    }
}

/// The statistics as `riak-admin status` prints them: as Erlang terms.
pub(crate) fn printed(node: &Node, measures: &[Measure]) -> String {
    let name = print::atom(&node.name);
    let line = |(key, value): (&String, &Value)| {
        let term = match (key.as_str(), value) {
            ("nodename", _) => name.clone(),
            ("ring_members", _) => format!("[{name}]"),
            ("disk", _) => {
                let [id, size, used] = ["/0/id", "/0/size", "/0/used"].map(|path| value.pointer(path).unwrap_or(value));
                format!("[{{{id},{size},{used}}}]")
            }
            ("storage_backend", Value::String(word)) => print::atom(word.as_bytes()),
            (_, Value::String(text)) => print::binary(text.as_bytes()),
            (_, other) => other.to_string(),
        };
        format!("{key} : {term}\n")
    };
    let lines: String = stats(node, measures).iter().map(line).collect();
    format!("1-minute stats for {name}\n{}\n{lines}", "-".repeat(43))
}

/// All statistics, by their names.
pub(crate) fn stats(Node { name, version, ring_size }: &Node, measures: &[Measure]) -> Map<String, Value> {
    let since_start = Tally::since_start();
    let mut stats = numbers(&since_start, &since_start.of_last_minute());
    let text = |bytes: &[u8]| Value::from(String::from_utf8_lossy(bytes));
    let (node, version) = (text(name), text(version));
    let processors = std::thread::available_parallelism().map_or(0, usize::from);
    let measured = |metric| {
        let found = measures.iter().find(|measure| measure.metric == metric);
        found.map_or(0, |measure| if let measure::Value::Number(number) = measure.value { number } else { 0 })
    };
    let [disk_bytes, free_bytes] = [&metrics::STORE_DISK_BYTES, &metrics::STORE_DISK_FREE_BYTES].map(measured);
    let used_percent = disk_bytes.saturating_sub(free_bytes) * 100 / disk_bytes.max(1);
    let Machine { memory_bytes, used_bytes, load } = Machine::look();
    // Erlang's unit is a 256th of a process.
    let [load_1, load_5, load_15] = load.map(|load| (load * 256.0) as u64);
    let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks();
    for (name, value) in [
        ("nodename", node.clone()),
        ("connected_nodes", json!([])),
        ("ring_members", json!([node])),
        ("ring_num_partitions", (*ring_size).into()),
        ("ring_creation_size", (*ring_size).into()),
        ("ring_ownership", format!("[{{{},{ring_size}}}]", print::atom(name)).into()),
        ("storage_backend", "ombak".into()),
        ("disk", json!([{ "id": "data", "size": disk_bytes / 1024, "used": used_percent }])),
        // Clients use the version to decide which requests they can send.
        ("riak_kv_version", version.clone()),
        ("riak_core_version", version),
        ("cpu_nprocs", processors.into()),
        ("cpu_avg1", load_1.into()),
        ("cpu_avg5", load_5.into()),
        ("cpu_avg15", load_15.into()),
        ("mem_total", memory_bytes.into()),
        ("mem_allocated", used_bytes.into()),
        ("memory_total", measured(&metrics::PROCESS_RESIDENT_MEMORY_BYTES).into()),
        ("pbc_active", traffic::are_open(traffic::PBC).into()),
        ("sys_process_count", tasks.into()),
        ("sys_logical_processors", processors.into()),
        ("sys_wordsize", size_of::<usize>().into()),
        // Agents expect texts here, though Ombak does not run on Erlang.
        ("sys_otp_release", "".into()),
        ("sys_driver_version", "".into()),
        ("sys_system_version", "".into()),
        ("sys_global_heaps_size", "".into()),
        ("sys_system_architecture", std::env::consts::ARCH.into()),
        ("sys_heap_type", "".into()),
        ("sys_smp_support", true.into()),
        ("sys_threads_enabled", true.into()),
    ] {
        stats.insert(name.to_owned(), value);
    }
    stats
}

/// The mean, the percentiles and the maximum, with their suffixes.
fn spread(times: &Distribution, of: impl Fn(&Distribution, u64) -> u64, sum: u64) -> [(&'static str, u64); 5] {
    let mean = sum / times.count().max(1);
    let up_to = |percent| of(times, percent);
    [("mean", mean), ("median", up_to(50)), ("95", up_to(95)), ("99", up_to(99)), ("100", up_to(100))]
}

/// The spread of durations, in microseconds.
fn spread_us(times: &Distribution) -> [(&'static str, u64); 5] {
    spread(times, Distribution::us_of, (times.seconds() * 1e6) as u64)
}

fn spread_of_sizes(sizes: &Distribution) -> [(&'static str, u64); 5] {
    spread(sizes, Distribution::size_of, sizes.sum())
}

/// All statistics that are numbers and come from counters.
fn numbers(since_start: &Tally, of_last_minute: &Tally) -> Map<String, Value> {
    let mut stats = Map::new();
    let mut set = |name: String, number: u64| drop(stats.insert(name, number.into()));
    let operations = |table: &[(&str, &'static [Operation])], name: &str| {
        table.iter().find(|(counted, _)| *counted == name).map(|(_, operations)| *operations)
    };
    for name in SPREADS.split_whitespace() {
        let values = match name {
            "node_get_fsm_siblings" => spread_of_sizes(&of_last_minute.siblings),
            "node_get_fsm_objsize" => spread_of_sizes(&of_last_minute.sizes),
            "index_fsm_results" => spread_of_sizes(&of_last_minute.results),
            "index_fsm_time" => spread_us(&of_last_minute.ended(Task::IndexQuery)[0]),
            _ => spread_us(&match (operations(&ANSWERED, name), operations(&WORKED, name)) {
                (Some(answered), _) => of_last_minute.answered(answered),
                (None, Some(worked)) => of_last_minute.worked(worked),
                (None, None) => Distribution::default(),
            }),
        };
        values.into_iter().for_each(|(end, number)| set(format!("{name}_{end}"), number));
    }
    for name in RATES.split_whitespace() {
        let event = EVENTS.iter().find(|(counted, _)| *counted == name).map(|(_, event)| *event);
        let count = |tally: &Tally| match (name, operations(&COUNTED, name), event) {
            ("pbc_connects", ..) => tally.connections,
            ("vnode_index_reads", ..) => tally.begun(Task::IndexQuery),
            ("list_fsm_create", ..) => tally.begun(Task::Listing),
            ("list_fsm_create_error", ..) => tally.ended(Task::Listing)[1].count(),
            (_, Some(operations), _) => tally.worked(operations).count(),
            (_, None, Some(event)) => tally.count(event),
            (_, None, None) => 0,
        };
        set(name.to_owned(), count(of_last_minute));
        set(format!("{name}_total"), count(since_start));
    }
    for name in STEPS.split_whitespace() {
        let count = |tally: &Tally| match name {
            "pipeline_create" => tally.begun(Task::Job),
            "pipeline_create_error" => tally.ended(Task::Job)[1].count(),
            _ => 0,
        };
        set(format!("{name}_one"), count(of_last_minute));
        set(format!("{name}_count"), count(since_start));
    }
    for name in SEARCH.split_whitespace() {
        ["min", "max", "mean", "median", "95", "99", "999"].iter().for_each(|end| set(format!("{name}_{end}"), 0));
    }
    ALONE.split_whitespace().for_each(|name| set(name.to_owned(), 0));
    let [gets, puts] = [GETS, PUTS].map(|operations| of_last_minute.worked(operations).count());
    let [index, listing, job] = [Task::IndexQuery, Task::Listing, Task::Job].map(tally::running);
    for (name, number) in [
        ("node_get_fsm_active", tally::under_way(GETS)),
        ("node_get_fsm_active_60s", gets),
        ("node_get_fsm_in_rate", gets / 60),
        ("node_get_fsm_out_rate", gets / 60),
        ("node_put_fsm_active", tally::under_way(PUTS)),
        ("node_put_fsm_active_60s", puts),
        ("node_put_fsm_in_rate", puts / 60),
        ("node_put_fsm_out_rate", puts / 60),
        ("index_fsm_active", index),
        ("index_fsm_create", of_last_minute.begun(Task::IndexQuery)),
        ("index_fsm_create_error", of_last_minute.ended(Task::IndexQuery)[1].count()),
        ("index_fsm_complete", of_last_minute.ended(Task::IndexQuery)[0].count()),
        ("list_fsm_active", listing),
        ("pipeline_active", job),
        ("executing_mappers", job),
    ] {
        set(name.to_owned(), number);
    }
    stats
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_that_is_counted_has_its_name() {
        let (rates, spreads): (Vec<_>, Vec<_>) =
            (RATES.split_whitespace().collect(), SPREADS.split_whitespace().collect());
        assert!(COUNTED.iter().map(|(name, _)| name).all(|name| rates.contains(name)));
        assert!(EVENTS.iter().map(|(name, _)| name).all(|name| rates.contains(name)));
        assert!(ANSWERED.iter().chain(&WORKED).map(|(name, _)| name).all(|name| spreads.contains(name)));
        drop(tally::begin(Operation::PutHll));
        let tally = Tally::since_start();
        let stats = numbers(&tally, &tally);
        assert!(stats["node_puts_hll_total"].as_u64() >= Some(1));
        assert!(stats["node_puts"].as_u64() >= Some(1));
        assert_eq!(
            (stats["vnode_heads"].as_u64(), stats["read_repairs_primary_notfound_one"].as_u64()),
            (Some(0), Some(0))
        );
    }
}
