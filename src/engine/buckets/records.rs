//! How the store's records describe bucket types and buckets.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::domain::key::BucketName;
use crate::domain::props::BucketProps;
use crate::engine::error::EngineError;
use crate::receipt::StoreError;
use crate::store::{Records, Store, records};

/// The version of the records. A release that changes their meaning raises it, and can read all earlier versions. The
/// first records had no version. They count as version 0, and lack some properties.
const RECORD_VERSION: u32 = 1;

// The names of the records begin with these.
pub(super) const TYPE_RECORDS: &[u8] = records::TYPES.as_bytes();
const BUCKET_RECORDS: &[u8] = records::BUCKETS.as_bytes();

/// A bucket type as it is stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BucketType {
    /// Its properties.
    pub props: BucketProps,
    /// Whether requests may use it. An active type stays active.
    pub active: bool,
}

/// The properties of a single bucket, as they are stored.
#[derive(Serialize, Deserialize)]
struct BucketRecord {
    bucket_type: Bytes,
    bucket: Bytes,
    props: BucketProps,
}

/// The content of the records.
#[derive(Default)]
pub(super) struct Known {
    /// The version of the store's records that this shows.
    pub(super) version: u64,
    pub(super) types: BTreeMap<Bytes, (Arc<BucketProps>, bool)>,
    pub(super) buckets: HashMap<BucketName, Arc<BucketProps>>,
}

/// The new content of a record.
pub(super) enum Change {
    /// A bucket type, by name.
    Type(Bytes, BucketType),
    /// A bucket. Without properties, its record is removed.
    Bucket(BucketName, Option<BucketProps>),
}

/// Checks a record if it is that of a bucket type or a bucket. Returns a bucket type with its name.
pub(crate) fn decode_bucket_record(key: &Bytes, value: &[u8]) -> Result<Option<(Bytes, BucketType)>, EngineError> {
    Ok(match Change::of_record(key, value)? {
        Some(Change::Type(name, bucket_type)) => Some((name, bucket_type)),
        _ => None,
    })
}

impl Change {
    /// What a record says; `None` if it is of another kind.
    fn of_record(key: &Bytes, value: &[u8]) -> Result<Option<Self>, EngineError> {
        Ok(if let Some(name) = key.strip_prefix(TYPE_RECORDS) {
            Some(Self::Type(key.slice_ref(name), decode(value)?))
        } else if key.starts_with(BUCKET_RECORDS) {
            let BucketRecord { bucket_type, bucket, props } = decode(value)?;
            Some(Self::Bucket(BucketName { bucket_type, bucket }, Some(props)))
        } else {
            None
        })
    }

    /// The name of the record.
    pub(super) fn key(&self) -> Bytes {
        match self {
            Self::Type(name, _) => [TYPE_RECORDS, name].concat().into(),
            Self::Bucket(name, _) => bucket_key(name),
        }
    }

    /// The content of the record; `None` if it is removed.
    pub(super) fn value(&self) -> Option<Bytes> {
        match self {
            Self::Type(_, bucket_type) => Some(encode(bucket_type)),
            Self::Bucket(BucketName { bucket_type, bucket }, props) => props
                .clone()
                .map(|props| encode(BucketRecord { bucket_type: bucket_type.clone(), bucket: bucket.clone(), props })),
        }
    }
}

impl Known {
    /// Reads all records.
    ///
    /// # Errors
    /// When they cannot be read.
    pub(super) async fn load(store: &dyn Store) -> Result<Self, EngineError> {
        let Records { version, records } = store.records().await?;
        let mut known = Self { version, ..Self::default() };
        for (key, value) in records {
            if let Some(change) = Change::of_record(&key, &value)? {
                known.take_in(change);
            }
        }
        Ok(known)
    }

    /// Makes a change, which is in the store already.
    pub(super) fn take_in(&mut self, change: Change) {
        match change {
            Change::Type(name, BucketType { props, active }) => {
                drop(self.types.insert(name, (Arc::new(props), active)))
            }
            Change::Bucket(name, Some(props)) => drop(self.buckets.insert(name, Arc::new(props))),
            Change::Bucket(name, None) => drop(self.buckets.remove(&name)),
        }
    }
}

/// The name of a bucket's record. It need only be unique, because the record has the bucket's name too.
fn bucket_key(bucket: &BucketName) -> Bytes {
    let length = (bucket.bucket_type.len() as u64).to_be_bytes();
    [BUCKET_RECORDS, &length, &bucket.bucket_type, &bucket.bucket].concat().into()
}

/// A record as it is stored.
#[derive(Serialize)]
struct Versioned<T> {
    version: u32,
    #[serde(flatten)]
    record: T,
}

/// The version of a record. It says whether the rest can be read.
#[derive(Deserialize)]
struct VersionOnly {
    #[serde(default)]
    version: u32,
}

#[expect(clippy::expect_used, reason = "JSON can express all that records hold")]
fn encode(record: impl Serialize) -> Bytes {
    let record = Versioned { version: RECORD_VERSION, record };
    serde_json::to_vec(&record).expect("records hold nothing that JSON cannot").into()
}

fn decode<T: DeserializeOwned>(stored: &[u8]) -> Result<T, EngineError> {
    let damaged = |_| StoreError::Damaged { what: "bucket properties" };
    let VersionOnly { version } = serde_json::from_slice(stored).map_err(damaged)?;
    if version > RECORD_VERSION {
        return Err(EngineError::LaterRelease { what: "bucket properties" });
    }
    Ok(serde_json::from_slice(stored).map_err(damaged)?)
}
