//! Runs each procedure of `cassandra.md#maintain-the-nodes` once, under load. No request may fail.

use rustix::process::Signal;

use crate::network::{Host, SPARE};
use crate::run::{ALL, Run, site};

#[test]
fn a_node_is_added_and_taken_out() {
    let mut site = site();
    let run = Run::new(&mut site);
    let (nodes, keyspace) = (&run.site.nodes, &run.site.servers.keyspace);
    nodes.ask("add", SPARE, &[]);
    run.work(&ALL);
    nodes.ask("tool", 0, &["cleanup", keyspace]);
    nodes.ask("tool", SPARE, &["decommission"]);
    nodes.ask("kill", SPARE, &[]);
    run.finish(&ALL);
}

#[test]
fn all_nodes_are_repaired() {
    let mut site = site();
    let run = Run::new(&mut site);
    for node in ALL {
        run.site.nodes.ask("tool", node, &["repair", "--full", "-pr", &run.site.servers.keyspace]);
    }
    run.finish(&ALL);
}

#[test]
fn a_lost_node_is_replaced() {
    let mut site = site();
    let mut run = Run::new(&mut site);
    run.strike(|site| site.nodes.signal(&[2], Signal::KILL));
    let (nodes, keyspace) = (&run.site.nodes, &run.site.servers.keyspace);
    [0, 1].into_iter().for_each(|other| nodes.wait_until_missed(2, other));
    nodes.ask("tool", 0, &["repair", "--full", "--force", keyspace]);
    nodes.ask("add", 2, &[&format!("-Dcassandra.replace_address_first_boot={}", Host::Node(2).address())]);
    nodes.mend();
    nodes.ask("tool", 2, &["repair", "--full", keyspace]);
    run.finish(&ALL);
}
