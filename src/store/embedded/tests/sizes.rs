//! Estimates of the disk space of buckets.

use super::super::bucket_sizes::estimate;
use super::*;

/// Writes sets, which are spread in these tests. Returns the bytes that this adds to the tables.
fn write(bench: &mut Bench, bucket: &str, objects: usize, members: &[u8]) -> u64 {
    let before = bench.tree.stored().size_bytes();
    add(bench, bucket, objects, members);
    bench.flush();
    bench.tree.stored().size_bytes() - before
}

fn add(bench: &mut Bench, bucket: &str, objects: usize, members: &[u8]) {
    let bucket = BucketName::new(None, bucket.to_owned().into());
    for number in 0..objects {
        let name = ObjectName { bucket: bucket.clone(), key: number.to_string().into() };
        bench.update(&name, None, &set("s"), members).unwrap();
    }
}

#[track_caller]
fn expect_sizes(bench: &Bench, skips_buckets: bool, expected: &[(&str, u64)]) {
    let usage = estimate(&bench.tree, &|| false).unwrap();
    assert_eq!(usage.skips_buckets, skips_buckets);
    for (bucket, true_bytes) in expected {
        let size = usage.buckets.iter().find(|size| size.bucket == format!("default/{bucket}"));
        let ratio = size.map_or(0, |size| size.bytes) as f64 / *true_bytes as f64;
        assert!((0.7..1.4).contains(&ratio), "{bucket} has {true_bytes} bytes: {usage:?}");
    }
}

#[test]
fn an_object_whose_header_is_in_several_runs_is_counted_once() {
    let mut bench = Bench::new();
    let members: Vec<u8> = (0..200).collect();
    let mut rewritten_bytes = write(&mut bench, "rewritten", 40, &members);
    let other_bytes = write(&mut bench, "other", 40, &members);
    for _ in 0..3 {
        rewritten_bytes += write(&mut bench, "rewritten", 40, &[]);
    }
    expect_sizes(&bench, false, &[("rewritten", rewritten_bytes), ("other", other_bytes)]);
}

#[test]
fn a_large_bucket_is_found_among_more_buckets_than_are_examined() {
    let mut bench = Bench::new();
    for number in 0..2000 {
        add(&mut bench, &format!("small {number}"), 1, &[]);
    }
    bench.flush();
    // Its name sorts last.
    let large_bytes = write(&mut bench, "the largest", 3000, &[1, 2, 3]);
    let blocks = || {
        let counts = bench.tree.table_counts();
        counts.blocks_read + counts.blocks_cached
    };
    let before = blocks();
    expect_sizes(&bench, true, &[("the largest", large_bytes)]);
    assert!(blocks() - before < 2000, "{} blocks were read", blocks() - before);
}

#[test]
fn buckets_that_are_only_in_memory_are_ranked() {
    let mut bench = Bench::new();
    add(&mut bench, "few members", 20, &[1]);
    add(&mut bench, "many members", 5, &Vec::from_iter(0..200));
    let usage = estimate(&bench.tree, &|| false).unwrap();
    let names: Vec<_> = usage.buckets.iter().map(|size| &size.bucket[..]).collect();
    assert_eq!(names, ["default/many members", "default/few members"]);
}
