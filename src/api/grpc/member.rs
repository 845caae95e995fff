//! The servers that the partition and cluster services describe: this one alone, or those of its groups.

use std::net::SocketAddr;

use tokio::sync::watch;

use super::options::GrpcOptions;
use crate::group::{Shard, Topology};

/// The name and address of a server.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) host: String,
    pub(super) port: i32,
}

#[derive(Clone)]
pub(super) struct Members {
    pub(super) own: Member,
    pub(super) group: Option<watch::Receiver<Topology>>,
}

impl Member {
    /// The member with the address of the listener, unless the options have another one.
    pub(super) fn new(options: &GrpcOptions, address: SocketAddr) -> Self {
        let (host, port) = match &options.advertised {
            Some((host, port)) => (host.clone(), *port),
            None => (address.ip().to_string(), address.port()),
        };
        Self { name: options.member_name.clone(), namespace: options.namespace.clone(), host, port: port.into() }
    }

    /// The members of a group, in the namespace of this one.
    pub(super) fn all(&self, topology: &Topology, shard: &Shard) -> Vec<Self> {
        let member = |(name, address): &(String, String)| {
            let (host, port) = address.rsplit_once(':')?;
            let (name, host) = (unique_name(topology, shard, name), host.trim_matches(['[', ']']).to_owned());
            Some(Self { name, namespace: self.namespace.clone(), host, port: port.parse().ok()? })
        };
        shard.roster.members.iter().filter_map(member).collect()
    }
}

/// Clients tell members by their names. So one that another group has too begins with that of its group.
pub(super) fn unique_name(topology: &Topology, shard: &Shard, name: &str) -> String {
    let has_it = |other: &&Shard| other.roster.members.iter().any(|(known, _)| known == name);
    if topology.shards().filter(has_it).count() > 1 { format!("{}/{name}", shard.group) } else { name.to_owned() }
}
