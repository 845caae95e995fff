//! Checks before a write that its result can be returned. Riak's clients repeat a write after any error, so an error
//! must not follow a write that was applied.

use std::iter::Peekable;
use std::vec;

use super::{Change, Write};
use crate::domain::cell::Cell;
use crate::domain::context::CausalContext;
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{Folder, ValueSink};
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::floor::Floors;
use crate::domain::selection::LiveCells;
use crate::engine::EngineError;
use crate::engine::reads::fold;
use crate::store::{Ahead, CellPages, StoreFuture};
use crate::support::receipt::Receipt;

/// An encoding makes a name or value at most this many times longer, as JSON does with a control character.
const EXPANSION_MAX: usize = 6;
const PREVIEW_DOT: Dot = Dot { actor: ActorId(u64::MAX), time: Time(u64::MAX) };

/// Reads the object into the sink, and fails if the sink could not take the object after the write. The sink is then
/// emptied. The receipt keeps the memory, so that reading the result does not have to wait for any.
///
/// The object is not locked, so the sink's limit is doubled to leave room for concurrent writes.
pub(super) async fn check(
    write: &Write<'_>,
    change: &(impl Change + ?Sized),
    sink: &mut (dyn ValueSink + Send),
    receipt: &mut Receipt,
) -> Result<(), EngineError> {
    let Write { engine, name, demand, .. } = *write;
    let (Some(data_type @ (DataType::Set | DataType::GSet | DataType::Map)), Some(limit_bytes)) =
        (write.props.data_type_in(&name.bucket), sink.room_bytes())
    else {
        return Ok(());
    };
    let added_bytes = change.size().content_bytes.saturating_mul(EXPANSION_MAX);
    let mut object = engine.inner.open_expiring(name, &write.expiry, demand, receipt).await?;
    let has_expired = engine.inner.has_expired(&write.expiry, &object.values);
    let fits = match fold(&mut *object.pages, Folder::new(data_type, sink), &mut receipt.memory).await {
        Ok(()) => sink.room_bytes().is_some_and(|room_bytes| room_bytes >= added_bytes),
        Err(EngineError::ValueTooLarge | EngineError::Update(_)) => false,
        Err(error) => return Err(error),
    };
    drop(object);
    if !fits {
        // Only the exact result shows whether a write near the limit fits, or whether a write removes enough.
        sink.restart(limit_bytes);
        receipt.memory.recount();
        let (seen, stored) = match has_expired {
            true => (LiveCells::default(), None),
            false => (
                engine.inner.store.read(name, &change.selections(write), demand, receipt).await?.cells,
                Some(engine.inner.open_whole(name, demand, receipt).await?.pages),
            ),
        };
        // If the change is invalid, the write itself reports that, after it has checked its conditions.
        if let Ok(delta) = change.preview(write, PREVIEW_DOT, seen) {
            fold(&mut Changed::new(stored, delta), Folder::new(data_type, sink), &mut receipt.memory).await?;
            sink.room_bytes().ok_or(EngineError::ValueTooLarge)?;
        }
    }
    sink.restart(limit_bytes.saturating_mul(2));
    receipt.memory.recount();
    Ok(())
}

/// The cells of an object, as if a delta from a new actor had been applied.
struct Changed {
    stored: Option<Box<dyn CellPages>>,
    floors: Floors,
    puts: Peekable<vec::IntoIter<Cell>>,
}

impl Changed {
    fn new(stored: Option<Box<dyn CellPages>>, delta: Delta) -> Self {
        let mut floors = Floors::default();
        delta.floors.into_iter().for_each(|floor| floors.raise(floor.target, &floor.context));
        Self { stored, floors, puts: LiveCells::new(delta.puts).into_cells().into_iter().peekable() }
    }
}

impl CellPages for Changed {
    fn next(&mut self) -> StoreFuture<'_, Vec<Cell>> {
        Box::pin(async {
            while let Some(stored) = &mut self.stored {
                let mut page = stored.next().await?;
                let Some(last) = page.last().map(|cell| cell.key.clone()) else { break };
                page.retain(|cell| !self.floors.cover(&cell.key, cell.dot));
                page.extend(std::iter::from_fn(|| self.puts.next_if(|cell| cell.key <= last)));
                if !page.is_empty() {
                    return Ok(LiveCells::new(page).into_cells());
                }
                tokio::task::yield_now().await;
            }
            self.stored = None;
            Ok(self.puts.by_ref().collect())
        })
    }

    fn ahead(&self) -> Ahead {
        self.stored.as_ref().map_or(Ahead { bytes: 0 }, |stored| stored.ahead())
    }

    fn seen(&self) -> CausalContext {
        CausalContext::new()
    }
}
