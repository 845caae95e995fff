//! The bytes of a dump: one that was kept, damaged ones, and ones that are written by hand.

use std::sync::LazyLock;

use ombak::internals::dump::{BlockWriter, DumpError, verify};

use super::restored;
use crate::dumps::*;
use crate::requests::{set, update_with};
use crate::support::{http_get, unhex};

/// `tests/fixtures/make_dump.sh` has made it.
pub fn fixture() -> &'static [u8] {
    static BYTES: LazyLock<Vec<u8>> = LazyLock::new(|| std::fs::read("tests/fixtures/v1.dump").unwrap());
    &BYTES
}

const PREAMBLE_BYTES: usize = 20;

#[track_caller]
fn refusal(dump: &[u8]) -> (usize, String) {
    match verify(dump, 1 << 20) {
        Err(DumpError::Unreadable { offset, reason }) => (offset as usize, reason),
        other => panic!("{other:?}"),
    }
}

/// A dump with a block for each record.
fn of_records(records: &[&str]) -> Vec<u8> {
    let mut dump = Vec::new();
    let mut blocks = BlockWriter::new(&mut dump).unwrap();
    for record in records.iter().map(|record| unhex(record)) {
        blocks.write(&[&[0x0a, record.len() as u8], &record[..]].concat()).unwrap();
    }
    dump
}

/// Where the preamble and each block begin, and where the dump ends.
fn boundaries(dump: &[u8]) -> Vec<usize> {
    let next = |&at: &usize| Some(at + 24 + u32::from_le_bytes(*dump.get(at + 8..)?.first_chunk()?) as usize);
    [0].into_iter().chain(std::iter::successors(Some(PREAMBLE_BYTES), next)).collect()
}

#[test]
fn the_dump_of_format_1_is_verified_and_restored() {
    let nowhere = tempfile::tempdir().unwrap();
    let printed = succeeded(restore(embedded(&nowhere.path().join("data")), fixture(), &["--verify"]));
    let counts = "objects: 8\nplain values: 3\ntombstones: 1\nmembers of sets: 402\nbucket types: 6\n\
                  buckets with properties: 1\nusers: 1\nkeys of Atomix maps: 1\n";
    assert!(printed.starts_with("The dump is sound\n") && printed.ends_with(counts), "{printed}");
    assert_eq!(std::fs::read_dir(&nowhere).unwrap().count(), 0);

    let (_dir, server) = restored(fixture());
    for (path, expected) in [
        ("/types/counters/buckets/b/datatypes/c", &[r#""value":5"#][..]),
        ("/types/hlls/buckets/b/datatypes/h", &[r#""value":2"#]),
        (
            "/types/maps/buckets/b/datatypes/m",
            &[r#""name_register":"Ann""#, r#""on_flag":true"#, r#"{"hits_counter":3}"#],
        ),
        ("/types/kept/buckets/b/keys/siblings", &["one", "two", "text/plain; charset=utf-8", "red", r#"riaktag="t""#]),
        ("/types/kept/buckets/b/index/n_int/2", &["siblings"]),
        ("/types/kept/props", &[r#""n_val":2"#]),
        ("/buckets/own/props", &[r#""n_val":1"#]),
        ("/buckets/b/keys/gone", &["not found"]),
        ("/buckets/b/keys/zeros", &[&"\0".repeat(600_000)]),
    ] {
        let accept = if path.ends_with("siblings") { "Accept: multipart/mixed" } else { "Accept: */*" };
        let (_, body) = http_get(server.http.unwrap(), path, &[accept]);
        assert!(expected.iter().all(|part| body.contains(part)), "{path}: {body}");
    }
    assert_eq!(members(&server, "large").0.len(), 400);
    assert!(server.printed(&["security", "print-grants", "ann"]).contains("riak_kv.get"));
    assert!(server.printed(&["map", "get", "users", "ann"]).contains("\"second\",\n  \"version\": 2"));
}

#[test]
fn cut_and_flipped_dumps_are_refused_with_the_place() {
    let boundaries = boundaries(fixture());
    assert!(boundaries.len() > 3, "there are several blocks");
    let spread = (0..100).map(|step| fixture().len() - 1 - step * fixture().len() / 100);
    let in_headers = boundaries.iter().flat_map(|&at| at..fixture().len().min(at + 24));
    for at in spread.chain(in_headers) {
        let (offset, reason) = refusal(&fixture()[..at]);
        assert!(offset == at && reason.contains("cut off"), "cut at {at}: {offset}, {reason}");
        let mut flipped = fixture().to_vec();
        flipped[at] ^= 1 << (at % 8);
        assert_eq!(Some(&refusal(&flipped).0), boundaries.iter().rfind(|begin| **begin <= at), "flipped at {at}");
    }
    assert_eq!(refusal(&[fixture(), b"\0"].concat()).0, fixture().len());
    assert!(verify(fixture(), 500_000).unwrap_err().to_string().contains("raise frame_size_bytes_max"));
}

const HEADER: &str = "0a00";
/// The key `k` in `sets/b`.
const OBJECT: &str = "220c 0a0473657473 120162 1a016b";
// Both cells are of the actor 0. The presence has the time 1, and the member `x` the time 2.
const PRESENCE: &str = "3204 1001 1a00";
const MEMBER: &str = "3205 1002 3a0178";
const MANIFEST: &str = "3a04 1801 2002";

#[test]
fn sound_blocks_with_wrong_records_or_in_a_wrong_order_are_refused() {
    for (records, fault) in [
        (&[OBJECT][..], "is not a header"),
        (&[HEADER, MEMBER], "out of order"),
        (&[HEADER, OBJECT, MEMBER, MANIFEST], "record counts do not match"),
        // An unknown kind of record, one of cell, a key without its partition, and the bucket type `t` without JSON.
        (&[HEADER, "7a00"], "later release"),
        (&[HEADER, OBJECT, "3202 7a00"], "later release"),
        (&[HEADER, "1202 0801"], "invalid"),
        (&[HEADER, "1a08 0a06747970652f74"], "invalid"),
    ] {
        let dump = of_records(records);
        let (offset, reason) = refusal(&dump);
        assert!(
            offset == boundaries(&dump)[records.len()] && reason.contains(fault),
            "{records:?}: {offset}, {reason}"
        );
    }
    let mut dump = of_records(&[HEADER, OBJECT, PRESENCE, MEMBER, MANIFEST]);
    let at = boundaries(&dump);
    dump[at[3]..at[5]].rotate_left(at[4] - at[3]);
    assert_eq!(refusal(&dump).0, at[3]);
}

/// Over Cassandra, a member may be added between the first page of its set and its own.
#[test]
fn a_member_that_is_later_than_the_presence_of_its_set_can_be_removed() {
    let (_dir, server) = restored(&of_records(&[HEADER, OBJECT, PRESENCE, MEMBER, MANIFEST]));
    let (found, context) = members(&server, "k");
    assert_eq!(found, ["x"]);
    done(&mut server.connect(), &update_with("sets", "k", set(&[], &["x"]), &context));
    assert_eq!(members(&server, "k").0, [""; 0]);
}
