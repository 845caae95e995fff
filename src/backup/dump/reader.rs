//! Reads the records of a dump one by one, and checks their content, their order and their number.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use bytes::{Buf, Bytes};
use prost::Message;

use super::blocks::BlockReader;
use super::convert::{decode_cell, decode_map_entry, decode_partition, decode_path, decode_used_key};
use super::error::{DumpError, shown};
use super::generated::record::Kind;
use super::generated::{self as pb, RECORD_KEY};
use super::summary::Summary;
use crate::domain::atomix::{MapEntry, MapKey, Partition, PartitionSet, Partitions};
use crate::domain::cell::{Cell, Path};
use crate::domain::idempotency::UsedKey;
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::decode_bucket_record;
use crate::security::users_in_record;
use crate::store::maps::PartitionState;
use crate::store::records;

/// The number of Atomix maps that are told by name.
const NAMED_MAPS_MAX: usize = 10;

/// Reads a whole dump whose blocks have at most `block_bytes_max`.
pub fn verify(input: impl Read, block_bytes_max: usize) -> Result<Summary, DumpError> {
    let mut reader = Reader::open(input, block_bytes_max)?;
    while reader.next()?.is_some() {}
    Ok(reader.summary)
}

/// A part of the data.
pub(super) enum Item {
    MapEntry(Partition, MapKey, MapEntry),
    Setting(Setting),
    /// The following cells belong to this object.
    Object(ObjectName),
    Cell(Cell),
    UsedKey(UsedKey),
}

/// A record of the store.
pub(crate) struct Setting {
    pub(crate) name: Bytes,
    pub(crate) value: Bytes,
}

#[derive(Clone, Copy, PartialEq)]
enum Section {
    Maps,
    Settings,
    Objects,
    UsedKeys,
    End,
}

/// A dump whose header was read.
pub(crate) struct Reader<R> {
    blocks: BlockReader<R>,
    /// The rest of the current block, and the number of the last record in it.
    block: Bytes,
    record_number: usize,
    section: Section,
    path: Path,
    /// An item that was read too early.
    ahead: Option<Item>,
    pub(crate) partitions: BTreeMap<Partition, PartitionState>,
    /// The numbers of the partitions whose entries are passed over.
    pub(super) left_out: BTreeSet<u32>,
    pub(crate) summary: Summary,
}

impl<R: Read> Reader<R> {
    pub(crate) fn open(input: R, block_bytes_max: usize) -> Result<Self, DumpError> {
        let (blocks, section) = (BlockReader::new(input, block_bytes_max)?, Section::Maps);
        let (block, record_number, path, ahead, partitions, left_out, summary) = Default::default();
        let mut reader = Self { blocks, block, record_number, section, path, ahead, partitions, left_out, summary };
        let Kind::Header(header) = reader.record()? else { return Err(reader.fault("is not a header")) };
        for partition in &header.partitions {
            let state = decode_partition(partition, header.partition_count).ok_or_else(|| reader.invalid())?;
            reader.partitions.insert(state.partition, state);
        }
        reader.summary.header = header;
        Ok(reader)
    }

    /// The number that tells this dump from others.
    pub(crate) fn id(&self) -> u64 {
        self.summary.header.id
    }

    /// The number of partitions of the Atomix maps, if they were ever written.
    pub(crate) fn map_partitions(&self) -> Option<Partitions> {
        self.partitions.values().next().map(|state| state.partitions)
    }

    /// Leaves out all other partitions of the Atomix maps. The dump must have these.
    pub(crate) fn keep_only(&mut self, kept: &PartitionSet) -> Result<(), DumpError> {
        let lacking = self.summary.partitions_lacking().intersection(kept);
        if !lacking.is_empty() {
            return Err(DumpError::Refused(format!("the dump lacks the partitions {lacking} of the Atomix maps")));
        }
        let left_out = self.partitions.extract_if(.., |partition, _| !kept.contains(*partition));
        self.left_out.extend(left_out.map(|(partition, _)| partition.number()));
        Ok(())
    }

    /// Reads past the Atomix maps, which come first. Returns the names of the first few that have keys.
    pub(crate) fn skip_maps(&mut self) -> Result<Vec<String>, DumpError> {
        let (mut names, mut has_more) = (BTreeSet::new(), false);
        self.ahead = loop {
            match self.next()? {
                Some(Item::MapEntry(_, _, MapEntry { value: None, .. })) => {}
                Some(Item::MapEntry(_, MapKey { map, .. }, _)) => {
                    names.insert(format!("{}/{}", shown(&map.primitive_namespace), shown(&map.primitive_name)));
                    has_more |= names.len() > NAMED_MAPS_MAX && names.pop_last().is_some();
                }
                other => break other,
            }
        };
        self.partitions.clear();
        self.summary.header.partitions_lacking.clear();
        self.summary.map_keys = 0;
        Ok(names.into_iter().chain(has_more.then(|| "and more".to_owned())).collect())
    }

    /// The names and values of the settings, or `None` if the dump has objects or Atomix keys.
    pub(crate) fn settings_if_empty(mut self) -> Result<Option<Vec<(Bytes, Bytes)>>, DumpError> {
        let mut settings = Vec::new();
        while let Some(item) = self.next()? {
            match item {
                Item::Setting(Setting { name, value }) => settings.push((name, value)),
                Item::Cell(_) | Item::MapEntry(_, _, MapEntry { value: Some(_), .. }) => return Ok(None),
                Item::MapEntry(..) | Item::Object(_) | Item::UsedKey(_) => {}
            }
        }
        Ok(Some(settings))
    }

    /// The next item. `None` means that the whole dump is sound.
    pub(super) fn next(&mut self) -> Result<Option<Item>, DumpError> {
        if let Some(item) = self.ahead.take() {
            return Ok(Some(item));
        }
        while self.section != Section::End {
            match (self.record()?, self.section) {
                (Kind::MapEntry(entry), Section::Maps) if self.left_out.contains(&entry.partition) => {}
                (Kind::MapEntry(entry), Section::Maps) => return self.map_entry(entry).map(Some),
                (Kind::Setting(setting), Section::Maps | Section::Settings) => return self.setting(setting).map(Some),
                (Kind::Object(pb::Object { bucket_type, bucket, key }), _) => {
                    (self.section, self.path) = (Section::Objects, Path::root());
                    self.summary.count_object(&bucket_type);
                    return Ok(Some(Item::Object(ObjectName { bucket: BucketName { bucket_type, bucket }, key })));
                }
                (Kind::Path(path), Section::Objects) => self.path = decode_path(path).ok_or_else(|| self.invalid())?,
                (Kind::Cell(cell), Section::Objects) => {
                    let cell = decode_cell(cell, &self.path).ok_or_else(|| self.invalid())?;
                    self.summary.count_cell(&cell);
                    return Ok(Some(Item::Cell(cell)));
                }
                (Kind::UsedKey(key), _) => {
                    self.section = Section::UsedKeys;
                    return Ok(Some(Item::UsedKey(decode_used_key(key).ok_or_else(|| self.invalid())?)));
                }
                (Kind::Manifest(manifest), _) if self.block.is_empty() => {
                    if manifest != self.summary.records {
                        return Err(self.fault("is a manifest whose record counts do not match the dump"));
                    }
                    self.blocks.finish()?;
                    self.section = Section::End;
                }
                _ => return Err(self.fault("is out of order")),
            }
        }
        Ok(None)
    }

    fn map_entry(&mut self, entry: pb::MapEntry) -> Result<Item, DumpError> {
        let partition = Partition::of_number(entry.partition).filter(|number| self.partitions.contains_key(number));
        let partition = partition.ok_or_else(|| self.invalid())?;
        let (key, entry) = decode_map_entry(entry);
        self.summary.map_keys += u64::from(entry.value.is_some());
        Ok(Item::MapEntry(partition, key, entry))
    }

    fn setting(&mut self, pb::Setting { name, value }: pb::Setting) -> Result<Item, DumpError> {
        self.section = Section::Settings;
        if !records::is_dumped(&name) {
            return Err(self.invalid());
        }
        if name == records::SECURITY {
            self.summary.users = users_in_record(&value).map_err(|_| self.invalid())?;
        }
        let bucket_type = decode_bucket_record(&name, &value).map_err(|_| self.invalid())?;
        self.summary.bucket_types += u64::from(bucket_type.is_some());
        let is_among = |records: &str| name.starts_with(records.as_bytes());
        self.summary.buckets += u64::from(is_among(records::BUCKETS) && !is_among(records::SEARCH_INDEXES));
        Ok(Item::Setting(Setting { name, value }))
    }

    fn record(&mut self) -> Result<Kind, DumpError> {
        while self.block.is_empty() {
            (self.block, self.record_number) = (self.blocks.next()?, 0);
        }
        self.record_number += 1;
        let record = match self.block.get_u8() {
            RECORD_KEY => pb::Record::decode_length_delimited(&mut self.block).ok(),
            _ => None,
        };
        let kind = record.and_then(|record| record.kind).ok_or_else(|| self.invalid())?;
        self.summary.records.count(&kind);
        Ok(kind)
    }

    fn invalid(&self) -> DumpError {
        self.fault("is invalid, or comes from a later release")
    }

    fn fault(&self, what: &str) -> DumpError {
        self.blocks.fault(format!("record {} of the block {what}", self.record_number))
    }
}
