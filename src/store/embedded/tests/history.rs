//! A random history of a whole store. Its reads must agree with plain maps, and with the reads of the crate for the
//! tables. `OMBAK_STORE_SEED` chooses another history.

use std::collections::BTreeSet;
use std::iter;

use super::model::{Item, MIB, Model, wait_until};
use super::*;

/// Each of these must occur.
const SHAPES: [&str; 13] = [
    "a phase of one family",
    "a phase of all families",
    "a mass delete",
    "a restart",
    "a kill",
    "a flush of several tables",
    "a run with tables from before and after a start",
    "a table that moved to another level",
    "a merge of all tables",
    "a merge of some tables",
    "three levels",
    "a merged run of several tables",
    "a deleted row that older tables have",
];
const FAMILIES: [fn(u32) -> Item; 4] = [Item::Object, Item::Set, Item::Atomix, Item::Record];

struct History {
    model: Model,
    shapes: BTreeMap<&'static str, usize>,
    /// The level of each table at the last look.
    levels: BTreeMap<u64, usize>,
    /// The number of the first table since the start.
    started_at: u64,
    /// The key of every row that was ever in the tables.
    rows: BTreeSet<Bytes>,
}

impl History {
    fn count(&mut self, shape: &'static str, has_occurred: bool) {
        *self.shapes.get_mut(shape).unwrap() += usize::from(has_occurred);
    }

    fn restart(&mut self, is_killed: bool) {
        self.count(if is_killed { "a kill" } else { "a restart" }, true);
        if is_killed {
            self.model.kill()
        } else {
            self.model.stop()
        }
        assert_eq!(self.model.check(), [""; 0]);
        self.model.start().unwrap();
        self.started_at = self.model.tree().tables().next_id();
    }

    fn write_some(&mut self, family: fn(u32) -> Item) {
        let model = &mut self.model;
        let (numbers, size_bits) = match family(0) {
            Item::Set(_) => (0..6, 11),
            Item::Record(_) => (0..10, 10),
            _ => (900..1100, if model.random.u8(..8) == 0 { 21 } else { 13 }),
        };
        let item = family(model.random.u32(numbers));
        let size_max = 1 << model.random.u32(..=size_bits);
        let size = model.random.usize(1..=size_max);
        match (model.random.u8(..10), item) {
            (..2, _) => model.delete(item),
            (2..4, Item::Set(_)) => model.remove_members(item, size),
            _ => model.put(item, size),
        }
    }

    fn phase(&mut self) {
        let family = self.model.random.choice(FAMILIES).unwrap();
        match self.model.random.u8(..12) {
            0 => {
                self.count("a mass delete", true);
                (0..10).chain(900..1100).for_each(|number| self.model.delete(family(number)));
            }
            1..7 => {
                self.count("a phase of one family", true);
                (0..30).for_each(|_| self.write_some(family));
            }
            _ => {
                self.count("a phase of all families", true);
                FAMILIES.repeat(15).into_iter().for_each(|family| self.write_some(family));
            }
        }
        self.model.compare();
        match self.model.random.u8(..12) {
            0 => self.restart(true),
            1 => self.restart(false),
            2 => {}
            _ => self.flush(),
        }
    }

    /// Writes more than a flush puts into one table. The last table then has only rows from behind the metadata.
    fn large_phase(&mut self) {
        wait_until(|| self.model.tree().new_runs() == 0);
        let large = (5000..5023).map(Item::Atomix).chain([Item::Object(5000)]);
        large.clone().for_each(|item| self.model.put(item, 3 * MIB));
        self.model.flush();
        self.count(
            "a flush of several tables",
            matches!(&self.model.tree().tables().layout()[0], (0, ids) if ids.len() > 1),
        );
        self.restart(false);
        self.model.put(Item::Object(900), 10);
        self.flush();
        self.model.compare();
        self.count("a mass delete", true);
        large.skip(2).for_each(|item| self.model.delete(item));
        self.restart(true);
        self.model.compact().unwrap();
    }

    /// Writes new objects, and much less than there is. So they are merged into levels of their own, and their values
    /// then move behind those in the next level.
    fn growing_phase(&mut self) {
        for number in 0..20 * NEW_RUNS_MERGED as u32 {
            wait_until(|| self.model.tree().new_runs() < NEW_RUNS_MERGED);
            self.model.put(Item::Object(6000 + number), MIB / 10);
            self.flush();
            if ["a table that moved to another level", "three levels"].iter().all(|shape| self.shapes[shape] > 0) {
                return;
            }
        }
    }

    /// Flushes, and compares all rows with those that the crate reads.
    fn flush(&mut self) {
        let (tree, commits) = (self.model.tree(), &self.model.store().commits);
        wait_until(|| tree.view().iter(Range::prefix(row_key::queues())).next().unwrap().is_none());
        // A cleanup that is due or still counting has no row in that queue, but would write after the flush.
        wait_until(|| {
            let queue = commits.queue();
            commits.wake_flusher.notify_one();
            !queue.flusher.is_sweeping && !commits.has_sweeps(&queue)
        });
        wait_until(|| commits.flush_now());
        let (view, is_data) = (tree.view(), |(key, _): &(Bytes, Bytes)| !key.starts_with(row_key::own()));
        let mut rows = view.iter(Range::all());
        let rows: Vec<_> = iter::from_fn(|| rows.next().unwrap()).filter(is_data).collect();
        assert!(rows.iter().cloned().eq(tree.tables().rows_by_crate().into_iter().filter(is_data)), "the scans differ");
        self.rows.extend(rows.into_iter().map(|(key, _)| key));
        for key in &self.rows {
            assert!(view.get(key).unwrap() == tree.tables().get_by_crate(key), "the look-ups of {key:?} differ");
        }
        let (layouts, has_marks) = (tree.take_layouts(), tree.garbage_bytes() > tree.garbage().bytes());
        self.count("a deleted row that older tables have", has_marks);
        layouts.iter().for_each(|layout| self.count_shapes(layout));
    }

    fn count_shapes(&mut self, layout: &[(usize, Vec<u64>)]) {
        let now: BTreeMap<_, _> = layout.iter().flat_map(|(level, ids)| ids.iter().map(|id| (*id, *level))).collect();
        let before = std::mem::replace(&mut self.levels, now.clone());
        let kept = before.keys().filter(|id| now.contains_key(id)).count();
        let is_mixed = |ids: &[u64]| ids[0] >= self.started_at && ids.iter().any(|id| *id < self.started_at);
        let has_mixed_run = layout.iter().any(|(level, ids)| *level == 0 && is_mixed(ids));
        self.count("a run with tables from before and after a start", has_mixed_run);
        let has_moved = |(id, level): (&u64, &usize)| now.get(id).is_some_and(|now| now != level);
        self.count("a table that moved to another level", before.iter().any(has_moved));
        self.count("a merge of all tables", kept == 0 && !before.is_empty());
        self.count("a merge of some tables", kept > 0 && kept < before.len());
        self.count("three levels", now.values().collect::<BTreeSet<_>>().len() >= 3);
        self.count("a merged run of several tables", layout.iter().any(|(level, ids)| *level > 0 && ids.len() > 1));
    }
}

#[test]
fn every_write_is_read_back_whatever_shape_the_tables_have() {
    let seed = std::env::var("OMBAK_STORE_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut model = Model::new(seed);
    // These are the sizes of a server with 2 GiB.
    let shares = super::super::MemoryShares::of(2 << 30, None);
    model.options.unflushed_size_bytes_max = shares.unflushed_bytes as usize;
    model.options.recent_size_bytes_max = shares.recent_bytes as usize;
    model.options.cache_size_bytes = shares.cache_bytes;
    model.options.log_file_size_bytes = 8 * MIB as u64;
    model.start().unwrap();
    let shapes = SHAPES.map(|shape| (shape, 0)).into();
    let mut history = History { model, shapes, levels: BTreeMap::new(), started_at: 0, rows: BTreeSet::new() };
    history.large_phase();
    history.growing_phase();
    (0..crate::support::test_sizes::sized(15, 40)).for_each(|_| history.phase());
    history.flush();
    history.model.compare();
    assert!(history.shapes.values().all(|count| *count > 0), "{:#?}", history.shapes);
    let families: BTreeSet<_> = history.rows.iter().map(|row| row_key::table(row).escape_ascii().to_string()).collect();
    assert!(families.iter().eq(["c", "i", "m", "n", "pe", "pm", "po", "pt", "s"]), "{families:?}");
    println!("with the seed {seed}: {:#?}", history.shapes);
}
