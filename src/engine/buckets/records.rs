//! How the store's records describe bucket types, buckets, search indexes and schemas.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::ready_made::looks_ready_made;
use crate::domain::expiry_rules::Rules;
use crate::domain::feed::Feeds;
use crate::domain::key::{BucketName, DEFAULT_TYPE};
use crate::domain::printable;
use crate::domain::props::{BucketProps, EXPIRE_AFTER_MS, EXPIRE_AT_FIELD, Inherits};
use crate::domain::search::{IndexRecord, SchemaRecord};
use crate::engine::error::EngineError;
use crate::store::{RecordStore, Records, records};
use crate::support::receipt::StoreError;

/// The version of the records. A release that changes their meaning raises it, and can read all earlier versions. The
/// first records had no version. They count as version 0, and lack some properties.
const RECORD_VERSION: u32 = 1;
/// The version of a record that turns a feed on, or has only epochs. Releases that would write without entries refuse it.
const FEED_RECORD_VERSION: u32 = 2;
/// The version of a record that turns deadlines on. Releases that would ignore deadlines refuse it.
const DEADLINE_RECORD_VERSION: u32 = 3;
/// The byte before the XML of a schema.
const SCHEMA_VERSION: u8 = 1;

/// The new name of an `expire_after_ms` that was stored before that property had an effect, so that an upgrade removes
/// no objects.
const UNUSED_EXPIRY: &str = "unused_expire_after_ms";
/// The new name of an `expire_at_field` that releases up to 0.4.0 stored without effect.
const UNUSED_DEADLINE_FIELD: &str = "unused_expire_at_field";

// The names of the records begin with these.
pub(super) const TYPE_RECORDS: &[u8] = records::TYPES.as_bytes();
const BUCKET_RECORDS: &[u8] = records::BUCKETS.as_bytes();
const INDEX_RECORDS: &[u8] = records::SEARCH_INDEXES.as_bytes();
const SCHEMA_RECORDS: &[u8] = records::SEARCH_SCHEMAS.as_bytes();

/// A bucket type.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BucketType {
    /// Its properties.
    pub props: BucketProps,
    /// Whether requests may use it. An active type stays active.
    pub active: bool,
}

/// All that is known of a bucket type.
#[derive(Clone, PartialEq)]
pub(super) struct TypeRecord {
    pub(super) props: Arc<BucketProps>,
    pub(super) active: bool,
    /// Whether the server has made the type, and nobody has created and activated it since.
    pub(super) ready_made: bool,
    /// The properties that a ready-made type gets when it is activated.
    pub(super) pending: Option<Arc<BucketProps>>,
    /// Whether the record was written by 0.3.0 or earlier, which do not [update buckets](super::inheritance).
    pub(super) is_legacy: bool,
}

/// A bucket on which properties were set.
#[derive(Clone)]
pub(super) struct BucketEntry {
    /// All effective properties, including the inherited ones.
    pub(super) props: Arc<BucketProps>,
    pub(super) inherits: Inherits,
}

/// A [`TypeRecord`] as it is stored. Release 0.1.0 writes and reads only the first two fields.
#[derive(Serialize, Deserialize)]
struct StoredType {
    props: BucketProps,
    active: bool,
    ready_made: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pending: Option<BucketProps>,
    #[serde(default)]
    updates_buckets: bool,
}

impl TypeRecord {
    /// An active type that somebody has asked for.
    pub(super) fn active(props: impl Into<Arc<BucketProps>>) -> Self {
        Self { props: props.into(), active: true, ready_made: false, pending: None, is_legacy: false }
    }

    fn of_stored(name: &[u8], StoredType { props, active, ready_made, pending, updates_buckets }: StoredType) -> Self {
        let ready_made = ready_made.unwrap_or_else(|| active && looks_ready_made(name, &props));
        Self { props: props.into(), active, ready_made, pending: pending.map(Arc::new), is_legacy: !updates_buckets }
    }

    fn stored(&self) -> StoredType {
        let (props, pending) = ((*self.props).clone(), self.pending.as_deref().cloned());
        StoredType {
            props,
            active: self.active,
            ready_made: Some(self.ready_made),
            pending,
            updates_buckets: !self.is_legacy,
        }
    }
}

/// The properties of a single bucket, as they are stored.
#[derive(Serialize, Deserialize)]
struct BucketRecord {
    bucket_type: Bytes,
    bucket: Bytes,
    /// A bucket that follows its type has a record only for the sake of its epoch.
    props: Option<BucketProps>,
    /// Releases up to 0.3.0 ignore this field, and omit it when they rewrite the record.
    #[serde(skip_serializing_if = "Option::is_none")]
    inherits: Option<Inherits>,
}

/// The content of the records.
#[derive(Clone, Default)]
pub(super) struct Known {
    /// The version of the store's records that this shows.
    pub(super) version: u64,
    /// Most requests look up their type, so this has a faster hash function.
    pub(super) types: HashMap<Bytes, TypeRecord, ahash::RandomState>,
    pub(super) buckets: HashMap<BucketName, BucketEntry, ahash::RandomState>,
    /// The [epochs](super::epochs) in the records of types and buckets.
    pub(super) type_epochs: HashMap<Bytes, u64>,
    pub(super) bucket_epochs: HashMap<BucketName, u64>,
    pub(super) type_search_epochs: HashMap<Bytes, u64>,
    pub(super) bucket_search_epochs: HashMap<BucketName, u64>,
    pub(super) indexes: BTreeMap<Bytes, IndexRecord>,
    pub(super) schemas: BTreeMap<Bytes, SchemaRecord>,
    /// From the configuration, not from a record.
    pub(super) search: SearchSettings,
    /// The record [`records::HISTORY`].
    pub(super) history: u64,
    pub(super) expiry_rules: Arc<Rules>,
    /// Derived from the other fields.
    pub(super) feeds: Arc<Feeds>,
}

/// The new content of a record.
pub(super) enum Change {
    /// A bucket type, by name.
    Type(Bytes, TypeRecord),
    /// A bucket. Without properties, its record is removed.
    Bucket(BucketName, Option<BucketEntry>),
    Catalog(CatalogChange),
}

#[derive(Clone, Copy)]
pub(crate) struct SearchSettings {
    /// Without search, `search_index` is not checked. The search feed goes on, for other servers and later starts.
    pub(crate) is_on: bool,
    pub(crate) retention: Duration,
}

impl Default for SearchSettings {
    fn default() -> Self {
        Self { is_on: false, retention: Duration::from_secs(3600) }
    }
}

/// The new content of a record, by name.
pub(crate) enum CatalogChange {
    Index(Bytes, Option<IndexRecord>),
    Schema(Bytes, SchemaRecord),
}

/// The epochs in a record.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Epochs {
    pub(super) feed: Option<u64>,
    pub(super) search: Option<u64>,
}

/// Checks a record if it is that of a bucket type, a bucket, an index or a schema. Returns a bucket type with its name.
pub(crate) fn decode_bucket_record(key: &Bytes, value: &[u8]) -> Result<Option<(Bytes, BucketType)>, EngineError> {
    Ok(match Change::of_record(key, value)? {
        Some((Change::Type(name, record), _)) => {
            Some((name, BucketType { props: (*record.props).clone(), active: record.active }))
        }
        _ => None,
    })
}

/// Whether a record has a ready-made type, with the properties that a first start gives it.
pub(crate) fn is_initial_record(key: &Bytes, value: &[u8]) -> bool {
    matches!(decode_bucket_record(key, value), Ok(Some((name, found))) if looks_ready_made(&name, &found.props))
}

impl Change {
    /// What a record says, with its epochs; `None` if it is of another kind.
    fn of_record(key: &Bytes, value: &[u8]) -> Result<Option<(Self, Epochs)>, EngineError> {
        Ok(if let Some(name) = key.strip_prefix(TYPE_RECORDS) {
            let (stored, epochs) =
                decode(value, |stored: &mut StoredType| [Some(&mut stored.props), stored.pending.as_mut()])?;
            Some((Self::Type(key.slice_ref(name), TypeRecord::of_stored(name, stored)), epochs))
        } else if let Some(name) = key.strip_prefix(INDEX_RECORDS) {
            let (index, epochs) = decode(value, |_: &mut IndexRecord| [None, None])?;
            Some((Self::Catalog(CatalogChange::Index(Bytes::copy_from_slice(name), Some(index))), epochs))
        } else if let Some(name) = key.strip_prefix(SCHEMA_RECORDS) {
            let xml =
                value.strip_prefix(&[SCHEMA_VERSION]).ok_or(EngineError::LaterRelease { what: "search schemas" })?;
            let [name, xml] = [name, xml].map(Bytes::copy_from_slice);
            Some((Self::Catalog(CatalogChange::Schema(name, SchemaRecord::new(xml))), Epochs::default()))
        } else if key.starts_with(BUCKET_RECORDS) {
            let (BucketRecord { bucket_type, bucket, props, inherits }, epochs) =
                decode(value, |stored: &mut BucketRecord| [stored.props.as_mut(), None])?;
            let entry = props.map(|props| BucketEntry {
                inherits: inherits.unwrap_or_else(|| Inherits::of_legacy_bucket(&props)),
                props: props.into(),
            });
            Some((Self::Bucket(BucketName { bucket_type, bucket }, entry), epochs))
        } else {
            None
        })
    }

    /// Whether the record has properties that turn deadlines on.
    fn has_deadlines(&self) -> bool {
        match self {
            Self::Type(_, record) => {
                record.pending.iter().chain([&record.props]).any(|props| props.deadline_field().is_some())
            }
            Self::Bucket(_, entry) => entry.as_ref().is_some_and(|entry| entry.props.deadline_field().is_some()),
            Self::Catalog(_) => false,
        }
    }

    /// The name of the record.
    pub(super) fn key(&self) -> Bytes {
        match self {
            Self::Type(name, _) => [TYPE_RECORDS, name].concat().into(),
            Self::Bucket(name, _) => bucket_key(name),
            Self::Catalog(CatalogChange::Index(name, _)) => [INDEX_RECORDS, name].concat().into(),
            Self::Catalog(CatalogChange::Schema(name, _)) => [SCHEMA_RECORDS, name].concat().into(),
        }
    }

    /// The content of the record; `None` if it is removed.
    pub(super) fn value(&self, epochs: Epochs) -> Option<Bytes> {
        let is_new = epochs.feed.is_some() || matches!(self, Self::Bucket(_, None) | Self::Catalog(_));
        let version = match is_new {
            _ if self.has_deadlines() => DEADLINE_RECORD_VERSION,
            true => FEED_RECORD_VERSION,
            false => RECORD_VERSION,
        };
        match self {
            Self::Type(_, record) => Some(encode(record.stored(), version, epochs)),
            Self::Bucket(_, None) if epochs == Epochs::default() => None,
            Self::Bucket(name, entry) => {
                let BucketName { bucket_type, bucket } = name.clone();
                let (props, inherits) = entry.as_ref().map(|it| ((*it.props).clone(), it.inherits.clone())).unzip();
                Some(encode(BucketRecord { bucket_type, bucket, props, inherits }, version, epochs))
            }
            Self::Catalog(CatalogChange::Index(_, index)) => Some(encode(index.as_ref()?, version, epochs)),
            Self::Catalog(CatalogChange::Schema(_, schema)) => {
                Some([&[SCHEMA_VERSION], &schema.xml[..]].concat().into())
            }
        }
    }
}

impl Known {
    /// The effective properties of a bucket; `None` if its type is unknown or not active.
    pub(super) fn props(&self, bucket: &BucketName, of_default_type: &Arc<BucketProps>) -> Option<Arc<BucketProps>> {
        let own = self.buckets.get(bucket).map(|entry| entry.props.clone());
        own.or_else(|| self.type_props(&bucket.bucket_type, of_default_type))
    }

    /// The properties of an active type.
    pub(super) fn type_props(&self, name: &[u8], of_default_type: &Arc<BucketProps>) -> Option<Arc<BucketProps>> {
        if name == DEFAULT_TYPE {
            return Some(of_default_type.clone());
        }
        self.types.get(name).filter(|record| record.active).map(|record| record.props.clone())
    }

    /// Reads all records.
    pub(super) async fn load(store: &dyn RecordStore) -> Result<Self, EngineError> {
        let Records { version, records } = store.records().await?;
        let history = records::find(&records, records::HISTORY).map_or(0, |history| xxh3_64(history));
        let expiry_rules = Arc::new(Rules::of_records(&records));
        let mut known = Self { version, history, expiry_rules, ..Self::default() };
        for (key, value) in records {
            if let Some((change, epochs)) = Change::of_record(&key, &value)? {
                known.take_in(change, epochs);
            }
        }
        Ok(known)
    }

    /// Makes a change, which is in the store already.
    pub(super) fn take_in(&mut self, change: Change, epochs: Epochs) {
        match change {
            Change::Type(name, record) => {
                set(&mut self.type_epochs, &name, epochs.feed);
                set(&mut self.type_search_epochs, &name, epochs.search);
                self.types.insert(name, record);
            }
            Change::Bucket(name, entry) => {
                set(&mut self.bucket_epochs, &name, epochs.feed);
                set(&mut self.bucket_search_epochs, &name, epochs.search);
                set(&mut self.buckets, &name, entry);
            }
            Change::Catalog(CatalogChange::Index(name, Some(index))) => drop(self.indexes.insert(name, index)),
            Change::Catalog(CatalogChange::Index(name, None)) => drop(self.indexes.remove(&name)),
            Change::Catalog(CatalogChange::Schema(name, schema)) => drop(self.schemas.insert(name, schema)),
        }
    }
}

fn set<K: Clone + Eq + Hash, V>(map: &mut HashMap<K, V, impl std::hash::BuildHasher>, key: &K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key.clone(), value),
        None => map.remove(key),
    };
}

/// The name of a bucket's record. It need only be unique, because the record has the bucket's name too.
fn bucket_key(bucket: &BucketName) -> Bytes {
    let length = (bucket.bucket_type.len() as u64).to_be_bytes();
    [BUCKET_RECORDS, &length, &bucket.bucket_type, &bucket.bucket].concat().into()
}

/// The key of any record in printable form, such as `bucket/TYPE/BUCKET`.
pub(crate) fn record_text(key: &[u8]) -> String {
    let names = key.strip_prefix(BUCKET_RECORDS).and_then(|rest| {
        let (length, names) = rest.split_first_chunk()?;
        names.split_at_checked(u64::from_be_bytes(*length).try_into().ok()?)
    });
    printable::line(
        names.map_or(key.to_vec(), |(bucket_type, bucket)| [BUCKET_RECORDS, bucket_type, b"/", bucket].concat()),
    )
}

/// A record as it is stored.
#[derive(Serialize)]
struct Versioned<T> {
    version: u32,
    knows_expiry: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    feed_epoch: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    search_epoch: Option<u64>,
    #[serde(flatten)]
    record: T,
}

/// The version of a record. It says whether the rest can be read.
#[derive(Deserialize)]
struct VersionOnly {
    #[serde(default)]
    version: u32,
    #[serde(default)]
    knows_expiry: bool,
    feed_epoch: Option<u64>,
    search_epoch: Option<u64>,
}

#[expect(clippy::expect_used, reason = "JSON can express all that records hold")]
fn encode(record: impl Serialize, version: u32, epochs: Epochs) -> Bytes {
    let record =
        Versioned { version, knows_expiry: true, feed_epoch: epochs.feed, search_epoch: epochs.search, record };
    serde_json::to_vec(&record).expect("records hold nothing that JSON cannot").into()
}

fn decode<T: DeserializeOwned>(
    stored: &[u8],
    props_of: fn(&mut T) -> [Option<&mut BucketProps>; 2],
) -> Result<(T, Epochs), EngineError> {
    let damaged = |_| StoreError::Damaged { what: "bucket properties" };
    let VersionOnly { version, knows_expiry, feed_epoch, search_epoch } =
        serde_json::from_slice(stored).map_err(damaged)?;
    if version > DEADLINE_RECORD_VERSION {
        return Err(EngineError::LaterRelease { what: "bucket properties" });
    }
    let mut record = serde_json::from_slice(stored).map_err(damaged)?;
    for props in props_of(&mut record).into_iter().flatten() {
        let has_unused_field = version < DEADLINE_RECORD_VERSION && props.deadline_field().is_some();
        for (is_unused, name, new_name) in [
            (!knows_expiry, EXPIRE_AFTER_MS, UNUSED_EXPIRY),
            (has_unused_field, EXPIRE_AT_FIELD, UNUSED_DEADLINE_FIELD),
        ] {
            if is_unused {
                props.extensions.rename(name, new_name);
            }
        }
    }
    Ok((record, Epochs { feed: feed_epoch, search: search_epoch }))
}
