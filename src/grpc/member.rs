//! The servers that the partition and cluster services describe: this one alone, or those of its group.

use std::net::SocketAddr;

use tokio::sync::watch;

use super::options::GrpcOptions;
use crate::group::Roster;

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
    pub(super) group: Option<watch::Receiver<Roster>>,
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
    pub(super) fn all(&self, roster: &Roster) -> Vec<Self> {
        let member = |(name, address): &(String, String)| {
            let (host, port) = address.rsplit_once(':')?;
            let (name, namespace, host) =
                (name.clone(), self.namespace.clone(), host.trim_matches(['[', ']']).to_owned());
            Some(Self { name, namespace, host, port: port.parse().ok()? })
        };
        roster.members.iter().filter_map(member).collect()
    }
}
