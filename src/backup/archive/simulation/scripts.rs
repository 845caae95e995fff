//! Schedules with fixed events. Their seeds choose only the delays.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::Cluster;
use super::host::Host;
use super::machine::Fault;
use super::merging::merge_all;
use super::run::run;
use super::verdict::Expectation::{ConflictsReported, LossesReported, NoProblem};
use super::verdict::{ensure, wait_for};
use crate::backup::archive::PromotionMode::{AcceptingLoss, Forced, Lossless};
use crate::backup::archive::history::{History, SUCCESSOR};
use crate::backup::archive::problem::{Conflict, Obstacle};
use crate::backup::archive::record::Reason;
use crate::backup::archive::{Choice, Plan};
use crate::support::fault;

type Checked = Result<(), String>;

/// Runs a script on a healthy cluster. It must pass, and then fail with the planted fault.
fn check(
    has_exclusive_create: bool,
    planted: Option<&'static str>,
    script: impl AsyncFn(&Cluster) -> Checked + Copy + 'static,
) {
    let violation = |seed| {
        let schedule = |cluster: Arc<Cluster>| -> LocalBoxFuture<'static, Checked> {
            Box::pin(async move {
                cluster.write();
                wait_for(&cluster, NoProblem).await?;
                script(&cluster).await
            })
        };
        let outcome = run(seed, Some(has_exclusive_create), true, &schedule);
        outcome.violation.map(|violation| outcome.trace.unwrap() + &violation)
    };
    if let Some(violation) = (0..3).find_map(violation) {
        panic!("{violation}");
    }
    if let Some(name) = planted {
        fault::OF_TEST.set(name);
        assert!(violation(0).is_some(), "{name} is not found");
    }
}

async fn settle() {
    sleep(Duration::from_secs(25)).await;
}

fn cut_off(host: &Host, seconds: u64) {
    host.state.lock().fault = Some((Fault::Outage, Instant::now() + Duration::from_secs(seconds)));
}

fn reports_stranded(primary: &Host, history: u64) -> Checked {
    ensure(primary.status().is_some_and(|it| it.stranded.contains_key(&history)), "stranded writes are not reported")
}

/// Fails over to the second host, which lacks one write. Returns the history that has that write.
async fn strand_a_write(cluster: &Cluster) -> Result<u64, String> {
    let [first, second, ..] = &cluster.hosts;
    first.write();
    first.kill();
    ensure(second.promote(AcceptingLoss).await, "the promotion failed")?;
    settle().await;
    wait_for(cluster, LossesReported).await?;
    reports_stranded(second, first.history()).map(|()| first.history())
}

/// Prepares the spare host to start from a checkpoint of another host.
fn copy_checkpoint(cluster: &Cluster, from: &Host) {
    cluster.spare().replace_disk(from.disk.lock().clone());
    cluster.restore_checkpoint(cluster.spare());
}

#[test]
fn a_replaced_side_branch_does_not_become_its_own_standby() {
    check(true, None, async |cluster| {
        let (spare, plan) = (cluster.spare(), Plan::of(&cluster.storage, Choice::Command(None), None).await.unwrap());
        spare.replace_disk(spare.restored(&plan, Some(Reason::Recovery)));
        spare.start();
        settle().await;
        cluster.move_directory(spare);
        spare.start();
        settle().await;
        ensure(spare.status().is_some_and(|it| it.followed.is_none()), "the side branch follows itself")
    });
}

#[test]
fn a_restore_in_place_reports_the_writes_that_it_missed() {
    check(true, None, async |cluster| {
        let (primary, plan) =
            (&cluster.hosts[0], Plan::of(&cluster.storage, Choice::Command(None), None).await.unwrap());
        let old = primary.history();
        primary.write();
        primary.stop().await;
        primary.replace_disk(primary.restored(&plan, Some(Reason::Restore)));
        wait_for(cluster, LossesReported).await?;
        reports_stranded(primary, old)
    });
}

#[test]
fn a_checkpoint_on_a_host_with_a_slow_clock_is_reported_as_a_second_writer() {
    check(true, None, async |cluster| {
        let [primary, .., spare] = &cluster.hosts;
        spare.state.lock().clock_offset = Duration::ZERO;
        copy_checkpoint(cluster, primary);
        spare.start();
        settle().await;
        let reports = |host: &Host| matches!(host.status().unwrap().conflict, Some(Conflict::RivalLines(_)));
        ensure(reports(primary) && reports(spare), "the second writer is not reported")?;
        ensure(primary.passes_writez() && !spare.passes_writez(), "the checkpoint gets clients")
    });
}

#[test]
fn a_forced_promotion_ends_a_line_with_an_unfinished_takeover() {
    check(true, None, async |cluster| {
        let [primary, .., spare] = &cluster.hosts;
        copy_checkpoint(cluster, primary);
        spare.start();
        settle().await;
        cluster.hosts[1..3].iter().for_each(|standby| standby.kill());
        // The moved directory claims the history, and is lost before it has written its own record.
        let old = History::new(cluster.storage.clone(), primary.history());
        primary.stop().await;
        cluster.move_directory(primary);
        primary.start();
        settle().await;
        let moved = old.sibling(primary.history());
        cluster.lose_volume(primary);
        cluster.world.bucket.lock().folders.remove(&moved.name());
        ensure(old.has(SUCCESSOR).await.unwrap(), "the takeover has not begun")?;
        ensure(spare.promote(Forced).await, "the promotion failed")?;
        wait_for(cluster, LossesReported).await?;
        reports_stranded(spare, old.id)
    });
}

#[test]
fn stranded_writes_stay_reported_after_a_promotion_into_another_line() {
    check(true, None, async |cluster| {
        let (old, [_, second, _, spare]) = (strand_a_write(cluster).await?, &cluster.hosts);
        copy_checkpoint(cluster, second);
        spare.start();
        settle().await;
        ensure(spare.promote(Forced).await, "the promotion failed")?;
        wait_for(cluster, LossesReported).await?;
        reports_stranded(spare, old)
    });
}

#[test]
fn stranded_writes_stay_reported_after_a_later_history_is_deleted() {
    check(true, None, async |cluster| {
        let (old, [_, second, third, _]) = (strand_a_write(cluster).await?, &cluster.hosts);
        let middle = second.history();
        ensure(third.promote(Lossless).await, "the promotion failed")?;
        settle().await;
        cluster.world.bucket.lock().folders.remove(&format!("{middle:016x}"));
        settle().await;
        reports_stranded(third, old)
    });
}

#[test]
fn a_merge_recovers_stranded_writes_and_ends_their_report() {
    check(true, Some("miss-late-writes"), async |cluster| {
        strand_a_write(cluster).await?;
        let [first, second, ..] = &cluster.hosts;
        merge_all(cluster, second).await;
        cluster.lose_volume(first);
        wait_for(cluster, NoProblem).await?;
        ensure(second.data() == cluster.ledger.lock().acknowledged, "a write is missing")
    });
}

#[test]
fn a_promotion_without_create_if_absent_ends_while_clients_write() {
    check(false, Some("writes-delay-fencing"), async |cluster| {
        let promotion =
            async { cluster.world.require(cluster.hosts[1].promote(Lossless).await, "the promotion failed") };
        let load = async {
            loop {
                cluster.write();
                sleep(Duration::from_millis(300)).await;
            }
        };
        tokio::select! {
            biased;
            ended = timeout(Duration::from_secs(20), promotion) => ensure(ended.is_ok(), "the promotion does not end")?,
            () = load => {}
        }
        wait_for(cluster, NoProblem).await
    });
}

#[test]
fn a_clean_stop_is_not_trusted_after_the_primary_has_left_the_archive() {
    check(true, Some("leave-silently"), async |cluster| {
        let [primary, standby, ..] = &cluster.hosts;
        primary.stop().await;
        primary.start_without_archive();
        settle().await;
        primary.write();
        ensure(!standby.promote(Lossless).await && !standby.promote(AcceptingLoss).await, "there are two primaries")?;
        ensure(standby.status().unwrap().obstacle == Some(Obstacle::PrimaryLeft), "the standby reports nothing")?;
        primary.kill();
        wait_for(cluster, NoProblem).await
    });
}

#[test]
fn a_standby_tells_an_idle_primary_from_an_absent_one() {
    check(true, None, async |cluster| {
        let [primary, standby, ..] = &cluster.hosts;
        for _ in 0..10 {
            settle().await;
            ensure(!standby.reports_silence(), "an idle primary is reported")?;
        }
        cut_off(primary, 210);
        sleep(Duration::from_secs(205)).await;
        ensure(standby.reports_silence(), "an absent primary is not reported")?;
        sleep(Duration::from_secs(30)).await;
        ensure(!standby.reports_silence(), "the report does not end")
    });
}

#[test]
fn a_second_database_gets_no_clients() {
    check(true, Some("writez-ignores-conflicts"), async |cluster| {
        cluster.start_second_database();
        wait_for(cluster, ConflictsReported).await?;
        settle().await;
        ensure(cluster.hosts[0].passes_writez() && !cluster.spare().passes_writez(), "the wrong server gets clients")
    });
}

#[test]
fn a_standby_with_the_name_of_a_stopped_primary_stays_a_standby() {
    check(true, Some("trust-origin"), async |cluster| {
        cluster.hosts[0].stop().await;
        cluster.start_namesake(&cluster.hosts[0]).await;
        settle().await;
        ensure(cluster.spare().reports_silence(), "the standby does not report that there is no primary")?;
        wait_for(cluster, NoProblem).await
    });
}

#[test]
fn a_restart_cancels_a_clean_stop() {
    check(true, Some("start-without-mark"), async |cluster| {
        let [primary, standby, ..] = &cluster.hosts;
        primary.stop().await;
        primary.start();
        settle().await;
        cut_off(primary, 60);
        primary.write();
        ensure(!standby.promote(Lossless).await, "the promotion trusts the earlier stop")
    });
}

#[test]
fn a_restored_directory_does_not_fence_the_primary_that_it_replaced() {
    check(true, Some("fence-on-move"), async |cluster| {
        let [primary, .., spare] = &cluster.hosts;
        primary.stop().await;
        ensure(cluster.restore(spare, None, false).await, "the restore failed")?;
        for host in [spare, primary] {
            host.start();
            settle().await;
        }
        ensure(primary.accepts_writes() && !primary.passes_writez(), "the returned primary has the wrong role")
    });
}

/// Forces the promotion of the second host, which lacks a write that the third host has.
async fn promote_lagging_standby(cluster: &Cluster, has_gap: bool) -> Checked {
    let [first, second, third, _] = &cluster.hosts;
    cut_off(second, 60);
    first.write();
    settle().await;
    ensure(second.promote(Forced).await, "the promotion failed")?;
    if has_gap {
        cluster.lose_backlog(second);
    }
    sleep(Duration::from_secs(60)).await;
    wait_for(cluster, LossesReported).await?;
    ensure(matches!(third.status().unwrap().obstacle, Some(Obstacle::Diverged(_))), "the standby reports nothing")
}

#[test]
fn a_standby_that_is_ahead_does_not_follow() {
    check(true, Some("follow-when-ahead"), async |cluster| promote_lagging_standby(cluster, false).await);
}

#[test]
fn a_standby_that_is_ahead_does_not_resynchronize() {
    check(true, Some("follow-when-ahead"), async |cluster| promote_lagging_standby(cluster, true).await);
}

#[test]
fn a_moved_primary_takes_over_although_its_last_segment_arrives_late() {
    check(true, None, async |cluster| {
        let primary = &cluster.hosts[0];
        cluster.hosts[1..3].iter().for_each(|standby| standby.kill());
        let (folder, shipped) = (format!("{:016x}", primary.history()), primary.disk.lock().shipped);
        let earlier = cluster.world.bucket.lock().folders[&folder].clone();
        primary.write();
        settle().await;
        cluster.move_directory(primary);
        primary.disk.lock().shipped = shipped;
        let delayed = cluster.world.bucket.lock().folders.insert(folder.clone(), earlier).unwrap();
        primary.start();
        sleep(Duration::from_secs(2)).await;
        cluster.world.bucket.lock().folder_of(&folder).extend(delayed);
        settle().await;
        ensure(primary.passes_writez(), "the moved directory is a side branch")?;
        wait_for(cluster, NoProblem).await
    });
}

#[test]
fn an_unfinished_promotion_does_not_hide_the_writes_of_a_moved_primary() {
    check(true, None, async |cluster| {
        let [first, second, _, spare] = &cluster.hosts;
        first.kill();
        ensure(
            timeout(Duration::from_secs(2), second.promote(AcceptingLoss)).await.is_err(),
            "the promotion has finished",
        )?;
        second.kill();
        cluster.move_directory(first);
        first.start();
        cluster.start_second_database();
        settle().await;
        ensure(spare.promote(Forced).await, "the promotion failed")?;
        settle().await;
        ensure(!spare.status().unwrap().stranded.is_empty(), "stranded writes are not reported")
    });
}

/// A second database archives a write, and is lost before its last history has a base backup.
async fn lose_second_database(cluster: &Cluster, is_repaired: bool) -> Checked {
    let [primary, .., spare] = &cluster.hosts;
    cluster.start_second_database();
    settle().await;
    spare.write();
    let written = spare.history();
    spare.stop().await;
    if is_repaired {
        cluster.repair(spare);
        spare.start();
        settle().await;
        spare.kill();
    }
    let last = History::new(cluster.storage.clone(), spare.history());
    for base in last.bases().await.unwrap() {
        last.delete([base.manifest_key()]).await.unwrap();
    }
    primary.stop().await;
    primary.start();
    settle().await;
    primary.promote(Forced).await;
    settle().await;
    reports_stranded(primary, written)
}

#[test]
fn the_writes_of_a_second_database_without_a_base_backup_are_reported() {
    check(true, None, async |cluster| lose_second_database(cluster, false).await);
}

#[test]
fn a_history_that_cannot_be_restored_does_not_cover_the_writes_of_its_parent() {
    check(true, None, async |cluster| lose_second_database(cluster, true).await);
}
