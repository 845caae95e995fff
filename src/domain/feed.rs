//! Which buckets have a change feed, and the tokens with which its readers go on (`docs/changes.md`).

use std::time::Duration;

use ahash::HashMap;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::{Buf, BufMut, Bytes};
use sha2::{Digest, Sha256};

use super::key::BucketName;

const TOKEN_VERSION: u8 = 1;

/// The feed of a bucket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Feed {
    /// A random number, which stays the same for as long as the feed misses no write.
    pub(crate) epoch: u64,
    pub(crate) retention: Duration,
}

/// All feeds, as one version of the records has them.
#[derive(Debug, Default)]
pub(crate) struct Feeds {
    pub(crate) version: u64,
    pub(crate) types: HashMap<Bytes, Feed>,
    /// The buckets that differ from their types.
    pub(crate) buckets: HashMap<BucketName, Option<Feed>>,
}

impl Feeds {
    pub(crate) fn of(&self, bucket: &BucketName) -> Option<Feed> {
        self.buckets.get(bucket).copied().unwrap_or_else(|| self.types.get(&bucket.bucket_type).copied())
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Feed> {
        self.types.values().chain(self.buckets.values().flatten())
    }

    /// How long the entries of a bucket are kept.
    pub(crate) fn retention(&self, bucket: &BucketName) -> Duration {
        self.of(bucket).map_or(Duration::ZERO, |feed| feed.retention)
    }
}

/// Stands for a bucket in the keys of rows. Nobody can make those of two buckets meet.
pub(crate) type BucketId = [u8; 16];

pub(crate) fn bucket_id(bucket: &BucketName) -> BucketId {
    let hash = Sha256::digest(encode_bucket(bucket));
    std::array::from_fn(|at| hash[at])
}

pub(crate) fn encode_bucket(bucket: &BucketName) -> Vec<u8> {
    let length = |name: &Bytes| (name.len() as u32).to_be_bytes();
    [&length(&bucket.bucket_type)[..], &bucket.bucket_type, &length(&bucket.bucket), &bucket.bucket].concat()
}

pub(crate) fn take_bucket(bytes: &mut Bytes) -> Option<BucketName> {
    Some(BucketName { bucket_type: take_name(bytes)?, bucket: take_name(bytes)? })
}

/// Takes bytes that follow their length as a u32.
pub(crate) fn take_name(bytes: &mut Bytes) -> Option<Bytes> {
    let length = bytes.try_get_u32().ok()? as usize;
    (length <= bytes.len()).then(|| bytes.split_to(length))
}

/// A place among the entries of a feed. Only its store knows what the number means.
pub(crate) type Position = u128;

/// How far a reader has come.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Cursor {
    /// It has had the entries up to this.
    pub(crate) position: Position,
    /// It still lacks the present keys after this one. They come first.
    pub(crate) listed: Option<Bytes>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Token {
    /// Stands for the store, the bucket and the epoch.
    pub(crate) history: u64,
    /// When it was made, since 1970.
    pub(crate) issued_ms: u64,
    /// The age after which its reader has been told that objects are gone.
    pub(crate) age_max_ms: u64,
    pub(crate) cursor: Cursor,
}

impl Token {
    /// A text that needs no escapes in a URL, a header, a shell or JSON.
    pub(crate) fn encode(&self) -> String {
        let mut bytes = vec![TOKEN_VERSION, self.cursor.listed.is_some().into()];
        bytes.extend([self.history, self.issued_ms, self.age_max_ms].map(u64::to_be_bytes).as_flattened());
        bytes.put_u128(self.cursor.position);
        bytes.extend(self.cursor.listed.as_deref().unwrap_or_default());
        bytes.put_u32(crc32fast::hash(&bytes));
        BASE64_URL_SAFE_NO_PAD.encode(bytes)
    }

    pub(crate) fn decode(text: &[u8]) -> Option<Self> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (bytes, _) =
            bytes.split_last_chunk().filter(|(bytes, sum)| crc32fast::hash(bytes).to_be_bytes() == **sum)?;
        let (&[TOKEN_VERSION, is_listing], mut rest) = bytes.split_first_chunk()? else { return None };
        let [history, issued_ms, age_max_ms] = [(); 3].map(|()| rest.try_get_u64().ok());
        let position = rest.try_get_u128().ok()?;
        let cursor = Cursor { position, listed: (is_listing == 1).then(|| Bytes::copy_from_slice(rest)) };
        Some(Self { history: history?, issued_ms: issued_ms?, age_max_ms: age_max_ms?, cursor })
    }
}
