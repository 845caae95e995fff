//! The names of map fields: `NAME_KIND`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::Dialect;
use super::error::{Fault, OperationError};
use crate::domain::cell::{FieldKind, FieldName};
use crate::support::erlang::print;

const SUFFIXES: [(FieldKind, &[u8]); 5] = [
    (FieldKind::Counter, b"_counter"),
    (FieldKind::Set, b"_set"),
    (FieldKind::Register, b"_register"),
    (FieldKind::Flag, b"_flag"),
    (FieldKind::Map, b"_map"),
];

pub(super) const BASE64_PREFIX: &[u8] = b"base64:";

fn needs_base64(name: &[u8]) -> bool {
    name.starts_with(BASE64_PREFIX) || std::str::from_utf8(name).is_err()
}

/// Only the last suffix counts, so a register may be called `my_set`. Only names that [`text`] encodes are decoded. All
/// others stand for themselves, as in Riak.
pub(crate) fn parse(text: &[u8], dialect: Dialect) -> Result<FieldName, OperationError> {
    let found = SUFFIXES.iter().find_map(|&(kind, suffix)| Some((text.strip_suffix(suffix)?, kind)));
    let (name, kind) = found.ok_or_else(|| Fault::FieldName(print::text(text)))?;
    let encoded = name.strip_prefix(BASE64_PREFIX).filter(|_| dialect != Dialect::Riak);
    let decoded = encoded.and_then(|encoded| BASE64.decode(encoded).ok()).filter(|name| needs_base64(name));
    Ok(FieldName { name: decoded.unwrap_or_else(|| name.to_vec()).into(), kind })
}

fn suffix(kind: FieldKind) -> &'static [u8] {
    SUFFIXES.iter().find(|(of, _)| *of == kind).map_or(&[][..], |(_, suffix)| suffix)
}

/// The name of a kind, such as `counter`.
pub(crate) fn kind_name(kind: FieldKind) -> &'static str {
    std::str::from_utf8(suffix(kind)).unwrap_or_default().trim_start_matches('_')
}

pub(crate) fn text(name: &[u8], kind: FieldKind, dialect: Dialect) -> Vec<u8> {
    let suffix = suffix(kind);
    if dialect != Dialect::Riak && needs_base64(name) {
        [BASE64_PREFIX, BASE64.encode(name).as_bytes(), suffix].concat()
    } else {
        [name, suffix].concat()
    }
}
