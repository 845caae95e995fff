//! URLs of folds over the data of Riak's anti-entropy.

use bytes::Bytes;

use crate::api::http::request::decoded;
use crate::domain::key::BucketName;

/// The result of a fold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api::http) enum Told {
    /// The root of a node's hash tree.
    Root,
    /// Branches of this tree.
    Branches,
    /// Keys with their vclocks, in parts of the tree.
    Clocks,
    /// Keys with their vclocks, in a bucket.
    ClocksOfBucket,
    /// The hash tree of a bucket.
    Tree,
    /// Objects with more siblings than a given number.
    Siblings,
    /// Objects above a given size.
    Sizes,
    /// Deleted objects.
    Tombs,
    /// Sizes and siblings, as statistics.
    Stats,
    /// The number of keys that were sent to other clusters, or repaired.
    Sent,
    /// The number of keys that were removed.
    Removed,
    /// Buckets.
    Buckets,
}

/// A fold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::api::http) struct Fold {
    pub(super) told: Told,
    /// The bucket of the fold. `None` means all buckets.
    pub(super) bucket: Option<BucketName>,
    /// The last part of the path: a number or a size.
    pub(super) argument: Bytes,
}

impl Fold {
    /// The fold for a path, if there is one.
    pub(super) fn of(segments: &[&str]) -> Option<Self> {
        let (first, rest) = segments.split_first()?;
        let of_all = |told, argument: &str| Some(Self { told, bucket: None, argument: decoded(argument) });
        match (*first, rest) {
            ("cachedtrees", ["nvals", n_val, "root"]) => return of_all(Told::Root, n_val),
            ("cachedtrees", ["nvals", n_val, "branch"]) => return of_all(Told::Branches, n_val),
            ("cachedtrees", ["nvals", n_val, "keysclocks"]) => return of_all(Told::Clocks, n_val),
            ("aaebucketlist", []) => return of_all(Told::Buckets, ""),
            _ => {}
        }
        let (bucket_type, rest) = match rest {
            ["types", bucket_type, rest @ ..] => (Some(decoded(bucket_type)), rest),
            rest => (None, rest),
        };
        let ["buckets", bucket, rest @ ..] = rest else { return None };
        let (told, argument) = match (*first, rest) {
            ("rangetrees", ["trees", size]) => (Told::Tree, *size),
            ("rangetrees", ["keysclocks"]) => (Told::ClocksOfBucket, ""),
            ("rangerepl", ["queuename", name]) => (Told::Sent, *name),
            ("rangerepair", []) => (Told::Sent, ""),
            ("siblings", ["counts", count]) => (Told::Siblings, *count),
            ("objectsizes", ["sizes", size]) => (Told::Sizes, *size),
            ("objectstats", []) => (Told::Stats, ""),
            ("tombs", []) => (Told::Tombs, ""),
            ("reap" | "erase", []) => (Told::Removed, ""),
            _ => return None,
        };
        let bucket = BucketName::new(bucket_type, decoded(bucket));
        Some(Self { told, bucket: Some(bucket), argument: decoded(argument) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_name_folds() {
        for (path, told, bucket, argument) in [
            ("cachedtrees/nvals/3/root", Told::Root, None, "3"),
            ("rangetrees/buckets/b/trees/small", Told::Tree, Some("default"), "small"),
            ("rangetrees/types/t/buckets/b/keysclocks", Told::ClocksOfBucket, Some("t"), ""),
            ("siblings/buckets/b/counts/2", Told::Siblings, Some("default"), "2"),
            ("erase/types/t/buckets/b", Told::Removed, Some("t"), ""),
            ("aaebucketlist", Told::Buckets, None, ""),
        ] {
            let bucket = bucket.map(|name| BucketName { bucket_type: name.into(), bucket: "b".into() });
            let segments: Vec<_> = path.split('/').collect();
            assert_eq!(Fold::of(&segments), Some(Fold { told, bucket, argument: argument.into() }), "{path}");
        }
        for path in [
            "",
            "cachedtrees",
            "cachedtrees/nvals/3",
            "siblings/buckets/b",
            "erase",
            "erase/buckets",
            "erase/buckets/b/c",
        ] {
            assert_eq!(Fold::of(&path.split('/').collect::<Vec<_>>()), None, "{path}");
        }
    }
}
