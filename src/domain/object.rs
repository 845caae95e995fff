//! Plain objects: what puts and deletes do to their values, and what readers see of them
//! (`riak-behaviour.md#siblings`).

use std::collections::HashSet;
use std::time::Duration;

use thiserror::Error;

use super::cell::{Cell, CellKey, Element, Path, Payload};
use super::context::CausalContext;
use super::delta::Delta;
use super::dot::Dot;
use super::floor::{Floor, FloorTarget};
use super::object_size;
use super::props::BucketProps;
use super::selection::LiveCells;
use crate::support::sorting::DynSort;

pub(crate) use super::content::Content;

/// The conditions of a put. A request can have both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PutCondition {
    /// The object must not exist. A tombstone does not count as an object.
    pub if_none_match: bool,
    /// The object must exist, and the request must carry its present context.
    pub if_not_modified: bool,
}

impl PutCondition {
    /// Checks the condition against the object's values, as [`Selection::values`](super::selection::Selection::values)
    /// selects them, and the context that the request carries.
    ///
    /// # Errors
    /// When the condition does not hold.
    pub(crate) fn check(
        self,
        context: &CausalContext,
        seen: &LiveCells,
        props: &BucketProps,
    ) -> Result<(), ObjectError> {
        let exists = || is_shown(seen, props);
        if self.if_none_match {
            // If a request has both conditions, this one decides (`riak-behaviour.md#put`).
            return if exists() { Err(ObjectError::MatchFound) } else { Ok(()) };
        }
        if self.if_not_modified {
            if !exists() {
                return Err(ObjectError::NotFound);
            }
            if *context != context_of(seen) {
                return Err(ObjectError::Modified);
            }
        }
        Ok(())
    }
}

/// Bounds on one plain object.
#[derive(Clone, Copy, Debug)]
pub struct ObjectLimits {
    /// The most siblings. Data type content counts as one.
    pub siblings_max: usize,
    /// The most bytes of all plain values together, as `object_size` counts them.
    pub object_size_bytes_max: usize,
}

impl ObjectLimits {
    /// Checks an object's size. Buckets that are written once have no limits.
    pub(crate) fn check(self, siblings: usize, size_bytes: usize, props: &BucketProps) -> Result<(), ObjectError> {
        if siblings > self.siblings_max && !props.is_write_once() {
            return Err(ObjectError::TooManySiblings(siblings));
        }
        if size_bytes > self.object_size_bytes_max && !props.is_write_once() {
            return Err(ObjectError::TooLarge(size_bytes));
        }
        Ok(())
    }
}

/// Why a put or delete was refused. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ObjectError {
    /// The request asks for `if_none_match`, and the object exists.
    #[error("the object exists")]
    MatchFound,
    /// The request asks for `if_not_modified`, and the object has another context.
    #[error("the object was modified")]
    Modified,
    /// The request asks for `if_not_modified`, and there is no object.
    #[error("the object does not exist")]
    NotFound,
    /// The object would have too many siblings.
    #[error("the object would have {0} siblings")]
    TooManySiblings(usize),
    /// The object would be too large.
    #[error("the object would have {0} bytes")]
    TooLarge(usize),
}

/// The context of an object. A client that gets it has seen the dots of all values, and the last updates of the data
/// type content.
pub(crate) fn context_of(cells: &LiveCells) -> CausalContext {
    let mut context = cells.data_type_clock();
    cells.siblings().for_each(|(dot, _)| context.see(dot));
    context
}

/// Whether the object has anything but tombstones.
pub(crate) fn exists(cells: &LiveCells) -> bool {
    cells.siblings().any(|(_, content)| !content.deleted) || !cells.data_type_clock().is_empty()
}

/// Whether the object has tombstones and nothing else.
pub(crate) fn is_tombstone(cells: &LiveCells) -> bool {
    !exists(cells) && cells.siblings().next().is_some()
}

/// The values that a reader sees, in a stable order. If the bucket does not keep siblings, that is only the newest
/// value. There can be older ones from a time when the bucket kept them. Of equally new ones, a value wins over a
/// tombstone (`riak-behaviour.md#siblings`).
pub(crate) fn shown<'a>(cells: &'a LiveCells, props: &BucketProps) -> Vec<(Dot, &'a Content)> {
    let mut shown: Vec<_> = cells.siblings().collect();
    if !props.allow_mult {
        let newest = shown.into_iter().max_by_key(|(dot, content)| (content.modified, !content.deleted, *dot));
        return newest.into_iter().collect();
    }
    shown.dyn_sort_by_key(|(_, content)| *content);
    shown
}

/// The values that a reader does not see.
pub(crate) fn hidden(cells: &LiveCells, props: &BucketProps) -> Vec<Dot> {
    let shown: HashSet<Dot> = shown(cells, props).into_iter().map(|(dot, _)| dot).collect();
    cells.siblings().map(|(dot, _)| dot).filter(|dot| !shown.contains(dot)).collect()
}

/// Whether a reader sees anything but tombstones.
fn is_shown(cells: &LiveCells, props: &BucketProps) -> bool {
    shown(cells, props).iter().any(|(_, content)| !content.deleted) || !cells.data_type_clock().is_empty()
}

/// The writes of a put or delete, and the size of the object after them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Written {
    /// The writes.
    pub delta: Delta,
    /// The siblings. Data type content counts as one.
    pub siblings: usize,
    /// The bytes of all plain values, as `object_size` counts them.
    pub size_bytes: usize,
    /// The entries of indexes that the object gets.
    pub entries_added: usize,
    /// The entries of indexes that the object loses.
    pub entries_removed: usize,
}

impl Written {
    /// The values that stay beside the new one.
    pub(crate) fn kept<'a>(&'a self, seen: &'a LiveCells) -> impl Iterator<Item = &'a Content> {
        let floor = self.delta.floors.iter().find(|floor| floor.target == FloorTarget::Siblings);
        let kept = seen
            .siblings()
            .filter(move |(dot, _)| floor.is_none_or(|floor| !floor.context.may_have_shown(&sibling_key(*dot), *dot)));
        kept.map(|(_, content)| content)
    }
}

/// A write of one plain value.
#[derive(Clone, Debug)]
pub(crate) struct Put {
    /// The new value.
    pub content: Content,
    /// The context of the writer. It is empty for a blind write.
    pub context: CausalContext,
    pub condition: PutCondition,
}

impl Put {
    /// Turns the put into a delta. `seen` has the object's values, as
    /// [`Selection::values`](super::selection::Selection::values) selects them.
    ///
    /// The new value replaces those that the context covers, and becomes a sibling of the others. In buckets that do
    /// not keep siblings it replaces all. Data type content counts as one value, whose dot is its last update
    /// (`riak-behaviour.md#plain-requests`). `may_lag` means that the context can cover updates that have not reached
    /// this datacenter yet.
    ///
    /// # Errors
    /// When the condition does not hold, or the object would exceed a limit.
    pub(crate) fn resolve(
        self,
        seen: &LiveCells,
        dot: Dot,
        props: &BucketProps,
        limits: ObjectLimits,
        may_lag: bool,
    ) -> Result<Written, ObjectError> {
        self.condition.check(&self.context, seen, props)?;
        let mut covered = self.context;
        if !props.keeps_siblings() {
            covered.join(&context_of(seen));
        }
        let data_type = seen.data_type_clock();
        let is_unseen_update =
            |cell: &Cell| cell.key.is_root_presence() && !covered.may_have_shown(&cell.key, cell.dot);
        let may_have_data_type = !data_type.is_empty() || (may_lag && props.datatype.is_some() && !covered.is_empty());
        let replaces_data_type = may_have_data_type && !seen.all().iter().any(is_unseen_update);
        let kept: Vec<&Content> = seen
            .siblings()
            .filter(|(dot, _)| !covered.may_have_shown(&sibling_key(*dot), *dot))
            .map(|(_, c)| c)
            .collect();

        let siblings = kept.len() + 1 + usize::from(!data_type.is_empty() && !replaces_data_type);
        let size_bytes = object_size::object_bytes(kept.iter().copied().chain([&self.content]), props.dvv_enabled);
        limits.check(siblings, size_bytes, props)?;

        let before: HashSet<_> = seen.siblings().flat_map(|(_, content)| &content.indexes).collect();
        let after: HashSet<_> =
            kept.iter().copied().chain([&self.content]).flat_map(|content| &content.indexes).collect();
        let entries_added = after.difference(&before).count();
        let entries_removed = before.difference(&after).count();

        let mut floors = Vec::new();
        if replaces_data_type {
            let context = if !may_lag && covered.covers_all(&data_type) { data_type } else { covered.clone() };
            floors.push(Floor { target: FloorTarget::Subtree(Path::root()), context });
        }
        if !covered.is_empty() {
            floors.push(Floor { target: FloorTarget::Siblings, context: covered });
        }
        let puts = vec![Cell { key: sibling_key(dot), dot, payload: Payload::Content(Box::new(self.content)) }];
        let delta = Delta { dot, puts, floors };
        Ok(Written { delta, siblings, size_bytes, entries_added, entries_removed })
    }
}

fn sibling_key(dot: Dot) -> CellKey {
    CellKey { path: Path::root(), element: Element::Sibling(dot.time) }
}

/// The removal of an object.
#[derive(Clone, Debug)]
pub(crate) struct Delete {
    /// The context of the writer. `None` stands for everything that exists now. An empty context covers nothing, so all
    /// values stay, and the tombstone becomes another sibling.
    pub context: Option<CausalContext>,
    /// The time on the wall clock, since 1970.
    pub deleted_at: Duration,
}

impl Delete {
    /// The tombstone that replaces what the context covers; `None` if there is nothing to remove.
    pub(crate) fn tombstone(self, seen: &LiveCells, props: &BucketProps) -> Option<Put> {
        let context = match self.context {
            Some(context) => context,
            None if is_shown(seen, props) => context_of(seen),
            None => return None,
        };
        Some(Put { content: Content::tombstone(self.deleted_at), context, condition: PutCondition::default() })
    }
}

/// Whether the object has data type content and tombstones, but no other plain value.
pub(crate) fn has_idle_tombstones(cells: &LiveCells) -> bool {
    let mut siblings = cells.siblings().peekable();
    siblings.peek().is_some() && siblings.all(|(_, content)| content.deleted) && !cells.data_type_clock().is_empty()
}

/// The delta that removes the tombstones of an object; `None` if it has none, or another plain value beside them.
pub(crate) fn reap(seen: &LiveCells, dot: Dot) -> Option<Delta> {
    let floors = if is_tombstone(seen) {
        vec![Floor { target: FloorTarget::Siblings, context: context_of(seen) }]
    } else if has_idle_tombstones(seen) {
        seen.siblings().map(|(dot, _)| Floor::of_sibling(dot)).collect()
    } else {
        return None;
    };
    Some(Delta { dot, puts: Vec::new(), floors })
}
