//! The additional database operations that the store needs if several datacenters accept writes independently.
//!
//! This module is public only so that the tests can simulate it.

use std::time::Duration;

use bytes::Bytes;

use super::database::{Answer, Page, Query, Slot};

/// A set of replicas that [`Consistency`](super::database::Consistency) cannot express.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replicas {
    /// A quorum in every datacenter.
    EachQuorum,
    /// All replicas in this datacenter.
    AllLocal,
}

/// A database that acknowledges a write in one datacenter, and replicates it to the others asynchronously.
pub trait Topology: Send + Sync {
    /// The name of this server's datacenter.
    fn local(&self) -> &str;

    /// The other datacenters that currently have replicas of the keyspace.
    fn others(&self) -> Vec<String>;

    /// Reads rows. Before this returns, read repair has copied the rows and their deletions to all of these replicas.
    fn read_from(&self, query: Query, replicas: Replicas, timeout: Duration) -> Answer<'_, Page>;

    /// Reads the lease slots of a datacenter without a transaction. By default, this reads from the local quorum.
    fn slots<'a>(&'a self, datacenter: &'a str, replicas: Option<Replicas>) -> Answer<'a, Vec<Slot>>;

    /// Reads the records from the local quorum, which may lack changes, even changes older than the returned version.
    fn local_records(&self) -> Answer<'_, (u64, Vec<(Bytes, Bytes)>)>;
}
