//! Promotes a standby.

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

use super::server::{Local, Order, Promoted, WAIT_INTERVAL};
use super::standby::Standby;
use crate::backup::archive::decide::promotion::{Handover, Promoter, PromotionMode, Step};
use crate::backup::archive::decide::route::line_of;
use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::following::Following;
use crate::backup::archive::history::{PROMOTED, Promotion, SUCCESSOR};
use crate::backup::archive::lineage::Lineage;
use crate::backup::archive::marks::Mark;
use crate::backup::archive::names::Point;
use crate::backup::archive::record::{Claim, Place, Reason, Record, Source};
use crate::backup::archive::tree::{Node, Tree};
use crate::support::fault;

/// Runs a standby, and returns its record after a successful promotion.
pub(super) async fn follow_until_promoted(
    mut standby: Standby<'_, impl Local>,
    orders: &mut mpsc::Receiver<Order>,
) -> Following {
    loop {
        let next_round = standby.round().await;
        let order = tokio::select! {
            biased;
            Some(order) = orders.recv() => order,
            () = sleep_until(next_round) => continue,
        };
        // The operator may have cancelled the command during a long round.
        if let Order::Promote { mode, followed, reply } = order
            && !reply.is_closed()
        {
            let ordered_in = followed.unwrap_or(standby.following.history);
            drop(reply.send(promote(&mut standby, mode, ordered_in).await));
            if standby.following.is_promoted {
                return standby.following;
            }
        }
    }
}

async fn promote(
    standby: &mut Standby<'_, impl Local>,
    mode: PromotionMode,
    ordered_in: u64,
) -> Result<Promoted, ArchiveError> {
    let handover = match negotiate(standby, mode, ordered_in).await {
        Ok((place, handover)) => accept_writes(standby, Reason::Promotion, Some(place)).await.map(|()| Ok(handover))?,
        Err(error) if mode == PromotionMode::Forced => force(standby).await.map(|()| Err(error))?,
        Err(error) => {
            let consequence = match (standby.has_begun_promotion(), mode) {
                (true, _) => {
                    "The primary was told to stop, so no server accepts writes until you run `ombak promote` here \
                     again. --force gives up the missing writes"
                }
                _ if has_later_term(&standby.tree, ordered_in) => {
                    "This server stays a standby, and follows the new primary automatically unless `ombak status` \
                     reports a problem. --force would stop the new primary and strand its writes"
                }
                // The refusal names its own remedy.
                (false, PromotionMode::Lossless) if matches!(error, ArchiveError::Refused(_)) => {
                    "This server is still a standby: see `ombak status`"
                }
                (false, _) => "--force promotes this server with the writes that it has",
            };
            return Err(ArchiveError::Refused(format!("{error}. {consequence}")));
        }
    };
    let time = standby.following.at.time;
    let (extent, doubt) = match &handover {
        Ok(Handover::Confirmed) => ("all writes that the former primary acknowledged".to_owned(), None),
        Ok(Handover::CleanStop) => {
            ("all writes that the former primary acknowledged before its clean stop".to_owned(), None)
        }
        Ok(Handover::NoResponse) => {
            (format!("the writes up to {time}"), Some("the former primary has not answered".into()))
        }
        Err(_) if standby.following.is_resyncing => {
            (format!("only some of the writes up to {time}"), Some("its recovery from a gap did not finish".into()))
        }
        // The first sentence is the reason. The advice after it no longer applies.
        Err(error) => (format!("the writes up to {time}"), error.to_string().split(". ").next().map(str::to_owned)),
    };
    tracing::info!(last_write = %time, doubt,
        "this standby is promoted, and accepts writes"
    );
    let loss = "The former primary may have later writes. To recover them, start that server with its old data \
                directory, and merge the writes that `ombak status` then reports as stranded";
    let warning = doubt.map(|doubt| format!("{doubt}. {loss}"));
    Ok(Promoted {
        text: format!("This server is now the primary. It has {extent}"),
        warning,
        handover: Some(handover.unwrap_or(Handover::NoResponse)),
    })
}

/// Whether a promotion has replaced the primary of a history.
fn has_later_term(tree: &Tree, history: u64) -> bool {
    let place = tree.node(history).map(Node::place);
    place.is_some_and(|own| tree.members(own.line).any(|other| other.place().rank.term > own.rank.term))
}

/// Wins the right to succeed the primary, stops it, and applies its last writes.
async fn negotiate(
    standby: &mut Standby<'_, impl Local>,
    mode: PromotionMode,
    ordered_in: u64,
) -> Result<(Place, Handover), ArchiveError> {
    let (mut promoter, began) = (Promoter::new(mode, ordered_in, standby.server.options.interval), Instant::now());
    loop {
        match step(standby, &mut promoter, began).await {
            Ok(Step::Finish(place, handover)) => return Ok((place, handover)),
            Ok(Step::Wait) => sleep(WAIT_INTERVAL).await,
            Ok(step) => promoter.note_done(step, standby.following.history, began.elapsed()),
            Err(error) if error.may_pass() && promoter.may_retry(began.elapsed()) => sleep(WAIT_INTERVAL).await,
            Err(error) => return Err(error),
        }
    }
}

async fn step(
    standby: &mut Standby<'_, impl Local>,
    promoter: &mut Promoter,
    began: Instant,
) -> Result<Step, ArchiveError> {
    let read_at = began.elapsed();
    standby.survey().await?;
    // A standby that is not fit to take over must not stop the primary.
    standby.catch_up().await.or_else(|error| if fault::is_planted("ignore-rivals") { Ok(()) } else { Err(error) })?;
    let has_exclusive_create = standby.storage.has_exclusive_create().await?;
    let step = promoter.next(read_at, &standby.tree, &standby.following, has_exclusive_create);
    let step = step.map_err(|refusal| ArchiveError::Refused(refusal.to_string()))?;
    let (history, id, time) = (standby.history(), standby.following.standby, standby.server.local.now());
    match step {
        Step::Ping(marks) => history.mark(Mark::Ping(marks.pongs + 1)).await?,
        Step::Claim(place) => {
            let record = Record::new(Reason::Promotion, &standby.server.options.origin, time, place);
            let claim = Claim { history: id, record, silent_since: None, accounted_until: None };
            history.create_json(SUCCESSOR, &claim).await?;
        }
        Step::Fence => _ = history.create_json(PROMOTED, &Promotion { standby: id, time }).await?,
        Step::Wait | Step::Finish(..) => {}
    }
    Ok(step)
}

/// Outranks every history that this standby knows of. Their primaries are fenced once the archive is reachable.
async fn force(standby: &mut Standby<'_, impl Local>) -> Result<(), ArchiveError> {
    if standby.survey().await.is_ok() {
        drop(standby.finish_own_history().await);
    }
    let tree = &standby.tree;
    let top = tree.node(standby.following.history).and_then(|own| tree.top(line_of(tree, own)));
    let place = top.map(|top| top.place().next_term());
    // Another forced promotion may already have fenced the history that this standby had claimed.
    standby.following.standby = standby.server.local.random()?;
    accept_writes(standby, Reason::ForcedPromotion, place).await
}

async fn accept_writes(
    standby: &mut Standby<'_, impl Local>,
    reason: Reason,
    place: Option<Place>,
) -> Result<(), ArchiveError> {
    let (server, mut parent) = (standby.server, standby.following.branch());
    parent.is_complete &= !server.options.is_partial_standby;
    let (position, now) = (server.local.become_primary(parent.point.time).await?, server.local.now());
    let start = position.map(|position| Point { position, time: parent.point.time, run: now.0 });
    let source = Source { began: Some(now), parent: Some(parent), start, place, ..Source::new(reason) };
    let saved = async {
        if position.is_some() {
            let mut lineage = Lineage::new(server.local.actor(), standby.following.standby, now, source);
            lineage.archive = Some(standby.storage.url().to_owned());
            server.local.update_lineage(|saved| *saved = Some(lineage))?;
        }
        // This write completes the promotion. After a crash before it, the server is still a standby.
        standby.save(Following { is_promoted: true, source: Some(source), ..standby.following.clone() }).await
    };
    saved.await.inspect_err(|_| server.local.become_standby())?;
    server.begin_role(None);
    server.local.fence().open();
    Ok(())
}
