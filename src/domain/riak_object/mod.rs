//! Decodes an object as a plain get of Riak shows it. Its data type becomes cells, with the dots that Riak gave to its
//! parts.
//!
//! Riak KV 3.2 stores data types as follows:
//!
//! - A plain get of a data type returns its serialized state: the byte 69, a module name, a tag, a version, and an
//!   optionally compressed Erlang term. A Riak 1.4 counter has no module name. The content type plays no part in
//!   decoding.
//! - A fetch merges all siblings that are valid states of the bucket's data type. It ignores all other siblings,
//!   including corrupt ones.
//! - A set or map contains a clock with one counter per actor, and clients receive this clock as the context. The
//!   enclosing object has a separate vclock with the same actors. The vclock counts each actor's puts of the object.
//! - Each set member stores the dots (actor and counter pairs) of the operations that added it.
//! - Each map field stores one state per concurrent update. The field also stores a tombstone, which records which
//!   updates had been seen when the field was removed. The field's value is the result of merging these states and the
//!   tombstone.
//! - The context of a removal can include updates that are not yet in the clock of the set or map. Riak then defers the
//!   removal until a merge delivers the missing updates.
//! - A 12-byte actor ID is specific to one key. After the key is deleted, the counters in the key's clock may restart
//!   at 1.

mod cells;
mod error;
mod hll;
mod parse;
mod state;
mod terms;
mod wrapper;

use std::time::Duration;

use bytes::Bytes;

use self::cells::{Cells, OWN};
use self::wrapper::Decoder;
use super::cell::{Cell, CounterShare, Payload};
use super::content::Content;
use super::datatype::value::fold;
use super::datatype::{DataType, Value};
use super::delta::Delta;
use super::expiry::{Expiry, Version};
use super::presence::presence_of;
use super::selection::LiveCells;

pub(crate) use self::error::NO_MEMORY;
pub use self::error::StateError;
pub(crate) use self::parse::ACTORS_MAX;
pub(crate) use self::wrapper::MEMBER_BYTES;

/// An object of Riak.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct RiakObject {
    /// Its plain values, and the tombstones among them.
    pub siblings: Vec<Content>,
    /// The cells of its data type, in order. An actor is a number in `clock`, from 1, and a time is Riak's count. The
    /// actor 0 has the cells for which Riak keeps no dot.
    pub cells: Vec<Cell>,
    /// Riak's name of each actor, and its greatest count.
    pub clock: Vec<(Bytes, u64)>,
    /// The last change of its data type, since 1970.
    pub modified: Duration,
    /// Why a value that should be a state of the data type is among the plain ones.
    pub damage: Option<StateError>,
}

impl RiakObject {
    /// Decodes the values of an object in a bucket of this data type. Riak knows a data type by its bytes alone. All
    /// states of the bucket's data type are merged, and anything else stays a plain value.
    ///
    /// # Errors
    /// When a state exceeds a limit.
    pub fn decode(
        contents: Vec<Content>,
        data_type: Option<DataType>,
        is_default_type: bool,
    ) -> Result<Self, StateError> {
        Self::decode_within(contents, data_type, is_default_type, usize::MAX)
    }

    /// The same, but it also refuses states whose items would take more than so much memory.
    pub(crate) fn decode_within(
        contents: Vec<Content>,
        data_type: Option<DataType>,
        is_default_type: bool,
        memory_bytes_max: usize,
    ) -> Result<Self, StateError> {
        let Some(data_type) = data_type else { return Ok(Self { siblings: contents, ..Self::default() }) };
        let (mut object, mut decoder) = (Self::default(), Decoder::new(data_type, is_default_type, memory_bytes_max));
        for content in contents {
            match decoder.take(&content.value) {
                Ok(true) => object.modified = object.modified.max(content.modified),
                Ok(false) => object.siblings.push(content),
                Err(damage @ StateError::Malformed(_)) => {
                    // In the default type, any value may begin like a counter.
                    object.damage = (!is_default_type).then_some(damage);
                    object.siblings.push(content);
                }
                Err(error) => return Err(error),
            }
        }
        let (cells, actors) = decoder.finish()?;
        Ok(object.with(cells, actors))
    }

    /// An object whose data type is known by its value alone. `None` for a HyperLogLog.
    pub(crate) fn of_value(value: &Value, modified: Duration, siblings: Vec<Content>) -> Option<Self> {
        let mut cells = Cells::new();
        value.write(&mut cells).ok()?;
        Some(Self { siblings, modified, ..Self::default() }.with(cells.cells, Vec::new()))
    }

    fn with(mut self, mut cells: Vec<Cell>, actors: Vec<Bytes>) -> Self {
        if cells.is_empty() {
            return self;
        }
        // Riak keeps these until a plain put. Here the next update would remove them.
        self.siblings.retain(|content| !content.deleted);
        cells.extend(presence_of(&cells));
        self.cells = Delta::merging(OWN, cells, Vec::new()).puts;
        self.clock = actors.into_iter().map(|name| (name, 0)).collect();
        for cell in self.cells.iter().take_while(|cell| cell.key.is_root_presence()) {
            if let Some(entry) = (cell.dot.actor.0 as usize).checked_sub(1).and_then(|at| self.clock.get_mut(at)) {
                entry.1 = cell.dot.time.0;
            }
        }
        self
    }

    /// The value of its data type, if it has one, and its plain values.
    pub fn into_values(self, data_type: Option<DataType>) -> (Option<Value>, Vec<Content>) {
        let data_type = data_type.filter(|_| !self.cells.is_empty());
        (data_type.map(|data_type| fold(data_type, &LiveCells::new(self.cells))), self.siblings)
    }

    /// Whether it has a counter that does not fit into 64 bits.
    pub(crate) fn has_wide_counter(&self) -> bool {
        let share = |cell: &Cell| if let Payload::Counter(share) = cell.payload { Some(share) } else { None };
        let sum = |cells: &[Cell]| cells.iter().filter_map(share).fold(CounterShare::default(), CounterShare::and);
        self.cells.chunk_by(|a, b| a.key == b.key).any(|cells| i64::try_from(sum(cells).value()).is_err())
    }

    /// The last moment at which it would be alive here. The TTL applies only if Riak tells the time of each write.
    pub(crate) fn expires_at(&self, expiry: &Expiry) -> Option<Duration> {
        let deadline = expiry.map_deadline(&self.cells);
        let data_type =
            (!self.cells.is_empty()).then_some(Version { written: self.modified, deadline, is_tombstone: false });
        expiry.end_of_import(self.siblings.iter().map(|content| expiry.version(content)).chain(data_type))
    }
}
