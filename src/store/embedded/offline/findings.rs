//! Tells a person what a check or a repair finds.

use std::fmt::Write;

use bytes::Bytes;

use crate::store::embedded::tree::view::{Range, bound_key};
use crate::store::embedded::{row_key, row_value};

/// Follows a check or a repair.
pub(crate) trait Observer {
    /// A step begins, with about `total` units of work.
    fn begin(&self, step: &'static str, total: u64);
    /// Units of work are done.
    fn advance(&self, units: u64);
    /// Something is wrong. The line has no control characters.
    fn found(&self, line: &str);
}

/// The rows that people know by their names: the prefix, and the word for one of them.
fn named_rows() -> [(&'static [u8], &'static str); 3] {
    [(row_key::records(), "record"), (row_key::names(), "object"), (row_key::all_map_entries(), "Atomix key")]
}

/// What a row stands for. `None` if it is only a part of something.
pub(super) fn subject(row: &Bytes, value: &Bytes) -> Option<String> {
    let (_, kind) = named_rows().into_iter().find(|(prefix, _)| row.starts_with(prefix))?;
    let value = row_value::before_lacking(value).unwrap_or_else(|| value.clone());
    let key = row_value::open(row, value).map_or_else(|_| row.clone(), |(key, _)| key);
    Some(format!("{kind} {}", name(&key)))
}

/// What may have been in a range of rows, with a line for each kind.
pub(super) fn subjects_in(range: &Range) -> impl Iterator<Item = String> {
    named_rows().into_iter().filter(|(prefix, _)| range.meets(prefix)).map(|(prefix, kind)| {
        let name_of = |bound| bound_key(bound).filter(|key| key.starts_with(prefix)).map(place);
        match (name_of(&range.start), name_of(&range.end)) {
            (Some(start), Some(end)) => format!("{kind}s between {start} and {end}"),
            (Some(start), None) => format!("{kind}s from {start} on"),
            (None, Some(end)) => format!("{kind}s up to {end}"),
            (None, None) => format!("{kind}s of any name"),
        }
    })
}

/// The name at an end of a range. Atomix keys are in the order of their partitions first.
fn place(key: &[u8]) -> String {
    match row_key::parse_map_partition(key) {
        Ok(partition) if key.starts_with(row_key::all_map_entries()) => {
            format!("{} in partition {}", name(key), partition.number())
        }
        _ => name(key),
    }
}

/// The name in the whole key of a row.
pub(super) fn name(key: &[u8]) -> String {
    if let Ok(name) = row_key::parse_name(key) {
        let bucket = [&name.bucket.bucket_type[..], &name.bucket.bucket].join(&b'/');
        format!("{} {}", quoted(&bucket), quoted(&name.key))
    } else if let Ok(name) = row_key::parse_map_entry(key) {
        format!("{} {}", quoted(&name.map.parts().map(|part| &part[..]).join(&b'/')), quoted(&name.key))
    } else {
        quoted(key.get(1..).unwrap_or_default())
    }
}

fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        // A write to a string cannot fail.
        let _ = write!(text, "{}{}", chunk.valid().escape_debug(), chunk.invalid().escape_ascii());
    }
    text + "\""
}
