//! Merges stranded writes, and runs the schedules that combine a merge with gaps, retention and rollbacks.
//!
//! A few writes stand for replacements of one map's counter. The real rules decide whether such a write is merged.

use std::time::Duration;

use tokio::time::sleep;

use super::bucket::Writes;
use super::cluster::Cluster;
use super::host::Host;
use super::verdict::Expectation::{LossesReported, NoProblem};
use super::verdict::{ensure, wait_for};
use crate::backup::archive::PromotionMode;
use crate::backup::archive::history::History;
use crate::backup::archive::merge::{ConcurrentLog, StrandedLog};
use crate::backup::archive::plan::Leg;
use crate::backup::archive::retention::{Retention, prune, prune_superseded};
use crate::backup::archive::tree::TreeReader;
use crate::backup::archive::write_count::{WriteCounter, dismiss, mark_merged};
use crate::domain::cell::{Cell, CellKey, CounterShare, Element, Path, Payload};
use crate::domain::delta::Delta;
use crate::domain::divergence::{Divergence, MergeRules, mark_replacement};
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::expiry::Expiry;
use crate::domain::props::BucketProps;
use crate::domain::selection::LiveCells;

const RETENTION: Duration = Duration::from_secs(3600);

/// Merges every history that the primary reports and that can be merged, the oldest first. Returns whether the log of
/// the primary was always complete.
pub(super) async fn merge_all(cluster: &Cluster, primary: &Host) -> bool {
    let Cluster { world, storage, .. } = cluster;
    let server = primary.process().unwrap().server;
    let mut reader = TreeReader::new(storage);
    let tree = reader.read_all().await.unwrap();
    let mut reported = Vec::from_iter(primary.status().unwrap().stranded);
    reported.sort_by_key(|(id, _)| tree.node(*id).map(|node| tree.ancestry(node).count()));
    let mut is_complete = true;
    for (id, _) in reported.into_iter().filter(|(_, stranded)| !stranded.is_whole_history) {
        let tree = reader.read_all().await.unwrap();
        let [own, node] = [primary.history(), id].map(|id| tree.node(id).unwrap());
        let Ok(Some(log)) = StrandedLog::find(storage, &tree, own, node).await else { continue };
        primary.trace(format_args!("merges {id:x}"));
        let concurrent = ConcurrentLog::find(storage, &tree, own, node).await.unwrap();
        is_complete &= concurrent.is_complete;
        let stranded = writes_in(cluster, &log.leg);
        let skipped = skipped_replacements(cluster, primary, stranded, &concurrent);
        let now = primary.now();
        primary.disk.lock().append(stranded & !skipped, now);
        cluster.ledger.lock().merged |= stranded & !skipped;
        let position = primary.disk.lock().seal();
        server.local.shipper.ship_through(position).await;
        let skipped = u64::from(skipped.count_ones());
        mark_merged(storage, log.cut, log.leg.end().position, skipped, own, now).await.unwrap();
        server.request_survey();
        sleep(Duration::from_secs(2)).await;
        if log.is_complete {
            let remaining = primary.status().unwrap().stranded.get(&id).map_or(0, |it| it.count);
            world.require(remaining == skipped, "the report does not count the writes that remain");
            world.count("merges");
        }
    }
    is_complete
}

fn writes_in(cluster: &Cluster, leg: &Leg) -> Writes {
    let mut at = leg.from;
    leg.segments.iter().fold(0, |all, segment| all | cluster.world.bucket.lock().replay(leg, *segment, &mut at))
}

fn skipped_replacements(cluster: &Cluster, primary: &Host, stranded: Writes, concurrent: &ConcurrentLog) -> Writes {
    let replacements = cluster.ledger.lock().replacements;
    let branch = Time(concurrent.branch_time.0);
    let [former, own] = [1, 2].map(|actor| Dot { actor: ActorId(actor), time: Time(primary.now().0) });
    let rules = MergeRules::new(&BucketProps::default(), Expiry::off());
    let mut map = Divergence::default();
    map.add_stranded(&replacement(former), &rules);
    if concurrent.legs.iter().any(|leg| writes_in(cluster, leg) & replacements & !stranded != 0) {
        map.add_concurrent(&replacement(own));
    }
    if !concurrent.is_complete {
        let mut cells = vec![presence(Dot { time: branch, ..former })];
        cells.extend((primary.data() & replacements & !stranded != 0).then(|| presence(own)));
        map.add_stored(&LiveCells::new(cells), former.actor, branch);
        cluster.world.count("merges with an incomplete log");
    }
    map.exclusion(&replacement(former), &rules, Duration::ZERO).map_or(0, |_| stranded & replacements)
}

fn presence(dot: Dot) -> Cell {
    Cell { key: CellKey { path: Path::root(), element: Element::Presence }, dot, payload: Payload::Mark }
}

fn replacement(dot: Dot) -> Delta {
    let key = CellKey { path: Path::root(), element: Element::Counter };
    let counter = Cell { key, dot, payload: Payload::Counter(CounterShare { incremented: 5, decremented: 0 }) };
    let mut delta = Delta { dot, puts: vec![presence(dot), counter], floors: Vec::new() };
    mark_replacement(&mut delta);
    delta
}

/// Usually replaces the counter, and returns that write.
fn maybe_replace(cluster: &Cluster, host: &Host) -> Writes {
    let before = host.data();
    if !cluster.world.one_in(3) {
        host.write();
    }
    cluster.ledger.lock().replacements |= host.data() & !before;
    host.data() & !before
}

/// Lets the primary apply the retention twice, at the given distance in time, so that it reaches the second step.
async fn apply_retention(cluster: &Cluster, primary: &Host, pause: Duration) {
    let history = History::new(cluster.storage.clone(), primary.history());
    let mut withdrawn = None;
    let mut counter = WriteCounter::default();
    for _ in 0..2 {
        primary.write();
        let lineage = primary.disk.lock().lineage.clone().unwrap();
        primary.process().unwrap().server.local.shipper.upload_base(&history, &lineage).await.unwrap();
        cluster.hosts.iter().for_each(|host| host.state.lock().clock_offset += pause);
        let retention = Retention { period: RETENTION, now: primary.now() };
        withdrawn = prune(&history, retention, withdrawn, &mut counter).await.unwrap();
        prune_superseded(&history, retention, &mut counter).await.unwrap();
    }
    cluster.world.count("applications of the retention");
}

/// An unplanned failover, whose merge may follow gaps and retention, and may be rolled back.
pub(super) async fn schedule(cluster: &Cluster) -> Result<(), String> {
    let world = &cluster.world;
    let [former, primary, ..] = &cluster.hosts;
    cluster.write();
    wait_for(cluster, NoProblem).await?;
    let stranded_replacement = maybe_replace(cluster, former);
    (0..=world.below(2)).for_each(|_| former.write());
    former.kill();
    ensure(primary.promote(PromotionMode::AcceptingLoss).await, "a promotion after a crash failed")?;
    sleep(Duration::from_secs(8)).await;
    let is_reported_early = !world.one_in(3);
    if is_reported_early {
        wait_for(cluster, LossesReported).await?;
    }
    let own_replacement = maybe_replace(cluster, primary);
    let has_gap = world.one_in(3);
    if has_gap {
        world.pause(1500).await;
        cluster.lose_backlog(primary);
        sleep(Duration::from_secs(8)).await;
    }
    if !world.one_in(3) {
        apply_retention(cluster, primary, 3 * RETENTION).await;
    }
    wait_for(cluster, LossesReported).await?;

    // While the primary's clock is behind the start of its history, a rollback to its time selects the former primary.
    cluster.hosts.iter().for_each(|host| host.state.lock().clock_offset += RETENTION / 4);
    let before_merge = primary.now();
    let expected = former.data() & !(if own_replacement == 0 { 0 } else { stranded_replacement });
    let check_merge = || {
        ensure(primary.data() & former.data() & !expected == 0, "a merge added two replacements")?;
        ensure(expected & !primary.data() == 0, "a merge skipped a write needlessly")
    };
    sleep(Duration::from_secs(1)).await;
    let is_complete = merge_all(cluster, primary).await;
    ensure(is_complete || has_gap || !is_reported_early, "retention deleted a log that a merge needs")?;
    check_merge()?;
    if world.one_in(2) {
        dismiss(&cluster.storage, former.history()).await.unwrap();
        cluster.ledger.lock().given_up |= former.data() & !expected;
    }
    if world.one_in(4) {
        apply_retention(cluster, primary, 3 * RETENTION).await;
        return wait_for(cluster, LossesReported).await;
    }

    apply_retention(cluster, primary, Duration::ZERO).await;
    primary.stop().await;
    ensure(cluster.restore(primary, Some(before_merge), true).await, "a rollback failed")?;
    world.count("rollbacks of a merge");
    wait_for(cluster, LossesReported).await?;
    merge_all(cluster, primary).await;
    check_merge()?;
    wait_for(cluster, LossesReported).await
}
