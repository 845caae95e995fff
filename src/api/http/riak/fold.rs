//! The URLs of Riak's anti-entropy folds. Ombak does not implement them, and an empty result would be wrong.

use crate::api::http::request::decoded;
use crate::domain::key::BucketName;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::api::http) struct Fold {
    /// Whether the fold removes objects or tombstones.
    pub(super) deletes: bool,
    /// `None` means all buckets.
    pub(super) bucket: Option<BucketName>,
}

impl Fold {
    /// The fold for a path, if there is one.
    pub(super) fn of(segments: &[&str]) -> Option<Self> {
        let (name, bucket_type, bucket, rest) = match *segments {
            ["cachedtrees", "nvals", _, "root" | "branch" | "keysclocks"] | ["aaebucketlist"] => {
                return Some(Self { deletes: false, bucket: None });
            }
            [name, "types", bucket_type, "buckets", bucket, ref rest @ ..] => (name, Some(bucket_type), bucket, rest),
            [name, "buckets", bucket, ref rest @ ..] => (name, None, bucket, rest),
            _ => return None,
        };
        let deletes = match (name, rest) {
            ("reap" | "erase", []) => true,
            ("rangetrees", ["trees", _] | ["keysclocks"])
            | ("rangerepl", ["queuename", _])
            | ("siblings", ["counts", _])
            | ("objectsizes", ["sizes", _])
            | ("rangerepair" | "objectstats" | "tombs", []) => false,
            _ => return None,
        };
        Some(Self { deletes, bucket: Some(BucketName::new(bucket_type.map(decoded), decoded(bucket))) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_name_folds() {
        for (path, deletes, bucket) in [
            ("cachedtrees/nvals/3/root", false, None),
            ("rangetrees/buckets/b/trees/small", false, Some("default")),
            ("rangetrees/types/t/buckets/b/keysclocks", false, Some("t")),
            ("siblings/buckets/b/counts/2", false, Some("default")),
            ("erase/types/t/buckets/b", true, Some("t")),
            ("aaebucketlist", false, None),
        ] {
            let bucket = bucket.map(|name| BucketName { bucket_type: name.into(), bucket: "b".into() });
            let segments: Vec<_> = path.split('/').collect();
            assert_eq!(Fold::of(&segments), Some(Fold { deletes, bucket }), "{path}");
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
