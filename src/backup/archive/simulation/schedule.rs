//! Chooses the events of a schedule.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::cluster::Cluster;
use super::connection::LATE_MS_MAX;
use super::host::Host;
use super::machine::Fault;
use super::merging::merge_all;
use super::verdict::{self, Expectation};
use crate::backup::archive::Moment;
use crate::backup::archive::PromotionMode::{AcceptingLoss, Forced, Lossless};
use crate::backup::archive::problem::Conflict;
use crate::backup::archive::record::Reason;
use crate::backup::archive::tree::TreeReader;

fn is_standby(host: &Host) -> bool {
    host.disk.lock().is_standby()
}

/// Routine events, one at a time, with a healthy archive. None of them may leave a problem.
pub(super) async fn ordinary(cluster: &Cluster) -> Result<(), String> {
    cluster.write();
    for _ in 0..3 {
        verdict::wait_for(cluster, Expectation::NoProblem).await?;
        cluster.under_load(ordinary_event(cluster)).await;
    }
    // A false report may appear only with the primary's next survey.
    sleep(Duration::from_secs(6)).await;
    verdict::wait_for(cluster, Expectation::NoProblem).await
}

async fn ordinary_event(cluster: &Cluster) {
    let (world, primary, standby) = (&cluster.world, cluster.prefer(Host::is_primary), cluster.prefer(is_standby));
    let (any, mode, event) = (world.pick(cluster.members()), world.pick(&[Lossless, AcceptingLoss]), world.below(12));
    // The first event crashes the primary while all its writes are archived.
    world.pause(if event == 0 { 0 } else { 1500 }).await;
    match event {
        0 => {
            primary.kill();
            world.require(standby.promote(AcceptingLoss).await, "a promotion after a crash failed");
        }
        1 | 2 => world.require(standby.promote(mode).await, "a planned promotion failed"),
        3 => {
            primary.stop().await;
            world.require(standby.promote(mode).await, "a promotion after a clean stop failed");
        }
        4 => {
            let other = cluster.prefer(|host| is_standby(host) && host.name != standby.name);
            let (first, second) = tokio::join!(standby.promote(mode), other.promote(mode));
            world.require(first != second, "concurrent promotions did not have exactly one winner");
        }
        5 => cluster.take_down(&any).await,
        6 => {
            cluster.take_down(&primary).await;
            cluster.move_directory(&primary);
        }
        7 => cluster.lose_volume(&any),
        8 => cluster.lose_backlog(&primary),
        9 => {
            primary.stop().await;
            world.require(cluster.restore(&primary, None, world.one_in(2)).await, "a restore failed");
        }
        10 => {
            cluster.start_namesake(&primary).await;
            cluster.lose_volume(cluster.spare());
            cluster.spare().relocate();
        }
        _ => {
            cluster.drill().await;
            world.pause(2000).await;
            cluster.lose_volume(cluster.spare());
        }
    }
    sleep(Duration::from_millis(50) + world.duration(1000)).await;
    cluster.members().iter().for_each(Host::start);
    world.pause(2000).await;
}

/// Overlapping events and faults. After they end, every remaining problem must be reported.
pub(super) async fn chaotic(cluster: &Arc<Cluster>) -> Result<(), String> {
    let world = &cluster.world;
    let events = async {
        let mut events = Vec::new();
        for _ in 0..3 + world.below(7) {
            world.pause(world.pick(&[100, 2000, 6000])).await;
            events.push(world.spawn(chaotic_event(cluster.clone())));
        }
        world.pause(6000).await;
        cluster.members().iter().for_each(Host::start);
        join_all(events).await;
    };
    cluster.under_load(events).await;
    for host in &cluster.hosts {
        let mut state = host.state.lock();
        state.fault = state.fault.map(|(fault, until)| (fault, until.min(Instant::now())));
        state.requests_until_crash = None;
    }
    world.trace(format_args!("all faults end"));
    cluster.members().iter().for_each(Host::start);
    sleep(Duration::from_millis(LATE_MS_MAX)).await;
    cluster.write();
    verdict::wait_for(cluster, Expectation::ConflictsReported).await?;
    if cluster.matching(Host::is_primary).is_empty() {
        // The operator follows the advice of `ombak status`.
        let host = cluster.prefer(|host| host.process().is_some());
        if host.process().is_none() {
            world.count("schedules that left no server");
            return Ok(());
        }
        world.count("schedules that needed a final promotion");
        world.require(host.promote(Forced).await, "a forced promotion failed");
        cluster.write();
        end_rival_lines(cluster, &host).await;
    }
    verdict::wait_for(cluster, Expectation::LossesReported).await?;
    if cluster.members().iter().filter_map(|host| host.status()).any(|status| !status.stranded.is_empty()) {
        world.count("schedules with stranded writes");
        merge_all(cluster, &cluster.prefer(Host::is_primary)).await;
    }
    // A standby that has silently stopped following equals the primary until the next write.
    cluster.write();
    verdict::wait_for(cluster, Expectation::LossesReported).await
}

/// A promotion decides the primary of one line. If a checkpoint has begun another line, the new primary then advises a
/// second forced promotion.
async fn end_rival_lines(cluster: &Cluster, host: &Host) {
    let tree = TreeReader::new(&cluster.storage).read_all().await.unwrap();
    if tree.nodes().any(|node| node.record.parent.is_none() && node.record.reason != Reason::New) {
        sleep(Duration::from_secs(10)).await;
        if matches!(host.status().and_then(|status| status.conflict), Some(Conflict::RivalLines(_))) {
            cluster.world.require(host.promote(Forced).await, "a forced promotion did not end the other lines");
        }
    }
}

fn disturb(host: &Host) {
    let world = &host.world;
    if world.one_in(5) {
        host.state.lock().requests_until_crash = Some(world.below(80));
        return;
    }
    let fault = world.pick(&[Fault::Slow, Fault::Lossy, Fault::Outage, Fault::Full]);
    let duration = world.duration(world.pick(&[3000, 15_000]));
    host.trace(format_args!("{fault:?} for {duration:?}"));
    host.state.lock().fault = Some((fault, Instant::now() + duration));
}

async fn promote(host: &Host) {
    if host.world.one_in(4) {
        disturb(host);
    }
    host.promote(host.world.pick(&[Lossless, Lossless, Lossless, AcceptingLoss, AcceptingLoss, Forced])).await;
}

async fn chaotic_event(cluster: Arc<Cluster>) {
    let (world, standby) = (&cluster.world, cluster.prefer(is_standby));
    let host = if world.one_in(3) { world.pick(cluster.members()) } else { cluster.prefer(|host| !is_standby(host)) };
    match world.below(23) {
        0..3 => disturb(&host),
        3..6 => promote(&standby).await,
        6 => {
            let other = cluster.prefer(|host| is_standby(host) && host.name != standby.name);
            tokio::join!(promote(&standby), promote(&other));
        }
        7 | 8 => {
            let interfere = async {
                world.pause(1500).await;
                disturb(&host);
            };
            tokio::join!(promote(&standby), interfere);
        }
        9 => {
            if world.one_in(2) {
                promote(&standby).await;
                world.pause(2500).await;
            }
            host.promote(Forced).await;
        }
        10 => cluster.lose_backlog(&host),
        11 => host.skew_clock(),
        12 | 13 => cluster.drill().await,
        14 => {
            restart(&cluster, &host).await;
            world.pause(1000).await;
            disturb(&host);
            promote(&standby).await;
        }
        21 => {
            cluster.take_down(&host).await;
            host.start_without_archive();
            world.pause(3000).await;
            promote(&standby).await;
            host.kill();
            host.state.lock().omits_archive = false;
            host.start();
        }
        22 => cluster.start_second_database(),
        _ => restart(&cluster, &host).await,
    }
}

async fn restart(cluster: &Cluster, host: &Arc<Host>) {
    let world = &cluster.world;
    cluster.take_down(host).await;
    match world.below(10) {
        0 | 1 => cluster.move_directory(host),
        2 => cluster.repair(host),
        3 => cluster.lose_volume(host),
        4 => {
            let at = world.one_in(2).then(|| Moment(host.now().0 - world.below(4_000_000)));
            cluster.restore(host, at, world.one_in(2)).await;
        }
        9 => cluster.restore_checkpoint(host),
        _ => {}
    }
    world.pause(world.pick(&[200, 8000])).await;
    if world.one_in(4) {
        disturb(host);
    }
    host.start();
}
