//! Updates one object to its state in a dump, by comparing two sorted streams of cells.
//!
//! A missing or outdated cell is merged with its dot. A cell that the dump lacks gets a floor at its own dot. The
//! primary has raised such a floor too, so it hides no later write, even in Cassandra, which keeps floors.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::mem;

use tokio::task::consume_budget;

use crate::backup::dump::{DumpError, Target, shown_object};
use crate::domain::cell::{Cell, CellKey, Element};
use crate::domain::context::CausalContext;
use crate::domain::dot::ActorId;
use crate::domain::floor::{Floor, FloorTarget};
use crate::domain::key::ObjectName;
use crate::store::CellPages;
use crate::support::fault;
use crate::support::receipt::StoreError;

/// A data type with more bytes of cells is updated in several writes. Unchanged cells count too, because a changed cell
/// keeps its whole block of the dump in memory.
const COMPARED_BYTES_MAX: usize = 4 * 1024 * 1024;

pub(super) struct ObjectUpdate {
    name: ObjectName,
    /// The stored cells that have not been compared yet. `pages` continues them.
    stored: VecDeque<Cell>,
    pages: Option<Box<dyn CellPages>>,
    /// The floors of the removed fields that enclose the last removed cell.
    enclosing: Vec<Floor>,
    /// The next write.
    puts: Vec<Cell>,
    floors: Vec<Floor>,
    compared_bytes: usize,
}

/// Makes `cells` the complete state of an object.
pub(super) async fn replace(target: &Target, name: ObjectName, cells: Vec<Cell>) -> Result<(), DumpError> {
    let mut update = ObjectUpdate::begin(target, &name).await?;
    if cells.is_empty() {
        // The floors of the root cover all content.
        update.pages = None;
    }
    update.compare(target, cells).await?;
    update.finish(target).await
}

impl ObjectUpdate {
    pub(super) async fn begin(target: &Target, name: &ObjectName) -> Result<Self, DumpError> {
        let name = name.detached();
        let (values, pages) = target.loader.stored_cells(&name).await.map_err(|cause| failed(&name, cause))?;
        let (enclosing, puts, floors) = Default::default();
        Ok(Self { name, stored: values.all().to_vec().into(), pages, enclosing, puts, floors, compared_bytes: 0 })
    }

    /// Processes the dump's next cells.
    pub(super) async fn compare(&mut self, target: &Target, cells: Vec<Cell>) -> Result<(), DumpError> {
        for cell in cells {
            self.remove_before(target, Some(&cell)).await?;
            let is_stored = self.stored.front().is_some_and(|stored| order(stored) == order(&cell));
            let stored_time = is_stored.then(|| self.stored.pop_front()).flatten().map(|stored| stored.dot.time);
            self.count(target, &cell).await?;
            match stored_time.cmp(&Some(cell.dot.time)) {
                Ordering::Less => self.puts.push(cell),
                Ordering::Equal => {}
                Ordering::Greater => {
                    let object = shown_object(&self.name);
                    return Err(DumpError::Refused(format!(
                        "{object} is newer on this server than in the base backup"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Call this only when the dump is known to contain no further cells of the object.
    pub(super) async fn finish(mut self, target: &Target) -> Result<(), DumpError> {
        self.remove_before(target, None).await?;
        self.write(target).await
    }

    /// Removes the stored cells that sort before `next`, or all remaining cells.
    async fn remove_before(&mut self, target: &Target, next: Option<&Cell>) -> Result<(), DumpError> {
        loop {
            if self.stored.is_empty()
                && let Some(pages) = &mut self.pages
            {
                self.stored = pages.next().await.map_err(|cause| failed(&self.name, cause))?.into();
            }
            match self.stored.pop_front() {
                Some(stored) if next.is_none_or(|next| order(&stored) < order(next)) => {
                    self.count(target, &stored).await?;
                    self.remove(stored);
                }
                Some(stored) => {
                    self.stored.push_front(stored);
                    return Ok(());
                }
                None => {
                    self.pages = None;
                    return Ok(());
                }
            }
        }
    }

    fn remove(&mut self, Cell { key, dot, .. }: Cell) {
        self.enclosing.retain(|floor| matches!(&floor.target, FloorTarget::Subtree(path) if key.path.is_within(path)));
        if self.enclosing.iter().any(|floor| floor.covers(&key, dot)) {
            return;
        }
        let context = CausalContext::from_iter([dot]);
        if key.element == Element::Presence {
            // Only the removal of a whole field or data type removes a presence cell.
            let floor = Floor { target: FloorTarget::Subtree(key.path), context };
            self.enclosing.push(floor.clone());
            self.floors.push(floor);
        } else {
            self.floors.push(Floor { target: FloorTarget::Element(key), context });
        }
    }

    /// Accounts for a compared cell, and writes the pending changes at the limit. Siblings always change together.
    async fn count(&mut self, target: &Target, cell: &Cell) -> Result<(), DumpError> {
        // The embedded store never waits, and readers need the thread too.
        consume_budget().await;
        if is_content(&cell.key) {
            self.compared_bytes += cell.size_bytes();
        }
        if self.compared_bytes > COMPARED_BYTES_MAX { self.write(target).await } else { Ok(()) }
    }

    async fn write(&mut self, target: &Target) -> Result<(), DumpError> {
        self.compared_bytes = 0;
        let (puts, floors) = (mem::take(&mut self.puts), mem::take(&mut self.floors));
        if puts.is_empty() && floors.is_empty() {
            return Ok(());
        }
        fault::crash_point("resync-write");
        target.check(&self.name, &puts, target.loader.merge_part(&self.name, &puts, &floors).await).await
    }
}

/// The order of an object's cells in a dump: the presence of the root, the siblings, and then the content.
fn order(cell: &Cell) -> (bool, &CellKey, ActorId) {
    (is_content(&cell.key), &cell.key, cell.dot.actor)
}

fn is_content(key: &CellKey) -> bool {
    !key.is_root_presence() && !matches!(key.element, Element::Sibling(_))
}

fn failed(name: &ObjectName, cause: StoreError) -> DumpError {
    DumpError::Object { object: shown_object(name), cause }
}
