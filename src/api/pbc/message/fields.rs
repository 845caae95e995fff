//! Reads the fields of an encoded protobuf message one by one, without a copy.

use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, check_wire_type, decode_key, decode_varint, skip_field};

/// A field of a message.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    pub(super) number: u32,
    wire_type: WireType,
    /// The value, if the field is a varint.
    varint: u64,
    /// The content, if the field has a length.
    bytes: &'a [u8],
}

impl<'a> Field<'a> {
    /// Takes the first field of a message.
    #[inline(always)]
    pub(super) fn take(message: &mut &'a [u8]) -> Result<Self, DecodeError> {
        const VARINT: u8 = WireType::Varint as u8;
        const LENGTH_DELIMITED: u8 = WireType::LengthDelimited as u8;
        // Nearly all keys, lengths and varints have one byte.
        if let [key @ 8..0x80, small @ ..0x80, ref rest @ ..] = **message {
            let (wire_type, parts) = match key & 7 {
                VARINT => (WireType::Varint, Some((&[][..], rest))),
                LENGTH_DELIMITED => (WireType::LengthDelimited, rest.split_at_checked(small.into())),
                _ => (WireType::Varint, None),
            };
            if let Some((bytes, rest)) = parts {
                *message = rest;
                return Ok(Self { number: u32::from(key >> 3), wire_type, varint: small.into(), bytes });
            }
        }
        // Most other fields are shorter than 16 KiB.
        if let [key @ 8..0x80, low @ 0x80..=0xff, high @ ..0x80, ref rest @ ..] = **message
            && key & 7 == LENGTH_DELIMITED
            && let Some((bytes, rest)) = rest.split_at_checked(usize::from(high) << 7 | usize::from(low & 0x7f))
        {
            *message = rest;
            return Ok(Self { number: u32::from(key >> 3), wire_type: WireType::LengthDelimited, varint: 0, bytes });
        }
        // A copy lets the compiler keep the caller's position in registers.
        let mut rest = *message;
        let field = Self::take_any(&mut rest);
        *message = rest;
        field
    }

    /// Like [`take`](Self::take), but also returns the encoded field, including its key.
    #[inline(always)]
    pub(super) fn take_with_encoding(message: &mut &'a [u8]) -> Result<(Self, &'a [u8]), DecodeError> {
        let before = *message;
        let field = Self::take(message)?;
        Ok((field, before.get(..before.len() - message.len()).unwrap_or_default()))
    }

    #[cold]
    fn take_any(message: &mut &'a [u8]) -> Result<Self, DecodeError> {
        let (number, wire_type) = decode_key(message)?;
        let mut value = *message;
        skip_field(wire_type, number, message, DecodeContext::default())?;
        let has_varint = matches!(wire_type, WireType::Varint | WireType::LengthDelimited);
        let varint = if has_varint { decode_varint(&mut value)? } else { 0 };
        let bytes = value.get(..value.len() - message.len()).unwrap_or_default();
        Ok(Self { number, wire_type, varint, bytes })
    }

    #[inline]
    pub(super) fn varint(self) -> Result<u64, DecodeError> {
        check_wire_type(WireType::Varint, self.wire_type).map(|()| self.varint)
    }

    /// Whether this is a group, which has further fields. No message of Riak has one.
    pub(super) fn is_group(self) -> bool {
        self.wire_type == WireType::StartGroup
    }

    /// The content of a field of bytes, or of a nested message.
    #[inline]
    pub(super) fn bytes(self) -> Result<&'a [u8], DecodeError> {
        check_wire_type(WireType::LengthDelimited, self.wire_type).map(|()| self.bytes)
    }
}

/// Visits all fields of a message.
#[inline(always)]
pub(super) fn for_each<'a>(
    mut message: &'a [u8],
    mut visit: impl FnMut(Field<'a>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    while !message.is_empty() {
        visit(Field::take(&mut message)?)?;
    }
    Ok(())
}
