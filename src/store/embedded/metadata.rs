//! The metadata of the store in its tables: its actor, the bound of its clock, the log position up to which the tables
//! are complete, the name of the log, the estimate of garbage, and the records.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::row_key::{self, RowKey};
use super::tree::Tree;
use super::tree::changes::ChangedRows;
use super::tree::view::{Range, View};
use super::{maps, row_value};
use crate::domain::dot::{ActorId, Time};
use crate::store::map_copies::MapCopies;
use crate::store::records::{MAP_COPY, MAP_ORIGIN, map_origin};
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;
use crate::support::sorting::CollectTree;

/// This replaces the name of the log if there is no log.
pub(super) const NO_LOG: u64 = 0;

/// The metadata that a start adds in a new directory, or in a copy.
#[derive(Default)]
pub(super) struct NewMetadata {
    /// The actor of the directory.
    pub(super) actor: Option<ActorId>,
    /// The bound of its clock.
    pub(super) clock_bound: Option<Time>,
    /// Whether the directory was found to be a copy. Its Atomix maps must know that.
    pub(super) is_copy: bool,
}

impl NewMetadata {
    pub(super) fn rows(self, view: &dyn View) -> Result<BTreeMap<Bytes, Bytes>, StoreError> {
        let actor = self.actor.map(|actor| row(row_key::own_actor(), actor.0));
        let clock_bound = self.clock_bound.map(|bound| row(row_key::own_clock(), bound.0));
        let copy = if self.is_copy { rows_of_new_copy(view)? } else { Vec::new() };
        Ok(actor.into_iter().chain(copy).chain(clock_bound).collect_tree())
    }
}

/// The log position up to which the tables are complete. In a new directory, it is before the first write.
pub(super) fn position_held(tables: &dyn View) -> Result<LogPosition, StoreError> {
    Ok(LogPosition(number(tables, &row_key::own_position())?.unwrap_or_default()))
}

/// The actor of the directory, if it has one yet.
pub(super) fn actor(tables: &dyn View) -> Result<Option<ActorId>, StoreError> {
    Ok(number(tables, &row_key::own_actor())?.map(ActorId))
}

/// The name of the log, which may have more writes than the tables, or [`NO_LOG`]. `None` in a new directory, and in a
/// directory of an earlier format.
pub(super) fn log_name(tables: &dyn View) -> Result<Option<u64>, StoreError> {
    number(tables, &row_key::own_log())
}

/// The durable bound of the clock. In a new directory it is zero.
pub(super) fn clock_bound(tables: &dyn View) -> Result<Time, StoreError> {
    Ok(row_value::time_at(tables, &row_key::own_clock())?.unwrap_or_default())
}

/// The change that sets the bound of the clock.
pub(super) fn with_clock_bound(bound: Time) -> ChangedRows {
    let (key, value) = row(row_key::own_clock(), bound.0);
    ChangedRows::from([(key, Some(value))])
}

/// Stores the name of the log, or [`NO_LOG`], and the rows of new metadata. When this returns, they are durable, and so are all
/// rows in the tables.
///
/// # Errors
/// When they may not be durable.
pub(super) fn name_log(tree: &Tree, name: u64, new: &BTreeMap<Bytes, Bytes>) -> Result<(), StoreError> {
    tree.put_in_tables(new.clone().into_iter().chain([row(row_key::own_log(), name)]).collect_tree())
}

/// The metadata for a flush: the tables are complete up to `position`. The last flush also notes that there is no log.
pub(super) fn of_flush(position: LogPosition, is_last: bool) -> impl FnOnce(u64) -> BTreeMap<Bytes, Bytes> {
    move |garbage_bytes| {
        let no_log = is_last.then(|| row(row_key::own_log(), NO_LOG));
        let always = [row(row_key::own_position(), position.0), row(row_key::own_garbage(), garbage_bytes)];
        no_log.into_iter().chain(always).collect_tree()
    }
}

/// The bytes of [garbage](super::tree::garbage) at the last flush. The row may be missing, since it is only a hint.
pub(super) fn garbage_bytes(tables: &dyn View) -> u64 {
    number(tables, &row_key::own_garbage()).ok().flatten().unwrap_or_default()
}

/// Whether a row has metadata of the tables themselves. Such rows are in no memtable.
pub(super) fn is_of_tables(key: &[u8]) -> bool {
    key == row_key::own_position().row || key == row_key::own_log().row || key == row_key::own_garbage().row
}

pub(super) fn records(view: &dyn View) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
    let mut records = Vec::new();
    view.scan(Range::prefix(row_key::records()), &mut |row, value| {
        let (key, value) = row_value::open(&row, value)?;
        records.push((row_key::record_name(&key)?, value));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(records)
}

/// The identity of the data directory in which the Atomix maps were first written.
pub(super) fn origin_of_maps(view: &dyn View) -> Result<u64, StoreError> {
    Ok(map_origin(&records(view)?).or(actor(view)?.map(|actor| actor.0)).unwrap_or_default())
}

/// `view` still has the actor of the original.
fn rows_of_new_copy(view: &dyn View) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
    let copies = MapCopies::find(&records(view)?)?.with_new(&maps::read::partitions(view)?)?;
    let record = |name: &str, value: &[u8]| {
        let key = row_key::record(name.as_bytes());
        let value = row_value::encode_record(&key, value);
        (key.row, value)
    };
    Ok(vec![record(MAP_COPY, &copies), record(MAP_ORIGIN, &origin_of_maps(view)?.to_be_bytes())])
}

fn row(key: RowKey, number: u64) -> (Bytes, Bytes) {
    let value = row_value::encode_time(&key, Time(number));
    (key.row, value)
}

fn number(tables: &dyn View, key: &RowKey) -> Result<Option<u64>, StoreError> {
    Ok(row_value::time_at(tables, key)?.map(|time| time.0))
}
