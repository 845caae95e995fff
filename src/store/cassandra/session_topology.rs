//! Implements [`Topology`] with the CQL driver. The coordinator of each request is a node of the local datacenter.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use scylla::cluster::metadata::Strategy;
use scylla::cluster::{ClusterState, Node};
use scylla::statement::Consistency as Level;
use uuid::Uuid;

use super::database::{Answer, DatabaseError, Page, Partition, Query, Replicas, Slot, Topology};
use super::driver::admin_statements;
use super::driver::errors::strange;
use super::driver::transactions::at_level;
use super::session::CassandraSession;
use super::statements::Value;
use crate::support::join::try_join_all;
use crate::support::sorting::DynSort;

/// Guardrails can limit the number of partitions that one statement reads.
const SLOTS_PER_STATEMENT: i32 = 16;

/// The number of replicas in each datacenter. The driver refreshes this after each schema change, and once a minute.
fn replication<'a>(state: &'a ClusterState, keyspace: &str) -> Option<&'a HashMap<String, usize>> {
    match &state.get_keyspace(keyspace)?.strategy {
        Strategy::NetworkTopologyStrategy { datacenter_repfactors } => Some(datacenter_repfactors),
        _ => None,
    }
}

/// CQL has no level for all local replicas. While the other datacenters are unreachable, only local replicas can satisfy
/// `THREE`.
fn all_local_level(replicas: usize, connected: usize) -> Result<Level, DatabaseError> {
    match replicas {
        1 | 2 => Ok(Level::LocalQuorum),
        // If the partition has just healed, a remote replica would take the place of the missing one.
        3 if connected < 3 => Err(DatabaseError::Unavailable { wanted: 3, had: connected as u32 }),
        3 => Ok(Level::Three),
        _ => Ok(Level::All),
    }
}

/// Whether a failed read at `ALL` proves that no fourth replica could take part in a read at `THREE`.
fn has_only_three_replicas(error: &DatabaseError) -> bool {
    matches!(error, DatabaseError::Unavailable { had: 3, .. })
}

impl CassandraSession {
    async fn replica_nodes(&self, partition: &Partition) -> Result<Vec<Arc<Node>>, DatabaseError> {
        let keyspace = self.keyspace_name(partition).await?;
        let key: Vec<_> = partition.key.iter().map(Value::Part).collect();
        let replicas = self.session.get_cluster_state().get_endpoints(&keyspace, partition.table.columns().table, &key);
        Ok(replicas.map_err(strange)?.into_iter().map(|(node, _)| node).collect())
    }

    /// The replicas of a partition. Fails if some are in another datacenter.
    pub(super) async fn only_local_replicas(&self, partition: &Partition) -> Result<Vec<Uuid>, DatabaseError> {
        let id = |node: Arc<Node>| (node.datacenter.as_ref() == Some(&self.datacenter)).then_some(node.host_id);
        self.replica_nodes(partition).await?.into_iter().map(id).collect::<Option<_>>().ok_or(DatabaseError::NO_NODE)
    }

    async fn all_local(&self, partition: &Partition) -> Result<Level, DatabaseError> {
        let mut replicas = self.replica_nodes(partition).await?;
        replicas.retain(|node| node.datacenter.as_ref() == Some(&self.datacenter));
        all_local_level(replicas.len(), replicas.iter().filter(|node| node.is_connected()).count())
    }
}

impl Topology for CassandraSession {
    fn local(&self) -> &str {
        &self.datacenter
    }

    fn others(&self) -> Vec<String> {
        let state = self.session.get_cluster_state();
        let mut others = match replication(&state, &self.main_keyspace()) {
            Some(counts) => counts.iter().filter(|(_, count)| **count > 0).map(|(name, _)| name.clone()).collect(),
            // Missing metadata must not be mistaken for retired datacenters.
            None => admin_statements::datacenters(&self.session),
        };
        others.retain(|name| *name != self.datacenter);
        others.dyn_sort();
        others
    }

    fn read_from(&self, query: Query, replicas: Replicas, timeout: Duration) -> Answer<'_, Page> {
        Box::pin(async move {
            let level = match replicas {
                Replicas::EachQuorum => self.each_quorum,
                Replicas::AllLocal => self.all_local(&query.partition).await?,
            };
            if level == Level::Three {
                // A failed probe does not prove that Cassandra has stopped asking the remote replicas.
                match self.read_at(query.clone(), Level::All, timeout).await {
                    Err(error) if has_only_three_replicas(&error) => {}
                    result => return result,
                }
            }
            self.read_at(query, level, timeout).await
        })
    }

    fn slots<'a>(&'a self, datacenter: &'a str, replicas: Option<Replicas>) -> Answer<'a, Vec<Slot>> {
        Box::pin(async move {
            let level = match replicas {
                None => Level::LocalQuorum,
                Some(Replicas::EachQuorum) => self.each_quorum,
                Some(Replicas::AllLocal) => Level::All,
            };
            let (statement, mut slots) = (at_level(&self.decisions.read_slots, level), Vec::new());
            // Servers create slots in order, so there are no gaps. Growing batches keep the round trips few.
            let mut end = 0;
            while slots.len() == end as usize {
                let numbers: Vec<i32> = (end..(end * 4).max(SLOTS_PER_STATEMENT)).collect();
                end += numbers.len() as i32;
                let groups = numbers.chunks(SLOTS_PER_STATEMENT as usize);
                let reads: Vec<_> =
                    groups.map(|group| self.read_slots(&statement, (datacenter, group.to_vec()))).collect();
                slots.extend(try_join_all(reads).await?.into_iter().flatten());
            }
            Ok(slots)
        })
    }

    fn local_records(&self) -> Answer<'_, (u64, Vec<(Bytes, Bytes)>)> {
        Box::pin(async { self.read_records(&at_level(&self.decisions.read_records, Level::LocalQuorum)).await })
    }
}

#[cfg(test)]
#[test]
fn a_read_of_all_local_replicas_never_accepts_fewer() {
    let levels = [0, 1, 2, 3, 4].map(|replicas| all_local_level(replicas, replicas).unwrap());
    assert_eq!(levels, [Level::All, Level::LocalQuorum, Level::LocalQuorum, Level::Three, Level::All]);
    assert_eq!(all_local_level(3, 2), Err(DatabaseError::Unavailable { wanted: 3, had: 2 }));
    let falls_back = [2, 3, 4, 6].map(|had| has_only_three_replicas(&DatabaseError::Unavailable { wanted: 9, had }));
    assert_eq!(falls_back, [false, true, false, false]);
    assert!(!has_only_three_replicas(&DatabaseError::TimedOut { wanted: 6, had: 3 }));
}
