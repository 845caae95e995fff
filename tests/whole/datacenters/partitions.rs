//! The schedules, and the course of one partition.

use std::thread;
use std::time::{Duration, Instant};

use super::checks;
use super::cluster::Cluster;
use super::servers::SIDE_OF;
use super::wan::{self, SIDES, Side};
use crate::conductor::End;
use crate::failover::trace;

/// Servers have noticed a partition after this time.
const DETECTION: Duration = Duration::from_secs(10);

/// What happens to the writes that Cassandra saves for an unreachable node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Hints {
    Prompt,
    /// New writes overtake them.
    Late,
    /// Cassandra is repaired instead.
    Lost,
}

#[derive(Clone, Copy, Debug)]
pub struct Partition {
    /// Restarts and checks add to this duration.
    pub seconds: u64,
    pub hints: Hints,
    pub restarts: &'static [(usize, End)],
}

pub const SHORT: &[Partition] = &[
    Partition { seconds: 50, hints: Hints::Late, restarts: &[(2, End::Kill)] },
    Partition { seconds: 20, hints: Hints::Lost, restarts: &[(1, End::Stop)] },
];

pub const FULL: &[Partition] = &[
    // It ends before Cassandra marks the other node as down.
    Partition { seconds: 10, hints: Hints::Prompt, restarts: &[] },
    SHORT[0],
    SHORT[1],
    Partition { seconds: 20, hints: Hints::Prompt, restarts: &[(0, End::Stop)] },
    // The name of a deleted object is removed from listings after ten minutes.
    Partition { seconds: 650, hints: Hints::Late, restarts: &[(1, End::Kill), (0, End::Kill)] },
];

fn on_both_nodes(command: &str) {
    thread::scope(|scope| {
        for side in SIDES {
            scope.spawn(move || side.nodetool(&[command]));
        }
    });
}

impl Partition {
    pub fn begin(&self, cluster: &mut Cluster) {
        trace(format!("{self:?}"));
        match self.hints {
            Hints::Prompt => {}
            Hints::Late => on_both_nodes("pausehandoff"),
            Hints::Lost => on_both_nodes("disablehandoff"),
        }
        let delay = Duration::from_millis(cluster.random.u64(2000..5000));
        cluster.run_for(delay);
        wan::partition();
        let (began, duration) = (Instant::now(), Duration::from_secs(self.seconds));
        *cluster.load.partition_known_since.lock().unwrap() = Some(began + DETECTION);
        let before_restarts = duration.saturating_sub(DETECTION).mul_f64(cluster.random.f64());
        cluster.run_for(before_restarts);
        for &(server, end) in self.restarts {
            cluster.restart(server, end);
        }
        cluster.run_for(duration.saturating_sub(began.elapsed()).max(DETECTION));
        checks::during_partition(cluster, began);
        *cluster.load.partition_known_since.lock().unwrap() = None;
    }

    pub fn heal(&self, cluster: &mut Cluster) {
        wan::heal();
        // After a failed restart, the rest of the schedule still needs the server.
        for server in 0..SIDE_OF.len() {
            checks::eventually(Instant::now(), || cluster.servers.start(server)).unwrap();
        }
        match self.hints {
            Hints::Prompt => {}
            Hints::Late => {
                cluster.run_for(Duration::from_secs(10));
                on_both_nodes("resumehandoff");
            }
            Hints::Lost => {
                on_both_nodes("enablehandoff");
                Side::East.nodetool(&["repair", "--full", &cluster.servers.keyspace]);
            }
        }
    }
}
