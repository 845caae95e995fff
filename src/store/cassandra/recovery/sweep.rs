//! Removes the names and index entries that unfinished writes have left without a value. It runs beside clients.
//!
//! It reads all names and index entries, the object of each entry, and the objects of recent names. Before it removes
//! anything, it asks all replicas, since the value may have reached only those of another datacenter.

use bytes::Bytes;

use crate::domain::dot::Time;
use crate::domain::expiry_rules::Rules;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::query::definition::FieldIndex;
use crate::store::ResolveRace;
use crate::store::cassandra::check::{PAGE_ROWS, TOGETHER, whole_bucket, whole_index};
use crate::store::cassandra::clock::later;
use crate::store::cassandra::database::{Consistency, Mutation, Partition, Row, Slice, Table};
use crate::store::cassandra::requests::{Effort, Merged, Stream};
use crate::store::cassandra::rows::StoredSibling;
use crate::store::cassandra::writer::Writer;
use crate::store::cassandra::{entries, milestones, names};
use crate::store::pacing::Pacer;
use crate::support::join::join_all;
use crate::support::receipt::StoreError;

struct Sweep<'a> {
    writer: &'a Writer,
    /// The time of the first write that may be unfinished.
    since: Time,
    resolve: &'a ResolveRace,
    rules: Rules,
}

impl Writer {
    /// Returns the number of names and index entries that it has removed.
    pub(in crate::store::cassandra) async fn sweep(
        &self,
        since: Time,
        resolve: &ResolveRace,
    ) -> Result<u64, StoreError> {
        let sweep = Sweep { writer: self, since, resolve, rules: self.changes.stored_rules().await? };
        let (mut pacer, mut removed) = (Pacer::begin(), 0);
        for table in [Table::Names, Table::Terms] {
            let mut after = None;
            loop {
                let (partitions, next) = self.partitions(table, after).await?;
                for partition in &partitions {
                    removed += sweep.partition(partition, &mut pacer).await?;
                }
                after = next;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(removed)
    }
}

impl Sweep<'_> {
    async fn partition(&self, partition: &Partition, pacer: &mut Pacer) -> Result<u64, StoreError> {
        let without_actor = |row: &Row| row.key.split_last().map(|(_, parts)| parts.to_vec());
        let mut all =
            Merged::new(vec![Stream::new(partition.clone(), Slice::of(Vec::new()), PAGE_ROWS)], without_actor);
        let mut removed = 0;
        loop {
            let rows = all.next(&self.writer.reader.requests, self.writer.effort_to_check()).await?;
            match (partition.table, whole_bucket(partition), whole_index(partition)) {
                _ if rows.is_empty() => return Ok(removed),
                (Table::Names, Some((bucket, _)), _) => {
                    for together in names::written_since(rows, self.since)?.chunks(TOGETHER) {
                        let swept = together.iter().map(|(key, is_trusted)| self.name(&bucket, key, *is_trusted));
                        removed += count(join_all(swept).await)?;
                        pacer.rest(1.0).await;
                    }
                }
                (Table::Terms, _, Some((bucket, index))) => {
                    for together in rows.chunks(TOGETHER) {
                        let swept = together.iter().map(|row| self.entry(partition, &bucket, index, row));
                        removed += count(join_all(swept).await)?;
                        pacer.rest(1.0).await;
                    }
                }
                _ => return Ok(removed),
            }
            pacer.rest(1.0).await;
        }
    }

    fn of_all_replicas(&self) -> Effort {
        Effort { consistency: Consistency::All, ..self.writer.effort_to_check() }
    }

    /// The values of an object. If they may be those of a recent race, its losers are removed afterwards.
    async fn values(&self, name: &ObjectName) -> Result<Vec<StoredSibling>, StoreError> {
        let siblings = self.writer.reader.stored_siblings(name, self.writer.effort_to_check()).await?;
        if siblings.len() > 1 && siblings.iter().any(|sibling| sibling.dot.time >= self.since) {
            (self.resolve)(name.clone()).await?;
        }
        Ok(siblings)
    }

    /// Marks a name without an object. `is_trusted` says that listings do not look for its object.
    async fn name(&self, bucket: &BucketName, key: &Bytes, is_trusted: bool) -> Result<bool, StoreError> {
        let (writer, name) = (self.writer, ObjectName { bucket: bucket.clone(), key: key.clone() });
        if self.values(&name).await?.iter().any(|sibling| !sibling.content.deleted)
            || !is_trusted
            || writer.reader.exists(&name, writer.effort_to_check()).await?
            || writer.reader.exists(&name, self.of_all_replicas()).await?
        {
            return Ok(false);
        }
        writer.names.mark(&name, writer.effort_to_check()).await.map(|()| true)
    }

    /// Removes an index entry without a value, unless that may still appear.
    async fn entry(&self, of: &Partition, bucket: &BucketName, index: &Bytes, row: &Row) -> Result<bool, StoreError> {
        let (reader, name) = (&self.writer.reader, ObjectName { bucket: bucket.clone(), key: entries::key_of(row)? });
        let Some(time) = row.columns[0].as_ref().map(|column| column.time) else { return Ok(false) };
        let removal = Mutation { partition: of.clone(), changes: vec![milestones::delete_row(row.key.clone(), time)] };
        let remove = async || reader.requests.write(&removal, self.writer.effort_to_check()).await.map(|()| true);
        if let Some(id) = FieldIndex::id_in(index) {
            let is_old = later(time, self.writer.settling_time()) < reader.requests.clock.wall();
            let is_left_over = is_old && self.writer.is_left_over(&name, (id, row), &self.rules).await?;
            return if is_left_over { remove().await } else { Ok(false) };
        }
        let (now, of_value) =
            (reader.requests.clock.wall(), entries::value_time(index, row, &self.values(&name).await?)?);
        if later(time, self.writer.settling_time()) >= now {
            return Ok(false);
        }
        let of_value = match of_value {
            None => entries::value_time(index, row, &reader.stored_siblings(&name, self.of_all_replicas()).await?)?,
            found => found,
        };
        if let Some(of_value) = of_value {
            if of_value < time {
                self.writer.unfinished.note_outlasting(now);
            }
            return Ok(false);
        }
        remove().await
    }
}

/// The number of removals. A damaged row does not end the sweep, since the next one would meet it again.
fn count(swept: Vec<Result<bool, StoreError>>) -> Result<u64, StoreError> {
    let intact = swept.into_iter().filter(|swept| !matches!(swept, Err(StoreError::Damaged { .. })));
    intact.map(|swept| swept.map(u64::from)).sum()
}
