//! The three nodes, through the scripts of `tests/cassandra`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};

use crate::network::{Host, NAMESPACES, NET};
use crate::support::wait_until;
use crate::{succeed, work_dir};

pub struct Nodes {
    dir: PathBuf,
    pub contact_points: String,
}

fn script(name: &str) -> Command {
    let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cassandra").join(name));
    command.env("CASSANDRA_NET", NET).env("CASSANDRA_NAMESPACES", NAMESPACES);
    command.env("CASSANDRA_JVM_FLAGS", "-XX:TieredStopAtLevel=1");
    command
}

impl Nodes {
    pub fn start() -> Nodes {
        let dir = work_dir();
        let contact_points = succeed(script("start.sh").arg("3").arg(&dir));
        Nodes { dir, contact_points: contact_points.trim().to_owned() }
    }

    /// Runs `node.sh`.
    pub fn ask(&self, verb: &str, node: usize, more: &[&str]) -> String {
        succeed(script("node.sh").args([verb, &Host::Node(node).number().to_string()]).arg(&self.dir).args(more))
    }

    fn path(&self, node: usize, file: &str) -> PathBuf {
        self.dir.join(format!("node{}/{file}", Host::Node(node).number()))
    }

    fn read(&self, node: usize, file: &str) -> String {
        fs::read_to_string(self.path(node, file)).unwrap()
    }

    /// Replaces a text in the configuration of a node, and restarts the node.
    pub fn reconfigure(&self, node: usize, old: &str, new: &str) {
        let yaml = self.read(node, "cassandra.yaml");
        assert!(yaml.contains(old), "{yaml}");
        fs::write(self.path(node, "cassandra.yaml"), yaml.replace(old, new)).unwrap();
        self.ask("term", node, &[]);
        self.mend();
    }

    /// Sends a signal to some nodes, within microseconds.
    pub fn signal(&self, nodes: &[usize], signal: Signal) {
        let pids = Vec::from_iter(nodes.iter().map(|node| self.read(*node, "pid").trim().parse().unwrap()));
        pids.into_iter().for_each(|pid| kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap());
    }

    /// Waits until the failure detector of a node has marked another one down.
    pub fn wait_until_missed(&self, missed: usize, by: usize) {
        let about = format!("/{}:7000 is now ", Host::Node(missed).address());
        wait_until("a node is marked down", || {
            self.read(by, "out.log").rsplit_once(&about)?.1.starts_with("DOWN").then_some(())
        });
    }

    /// Starts or continues all nodes, and waits until each reaches the others.
    pub fn mend(&self) {
        for node in 0..3 {
            match self.ask("status", node, &[]).trim() {
                // The first node is the seed. Another one gives up if it cannot reach that.
                "down" => drop(self.ask(if node == 0 { "start" } else { "launch" }, node, &[])),
                "stopped" => self.signal(&[node], Signal::CONT),
                _ => {}
            }
        }
        (0..3).for_each(|node| drop(self.ask("joined", node, &[])));
    }
}
