//! Which buckets have a change feed, and the tokens with which its readers go on (`docs/coding/changes.md`).

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use ahash::HashMap;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::{Buf, BufMut, Bytes};
use rpds::RedBlackTreeMapSync;
use sha2::{Digest, Sha256};
use xxhash_rust::xxh3::xxh3_64;

use super::cell::Payload;
use super::delta::Delta;
use super::expiry_rules::Rules;
use super::key::{BucketName, LEDGER_TYPE, ObjectName};
use super::search::Catalog;

const TOKEN_VERSION: u8 = 1;
/// An encoded token has its issue time in the low bits of one word, and its prefix hash in the high bits.
const ISSUED_BITS: u32 = 44;
const ISSUED_MS_MAX: u64 = (1 << ISSUED_BITS) - 1;

/// Stands for the feed of all buckets that are attached to search indexes. No client can name it.
pub(crate) static SEARCH_FEED: BucketName =
    BucketName { bucket_type: Bytes::from_static(LEDGER_TYPE), bucket: Bytes::from_static(b"search feed") };

/// The feed of a bucket.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Feed {
    /// A random number, which stays the same for as long as the feed misses no write.
    pub(crate) epoch: u64,
    pub(crate) retention: Duration,
}

/// All feeds, as one version of the records has them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Feeds {
    pub(crate) version: u64,
    pub(crate) types: HashMap<Bytes, Feed>,
    /// The buckets that differ from their types.
    pub(crate) buckets: RedBlackTreeMapSync<BucketName, Option<Feed>>,
    pub(crate) catalog: Arc<Catalog>,
    /// The [`SEARCH_FEED`], while there is an index. Each attachment has an epoch of its own.
    pub(crate) search: Option<Feed>,
    /// Stores learn of these together with the feeds.
    pub(crate) expiry_rules: Arc<Rules>,
}

/// What an entry says about its write. Stores keep the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    /// A delete, or anything in an entry of 0.5.0 or earlier.
    Other = 0,
    /// The object existed afterwards.
    Write = 1,
    Expiry = 2,
}

impl Event {
    pub(crate) fn of(delta: &Delta) -> Self {
        match delta.puts.first().map(|cell| &cell.payload) {
            Some(Payload::Content(content)) if content.deleted => Self::Other,
            Some(_) => Self::Write,
            None if delta.is_marked_as_expiry() => Self::Expiry,
            None => Self::Other,
        }
    }

    pub(crate) fn from_number(number: u8) -> Self {
        [Self::Write, Self::Expiry].into_iter().find(|event| *event as u8 == number).unwrap_or(Self::Other)
    }

    /// What two entries of one object say together. Only a write can follow an expiry, but entries may be repeated.
    pub(crate) fn then(self, later: Self) -> Self {
        if (self, later) == (Self::Expiry, Self::Other) { self } else { later }
    }
}

/// The feeds that have an entry for a write.
#[derive(Clone, Copy, Default)]
pub(crate) struct InFeeds {
    pub(crate) bucket: bool,
    pub(crate) search: bool,
}

impl InFeeds {
    pub(crate) fn any(self) -> bool {
        self.bucket || self.search
    }

    pub(crate) fn feeds(self, bucket: &BucketName) -> impl Iterator<Item = &BucketName> {
        self.bucket.then_some(bucket).into_iter().chain(self.search.then_some(&SEARCH_FEED))
    }

    /// The feed and the key of each entry.
    pub(crate) fn entries(self, name: &ObjectName) -> impl Iterator<Item = Cow<'_, ObjectName>> {
        let key = || [&encode_bucket(&name.bucket)[..], &name.key].concat().into();
        let searched = self.search.then(|| Cow::Owned(ObjectName { bucket: SEARCH_FEED.clone(), key: key() }));
        self.bucket.then_some(Cow::Borrowed(name)).into_iter().chain(searched)
    }
}

/// The object of a key in the [`SEARCH_FEED`].
pub(crate) fn searched_object(mut key: Bytes) -> Option<ObjectName> {
    Some(ObjectName { bucket: take_bucket(&mut key)?, key })
}

impl Feeds {
    pub(crate) fn of(&self, bucket: &BucketName) -> Option<Feed> {
        self.buckets.get(bucket).copied().unwrap_or_else(|| self.types.get(&bucket.bucket_type).copied())
    }

    pub(crate) fn covering(&self, bucket: &BucketName) -> InFeeds {
        InFeeds { bucket: self.of(bucket).is_some(), search: self.catalog.index_of(bucket).is_some() }
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Feed> {
        self.types.values().chain(self.buckets.values().flatten()).chain(&self.search)
    }

    /// How long the entries of a bucket are kept.
    pub(crate) fn retention(&self, bucket: &BucketName) -> Duration {
        let feed = if *bucket == SEARCH_FEED { self.search } else { self.of(bucket) };
        feed.map_or(Duration::ZERO, |feed| feed.retention)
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
    /// Identifies the reader's key prefix. Tokens of 0.3.0 have 0, and are valid with any prefix.
    pub(crate) prefix_hash: u64,
    /// The age after which its reader has been told that objects are gone.
    pub(crate) age_max_ms: u64,
    pub(crate) cursor: Cursor,
}

impl Token {
    /// Restricts the token to a key prefix. Returns `None` if the token was issued for another prefix.
    pub(crate) fn for_prefix(self, prefix: &[u8]) -> Option<Self> {
        let prefix_hash = (xxh3_64(prefix) >> ISSUED_BITS).max(1);
        [0, prefix_hash].contains(&self.prefix_hash).then_some(Self { prefix_hash, ..self })
    }

    /// A text that needs no escapes in a URL, a header, a shell or JSON.
    pub(crate) fn encode(&self) -> String {
        let mut bytes = vec![TOKEN_VERSION, self.cursor.listed.is_some().into()];
        let issued = (self.prefix_hash << ISSUED_BITS) | self.issued_ms.min(ISSUED_MS_MAX);
        bytes.extend([self.history, issued, self.age_max_ms].map(u64::to_be_bytes).as_flattened());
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
        let [history, issued, age_max_ms] = [(); 3].map(|()| rest.try_get_u64().ok());
        let position = rest.try_get_u128().ok()?;
        let cursor = Cursor { position, listed: (is_listing == 1).then(|| Bytes::copy_from_slice(rest)) };
        let (prefix_hash, issued_ms) = (issued? >> ISSUED_BITS, issued? & ISSUED_MS_MAX);
        Some(Self { history: history?, issued_ms, prefix_hash, age_max_ms: age_max_ms?, cursor })
    }
}
