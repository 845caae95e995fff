//! Removes the cells that a client's context [lists](crate::domain::listed_cells) instead of covering them.
//!
//! Each row is removed at its own timestamp, so the other writes of its actor survive, whenever they arrive.

use super::database::Change;
use super::reads::{Reader, SelectedContent};
use super::requests::{Effort, Stream};
use super::rows::{self, ObjectRow, StoredSibling};
use super::sections::HEADS;
use crate::domain::cell::{Cell, Element, Path};
use crate::domain::delta::Delta;
use crate::domain::floor::{Floor, FloorTarget};
use crate::domain::key::ObjectName;
use crate::domain::selection::Selection;
use crate::support::join::try_join_all;
use crate::support::receipt::StoreError;

const STREAMS_TOGETHER: usize = 32;

#[derive(Default)]
pub(super) struct ListedRemovals {
    pub(super) changes: Vec<Change>,
    /// Whether a removed value has index entries. They must stay, because a value that has not arrived may share them.
    pub(super) needs_sweep: bool,
}

impl ListedRemovals {
    pub(super) fn are_needed_for(delta: &Delta) -> bool {
        delta.floors.iter().any(|floor| floor.context.listed().is_some())
    }

    /// Finds the listed cells at the places of a delta's floors.
    ///
    /// # Errors
    /// [`StoreError::IncompleteContext`] if the context cannot tell whether its client was shown a cell at such a place.
    pub(super) async fn find(
        reader: &Reader,
        name: &ObjectName,
        delta: &Delta,
        siblings: &[StoredSibling],
        effort: Effort,
    ) -> Result<Self, StoreError> {
        let (mut found, mut selections) = (Self::default(), Vec::new());
        // All of these floors have the context of the request.
        let floors: Vec<&Floor> = delta.floors.iter().filter(|floor| floor.context.listed().is_some()).collect();
        let Some((context, listed)) = floors.first().and_then(|it| Some((&it.context, it.context.listed()?))) else {
            return Ok(found);
        };
        let is_listed = |cell: &Cell| match !context.covers(cell.dot) && listed.may_contain(&cell.key, cell.dot) {
            true if !listed.is_complete() => Err(StoreError::IncompleteContext),
            is_listed => Ok(is_listed),
        };
        for floor in floors {
            match &floor.target {
                FloorTarget::Subtree(path) => selections.push(Selection::Subtree(path.clone())),
                FloorTarget::Element(key) => selections.push(Selection::Key(key.clone())),
                FloorTarget::Siblings => {
                    for sibling in siblings {
                        if is_listed(&sibling.cell())? {
                            found.changes.extend(sibling.deletion());
                            found.needs_sweep |= !sibling.content.indexes.is_empty();
                        }
                    }
                }
            }
        }
        if selections.is_empty() {
            return Ok(found);
        }

        let removal = |row: &ObjectRow| -> Result<Vec<Change>, StoreError> {
            let cell = rows::cell(row)?;
            Ok(match is_listed(&cell)? {
                false => Vec::new(),
                true if cell.key.element == Element::Presence => vec![row.mark()],
                true => row.deletion(),
            })
        };
        let (object, content) = (rows::partition(name), SelectedContent::of(&selections));
        if selections.contains(&Selection::Subtree(Path::root())) {
            for head in reader.rows(name, rows::section(HEADS), effort).await? {
                found.changes.extend(removal(&head)?);
            }
        }
        for &latest in listed.latest() {
            let mut streams = if context.covers(latest) { Vec::new() } else { content.streams(&object, latest.actor) };
            for together in streams.chunks_mut(STREAMS_TOGETHER) {
                let searching =
                    try_join_all(together.iter_mut().map(|stream| search(stream, reader, effort, &removal)));
                found.changes.extend(searching.await?.into_iter().flatten());
            }
        }
        Ok(found)
    }
}

type Removal<'a> = &'a (dyn Fn(&ObjectRow) -> Result<Vec<Change>, StoreError> + Sync);

async fn search(
    stream: &mut Stream,
    reader: &Reader,
    effort: Effort,
    removal: Removal<'_>,
) -> Result<Vec<Change>, StoreError> {
    let mut changes = Vec::new();
    while !stream.is_ended {
        stream.go_on(&reader.requests, effort).await?;
        for row in std::mem::take(&mut stream.rows) {
            changes.extend(removal(&ObjectRow::read(row)?)?);
        }
    }
    Ok(changes)
}
