//! Finds the history that a user means.

use std::fmt::Write as _;

use super::error::ArchiveError;
use super::history::History;
use super::storage::Storage;
use super::survey::Survey;

/// The wanted history, or else the only one with a base. `how` tells the user how to choose.
///
/// # Errors
/// When there is none, or several.
pub(crate) async fn choose_history(storage: &Storage, wanted: Option<u64>, how: &str) -> Result<History, ArchiveError> {
    let mut usable = Vec::new();
    for history in History::all(storage).await? {
        if !history.bases().await?.is_empty() {
            usable.push(history);
        }
    }
    let (url, found) = (storage.url(), usable.iter().find(|history| Some(history.id) == wanted));
    let mut text = match (found, wanted, &usable[..]) {
        (Some(history), ..) | (_, None, [history]) => return Ok(history.clone()),
        (.., []) => return Err(ArchiveError::Empty(url.to_owned())),
        (_, Some(id), _) => format!("the archive {url} has no base in a history {id:016x}. It has these:"),
        (_, None, _) => format!("the archive {url} has several histories. Name one with {how}:"),
    };
    for survey in Survey::of_all(&usable).await? {
        let _ = write!(text, "\n{}", survey.to_string().trim_end());
    }
    Err(ArchiveError::Refused(text))
}
