//! Three nodes of Cassandra and three servers under load, while processes die and stop, the network is cut and clocks are
//! wrong. Run these tests with `tests/cassandra/faults.sh`, which gives them a network of their own.
#![cfg(target_os = "linux")]

mod basho;
#[path = "../../support/cluster.rs"]
mod cluster;
#[path = "../../support/dumps.rs"]
mod dumps;
mod gaps;
#[path = "../history.rs"]
mod history;
#[path = "../load.rs"]
mod load;
#[path = "../marks.rs"]
mod marks;
mod network;
mod nodes;
mod planted;
mod promises;
#[path = "../../support/requests.rs"]
mod requests;
mod run;
mod runbook;
mod scenes;
mod script;
mod servers;
#[path = "../../support/mod.rs"]
mod support;

/// The directory that `faults.sh` has made. Without it, the tests would change the network of the machine.
fn work_dir() -> std::path::PathBuf {
    std::env::var_os("CASSANDRA_FAULTS_DIR").expect("run this with tests/cassandra/faults.sh").into()
}

/// Runs a command, which must succeed, and returns what it prints.
#[track_caller]
fn succeed(command: &mut std::process::Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", support::text(&output.stderr));
    support::text(&output.stdout)
}
