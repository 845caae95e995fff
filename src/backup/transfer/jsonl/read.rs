//! Reads the line of an object.

use std::collections::HashMap;
use std::time::SystemTime;

use bytes::Bytes;
use serde::de::IgnoredAny;

use super::values;
use crate::api::json::literal::{counter, map, set};
use crate::api::json::shape::{self, Mismatch};
use crate::api::json::{content, document};
use crate::domain::datatype::document::Rules;
use crate::domain::datatype::{DataType, FieldOperation, MapOperation, Operation};
use crate::domain::dot::Time;
use crate::domain::hll::{Form, Registers};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::replacement::Replacement;
use crate::domain::selection::LiveCells;
use crate::domain::tag::{Tag, TypedValue};
use crate::support::erlang::{Term, json};

/// The longest line, in bytes.
pub(crate) const LINE_BYTES_MAX: usize = 512 * 1024 * 1024;
/// The greatest number of parsed terms in a line. A member in base64 takes six.
const TERMS_MAX: usize = 10 * super::write::LINE_ELEMENTS_MAX;
/// The greatest `map_depth_max`, which the exporting server may have had.
const MAP_DEPTH_MAX: usize = 48;

const NAMES: &str =
    "bucket_type, bucket, key, siblings, type, value, types, document, registers, last_modified_us and continued";

/// Reads a line.
pub(crate) fn parse(line: &[u8]) -> Result<Replacement, Mismatch> {
    if line.trim_ascii_start().starts_with(b"[") {
        return Err(
            "starts with a JSON array, but each line must be a JSON object: convert the file with `jq -c '.[]'`".into(),
        );
    }
    // Riak's reader overlooks some mistakes, such as unknown escapes.
    serde_json::from_slice::<IgnoredAny>(line).map_err(|error| match error.is_eof() {
        true => "ends too early: the file is truncated, or the object spans several lines".to_owned(),
        false => format!("is not JSON: {}", error.to_string().replace("line 1 ", "")),
    })?;
    // Fractions keep their digits, so a register stores `1.50` unchanged.
    let term =
        json::parse_counting_all_keeping_floats(line, TERMS_MAX).map_err(|error| format!("cannot be read: {error}"))?;
    let (mut bucket_type, mut bucket, mut key, mut siblings) = (None, None, None, Vec::new());
    let (mut data_type, mut value, mut registers, mut is_continued) = (None, None, None, false);
    let (mut updated, mut types, mut document) = (None, None, None);
    shape::members(&term, |member, term| {
        match member {
            // Tools that treat the lines as a table give each of them all members.
            _ if term.is_atom("null") => {}
            b"bucket_type" => bucket_type = Some(shape::bytes(term)?),
            b"bucket" => bucket = Some(shape::bytes(term)?),
            b"key" => key = Some(shape::bytes(term)?),
            b"siblings" => siblings = values::siblings(term, line)?,
            b"type" if term.as_binary().is_some_and(|name| name == "object") => {}
            b"type" => {
                let named = term.as_binary().and_then(|name| DataType::from_name(name));
                data_type = Some(named.ok_or(
                    "must be counter, set, gset, hll, map or object; use `bucket_type` to specify a bucket type",
                )?);
            }
            b"value" => value = Some(term),
            b"types" => types = Some(map(term, MAP_DEPTH_MAX)?),
            b"document" => document = Some(document_operation(term)?),
            b"registers" => registers = Some(hll_registers(term)?),
            b"last_modified_us" => updated = Some(content::time(term)?),
            b"continued" => is_continued = shape::boolean(term)?,
            // `ombak get`, `ombak fetch` and `/v1` return these.
            b"vclock" | b"context" | b"etag" | b"expires_at" => {}
            b"deleted" if term.is_atom("false") => {}
            _ => return Err(format!("is unknown; the supported fields are {NAMES}").into()),
        }
        Ok(())
    })?;
    let bucket = BucketName::new(bucket_type, bucket.ok_or("has no `bucket`")?);
    let name = ObjectName { bucket, key: key.ok_or("has no `key`")? };
    data_type = data_type.or(document.as_ref().map(Operation::data_type));
    let mut operation = match (data_type, value) {
        (Some(DataType::Map), None) if document.is_some() && types.is_none() => document,
        _ if document.is_some() => {
            return Err("has a `document`, so it must be a map without `value` and `types`".into());
        }
        (Some(data_type), Some(value)) => {
            Some(operation(data_type, value).map_err(|mismatch| mismatch.within(b"value"))?)
        }
        (Some(_), None) => return Err("has a `type`, but no `value`".into()),
        (None, Some(_)) => {
            return Err(r#"has no `type`; to import a plain value, use "siblings": [{"value": ...}]"#.into());
        }
        (None, None) if siblings.iter().all(|sibling| sibling.deleted) => {
            return Err(
                "has neither a plain value nor a CRDT value: provide either `siblings`, or both `type` and `value`"
                    .into(),
            );
        }
        (None, None) => None,
    };
    match (&mut operation, types) {
        (Some(Operation::Map(map)), types) => {
            add_types(map, types.unwrap_or_default()).map_err(|mismatch| mismatch.within(b"types"))?;
        }
        (_, Some(_)) => return Err("has `types`, but is not a map".into()),
        _ => {}
    }
    if registers.is_some() != (data_type == Some(DataType::Hll)) {
        return Err("must have `registers` if its type is hll, and must not have `registers` otherwise".into());
    }
    if updated.is_some() && data_type.is_none() {
        return Err(
            "has `last_modified_us` but no `type`; for a plain object, set `last_modified_us` on each sibling".into()
        );
    }
    if is_continued
        && !(siblings.is_empty() && matches!(data_type, Some(DataType::Set | DataType::GSet | DataType::Map)))
    {
        return Err("is marked `continued`, so it must contain a set or a map and no siblings".into());
    }
    Ok(Replacement { name, siblings, operation, updated, registers, is_continued })
}

/// The operation that makes this value of an empty one.
fn operation(data_type: DataType, value: &Term) -> Result<Operation, Mismatch> {
    Ok(match data_type {
        DataType::Counter => Operation::Counter(counter(value)?),
        DataType::Set => Operation::Set(set(value)?),
        DataType::GSet => Operation::GSet(set(value)?.adds),
        // The estimate follows from the registers.
        DataType::Hll => counter(value).map(|_| Operation::Hll(Vec::new()))?,
        DataType::Map => Operation::Map(map(value, MAP_DEPTH_MAX)?),
    })
}

fn document_operation(document: &Term) -> Result<Operation, Mismatch> {
    let rules = Rules { now: Time::of(SystemTime::now()), ..Rules::default() };
    let lowered = document::patch(document, true, MAP_DEPTH_MAX)?.lower(&LiveCells::default(), rules);
    Ok(Operation::Map(lowered.map_err(|error| error.to_string())?.operation))
}

/// Gives the registers of a map their tags. `types` has the same fields, with the name of a tag in each register. The
/// text of any other register decides its type.
fn add_types(map: &mut MapOperation, types: MapOperation) -> Result<(), Mismatch> {
    let mut types: HashMap<_, _> = types.updates.into_iter().map(|update| (update.field(), update.operation)).collect();
    for update in &mut map.updates {
        let of_field = if types.is_empty() { None } else { types.remove(&update.field()) };
        let added = match (&mut update.operation, of_field) {
            (FieldOperation::Map(inner), Some(FieldOperation::Map(types))) => add_types(inner, types),
            (FieldOperation::Map(inner), _) => add_types(inner, MapOperation::default()),
            (FieldOperation::Register(Some(text)), name) => {
                let named = |name: FieldOperation| {
                    Tag::ALL.into_iter().find(|tag| name.assigned_text() == Some(tag.name().as_bytes()))
                };
                let tag = name.map(|name| named(name).ok_or("must be string, json, time or bytes".into())).transpose();
                let text = text.clone();
                tag.map(|tag| update.operation = FieldOperation::Typed(TypedValue { text, tag }))
            }
            _ => Ok(()),
        };
        added.map_err(|mismatch| mismatch.within(&update.name))?;
    }
    Ok(())
}

fn hll_registers(term: &Term) -> Result<Registers, Mismatch> {
    let (mut precision, mut packed) = (None, None::<(Form, Bytes)>);
    shape::members(term, |name, term| {
        match name {
            b"precision" => precision = u8::try_from(shape::integer(term)?).ok(),
            b"sparse" if packed.is_none() => packed = Some((Form::Sparse, shape::bytes(term)?)),
            b"dense" if packed.is_none() => packed = Some((Form::Dense, shape::bytes(term)?)),
            _ => {
                return Err(
                    "is not allowed here; `registers` must contain `precision` and either `sparse` or `dense`".into()
                );
            }
        }
        Ok(())
    })?;
    let registers = precision.zip(packed).and_then(|(bits, (form, packed))| Registers::from_packed(bits, form, packed));
    Ok(registers.ok_or("does not contain valid HyperLogLog registers")?)
}
