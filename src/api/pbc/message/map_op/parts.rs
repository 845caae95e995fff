//! Decodes the elements of a map operation. They borrow from the frame, and mean the same as the generated `MapField`
//! and `MapUpdate`, which are slower. Counters and sets outside a map use the same decoders.

use bytes::Bytes;
use prost::DecodeError;

use super::wire::MapOp;
use crate::api::pbc::message::fields::for_each;
use crate::api::pbc::message::generated::SetOp;

/// A `MapField`.
#[derive(Clone, Copy, Default)]
pub(super) struct FieldParts<'a> {
    pub(super) name: Option<&'a [u8]>,
    pub(super) kind: Option<i32>,
}

/// A `MapUpdate`.
#[derive(Default)]
pub(super) struct UpdateParts<'a> {
    pub(super) field: Option<FieldParts<'a>>,
    pub(super) increment: Option<Option<i64>>,
    pub(super) set_op: Option<SetOp>,
    pub(super) register: Option<&'a [u8]>,
    pub(super) flag: Option<i32>,
    pub(super) map_op: Option<Box<MapOp>>,
}

impl<'a> FieldParts<'a> {
    pub(super) fn decode(element: &'a [u8]) -> Result<Self, DecodeError> {
        let mut parts = Self::default();
        parts.merge(element).map(|()| parts)
    }

    #[inline]
    fn merge(&mut self, message: &'a [u8]) -> Result<(), DecodeError> {
        for_each(message, |field| {
            match field.number {
                1 => self.name = Some(field.bytes()?),
                2 => self.kind = Some(field.varint()? as i32),
                _ => {}
            }
            Ok(())
        })
    }
}

impl<'a> UpdateParts<'a> {
    /// Adds the fields of an element. As always in protobuf, a nested message that comes twice is merged.
    #[inline]
    pub(super) fn merge(&mut self, element: &'a Bytes) -> Result<(), DecodeError> {
        for_each(
            element,
            #[inline(always)]
            |field| match field.number {
                1 => self.field.get_or_insert_default().merge(field.bytes()?),
                2 => merge_counter(self.increment.get_or_insert_default(), field.bytes()?),
                3 => merge_set(self.set_op.get_or_insert_default(), element, field.bytes()?),
                4 => field.bytes().map(|value| self.register = Some(value)),
                5 => field.varint().map(|number| self.flag = Some(number as i32)),
                6 => self.map_op.get_or_insert_default().merge_part(element, field.bytes()?),
                _ => Ok(()),
            },
        )
    }
}

impl MapOp {
    /// Adds the elements of `message`, which is a part of `frame`.
    pub(in crate::api::pbc::message) fn merge_part(
        &mut self,
        frame: &Bytes,
        message: &[u8],
    ) -> Result<(), DecodeError> {
        for_each(message, |field| {
            let elements = match field.number {
                1 => &mut self.first,
                2 => &mut self.second,
                3 => &mut self.third,
                _ => return Ok(()),
            };
            field.bytes().map(|element| push(elements, frame.slice_ref(element)))
        })
    }
}

/// Allocating the first block directly takes half the instructions of growing an empty vector.
#[inline(always)]
fn push(list: &mut Vec<Bytes>, item: Bytes) {
    if list.capacity() == 0 {
        *list = Vec::with_capacity(4);
    }
    list.push(item);
}

fn merge_counter(increment: &mut Option<i64>, message: &[u8]) -> Result<(), DecodeError> {
    for_each(message, |field| match field.number {
        1 => field.varint().map(|zigzag| *increment = Some((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))),
        _ => Ok(()),
    })
}

/// Adds the members in `message`, which is a part of `frame`.
pub(in crate::api::pbc::message) fn merge_set(
    SetOp { adds, removes }: &mut SetOp,
    frame: &Bytes,
    message: &[u8],
) -> Result<(), DecodeError> {
    for_each(message, |field| match field.number {
        1 => field.bytes().map(|member| push(adds, frame.slice_ref(member))),
        2 => field.bytes().map(|member| push(removes, frame.slice_ref(member))),
        _ => Ok(()),
    })
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use prost::Message;
    use prost::encoding::{WireType, encode_key, encode_varint};

    use super::*;
    use crate::api::pbc::message::generated::{CounterOp, MapField, MapUpdate};

    fn delimited(number: u32, content: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        encode_key(number, WireType::LengthDelimited, &mut out);
        encode_varint(content.len() as u64, &mut out);
        [&out, content].concat()
    }

    fn varint(number: u32, value: u64) -> Vec<u8> {
        let mut out = Vec::new();
        prost::encoding::uint64::encode(number, &value, &mut out);
        out
    }

    /// Mostly sound updates, with repeated, unknown, mistyped and broken fields among them.
    fn element() -> impl Strategy<Value = Bytes> {
        let number = || prop_oneof![0..8_u64, any::<u64>()];
        let text = || prop_oneof![4 => vec(any::<u8>(), 0..4), 1 => vec(any::<u8>(), 126..131)];
        let strange = move || {
            prop_oneof![
                (1..40_u32, number()).prop_map(|(field, value)| varint(field, value)),
                (1..40_u32, text()).prop_map(|(field, text)| delimited(field, &text)),
                Just(vec![0x3d, 1, 2, 3, 4]),
                Just(vec![0x3b, 0x08, 1, 0x3c]),
                vec(any::<u8>(), 1..3),
            ]
        };
        let nested = move |field: u32, part: BoxedStrategy<Vec<u8>>| {
            vec(prop_oneof![9 => part, 1 => strange()], 0..3).prop_map(move |parts| delimited(field, &parts.concat()))
        };
        let texts = move |last: u32| (1..=last, text()).prop_map(|(field, text)| delimited(field, &text)).boxed();
        let numbers = move |field| number().prop_map(move |value| varint(field, value)).boxed();
        let part = prop_oneof![
            nested(1, prop_oneof![texts(1), numbers(2)].boxed()),
            nested(2, numbers(1)),
            nested(3, texts(2)),
            text().prop_map(|text| delimited(4, &text)),
            numbers(5),
            nested(6, texts(3)),
            strange(),
        ];
        vec(part, 0..6).prop_map(|parts| parts.concat().into())
    }

    fn generated_field(parts: FieldParts<'_>) -> MapField {
        MapField { name: parts.name.map(Bytes::copy_from_slice), r#type: parts.kind }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn elements_mean_the_same_as_to_the_generated_decoder(element in element()) {
            prop_assert_eq!(FieldParts::decode(&element).ok().map(generated_field), MapField::decode(element.clone()).ok());
            let mut parts = UpdateParts::default();
            let update = parts.merge(&element).ok().map(|()| MapUpdate {
                field: parts.field.map(generated_field),
                counter_op: parts.increment.map(|increment| CounterOp { increment }),
                set_op: parts.set_op,
                register_op: parts.register.map(Bytes::copy_from_slice),
                flag_op: parts.flag,
                map_op: parts.map_op.map(|nested| *nested),
            });
            prop_assert_eq!(update, MapUpdate::decode(element).ok());
        }
    }
}
