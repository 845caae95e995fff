//! `/stats` has every name that monitoring agents read, with the JSON type that they expect. It also has all other
//! names of Riak 3.

use serde_json::{Map, Value};

use crate::support::{Server, http_get};

/// The whole numbers that Telegraf's input `riak` decodes (`plugins/inputs/riak/riak.go`, August 2026).
const TELEGRAF: &str = "
    cpu_avg1 cpu_avg15 cpu_avg5 memory_code memory_ets memory_processes memory_system memory_total node_gets
    node_gets_total node_puts node_puts_total pbc_active pbc_connects pbc_connects_total read_repairs
    read_repairs_total vnode_gets vnode_gets_total vnode_index_reads vnode_index_reads_total vnode_index_writes
    vnode_index_writes_total vnode_puts vnode_puts_total";

/// Names with these five suffixes.
const TELEGRAF_SPREADS: &str = "node_get_fsm_objsize node_get_fsm_siblings node_get_fsm_time node_put_fsm_time";
const ENDS: [&str; 5] = ["mean", "median", "95", "99", "100"];

/// The numbers that Datadog's check `riak` reads (`riak/datadog_checks/riak/riak.py`).
const DATADOG: &str = "
    node_gets node_gets_total node_puts node_puts_total node_gets_counter node_gets_counter_total node_gets_set
    node_gets_set_total node_gets_map node_gets_map_total node_puts_counter node_puts_counter_total node_puts_set
    node_puts_set_total node_puts_map node_puts_map_total object_merge object_merge_total object_counter_merge
    object_counter_merge_total object_set_merge object_set_merge_total object_map_merge object_map_merge_total
    pbc_active pbc_connects pbc_connects_total read_repairs read_repairs_total skipped_read_repairs
    skipped_read_repairs_total read_repairs_counter read_repairs_counter_total read_repairs_set
    read_repairs_set_total read_repairs_map read_repairs_map_total read_repairs_primary_notfound_one
    read_repairs_primary_notfound_count read_repairs_primary_outofdate_one read_repairs_primary_outofdate_count
    read_repairs_fallback_notfound_one read_repairs_fallback_notfound_count read_repairs_fallback_outofdate_one
    read_repairs_fallback_outofdate_count node_get_fsm_active node_get_fsm_active_60s node_get_fsm_in_rate
    node_get_fsm_out_rate node_get_fsm_rejected node_get_fsm_rejected_60s node_get_fsm_rejected_total
    node_get_fsm_errors node_get_fsm_errors_total node_put_fsm_active node_put_fsm_active_60s node_put_fsm_in_rate
    node_put_fsm_out_rate node_put_fsm_rejected node_put_fsm_rejected_60s node_put_fsm_rejected_total
    riak_kv_vnodes_running vnode_gets vnode_gets_total vnode_puts vnode_puts_total vnode_counter_update
    vnode_counter_update_total vnode_set_update vnode_set_update_total vnode_map_update vnode_map_update_total
    vnode_index_deletes vnode_index_deletes_postings vnode_index_deletes_postings_total vnode_index_deletes_total
    vnode_index_reads vnode_index_reads_total vnode_index_refreshes vnode_index_refreshes_total vnode_index_writes
    vnode_index_writes_postings vnode_index_writes_postings_total vnode_index_writes_total
    dropped_vnode_requests_total search_index_fail_one search_index_fail_count search_index_throughput_one
    search_index_throughput_count search_query_fail_one search_query_fail_count search_query_throughput_one
    search_query_throughput_count list_fsm_active list_fsm_create list_fsm_create_total list_fsm_create_error
    list_fsm_create_error_total index_fsm_active index_fsm_create index_fsm_create_error riak_pipe_vnodes_running
    executing_mappers pipeline_active pipeline_create_count pipeline_create_error_count pipeline_create_error_one
    pipeline_create_one rings_reconciled rings_reconciled_total converge_delay_last converge_delay_max
    converge_delay_mean converge_delay_min rebalance_delay_last rebalance_delay_max rebalance_delay_mean
    rebalance_delay_min rejected_handoffs handoff_timeouts coord_redirs_total gossip_received ignored_gossip_total
    mem_allocated mem_total memory_atom memory_atom_used memory_binary memory_code memory_ets memory_processes
    memory_processes_used memory_system memory_total sys_monitor_count sys_port_count sys_process_count
    late_put_fsm_coordinator_ack postcommit_fail precommit_fail leveldb_read_block_error";

const DATADOG_SPREADS: &str = "
    node_get_fsm_objsize node_get_fsm_siblings node_get_fsm_time node_put_fsm_time node_get_fsm_counter_time
    node_get_fsm_set_time node_get_fsm_map_time node_put_fsm_counter_time node_put_fsm_set_time
    node_put_fsm_map_time node_get_fsm_counter_objsize node_get_fsm_counter_siblings node_get_fsm_set_objsize
    node_get_fsm_set_siblings node_get_fsm_map_objsize node_get_fsm_map_siblings object_merge_time
    object_counter_merge_time object_set_merge_time object_map_merge_time counter_actor_counts set_actor_counts
    map_actor_counts vnode_get_fsm_time vnode_put_fsm_time vnode_counter_update_time vnode_set_update_time
    vnode_map_update_time";

const DATADOG_QUEUES: [&str; 2] = ["riak_kv_vnodeq", "riak_pipe_vnodeq"];
const QUEUE_ENDS: [&str; 5] = ["min", "max", "mean", "median", "total"];

const DATADOG_LATENCIES: [&str; 2] = ["search_query_latency", "search_index_latency"];
const LATENCY_ENDS: [&str; 7] = ["min", "max", "mean", "median", "95", "99", "999"];

/// The other numbers of Riak 3.
const RIAK: &str = "
    clusteraae_fsm_active clusteraae_fsm_create clusteraae_fsm_create_error consistent_gets consistent_gets_total
    consistent_puts consistent_puts_total coord_local_soft_loaded_total coord_local_unloaded_total
    coord_redir_least_loaded_total coord_redir_loaded_local_total coord_redir_unloaded_total cpu_nprocs
    dropped_vnode_requests_totals hll_bytes hll_bytes_total index_fsm_complete ngrfetch_nofetch
    ngrfetch_nofetch_total ngrfetch_prefetch ngrfetch_prefetch_total ngrfetch_tofetch ngrfetch_tofetch_total
    ngrrepl_empty ngrrepl_empty_total ngrrepl_error ngrrepl_error_total ngrrepl_object ngrrepl_object_total
    ngrrepl_srcdiscard ngrrepl_srcdiscard_total node_gets_hll node_gets_hll_total node_puts_hll
    node_puts_hll_total object_hll_merge object_hll_merge_total read_repairs_hll read_repairs_hll_total
    ring_creation_size ring_num_partitions soft_loaded_vnode_mbox_total sys_logical_processors
    sys_thread_pool_size sys_wordsize tictacaae_branch_compare tictacaae_branch_compare_total tictacaae_bucket
    tictacaae_bucket_total tictacaae_clock_compare tictacaae_clock_compare_total tictacaae_error
    tictacaae_error_total tictacaae_exchange tictacaae_exchange_total tictacaae_modtime tictacaae_modtime_total
    tictacaae_not_supported tictacaae_not_supported_total tictacaae_queue_microsec__max
    tictacaae_queue_microsec_mean tictacaae_root_compare tictacaae_root_compare_total tictacaae_timeout
    tictacaae_timeout_total ttaaefs_allcheck_total ttaaefs_daycheck_total ttaaefs_fail_time_100 ttaaefs_fail_total
    ttaaefs_hourcheck_total ttaaefs_nosync_time_100 ttaaefs_nosync_total ttaaefs_rangecheck_total
    ttaaefs_snk_ahead_total ttaaefs_src_ahead_total ttaaefs_sync_time_100 ttaaefs_sync_total vnode_heads
    vnode_heads_total vnode_hll_update vnode_hll_update_total vnode_mbox_check_timeout_total write_once_merge
    write_once_puts write_once_puts_total";

const RIAK_SPREADS: &str = "
    consistent_get_objsize consistent_get_time consistent_put_objsize consistent_put_time hll_bytes
    index_fsm_results index_fsm_time node_get_fsm_hll_objsize node_get_fsm_hll_siblings node_get_fsm_hll_time
    node_put_fsm_hll_time object_hll_merge_time vnode_head_fsm_time vnode_hll_update_time write_once_put_objsize
    write_once_put_time";

const RIAK_POOLS: &str = "af1_pool af2_pool af3_pool af4_pool be_pool node_worker_pool unregistered vnode_pool";
const POOL_ENDS: [&str; 5] = ["queuetime_100", "queuetime_mean", "total", "worktime_100", "worktime_mean"];

const RIAK_TEXTS: &str = "
    nodename ring_ownership storage_backend sys_driver_version sys_global_heaps_size sys_heap_type sys_otp_release
    sys_system_architecture sys_system_version";

/// Each name with each suffix.
fn with_ends<'a>(names: impl IntoIterator<Item = &'a str>, ends: &[&str]) -> Vec<String> {
    names.into_iter().flat_map(|name| ends.iter().map(move |end| format!("{name}_{end}"))).collect()
}

#[test]
fn agents_find_every_name_with_its_type() {
    let server = Server::start();
    let (status, body) = http_get(server.http.unwrap(), "/stats", &["Accept: application/json"]);
    assert_eq!(status, 200);
    let stats: Map<String, Value> = serde_json::from_str(&body).unwrap();
    let mut numbers: Vec<_> = [TELEGRAF, DATADOG, RIAK].concat().split_whitespace().map(str::to_owned).collect();
    numbers.extend(with_ends([TELEGRAF_SPREADS, DATADOG_SPREADS, RIAK_SPREADS].join(" ").split_whitespace(), &ENDS));
    numbers.extend(with_ends(DATADOG_QUEUES, &QUEUE_ENDS));
    numbers.extend(with_ends(DATADOG_LATENCIES, &LATENCY_ENDS));
    let pools = RIAK_POOLS.split_whitespace().map(|pool| format!("worker_{pool}")).collect::<Vec<_>>();
    numbers.extend(with_ends(pools.iter().map(String::as_str), &POOL_ENDS));
    // If one of them is no whole number, Telegraf rejects the whole answer.
    let wrong: Vec<_> = numbers.iter().filter(|name| !stats.get(*name).is_some_and(Value::is_i64)).collect();
    assert!(wrong.is_empty(), "{wrong:?}");
    let wrong: Vec<_> = RIAK_TEXTS.split_whitespace().filter(|name| !stats[*name].is_string()).collect();
    assert!(wrong.is_empty(), "{wrong:?}");
    for list in ["connected_nodes", "ring_members"] {
        assert!(stats[list].as_array().unwrap().iter().all(Value::is_string), "{list}");
    }
    assert!(stats["sys_smp_support"].is_boolean() && stats["sys_threads_enabled"].is_boolean());
}

#[test]
fn statistics_tell_what_was_done() {
    let server = Server::start();
    let put = ["put", "b", "k", "v"];
    server.printed(&put);
    server.printed(&["get", "b", "k"]);
    server.printed(&["update", "counters/b", "k", "1"]);
    let (_, body) = http_get(server.http.unwrap(), "/stats", &[]);
    let stats: Map<String, Value> = serde_json::from_str(&body).unwrap();
    let number = |name: &str| stats[name].as_u64().unwrap();
    // The update reads the counter first.
    assert_eq!(["node_gets", "node_puts_total", "node_puts_counter", "pbc_connects"].map(number), [2, 2, 1, 3]);
    assert_eq!(number("node_get_fsm_siblings_100"), 1);
    for name in ["node_put_fsm_time_mean", "node_get_fsm_objsize_95", "memory_total", "mem_total", "sys_process_count"]
    {
        assert!(number(name) > 0, "{name}");
    }
    assert!(number("node_put_fsm_time_100") >= number("vnode_put_fsm_time_100"), "the one has the wait for the disk");
    let disk = &stats["disk"][0];
    assert!(disk["size"].as_u64() > Some(0) && disk["used"].as_u64() <= Some(100), "{disk}");
}
