//! Finds the history that a user means.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::error::ArchiveError;
use super::storage::Storage;
use super::survey::Survey;
use super::time::Moment;
use super::timeline::history_at;
use super::tree::{Node, Tree};

/// How a user has chosen a history.
#[derive(Clone, Copy)]
pub(crate) enum Choice<'a> {
    /// `--history`: exactly this history, or else the current one.
    Command(Option<u64>),
    /// `standby_of_history`: the current history of this one's line.
    Standby(Option<u64>),
    /// The current history, preferably of the line that a server with this origin writes.
    Recovery(&'a str),
}

/// The chosen history. Without a name, that is the one that served the database at `at`.
pub(super) async fn choose<'a>(
    storage: &Storage,
    tree: &'a Tree,
    choice: Choice<'_>,
    at: Option<Moment>,
) -> Result<&'a Node, ArchiveError> {
    let url = storage.url();
    if !tree.nodes().any(Node::may_have_data) {
        return Err(ArchiveError::Empty(url.to_owned()));
    }
    let mut candidates = candidates(tree, choice);
    if let (Choice::Command(None), Some(at)) = (choice, at) {
        candidates = candidates_at(storage, tree, candidates, at).await?;
    }
    let mut text = match (choice, &candidates[..]) {
        (_, &[only]) => return Ok(only),
        (Choice::Command(Some(id)) | Choice::Standby(Some(id)), []) => {
            format!("the archive {url} has no history {id:016x}. It has these:")
        }
        (Choice::Standby(_), _) => {
            format!("the archive {url} has several histories. Name one with standby_of_history:")
        }
        (Choice::Command(_), _) => format!("the archive {url} has several histories. Name one with --history:"),
        (Choice::Recovery(_), _) => {
            format!("the archive {url} has several histories. Run `ombak restore --from-archive {url} --history NAME`:")
        }
    };
    let is_listed = |survey: &&Survey| {
        candidates.len() < 2 || candidates.iter().any(|node| tree.last_archived(node).id == survey.id())
    };
    for survey in Survey::of_tree(storage, tree, None).await?.iter().filter(is_listed) {
        let _ = write!(text, "\n{}", survey.to_string().trim_end());
    }
    if candidates.len() > 1 {
        text.push_str(
            "\nIf they belong to one database, run `ombak promote --force` on the primary that you want to keep",
        );
    }
    Err(ArchiveError::Refused(text))
}

async fn candidates_at<'a>(
    storage: &Storage,
    tree: &'a Tree,
    current: Vec<&'a Node>,
    at: Moment,
) -> Result<Vec<&'a Node>, ArchiveError> {
    let mut found = BTreeMap::new();
    for node in current {
        found.extend(history_at(storage, tree, node, at).await?.map(|node| (node.id, node)));
    }
    if !found.is_empty() {
        return Ok(found.into_values().collect());
    }
    let url = storage.url();
    Err(match tree.nodes().filter_map(|node| Some(node.folder.bases.first()?.time)).min() {
        None => ArchiveError::Empty(url.to_owned()),
        Some(first) if at < first => ArchiveError::Refused(format!("the archive {url} reaches back only to {first}")),
        Some(_) => ArchiveError::Refused(format!(
            "the archive {url} does not show which history was current at {at}. Choose one from `ombak archive status`, \
             and name it with --history"
        )),
    })
}

fn candidates<'a>(tree: &'a Tree, choice: Choice<'_>) -> Vec<&'a Node> {
    let narrowed = match choice {
        Choice::Command(Some(id)) => return Vec::from_iter(tree.node(id)),
        Choice::Standby(Some(id)) => {
            return match tree.node(id) {
                Some(node) if !tree.is_current(node) => tree.current(tree.last_line(node.place().line)),
                node => Vec::from_iter(node),
            };
        }
        Choice::Recovery(origin) => {
            let own = tree.candidates().into_iter().filter(|node| node.record.origin == origin);
            own.flat_map(|node| tree.current(node.place().line)).collect()
        }
        Choice::Command(None) | Choice::Standby(None) => Vec::new(),
    };
    if Vec::is_empty(&narrowed) { tree.candidates() } else { narrowed }
}
