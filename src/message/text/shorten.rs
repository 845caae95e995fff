//! A request in one short line, without its password.

use bytes::Bytes;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, Value};

use super::schema::descriptor;
use super::{AnyMessage, DEPTH_MAX};
use crate::message::code::Code;
use crate::message::fields::Field;
use crate::message::map_op::MapOpLayout;

const VALUE_BYTES_MAX: usize = 100;
/// Each field takes memory when it is decoded, an unknown one too.
const FIELDS_MAX: usize = 2_000;

/// The fields of a request, with its long values cut. Time and memory are bounded, whatever the payload has.
pub(crate) fn shortened(code: u8, payload: &Bytes, assumed: MapOpLayout) -> String {
    let size_bytes = payload.len();
    let has_few = |layout| {
        let (message, mut left) = (Code::from_number(code).and_then(|code| descriptor(code, layout)), FIELDS_MAX);
        message.and_then(|message| count(&message, payload, DEPTH_MAX, &mut left)).is_some()
    };
    let unshown = || format!("({size_bytes} bytes, which are malformed or have too many fields)");
    // The layout that the bytes show is not known yet.
    if ![MapOpLayout::Released, MapOpLayout::Preview].into_iter().all(has_few) {
        return unshown();
    }
    match AnyMessage::decode(code, payload, assumed) {
        Ok(AnyMessage { mut fields, .. }) => {
            fields.clear_field_by_name("password");
            shorten(&mut fields);
            fields.to_text_format()
        }
        Err(_) => unshown(),
    }
}

/// Takes the fields of a message from `left`, nested ones too. `None` if they are more, or malformed.
fn count(message: &MessageDescriptor, mut payload: &[u8], depth_left: usize, left: &mut usize) -> Option<()> {
    while !payload.is_empty() {
        let field = Field::take(&mut payload).ok().filter(|field| !field.is_group())?;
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
