//! Groups of real servers with a real etcd: faults under load, and what operators do. They need the programs `etcd`,
//! `etcdctl` and `go`, and Linux. Run them with `cargo test --test group`.
#![cfg(target_os = "linux")]

mod check;
#[path = "../support/cluster.rs"]
mod cluster;
#[path = "../power/disk.rs"]
#[allow(dead_code, reason = "this test uses its part")]
mod disk;
mod faults;
#[path = "../support/grpc_client.rs"]
#[allow(dead_code, reason = "this test uses its part")]
mod grpc_client;
#[path = "../power/journal.rs"]
#[allow(dead_code, reason = "this test uses its part")]
mod journal;
mod load;
mod operations;
mod proxy;
#[path = "../support/released.rs"]
mod released;
#[path = "../server/releases/group.rs"]
mod releases;
mod security;
mod shards;
#[path = "../support/mod.rs"]
mod support;
