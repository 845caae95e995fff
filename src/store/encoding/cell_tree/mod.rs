//! The cells of a small data type, encoded as a tree that has each field name once (`disk-format.md#cell-trees`).
//!
//! Requests work on the encoded bytes, and rely on the checksums of the log and the tables. They check every bound, but
//! only [`CellTree::check`] verifies the order of the entries.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

mod entry;
mod merge;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;

use bytes::Bytes;
use smallvec::SmallVec;

use self::entry::{Dots, Entry, FIELD, MEMBER, PRESENCE, WITH_PRESENCE, seek, sort_key};
use self::merge::{DEPTH_MAX, Merge, compare_cells, compare_paths};
use super::varint::{put_string, put_varint, take_string, take_varint, time_at, time_offset};
use crate::domain::cell::{Cell, CellKey, FieldKind, FieldName, Path};
use crate::domain::datatype::paths;
use crate::domain::datatype::value::{Folder, Full, ValueSink};
use crate::domain::dot::Time;
use crate::domain::selection::Selection;
use crate::support::receipt::StoreError;
use crate::support::slices::share;

pub(crate) use self::entry::Actors;
pub(crate) use self::merge::Edit;

const DAMAGED: StoreError = StoreError::Damaged { what: "packed cells" };
/// The growth that a merge expects for each cell.
const CELL_BYTES: usize = 24;

/// The cells of an edit, in any order. They must not include siblings.
pub(crate) type EditedCells<'a> = SmallVec<&'a Cell, 16>;

/// The size of a tree.
#[derive(Clone, Copy)]
pub(crate) struct TreeSize {
    pub(crate) cells: usize,
    pub(crate) bytes: usize,
}

impl TreeSize {
    pub(crate) const MAX: Self = Self { cells: usize::MAX, bytes: usize::MAX };
}

#[derive(Clone, Debug, Default)]
pub(crate) struct CellTree {
    /// The time of the first cell that was put. All times are stored relative to it.
    base: Time,
    count: u32,
    /// The entries of the root, as they were read.
    stored: Bytes,
    /// These replace them after a change.
    changed: Option<Vec<u8>>,
}

/// Why a fold ends early.
enum Stop {
    Damaged,
    Full,
}

impl From<Full> for Stop {
    fn from(Full: Full) -> Self {
        Self::Full
    }
}

impl CellTree {
    /// Takes a tree from `rest`, which is a part of `row`. `origin` must be the time that it was encoded with.
    #[inline(always)]
    pub(crate) fn take(row: &Bytes, rest: &mut &[u8], origin: Time) -> Option<Self> {
        let (base, count) = (time_at(origin, take_varint(rest)?), take_varint(rest)?);
        Some(Self { base, count, stored: row.slice_ref(take_string(rest)?), changed: None })
    }

    /// Appends the tree. It is shortest if `origin` is the time of its first cell.
    #[inline(always)]
    pub(crate) fn put(&self, out: &mut Vec<u8>, origin: Time) {
        put_varint(out, time_offset(origin, self.base).into());
        put_varint(out, self.count.into());
        put_string(out, self.entries());
    }

    #[inline(always)]
    pub(crate) fn size(&self) -> TreeSize {
        TreeSize { cells: self.count as usize, bytes: self.entries().len() }
    }

    #[inline(always)]
    fn entries(&self) -> &[u8] {
        self.changed.as_deref().unwrap_or(&self.stored)
    }

    /// Puts or deletes cells, whose actors must be listed. Returns false, and changes nothing, if the result is too large.
    pub(crate) fn edit(
        &mut self,
        actors: &Actors,
        edit: Edit,
        cells: &mut EditedCells<'_>,
        size_max: TreeSize,
    ) -> Result<bool, StoreError> {
        let Some(first) = cells.first() else { return Ok(true) };
        let base = if self.count == 0 { first.dot.time } else { self.base };
        if cells.len() > 1 {
            sort_cells(cells, edit);
        }
        let out = Vec::with_capacity(self.entries().len() + CELL_BYTES * cells.len());
        let (dots, count) = (Dots { actors, base }, self.count as usize);
        let mut merge = Merge { edit, dots, bytes_max: size_max.bytes, out, count, is_too_large: false };
        if merge.entries(self.entries(), cells, 0).is_none() && !merge.is_too_large {
            return Err(DAMAGED);
        }
        let fits = !merge.is_too_large && merge.count <= size_max.cells && merge.out.len() <= size_max.bytes;
        if fits {
            (self.base, self.count, self.changed) = (base, merge.count as u32, Some(merge.out));
        }
        Ok(fits)
    }

    /// The entries of a field. They are empty if the field has no cells.
    #[inline(always)]
    fn entries_at(&self, path: &Path) -> Option<&[u8]> {
        self.entries_in(path.fields())
    }

    #[inline(always)]
    fn entries_in(&self, fields: &[FieldName]) -> Option<&[u8]> {
        let mut entries = self.entries();
        for field in fields {
            let found = seek(
                &mut entries,
                #[inline(always)]
                |entry| entry.compare_with_field(field),
            )?;
            let Some((entry, _)) = found else { return Some(&[]) };
            entries = entry.field()?.2;
        }
        Some(entries)
    }

    /// Appends the selected cells. A tree has no siblings.
    #[inline]
    pub(crate) fn select(
        &self,
        actors: &Actors,
        selection: &Selection,
        cells: &mut Vec<Cell>,
    ) -> Result<(), StoreError> {
        match selection {
            Selection::Key(key) => self.cells_at(actors, key, cells),
            Selection::Name(path) => self.cells_of_name(actors, path, cells),
            Selection::Subtree(path) => self.cells_within(actors, path, cells),
            Selection::Siblings => Ok(()),
        }
    }

    /// Appends the cells of all actors at a key.
    pub(crate) fn cells_at(&self, actors: &Actors, key: &CellKey, cells: &mut Vec<Cell>) -> Result<(), StoreError> {
        let mut find = || {
            let (mut entries, wanted) = (self.entries_at(&key.path)?, sort_key(&key.element));
            while let Some((entry, after)) = seek(
                &mut entries,
                #[inline(always)]
                |entry| match wanted.0 {
                    PRESENCE => Some(true.cmp(&entry.has_presence())),
                    _ => entry.compare_with_element(wanted),
                },
            )? {
                let entry = if wanted.0 == PRESENCE { entry.presence()? } else { entry };
                cells.push(self.cell(actors, &key.path, entry)?);
                entries = after;
            }
            Some(())
        };
        find().ok_or(DAMAGED)
    }

    /// Appends the cells of [a name](Selection::Name), in order.
    pub(crate) fn cells_of_name(&self, actors: &Actors, path: &Path, cells: &mut Vec<Cell>) -> Result<(), StoreError> {
        let mut find = || {
            let (last, map) = path.fields().split_last()?;
            let mut entries = self.entries_in(map)?;
            while let Some((entry, after)) = seek(&mut entries, |entry| entry.compare_with_name(&last.name))? {
                let (_, kind, mut inside) = entry.field()?;
                let path = match map {
                    _ if kind == last.kind => path.clone(),
                    [] => paths::child(&Path::root(), &last.name, kind),
                    _ => path.with_kind(kind),
                };
                if !matches!(kind, FieldKind::Map | FieldKind::Set) {
                    self.collect(actors, &path, inside, cells)?;
                    inside = &[];
                }
                while let Some(entry) = Entry::take(&mut inside).filter(|entry| entry.has_presence()) {
                    cells.push(self.cell(actors, &path, entry.presence()?)?);
                }
                entries = after;
            }
            Some(())
        };
        find().ok_or(DAMAGED)
    }

    /// Appends the cells at and below a path, in order.
    pub(crate) fn cells_within(&self, actors: &Actors, path: &Path, cells: &mut Vec<Cell>) -> Result<(), StoreError> {
        self.entries_at(path).and_then(|entries| self.collect(actors, path, entries, cells)).ok_or(DAMAGED)
    }

    fn collect(&self, actors: &Actors, path: &Path, mut entries: &[u8], cells: &mut Vec<Cell>) -> Option<()> {
        while !entries.is_empty() {
            let entry = Entry::take(&mut entries)?;
            if entry.entry_type() == FIELD {
                let is_valid = path.fields().len() < DEPTH_MAX && !entry.has_presence();
                let (name, kind, inside) = entry.field().filter(|(.., inside)| is_valid && !inside.is_empty())?;
                self.collect(actors, &path.child(FieldName { name: share(&self.stored, name), kind }), inside, cells)?;
                continue;
            }
            if entry.tag & WITH_PRESENCE != 0 {
                cells.push(self.cell(actors, path, entry.presence().filter(|_| entries.is_empty())?)?);
            }
            cells.push(self.cell(actors, path, entry)?);
        }
        Some(())
    }

    #[inline(always)]
    fn cell(&self, actors: &Actors, path: &Path, entry: Entry<'_>) -> Option<Cell> {
        let (element, dot, payload) = entry.decode(Dots { actors, base: self.base }, &self.stored)?;
        Some(Cell { key: CellKey { path: path.clone(), element }, dot, payload })
    }

    /// Passes the value at a path to a folder for that path, without building cells.
    pub(crate) fn fold(
        &self,
        actors: &Actors,
        path: &Path,
        folder: &mut Folder<'_, dyn ValueSink + Send + '_>,
    ) -> Result<Result<(), Full>, StoreError> {
        let entries = self.entries_at(path).ok_or(Stop::Damaged);
        match entries.and_then(|entries| self.fold_entries(actors, entries, path.fields().len(), folder)) {
            Ok(()) => Ok(Ok(())),
            Err(Stop::Full) => Ok(Err(Full)),
            Err(Stop::Damaged) => Err(DAMAGED),
        }
    }

    fn fold_entries(
        &self,
        actors: &Actors,
        mut entries: &[u8],
        depth: usize,
        folder: &mut Folder<'_, dyn ValueSink + Send + '_>,
    ) -> Result<(), Stop> {
        let mut last_member = None;
        while !entries.is_empty() {
            let entry = Entry::take(&mut entries).ok_or(Stop::Damaged)?;
            match entry.entry_type() {
                PRESENCE => {}
                MEMBER if !folder.is_in_register() => {
                    let member = entry.cell().ok_or(Stop::Damaged)?.content;
                    if actors.len() == 1 || last_member.replace(member) != Some(member) {
                        folder.show_member(member)?;
                    }
                }
                FIELD => {
                    let (name, kind, inside) = entry.field().filter(|_| depth < DEPTH_MAX).ok_or(Stop::Damaged)?;
                    let has_presence = Entry::take(&mut { inside }).ok_or(Stop::Damaged)?.has_presence();
                    if folder.begin_field(name, kind, has_presence)? {
                        self.fold_entries(actors, inside, depth + 1, folder)?;
                        folder.end_field()?;
                    }
                }
                _ => {
                    let (element, dot, payload) =
                        entry.decode(Dots { actors, base: self.base }, &self.stored).ok_or(Stop::Damaged)?;
                    folder.show(&element, dot, &payload);
                }
            }
        }
        Ok(())
    }

    /// Checks that all cells decode, are in order, and agree with their count.
    pub(crate) fn check(&self, actors: &Actors) -> Result<(), StoreError> {
        let mut cells = Vec::new();
        self.cells_within(actors, &Path::root(), &mut cells)?;
        let is_sound = cells.len() == self.size().cells && cells.is_sorted_by(|a, b| compare_cells(a, b).is_lt());
        if is_sound { Ok(()) } else { Err(DAMAGED) }
    }
}

impl PartialEq for CellTree {
    fn eq(&self, other: &Self) -> bool {
        (self.base, self.count, self.entries()) == (other.base, other.count, other.entries())
    }
}

/// Sorts cells, and removes duplicates. An update has the cells of each field together and in order, so it usually
/// suffices to sort those groups.
fn sort_cells(cells: &mut EditedCells<'_>, edit: Edit) {
    let mut groups = SmallVec::<&[&Cell], 8>::new();
    for group in cells.chunk_by(|a, b| a.key.path.is_clone_of(&b.key.path) && a.key.element < b.key.element) {
        groups.push(group);
    }
    let mut is_interleaved = false;
    groups.sort_by(|a, b| {
        let order = a.first().zip(b.first()).map_or(Ordering::Equal, |(a, b)| compare_paths(&a.key.path, &b.key.path));
        is_interleaved |= order.is_eq();
        order
    });
    let mut sorted = EditedCells::new();
    groups.into_iter().flatten().for_each(|cell| sorted.push(cell));
    *cells = sorted;
    if is_interleaved {
        cells.sort_by(|a, b| compare_cells(a, b));
        remove_duplicates(cells, edit);
    }
}

/// Of sorted cells with the same key and actor, keeps the one that would remain if they were put in turn.
#[cold]
fn remove_duplicates(cells: &mut EditedCells<'_>, edit: Edit) {
    cells.dedup_by(|later, kept| {
        let is_duplicate = compare_cells(later, kept).is_eq();
        if is_duplicate && edit.replaces(later, || kept.dot.time) {
            *kept = *later;
        }
        is_duplicate
    });
}
