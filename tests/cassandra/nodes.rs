//! Servers over three nodes, of which some are killed or stopped. `OMBAK_TEST_NODES` names the directory of a cluster from
//! `start.sh`, and only one of these tests may run at a time. They are a program of their own, so that a run with one node
//! does not count them. `tests/long.sh nodes` runs them.

#[path = "../support/dumps.rs"]
mod dumps;
#[path = "../support/large.rs"]
#[allow(dead_code, reason = "this test uses its part")]
mod large;
#[path = "../support/requests.rs"]
mod requests;
#[path = "../support/mod.rs"]
mod support;

use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use ombak::internals::message::{Reply, Request};

use crate::dumps::done;
use crate::large::{change, members};
use crate::requests::{ask_for_errors, fetch, get, put, set, update};
use crate::support::{Connection, Server, cluster_env, ombak, text, wait_until};

/// The nodes, and a keyspace of one test.
struct Nodes {
    dir: String,
    keyspace: String,
}

impl Nodes {
    fn of(test: &str) -> Self {
        let dir = std::env::var("OMBAK_TEST_NODES").expect("this needs three nodes: run it with tests/long.sh nodes");
        Self { dir, keyspace: format!("{test}_{}", std::process::id()) }
    }

    fn control(&self, verb: &str, node: u32, more: &[&str]) -> String {
        let mut script = Command::new("tests/cassandra/node.sh");
        let ended = script.args([verb, &node.to_string(), &self.dir]).args(more).output().unwrap();
        assert!(ended.status.success(), "{ended:?}");
        text(&ended.stdout)
    }

    fn server(&self) -> Server {
        let begun = Instant::now();
        let mut server = Server::start_with(&[("OMBAK_CASSANDRA_KEYSPACE", &self.keyspace)]);
        println!("a server has started in {:.1?}", begun.elapsed());
        // It tells of the nodes that fail.
        server.warnings();
        server
    }

    fn command(&self, name: &str) -> String {
        let mut command = ombak();
        command.envs(cluster_env()).env("OMBAK_CASSANDRA_KEYSPACE", &self.keyspace);
        let ended = command.args(["cassandra", name]).output().unwrap();
        assert!(ended.status.success(), "{ended:?}");
        text(&ended.stdout)
    }

    /// Waits until all nodes answer, and know of each other.
    fn await_all(&self, server: &Server) {
        let mut connection = connect(server);
        wait_until("all nodes accept writes", || {
            (0..30).all(|key| !matches!(connection.ask(&put_to_all(key)), Reply::Error(_)))
        });
    }
}

impl Drop for Nodes {
    /// Leaves the cluster whole for the next test.
    fn drop(&mut self) {
        for node in 1..=3 {
            match self.control("status", node, &[]).trim() {
                "down" => self.control("start", node, &[]),
                _ => self.control("cont", node, &[]),
            };
        }
        if !std::thread::panicking() {
            self.await_all(&self.server());
        }
    }
}

fn connect(server: &Server) -> Connection {
    let mut connection = server.connect();
    done(&mut connection, &ask_for_errors());
    connection
}

fn put_to_all(key: u32) -> Request {
    let Request::Put(mut request) = put("default", "all", &key.to_string(), "v") else { unreachable!() };
    request.pw = Some(3);
    Request::Put(request)
}

fn says(reply: &Reply, error: &str) -> bool {
    matches!(reply, Reply::Error(found) if found.errmsg == error)
}

#[test]
fn servers_and_commands_start_just_after_a_node_has_died() {
    let nodes = Nodes::of("a_dead_node");
    let first = nodes.server();
    first.create_type("two", r#"{"n_val":2}"#);
    nodes.control("kill", 3, &[]);
    let second = nodes.server();
    assert_eq!(nodes.command("slots").matches("held by").count(), 2);
    let mut connection = connect(&second);
    done(&mut connection, &put("two", "b", "k", "v"));
    done(&mut connection, &get("two", "b", "k"));
    assert!(nodes.command("check").starts_with("1 objects\n"));
    wait_until("the server misses one node", || says(&connection.ask(&put_to_all(0)), "{pw_val_unsatisfied,3,2}"));
    nodes.control("kill", 2, &[]);
    wait_until("the server misses two nodes", || {
        says(&connection.ask(&get("default", "b", "k")), "{insufficient_vnodes,1,need,2}")
    });
}

#[test]
fn no_request_fails_and_servers_start_while_a_node_says_nothing() {
    let nodes = Nodes::of("a_silent_node");
    let server = nodes.server();
    nodes.control("stop", 1, &[]);
    std::thread::scope(|scope| {
        let starting = scope.spawn(|| nodes.server());
        // The server has not prepared these statements yet.
        let (mut connection, mut slowest) = (server.connect(), Duration::ZERO);
        for key in (0..).map(|key| key.to_string()).take_while(|_| !starting.is_finished()) {
            for request in [put("default", "b", &key, "v"), update("sets", &key, set(&["a"], &[])), fetch("sets", &key)]
            {
                let begun = Instant::now();
                done(&mut connection, &request);
                slowest = slowest.max(begun.elapsed());
            }
            sleep(Duration::from_millis(20));
        }
        println!("the slowest request took {slowest:.1?}");
        done(&mut starting.join().unwrap().connect(), &get("default", "b", "0"));
    });
}

#[test]
fn no_refused_write_is_made_when_all_nodes_say_nothing() {
    const SETS: usize = 150;
    let nodes = Nodes::of("silent_nodes");
    let mut server = nodes.server();
    let add = |key: usize, member| update("sets", &key.to_string(), set(&[member], &[]));
    let connections: Vec<_> = (0..SETS).map(|_| connect(&server)).collect();
    (0..SETS).for_each(|key| drop(done(&mut server.connect(), &add(key, "early"))));
    let all = |verb| (1..=3).for_each(|node| drop(nodes.control(verb, node, &[])));
    // A pause of some seconds closes no connection.
    all("stop");
    sleep(Duration::from_secs(3));
    all("cont");
    nodes.await_all(&server);
    assert!(!server.warnings().iter().any(|line| line.contains("keepalive")), "{:?}", server.warnings());
    // This one outlasts the connections.
    all("stop");
    let replies: Vec<Reply> = std::thread::scope(|scope| {
        let asked = connections.into_iter().enumerate().map(|(key, mut connection)| {
            sleep(Duration::from_millis(90));
            scope.spawn(move || connection.ask(&add(key, "late")))
        });
        asked.collect::<Vec<_>>().into_iter().map(|asking| asking.join().unwrap()).collect()
    });
    all("cont");
    nodes.await_all(&server);
    let refused: Vec<usize> = (0..SETS).filter(|&key| !says(&replies[key], "timeout")).collect();
    assert!(!refused.is_empty() && refused.len() < SETS, "{replies:?}");
    for key in refused {
        let Reply::DtFetch(found) = done(&mut server.connect(), &fetch("sets", &key.to_string())) else { panic!() };
        assert_eq!(found.value.unwrap().set_value, ["early"], "{:?}", replies[key]);
    }
}

#[test]
fn a_set_of_20_megabytes_is_read_with_a_replica_that_has_missed_it() {
    let nodes = Nodes::of("a_stale_node");
    let (server, large) = (nodes.server(), members(0..200, 100_000));
    let tell_others = |order| [1, 2].map(|node| nodes.control("tool", node, &[order]));
    tell_others("disablehandoff");
    nodes.control("kill", 3, &[]);
    for member in &large {
        done(&mut server.connect(), &update("sets", "k", change(vec![member.clone()], Vec::new())));
    }
    nodes.control("start", 3, &[]);
    nodes.await_all(&server);
    tell_others("enablehandoff");
    nodes.control("stop", 1, &[]);
    let begun = Instant::now();
    assert!(dumps::members(&server, "k").0 == large);
    println!("the fetch took {:.1?}", begun.elapsed());
}
