//! Short ways to make names, cells and deltas.

use std::fs::{self, File};
use std::io;
use std::path::{Path as DirPath, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ombak::internals::domain::cell::{
    Cell, CellKey, CounterShare, Element, FieldKind, FieldName, Path, Payload, RegisterValue,
};
use ombak::internals::domain::content::{Content, Link};
use ombak::internals::domain::context::CausalContext;
use ombak::internals::domain::delta::Delta;
use ombak::internals::domain::dot::{ActorId, Dot, Time};
use ombak::internals::domain::floor::{Floor, FloorTarget};
use ombak::internals::domain::hll::{Registers, Sketch};
use ombak::internals::domain::index::{self, IndexRange, Posting};
use ombak::internals::domain::key::{BucketName, ObjectName};
use ombak::internals::domain::quorum::Level;
use ombak::internals::domain::selection::{LiveCells, Selection};
use ombak::internals::engine::EngineOptions;
use ombak::internals::receipt::{Receipt, StoreError};
use ombak::internals::store::embedded::{Disk, EmbeddedOptions, EmbeddedStore, OpenError, RowLimits, SystemDisk};
use ombak::internals::store::{self, CellPages, CellRange, Demand, Store};

use super::wait_until;

pub const ACTOR: ActorId = ActorId(7);

/// Options for tests. The store takes little memory, since it is opened often. Every object is spread, so that rows can be
/// counted.
pub fn options(dir: &DirPath) -> EmbeddedOptions {
    let rows = RowLimits { packed_cells_max: 0, ..RowLimits::default() };
    // Opening a store fills a new log file with zeros.
    let (cache_size_bytes, log_file_size_bytes) = (1 << 20, super::sized(1 << 20, 8 << 20));
    EmbeddedOptions { cache_size_bytes, log_file_size_bytes, rows, ..EmbeddedOptions::new(dir.join("data"), ACTOR) }
}

/// A disk with small blocks, whatever this machine has. So a small file of the log holds many frames.
pub struct SmallBlocks;

pub const BLOCK_BYTES: usize = 512;

impl Disk for SmallBlocks {
    fn create(&self, path: &DirPath, is_synced_at_once: bool) -> io::Result<File> {
        SystemDisk.create(path, is_synced_at_once)
    }

    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        SystemDisk.write_at(file, bytes, offset)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        SystemDisk.sync(file)
    }

    fn block_bytes(&self, _dir: &DirPath) -> Option<usize> {
        Some(BLOCK_BYTES)
    }
}

pub fn small_blocks() -> Arc<dyn Disk> {
    Arc::new(SmallBlocks)
}

/// Opens a store once its directory is unlocked. After a store is closed, an unfinished scan can still hold the lock. So
/// can a program that another test is starting, because it inherits our open files until it is loaded.
pub fn try_open(options: EmbeddedOptions) -> Result<EmbeddedStore, OpenError> {
    wait_until("the data directory is unlocked", || match EmbeddedStore::open(options.clone()) {
        Err(OpenError::Locked { .. }) => None,
        opened => Some(opened),
    })
}

pub fn open_with(options: EmbeddedOptions) -> EmbeddedStore {
    try_open(options).unwrap()
}

pub fn open(dir: &DirPath) -> EmbeddedStore {
    open_with(options(dir))
}

/// A store that packs small objects, as it does by default.
pub fn open_packed(dir: &DirPath) -> EmbeddedStore {
    open_with(EmbeddedOptions { rows: RowLimits::default(), ..options(dir) })
}

pub fn bytes(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

pub fn bucket(name: impl AsRef<[u8]>) -> BucketName {
    BucketName::new(None, bytes(name))
}

/// Copies a directory while it is in use, as a crash would leave it. Everything that the system was given is there.
pub fn copy_in_use(from: &DirPath, to: &DirPath) {
    // Tables may be written and merged during the copy, and files of the log be made. A crash would never leave a part of that.
    for _ in 0..100 {
        let before = tables(from);
        if copy(from, to).is_ok() && tables(from) == before {
            return;
        }
        fs::remove_dir_all(to).unwrap();
    }
    panic!("the files never rest");
}

fn copy(from: &DirPath, to: &DirPath) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to)?;
        } else {
            fs::copy(&from, &to)?;
        }
    }
    Ok(())
}

/// The names of the tables' files in a data directory, and the file that lists those that count.
fn tables(data: &DirPath) -> (Vec<PathBuf>, Option<Vec<u8>>) {
    let names = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path());
    let rows = data.join("rows");
    let mut files: Vec<_> = names(rows.clone()).chain(names(rows.join("tables"))).collect();
    files.sort();
    (files, fs::read(rows.join("current")).ok())
}

/// An object in the bucket `b`.
pub fn object(key: impl AsRef<[u8]>) -> ObjectName {
    ObjectName { bucket: bucket("b"), key: bytes(key) }
}

pub fn field(path: &Path, name: impl AsRef<[u8]>, kind: FieldKind) -> Path {
    path.child(FieldName { name: bytes(name), kind })
}

/// The path of a set in the root map.
pub fn set(name: impl AsRef<[u8]>) -> Path {
    field(&Path::root(), name, FieldKind::Set)
}

pub fn presence(path: &Path) -> CellKey {
    CellKey { path: path.clone(), element: Element::Presence }
}

pub fn member(path: &Path, member: impl AsRef<[u8]>) -> CellKey {
    CellKey { path: path.clone(), element: Element::Member(bytes(member)) }
}

/// A set in a field, with members that are numbered from `first` on, as one update writes it.
pub fn members(path: &Path, numbers: std::ops::Range<u32>) -> Vec<CellKey> {
    let members = numbers.map(|number| member(path, format!("{number:06}")));
    std::iter::once(presence(path)).chain(members).collect()
}

pub fn value(text: &str) -> Payload {
    Payload::Content(Box::new(Content { value: bytes(text), ..Content::default() }))
}

/// A plain value with index entries.
pub fn indexed(text: &str, entries: &[(&str, &str)]) -> Payload {
    let pairs = entries.iter().map(|(name, value)| (bytes(name), Some(bytes(value)))).collect();
    Payload::Content(Box::new(Content {
        value: bytes(text),
        indexes: index::normalize(pairs).unwrap(),
        ..Content::default()
    }))
}

pub fn between(index: &str, min: impl AsRef<[u8]>, max: impl AsRef<[u8]>) -> IndexRange {
    IndexRange::between(index.as_bytes(), bytes(min), bytes(max)).unwrap()
}

pub fn tombstone() -> Payload {
    Payload::Content(Box::new(Content::tombstone(Duration::from_secs(5))))
}

/// A plain value with everything that a value can have.
pub fn full_value() -> Payload {
    Payload::Content(Box::new(Content {
        value: bytes([0, 255, 1]),
        content_type: Some(bytes("text/plain")),
        charset: Some(bytes("")),
        content_encoding: Some(bytes("gzip")),
        links: vec![Link { bucket: Some(bytes("b")), key: None, tag: Some(bytes("")) }, Link::default()],
        user_metadata: vec![(bytes("a"), bytes("1")), (bytes("a"), bytes("1")), (bytes(""), bytes(""))],
        indexes: vec![(bytes("x_int"), bytes("5"))],
        indexes_unchecked: false,
        modified: Duration::from_micros(1_700_000_000_123_456),
        deleted: false,
        unread_bytes: 0,
    }))
}

/// The payload of an element in tests. The time is part of it, so that an older one cannot pass for a newer one.
pub fn payload(element: &Element, time: Time) -> Payload {
    match element {
        Element::Presence | Element::Flag | Element::Member(_) => Payload::Mark,
        Element::Counter => Payload::Counter(CounterShare { incremented: u128::from(time.0), decremented: u128::MAX }),
        Element::Register => {
            Payload::Register(RegisterValue { assigned: time, value: Some(bytes(time.0.to_string())) })
        }
        Element::Hll => Payload::Hll(registers(&time.0.to_string())),
        Element::Sibling(_) => value(&time.0.to_string()),
    }
}

fn registers(element: &str) -> Registers {
    let mut sketch = Sketch::new(14);
    sketch.add(element.as_bytes());
    sketch.pack()
}

pub fn subtree(path: &Path, context: &CausalContext) -> Floor {
    Floor { target: FloorTarget::Subtree(path.clone()), context: context.clone() }
}

pub fn element(key: CellKey, context: &CausalContext) -> Floor {
    Floor { target: FloorTarget::Element(key), context: context.clone() }
}

pub fn siblings(context: &CausalContext) -> Floor {
    Floor { target: FloorTarget::Siblings, context: context.clone() }
}

pub fn context(dots: &[Dot]) -> CausalContext {
    dots.iter().copied().collect()
}

/// What an ordinary request demands.
pub const DEMAND: Demand =
    Demand { level: Level { wanted: 2, replicas: 3 }, timeout: Duration::from_secs(60), is_conditional: false };

/// What a store answers to a write.
pub type Written = Result<Receipt, StoreError>;

/// Waits until a write is durable.
pub async fn durable(written: Written) -> Result<(), StoreError> {
    written?.await
}

pub async fn commit(store: &dyn Store, name: ObjectName, delta: Delta) -> Written {
    let mut receipt = Receipt::default();
    store.commit(name, delta, DEMAND, &mut receipt).await.map(|()| receipt)
}

pub async fn put_record(store: &dyn Store, key: Bytes, value: Option<Bytes>) -> Written {
    let mut receipt = Receipt::default();
    store.put_record(key, value, None, &mut receipt).await.map(|_| receipt)
}

/// Has a store write the result of what it reads.
pub async fn update(
    store: &dyn Store,
    name: &ObjectName,
    selections: Vec<Selection>,
    mut resolve: impl FnMut(LiveCells) -> Option<Delta> + Send,
) -> Written {
    let mut receipt = Receipt::default();
    store.update(name, selections, DEMAND, &mut receipt, &mut resolve).await.map(|()| receipt)
}

pub async fn open_object(
    store: &dyn Store,
    name: &ObjectName,
    path: &Path,
    from: Option<CellKey>,
) -> store::OpenObject {
    let range = CellRange { path: path.clone(), from, keys_max: usize::MAX };
    store.open_object(name, range, None, DEMAND, &mut Receipt::default()).await.unwrap()
}

/// The keys of the cells on the remaining pages.
pub async fn keys_on(pages: &mut dyn CellPages) -> Vec<CellKey> {
    let mut keys = Vec::new();
    loop {
        let page = pages.next().await.unwrap();
        if page.is_empty() {
            return keys;
        }
        keys.extend(page.into_iter().map(|cell| cell.key));
    }
}

/// Writes to a store with dots whose times rise.
pub struct Writer<'a> {
    pub store: &'a dyn Store,
    /// The actor that writes the cells. The store merges the cells of any actor but its own.
    pub actor: ActorId,
    own: ActorId,
    time: u64,
}

impl<'a> Writer<'a> {
    pub fn new(store: &'a dyn Store) -> Self {
        let own = store.grant(Time(0)).unwrap().actor;
        Self { store, actor: own, own, time: 0 }
    }

    /// Writes floors and cells of a data type. The root's presence is written with the cells.
    pub async fn send(&mut self, name: &ObjectName, floors: Vec<Floor>, keys: Vec<CellKey>) -> (Dot, Written) {
        let dot = self.next();
        let root = (!keys.is_empty()).then(|| presence(&Path::root()));
        let cell = |key: CellKey| Cell { payload: payload(&key.element, dot.time), key, dot };
        let puts = root.into_iter().chain(keys).map(cell).collect();
        (dot, commit(self.store, name.clone(), Delta { dot: self.own(dot), puts, floors }).await)
    }

    pub async fn update(&mut self, name: &ObjectName, floors: Vec<Floor>, keys: Vec<CellKey>) -> Dot {
        let (dot, written) = self.send(name, floors, keys).await;
        durable(written).await.unwrap();
        dot
    }

    /// Puts a plain value.
    pub async fn put(&mut self, name: &ObjectName, floors: Vec<Floor>, payload: Payload) -> Dot {
        let dot = self.next();
        let key = CellKey { path: Path::root(), element: Element::Sibling(dot.time) };
        let delta = Delta { dot: self.own(dot), puts: vec![Cell { key, dot, payload }], floors };
        durable(commit(self.store, name.clone(), delta).await).await.unwrap();
        dot
    }

    /// The request's dot is the store's.
    fn own(&self, dot: Dot) -> Dot {
        Dot { actor: self.own, ..dot }
    }

    pub fn next(&mut self) -> Dot {
        self.time += 1;
        Dot { actor: self.actor, time: Time(self.time) }
    }
}

pub async fn read(store: &dyn Store, name: &ObjectName, selections: &[Selection]) -> LiveCells {
    store.read(name, selections, DEMAND, &mut Receipt::default()).await.unwrap().cells
}

pub async fn read_all(store: &dyn Store, name: &ObjectName) -> LiveCells {
    read(store, name, &Selection::whole_object()).await
}

/// The keys of an object's live cells.
pub async fn live(store: &dyn Store, name: &ObjectName) -> Vec<CellKey> {
    read_all(store, name).await.all().iter().map(|cell| cell.key.clone()).collect()
}

/// All keys of a bucket, sorted. They are read in pages of a given size. No page is longer, and only the last one is shorter.
pub async fn keys(store: &dyn Store, bucket: &BucketName, page: usize) -> Vec<Bytes> {
    let mut all: Vec<Bytes> = Vec::new();
    loop {
        let after = all.last().cloned();
        let keys = store.keys(bucket, after.as_ref(), page, &mut Receipt::default()).await.unwrap();
        assert!(keys.len() <= page);
        let done = keys.len() < page;
        all.extend(keys);
        if done {
            return sorted(all);
        }
    }
}

/// All postings of a range. They are read in pages of a given size. No page is longer, and only the last one is shorter.
pub async fn postings(store: &dyn Store, bucket: &BucketName, range: &IndexRange, page: usize) -> Vec<Posting> {
    let mut all: Vec<Posting> = Vec::new();
    loop {
        let found =
            store.postings(bucket, range, Default::default(), all.last(), page, &mut Receipt::default()).await.unwrap();
        assert!(found.len() <= page);
        let done = found.len() < page;
        all.extend(found.into_iter().map(|(posting, _)| posting));
        if done {
            assert!(all.is_sorted_by(|a, b| a < b), "out of order, or twice");
            return all;
        }
    }
}

/// The same as texts: term and key, or the key alone if there is no term.
pub async fn found(store: &dyn Store, range: &IndexRange) -> Vec<String> {
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    let posting = |posting: Posting| match posting.term {
        Some(term) => format!("{}:{}", text(term.as_bytes()), text(&posting.key)),
        None => text(&posting.key),
    };
    let all = postings(store, &bucket("b"), range, 100).await;
    for page in [1, 2, 3] {
        assert_eq!(postings(store, &bucket("b"), range, page).await, all, "by {page}");
    }
    all.into_iter().map(posting).collect()
}

/// All buckets of the default type, sorted. They are read in pages of a given size.
pub async fn buckets(store: &dyn Store, page: usize) -> Vec<Bytes> {
    let mut all: Vec<Bytes> = Vec::new();
    loop {
        let after = all.last().cloned();
        let buckets = store.buckets(&bytes("default"), after.as_ref(), page, &mut Receipt::default()).await.unwrap();
        assert!(buckets.len() <= page);
        let done = buckets.len() < page;
        all.extend(buckets);
        if done {
            return sorted(all);
        }
    }
}

/// Sorts a listing, which must not have anything twice.
fn sorted(mut names: Vec<Bytes>) -> Vec<Bytes> {
    names.sort();
    assert!(names.windows(2).all(|pair| pair[0] != pair[1]), "listed twice");
    names
}

/// Has the sweep work until the directory has `rows` rows. The sweep makes at least one step after each write. So many writes
/// are many steps.
pub async fn sweep_to(store: &EmbeddedStore, rows: u64) -> Result<(), StoreError> {
    sweep_until(store, rows, |found| found == rows).await
}

/// Has the sweep work until the directory has at most `rows` rows. It may have fewer, since some objects are packed.
pub async fn sweep_to_at_most(store: &EmbeddedStore, rows: u64) -> Result<(), StoreError> {
    sweep_until(store, rows, |found| found <= rows).await
}

async fn sweep_until(store: &EmbeddedStore, rows: u64, done: impl Fn(u64) -> bool) -> Result<(), StoreError> {
    let mut found = 0;
    for _ in 0..5_000 {
        found = store.row_count()?;
        if done(found) {
            return Ok(());
        }
        durable(put_record(store, bytes("nothing"), None).await).await?;
    }
    panic!("the sweep leaves {found} rows and not {rows}");
}

/// Options of an engine, for tests of what it leaves in the store.
pub fn engine_options() -> EngineOptions {
    EngineOptions { create_default_types: true, ..EngineOptions::default() }
}
