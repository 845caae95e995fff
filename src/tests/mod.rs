//! Tests of the data types, the engine and the stores, against models and contracts.
#![allow(unreachable_pub, reason = "integration tests include some of these files")]

pub(crate) mod cassandra_sim;
mod kv_model;
pub(crate) mod model;
mod plain_writes;
mod size;
mod store;

#[path = "../../tests/support/large.rs"]
mod large;
#[path = "../../tests/support/requests.rs"]
mod requests;
#[path = "../../tests/support/service.rs"]
mod service;
#[path = "../../tests/support/wait.rs"]
#[allow(dead_code, reason = "integration tests use the rest")]
mod wait;
#[path = "../../tests/support/workbench.rs"]
mod workbench;

pub(crate) use self::store::slow::SlowStore;
use self::wait::wait_until;
use crate::support::test_sizes::sized;

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}
