//! A network namespace for each node and each server. A bridge joins them to that of the test, where the clients are.

use std::process::Command;

use crate::succeed;

/// The first three parts of all addresses.
pub const NET: &str = "10.77.0";
/// The namespace of a host has this name, followed by the last part of its address.
pub const NAMESPACES: &str = "/run/netns/host";

/// Nodes and servers are numbered from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Host {
    Node(usize),
    Server(usize),
}

pub const NODES: [Host; 3] = [Host::Node(0), Host::Node(1), Host::Node(2)];
/// A fourth node may run here.
pub const SPARE: usize = 3;
pub const SERVERS: [Host; 3] = [Host::Server(0), Host::Server(1), Host::Server(2)];

impl Host {
    pub fn number(self) -> usize {
        match self {
            Host::Node(node) => 1 + node,
            Host::Server(server) => 11 + server,
        }
    }

    pub fn address(self) -> String {
        format!("{NET}.{}", self.number())
    }

    fn ip(self, arguments: &str) {
        succeed(self.enter().arg("ip").args(arguments.split(' ')));
    }

    /// A command that runs its arguments on this host.
    pub fn enter(self) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={NAMESPACES}{}", self.number()));
        command
    }
}

pub struct Network {
    /// The first of each pair sends nothing to the second.
    cuts: Vec<(Host, Host)>,
}

impl Network {
    pub fn new() -> Network {
        let ip = |arguments: &str| succeed(Command::new("ip").args(arguments.split(' ')));
        // Otherwise the bridge would take the address of one of its ports, and change it as they come.
        ip("link add name hub address 02:00:00:00:00:01 type bridge");
        ip(&format!("address add {NET}.100/24 dev hub"));
        ip("link set dev hub up");
        for host in NODES.into_iter().chain([Host::Node(SPARE)]).chain(SERVERS) {
            let name = format!("host{}", host.number());
            ip(&format!("netns add {name}"));
            ip(&format!("link add name {name} type veth peer name eth0 netns {name}"));
            ip(&format!("link set dev {name} master hub up"));
            host.ip(&format!("address add {}/24 dev eth0", host.address()));
            host.ip("link set dev eth0 up");
            host.ip("link set dev lo up");
        }
        Network { cuts: Vec::new() }
    }

    /// Drops all packets between two sides. Nobody gets an error: they go to a hardware address that no host has.
    pub fn cut(&mut self, side: &[Host], other_side: &[Host]) {
        for &one in side {
            for &other in other_side.iter().filter(|other| !side.contains(other)) {
                for (from, to) in [(one, other), (other, one)] {
                    from.ip(&format!("neighbour replace {} lladdr 02:00:00:00:00:00 dev eth0", to.address()));
                    self.cuts.push((from, to));
                }
            }
        }
    }

    pub fn mend(&mut self) {
        for (from, to) in self.cuts.drain(..) {
            from.ip(&format!("neighbour delete {} dev eth0", to.address()));
        }
    }
}
