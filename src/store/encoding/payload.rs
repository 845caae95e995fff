//! The encoding of the payloads of cells.

use bytes::{Buf, BufMut, Bytes};

use super::content_record;
use crate::domain::cell::{CounterShare, Element, Payload, RegisterValue};
use crate::domain::dot::Time;
use crate::domain::hll::{Form, Registers};
use crate::support::receipt::StoreError;

/// A register without a value is encoded as its time alone, in seven bytes. With a value, the time has eight bytes. So
/// the length tells whether there is a value. The times of the next two thousand years fit in seven bytes.
const UNVALUED_TIME_BYTES: usize = 7;

// The two formats of the registers of a HyperLogLog.
const HLL_SPARSE: u8 = 1;
const HLL_DENSE: u8 = 2;

/// The size of an encoded payload, in bytes.
#[inline(always)]
pub(crate) fn payload_bytes(payload: &Payload) -> usize {
    match payload {
        Payload::Mark => 0,
        Payload::Counter(_) => 32,
        Payload::Register(register) => register.value.as_ref().map_or(UNVALUED_TIME_BYTES, |value| 8 + value.len()),
        Payload::Hll(registers) => 2 + registers.packed().len(),
        Payload::Content(content) => 1 + content_record::size_bytes(content),
    }
}

/// Appends a payload.
#[inline(always)]
pub(crate) fn encode_payload(payload: &Payload, out: &mut impl BufMut) {
    // Most cells are marks.
    if !matches!(payload, Payload::Mark) {
        encode_any_payload(payload, out);
    }
}

fn encode_any_payload(payload: &Payload, out: &mut impl BufMut) {
    match payload {
        Payload::Mark => {}
        Payload::Counter(share) => {
            out.put_u128(share.incremented);
            out.put_u128(share.decremented);
        }
        Payload::Register(RegisterValue { assigned, value: None }) => out.put_uint(assigned.0, UNVALUED_TIME_BYTES),
        Payload::Register(RegisterValue { assigned, value: Some(value) }) => {
            out.put_u64(assigned.0);
            out.put_slice(value);
        }
        Payload::Hll(registers) => {
            out.put_u8(match registers.form() {
                Form::Sparse => HLL_SPARSE,
                Form::Dense => HLL_DENSE,
            });
            out.put_u8(registers.precision());
            out.put_slice(registers.packed());
        }
        Payload::Content(content) => {
            out.put_u8(u8::from(content.deleted));
            content_record::encode(content, out);
        }
    }
}

/// Decodes the payload of an element.
///
/// # Errors
/// When the bytes are not the payload of such an element.
#[inline]
pub(crate) fn decode_payload(element: &Element, value: Bytes) -> Result<Payload, StoreError> {
    try_decode_payload(element, value).ok_or(StoreError::Damaged { what: "cell payload" })
}

fn try_decode_payload(element: &Element, mut value: Bytes) -> Option<Payload> {
    Some(match element {
        Element::Presence | Element::Flag | Element::Member(_) => value.is_empty().then_some(Payload::Mark)?,
        Element::Counter => {
            let incremented = value.try_get_u128().ok()?;
            let decremented = value.try_get_u128().ok()?;
            if !value.is_empty() {
                return None;
            }
            Payload::Counter(CounterShare { incremented, decremented })
        }
        Element::Register if value.len() == UNVALUED_TIME_BYTES => {
            Payload::Register(RegisterValue { assigned: Time(value.get_uint(UNVALUED_TIME_BYTES)), value: None })
        }
        Element::Register => {
            let assigned = Time(value.try_get_u64().ok()?);
            Payload::Register(RegisterValue { assigned, value: Some(value) })
        }
        Element::Hll => {
            let form = match value.try_get_u8().ok()? {
                HLL_SPARSE => Form::Sparse,
                HLL_DENSE => Form::Dense,
                _ => return None,
            };
            let precision = value.try_get_u8().ok()?;
            Payload::Hll(Registers::from_packed(precision, form, value)?)
        }
        Element::Sibling(_) => {
            let deleted = take_bool(&mut value)?;
            Payload::Content(Box::new(content_record::decode(value, deleted)?))
        }
    })
}

/// Takes a byte that is 0 or 1.
pub(crate) fn take_bool(value: &mut impl Buf) -> Option<bool> {
    match value.try_get_u8().ok()? {
        0 => Some(false),
        1 => Some(true),
        _ => None,
    }
}
