//! A whole store beside plain maps that get the same writes.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::time::Instant;
use std::{iter, thread};

use fastrand::Rng;

use super::super::objects::index;
use super::super::offline::{self, Observer, RepairOptions, Repaired};
use super::super::{EmbeddedOptions, EmbeddedStore};
use super::*;
use crate::domain::atomix::PageLimits;
use crate::domain::content::Content;
use crate::domain::index::{IndexRange, Order, Posting, Term};

pub(super) const MIB: usize = 1024 * 1024;

/// What has a name, and is read as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Item {
    Object(u32),
    Set(u32),
    Atomix(u32),
    Record(u32),
}

impl Item {
    pub(super) fn key(self) -> String {
        let (Self::Object(number) | Self::Set(number) | Self::Atomix(number) | Self::Record(number)) = self;
        // Some keys are so long that they are cut.
        format!("{number:06}{}", "x".repeat(if number % 1000 == 999 { 9000 } else { 0 }))
    }

    pub(super) fn name(self) -> ObjectName {
        let bucket = if matches!(self, Self::Set(_)) { "sets" } else { "objects" };
        ObjectName { bucket: BucketName::new(None, bucket.into()), key: self.key().into() }
    }

    fn map_key(self) -> MapKey {
        let [a, b, c, d] = ["a", "b", "c", "d"].map(Bytes::from);
        let map = MapName { protocol_namespace: a, protocol_name: b, primitive_namespace: c, primitive_name: d };
        MapKey { map, key: self.key().into() }
    }
}

/// The value of an item, or the members of a set. It is empty after a delete.
pub(super) type Values = BTreeSet<Bytes>;

pub(super) struct Model {
    store: Option<EmbeddedStore>,
    pub(super) options: EmbeddedOptions,
    pub(super) expected: BTreeMap<Item, Values>,
    pub(super) random: Rng,
    /// Values are parts of these bytes.
    noise: Bytes,
    time: u64,
    pub(super) numbers: Numbers,
    _dir: TempDir,
}

fn partitions() -> Partitions {
    Partitions::new(1.try_into().unwrap())
}

fn partition() -> Partition {
    Partition::of_number(1).unwrap()
}

/// Each object is in an index under this term.
fn term(value: &Bytes) -> Bytes {
    value.len().to_string().into()
}

#[track_caller]
pub(super) fn wait_until(holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < Duration::from_secs(300), "it never comes to pass");
        thread::sleep(Duration::from_millis(2));
    }
}

/// Compares without printing megabytes.
#[track_caller]
fn assert_same<T: PartialEq>(found: T, expected: T, what: impl Debug) {
    assert!(found == expected, "{what:?} is not what was written");
}

#[derive(Default)]
struct Lines(RefCell<Vec<String>>);

impl Observer for Lines {
    fn begin(&self, _: &'static str, _: u64) {}

    fn advance(&self, _: u64) {}

    fn found(&self, line: &str) {
        self.0.borrow_mut().push(line.to_owned());
    }
}

impl Model {
    /// A model whose store is not open yet.
    pub(super) fn new(seed: u64) -> Self {
        let (dir, mut random) = (tempfile::tempdir().unwrap(), Rng::with_seed(seed));
        let options =
            EmbeddedOptions { log_file_size_bytes: 256 * 1024, ..EmbeddedOptions::new(dir.path().join("data"), ACTOR) };
        let mut noise = vec![0; 4 * MIB];
        random.fill(&mut noise);
        let (expected, numbers) = Default::default();
        Self { store: None, options, expected, random, noise: noise.into(), time: 0, numbers, _dir: dir }
    }

    /// The options, once the directory is free. A program that another test starts inherits the lock for a moment.
    pub(super) fn unlocked(&self) -> &EmbeddedOptions {
        if let Ok(lock) = std::fs::File::open(self.options.dir.join("LOCK")) {
            wait_until(|| lock.try_lock().is_ok());
            lock.unlock().unwrap();
        }
        &self.options
    }

    pub(super) fn start(&mut self) -> Result<(), String> {
        self.store = Some(EmbeddedStore::open(self.unlocked().clone()).map_err(|error| error.to_string())?);
        Ok(())
    }

    pub(super) fn stop(&mut self) {
        self.store = None;
    }

    pub(super) fn wait_until_durable(&self) {
        let commits = &self.store().commits;
        let position = commits.queue().position;
        commits.watermarks.durable.wait(position).blocking_recv().unwrap().unwrap();
    }

    /// Ends the store without a flush, once all writes are acknowledged.
    pub(super) fn kill(&mut self) {
        self.wait_until_durable();
        self.store().commits.fail(&StoreError::failed("killed"));
        self.stop();
    }

    pub(super) fn store(&self) -> &EmbeddedStore {
        self.store.as_ref().unwrap()
    }

    pub(super) fn tree(&self) -> &Tree {
        &self.store().commits.tree
    }

    pub(super) fn flush(&self) {
        self.store().commits.flush_soon().blocking_recv().unwrap().unwrap();
    }

    pub(super) fn compact(&self) -> Result<(), StoreError> {
        let (order, done) = tokio::sync::oneshot::channel();
        self.store().commits.merge_signal.order(order);
        done.blocking_recv().unwrap()
    }

    /// The findings of a check.
    pub(super) fn check(&self) -> Vec<String> {
        let lines = Lines::default();
        let is_sound = offline::check(self.unlocked(), partitions(), &lines).unwrap();
        assert_eq!(is_sound, lines.0.borrow().is_empty());
        lines.0.into_inner()
    }

    /// The findings of a repair.
    pub(super) fn repair(&self) -> Vec<String> {
        let (lines, options) =
            (Lines::default(), RepairOptions { partitions: partitions(), lock_out: |_| "locked".into() });
        if let Repaired::Done(aside) = offline::repair(self.unlocked(), &options, &lines).unwrap() {
            let report = std::fs::read_to_string(aside.join("REPORT")).unwrap();
            assert!(lines.0.borrow().iter().all(|line| report.contains(line)));
        }
        lines.0.into_inner()
    }

    fn value(&mut self, size_bytes: usize) -> Bytes {
        let start = self.random.usize(..self.noise.len() - size_bytes);
        self.noise.slice(start..start + size_bytes)
    }

    /// Gives an item a new value of so many bytes, or adds so many members to a set.
    pub(super) fn put(&mut self, item: Item, size: usize) {
        let values = match item {
            Item::Set(_) => iter::repeat_with(|| self.value(12)).take(size).collect(),
            _ => [self.value(size)].into(),
        };
        self.write(item, values);
    }

    pub(super) fn delete(&mut self, item: Item) {
        self.write(item, Values::new());
    }

    /// Removes the first members of a set one by one.
    pub(super) fn remove_members(&mut self, item: Item, count: usize) {
        let dot = self.next_dot();
        let members = self.expected.entry(item).or_default();
        let floor = |member| {
            let key = CellKey { path: set("s"), element: Element::Member(member) };
            Floor { target: FloorTarget::Element(key), context: [dot].into_iter().collect() }
        };
        let floors = iter::from_fn(|| members.pop_first()).take(count).map(floor).collect();
        self.store().commits.write(LogEntry::Delta(item.name(), Delta { dot, puts: vec![], floors })).unwrap();
    }

    fn next_dot(&mut self) -> Dot {
        self.time += 1;
        Dot { actor: ACTOR, time: Time(self.time) }
    }

    fn write(&mut self, item: Item, values: Values) {
        let context: CausalContext = [self.next_dot()].into_iter().collect();
        let (dot, value) = (self.next_dot(), values.first().cloned());
        let cell = |path, element, payload| Cell { key: CellKey { path, element }, dot, payload };
        let delta = |puts, target: Option<FloorTarget>| {
            let floors = target.map(|target| Floor { target, context }).into_iter().collect();
            LogEntry::Delta(item.name(), Delta { dot, puts, floors })
        };
        let entry = match item {
            Item::Record(_) => LogEntry::Record(item.key().into(), value),
            Item::Atomix(_) => {
                let entries = vec![(item.map_key(), MapEntry { digest: self.numbers.draw().unwrap(), value })];
                let (partition, partitions, numbers) = (partition(), partitions(), self.numbers);
                LogEntry::Map(MapDelta {
                    partition,
                    partitions,
                    numbers,
                    written_ms: self.time,
                    entries,
                    forgotten: vec![],
                })
            }
            Item::Object(_) => {
                let content =
                    |value| Content { indexes: vec![("i_bin".into(), term(&value))], value, ..Content::default() };
                let sibling =
                    |value| cell(Path::root(), Element::Sibling(dot.time), Payload::Content(Box::new(content(value))));
                delta(value.map(sibling).into_iter().collect(), Some(FloorTarget::Siblings))
            }
            Item::Set(_) if values.is_empty() => {
                delta(vec![], Some(FloorTarget::Subtree(if self.random.bool() { set("s") } else { Path::root() })))
            }
            Item::Set(_) => {
                let members =
                    values.iter().map(|member| cell(set("s"), Element::Member(member.clone()), Payload::Mark));
                delta(iter::once(cell(Path::root(), Element::Presence, Payload::Mark)).chain(members).collect(), None)
            }
        };
        self.store().commits.write(entry).unwrap();
        let expected = self.expected.entry(item).or_default();
        if matches!(item, Item::Set(_)) && !values.is_empty() { expected.extend(values) } else { *expected = values }
    }

    pub(super) fn read(&self, item: Item) -> Result<Values, StoreError> {
        let view = self.tree().view();
        let value = |cell: &Cell| match (&cell.key.element, &cell.payload) {
            (Element::Member(member), _) => Some(member.clone()),
            (_, Payload::Content(content)) => Some(content.value.clone()),
            _ => None,
        };
        Ok(match item {
            Item::Record(_) => {
                records(&view)?.into_iter().filter(|(key, _)| *key == item.key()).map(|(_, value)| value).collect()
            }
            Item::Atomix(_) => maps::read::entry(&view, partition(), &item.map_key())?
                .and_then(|entry| entry.value)
                .into_iter()
                .collect(),
            _ => read_cells(&view, &item.name(), &Selection::whole_object())?.all().iter().filter_map(value).collect(),
        })
    }

    pub(super) fn postings(&self) -> Result<Vec<Posting>, StoreError> {
        let all =
            IndexRange::Terms { index: "i_bin".into(), from: Term::Binary("0".into()), to: Term::Binary("a".into()) };
        let (view, bucket) = (self.tree().view(), Item::Object(0).name().bucket);
        let found = index::postings(&view, &bucket, &all, Order::Ascending, None, usize::MAX)?;
        let backward = index::postings(&view, &bucket, &all, Order::Descending, None, usize::MAX)?;
        assert!(found.iter().eq(backward.iter().rev()), "{found:?} and {backward:?}");
        Ok(found.into_iter().map(|(posting, _)| posting).collect())
    }

    /// Reads every item that was ever written, the listing, the index, and the changes of the Atomix map.
    pub(super) fn compare(&self) {
        for (&item, expected) in &self.expected {
            assert_same(&self.read(item).unwrap(), expected, item);
        }
        let live = |is_kind: fn(&Item) -> bool| {
            let items = self.expected.iter().filter(move |(item, _)| is_kind(item));
            items.filter_map(|(item, values)| Some((Bytes::from(item.key()), values.first()?.clone())))
        };
        let objects = || live(|item| matches!(item, Item::Object(_)));
        let (view, bucket) = (self.tree().view(), Item::Object(0).name().bucket);
        let keys = listing::keys(&view, &bucket, None, usize::MAX).unwrap();
        assert_same(keys, objects().map(|(key, _)| key).collect(), "the listing");

        let postings = self.postings().unwrap();
        let postings: BTreeSet<_> = postings.into_iter().map(|posting| (posting.key, posting.term)).collect();
        assert_same(
            postings,
            objects().map(|(key, value)| (key, Some(Term::Binary(term(&value))))).collect(),
            "the index",
        );

        let limits = PageLimits { entries_max: usize::MAX, size_bytes_max: usize::MAX };
        let changes = maps::read::changes(&view, partition(), 0, limits).unwrap().into_iter();
        let mut changes: Vec<_> = changes.filter_map(|change| Some((change.key.key, change.entry.value?))).collect();
        changes.sort();
        assert_same(changes, live(|item| matches!(item, Item::Atomix(_))).collect(), "the changes");
    }
}
