//! Tells an archive that its primary has started without it, and watches it until the operator confirms the change.

use std::convert::Infallible;
use std::future::pending;

use tokio::time::sleep;

use super::server::{Local, Server};
use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::history::History;
use crate::backup::archive::marks::Mark;
use crate::backup::archive::problem::LeftArchive;
use crate::backup::archive::tree::TreeReader;
use crate::support::fault;

pub(super) async fn run(server: &Server<impl Local>) -> Infallible {
    while !server.departures().is_empty() {
        for departure in server.departures() {
            let is_notified = server
                .status
                .borrow()
                .left_archives
                .get(&departure.url)
                .is_some_and(|it| !matches!(it, LeftArchive::Unreachable(_)));
            let notified = match server.options.left_archives.get(&departure.url).cloned() {
                Some(Ok(storage)) => {
                    notify(&History::new(storage, departure.history), &server.options.origin, is_notified).await
                }
                Some(Err(reason)) => Ok(LeftArchive::Unreachable(reason)),
                None => continue,
            };
            server.status.send_modify(|status| match notified {
                Ok(state) => _ = status.left_archives.insert(departure.url, state),
                // An outage does not undo an earlier result.
                Err(error) => {
                    status.left_archives.entry(departure.url).or_insert(LeftArchive::Unreachable(error.to_string()));
                }
            });
        }
        sleep(server.survey_interval()).await;
    }
    pending().await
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
        // The start mark cancels the clean stop, also for standbys of 0.4.0.
        let start = history.mark_start(node.folder.marks, origin).await?;
        history.mark(Mark::Left(start)).await?;
    }
    Ok(if history.promotion().await?.is_some() { LeftArchive::HasNewPrimary } else { LeftArchive::Notified })
}
