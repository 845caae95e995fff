//! Compares all objects with their names and index entries, and repairs the differences. A failed write can leave them, and
//! so can a loss of data. Servers may go on with their work meanwhile.

use std::ops::AddAssign;

use bytes::Bytes;

use super::clock::later;
use super::database::{Bookmark, Change, Mutation, Part, Partition, Row, Slice, Table};
use super::entries;
use super::long_names::NAME_BYTES_KEPT;
use super::milestones;
use super::reads::is_living;
use super::requests::{Effort, READ_TIME, SCAN_TIME, Stream, repeated};
use super::rows;
use super::writer::Writer;
use crate::domain::expiry_rules::Rules;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::query::definition::FieldIndex;
use crate::domain::selection::Selection;
use crate::support::join::join_all;
use crate::support::receipt::StoreError;

/// How many objects or index entries are checked at the same time.
pub(super) const TOGETHER: usize = 64;
/// The number of index entries in a page.
pub(super) const PAGE_ROWS: usize = 1_000;

/// The result of a check. All differences were repaired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// The objects that exist.
    pub objects: u64,
    /// The objects that were missing in the lists of keys.
    pub names_missing: u64,
    /// The index entries that were missing.
    pub entries_missing: u64,
    /// The index entries in the database.
    pub entries: u64,
    /// The index entries without a value.
    pub entries_left_over: u64,
    /// The objects and index partitions that were not checked, because a name is longer than 1,024 bytes.
    pub unchecked: u64,
}

impl Checked {
    /// The counts with their names.
    pub fn counts(&self) -> [(&'static str, u64); 6] {
        [
            ("objects", self.objects),
            ("objects were missing in lists of keys", self.names_missing),
            ("index entries", self.entries),
            ("index entries were missing", self.entries_missing),
            ("index entries had no value", self.entries_left_over),
            ("objects and indexes had names too long to check", self.unchecked),
        ]
    }
}

impl AddAssign for Checked {
    fn add_assign(&mut self, other: Self) {
        self.objects += other.objects;
        self.names_missing += other.names_missing;
        self.entries_missing += other.entries_missing;
        self.entries += other.entries;
        self.entries_left_over += other.entries_left_over;
        self.unchecked += other.unchecked;
    }
}

impl Writer {
    /// Checks everything in the database.
    pub(super) async fn check(&self) -> Result<Checked, StoreError> {
        let (mut all, rules) = (Checked::default(), &self.changes.stored_rules().await?);
        for table in [Table::Objects, Table::Terms] {
            let mut after: Option<Bookmark> = None;
            loop {
                let (partitions, next) = self.partitions(table, after).await?;
                match table {
                    Table::Objects => all += self.check_objects(&partitions, rules).await?,
                    _ => all += self.check_entries(&partitions, rules).await?,
                }
                after = next;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(all)
    }

    /// A page of the partitions of a table, and its end.
    pub(super) async fn partitions(
        &self,
        table: Table,
        after: Option<Bookmark>,
    ) -> Result<(Vec<Partition>, Option<Bookmark>), StoreError> {
        let database = &self.reader.requests.database;
        repeated(SCAN_TIME, || database.partitions(table, after.clone())).await.map_err(|error| error.told(true))
    }

    pub(super) fn effort_to_check(&self) -> Effort {
        self.reader.requests.quorum_within(READ_TIME)
    }

    async fn check_objects(&self, partitions: &[Partition], rules: &Rules) -> Result<Checked, StoreError> {
        let mut all = Checked::default();
        for together in partitions.chunks(TOGETHER) {
            for checked in join_all(together.iter().map(|partition| self.check_object(partition, rules))).await {
                all += checked?;
            }
        }
        Ok(all)
    }

    async fn check_object(&self, partition: &Partition, rules: &Rules) -> Result<Checked, StoreError> {
        let Some(name) = whole_name(partition) else {
            return Ok(Checked { unchecked: 1, ..Checked::default() });
        };
        let effort = self.effort_to_check();
        let found = self.reader.find(&name, &Selection::values(), false, effort).await?;
        if !found.cells.iter().any(is_living) {
            return Ok(Checked::default());
        }
        let mut checked = Checked { objects: 1, ..Checked::default() };
        if !self.names.has(&name, effort).await? {
            self.names.ensure(&name, false, effort).await?;
            checked.names_missing = 1;
        }
        let siblings = found.siblings.unwrap_or_default();
        let changes = rows::delete_chunks(&rows::replaced_by_large(&siblings));
        if !changes.is_empty() {
            self.reader.requests.write(&Mutation { partition: partition.clone(), changes }, effort).await?;
        }
        let of_values = entries::of_siblings(&name, self.options.entry_shards, &siblings);
        let of_fields = self.wanted_rows(&name, rules).await?;
        // An entry of a field can have any actor, which is the last part of its row.
        let entries = of_values.into_iter().map(|it| (it, 0)).chain(of_fields.into_iter().map(|it| (it, 1)));
        for (Mutation { partition, changes }, free_parts) in entries {
            let mut missing = Vec::new();
            for change in changes {
                let Change::Put { row, .. } = &change else { continue };
                let stored = Stream::new(partition.clone(), Slice::of(row[..row.len() - free_parts].to_vec()), 1);
                if self.reader.requests.rows(stored, effort).await?.is_empty() {
                    missing.push(change);
                }
            }
            if !missing.is_empty() {
                checked.entries_missing += missing.len() as u64;
                self.reader.requests.write(&Mutation { partition, changes: missing }, effort).await?;
            }
        }
        Ok(checked)
    }

    async fn check_entries(&self, partitions: &[Partition], rules: &Rules) -> Result<Checked, StoreError> {
        let mut all = Checked::default();
        for partition in partitions {
            let Some((bucket, index)) = whole_index(partition) else {
                all.unchecked += 1;
                continue;
            };
            let mut stream = Stream::new(partition.clone(), Slice::of(Vec::new()), PAGE_ROWS);
            while !stream.is_ended {
                stream.go_on(&self.reader.requests, self.effort_to_check()).await?;
                let rows: Vec<Row> = stream.rows.drain(..).collect();
                for together in rows.chunks(TOGETHER) {
                    let removals = together.iter().map(|row| self.removal_of_left_over(&bucket, index, row, rules));
                    let removals: Result<Vec<_>, _> = join_all(removals).await.into_iter().collect();
                    let changes: Vec<Change> = removals?.into_iter().flatten().collect();
                    all.entries += together.len() as u64;
                    all.entries_left_over += changes.len() as u64;
                    if !changes.is_empty() {
                        let mutation = Mutation { partition: partition.clone(), changes };
                        self.reader.requests.write(&mutation, self.effort_to_check()).await?;
                    }
                }
            }
        }
        Ok(all)
    }

    /// The removal of an index entry, if it has no value. A new entry may still get its value.
    async fn removal_of_left_over(
        &self,
        bucket: &BucketName,
        index: &Bytes,
        row: &Row,
        rules: &Rules,
    ) -> Result<Option<Change>, StoreError> {
        let Some(time) = row.columns[0].as_ref().map(|column| column.time) else { return Ok(None) };
        if later(time, self.options.name_cleaned_after) > self.reader.requests.clock.wall() {
            return Ok(None);
        }
        let name = ObjectName { bucket: bucket.clone(), key: entries::key_of(row)? };
        let has_value = if let Some(id) = FieldIndex::id_in(index) {
            !self.is_left_over(&name, (id, row), rules).await?
        } else {
            let siblings = self.reader.stored_siblings(&name, self.reader.everywhere(self.effort_to_check())?).await?;
            entries::value_time(index, row, &siblings)?.is_some()
        };
        Ok((!has_value).then(|| milestones::delete_row(row.key.clone(), time)))
    }
}

/// The bucket of a partition, and the other parts of its key. `None` if the name of the bucket or of its type was cut.
pub(super) fn whole_bucket(partition: &Partition) -> Option<(BucketName, &[Part])> {
    let [Part::Blob(bucket_type), Part::Blob(bucket), more @ ..] = &partition.key[..] else { return None };
    let is_whole = bucket_type.len() <= NAME_BYTES_KEPT && bucket.len() <= NAME_BYTES_KEPT;
    is_whole.then(|| (BucketName { bucket_type: bucket_type.clone(), bucket: bucket.clone() }, more))
}

/// The name of the object in a partition. `None` if a part of it was truncated.
pub(super) fn whole_name(partition: &Partition) -> Option<ObjectName> {
    let (bucket, [Part::Blob(key)]) = whole_bucket(partition)? else { return None };
    (key.len() <= NAME_BYTES_KEPT).then(|| ObjectName { bucket, key: key.clone() })
}

/// The bucket and the index of a partition of entries. `None` if a name was cut.
pub(super) fn whole_index(partition: &Partition) -> Option<(BucketName, &Bytes)> {
    let (bucket, [Part::Blob(index), Part::Number(_)]) = whole_bucket(partition)? else { return None };
    (index.len() <= NAME_BYTES_KEPT).then_some((bucket, index))
}
