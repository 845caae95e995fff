//! Servers over one cluster, clients that use all of them, and a record of all requests and answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::domain::cell::{Cell, CellKey, CounterShare, Element, FieldKind, FieldName, Path, Payload};
use crate::domain::content::Content;
use crate::domain::context::CausalContext;
use crate::domain::datatype::update::{self, UpdateInput};
use crate::domain::datatype::{FieldOperation, FieldUpdate, MapOperation, Operation, SetOperation};
use crate::domain::delta::Delta;
use crate::domain::dot::{Dot, Time};
use crate::domain::floor::{Floor, FloorTarget};
use crate::domain::index::IndexRange;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::object::context_of;
use crate::domain::quorum::Level;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::Demand;
use crate::store::cassandra::{CassandraOptions, CassandraStore, Clock, Precautions};
use crate::store::{CellRange, Control, Objects};
use crate::support::receipt::{Receipt, StoreError};
use bytes::Bytes;
use tokio::time::Instant;

use super::cluster::{Cluster, Peek, ServerLink, TestClock};

pub const DEADLINE: Duration = Duration::from_millis(300);
pub const SKEW: Duration = Duration::from_millis(20);
pub const LEASE: Duration = Duration::from_millis(1_500);
/// This is longer than the life of a hint.
pub const TIDYING: Duration = Duration::from_secs(4);
pub const DEMAND: Demand =
    Demand { level: Level { wanted: 2, replicas: 3 }, timeout: Duration::from_secs(60), is_conditional: false };

pub fn name() -> ObjectName {
    ObjectName { bucket: BucketName::new(None, "b".into()), key: "k".into() }
}

pub fn likes() -> FieldName {
    FieldName { name: "likes".into(), kind: FieldKind::Set }
}

/// A server: a store, and the clock that the engine would have.
pub struct Server {
    pub store: CassandraStore,
    pub link: Arc<ServerLink>,
    clock: Arc<TestClock>,
    issued: AtomicU64,
}

/// A write that a client has requested.
#[derive(Debug)]
pub struct Asked {
    pub begun: Instant,
    pub delta: Delta,
    /// The time of the acknowledgement.
    pub done: Option<Instant>,
    /// Whether its error has said that nothing was written.
    pub is_refused: bool,
}

/// The result of a read.
#[derive(Debug)]
pub struct Shown {
    pub begun: Instant,
    pub ended: Instant,
    pub cells: Vec<Cell>,
    pub context: CausalContext,
}

/// The result of a listing, or of a query for a term.
#[derive(Debug)]
pub struct Listed {
    pub begun: Instant,
    pub ended: Instant,
    /// The term. A listing of keys has none.
    pub term: Option<Bytes>,
    pub is_found: bool,
}

#[derive(Debug, Default)]
pub struct Book {
    pub asked: Vec<Asked>,
    pub shown: Vec<Shown>,
    pub listed: Vec<Listed>,
    /// The first difference between an object and its index entries in the replicas.
    pub compared: Vec<String>,
}

/// A store that reads without any influence on the cluster.
pub struct Observer {
    store: CassandraStore,
    link: Arc<Peek>,
}

pub struct World {
    pub cluster: Arc<Cluster>,
    start: Instant,
    precautions: Precautions,
    /// Whether a write gets its dot when it has its turn, and not before.
    draws_in_turn: bool,
    book: Mutex<Book>,
}

impl World {
    pub fn new(cluster: Arc<Cluster>, precautions: Precautions, draws_in_turn: bool) -> Arc<Self> {
        Arc::new(Self { cluster, start: Instant::now(), precautions, draws_in_turn, book: Mutex::default() })
    }

    pub fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap()
    }

    /// Starts a server. Its clock may be ahead of the others.
    pub async fn start_server(&self, number: usize, ahead: Duration) -> Result<Arc<Server>, StoreError> {
        self.start_server_with(number, ahead, |_| {}).await
    }

    /// Starts a server with other options.
    pub async fn start_server_with(
        &self,
        number: usize,
        ahead: Duration,
        change: impl FnOnce(&mut CassandraOptions),
    ) -> Result<Arc<Server>, StoreError> {
        let link = ServerLink::new(&self.cluster, number, ahead);
        let clock = TestClock::new(self.start, ahead);
        let mut options = CassandraOptions {
            write_deadline: DEADLINE,
            clock_skew_max: SKEW,
            lease: LEASE,
            slots_max: 8,
            turns: 1,
            known_objects_max: 10,
            name_shards: 1,
            entry_shards: 1,
            // Schedules do not count the messages for names.
            name_relied_on: if self.cluster.is_by_hand() {
                Duration::from_secs(60)
            } else {
                Duration::from_millis(100)
            },
            name_cleaned_after: Duration::from_millis(600),
            tidying_time: TIDYING,
            precautions: self.precautions,
            ..CassandraOptions::new((number as u128 + 1) << 32)
        };
        change(&mut options);
        let store = CassandraStore::open(link.clone(), clock.clone(), options).await?;
        Ok(Arc::new(Server { store, link, clock, issued: AtomicU64::new(0) }))
    }

    /// Opens a store that reads two replicas, and changes nothing.
    pub async fn start_observer(&self) -> Observer {
        let link = Arc::new(Peek { cluster: self.cluster.clone(), replicas: Mutex::new([0, 1]) });
        let options = CassandraOptions {
            lease: Duration::from_secs(3_600),
            turns: 1,
            known_objects_max: 10,
            name_shards: 1,
            entry_shards: 1,
            ..CassandraOptions::new(1)
        };
        let clock = TestClock::new(self.start, Duration::ZERO);
        Observer { store: CassandraStore::open(link.clone(), clock, options).await.unwrap(), link }
    }

    /// Checks whether two replicas have a value without one of its index entries, or an entry that should be deleted.
    pub async fn compare_entries(&self, observer: &Observer, replicas: [usize; 2], terms: &[&'static str]) {
        *observer.link.replicas.lock().unwrap() = replicas;
        let receipt = &mut Receipt::default();
        let seen = observer.store.read(&name(), &Selection::values(), DEMAND, receipt).await.unwrap();
        let shown: BTreeSet<Bytes> = seen.cells.all().iter().flat_map(terms_of).collect();
        for term in terms {
            let range = IndexRange::exact(b"t_bin", Bytes::from(*term)).unwrap();
            let found =
                observer.store.postings(&name().bucket, &range, Default::default(), None, 1, receipt).await.unwrap();
            let is_shown = shown.contains(term.as_bytes());
            let mut book = self.book();
            // While a write runs, and after it has failed, its entries may exist, and also those of the values that it covers.
            let is_open = |asked: &Asked| {
                let has = |cell: &Cell| terms_of(cell).contains(&Bytes::from(*term));
                let ends = |cell: &Cell| asked.delta.floors.iter().any(|floor| floor.covers(&cell.key, cell.dot));
                let ends_it =
                    || book.asked.iter().flat_map(|asked| &asked.delta.puts).any(|cell| has(cell) && ends(cell));
                asked.done.is_none() && !asked.is_refused && (asked.delta.puts.iter().any(has) || ends_it())
            };
            if is_shown && found.is_empty() {
                book.compared.push(format!("{replicas:?} show a value with {term}, and do not find it: {seen:?}"));
            } else if !is_shown && !found.is_empty() && !book.asked.iter().any(is_open) {
                book.compared.push(format!("{replicas:?} find {term}, and have no such value: {seen:?}"));
            }
        }
    }

    /// Updates the object through a server, and records the write.
    pub async fn write(
        &self,
        server: &Server,
        name: &ObjectName,
        selections: Vec<Selection>,
        resolve: impl Fn(LiveCells, Dot) -> Option<Delta> + Send + Sync,
    ) -> Result<(), StoreError> {
        let begun = Instant::now();
        let (mut place, mut is_granted) = (None, false);
        let early = if self.draws_in_turn { None } else { server.draw() };
        let mut resolve = |seen: LiveCells| {
            let dot = early.or_else(|| server.draw())?;
            is_granted = true;
            let delta = resolve(seen, dot)?;
            let mut book = self.book();
            place = Some(book.asked.len());
            book.asked.push(Asked { begun, delta: delta.clone(), done: None, is_refused: false });
            Some(delta)
        };
        let written = server.store.update(name, selections, DEMAND, &mut Receipt::default(), &mut resolve).await;
        if let Some(place) = place {
            let asked = &mut self.book().asked[place];
            asked.done = written.is_ok().then(Instant::now);
            asked.is_refused = written.as_ref().is_err_and(StoreError::is_certain);
        }
        if is_granted { written } else { written.and(Err(StoreError::NotGranted)) }
    }

    /// Updates the map.
    pub async fn update(
        &self,
        server: &Server,
        operation: MapOperation,
        context: Option<&CausalContext>,
    ) -> Result<(), StoreError> {
        let operation = Operation::Map(operation);
        let mut selections = operation.plan(context.is_some());
        selections.retain(|selection| *selection != Selection::Siblings);
        let resolve = |seen: LiveCells, dot: Dot| {
            let mut context = context.cloned();
            if let Some(context) = &mut context {
                context.clamp_to_issued(dot.actor, dot.time.previous());
            }
            let request = UpdateInput { dot, assigned: dot.time, context: context.as_ref(), hll_precision: 14 };
            update::resolve(&operation, request, &seen, false).ok()
        };
        self.write(server, &name(), selections, resolve).await
    }

    /// Adds a member to the set in the map.
    pub async fn add(&self, server: &Server, member: &str) -> Result<(), StoreError> {
        let adds = vec![Bytes::copy_from_slice(member.as_bytes())];
        self.update(server, set(SetOperation { adds, removes: Vec::new() }), None).await
    }

    /// Removes the set from the map, with a context.
    pub async fn remove_set(&self, server: &Server, context: &CausalContext) -> Result<(), StoreError> {
        self.update(server, MapOperation { removes: vec![likes()], ..MapOperation::default() }, Some(context)).await
    }

    /// Removes all content that a context covers.
    pub async fn remove_all(&self, server: &Server, context: &CausalContext) -> Result<(), StoreError> {
        let resolve = |_, dot| {
            let target = FloorTarget::Subtree(Path::root());
            Some(Delta { dot, puts: Vec::new(), floors: vec![Floor { target, context: context.clone() }] })
        };
        self.write(server, &name(), Vec::new(), resolve).await
    }

    /// Puts a plain value. If siblings are not kept, it replaces all values.
    pub async fn put(
        &self,
        server: &Server,
        content: Content,
        context: &CausalContext,
        keeps_siblings: bool,
    ) -> Result<(), StoreError> {
        let selections = Selection::values();
        let resolve = |seen: LiveCells, dot: Dot| {
            let mut covered = context.clone();
            if !keeps_siblings {
                covered.join(&context_of(&seen));
            }
            covered.clamp_to_issued(dot.actor, dot.time.previous());
            let key = CellKey { path: Path::root(), element: Element::Sibling(dot.time) };
            let puts = vec![Cell { key, dot, payload: Payload::Content(Box::new(content.clone())) }];
            let floors = vec![Floor { target: FloorTarget::Siblings, context: covered }];
            Some(Delta { dot, puts, floors })
        };
        self.write(server, &name(), selections, resolve).await
    }

    /// Puts a plain value if there is none. Returns whether it did.
    pub async fn put_first(&self, server: &Server, value: &'static str) -> Result<bool, StoreError> {
        let mut is_put = false;
        let mut resolve = |seen: LiveCells| {
            let dot = server.draw()?;
            is_put = seen.all().is_empty();
            let key = CellKey { path: Path::root(), element: Element::Sibling(dot.time) };
            let payload = Payload::Content(Box::new(Content { value: value.into(), ..Content::default() }));
            is_put.then(|| Delta { dot, puts: vec![Cell { key, dot, payload }], floors: Vec::new() })
        };
        let demand = Demand { is_conditional: true, ..DEMAND };
        server.store.update(&name(), Selection::values(), demand, &mut Receipt::default(), &mut resolve).await?;
        Ok(is_put)
    }

    /// Removes the tombstones of an object that has nothing else.
    pub async fn reap(&self, server: &Server) -> Result<(), StoreError> {
        let selections = Selection::values();
        let resolve = |seen: LiveCells, dot: Dot| crate::domain::object::reap(&seen, dot);
        self.write(server, &name(), selections, resolve).await
    }

    /// Reads the whole object. A large one takes several pages.
    pub async fn fetch(&self, server: &Server) -> Result<CausalContext, StoreError> {
        let begun = Instant::now();
        let receipt = &mut Receipt::default();
        let mut object = server.store.open_object(&name(), CellRange::whole(), None, DEMAND, receipt).await?;
        let mut cells = object.values.all().to_vec();
        loop {
            let page = object.pages.next().await?;
            if page.is_empty() {
                break;
            }
            cells.extend(page);
        }
        let context = object.pages.seen();
        self.book().shown.push(Shown { begun, ended: Instant::now(), cells, context: context.clone() });
        Ok(context)
    }

    /// Checks whether the key is listed, or whether a query for a term finds it.
    pub async fn list(&self, server: &Server, term: Option<Bytes>) -> Result<bool, StoreError> {
        let begun = Instant::now();
        let (bucket, receipt) = (name().bucket, &mut Receipt::default());
        let is_found = match &term {
            None => !server.store.keys(&bucket, None, 10, receipt).await?.is_empty(),
            Some(term) => {
                let range = IndexRange::exact(b"t_bin", term.clone()).unwrap();
                !server.store.postings(&bucket, &range, Default::default(), None, 10, receipt).await?.is_empty()
            }
        };
        self.book().listed.push(Listed { begun, ended: Instant::now(), term, is_found });
        Ok(is_found)
    }
}

pub fn set(operation: SetOperation) -> MapOperation {
    let update = FieldUpdate { name: likes().name, operation: FieldOperation::Set(operation) };
    MapOperation { updates: vec![update], ..MapOperation::default() }
}

pub fn increment(amount: i64) -> MapOperation {
    let update = FieldUpdate { name: "count".into(), operation: FieldOperation::Counter(amount) };
    MapOperation { updates: vec![update], ..MapOperation::default() }
}

impl Server {
    /// How long its lease still lasts by its own clock.
    pub fn lease_left(&self) -> Duration {
        let Time(until) = self.store.grant(Time(0)).unwrap().until;
        Duration::from_micros(until) - Duration::from_micros(self.clock.wall().0)
    }

    /// A new dot, like that of the engine.
    fn draw(&self) -> Option<Dot> {
        let grant = self.store.grant(Time(0)).ok()?;
        let issued = self.issued.load(Ordering::Relaxed);
        let next = self.clock.wall().0.max(issued + 1).max(grant.after.0 + 1);
        self.issued.store(next, Ordering::Relaxed);
        (next <= grant.until.0).then_some(Dot { actor: grant.actor, time: Time(next) })
    }
}

/// The terms of a value.
fn terms_of(cell: &Cell) -> Vec<Bytes> {
    match &cell.payload {
        Payload::Content(content) => content.index_entries().map(|entry| entry.term.as_bytes().clone()).collect(),
        _ => Vec::new(),
    }
}

/// Whether a result has a cell or a later one in its place, or a request has removed the cell.
fn reflects(cells: &[Cell], before: Instant, book: &Book, cell: &Cell) -> bool {
    let has_it =
        |shown: &Cell| shown.key == cell.key && shown.dot.actor == cell.dot.actor && shown.dot.time >= cell.dot.time;
    let ends_it =
        |asked: &Asked| asked.begun < before && asked.delta.floors.iter().any(|f| f.covers(&cell.key, cell.dot));
    cells.iter().any(has_it) || book.asked.iter().any(ends_it)
}

/// The broken promises. Each has a letter:
///
/// - `T`: a context covers an acknowledged write that was not shown
/// - `C`: a context does not cover a write that is shown, and was acknowledged before the read began
/// - `R`: a read does not show a write that was acknowledged before the read began
/// - `M`: a read does not show what an earlier read has shown
/// - `O`: an acknowledged removal was undone
/// - `F`: an acknowledged write is missing at the end
/// - `U`: a write is shown although its error has said that nothing was written
/// - `D`: two writes have the same dot
/// - `K`: the counter is less than the acknowledged increments, or more than all increments
/// - `N`: an object is not listed
/// - `E`: a query for a term does not find an object, or finds one that has been deleted
pub fn broken(book: &Book, last: &[Cell], is_listed: bool, found: &BTreeSet<Bytes>) -> BTreeMap<char, String> {
    let mut broken = BTreeMap::new();
    let mut note = |rule: char, what: String| {
        broken.entry(rule).or_insert(what);
    };
    let done: Vec<&Asked> = book.asked.iter().filter(|asked| asked.done.is_some()).collect();
    let now = Instant::now();
    for shown in &book.shown {
        for asked in &done {
            let dot = asked.delta.dot;
            let is_shown = || shown.cells.iter().any(|cell| cell.dot == dot);
            if asked.done.unwrap() < shown.begun && !shown.context.covers(dot) && is_shown() {
                note('C', format!("{asked:?}, and {shown:?}"));
            }
            for cell in &asked.delta.puts {
                if !reflects(&shown.cells, shown.ended, book, cell) {
                    let what = || format!("{cell:?} acknowledged at {:?}, and {shown:?}", asked.done);
                    if shown.context.covers(cell.dot) {
                        note('T', what());
                    }
                    if asked.done.unwrap() < shown.begun {
                        note('R', what());
                    }
                }
            }
        }
        for earlier in book.shown.iter().filter(|earlier| earlier.ended < shown.begun) {
            if !earlier.cells.iter().all(|cell| reflects(&shown.cells, shown.ended, book, cell)) {
                note('M', format!("{earlier:?}, and then {shown:?}"));
            }
        }
    }
    for asked in &done {
        if asked.delta.floors.iter().any(|floor| last.iter().any(|cell| floor.covers(&cell.key, cell.dot))) {
            note('O', format!("{asked:?}, and left {last:?}"));
        }
        if !asked.delta.puts.iter().all(|cell| reflects(last, now, book, cell)) {
            note('F', format!("{asked:?}, and left {last:?}"));
        }
    }
    for asked in book.asked.iter().filter(|asked| asked.is_refused) {
        if book.shown.iter().flat_map(|shown| &shown.cells).any(|cell| cell.dot == asked.delta.dot) {
            note('U', format!("{asked:?}"));
        }
    }
    let mut dots = BTreeSet::new();
    if let Some(twice) = book.asked.iter().find(|asked| !dots.insert(asked.delta.dot)) {
        note('D', format!("{twice:?}"));
    }
    let share =
        |payload: &Payload| if let Payload::Counter(share) = payload { *share } else { CounterShare::default() };
    let total: i128 = last.iter().map(|cell| share(&cell.payload).value()).sum();
    let amounts =
        |asked: &Asked| if asked.delta.puts.iter().any(|cell| cell.key.element == Element::Counter) { 1 } else { 0 };
    let least: i128 = done.iter().map(|asked| amounts(asked)).sum();
    let most: i128 = book.asked.iter().map(amounts).sum();
    if !(least..=most).contains(&total) {
        note('K', format!("{total} of {least} to {most}"));
    }

    let living = |cell: &&Cell| !matches!(&cell.payload, Payload::Content(content) if content.deleted);
    if last.iter().any(|cell| living(&cell) && done.iter().any(|asked| asked.delta.puts.contains(cell))) && !is_listed {
        note('N', format!("{last:?}"));
    }
    let living_terms: BTreeSet<Bytes> = last.iter().flat_map(terms_of).collect();
    if let Some(compared) = book.compared.first() {
        note('E', compared.clone());
    }
    for asked in &done {
        for cell in asked.delta.puts.iter().filter(|cell| last.contains(cell)) {
            if !terms_of(cell).iter().all(|term| found.contains(term)) {
                note('E', format!("{cell:?} is not among {found:?}"));
            }
        }
    }
    // If no write has failed, no entry is left without a value.
    let went_well = done.len() == book.asked.len();
    if went_well && !found.is_subset(&living_terms) {
        note('E', format!("{found:?} is found, and {living_terms:?} is there"));
    }
    for listed in &book.listed {
        // A query must find the value from its acknowledgement or first appearance until the request for its removal.
        let is_shown = |cell: &Cell| {
            book.shown.iter().any(|shown| shown.ended < listed.begun && shown.cells.iter().any(|of| of.dot == cell.dot))
        };
        let is_there = |asked: &&&Asked| {
            asked.done.is_some_and(|done| done < listed.begun) || asked.delta.puts.iter().any(is_shown)
        };
        let has = |cell: &&Cell| listed.term.as_ref().is_none_or(|term| terms_of(cell).contains(term)) && living(cell);
        let is_ended = |cell: &Cell| {
            book.asked.iter().any(|asked| {
                asked.begun < listed.ended && asked.delta.floors.iter().any(|floor| floor.covers(&cell.key, cell.dot))
            })
        };
        let mut cells = done.iter().filter(is_there).flat_map(|asked| &asked.delta.puts).filter(has);
        if !listed.is_found && cells.any(|cell| !is_ended(cell)) {
            note(if listed.term.is_some() { 'E' } else { 'N' }, format!("{listed:?}"));
        }
    }
    broken
}
