//! The place of a key on Riak's ring. Ombak has no ring, but clients can still ask for this place
//! (`riak-behaviour.md#preflists`).

use sha1::{Digest, Sha1};

use super::key::{BucketName, ObjectName};
use crate::support::erlang::{Term, external};

/// The numbers of the partitions that would hold an object's replicas, in the order of the ring.
///
/// `ring_size` is a power of two up to 1024. If `bucket_only` is set, all keys of a bucket lie together.
pub(crate) fn partitions(name: &ObjectName, bucket_only: bool, ring_size: u32, n_val: u32) -> Vec<u32> {
    let ring_size = ring_size.max(1);
    let hash = Sha1::digest(placed_term(name, bucket_only));
    // Each partition has 2^160 / ring_size hashes, so the first bits of a hash tell its partition.
    let first_bits = hash.first_chunk().map_or(0, |bits| u32::from_be_bytes(*bits));
    let partition = (u64::from(first_bits) * u64::from(ring_size)) >> 32;
    (1..=u64::from(n_val)).map(|step| ((partition + step) % u64::from(ring_size)) as u32).collect()
}

/// The Erlang term that Riak hashes, in external format.
fn placed_term(name: &ObjectName, bucket_only: bool) -> Vec<u8> {
    let BucketName { bucket_type, bucket } = &name.bucket;
    let mut term = Term::Binary(bucket.clone());
    if !name.bucket.is_default_type() {
        term = Term::Tuple(vec![Term::Binary(bucket_type.clone()), term]);
    }
    if !bucket_only {
        term = Term::Tuple(vec![term, Term::Binary(name.key.clone())]);
    }
    // Names are never too long for the format.
    external::encode(&term).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(bucket_type: &'static str, bucket: &'static str, key: &'static str) -> ObjectName {
        ObjectName { bucket: BucketName { bucket_type: bucket_type.into(), bucket: bucket.into() }, key: key.into() }
    }

    #[test]
    fn keys_lie_where_riak_puts_them() {
        assert_eq!(partitions(&name("default", "foo", "bar"), false, 64, 3), [19, 20, 21]);
        assert_eq!(partitions(&name("default", "b", "k"), false, 64, 3), [28, 29, 30]);
        assert_eq!(partitions(&name("plain", "users", "alice"), false, 64, 3), [6, 7, 8]);
        // The partitions that the Erlang client's own test wants.
        assert_eq!(partitions(&name("default", "b", "f"), false, 64, 3), [52, 53, 54]);
    }

    #[test]
    fn the_keys_of_a_bucket_lie_together_where_only_the_bucket_counts() {
        let place = |key| partitions(&name("default", "b", key), true, 64, 1);
        assert_eq!(place("x"), place("y"));
    }

    #[test]
    fn the_ring_is_round() {
        let all = partitions(&name("default", "b", "k"), false, 8, 8);
        assert_eq!(all, [4, 5, 6, 7, 0, 1, 2, 3]);
    }
}
