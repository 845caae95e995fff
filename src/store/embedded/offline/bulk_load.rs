//! Turns the objects and Atomix maps of a dump into the rows of new tables. It reads none of them back.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::domain::atomix::Partition;
use crate::domain::cell::{Cell, Element, Path};
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::idempotency::UsedKey;
use crate::domain::key::ObjectName;
use crate::domain::presence::presence_of;
use crate::store::BulkLoad;
use crate::store::embedded::maps::codec::encode_state;
use crate::store::embedded::objects::change;
use crate::store::embedded::objects::header::Header;
use crate::store::embedded::objects::read::StoredObject;
use crate::store::embedded::options::RowLimits;
use crate::store::embedded::tree::batch::Batch;
use crate::store::embedded::tree::ingest::Ingest;
use crate::store::embedded::tree::layers::TreeView;
use crate::store::embedded::{maps, row_key, row_value};
use crate::store::maps::{MapDelta, PartitionState};
use crate::support::receipt::StoreError;

pub(super) struct TableLoad<'a> {
    ingest: Ingest<'a>,
    empty: TreeView,
    limits: RowLimits,
    /// The id of the last object's rows. Its time is a count, and so long before any that a clock issues.
    dot: Dot,
    /// The last object. More of its cells may follow.
    open: Option<Open>,
    partitions: BTreeMap<Partition, PartitionState>,
}

struct Open {
    name: ObjectName,
    /// The row of its header, which is written last.
    header: Option<(Bytes, Bytes)>,
    /// The presence that was written for the fields around its last cell.
    presence: Vec<(Path, Dot)>,
}

impl<'a> TableLoad<'a> {
    pub(super) fn new(ingest: Ingest<'a>, empty: TreeView, limits: RowLimits, actor: ActorId) -> Self {
        Self { ingest, empty, limits, dot: Dot { actor, time: Time(0) }, open: None, partitions: BTreeMap::new() }
    }

    pub(super) fn finish(mut self) -> Result<(), StoreError> {
        self.end_object()?;
        for state in self.partitions.values() {
            self.ingest.put(row_key::map_numbers(state.partition), encode_state(state))?;
        }
        self.ingest.finish()
    }

    fn end_object(&mut self) -> Result<(), StoreError> {
        self.open.take().and_then(|open| open.header).map_or(Ok(()), |(key, header)| self.ingest.put(key, header))
    }
}

impl Open {
    /// Adds the presence that the cells imply. A dump of Cassandra may have read an older one.
    fn delta(&mut self, dot: Dot, mut cells: Vec<Cell>) -> Delta {
        let is_written = |cell: &Cell| {
            let covers = |at: &Dot| at.actor == cell.dot.actor && at.time >= cell.dot.time;
            self.presence.iter().any(|(path, at)| *path == cell.key.path && covers(at))
        };
        let last = cells.last().map(|cell| cell.key.path.clone()).unwrap_or_default();
        cells.extend(presence_of(&cells));
        cells.retain(|cell| cell.key.element != Element::Presence || !is_written(cell));
        let delta = Delta::merging(dot, cells, Vec::new());
        let is_around = |cell: &&Cell| cell.key.element == Element::Presence && last.is_within(&cell.key.path);
        self.presence.retain(|(path, _)| last.is_within(path));
        self.presence.extend(delta.puts.iter().filter(is_around).map(|cell| (cell.key.path.clone(), cell.dot)));
        delta
    }
}

impl BulkLoad for TableLoad<'_> {
    fn put_map(&mut self, delta: &MapDelta) -> Result<(), StoreError> {
        let &MapDelta { partition, partitions, numbers, .. } = delta;
        let keys = self.partitions.get(&partition).map_or(0, |state| state.keys) + delta.entries.len() as u64;
        self.partitions.insert(partition, PartitionState { partition, partitions, numbers, keys });
        let (mut batch, of_numbers) = (Batch::new(self.empty.clone()), row_key::map_numbers(partition));
        maps::change::apply(&mut batch, delta)?;
        batch.into_rows().filter(|(key, _)| *key != of_numbers).try_for_each(|(key, value)| self.ingest.put(key, value))
    }

    fn put_used_key(&mut self, key: &UsedKey) -> Result<(), StoreError> {
        let (row, value) = row_value::encode_used_key(key);
        self.ingest.put(row, value)
    }

    fn put_cells(&mut self, name: ObjectName, cells: Vec<Cell>) -> Result<(), StoreError> {
        let mut open = match self.open.take_if(|open| open.name == name) {
            Some(open) => open,
            None => {
                self.end_object()?;
                self.dot.time.0 += 1;
                Open { name, header: None, presence: Vec::new() }
            }
        };
        let (delta, mut batch) = (open.delta(self.dot, cells), Batch::new(self.empty.clone()));
        let row = open.header.as_ref().map(|(_, row)| row.clone());
        let header = row.as_ref().map(Header::of_row).transpose()?;
        let found = Box::new(StoredObject { name: row_key::name(&open.name), row, header });
        change::apply(&mut batch, self.limits, &open.name, found, &delta)?;
        for (key, value) in batch.into_rows() {
            match key.starts_with(row_key::names()) {
                true => open.header = Some((key, value)),
                false => self.ingest.put(key, value)?,
            }
        }
        self.open = Some(open);
        Ok(())
    }
}
