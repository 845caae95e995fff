//! A request in one short line, without its password.

use bytes::Bytes;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, Value};

use super::schema::descriptor;
use super::utf8::unescape_utf8;
use super::{AnyMessage, DEPTH_MAX};
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::fields::Field;
use crate::api::pbc::message::map_op::MapOpLayout;

const VALUE_BYTES_MAX: usize = 100;
/// Each field takes memory when it is decoded, an unknown one too.
const FIELDS_MAX: usize = 2_000;
const FLAT_FIELDS_MAX: usize = 20;
const FLAT_BYTES_MAX: usize = 1_000;

/// The fields of a request, with its long values cut. Time and memory are bounded, whatever the payload has.
pub(crate) fn shortened(code: u8, payload: &Bytes, assumed: MapOpLayout) -> String {
    let message = |layout| Code::from_number(code).and_then(|code| descriptor(code, layout));
    let has_few =
        |layout| message(layout).is_some_and(|kind| count(&kind, payload, DEPTH_MAX, &mut { FIELDS_MAX }).is_some());
    let text = |payload: &Bytes| {
        let AnyMessage { mut fields, .. } = AnyMessage::decode(code, payload, assumed).ok()?;
        fields.clear_field_by_name("password");
        shorten(&mut fields);
        Some(unescape_utf8(&fields.to_text_format()))
    };
    // The layout that the bytes show is not known yet.
    let whole = [MapOpLayout::Released, MapOpLayout::Preview].into_iter().all(has_few).then(|| text(payload));
    whole.flatten().unwrap_or_else(|| {
        let names = message(assumed).and_then(|kind| text(&flat(&kind, payload))).unwrap_or_default();
        format!("{names} ... ({} bytes, not all shown)", payload.len()).trim_start().to_owned()
    })
}

/// Those of the first fields of a message that have no fields of their own, such as its bucket and key.
fn flat(message: &MessageDescriptor, mut payload: &[u8]) -> Bytes {
    let mut kept = Vec::new();
    for _ in 0..FLAT_FIELDS_MAX {
        let before = payload;
        let Ok(field) = Field::take(&mut payload) else { break };
        let (bytes, _) = before.split_at(before.len() - payload.len());
        let is_flat = message.get_field(field.number).is_some_and(|known| known.kind().as_message().is_none());
        if is_flat && bytes.len() <= FLAT_BYTES_MAX {
            kept.extend_from_slice(bytes);
        }
    }
    kept.into()
}

/// Subtracts the number of fields, including nested ones, from `left`. Returns `None` if there are too many.
fn count(message: &MessageDescriptor, mut payload: &[u8], depth_left: usize, left: &mut usize) -> Option<()> {
    while !payload.is_empty() {
        let remaining_bytes = payload.len();
        let Some(field) = Field::take(&mut payload).ok().filter(|field| !field.is_group()) else {
            // A valid `MapOp` can be malformed in the other layout. Assume the worst case of one field per byte.
            *left = left.checked_sub(remaining_bytes)?;
            break;
        };
        *left = left.checked_sub(1)?;
        let kind = message.get_field(field.number).map(|known| known.kind());
        if let (Some(Kind::Message(nested)), Ok(bytes)) = (kind, field.bytes()) {
            count(&nested, bytes, depth_left.checked_sub(1)?, left)?;
        }
    }
    Some(())
}

fn shorten(message: &mut DynamicMessage) {
    message.fields_mut().for_each(|(_, value)| shorten_value(value));
}

fn shorten_value(value: &mut Value) {
    match value {
        Value::Bytes(bytes) if bytes.len() > VALUE_BYTES_MAX => {
            let rest = format!("... ({} bytes)", bytes.len());
            *bytes = [&bytes.slice(..VALUE_BYTES_MAX)[..], rest.as_bytes()].concat().into();
        }
        Value::Message(nested) => shorten(nested),
        Value::List(items) => items.iter_mut().for_each(shorten_value),
        _ => {}
    }
}
