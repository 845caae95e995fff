//! The two Cassandra nodes and the link between them, which `tests/cassandra/wan/with.sh` provides.

use std::fmt::{self, Display};
use std::path::PathBuf;
use std::process::Command;

use crate::clients::{Failure, Outcome};
use crate::failover::trace;
use crate::support::{text, unconfigured};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    East,
    West,
}

pub const SIDES: [Side; 2] = [Side::East, Side::West];

impl Display for Side {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(["east", "west"][*self as usize])
    }
}

impl Side {
    pub fn other(self) -> Self {
        SIDES[1 - self as usize]
    }

    /// A command that runs its arguments in this datacenter.
    pub fn enter(self) -> Command {
        script(&["run", &self.to_string()])
    }

    pub fn control(self, action: &str, arguments: &[&str]) -> String {
        control(&[&[action, &self.to_string()], arguments].concat())
    }

    /// The ID of the other node, once this side's node has marked it as down.
    pub fn unreachable_host_id(self) -> Outcome<String> {
        let status = self.nodetool(&["status"]);
        let line = status.lines().find(|line| line.starts_with("DN")).ok_or_else(|| Failure::new(&status))?;
        Ok(line.split_whitespace().find(|word| word.matches('-').count() == 4).unwrap().to_owned())
    }

    pub fn nodetool(self, arguments: &[&str]) -> String {
        trace(format!("{self}: nodetool {}", arguments.join(" ")));
        self.control("node", &[&["tool"], arguments].concat())
    }
}

/// `None` if the test was not started by `with.sh`.
pub fn work_dir() -> Option<PathBuf> {
    std::env::var_os("WAN_DIR").map(PathBuf::from)
}

pub fn partition() {
    control(&["partition"]);
    trace("the partition has begun");
}

pub fn heal() {
    control(&["heal"]);
    trace("the nodes reach each other");
}

fn script(arguments: &[&str]) -> Command {
    let mut command = unconfigured(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cassandra/wan/control.sh"));
    command.args(arguments).current_dir("/");
    command
}

fn control(arguments: &[&str]) -> String {
    let output = script(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    text(&output.stdout).trim().to_owned()
}
