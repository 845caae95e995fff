//! The names of map fields: `NAME_KIND`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::Dialect;
use super::error::{Fault, OperationError};
use crate::domain::cell::{FieldKind, FieldName};
use crate::support::erlang::print;

pub(super) const BASE64_PREFIX: &[u8] = b"base64:";

fn needs_base64(name: &[u8]) -> bool {
    name.starts_with(BASE64_PREFIX) || std::str::from_utf8(name).is_err()
}

/// Only the last suffix counts, so a register may be called `my_set`. Only names that [`text`] encodes are decoded. All
/// others stand for themselves, as in Riak.
pub(crate) fn parse(text: &[u8], dialect: Dialect) -> Result<FieldName, OperationError> {
    let found = FieldKind::ALL.into_iter().find_map(|kind| Some((text.strip_suffix(kind.suffix().as_bytes())?, kind)));
    let (name, kind) = found.ok_or_else(|| Fault::FieldName(print::text(text)))?;
    let encoded = name.strip_prefix(BASE64_PREFIX).filter(|_| dialect != Dialect::Riak);
    let decoded = encoded.and_then(|encoded| BASE64.decode(encoded).ok()).filter(|name| needs_base64(name));
    Ok(FieldName { name: decoded.unwrap_or_else(|| name.to_vec()).into(), kind })
}

/// The name of a kind, such as `counter`.
pub(crate) fn kind_name(kind: FieldKind) -> &'static str {
    kind.suffix().trim_start_matches('_')
}

pub(crate) fn text(name: &[u8], kind: FieldKind, dialect: Dialect) -> Vec<u8> {
    let suffix = kind.suffix().as_bytes();
    if dialect != Dialect::Riak && needs_base64(name) {
        [BASE64_PREFIX, BASE64.encode(name).as_bytes(), suffix].concat()
    } else {
        [name, suffix].concat()
    }
}
