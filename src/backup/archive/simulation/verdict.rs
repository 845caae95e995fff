//! Checks the state in which the servers settle once all faults have ended.

use tokio::time::sleep;

use super::bucket::Writes;
use super::cluster::Cluster;
use super::host::Host;
use super::shipper::INTERVAL;
use crate::backup::archive::failover::Status;
use crate::backup::archive::problem::Obstacle;
use crate::backup::archive::tree::{Tree, TreeReader};
use crate::backup::archive::{Choice, Plan};

const SETTLING_INTERVALS: u32 = 45;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Expectation {
    /// Every server that accepts writes either writes the only current history or reports a conflict.
    ConflictsReported,
    /// There is also a primary, a restore equals it, and every difference from it is reported.
    LossesReported,
    /// All other servers are also up-to-date standbys, and none reports a problem.
    NoProblem,
}

pub(super) fn ensure(holds: bool, violation: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(violation.to_owned()) }
}

pub(super) async fn wait_for(cluster: &Cluster, expectation: Expectation) -> Result<(), String> {
    for _ in 0..SETTLING_INTERVALS {
        cluster.members().iter().for_each(Host::start);
        sleep(INTERVAL).await;
        if check(cluster, expectation).await.is_ok() {
            return Ok(());
        }
    }
    for host in cluster.members() {
        let status = host.status().map(|it| (it.followed, it.obstacle, it.conflict, it.stranded));
        host.trace(format_args!("has {:b}, accepts writes: {}, {status:x?}", host.data(), host.accepts_writes()));
    }
    check(cluster, expectation).await
}

async fn check(cluster: &Cluster, expectation: Expectation) -> Result<(), String> {
    for host in cluster.members() {
        // An empty store cannot be restored at a fork or a gap.
        let may_wait = expectation == Expectation::ConflictsReported && host.disk.lock().is_empty();
        let is_ready = host.status().map(|it| it.has_checked && (it.is_verified || !host.accepts_writes()));
        ensure(is_ready.unwrap_or(may_wait), "a server does not finish starting")?;
    }
    ensure(cluster.matching(Host::passes_writez).len() < 2, "two servers pass /writez")?;
    let primaries = cluster.matching(Host::is_primary);
    ensure(primaries.len() < 2, "two servers accept writes and report no conflict")?;
    let Some((primary, status)) = primaries.first().and_then(|host| Some((host, host.status()?))) else {
        return ensure(expectation == Expectation::ConflictsReported, "there is no primary");
    };
    ensure(primary.passes_writez(), "the primary fails /writez")?;
    let writers = cluster.matching(|it| it.accepts_writes() && it.record().is_none_or(|it| it.place.side_of.is_none()));
    ensure(writers.len() == 1, "the primary does not report a second writer")?;
    if expectation != Expectation::ConflictsReported {
        check_standbys(cluster, primary, expectation)?;
    }
    let tree = TreeReader::new(&cluster.storage).read_all().await.unwrap();
    let current: Vec<_> = tree.candidates().iter().map(|node| node.id).collect();
    let own = primary.disk.lock().lineage.as_ref().map(|lineage| lineage.history);
    ensure(current == own.as_slice(), "the primary does not report that another history is current")?;
    if expectation == Expectation::ConflictsReported {
        return Ok(());
    }
    check_losses(cluster, &tree, primary, &status).await?;
    let plan = Plan::of(&cluster.storage, Choice::Command(None), None).await;
    let plan = plan.map_err(|error| format!("the default restore fails: {error}"))?;
    ensure(cluster.world.bucket.lock().restore(&plan).0 == primary.data(), "a restore differs from the primary")?;
    ensure(status.stranded.is_empty() || expectation != Expectation::NoProblem, "ordinary events strand writes")
}

fn check_standbys(cluster: &Cluster, primary: &Host, expectation: Expectation) -> Result<(), String> {
    for host in cluster.matching(|host| host.name != primary.name) {
        let Status { followed, obstacle, .. } = host.status().unwrap_or_default();
        match (followed, obstacle) {
            (Some(_), None) => ensure(host.data() == primary.data(), "a standby differs and reports no problem")?,
            _ if expectation == Expectation::NoProblem => {
                return Err("a server does not become a healthy standby".into());
            }
            // Only divergence needs an operator. A standby must overcome every other obstacle.
            (Some(_), Some(Obstacle::Diverged(_) | Obstacle::NotContinued(_))) => {}
            (Some(_), Some(it)) => return Err(format!("a standby is stuck: {it}")),
            _ => {}
        }
    }
    Ok(())
}

/// A report about a whole history gives no number of writes. It covers the history's own writes, and the inherited writes
/// that restoring it recovers.
async fn reported_without_count(cluster: &Cluster, status: &Status) -> Writes {
    let mut writes = 0;
    for (&id, _) in status.stranded.iter().filter(|(_, it)| it.is_whole_history) {
        let plan = Plan::of(&cluster.storage, Choice::Command(Some(id)), None).await;
        let bucket = cluster.world.bucket.lock();
        writes |= bucket.archived(|it| it == id) | plan.map_or(0, |plan| bucket.restore(&plan).0);
    }
    writes
}

async fn check_losses(cluster: &Cluster, tree: &Tree, primary: &Host, status: &Status) -> Result<(), String> {
    let uncounted = reported_without_count(cluster, status).await;
    let (ledger, bucket) = (cluster.ledger.lock(), cluster.world.bucket.lock());
    let is_side = |id| tree.node(id).is_some_and(|node| node.place().side_of.is_some());
    let on_disks = cluster.hosts.iter().fold(0, |all, host| all | host.data());
    // The server of a side branch reports that its writes are separate, and nobody can know of a deleted backlog.
    let outside_line = (bucket.archived(is_side) | (ledger.deleted & !on_disks)) & !bucket.archived(|id| !is_side(id));
    let stranded = bucket.archived(|id| status.stranded.contains_key(&id));
    let lost = ledger.acknowledged & !(primary.data() | outside_line | ledger.given_up | uncounted);
    ensure(lost & !stranded == 0, &format!("a loss is not reported: write {}", (lost & !stranded).trailing_zeros()))?;
    let count: u64 = status.stranded.values().map(|it| it.count).sum();
    ensure(count >= u64::from(lost.count_ones()), "the stranded count is too low")
}
