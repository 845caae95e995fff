//! Finds the value of a register that a read of a large object has missed.
//!
//! An assignment writes the row of its own actor, and deletes the replaced rows of other actors. A large object is read
//! one actor at a time, so a read can come too early for the new row and too late for the old one. It still finds the
//! field's presence, which an assignment never deletes, and then reads the field again.

use super::reads::{Reader, SelectedContent};
use super::requests::Effort;
use super::rows;
use super::sections::HEADS;
use crate::domain::cell::{Cell, Element, FieldKind, Path};
use crate::domain::dot::ActorId;
use crate::domain::key::ObjectName;
use crate::domain::selection::{LiveCells, Selection};
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;

impl Reader {
    /// Replaces the cells of each register whose value `was_read` but is not among `cells`. Returns their paths in order.
    pub(super) async fn complete_registers(
        &self,
        name: &ObjectName,
        cells: &mut Vec<Cell>,
        was_read: impl Fn(&Path) -> bool,
        effort: Effort,
    ) -> Result<Vec<Path>, StoreError> {
        let mut paths = without_value(cells);
        paths.retain(was_read);
        for path in &paths {
            cells.retain(|cell| cell.key.path != *path);
            cells.extend(Box::pin(self.find_register(name, path, effort)).await?);
        }
        Ok(paths)
    }

    /// Reads a register until it has a value. If two reads find the same presence, no assignment came between them, and
    /// the field was added without a value.
    async fn find_register(&self, name: &ObjectName, path: &Path, effort: Effort) -> Result<Vec<Cell>, StoreError> {
        let selections = [Selection::Subtree(path.clone())];
        let content = &SelectedContent::of(&selections);
        let read = |effort| async move {
            let heads = self.rows(name, rows::section(HEADS), effort).await?;
            let writers: Vec<ActorId> = heads.iter().map(|row| row.actor).collect();
            let cells = self.content_of_writers(&rows::partition(name), content, &writers, effort).await?;
            Ok(LiveCells::new(cells).all().to_vec())
        };
        let mut cells = read(effort).await?;
        while !without_value(&cells).is_empty() {
            // An assignment that is still in flight may have reached only one replica.
            let again = match self.with_all_replicas(effort, read).await {
                Err(_) => read(effort).await?,
                Ok(again) => again,
            };
            if again == cells {
                break;
            }
            cells = again;
        }
        Ok(cells)
    }
}

/// The register fields that have only presence cells.
fn without_value(cells: &[Cell]) -> Vec<Path> {
    let is_of_register = |cell: &&Cell| cell.key.path.fields().last().is_some_and(|it| it.kind == FieldKind::Register);
    let is_tag = |cell: &&Cell| matches!(cell.key.element, Element::Member(_));
    let mut keys: Vec<_> =
        cells.iter().filter(|cell| is_of_register(cell) && !is_tag(cell)).map(|cell| &cell.key).collect();
    keys.dyn_sort();
    let last_keys = keys.chunk_by(|a, b| a.path == b.path).filter_map(<[_]>::last);
    last_keys.filter(|key| key.element == Element::Presence).map(|key| key.path.clone()).collect()
}
