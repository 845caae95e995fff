//! Basho's unmodified clients have the addresses of all three servers, and must carry on when one of them fails.
//!
//! Each client is a program in `basho/` that repeats a put, a get and a map update, and prints the outcome of each.

use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;

use crate::cluster::Process;
use crate::network::{Host, NODES};
use crate::run::{ALL, Site, site};
use crate::servers::Build;
use crate::support::wait_until;
use crate::work_dir;

const ROUNDS: usize = 100;

/// `faults.sh` has installed the clients.
fn commands() -> [(&'static str, Command); 3] {
    let (root, variable) = (Path::new(env!("CARGO_MANIFEST_DIR")), |name| env::var(name).unwrap());
    let source = |name| root.join("tests/cassandra/faults/basho").join(name);
    let [mut python, mut node, mut java] = [&variable("CLIENT_PYTHON"), "node", "java"].map(Command::new);
    python.arg("-u").arg(source("client.py"));
    node.args(["--no-deprecation", "--no-warnings"]).arg(source("client.js"));
    java.arg(format!("@{}", root.join("examples/java/jvm.options").display()));
    java.args(["-XX:TieredStopAtLevel=1", "-cp"]).arg(work_dir().join("jars/*")).arg(source("Client.java"));
    [("python", python), ("node", node), ("java", java)]
}

/// The clients get no error for a put or a get, except for those that were under way at the failure.
fn clients_carry_on(name: &str, fault: impl Fn(&mut Site, usize)) {
    let site = &mut *site();
    site.mend(&Build::Current);
    let clients = commands().map(|(language, mut command)| {
        command.args(ALL.map(|server| Host::Server(server).address()));
        let log = work_dir().join(format!("{name}-{language}.log"));
        (Process::start(command, &log), log)
    });
    let work = || {
        clients.each_ref().map(|(_, log)| {
            let printed = || fs::read_to_string(log).unwrap();
            let before = printed().len();
            wait_until(&format!("{} grows", log.display()), || {
                Some(printed().split_off(before)).filter(|new| new.matches("update ok").count() >= ROUNDS)
            })
        })
    };
    let count = |printed: &str, outcome| printed.lines().filter(|line| line.contains(outcome)).count();
    for printed in work() {
        assert_eq!(count(&printed, " failed"), 0, "{printed}");
    }
    let before = clients.each_ref().map(|(_, log)| fs::read_to_string(log).unwrap().len());
    // The Python client keeps using one server.
    let printed = fs::read_to_string(&clients[0].1).unwrap();
    fault(site, ALL.into_iter().find(|server| printed.contains(&Host::Server(*server).address())).unwrap());
    work();
    for ((_, log), before) in clients.iter().zip(before) {
        let printed = fs::read_to_string(log).unwrap().split_off(before);
        let failures = Vec::from_iter(printed.lines().filter(|line| line.contains(" failed")));
        println!("{}: {} updates, and these failures: {failures:?}", log.display(), count(&printed, "update ok"));
        assert!(count(&printed, "put failed") + count(&printed, "get failed") <= 1, "{failures:?}");
        // The Python client never repeats an update of a data type, and it tries a failed server again now and then.
        let is_python = log.to_string_lossy().contains("python");
        assert!(failures.len() <= if is_python { ROUNDS / 10 } else { 1 }, "{failures:?}");
    }
}

#[test]
fn clients_leave_a_server_that_is_killed() {
    clients_carry_on("killed", |site, server| site.servers.running[server] = None);
}

#[test]
fn clients_leave_a_server_that_loses_cassandra() {
    clients_carry_on("cut", |site, server| {
        site.network.cut(&[Host::Server(server)], &NODES);
        wait_until("the server is not ready", || !site.servers.is_ready(server));
    });
}
