//! Tells an archive that its primary has started without it, and watches it until the operator confirms the change.

use std::convert::Infallible;
use std::future::pending;

use tokio::time::sleep;

use super::server::{Local, Server};
use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::history::History;
use crate::backup::archive::lineage::{Departure, Lineage};
use crate::backup::archive::marks::Mark;
use crate::backup::archive::problem::LeftArchive;
use crate::backup::archive::tree::TreeReader;
use crate::support::fault;

pub(super) async fn run(server: &Server<impl Local>) -> Infallible {
    let open = || server.local.lineage().map(Lineage::open_departures).unwrap_or_default();
    while !open().is_empty() {
        // The latest comes first, because an older archive may be gone for good.
        for departure in open().into_iter().rev() {
            check(server, &departure).await;
        }
        sleep(server.survey_interval()).await;
    }
    pending().await
}

async fn check(server: &Server<impl Local>, departure: &Departure) {
    let name = departure.name();
    let result = match server.options.left_archives.get(&name).cloned() {
        Some(Ok(storage)) => {
            let history = History::new(storage, departure.history);
            notify(&history, &server.options.origin, departure.is_notified).await.map_err(|error| error.to_string())
        }
        Some(Err(reason)) => Err(reason),
        None => return,
    };
    let has_new_primary = departure.has_new_primary || result == Ok(LeftArchive::HasNewPrimary);
    if result.is_ok() && (!departure.is_notified || has_new_primary != departure.has_new_primary) {
        // If this cannot be saved, the next start asks the archive again.
        drop(server.change_lineage(|lineage| {
            for saved in lineage.departures.iter_mut().filter(|it| it.name() == name) {
                (saved.is_notified, saved.has_new_primary) = (true, has_new_primary);
                // An earlier confirmation was given without knowledge of the second primary.
                saved.is_confirmed &= !has_new_primary;
            }
        }));
    }
    let state = match result {
        _ if has_new_primary => LeftArchive::HasNewPrimary,
        Err(reason) if !departure.is_notified => LeftArchive::Unreachable(reason),
        _ => LeftArchive::Notified,
    };
    server.update_status(|status| _ = status.left_archives.insert(name, state));
}

async fn notify(history: &History, origin: &str, is_notified: bool) -> Result<LeftArchive, ArchiveError> {
    let tree = TreeReader::new(history.storage()).read_all().await?;
    let missing = || ArchiveError::NoHistory { url: history.archive_url().to_owned(), id: history.id };
    let node = tree.node(history.id).ok_or_else(missing)?;
    // After a move, a start mark would make the new primary report a fork.
    if node.successor.is_some_and(|successor| !successor.is_promoted) {
        return Ok(LeftArchive::HasNewPrimary);
    }
    if !is_notified && !node.folder.marks.has_left() && !fault::is_planted("leave-silently") {
        // The start mark cancels the clean stop.
        let start = history.mark_start(node.folder.marks, origin).await?;
        history.mark(Mark::Left(start)).await?;
    }
    Ok(if history.promotion().await?.is_some() { LeftArchive::HasNewPrimary } else { LeftArchive::Notified })
}
