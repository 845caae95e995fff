//! Variable-length integers as in protobuf, of up to 128 bits. Numbers below 128 take the inlined path.

use crate::domain::dot::Time;

#[inline(always)]
pub(crate) fn put_varint(out: &mut Vec<u8>, number: u128) {
    if number < 0x80 { out.push(number as u8) } else { put_long(out, number) }
}

fn put_long(out: &mut Vec<u8>, mut number: u128) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// `None` if the number is incomplete, or does not fit into its type.
#[inline(always)]
pub(crate) fn take_varint<T: From<u8> + TryFrom<u128>>(bytes: &mut &[u8]) -> Option<T> {
    let number;
    (number, *bytes) = match **bytes {
        [small @ ..0x80, ref rest @ ..] => (small.into(), rest),
        [low, high @ ..0x80, ref rest @ ..] => {
            ((u128::from(high) << 7 | u128::from(low & 0x7f)).try_into().ok()?, rest)
        }
        _ => split_long(bytes).and_then(|(number, rest)| Some((number.try_into().ok()?, rest)))?,
    };
    Some(number)
}

#[inline(never)]
fn split_long(bytes: &[u8]) -> Option<(u128, &[u8])> {
    let (digits, rest) = bytes.split_at_checked(1 + bytes.iter().position(|&byte| byte < 0x80)?)?;
    let append = |number: u128, byte: &u8| Some(number.checked_mul(0x80)? | u128::from(byte & 0x7f));
    Some((digits.iter().try_rfold(0, append)?, rest))
}

/// Appends bytes after their length.
#[inline(always)]
pub(crate) fn put_string(out: &mut Vec<u8>, string: &[u8]) {
    put_varint(out, string.len() as u128);
    out.extend_from_slice(string);
}

#[inline(always)]
pub(crate) fn take_string<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_varint(bytes)?;
    let (string, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some(string)
}

/// The difference of two times, with its sign in the lowest bit.
#[inline(always)]
pub(crate) fn time_offset(base: Time, time: Time) -> u64 {
    let difference = time.0.wrapping_sub(base.0).cast_signed();
    ((difference << 1) ^ (difference >> 63)).cast_unsigned()
}

#[inline(always)]
pub(crate) fn time_at(base: Time, offset: u64) -> Time {
    Time(base.0.wrapping_add((offset >> 1) ^ (offset & 1).wrapping_neg()))
}
