//! Tracks which nodes can serve requests, and sends requests to the other nodes last.
//!
//! A node that is paused or cut off does not close its connections, and Cassandra takes 20 seconds to notice it. The
//! driver's keepalive cannot tell such a node from one with a long queue, so it has a long timeout. Each node therefore
//! also gets a *probe*: a quorum read, which fails too if the node cannot reach the other nodes.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use scylla::client::session::Session;
use scylla::cluster::{ClusterState, Node, NodeRef};
use scylla::policies::load_balancing::{
    FallbackPlan, LoadBalancingPolicy, NodeIdentifier, RoutingInfo, SingleTargetLoadBalancingPolicy,
};
use scylla::routing::Shard;
use scylla::statement::{Consistency, Statement};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use uuid::Uuid;

use super::errors::told;
use super::values::NO_VALUES;
use crate::store::cassandra::database::DatabaseError;

/// Times are counted in ticks, so that a pause of this server does not count against the nodes.
const TICK: Duration = Duration::from_millis(200);
/// A node is slow if its probe is still unanswered after this many ticks.
const SLOW_TICKS: u32 = 2;
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(in crate::store::cassandra) struct Health {
    usual: Arc<dyn LoadBalancingPolicy>,
    state: watch::Sender<State>,
    /// Whether a request has succeeded since the last tick. Under overload, the probes alone would be too late.
    has_answered: AtomicBool,
}

#[derive(Debug, Default, PartialEq)]
struct State {
    slow: Vec<Uuid>,
    is_cut_off: bool,
}

#[derive(Default)]
struct Probe {
    /// The age of the unanswered probe, if there is one.
    ticks: Option<u32>,
    has_failed: bool,
}

impl Health {
    pub(in crate::store::cassandra) fn new(usual: Arc<dyn LoadBalancingPolicy>) -> Arc<Self> {
        Arc::new(Self { usual, state: watch::Sender::default(), has_answered: false.into() })
    }

    fn is_slow(&self, node: &Node) -> bool {
        self.state.borrow().slow.contains(&node.host_id)
    }

    /// Whether no node has been able to serve a request for some time.
    pub(in crate::store::cassandra) fn is_cut_off(&self) -> bool {
        self.state.borrow().is_cut_off
    }

    /// Runs a request, unless this server is cut off or one of the `needed` nodes is slow. If that happens while the
    /// request runs, the result is `interrupted`.
    pub(in crate::store::cassandra) async fn guard<T>(
        &self,
        needed: &[Uuid],
        interrupted: DatabaseError,
        request: impl Future<Output = Result<T, DatabaseError>>,
    ) -> Result<T, DatabaseError> {
        let is_hopeless = |state: &State| state.is_cut_off || needed.iter().any(|node| state.slow.contains(node));
        let mut states = self.state.subscribe();
        if is_hopeless(&states.borrow()) {
            return Err(DatabaseError::NO_NODE);
        }
        tokio::select! {
            biased;
            result = request => result.inspect(|_| self.has_answered.store(true, Ordering::Relaxed)),
            _ = states.wait_for(is_hopeless) => Err(interrupted),
        }
    }

    /// Probes the nodes of a datacenter forever. This server is cut off after `silence` without any answer.
    pub(in crate::store::cassandra) async fn watch(
        self: Arc<Self>,
        session: Arc<Session>,
        (datacenter, keyspace): (String, String),
        silence: Duration,
    ) {
        let (mut ticks, mut silent_ticks) = (interval(TICK), 0);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut probes = HashMap::<Uuid, Probe>::new();
        let mut running = FuturesUnordered::<BoxFuture<'_, (Uuid, bool)>>::new();
        loop {
            tokio::select! {
                biased;
                Some((node, has_succeeded)) = running.next() => {
                    probes.insert(node, Probe { ticks: None, has_failed: !has_succeeded });
                    self.has_answered.fetch_or(has_succeeded, Ordering::Relaxed);
                    continue;
                }
                _ = ticks.tick() => {}
            }
            let mut slow = Vec::new();
            for node in local_nodes(&session, &datacenter) {
                let Probe { ticks, has_failed } = probes.entry(node.host_id).or_default();
                *ticks = Some(ticks.map_or(0, |ticks| ticks + 1));
                slow.extend((*has_failed || *ticks >= Some(SLOW_TICKS)).then_some(node.host_id));
                if *ticks == Some(0) {
                    running.push(Box::pin(probe(&session, &keyspace, node)));
                }
            }
            silent_ticks = if self.has_answered.swap(false, Ordering::Relaxed) { 0 } else { silent_ticks + 1 };
            let state = State { slow, is_cut_off: TICK.saturating_mul(silent_ticks) >= silence };
            match (self.is_cut_off(), state.is_cut_off) {
                (false, true) => tracing::error!("no Cassandra node can serve requests; clients are turned away"),
                (true, false) => tracing::info!("the Cassandra nodes serve requests again"),
                _ => {}
            }
            self.state.send_if_modified(|old| std::mem::replace(old, state) != *old);
        }
    }
}

pub(in crate::store::cassandra) fn local_nodes(session: &Session, datacenter: &str) -> Vec<Arc<Node>> {
    let is_local = |node: &&Arc<Node>| node.datacenter.as_deref() == Some(datacenter);
    session.get_cluster_state().get_nodes_info().iter().filter(is_local).cloned().collect()
}

/// The random key spreads the probes over all replicas.
async fn probe(session: &Session, keyspace: &str, node: Arc<Node>) -> (Uuid, bool) {
    let mut probe = Statement::new(format!("SELECT id FROM {keyspace}.claims WHERE id = 0x{:04x}", fastrand::u16(..)));
    probe.set_consistency(Consistency::LocalQuorum);
    probe.set_request_timeout(Some(PROBE_TIMEOUT));
    probe.set_load_balancing_policy(Some(only(&node)));
    let answer = session.query_unpaged(probe, NO_VALUES).await.map_err(told);
    // Requests report a missing table or permission better than a probe could.
    (node.host_id, matches!(answer, Ok(_) | Err(DatabaseError::Refused { .. })))
}

/// The policy of a request for one node.
pub(in crate::store::cassandra) fn only(node: &Arc<Node>) -> Arc<dyn LoadBalancingPolicy> {
    SingleTargetLoadBalancingPolicy::new(NodeIdentifier::Node(node.clone()), None)
}

impl LoadBalancingPolicy for Health {
    fn pick<'a>(&'a self, request: &'a RoutingInfo, cluster: &'a ClusterState) -> Option<(NodeRef<'a>, Option<Shard>)> {
        // Without a pick, the driver takes the first node of the fallback.
        self.usual.pick(request, cluster).filter(|(node, _)| !self.is_slow(node))
    }

    fn fallback<'a>(&'a self, request: &'a RoutingInfo, cluster: &'a ClusterState) -> FallbackPlan<'a> {
        let (slow, quick): (Vec<_>, Vec<_>) =
            self.usual.fallback(request, cluster).partition(|(node, _)| self.is_slow(node));
        Box::new(quick.into_iter().chain(slow))
    }

    fn name(&self) -> String {
        "SlowNodesLast".to_owned()
    }
}
