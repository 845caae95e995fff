//! Tests of writes and sweeps, step by step and without threads. They make writes between two steps of a sweep, and
//! damage rows.

mod aging;
mod background;
mod damage;
mod deletes;
mod growth;
mod history;
mod layouts;
mod model;
mod quarantine;
mod scans;
mod shadowed;
mod sizes;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path as DirPath;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;

use super::commit::Commits;
use super::committer::Committer;
use super::examine::expected_log;
use super::flusher::Flusher;
use super::log::disk::SystemDisk;
use super::log::{self, ExpectedLog, FrameBuilder, FrameLimits, Log, LogOptions};
use super::log_entry::LogEntry;
use super::merger::Merger;
use super::metadata::NO_LOG;
use super::metadata::records;
use super::objects::change::cut_contexts;
use super::objects::header::Header;
use super::objects::listing;
use super::objects::read::{self, StoredObject};
use super::objects::sweep::StepOutcome;
use super::options::{Durability, RowLimits};
use super::replay::{Replayed, replay};
use super::store::row_count;
use super::tree::Tree;
use super::tree::batch::Batch;
use super::tree::bulk::Bulk;
use super::tree::layers::TreeView;
use super::tree::merges::NEW_RUNS_MERGED;
use super::tree::tables::Tables;
use super::tree::view::{Range, View};
use super::{maps, prepare, row_key};
use crate::domain::atomix::{Digest, MapEntry, MapKey, MapName, Numbers, Partition, Partitions};
use crate::domain::cell::{Cell, CellKey, Element, FieldKind, FieldName, Path, Payload};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::floor::{Floor, FloorTarget};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::selection::{LiveCells, Selection};
use crate::store::maps::MapDelta;
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;

const ACTOR: ActorId = ActorId(1);
/// Every object is spread. If a removal covers more than four rows, it leaves a floor. The sweep reads three rows in
/// each step.
const LIMITS: RowLimits =
    RowLimits { packed_size_bytes_max: 0, packed_cells_max: 0, rows_ended_at_once_max: 4, rows_swept_per_step_max: 3 };

/// Memory for flushed memtables. Only a few rows fit in it.
const RECENT_BYTES: usize = 4096;

struct Bench {
    tree: Tree,
    commits: Commits,
    time: u64,
    position: LogPosition,
    dir: TempDir,
}

impl Bench {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let tables = Tables::open(&dir.path().join("rows"), 1024 * 1024).unwrap();
        let lock = std::fs::File::create(dir.path().join("LOCK")).unwrap();
        let tree = Tree::new(tables, RECENT_BYTES, lock);
        let commits = Commits::new(tree.clone(), LIMITS, usize::MAX, u64::MAX, LogPosition(0)).unwrap();
        Self { tree, commits, time: 0, position: LogPosition(0), dir }
    }

    fn write(&mut self, name: &ObjectName, delta: Delta) -> Result<(), StoreError> {
        self.position = self.commits.write(LogEntry::Delta(name.clone(), delta))?;
        Ok(())
    }

    /// Replaces the value of a row with other bytes.
    fn damage(&self, row: Bytes, value: &'static [u8]) {
        let changed = BTreeMap::from([(row, Some(Bytes::from_static(value)))]);
        self.tree.write(&self.tree.active(), changed, self.position);
    }

    /// Flushes everything.
    fn flush(&self) {
        Flusher::new(&self.commits).flush_active().unwrap();
    }

    /// Raises a floor, and adds members to the set at a path. Like every update, it also writes the presence of the
    /// root.
    fn update(
        &mut self,
        name: &ObjectName,
        floor: Option<Floor>,
        path: &Path,
        members: &[u8],
    ) -> Result<Dot, StoreError> {
        let (dot, entry) = self.entry(name, floor, path, members);
        self.position = self.commits.write(entry)?;
        Ok(dot)
    }

    /// An entry with such an update, which is not written yet.
    fn entry(&mut self, name: &ObjectName, floor: Option<Floor>, path: &Path, members: &[u8]) -> (Dot, LogEntry) {
        self.time += 1;
        let dot = Dot { actor: ACTOR, time: Time(self.time) };
        let member = |&number: &u8| CellKey { path: path.clone(), element: Element::Member(vec![number].into()) };
        let root = CellKey { path: Path::root(), element: Element::Presence };
        let keys = [root].into_iter().chain(members.iter().map(member));
        let puts = keys.map(|key| Cell { key, dot, payload: Payload::Mark }).collect();
        let delta = Delta { dot, puts, floors: floor.into_iter().collect() };
        (dot, LogEntry::Delta(name.clone(), delta))
    }

    fn floors(&self, name: &ObjectName) -> u32 {
        read::inspect(&self.tree.view(), name).unwrap().floors
    }

    /// The time of the last update in the object's header.
    fn last_update(&self, name: &ObjectName) -> Option<Time> {
        let values = read_cells(&self.tree.view(), name, &Selection::values()).unwrap();
        values.data_type_clock().time_of(ACTOR)
    }

    fn members(&self, name: &ObjectName, path: &Path) -> Vec<u8> {
        let cells = read_cells(&self.tree.view(), name, &[Selection::Subtree(path.clone())]).unwrap();
        let member = |cell: &Cell| match &cell.key.element {
            Element::Member(member) => Some(member[0]),
            _ => None,
        };
        cells.all().iter().filter_map(member).collect()
    }

    /// Does one step of the sweep, if there is anything to do.
    fn sweep(&self) -> Option<StepOutcome> {
        Flusher::new(&self.commits).sweep_around(|| {})
    }

    fn sweep_all(&mut self) {
        for _ in 0..1_000 {
            self.sweep();
        }
    }
}

fn object(key: &'static str) -> ObjectName {
    ObjectName { bucket: BucketName::new(None, Bytes::from_static(b"b")), key: Bytes::from_static(key.as_bytes()) }
}

fn set(name: &'static str) -> Path {
    Path::root().child(FieldName { name: Bytes::from_static(name.as_bytes()), kind: FieldKind::Set })
}

fn floor(path: &Path, dot: Dot) -> Option<Floor> {
    Some(Floor { target: FloorTarget::Subtree(path.clone()), context: CausalContext::from_iter([dot]) })
}

#[test]
fn a_floor_that_rises_begins_its_sweep_again() {
    let mut bench = Bench::new();
    let (name, path) = (object("k"), set("s"));
    let all: Vec<u8> = (0..20).collect();
    let first = bench.update(&name, None, &path, &all).unwrap();
    bench.update(&name, floor(&path, first), &path, &[]).unwrap();
    bench.sweep();
    // The sweep has already passed these members. They are removed all the same.
    let second = bench.update(&name, None, &path, &[0, 1]).unwrap();
    bench.sweep();
    bench.update(&name, floor(&path, second), &path, &[1, 19]).unwrap();
    assert_eq!(bench.members(&name, &path), [1, 19]);
    bench.sweep_all();
    assert_eq!(bench.members(&name, &path), [1, 19]);
    // The rows are the header and two members.
    assert_eq!(row_count(&bench.tree.view()).unwrap(), 3);
}

/// An object with a set of twenty members, all of which a floor covers.
fn with_floor(bench: &mut Bench) -> (ObjectName, Path) {
    let (name, path) = (object("k"), set("s"));
    let all: Vec<u8> = (0..20).collect();
    let dot = bench.update(&name, None, &path, &all).unwrap();
    bench.update(&name, floor(&path, dot), &path, &[]).unwrap();
    assert_eq!(bench.floors(&name), 1);
    (name, path)
}

#[test]
fn a_write_that_a_sweep_overtook_counts_no_floor_that_is_gone() {
    for flush_between in [false, true] {
        let mut bench = Bench::new();
        let (name, path) = with_floor(&mut bench);
        let (dot, entry) = bench.entry(&name, None, &path, &[5]);
        let sweep_all = || {
            while bench.sweep().is_some() {}
            if flush_between {
                bench.flush();
            }
        };
        bench.commits.write_around(entry, sweep_all).unwrap();
        assert_eq!((bench.floors(&name), bench.members(&name, &path)), (0, vec![5]));
        assert_eq!(bench.last_update(&name), Some(dot.time));
    }
}

#[test]
fn a_member_that_comes_back_while_a_step_of_the_sweep_is_prepared_stays() {
    let mut bench = Bench::new();
    let (name, path) = with_floor(&mut bench);
    let (_, entry) = bench.entry(&name, None, &path, &[1, 19]);
    let applied = Flusher::new(&bench.commits).sweep_around(|| drop(bench.commits.write(entry)));
    assert_eq!(applied, Some(StepOutcome::GoesOn));
    bench.sweep_all();
    assert_eq!((bench.floors(&name), bench.members(&name, &path)), (0, vec![1, 19]));
}

#[test]
fn the_end_of_a_sweep_that_a_write_overtook_takes_nothing_of_it_back() {
    let mut bench = Bench::new();
    let (name, path) = with_floor(&mut bench);
    // There are a floor and twenty members, and a step looks at three rows. So the eighth step is the last one.
    (0..7).for_each(|_| assert_eq!(bench.sweep(), Some(StepOutcome::GoesOn)));
    let (dot, entry) = bench.entry(&name, None, &path, &[5]);
    let applied = Flusher::new(&bench.commits).sweep_around(|| drop(bench.commits.write(entry)));
    assert_eq!((applied, bench.last_update(&name)), (Some(StepOutcome::Finished), Some(dot.time)));
    assert_eq!((bench.floors(&name), bench.members(&name, &path)), (0, vec![5]));
}

#[test]
fn a_floor_that_rises_during_the_last_step_of_its_sweep_stays() {
    let mut bench = Bench::new();
    let (name, path) = with_floor(&mut bench);
    (0..7).for_each(|_| assert_eq!(bench.sweep(), Some(StepOutcome::GoesOn)));
    let dot = bench.update(&name, None, &path, &[0, 1, 2, 3, 4, 5]).unwrap();
    // The floor rises. It now also covers rows that the sweep has already passed.
    let (_, entry) = bench.entry(&name, floor(&path, dot), &path, &[]);
    let applied = Flusher::new(&bench.commits).sweep_around(|| drop(bench.commits.write(entry)));
    assert_eq!(applied, Some(StepOutcome::PutOff));
    bench.sweep_all();
    assert_eq!((bench.floors(&name), bench.members(&name, &path)), (0, vec![]));
    assert_eq!(row_count(&bench.tree.view()).unwrap(), 1, "the header");
}

#[test]
fn no_sweep_ends_before_a_writer_that_one_has_overtaken() {
    let mut bench = Bench::new();
    let (name, _) = with_floor(&mut bench);
    let insisting = bench.commits.overtaken_writer();
    for _ in 0..20 {
        bench.sweep();
    }
    assert_eq!((bench.sweep(), bench.floors(&name)), (Some(StepOutcome::PutOff), 1));
    drop(insisting);
    assert_eq!((bench.sweep(), bench.floors(&name)), (Some(StepOutcome::Finished), 0));
}

#[test]
fn a_large_sweep_does_not_hold_up_a_small_one() {
    let mut bench = Bench::new();
    let (name, path) = with_floor(&mut bench);
    let other = object("other");
    let dot = bench.update(&other, None, &path, &[0, 1, 2, 3, 4, 5]).unwrap();
    bench.update(&other, floor(&path, dot), &path, &[]).unwrap();
    for _ in 0..6 {
        // Whenever a sweep reads the first object, somebody writes it.
        let (_, entry) = bench.entry(&name, None, &path, &[5]);
        Flusher::new(&bench.commits).sweep_around(|| drop(bench.commits.write(entry)));
    }
    assert_eq!((bench.floors(&name), bench.floors(&other)), (1, 0));
    bench.sweep_all();
    assert_eq!((bench.floors(&name), bench.members(&name, &path)), (0, vec![5]));
}

#[test]
fn very_many_rows_are_linked_in_as_one_and_seen_as_of_their_moments() {
    let mut bench = Bench::new();
    let (name, path) = (object("k"), set("s"));
    let first = bench.update(&name, None, &path, &[7]).unwrap();
    let member =
        |number: u32| CellKey { path: path.clone(), element: Element::Member(number.to_be_bytes().to_vec().into()) };
    let keys = || (0..5000).map(member);
    let dot = Dot { actor: ACTOR, time: Time(2) };
    let root = CellKey { path: Path::root(), element: Element::Presence };
    let puts = keys().chain([root]).map(|key| Cell { key, dot, payload: Payload::Mark }).collect();
    let context = CausalContext::from_iter([dot]);
    let floors = keys().map(|key| Floor { target: FloorTarget::Element(key), context: context.clone() }).collect();
    let add = Delta { dot, puts, floors: vec![] };
    let remove = Delta { dot: Dot { time: Time(3), ..dot }, puts: vec![], floors };
    let count = |view: &TreeView| {
        let mut count = 0;
        let cells = row_key::subtree(row_key::RowId::of(first), &path);
        view.scan(Range::prefix(&cells), &mut |_, _| {
            count += 1;
            Ok(ControlFlow::Continue(()))
        })
        .unwrap();
        count
    };
    let mut views = vec![(bench.tree.view(), 1)];
    for (delta, expected) in [(add, 5001), (remove, 1)] {
        let mut batch = Batch::new(bench.tree.view());
        prepare::add_to(&mut batch, &LogEntry::Delta(name.clone(), delta.clone()), None, LIMITS, None).unwrap();
        let changes = batch.into_prepared().changes;
        assert!(changes.rows.len() <= 1, "one by one: {}", changes.rows.len());
        assert_eq!(changes.bulks.iter().map(Bulk::len).collect::<Vec<_>>(), [5000]);
        bench.write(&name, delta).unwrap();
        views.push((bench.tree.view(), expected));
    }
    assert_eq!(bench.tree.memory_use(&bench.tree.active()).active_bulks, 2);
    let check = || views.iter().for_each(|(view, expected)| assert_eq!(count(view), *expected));
    check();
    bench.flush();
    check();
    assert_eq!((count(&bench.tree.view()), bench.members(&name, &path)), (1, vec![7]));
    // The rows are the header and the member.
    assert_eq!(row_count(&bench.tree.view()).unwrap(), 2);
}

#[test]
fn what_a_context_names_beyond_the_writers_of_the_object_is_left_out() {
    let mut bench = Bench::new();
    let (name, path) = (object("k"), set("s"));
    let dot = bench.update(&name, None, &path, &[1, 2]).unwrap();
    let strangers = (10..20).map(|actor| Dot { actor: ActorId(actor), time: Time(5) });
    let context: CausalContext = strangers.chain([dot]).collect();
    let member = |number| CellKey { path: path.clone(), element: Element::Member(vec![number].into()) };
    let floors = [1, 9].map(|number| Floor { target: FloorTarget::Element(member(number)), context: context.clone() });
    let mut delta = Delta { dot: Dot { time: Time(9), ..dot }, puts: vec![], floors: floors.to_vec() };
    bench.write(&name, delta.clone()).unwrap();
    assert_eq!(bench.members(&name, &path), [2]);
    let found = StoredObject::find(&bench.tree.view(), &name).unwrap();
    let mut of_nothing = delta.clone();
    cut_contexts(&mut delta, found.header.as_ref());
    assert!(delta.floors.iter().all(|floor| floor.context == CausalContext::from_iter([dot])));
    cut_contexts(&mut of_nothing, None);
    assert!(of_nothing.is_empty());
}

#[test]
fn a_content_that_ends_while_it_is_swept_leaves_nothing() {
    let mut bench = Bench::new();
    let name = object("k");
    let all: Vec<u8> = (0..20).collect();
    let first = bench.update(&name, None, &Path::root(), &all).unwrap();
    // The presence of another actor keeps the data type. So the floor is at the root.
    let root = CellKey { path: Path::root(), element: Element::Presence };
    let other = Dot { actor: ActorId(2), time: Time(1) };
    let put = Cell { key: root, dot: other, payload: Payload::Mark };
    bench.write(&name, Delta { dot: other, puts: vec![put], floors: vec![] }).unwrap();
    let at = floor(&Path::root(), first).into_iter().collect();
    bench.time += 1;
    let dot = Dot { actor: ACTOR, time: Time(bench.time) };
    bench.write(&name, Delta { dot, puts: vec![], floors: at }).unwrap();
    let second = bench.update(&name, None, &Path::root(), &[0, 1]).unwrap();
    bench.sweep();
    bench.sweep();
    let seen = CausalContext::from_iter([other, second]);
    let floors = vec![Floor { target: FloorTarget::Subtree(Path::root()), context: seen }];
    let dot = Dot { actor: ACTOR, time: Time(bench.time + 1) };
    bench.write(&name, Delta { dot, puts: vec![], floors }).unwrap();
    bench.sweep_all();
    assert_eq!(row_count(&bench.tree.view()).unwrap(), 0);
}

#[test]
fn a_sweep_that_is_done_leaves_the_floors_of_others() {
    let mut bench = Bench::new();
    let (name, a, b) = (object("k"), set("a"), set("b"));
    let few: Vec<u8> = (0..6).collect();
    let many: Vec<u8> = (0..60).collect();
    bench.update(&name, None, &a, &few).unwrap();
    let dot = bench.update(&name, None, &b, &many).unwrap();
    bench.update(&name, floor(&a, dot), &a, &[1]).unwrap();
    bench.update(&name, floor(&b, dot), &b, &[2]).unwrap();
    for _ in 0..60 {
        assert_eq!((bench.members(&name, &a), bench.members(&name, &b)), (vec![1], vec![2]));
        let member = CellKey { path: b.clone(), element: Element::Member(vec![59].into()) };
        assert_eq!(read_cells(&bench.tree.view(), &name, &[Selection::Key(member)]).unwrap().all(), []);
        bench.sweep();
    }
    assert_eq!(row_count(&bench.tree.view()).unwrap(), 3);
}

#[test]
fn a_sweep_goes_on_where_an_earlier_run_queued_it() {
    let mut bench = Bench::new();
    let (name, path) = (object("k"), set("s"));
    let dot = bench.update(&name, None, &path, &(0..20).collect::<Vec<u8>>()).unwrap();
    bench.update(&name, floor(&path, dot), &path, &[3]).unwrap();
    bench.sweep();
    bench.flush();
    bench.commits = Commits::new(bench.tree.clone(), LIMITS, usize::MAX, u64::MAX, bench.position).unwrap();
    bench.sweep_all();
    assert_eq!(row_count(&bench.tree.view()).unwrap(), 2);
    assert_eq!(bench.members(&name, &path), [3]);
}

#[test]
fn a_damaged_row_harms_its_own_object_only() {
    let mut bench = Bench::new();
    let (damaged, sound) = (object("damaged"), object("sound"));
    let path = set("s");
    let first = bench.update(&damaged, None, &path, &[1]).unwrap();
    let row = row_key::name(&damaged).row;
    bench.damage(row, b"\x07");

    let whole = Selection::whole_object();
    assert!(matches!(read_cells(&bench.tree.view(), &damaged, &whole), Err(StoreError::Damaged { .. })));
    assert!(matches!(bench.update(&damaged, None, &path, &[2]), Err(StoreError::Damaged { .. })));
    assert!(bench.update(&sound, None, &path, &[3]).is_ok());
    assert!(matches!(bench.update(&damaged, floor(&path, first), &path, &[2]), Err(StoreError::Damaged { .. })));
    assert_eq!(bench.members(&sound, &path), [3]);
}

#[test]
fn a_write_that_fails_half_way_leaves_nothing_in_its_batch() {
    let mut bench = Bench::new();
    let name = object("k");
    let (sound, broken) = (set("a"), set("b"));
    let first = bench.update(&name, None, &sound, &[1, 2]).unwrap();
    bench.update(&name, None, &broken, &[1]).unwrap();
    let content = row_key::RowId::of(first);
    let member = CellKey { path: broken.clone(), element: Element::Member(vec![1].into()) };
    bench.damage(row_key::cell(content, &member, ACTOR).row, b"\x01short");
    // The first floor is turned into deletes before the second one meets the damaged row.
    let floors = [&sound, &broken].map(|path| floor(path, Dot { actor: ACTOR, time: Time(2) }).unwrap());
    let dot = Dot { actor: ACTOR, time: Time(9) };
    let delta = Delta { dot, puts: vec![], floors: floors.to_vec() };
    assert!(matches!(bench.write(&name, delta), Err(StoreError::Damaged { .. })));
    assert_eq!(bench.members(&name, &sound), [1, 2]);
}

#[test]
fn a_damaged_row_stops_its_own_sweep_only() {
    let mut bench = Bench::new();
    let (damaged, sound) = (object("damaged"), object("sound"));
    let path = set("s");
    let all: Vec<u8> = (0..20).collect();
    let dots = [&damaged, &sound].map(|name| bench.update(name, None, &path, &all).unwrap());
    for (name, dot) in [&damaged, &sound].into_iter().zip(dots) {
        bench.update(name, floor(&path, dot), &path, &[5]).unwrap();
    }
    let member = CellKey { path: path.clone(), element: Element::Member(vec![7].into()) };
    let row = row_key::cell(row_key::RowId::of(dots[0]), &member, ACTOR).row;
    bench.damage(row, b"\x01");
    bench.sweep_all();
    assert!(bench.update(&sound, None, &path, &[6]).is_ok());
    assert_eq!(bench.members(&sound, &path), [5, 6]);
    let key = CellKey { path: path.clone(), element: Element::Member(vec![5].into()) };
    assert_eq!(read_cells(&bench.tree.view(), &damaged, &[Selection::Key(key)]).unwrap().all().len(), 1);
}

#[test]
fn who_looks_at_a_moment_goes_on_seeing_it_and_holds_up_no_memory_after() {
    let mut bench = Bench::new();
    let (name, path) = (object("k"), set("s"));
    let row = row_key::name(&name).row;
    bench.update(&name, None, &path, &[1]).unwrap();
    let view = bench.tree.view();
    let seen = view.get(&row).unwrap();
    let write_many = |bench: &mut Bench| {
        (0..500).for_each(|_| {
            bench.update(&name, None, &path, &[1]).unwrap();
        })
    };
    write_many(&mut bench);
    assert_eq!(view.get(&row).unwrap(), seen);
    assert_ne!(bench.tree.view().get(&row).unwrap(), seen);
    let held_bytes = bench.tree.memory_use(&bench.tree.active()).size_bytes();
    drop(view);
    write_many(&mut bench);
    let kept_bytes = bench.tree.memory_use(&bench.tree.active()).size_bytes();
    assert!(kept_bytes * 2 < held_bytes, "{kept_bytes} of {held_bytes}");
    // Readers still see the rows of their moment when these are in a frozen memtable.
    let view = bench.tree.view();
    let seen = view.get(&row).unwrap();
    bench.flush();
    write_many(&mut bench);
    assert_eq!(view.get(&row).unwrap(), seen);
}

#[test]
fn a_bucket_listing_reads_one_key_of_each_bucket() {
    let mut bench = Bench::new();
    let in_bucket = |bucket: &'static str, key: &str| ObjectName {
        bucket: BucketName::new(None, bucket.into()),
        key: Bytes::copy_from_slice(key.as_bytes()),
    };
    for bucket in ["a", "b", "c"] {
        for number in 0..100 {
            bench.update(&in_bucket(bucket, &format!("{number:03}")), None, &set("s"), &[]).unwrap();
        }
    }
    // Every read of one of these rows fails.
    for number in 1..100 {
        let row = row_key::name(&in_bucket("b", &format!("{number:03}"))).row;
        bench.damage(row, b"\x07");
    }
    let default = Bytes::from_static(b"default");
    assert_eq!(listing::buckets(&bench.tree.view(), &default, None, 10).unwrap(), ["a", "b", "c"]);
    assert_eq!(listing::buckets(&bench.tree.view(), &default, Some("a".into()), 10).unwrap(), ["b", "c"]);
    let listed = listing::keys(&bench.tree.view(), &in_bucket("b", "").bucket, None, 10);
    assert!(matches!(listed, Err(StoreError::Damaged { .. })), "{listed:?}");
}

#[test]
fn who_waits_for_a_permit_learns_that_the_store_has_failed() {
    let mut bench = Bench::new();
    bench.update(&object("k"), None, &set("s"), &[1]).unwrap();
    let full = Commits::new(bench.tree.clone(), LIMITS, 1, u64::MAX, bench.position).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        assert!(full.budget.try_acquire(1).is_none());
        let mut waits = std::pin::pin!(full.budget.acquire(1));
        tokio::select! {
            biased;
            _ = &mut waits => panic!("the budget is used up"),
            () = std::future::ready(()) => {}
        }
        full.fail(&StoreError::failed("the disk is gone"));
        drop(waits.await);
    });
    let delta = Delta { dot: Dot { actor: ACTOR, time: Time(9) }, puts: vec![], floors: vec![] };
    let refused = full.write(LogEntry::Delta(object("k"), delta));
    assert!(matches!(refused, Err(StoreError::ReadOnly { .. })), "{refused:?}");
}

#[test]
fn log_files_come_free_whenever_the_log_has_grown() {
    let bench = Bench::new();
    let commits = Commits::new(bench.tree.clone(), LIMITS, usize::MAX, 100, LogPosition(0)).unwrap();
    let flusher = Flusher::new(&commits);
    for round in 1..5 {
        let position = commits.write(LogEntry::ClockBound(Time(round))).unwrap();
        commits.watermarks.durable.reach(position);
        commits.log.logged_bytes.store(round * 100, Ordering::Relaxed);
        let frozen = Flusher::new(&commits).next_memtable().unwrap();
        // These bytes are written during the flush.
        commits.log.logged_bytes.fetch_add(60, Ordering::Relaxed);
        flusher.flush(&frozen).unwrap();
        assert_eq!(commits.flushed.reached(), position, "round {round}");
    }
}

fn log_at(dir: &DirPath) -> Log {
    let options = LogOptions {
        dir: dir.to_owned(),
        name: 5,
        size_bytes: 64 * 1024,
        is_synced_at_once: false,
        disk: Arc::new(SystemDisk),
    };
    Log::create(options, LogPosition(0)).unwrap()
}

/// The tests of the log's growth write fewer bytes than this.
const UNFLUSHED_BYTES: usize = 1024 * 1024 * 1024;

#[test]
fn writers_wait_where_the_log_has_grown_while_the_tables_stall() {
    const KEPT_BYTES: u64 = 256 * 1024;
    let bench = Bench::new();
    let commits = Commits::new(bench.tree.clone(), LIMITS, UNFLUSHED_BYTES, KEPT_BYTES, LogPosition(0)).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let log = log_at(dir.path());
    std::thread::scope(|scope| {
        scope.spawn(|| Committer::new(&commits, log, Durability::NoneForBenches, None).run());
        // The same row is written repeatedly, which uses no more memory. Nobody flushes it.
        let mut written = 0;
        while commits.budget.try_acquire(1).is_some() {
            written += 1;
            assert!(written < 10_000, "the log grows without bound");
            let position = commits.write(LogEntry::ClockBound(Time(written))).unwrap();
            commits.watermarks.durable.wait(position).blocking_recv().unwrap().unwrap();
        }
        assert!(commits.log.logged_bytes.load(Ordering::Relaxed) >= 2 * KEPT_BYTES);
        let frozen = Flusher::new(&commits).next_memtable().unwrap();
        Flusher::new(&commits).flush(&frozen).unwrap();
        assert!(commits.budget.try_acquire(1).is_some(), "the tables hold everything");
        commits.close();
    });
}

/// At that time, all writers may be waiting for the budget. So none of them wakes the flusher.
#[test]
fn the_tables_take_up_what_has_filled_the_log_though_nobody_writes_more() {
    const KEPT_BYTES: u64 = 64 * 1024;
    let bench = Bench::new();
    let commits = Commits::new(bench.tree.clone(), LIMITS, UNFLUSHED_BYTES, KEPT_BYTES, LogPosition(0)).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let log = log_at(dir.path());
    std::thread::scope(|scope| {
        scope.spawn(|| Flusher::new(&commits).run());
        scope.spawn(|| Committer::new(&commits, log, Durability::NoneForBenches, None).run());
        // Random bytes do not compress.
        let mut random = fastrand::Rng::with_seed(1);
        let value: Bytes = (0..8 * KEPT_BYTES).map(|_| random.u8(..)).collect();
        let position = commits.write(LogEntry::Record("r".into(), Some(value))).unwrap();
        let is_flushed = (0..6_000).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            commits.flushed.is_reached(position)
        });
        commits.close();
        assert!(is_flushed, "the flusher sleeps");
    });
}

#[test]
fn tables_that_name_no_log_hold_nothing_or_are_those_of_an_earlier_format() {
    let expected = |name, held, is_migrated| expected_log(name, LogPosition(held), is_migrated);
    for held in [0, 5] {
        assert_eq!(expected(None, held, true), Ok(ExpectedLog::Any));
        for is_migrated in [false, true] {
            assert_eq!(expected(Some(7), held, is_migrated), Ok(ExpectedLog::Named(7)));
            assert_eq!(expected(Some(NO_LOG), held, is_migrated), Ok(ExpectedLog::None));
        }
    }
    assert_eq!(expected(None, 0, false), Ok(ExpectedLog::None));
    assert!(matches!(expected(None, 5, false), Err(StoreError::Damaged { .. })));
}

#[test]
fn a_write_that_the_log_does_not_take_changes_nothing() {
    let mut bench = Bench::new();
    bench.commits.limit_frames(FrameLimits { entry_size_bytes_max: 1_000, size_bytes_max: 3_000 });
    let put =
        |name: &'static str, length| bench.commits.write(LogEntry::Record(name.into(), Some(vec![1; length].into())));
    assert_eq!(put("large", 1_001), Err(StoreError::TooLarge { size_bytes_max: 1_000 }));
    for position in 1..4 {
        assert_eq!(put("small", 900), Ok(LogPosition(position)));
    }
    // No committer runs, so these entries stay in the frame.
    assert_eq!(put("other", 900), Err(StoreError::Crowded { size_bytes_max: 3_000 }));
    let records = records(&bench.tree.view()).unwrap();
    assert_eq!(records.len(), 1, "{records:?}");
    assert_eq!(bench.commits.failure(), None);
}

impl Bench {
    /// Replays entries, as a start does.
    fn replay(&mut self, entries: &[LogEntry]) -> Result<Replayed, log::LogError> {
        let dir = tempfile::tempdir().unwrap();
        let mut log = log_at(dir.path());
        let mut frame = FrameBuilder::default();
        for entry in entries {
            let mut encoded = Vec::new();
            entry.encode(&mut encoded).unwrap();
            frame.add(&encoded).unwrap();
        }
        let held = self.position;
        log.append(&mut frame, LogPosition(held.0 + 1)).unwrap();
        let recovered = log::recover(dir.path(), held, ExpectedLog::Named(5)).unwrap();
        replay(&self.tree, recovered, held, None, LIMITS, usize::MAX, None)
            .inspect(|replayed| self.position = replayed.last)
    }
}

#[test]
fn a_damaged_row_does_not_stop_a_replay_and_its_object_tells_of_it() {
    let mut bench = Bench::new();
    let (damaged, sound) = (object("damaged"), object("sound"));
    let path = set("s");
    let first = bench.update(&damaged, None, &path, &[1]).unwrap();
    bench.update(&sound, None, &path, &[2]).unwrap();
    let member = |number| CellKey { path: path.clone(), element: Element::Member(vec![number].into()) };
    bench.damage(row_key::cell(row_key::RowId::of(first), &member(1), ACTOR).row, b"\x01short");
    bench.flush();

    let put = |name: &ObjectName, time, number, floors| {
        let dot = Dot { actor: ACTOR, time: Time(time) };
        let root = CellKey { path: Path::root(), element: Element::Presence };
        let puts = [root, member(number)].map(|key| Cell { key, dot, payload: Payload::Mark });
        LogEntry::Delta(name.clone(), Delta { dot, puts: puts.into(), floors })
    };
    let floors: Vec<_> = floor(&path, first).into_iter().collect();
    let entries = [put(&damaged, 10, 3, floors), put(&sound, 11, 4, vec![]), put(&damaged, 12, 5, vec![])];
    let last = LogPosition(bench.position.0 + 3);
    for _ in 0..2 {
        assert_eq!(bench.replay(&entries).unwrap().left_out, 2);
        assert_eq!(bench.members(&sound, &path), [2, 4]);
        // Reads of members whose rows are not damaged fail too, since the missing write may have changed any member.
        for selection in [Selection::Key(member(9)), Selection::Subtree(Path::root())] {
            let read = read_cells(&bench.tree.view(), &damaged, &[selection]);
            assert!(matches!(read, Err(StoreError::Damaged { .. })), "{read:?}");
        }
        assert!(matches!(bench.update(&damaged, None, &path, &[7]), Err(StoreError::Damaged { .. })));
    }
    assert!(bench.position > last);
    // The former value of the row is still there, and only once.
    let row = bench.tree.view().get(&row_key::name(&damaged).row).unwrap().unwrap();
    assert_eq!(row.iter().take_while(|&&byte| byte == 3).count(), 1);
    assert!(Header::of_row(&row.slice(1..)).is_ok());
}

#[test]
fn a_damaged_key_of_a_map_stops_no_replay_and_no_other_key() {
    let mut bench = Bench::new();
    let partition = Partition::of_number(1).unwrap();
    let key = |key: &'static str| {
        let part = Bytes::from_static(b"p");
        let [a, b, c, d] = [(); 4].map(|()| part.clone());
        let map = MapName { protocol_namespace: a, protocol_name: b, primitive_namespace: c, primitive_name: d };
        MapKey { map, key: key.into() }
    };
    let mut numbers = Numbers::default();
    let mut delta = |keys: &[&'static str]| {
        let entry = |key_name: &&'static str| {
            let digest = numbers.draw().unwrap();
            (key(key_name), MapEntry { digest, value: Some("v".into()) })
        };
        let entries: Vec<(MapKey, MapEntry)> = keys.iter().map(entry).collect();
        let partitions = Partitions::new(1.try_into().unwrap());
        let forgotten = vec![(key("damaged"), Digest { term: 0, timestamp: 0 })];
        LogEntry::Map(MapDelta { partition, partitions, numbers, written_ms: 0, entries, forgotten })
    };
    bench.position = bench.commits.write(delta(&["damaged", "sound"])).unwrap();
    bench.damage(row_key::map_entry(partition, &key("damaged")).row, b"\x01short");
    bench.flush();
    let entries = [delta(&["damaged", "sound", "new"])];
    // The damaged key comes up twice: when it is written, and when it is forgotten.
    assert_eq!(bench.replay(&entries).unwrap().left_out, 2);
    let read = |name| maps::read::entry(&bench.tree.view(), partition, &key(name));
    assert!(matches!(read("damaged"), Err(StoreError::Damaged { .. })));
    for name in ["sound", "new"] {
        assert!(read(name).unwrap().unwrap().digest.timestamp > 2, "{name}");
    }
}

#[test]
fn the_files_of_merged_tables_go_while_there_is_more_to_merge() {
    let mut bench = Bench::new();
    let files = bench.dir.path().join("rows/tables");
    for _ in 0..3 {
        for member in 0..NEW_RUNS_MERGED as u8 {
            bench.update(&object("k"), None, &Path::root(), &[member]).unwrap();
            bench.flush();
        }
        // This is one step of the merger. Its thread would continue with the next one.
        Merger::new(&bench.commits).merge().unwrap();
        let tables = bench.tree.table_counts().tables;
        assert!(tables < NEW_RUNS_MERGED as u64, "{tables} tables: they were not merged");
        assert_eq!(std::fs::read_dir(&files).unwrap().count() as u64, tables);
    }
}

fn read_cells(view: &TreeView, name: &ObjectName, selections: &[Selection]) -> Result<LiveCells, StoreError> {
    Ok(read::read(view, name, selections, usize::MAX)?.1.unwrap())
}
