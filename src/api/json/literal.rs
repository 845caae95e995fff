//! Parses values in the form in which reads return them. A set or map becomes the operation that builds it.

use std::collections::HashSet;
use std::str::FromStr;

use bytes::Bytes;

use super::shape::{self, Mismatch};
use super::{Dialect, field};
use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::datatype::{FieldOperation, FieldUpdate, MapOperation, SetOperation};
use crate::domain::tag::TypedValue;
use crate::support::erlang::Term;

pub(crate) fn number<T: FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// Reads a counter, which may be a string of digits.
pub(crate) fn counter(term: &Term) -> Result<i64, Mismatch> {
    let value = match term {
        Term::Binary(digits) => number(digits),
        _ => shape::integer(term).ok(),
    };
    Ok(value.ok_or("must be a 64-bit integer")?)
}

/// Reads a set member or a register. A number or a boolean is stored as its JSON text.
pub(crate) fn scalar(term: &Term) -> Result<Bytes, Mismatch> {
    match term {
        Term::Integer(number) => Ok(number.to_string().into()),
        Term::Atom(text) if text != "null" => Ok(text.clone()),
        _ => shape::bytes(term),
    }
}

pub(crate) fn set(value: &Term) -> Result<SetOperation, Mismatch> {
    Ok(SetOperation { adds: shape::list(value, scalar)?, removes: Vec::new() })
}

pub(crate) fn map(value: &Term, depth_left: usize) -> Result<MapOperation, Mismatch> {
    let depth_left = depth_left.checked_sub(1).ok_or("is nested deeper than the maximum map depth")?;
    let mut updates = Vec::new();
    shape::members(value, |name, value| {
        let field = field::parse(name, Dialect::Extended)
            .map_err(|error| format!("is not a valid field name: {}", error.fault));
        let FieldName { name, kind } = field?;
        let operation = match kind {
            FieldKind::Counter => FieldOperation::Counter(counter(value)?),
            FieldKind::Set => FieldOperation::Set(set(value)?),
            FieldKind::Register if value.is_atom("null") => FieldOperation::Register(None),
            FieldKind::Register => FieldOperation::Register(Some(scalar(value)?)),
            FieldKind::Flag => FieldOperation::Flag(shape::boolean(value)?),
            FieldKind::Map => FieldOperation::Map(map(value, depth_left)?),
        };
        updates.push(FieldUpdate { name, operation });
        Ok(())
    })?;
    Ok(MapOperation { updates, ..MapOperation::default() })
}

/// The libraries of release 0.6.0 write numbers and lists as the text of registers, which must not become strings.
/// Their requests have `final=true`, and either replace the map or remove the other kinds of each assigned name.
pub(crate) fn keep_library_types(map: &mut MapOperation, replaces_value: bool) {
    let cleared: HashSet<_> =
        map.removes.iter().filter(|field| field.kind == FieldKind::Map).map(|it| &it.name).collect();
    for FieldUpdate { name, operation } in &mut map.updates {
        match operation {
            FieldOperation::Register(Some(text)) if replaces_value || cleared.contains(name) => {
                *operation = FieldOperation::Typed(TypedValue { text: text.clone(), tag: None });
            }
            FieldOperation::Map(inner) => keep_library_types(inner, replaces_value),
            _ => {}
        }
    }
}
