//! Cuts names that are too long for a key. The key then has their beginning and a hash of the whole name. The row has
//! the whole name too.

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::database::{Part, Partition, Table};
use crate::domain::key::BucketName;

/// The part of a name, member or term that a key can have, in bytes.
pub(super) const NAME_BYTES_KEPT: usize = 1024;

/// The form of a name in a key. A long name becomes its first `bytes_kept` bytes and a hash. The result is longer than
/// every name that is not cut, so the two are never equal.
pub(super) fn cut(name: &Bytes, bytes_kept: usize) -> Bytes {
    if name.len() <= bytes_kept {
        return name.clone();
    }
    [&name[..bytes_kept], &Sha256::digest(name)].concat().into()
}

/// The form of a name in a key, and the whole name for the row. The latter is empty if the name was not cut.
pub(super) fn cut_name(name: &Bytes) -> (Part, Bytes) {
    let whole = if name.len() > NAME_BYTES_KEPT { name.clone() } else { Bytes::new() };
    (Part::Blob(cut(name, NAME_BYTES_KEPT)), whole)
}

/// The position of a name from a key in the order of names. All cut names with the same beginning have the same
/// position, because their hashes are not in the order of the names.
pub(super) fn place(spelled: &Bytes) -> (Bytes, bool) {
    match spelled.len() {
        0..=NAME_BYTES_KEPT => (spelled.clone(), false),
        _ => (spelled.slice(..NAME_BYTES_KEPT), true),
    }
}

/// A lower bound for the form of a name in a key.
pub(super) fn beginning(name: &Bytes) -> Bytes {
    name.slice(..name.len().min(NAME_BYTES_KEPT))
}

/// An upper bound for the form of a name in a key.
pub(super) fn end(name: &Bytes) -> Bytes {
    match name.len() {
        0..=NAME_BYTES_KEPT => name.clone(),
        // This comes after every hash.
        _ => [&name[..NAME_BYTES_KEPT], &[0xff; 33]].concat().into(),
    }
}

/// A partition for a bucket.
pub(super) fn partition_of(table: Table, bucket: &BucketName, more: Vec<Part>) -> Partition {
    let names = [&bucket.bucket_type, &bucket.bucket].map(|name| Part::Blob(cut(name, NAME_BYTES_KEPT)));
    Partition { table, key: names.into_iter().chain(more).collect() }
}

/// The number of the partition with a key, if there are `shards` of them.
pub(super) fn shard_of(key: &Bytes, shards: u16) -> u16 {
    let digest = Sha256::digest(key);
    u16::from_be_bytes([digest[0], digest[1]]) % shards
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cut_names_stand_between_their_bounds() {
        let name = |bytes: usize, last: u8| Bytes::from([vec![b'x'; bytes - 1], vec![last]].concat());
        for bytes in [1, NAME_BYTES_KEPT, NAME_BYTES_KEPT + 1, 65_536] {
            for last in [0, b'a', 0xff] {
                let name = name(bytes, last);
                let spelled = cut(&name, NAME_BYTES_KEPT);
                assert!(beginning(&name) <= spelled && spelled <= end(&name), "{bytes} {last}");
                assert!(spelled.len() <= NAME_BYTES_KEPT + 32);
            }
        }
        // A cut name comes after its own beginning, and before names with a greater beginning.
        let (short, long, greater) = (name(NAME_BYTES_KEPT, b'a'), name(2_000, b'a'), name(NAME_BYTES_KEPT, b'y'));
        let places = [&short, &long, &greater].map(|name| place(&cut(name, NAME_BYTES_KEPT)));
        assert!(places.is_sorted() && cut(&short, NAME_BYTES_KEPT) < cut(&greater, NAME_BYTES_KEPT));
        assert_ne!(cut(&name(2_000, b'a'), NAME_BYTES_KEPT), cut(&name(2_000, b'b'), NAME_BYTES_KEPT));
    }
}
