//! Sends requests to slow nodes last.
//!
//! A node that is stopped or cut off does not close its connections. The driver's keepalive finds it, but cannot tell it
//! from a node with a long queue, and closing that one's connection would fail all requests in the queue. So the keepalive
//! is patient, and this module keeps requests away from the node meanwhile.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use scylla::client::session::Session;
use scylla::cluster::{ClusterState, Node, NodeRef};
use scylla::policies::load_balancing::{
    FallbackPlan, LoadBalancingPolicy, NodeIdentifier, RoutingInfo, SingleTargetLoadBalancingPolicy,
};
use scylla::routing::Shard;
use scylla::statement::{Consistency, Statement};
use tokio::time::sleep;

use super::values::NO_VALUES;
use crate::support::join::join_all;

/// The pause between two rounds of probes.
const PAUSE: Duration = Duration::from_millis(500);
/// A node is slow if it does not answer a probe within this time.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// The order of another policy, but with the slow nodes at its end.
#[derive(Debug)]
pub(in crate::store::cassandra) struct SlowNodesLast {
    usual: Arc<dyn LoadBalancingPolicy>,
    // Never held across an await.
    slow: RwLock<Vec<u128>>,
}

impl SlowNodesLast {
    pub(in crate::store::cassandra) fn new(usual: Arc<dyn LoadBalancingPolicy>) -> Arc<Self> {
        Arc::new(Self { usual, slow: RwLock::default() })
    }

    fn is_slow(&self, node: &Node) -> bool {
        self.slow.read().contains(&node.host_id.as_u128())
    }

    /// Probes the connected nodes of a datacenter again and again.
    pub(in crate::store::cassandra) async fn watch(self: Arc<Self>, session: Arc<Session>, datacenter: String) {
        loop {
            sleep(PAUSE).await;
            let state = session.get_cluster_state();
            let is_asked = |node: &&Arc<Node>| node.is_connected() && node.datacenter.as_ref() == Some(&datacenter);
            let probes = state.get_nodes_info().iter().filter(is_asked).map(|node| slow_node(&session, node));
            let slow = join_all(probes.collect::<Vec<_>>()).await.into_iter().flatten().collect();
            *self.slow.write() = slow;
        }
    }
}

/// The identity of a node, if it does not answer in time.
async fn slow_node(session: &Session, node: &Arc<Node>) -> Option<u128> {
    let mut probe = Statement::new("SELECT key FROM system.local WHERE key = 'local'");
    probe.set_consistency(Consistency::One);
    probe.set_request_timeout(Some(SLOW_AFTER));
    probe.set_load_balancing_policy(Some(only(node)));
    session.query_unpaged(probe, NO_VALUES).await.is_err().then(|| node.host_id.as_u128())
}

/// The policy of a request for one node.
pub(in crate::store::cassandra) fn only(node: &Arc<Node>) -> Arc<dyn LoadBalancingPolicy> {
    SingleTargetLoadBalancingPolicy::new(NodeIdentifier::Node(node.clone()), None)
}

impl LoadBalancingPolicy for SlowNodesLast {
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
