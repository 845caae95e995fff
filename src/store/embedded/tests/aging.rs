//! Long-lived maps and queues whose contents keep changing. These tests count physical work, including the tombstones that scans
//! step over. `OMBAK_SEED` repeats one history.

use std::collections::{BTreeSet, VecDeque};

use fastrand::Rng;

use super::super::cleanup::Cleanup;
use super::super::tree::counts::VISITED_ROWS;
use super::super::tree::merge_control::Priority;
use super::super::tree::waste::Waste;
use super::model::{Item, Model};
use super::*;
use crate::support::test_sizes::sized;

/// A map of two sets, and the members that it must have, oldest first.
struct AgingMap {
    bench: Bench,
    random: Rng,
    fields: [(Path, VecDeque<Bytes>); 2],
    has_ordered_names: bool,
    names_used: u64,
}

#[derive(Clone, Copy, Debug)]
enum Removal {
    Oldest(usize),
    Field,
    Object,
}

impl AgingMap {
    fn new(seed: u64, limits: RowLimits, second_field_bytes: usize) -> Self {
        println!("seed {seed}");
        let (mut bench, mut random) = (Bench::new(), Rng::with_seed(seed));
        bench.commits.limits = limits;
        let second =
            Path::root().child(FieldName { name: vec![b'z'; second_field_bytes].into(), kind: FieldKind::Set });
        let fields = [set("a"), second].map(|path| (path, VecDeque::new()));
        let mut map = Self { bench, has_ordered_names: random.bool(), random, fields, names_used: 0 };
        map.restart();
        map
    }

    /// Flushes, and forgets the state of all background work.
    fn restart(&mut self) {
        self.bench.flush();
        let Bench { tree, commits, .. } = &mut self.bench;
        let position = commits.queue().position;
        *commits = Commits::new(tree.clone(), commits.limits, usize::MAX, u64::MAX, position).unwrap();
        commits.watermarks.durable.reach(LogPosition(u64::MAX));
        tree.garbage().objects.reset(&row_key::name(&object("k")).row);
    }

    fn compact(&self) {
        self.bench.flush();
        self.bench.tree.tables().merge_all(Priority::Ordered).unwrap();
        self.bench.tree.show_tables();
    }

    /// An update that removes members, and adds members with fresh names.
    fn entry(&mut self, field: usize, removal: Removal, adds: usize) -> LogEntry {
        let context = CausalContext::from_iter([Dot { actor: ACTOR, time: Time(self.bench.time) }]);
        self.bench.time += 1;
        let (dot, path) = (Dot { actor: ACTOR, time: Time(self.bench.time) }, self.fields[field].0.clone());
        let key = |member| CellKey { path: path.clone(), element: Element::Member(member) };
        let members = &mut self.fields[field].1;
        let targets = match removal {
            Removal::Oldest(count) => {
                members.drain(..count.min(members.len())).map(key).map(FloorTarget::Element).collect()
            }
            Removal::Field => {
                members.clear();
                vec![FloorTarget::Subtree(path.clone())]
            }
            Removal::Object => {
                self.fields.iter_mut().for_each(|(_, members)| members.clear());
                vec![FloorTarget::Subtree(Path::root())]
            }
        };
        let mut keys = vec![CellKey { path: Path::root(), element: Element::Presence }];
        for _ in 0..adds {
            self.names_used += 1;
            let number = if self.has_ordered_names { self.names_used } else { self.random.u64(..) };
            let member = Bytes::from(format!("{number:020}"));
            self.fields[field].1.push_back(member.clone());
            keys.push(key(member));
        }
        let puts = keys.into_iter().map(|key| Cell { key, dot, payload: Payload::Mark }).collect();
        let floors = targets.into_iter().map(|target| Floor { target, context: context.clone() }).collect();
        LogEntry::Delta(object("k"), Delta { dot, puts, floors })
    }

    /// Updates the map, and lets background work finish. Returns the number of rows that the update visited.
    fn update(&mut self, field: usize, removal: Removal, adds: usize) -> usize {
        let entry = self.entry(field, removal, adds);
        VISITED_ROWS.set(0);
        self.bench.commits.write(entry).unwrap();
        let visited = VISITED_ROWS.get();
        Flusher::new(&self.bench.commits).finish_background_work();
        visited as usize
    }

    /// Updates the map as a client that never pauses: background work gets one step.
    fn update_at_once(&mut self, removal: Removal, adds: usize) {
        let entry = self.entry(0, removal, adds);
        self.bench.commits.write(entry).unwrap();
        self.bench.sweep();
    }

    /// Checks a field's members, and returns the number of rows that reading them visited.
    fn fetch(&self, field: usize) -> usize {
        let (path, expected) = &self.fields[field];
        VISITED_ROWS.set(0);
        let cells = read_cells(&self.bench.tree.view(), &object("k"), &[Selection::Subtree(path.clone())]).unwrap();
        let found: BTreeSet<_> = cells.all().iter().map(|cell| cell.key.element.clone()).collect();
        assert_eq!(found, expected.iter().cloned().map(Element::Member).collect());
        VISITED_ROWS.get() as usize
    }

    fn header(&self) -> Header {
        StoredObject::find(&self.bench.tree.view(), &object("k")).unwrap().header.unwrap()
    }

    fn assert_no_leftover_rows(&self) {
        Flusher::new(&self.bench.commits).finish_background_work();
        let members = self.fields.iter().map(|(_, members)| members.len() as u64).sum();
        assert_eq!(
            row_count(&self.bench.tree.view()).unwrap(),
            1 + if self.header().is_spread() { members } else { 0 }
        );
        assert_eq!(self.header().floors, 0);
    }
}

pub(super) fn seeds(count: u64) -> std::ops::Range<u64> {
    std::env::var("OMBAK_SEED").ok().map(|seed| seed.parse().unwrap()).map_or(0..count, |seed| seed..seed + 1)
}

#[test]
fn the_cost_of_a_busy_field_does_not_grow_with_its_age() {
    const ROUNDS: usize = 6;
    for seed in seeds(sized(10, 200)) {
        let mut map = AgingMap::new(seed, RowLimits::default(), 1);
        let [idle, backlog, live] =
            [[0, 200, 2000], [0, 140, 3000], [1, 10, 150]].map(|sizes| sizes[map.random.usize(..3)]);
        let batch = live.min(map.random.usize(1..8));
        let (removal, adds) =
            if map.random.u8(..3) == 0 { (Removal::Field, live) } else { (Removal::Oldest(batch), batch) };
        let updates = (200 / adds).max(8);
        let pattern = format!("{live} members, once {backlog} more, beside {idle}; {removal:?}");
        map.update(1, Removal::Oldest(0), idle);
        map.update(0, Removal::Oldest(0), backlog + live);
        if map.random.bool() {
            map.compact();
        }
        map.update(0, Removal::Oldest(backlog), 0);
        // The first read steps over the whole backlog.
        map.fetch(0);
        Flusher::new(&map.bench.commits).finish_background_work();
        let before = map.bench.tree.counts();
        // Tombstones of flushed rows may stay for a while, as long as the object has more live rows.
        let mut flushed = live + if backlog <= idle + live { backlog } else { 0 };
        for round in 0..ROUNDS {
            let visited: usize = (0..updates).map(|_| map.update(0, removal, adds).max(map.fetch(0))).sum();
            let rows_max = 3 * live + 64 + 2 * flushed.min(idle);
            flushed += live;
            assert!(visited / updates <= rows_max, "{} rows in round {round}: {pattern}", visited / updates);
            match map.random.u8(..6) {
                0 => map.compact(),
                1 => map.restart(),
                2 => map.bench.flush(),
                _ => {}
            }
        }
        let put = map.bench.tree.counts().since(before).put as usize;
        assert!(put <= 4 * ROUNDS * updates * (adds + 1) + idle, "{put} rows were written: {pattern}");
        map.fetch(1);
        map.assert_no_leftover_rows();
    }
}

#[test]
fn a_map_that_shrinks_is_packed_again_after_a_read() {
    let mut map = AgingMap::new(1, RowLimits::default(), 1);
    map.update(0, Removal::Oldest(0), 2010);
    map.compact();
    map.update(0, Removal::Oldest(2000), 0);
    map.fetch(0);
    Flusher::new(&map.bench.commits).finish_background_work();
    assert!(!map.header().is_spread());
    assert_eq!(map.fetch(0), 0);
}

/// Returns the rows that reading the first ten of a range visits.
fn first_page(tree: &Tree, prefix: &[u8]) -> u64 {
    VISITED_ROWS.set(0);
    let mut rows = tree.view().iter(Range::prefix(prefix));
    assert!((0..10).all(|_| rows.next().unwrap().is_some()));
    drop(rows);
    VISITED_ROWS.get()
}

/// Checks that a queue's reads cost no more at the end than at the start, and that its data is not rewritten.
/// `flushed_rows` is the number of dead rows that flushes may leave between the live ones.
fn check_queue(what: &str, store: &mut Model, prefix: &[u8], flushed_rows: u64, advance: impl Fn(&mut Model, u32)) {
    const ITEMS: u32 = 3000;
    let before = store.tree().table_counts().merged_bytes;
    let mut visited = Vec::new();
    for number in 0..ITEMS {
        advance(store, number);
        visited.push(first_page(store.tree(), prefix));
        if number % 1000 == 500 {
            store.flush();
        }
    }
    let [young, old] = [100, ITEMS as usize - 100].map(|from| visited[from..from + 100].iter().sum::<u64>() / 100);
    assert!(old <= 2 * young + flushed_rows, "{what}: {young} rows at first, and {old} later");
    assert_eq!(store.tree().table_counts().merged_bytes, before, "{what}");
    assert!(store.tree().garbage().bytes() < 1000 * u64::from(ITEMS), "{what}: scans count as garbage");
}

#[test]
fn the_first_page_of_a_queue_does_not_pay_for_what_was_taken_before() {
    let with_objects = |count| {
        let mut store = Model::new(1);
        store.start().unwrap();
        (0..count).for_each(|number| store.put(Item::Object(2 * number), 10));
        store.put(Item::Set(0), 4000);
        store.compact().unwrap();
        store
    };
    let mut store = with_objects(0);
    let puts = store.tree().counts().put;
    check_queue("members", &mut store, &[row_key::CELLS], 0, |store, _| store.remove_members(Item::Set(0), 1));
    assert_eq!(store.tree().counts().put, puts, "the remaining members are not copied");
    check_queue("keys", &mut with_objects(10), row_key::names(), 0, |store, number| {
        store.put(Item::Object(2 * (number + 10)), 10);
        store.delete(Item::Object(2 * number));
    });
    let scattered = |number: u32| Item::Object(2 * (number * 7919 % 10_007));
    let mut store = with_objects(0);
    (0..10).for_each(|number| store.put(scattered(number), 10));
    // Each of the three flushes stores ten keys, which get tombstones later.
    check_queue("random keys", &mut store, row_key::names(), 3 * 2 * 10, |store, number| {
        store.put(scattered(number + 10), 10);
        store.delete(scattered(number));
        store.wait_until_durable();
    });
    // An object's index term is its size.
    check_queue("index entries", &mut with_objects(3010), b"i", 0, |store, number| {
        store.put(Item::Object(2 * number), 11)
    });
}

#[test]
fn the_removal_of_a_large_field_ends_while_a_client_keeps_replacing_it() {
    const MEMBERS: usize = 20_000;
    for seed in 0..2 {
        let mut map = AgingMap::new(seed, RowLimits::default(), 1);
        map.has_ordered_names = seed == 0;
        map.update(0, Removal::Oldest(0), MEMBERS);
        map.compact();
        let before = map.bench.tree.counts();
        let updates = 2 * MEMBERS / RowLimits::default().rows_swept_per_step_max;
        for _ in 0..updates {
            map.update_at_once(Removal::Field, 3);
            assert!(map.bench.commits.queue().sweeps.len() <= 1);
        }
        assert_eq!(map.header().floors, 0);
        // Each update puts its members, the header and at most a floor with its sweep.
        assert!(map.bench.tree.counts().since(before).put <= 7 * updates as u64);
        map.fetch(0);
        map.assert_no_leftover_rows();
    }
}

#[test]
fn a_field_that_is_replaced_without_a_pause_stays_cheap_to_read() {
    let mut map = AgingMap::new(1, RowLimits::default(), 1);
    for update in 0..40 {
        map.update_at_once(Removal::Field, 300);
        let visited = map.fetch(0);
        assert!(visited <= 4 * 300, "{visited} rows after {update} updates");
    }
}

#[test]
fn removed_rows_are_not_copied() {
    for is_copying in [false, true] {
        let mut map = due_for_cleanup();
        let entry = map.entry(0, Removal::Field, 0);
        let Bench { commits, tree, .. } = &map.bench;
        let mut cleanup = Cleanup::begin(commits).unwrap();
        while is_copying && commits.queue().copy.is_none() {
            assert_eq!(cleanup.step(commits, &tree.view()), StepOutcome::GoesOn);
        }
        commits.write(entry).unwrap();
        let before = tree.counts();
        while cleanup.step(commits, &tree.view()) != StepOutcome::Finished {}
        assert_eq!(tree.counts().since(before).put, 0);
        map.assert_no_leftover_rows();
    }
}

#[test]
fn cleanups_lose_nothing_between_writes_flushes_and_crashes() {
    let mut switches = 0;
    for seed in seeds(sized(5, 200)) {
        let limits = RowLimits { packed_size_bytes_max: 4096, packed_cells_max: 8, ..LIMITS };
        // Some keys are so long that they are cut, and are written in bulk.
        let mut map = AgingMap::new(seed, limits, if seed % 3 == 0 { 9000 } else { 1 });
        let mut cleanup: Option<Cleanup> = None;
        map.update(0, Removal::Oldest(0), 10);
        for _ in 0..120 {
            let removal = match map.random.usize(..60) {
                0 => Removal::Object,
                1..8 => Removal::Field,
                count => Removal::Oldest(count % 10),
            };
            let (field, adds, steps) = (map.random.usize(..2), map.random.usize(..10), map.random.usize(..4));
            let entry = map.entry(field, removal, adds);
            let (id_before, Bench { commits, tree, .. }) = (map.header().data_type, &map.bench);
            if cleanup.is_none() {
                (0..10).for_each(|_| _ = map.bench.sweep());
                tree.garbage().objects.add(&row_key::name(&object("k")).row, Waste { once: 0, repeated: 1 << 20 });
                cleanup = Cleanup::begin(commits);
            }
            let mut step = |view| _ = cleanup.take_if(|cleanup| cleanup.step(commits, &view) == StepOutcome::Finished);
            if steps == 0 {
                let stale = tree.view();
                commits.write(entry).unwrap();
                step(stale);
            } else {
                commits.write_around(entry, || (0..steps).for_each(|_| step(tree.view()))).unwrap();
            }
            switches += usize::from(map.header().data_type != id_before && !matches!(removal, Removal::Object));
            match map.random.u8(..40) {
                0 => {
                    cleanup = None;
                    map.restart();
                }
                1 => map.bench.flush(),
                _ => {}
            }
            map.fetch(0);
            map.fetch(1);
        }
        while cleanup
            .as_mut()
            .is_some_and(|it| it.step(&map.bench.commits, &map.bench.tree.view()) != StepOutcome::Finished)
        {}
        map.assert_no_leftover_rows();
    }
    assert!(switches > 0);
}

/// A map whose first field has 600 members, and 900 tombstones between them that many reads have met.
fn due_for_cleanup() -> AgingMap {
    let mut map = AgingMap::new(1, RowLimits::default(), 1);
    map.has_ordered_names = false;
    map.update(0, Removal::Oldest(0), 1500);
    map.compact();
    let entry = map.entry(0, Removal::Oldest(900), 0);
    map.bench.commits.write(entry).unwrap();
    (0..12).for_each(|_| _ = map.fetch(0));
    map
}

#[test]
fn a_cleanup_deletes_its_copy_when_the_disk_fills_up() {
    let map = due_for_cleanup();
    let (before, Bench { commits, tree, .. }) = (map.header(), &map.bench);
    let (mut cleanup, counts) = (Cleanup::begin(commits).unwrap(), tree.counts());
    while tree.counts().since(counts).put < 100 {
        assert_eq!(cleanup.step(commits, &tree.view()), StepOutcome::GoesOn);
    }
    // No disk has room for log files of this size.
    commits.space().set_limits(0, u64::MAX / 4);
    assert_eq!(cleanup.step(commits, &tree.view()), StepOutcome::Finished);
    map.assert_no_leftover_rows();
    assert_eq!(map.header(), before);
}

#[tokio::test]
async fn a_stalled_reader_keeps_its_members_during_a_cleanup() {
    let mut map = due_for_cleanup();
    let old_id = map.header().data_type;
    let mut pages = read::opened(&map.bench.tree.view(), map.header(), (Path::root(), None), None).unwrap().pages;
    let mut count = pages.next().await.unwrap().len();
    map.update(0, Removal::Oldest(300), 50);
    map.compact();
    map.bench.tree.let_memtables_go();
    assert!(count < 600 && map.header().data_type != old_id);
    while let more @ 1.. = pages.next().await.unwrap().len() {
        count += more;
    }
    assert_eq!(count, 600);
}
