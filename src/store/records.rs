//! The part of a store that keeps records, their names, and which of them a dump has. A name that ends with `/` is the
//! prefix of several records.

use bytes::Bytes;
use serde::Deserialize;
use tokio::sync::watch;

use super::{Control, StoreFuture};
use crate::domain::atomix::PartitionSet;
use crate::domain::expiry_rules::RULE_RECORDS;
use crate::support::receipt::{Receipt, StoreError};

pub trait RecordStore: Control {
    /// All records. They are small named values, such as bucket types and properties. They are not objects.
    fn records(&self) -> StoreFuture<'_, Records>;

    /// Writes a record, or removes it, and returns the version of the records afterwards.
    ///
    /// With `since`, the write takes place only if no record was changed after that version, and it raises the version.
    /// Without `since`, it always takes place, and the version stays. This is for records that only one server uses.
    ///
    /// # Errors
    /// [`StoreError::Overtaken`] when another change came before.
    fn put_record<'a>(
        &'a self,
        key: Bytes,
        value: Option<Bytes>,
        since: Option<u64>,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, u64>;

    /// Receives the version of the records whenever they may have a change that its writer does not know of: one of
    /// another server, or one whose outcome was unknown.
    fn record_changes(&self) -> watch::Receiver<u64>;
}

/// All records of a store at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records {
    /// The version. It rises with every change that names a version.
    pub version: u64,
    /// The records: names and values.
    pub records: Vec<(Bytes, Bytes)>,
}

// These belong to the data.
/// Bucket types.
pub(crate) const TYPES: &str = "type/";
/// The properties of single buckets.
pub(crate) const BUCKETS: &str = "bucket/";
/// Search indexes. They are among the buckets, so that 0.2.0, whose writes they would miss, refuses to start.
pub(crate) const SEARCH_INDEXES: &str = "bucket/search_index/";
pub(crate) const SEARCH_SCHEMAS: &str = "search_schema/";
/// Users and permissions.
pub(crate) const SECURITY: &str = "security";

// These tell of one store alone, and would be wrong in another.
/// The reserved versions and forgotten positions of each partition of the Atomix maps.
pub(crate) const MAP_PARTITIONS: &str = "map_partition/";
/// The clock for the age of removed keys.
pub(crate) const MAP_RETENTION: &str = "map_retention";
/// The progress of each standby.
pub(crate) const MAP_STANDBYS: &str = "map_standby/";
/// When the maps were restored or copied, and with which versions. A dump has this in its header.
pub(crate) const MAP_COPY: &str = "map_copy";
/// The origin of the maps as a u64, if it is not the store's own identity. A dump has the origin in its header. The name
/// begins with [`MAP_COPY`], so that no release dumps the record.
pub(crate) const MAP_ORIGIN: &str = "map_copy_origin";
/// The group whose member has these maps.
pub(crate) const MAP_GROUP: &str = "map_group";
/// The partitions that these maps lack: those of other groups, or those that a restore has left out.
pub(crate) const MAP_LEFT_OUT: &str = "map_left_out";
/// The id of the dump whose restore into Cassandra has begun, and is not complete.
pub(crate) const RESTORE: &str = "restore";
/// The archive that this store follows or has followed, and how far.
pub(crate) const STANDBY: &str = "standby_of_archive";
/// A random u64, which a repair and a restore into Cassandra change. It ends the tokens of all change feeds.
pub(crate) const HISTORY: &str = "history";
/// How often a data directory has replaced its actor, as a u64.
pub(crate) const ACTOR_GENERATION: &str = "actor_generation";

/// A new value for the record [`HISTORY`].
pub(crate) fn new_history() -> Bytes {
    Bytes::copy_from_slice(&fastrand::u64(..).to_be_bytes())
}

/// Whether a backup and a restore copy a record.
pub(crate) fn is_dumped(name: &[u8]) -> bool {
    let of_maps = [MAP_PARTITIONS, MAP_RETENTION, MAP_STANDBYS, MAP_COPY, MAP_GROUP, MAP_LEFT_OUT];
    let others = [RESTORE, STANDBY, HISTORY, ACTOR_GENERATION, RULE_RECORDS];
    !of_maps.iter().chain(&others).any(|own| name.starts_with(own.as_bytes()))
}

/// Whether the change of a record is taken from an archive.
pub(crate) fn is_replayed(name: &[u8]) -> bool {
    is_dumped(name) || name == MAP_LEFT_OUT.as_bytes()
}

/// The value of one among all records.
pub(crate) fn find<'a>(records: &'a [(Bytes, Bytes)], name: &str) -> Option<&'a Bytes> {
    records.iter().find(|(found, _)| found == name).map(|(_, value)| value)
}

/// Checks that a store with this value of the record [`STANDBY`] has its objects from one moment. Otherwise, it may have
/// a part of a transaction.
///
/// # Errors
/// While a standby is being resynchronized from a base backup.
pub(crate) fn check_one_moment(standby: Option<&Bytes>) -> Result<(), StoreError> {
    #[derive(Deserialize)]
    struct Following {
        is_resyncing: bool,
        is_promoted: bool,
    }
    match standby.and_then(|record| serde_json::from_slice(record).ok()) {
        Some(Following { is_resyncing: true, is_promoted: false }) => Err(StoreError::Resyncing),
        _ => Ok(()),
    }
}

/// The value of the record [`MAP_ORIGIN`].
pub(crate) fn map_origin(records: &[(Bytes, Bytes)]) -> Option<u64> {
    Some(u64::from_be_bytes(find(records, MAP_ORIGIN)?[..].try_into().ok()?))
}

/// The partitions in the record [`MAP_LEFT_OUT`].
pub(crate) fn left_out(records: &[(Bytes, Bytes)]) -> PartitionSet {
    let record = find(records, MAP_LEFT_OUT).map_or(&[][..], |record| record);
    record.as_chunks().0.iter().map(|number| u32::from_be_bytes(*number)).collect()
}

/// The value of that record, if it is needed.
pub(crate) fn encode_left_out(partitions: &PartitionSet) -> Option<Bytes> {
    (!partitions.is_empty()).then(|| partitions.numbers().flat_map(u32::to_be_bytes).collect())
}
