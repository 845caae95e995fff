//! Writes a changed tree in one ordered pass, which copies the ranges between the changes.

use std::cmp::Ordering;

use super::entry::{self, COUNTER, Dots, Entry, FLAG, PRESENCE, WITH_PRESENCE, compare_names, seek, sort_key};
use crate::domain::cell::{Cell, FieldName, Path};
use crate::domain::dot::{Dot, Time};
use crate::store::encoding::payload::payload_bytes;

/// A tree has no deeper fields. This limits the recursion over damaged bytes.
pub(super) const DEPTH_MAX: usize = 128;

/// What a merge does with its cells.
#[derive(Clone, Copy)]
pub(crate) enum Edit {
    /// Puts the cells of the delta with this dot.
    Put(Dot),
    Delete,
}

impl Edit {
    /// Whether a cell takes the place of one that has the same key and actor. The delta's own cells are the latest, but
    /// cells of other writers may arrive late or twice.
    #[inline(always)]
    pub(super) fn replaces(self, cell: &Cell, old_time: impl FnOnce() -> Time) -> bool {
        !matches!(self, Self::Put(dot) if cell.dot != dot && old_time() >= cell.dot.time)
    }
}

/// The derived order of paths, with fewer instructions.
#[inline(always)]
pub(super) fn compare_paths(a: &Path, b: &Path) -> Ordering {
    for (a, b) in a.fields().iter().zip(b.fields()) {
        match compare_names(&a.name, &b.name).then_with(|| a.kind.cmp(&b.kind)) {
            Ordering::Equal => {}
            unequal => return unequal,
        }
    }
    a.fields().len().cmp(&b.fields().len())
}

pub(super) fn compare_cells(a: &Cell, b: &Cell) -> Ordering {
    (&a.key, a.dot.actor).cmp(&(&b.key, b.dot.actor))
}

/// Each step returns `None` if the old tree is damaged, or if it has set `is_too_large`.
pub(super) struct Merge<'a> {
    pub(super) edit: Edit,
    pub(super) dots: Dots<'a>,
    pub(super) bytes_max: usize,
    pub(super) out: Vec<u8>,
    pub(super) count: usize,
    pub(super) is_too_large: bool,
}

impl Merge<'_> {
    /// Writes the entries of the field at `depth`. The cells are at or below that field, sorted and without duplicates.
    pub(super) fn entries(&mut self, mut old: &[u8], mut cells: &[&Cell], depth: usize) -> Option<()> {
        while let [first, later @ ..] = cells {
            let Some(field) = first.key.path.fields().get(depth) else {
                self.cell(&mut old, first)?;
                cells = later;
                continue;
            };
            let is_inside = |cell: &&&Cell| {
                let is_same = |other: &FieldName| other.kind == field.kind && other.name == field.name;
                cell.key.path.is_clone_of(&first.key.path) || cell.key.path.fields().get(depth).is_some_and(is_same)
            };
            let inside = cells.split_off(..1 + later.iter().take_while(is_inside).count())?;
            let old_inside = match self.copy_until(
                &mut old,
                #[inline(always)]
                |entry| entry.compare_with_field(field),
            )? {
                Some(entry) => entry.field()?.2,
                None => &[],
            };
            self.require(depth < DEPTH_MAX && self.out.len() + field.name.len() <= self.bytes_max)?;
            let start = self.out.len();
            entry::begin_field(&mut self.out, field);
            let name_end = self.out.len();
            self.field(old_inside, inside, depth + 1)?;
            if self.out.len() == name_end { self.out.truncate(start) } else { entry::end_entry(&mut self.out, start)? }
        }
        self.copy(old);
        Some(())
    }

    /// Like [`entries`](Self::entries), but a value that has the dot of its field's presence shares one entry with it.
    #[inline(always)]
    fn field(&mut self, old: &[u8], cells: &[&Cell], depth: usize) -> Option<()> {
        if let (Edit::Put(_), [presence, value]) = (self.edit, cells)
            && sort_key(&presence.key.element).0 == PRESENCE
            && (COUNTER..=FLAG).contains(&sort_key(&value.key.element).0)
            && (presence.dot, depth) == (value.dot, value.key.path.fields().len())
            && let Some(replaced) = self.count_if_all_replaced(old, value)
        {
            self.count = self.count.checked_sub(replaced)? + 2;
            return self.put(value, WITH_PRESENCE);
        }
        if old.first().is_none_or(|tag| tag & WITH_PRESENCE == 0) {
            return self.entries(old, cells, depth);
        }
        let (shared, mut separate) = (Entry::take(&mut { old })?, Vec::with_capacity(2 * old.len()));
        shared.presence()?.put(&mut separate);
        Entry { tag: shared.tag & !WITH_PRESENCE, ..shared }.put(&mut separate);
        self.entries(&separate, cells, depth)
    }

    /// The number of a field's cells, if a value and its presence replace all of them.
    #[inline(always)]
    fn count_if_all_replaced(&self, mut old: &[u8], value: &Cell) -> Option<usize> {
        let (value_type, mut count) = (sort_key(&value.key.element).0, 0);
        while !old.is_empty() {
            let entry =
                Entry::take(&mut old).filter(|it| it.entry_type() == PRESENCE || it.entry_type() == value_type)?;
            let body = entry.cell()?;
            if body.actor(self.dots)? != value.dot.actor || !self.edit.replaces(value, || body.time(self.dots)) {
                return None;
            }
            count += 1 + usize::from(entry.tag & WITH_PRESENCE != 0);
        }
        Some(count)
    }

    #[inline(always)]
    fn cell(&mut self, old: &mut &[u8], cell: &Cell) -> Option<()> {
        let (key, dots) = (sort_key(&cell.key.element), self.dots);
        let found = self.copy_until(
            old,
            #[inline(always)]
            |entry| match entry.compare_with_element(key)? {
                Ordering::Equal => Some(entry.cell()?.actor(dots)?.cmp(&cell.dot.actor)),
                unequal => Some(unequal),
            },
        )?;
        if let Some(entry) = found {
            let body = entry.cell()?;
            if !self.edit.replaces(cell, || body.time(dots)) {
                entry.put(&mut self.out);
                return Some(());
            }
            self.count = self.count.checked_sub(1)?;
        }
        if let Edit::Put(_) = self.edit {
            self.count += 1;
            self.put(cell, 0)?;
        }
        Some(())
    }

    fn put(&mut self, cell: &Cell, flags: u8) -> Option<()> {
        // A large value must not be copied only to be discarded.
        self.require(sort_key(&cell.key.element).1.len() + payload_bytes(&cell.payload) <= self.bytes_max)?;
        entry::put_cell(&mut self.out, cell, self.dots, flags)
    }

    /// Copies the entries before a key, and takes the entry with that key if there is one.
    #[inline(always)]
    fn copy_until<'o>(
        &mut self,
        old: &mut &'o [u8],
        compare: impl Fn(Entry<'o>) -> Option<Ordering> + Copy,
    ) -> Option<Option<Entry<'o>>> {
        let before = *old;
        let found = seek(old, compare)?;
        self.copy(before.get(..before.len() - old.len())?);
        Some(found.map(|(entry, after)| {
            *old = after;
            entry
        }))
    }

    #[inline(always)]
    fn copy(&mut self, entries: &[u8]) {
        if !entries.is_empty() {
            self.out.extend_from_slice(entries);
        }
    }

    #[inline(always)]
    fn require(&mut self, fits: bool) -> Option<()> {
        self.is_too_large = !fits;
        fits.then_some(())
    }
}
