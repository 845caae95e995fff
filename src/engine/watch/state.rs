//! What a watcher learns of an object: all of a small one, and of a large one only that it has changed.

use std::time::Duration;

use crate::domain::content::Content;
use crate::domain::context::CausalContext;
use crate::domain::datatype::value::{Full, Part, ValueBuilder, ValueSink};
use crate::domain::datatype::{DataType, Value};
use crate::domain::dot::Dot;
use crate::domain::key::ObjectName;
use crate::domain::object_size::content_bytes;
use crate::domain::tag::Tag;
use crate::engine::{Engine, EngineError, ExpiringView};
use crate::store::Seen;
use crate::support::receipt::{Receipt, StoreError};

/// The most bytes of names, values and metadata in a small object.
const SMALL_BYTES_MAX: usize = 32 * 1024;
/// Each part of a data type counts so many bytes more.
const PART_BYTES: usize = 8;

#[derive(Debug)]
pub(crate) enum State {
    Absent,
    /// The value is that of the data type, if the view has one.
    Small(ExpiringView, Value),
    /// The time is when the object expires.
    Large(Option<DataType>, Option<Duration>),
}

/// Changes with every write, and with the properties that decide what a client sees. Where several servers write, it changes again when the write is known to be complete.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::engine) struct Stamp {
    context: CausalContext,
    dots: Vec<Dot>,
    has_data_type: bool,
    plain_bytes: usize,
    expires_at: Option<Duration>,
    /// The values that are shown.
    shown: Vec<Dot>,
}

impl Engine {
    /// This reads neither the data type, nor large values in a database.
    pub(in crate::engine) async fn stamp(
        &self,
        name: &ObjectName,
        receipt: &mut Receipt,
    ) -> Result<Stamp, EngineError> {
        let props = self.plain_props(&name.bucket)?;
        let (state, expires_at) = self.inner.inspect_unexpired(name, &props, receipt).await?;
        let Seen { cells, context } = state.values;
        let view = self.view_of(name, &props, &cells, context);
        Ok(Stamp {
            dots: cells.all().iter().map(|cell| cell.dot).collect(),
            has_data_type: view.typed.is_some(),
            plain_bytes: plain_bytes(&view.siblings),
            shown: view.siblings.iter().map(|(dot, _)| *dot).collect(),
            context: view.context,
            expires_at,
        })
    }

    /// The state of an object that has just had this stamp. Of a large one, little is read.
    pub(in crate::engine) async fn state(
        &self,
        name: &ObjectName,
        stamp: &Stamp,
        receipt: &mut Receipt,
    ) -> Result<State, EngineError> {
        // Only this stamp can come again. If it stood for an object that was made just now, its end could be missed.
        if stamp.dots.is_empty() {
            return Ok(State::Absent);
        }
        let data_type = self.content_data_type(name)?;
        let Some(bytes_left) = SMALL_BYTES_MAX.checked_sub(stamp.plain_bytes) else {
            return Ok(State::Large(stamp.has_data_type.then_some(data_type), stamp.expires_at));
        };
        let mut value = SmallValue { builder: ValueBuilder::new(data_type), bytes_left };
        // Only a large object needs memory from the budget.
        self.inner.hurry(receipt);
        let looked = self.look_whole(name, &mut value, receipt).await;
        receipt.memory.release();
        match looked {
            Ok(view) if view.is_deleted() => Ok(State::Absent),
            // It has grown since the stamp.
            Ok(view) if plain_bytes(&view.siblings) > stamp.plain_bytes + value.bytes_left => {
                Ok(State::Large(view.typed.map(|typed| typed.data_type), view.expires_at))
            }
            Ok(view) => Ok(State::Small(view, value.builder.finish())),
            Err(EngineError::ValueTooLarge) => Ok(State::Large(Some(data_type), stamp.expires_at)),
            Err(EngineError::Store(StoreError::NoMemory)) => {
                Ok(State::Large(stamp.has_data_type.then_some(data_type), stamp.expires_at))
            }
            Err(error) => Err(error),
        }
    }
}

fn plain_bytes(siblings: &[(Dot, Content)]) -> usize {
    siblings.iter().map(|(_, content)| content_bytes(content)).sum()
}

struct SmallValue {
    builder: ValueBuilder,
    bytes_left: usize,
}

impl ValueSink for SmallValue {
    fn take_tag(&mut self, tag: Tag) {
        self.builder.take_tag(tag);
    }

    fn take(&mut self, part: Part<'_>) -> Result<(), Full> {
        self.bytes_left = self.bytes_left.checked_sub(PART_BYTES + part.size_bytes()).ok_or(Full)?;
        self.builder.take(part)
    }
}
