//! Counts the elements of repeated fields before a payload is decoded. An element of two bytes on the wire takes up to
//! a hundred in memory.

use prost::DecodeError;

use super::code::{Code, Direction};
use super::error::MessageError;
use super::fields;
use super::generated::{Field, SCHEMA};

/// An element has at least a tag and a length.
const ELEMENT_BYTES_MIN: usize = 2;

/// Counts the elements of all repeated fields of a request, nested ones included, until there are more than `max`. A
/// payload that is too short for more than `few` is not read, and counts as the most that it can have.
///
/// # Errors
/// [`MessageError::Malformed`], if the payload is long enough for more than `max`. It must not be decoded then: the
/// decoder builds a field before it notices that the field is longer than the message around it.
pub(crate) fn count_elements(code: u8, payload: &[u8], few: usize, max: usize) -> Result<usize, MessageError> {
    let most = payload.len() / ELEMENT_BYTES_MIN;
    if most <= few.min(max) {
        return Ok(most);
    }
    let request = Code::from_number(code)
        .filter(|code| (code.is_served() || code.is_of_search()) && code.direction() != Direction::Reply);
    match request.and_then(|request| SCHEMA.iter().find(|(name, _)| *name == request.name())) {
        Some((_, fields)) => match count(fields, payload, max, 1) {
            Err(_) if most <= max => Ok(most),
            counted => counted.map_err(|error| MessageError::Malformed { code, reason: error.into() }),
        },
        None => Ok(0),
    }
}

/// Whether the payload of a `DtFetchResp` has more than `max` members. A field of a map counts as `field_weight` of them.
pub(crate) fn has_more_members(payload: &[u8], max: usize, field_weight: usize) -> bool {
    let reply = SCHEMA.iter().find(|(name, _)| *name == "DtFetchResp");
    let most = (payload.len() / ELEMENT_BYTES_MIN).saturating_mul(field_weight);
    most > max && reply.is_none_or(|(_, fields)| count(fields, payload, max, field_weight).unwrap_or(most) > max)
}

/// An element that is a message counts `message_weight` times.
fn count(fields: &'static [Field], payload: &[u8], max: usize, message_weight: usize) -> Result<usize, DecodeError> {
    let mut elements = 0;
    // Messages contain themselves only through repeated fields, so `max` bounds this stack too.
    let mut open = vec![(fields, payload)];
    while let Some((fields, rest)) = open.last_mut() {
        if fields.is_empty() || rest.is_empty() {
            open.pop();
            continue;
        }
        let field = fields::Field::take(rest)?;
        let Some(&(_, is_repeated, nested)) = fields.iter().find(|known| known.0 == field.number) else { continue };
        elements += usize::from(is_repeated) * nested.map_or(1, |_| message_weight);
        if elements > max {
            break;
        }
        if let (Some((_, fields)), Ok(message)) = (nested.and_then(|at| SCHEMA.get(at)), field.bytes()) {
            open.push((fields, message));
        }
    }
    Ok(elements)
}
