//! The names of bucket types, buckets and objects. They are any bytes, and need not be text.

use bytes::Bytes;

use crate::support::erlang::print;

/// The bucket type that always exists. A request without a type means this one (`riak-behaviour.md#names`).
pub const DEFAULT_TYPE: &[u8] = b"default";

/// The bucket type of the ledger of imports. Riak reserves this name, so no type can have it.
pub(crate) const LEDGER_TYPE: &[u8] = b"any";

/// A bucket: a name inside a bucket type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketName {
    pub bucket_type: Bytes,
    /// The bucket's own name. Some requests accept an empty one (`riak-behaviour.md#names`).
    pub bucket: Bytes,
}

impl BucketName {
    /// The name of a bucket. Without a type, the default type is meant.
    pub fn new(bucket_type: Option<Bytes>, bucket: Bytes) -> Self {
        let bucket_type = bucket_type.unwrap_or(Bytes::from_static(DEFAULT_TYPE));
        Self { bucket_type, bucket }
    }

    /// Whether the bucket belongs to the default type.
    pub fn is_default_type(&self) -> bool {
        self.bucket_type == DEFAULT_TYPE
    }
}

/// An object's full name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectName {
    /// The bucket that holds the object.
    pub bucket: BucketName,
    /// The object's key.
    pub key: Bytes,
}

impl ObjectName {
    /// A copy to be kept. A slice would keep all the bytes that arrived with the request.
    pub fn detached(&self) -> Self {
        let Self { bucket: BucketName { bucket_type, bucket }, key } = self;
        let [bucket_type, bucket, key] = [bucket_type, bucket, key].map(|part| Bytes::copy_from_slice(part));
        Self { bucket: BucketName { bucket_type, bucket }, key }
    }
}

/// The first key after all keys that begin with the prefix. `None` if there is none.
pub(crate) fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|&byte| byte != 0xff)?;
    let mut end = prefix.get(..=last)?.to_vec();
    *end.last_mut()? += 1;
    Some(end)
}

/// The place after which the page with `following` begins: `last`, or a shorter name between the two that fits into a URL.
pub(crate) fn separator(last: &Bytes, following: &[u8]) -> Bytes {
    const KEPT_BYTES: usize = 512;
    let common = last.iter().zip(following).take_while(|(a, b)| a == b).count();
    match (KEPT_BYTES.max(common + 1)..last.len()).find(|at| last[*at] < u8::MAX) {
        Some(at) => [&last[..at], &[last[at] + 1]].concat().into(),
        None => last.clone(),
    }
}

/// A name as an error text shows it. A long one is cut off.
pub(crate) fn quoted(name: &[u8]) -> String {
    print::text(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_prefix_is_behind_all_that_begin_with_it() {
        assert_eq!(prefix_end(b"ab"), Some(b"ac".to_vec()));
        assert_eq!(prefix_end(&[1, 0xff]), Some(vec![2]));
        assert_eq!(prefix_end(&[0xff]), None);
    }
}
