//! Writes what another store has taken: the cells of a dump, and the writes of an archive. Cells keep their dots. No
//! limit of the configuration applies, and no fence.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use super::clock::HybridClock;
use super::{Engine, Inner, decode_bucket_record};
use crate::domain::cell::Cell;
use crate::domain::delta::Delta;
use crate::domain::floor::Floor;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::ObjectName;
use crate::domain::presence::presence_of;
use crate::domain::quorum::Level;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::write_budget::WritePermit;
use crate::store::{CellPages, CellRange, Demand, Store};
use crate::support::receipt::{Receipt, StoreError};

/// How often a write is tried while a database is overloaded or away. The same cells may be written twice.
const ATTEMPTS_MAX: u32 = 8;
/// The pause grows by this after each attempt.
const PAUSE: Duration = Duration::from_secs(1);

/// Fills a store that nobody else writes to. The caller makes the writes of one object one after another.
pub(crate) struct Loader {
    store: Arc<dyn Store>,
    clock: Arc<HybridClock>,
    /// The engine that serves the store meanwhile, if any.
    engine: Option<Arc<Inner>>,
}

impl Engine {
    /// A loader whose writes the watches of this engine hear of.
    pub(crate) fn loader(&self) -> Loader {
        Loader { store: self.inner.store.clone(), clock: self.inner.clock.clone(), engine: Some(self.inner.clone()) }
    }
}

impl Loader {
    /// A loader for a store that serves nobody.
    pub(crate) fn new(store: Arc<dyn Store>) -> Result<Self, StoreError> {
        Ok(Self { clock: Arc::new(HybridClock::new(store.clone())?), store, engine: None })
    }

    /// Waits until the store has memory for a write of this size.
    pub(crate) async fn permit(&self, bytes: usize) -> Option<WritePermit> {
        // The store has each byte in its rows, and in the entry that waits for the log.
        Some(self.store.write_budget()?.acquire(bytes.saturating_mul(2)).await)
    }

    /// Adds cells to an object.
    pub(crate) async fn load(&self, name: &ObjectName, cells: &[Cell]) -> Result<(), StoreError> {
        self.write(name, cells, &[], true).await
    }

    /// Makes the next write of another store, with its own dot. This store must have had all writes before it, and no later one.
    pub(crate) async fn append(&self, name: &ObjectName, delta: Delta) -> Result<(), StoreError> {
        let _permit = self.permit(delta.puts.iter().map(Cell::size_bytes).sum()).await;
        let written = self.store.commit(name.clone(), delta, demand(), &mut Receipt::default()).await;
        self.note_write(name);
        written
    }

    /// Merges the write of a request, which the store may have had before. If the store cannot take it at once, it gets
    /// it in parts, the floors first.
    pub(crate) async fn merge(&self, name: &ObjectName, delta: &Delta) -> Result<(), StoreError> {
        self.write_or_split(name, &delta.puts, &delta.floors, false).await
    }

    pub(crate) fn has_transactions(&self) -> bool {
        self.store.mode().local().is_some()
    }

    /// Like [`append`](Self::append) for a transaction, or like [`merge`](Self::merge) if it `may_repeat`.
    pub(crate) async fn append_together(
        &self,
        mut deltas: Vec<(ObjectName, Delta)>,
        key: Option<UsedKey>,
        may_repeat: bool,
    ) -> Result<(), StoreError> {
        let _permit = self.permit(deltas.iter().flat_map(|(_, delta)| &delta.puts).map(Cell::size_bytes).sum()).await;
        for (_, delta) in deltas.iter_mut().filter(|_| may_repeat) {
            let cells = delta.puts.drain(..).rev().collect();
            *delta = Delta::merging(self.clock.draw()?, cells, mem::take(&mut delta.floors));
        }
        let names: Vec<_> = deltas.iter().map(|(name, _)| name.clone()).collect();
        let local = self.store.mode().local().ok_or_else(|| StoreError::failed("the store has no transactions"))?;
        local.commit_together(deltas, key, None, &mut Receipt::default())?;
        names.iter().for_each(|name| self.note_write(name));
        Ok(())
    }

    /// Like [`merge`](Self::merge), for cells that may lack the presence cells of their fields.
    pub(crate) async fn merge_part(
        &self,
        name: &ObjectName,
        cells: &[Cell],
        floors: &[Floor],
    ) -> Result<(), StoreError> {
        self.write_or_split(name, cells, floors, true).await
    }

    /// Reads an object's siblings and root presence, possibly without large values, and opens its data type, if any.
    pub(crate) async fn stored_cells(
        &self,
        name: &ObjectName,
    ) -> Result<(LiveCells, Option<Box<dyn CellPages>>), StoreError> {
        let read = || async {
            let receipt = &mut Receipt::default();
            let values = self.store.inspect(name, demand(), receipt).await?.values.cells;
            if values.data_type_clock().is_empty() {
                return Ok((values, None));
            }
            Ok((values, Some(self.store.open_object(name, CellRange::whole(), None, demand(), receipt).await?.pages)))
        };
        self.repeated(read).await
    }

    async fn write_or_split(
        &self,
        name: &ObjectName,
        cells: &[Cell],
        floors: &[Floor],
        is_part: bool,
    ) -> Result<(), StoreError> {
        let mut parts = match self.write(name, cells, floors, is_part).await {
            Err(StoreError::TooLarge { .. }) => vec![(cells, &[][..]), (&[], floors)],
            written => return written,
        };
        while let Some((cells, floors)) = parts.pop() {
            match self.write(name, cells, floors, true).await {
                Err(StoreError::TooLarge { .. }) if cells.len() + floors.len() > 1 => {
                    let (cells, floors) = (cells.split_at(cells.len() / 2), floors.split_at(floors.len() / 2));
                    parts.extend([(cells.1, floors.1), (cells.0, floors.0)]);
                }
                written => written?,
            }
        }
        Ok(())
    }

    /// Adds idempotency keys, after their writes.
    pub(crate) async fn load_used_keys(&self, keys: &[UsedKey]) -> Result<(), StoreError> {
        self.repeated(|| self.store.used_keys().load(keys)).await
    }

    /// Whether the object shows all of these cells, or later ones of their actors.
    pub(crate) async fn are_live(&self, name: &ObjectName, cells: &[Cell]) -> Result<bool, StoreError> {
        let keys: Vec<_> = cells.iter().map(|cell| Selection::Key(cell.key.clone())).collect();
        let live = self.store.read(name, &keys, demand(), &mut Receipt::default()).await?.cells;
        Ok(cells.iter().all(|cell| live.at(&cell.key).iter().any(|live| live.dot.actor == cell.dot.actor)))
    }

    /// Writes or removes a record, and decides where the objects of a bucket type are kept.
    pub(crate) async fn put_record(&self, name: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        // The store may keep a record, and a slice would keep its whole block.
        let (name, value) = (Bytes::copy_from_slice(name), value.map(Bytes::copy_from_slice));
        let bucket_type = value.as_ref().map(|value| decode_bucket_record(&name, value)).transpose();
        let bucket_type = bucket_type.map_err(|error| StoreError::failed(error.to_string()))?.flatten();
        if let Some((name, bucket_type)) = bucket_type.filter(|(_, bucket_type)| bucket_type.active) {
            self.store.mode().settle_type(&name, bucket_type.props.n_val).await?;
        }
        self.store.put_record(name, value, None, &mut Receipt::default()).await.map(drop)
    }

    /// `is_part` says that the cells may lack the presence that belongs to them.
    async fn write(
        &self,
        name: &ObjectName,
        cells: &[Cell],
        floors: &[Floor],
        is_part: bool,
    ) -> Result<(), StoreError> {
        if cells.is_empty() && floors.is_empty() {
            return Ok(());
        }
        let _permit = self.permit(cells.iter().map(Cell::size_bytes).sum()).await;
        let commit = || async {
            // Of two puts at one key, the later one counts. A merge keeps the first.
            let mut all: Vec<_> = cells.iter().rev().cloned().collect();
            all.extend(is_part.then(|| presence_of(cells)).into_iter().flatten());
            let delta = Delta::merging(self.clock.draw()?, all, floors.to_vec());
            self.store.commit(name.clone(), delta, demand(), &mut Receipt::default()).await
        };
        let written = self.repeated(commit).await;
        self.note_write(name);
        written
    }

    async fn repeated<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        request: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        let mut result = request().await;
        for attempt in 1..ATTEMPTS_MAX {
            match result {
                Err(StoreError::NotGranted) => self.clock.give_up(),
                Err(StoreError::Unavailable { .. } | StoreError::Unanswered { .. } | StoreError::Overloaded) => {}
                _ => break,
            }
            sleep(PAUSE * attempt).await;
            result = request().await;
        }
        result
    }

    fn note_write(&self, name: &ObjectName) {
        if let Some(engine) = &self.engine {
            engine.watched.note_write(name);
        }
    }
}

/// A quorum of however many replicas there are, within the store's own deadline.
fn demand() -> Demand {
    Demand { level: Level::majority(3), timeout: Duration::ZERO, is_conditional: false }
}
