//! Decodes `DtUpdateReq` and `DtFetchReq`. Slicing the names and the map operation directly out of the frame takes half
//! the time of the generated decoder, which handles all other fields.

use bytes::Bytes;
use prost::{DecodeError, Message};

use super::fields::Field;
use super::generated::extended::DtUpdateReq;
use super::generated::{DtFetchReq, DtOp};

pub(super) fn decode(frame: &Bytes) -> Result<Box<DtUpdateReq>, DecodeError> {
    let (mut request, mut rest) = (Box::<DtUpdateReq>::default(), &frame[..]);
    while !rest.is_empty() {
        let (field, encoded) = Field::take_with_encoding(&mut rest)?;
        match field.number {
            1 => request.bucket = Some(frame.slice_ref(field.bytes()?)),
            2 => request.key = Some(frame.slice_ref(field.bytes()?)),
            3 => request.r#type = Some(frame.slice_ref(field.bytes()?)),
            5 => merge_op(request.op.get_or_insert_default(), frame, field.bytes()?)?,
            _ => request.merge(frame.slice_ref(encoded))?,
        }
    }
    Ok(request)
}

#[inline]
pub(super) fn decode_fetch(frame: &Bytes) -> Result<DtFetchReq, DecodeError> {
    let (mut request, mut rest) = (DtFetchReq::default(), &frame[..]);
    while !rest.is_empty() {
        let (field, encoded) = Field::take_with_encoding(&mut rest)?;
        match field.number {
            1 => request.bucket = Some(frame.slice_ref(field.bytes()?)),
            2 => request.key = Some(frame.slice_ref(field.bytes()?)),
            3 => request.r#type = Some(frame.slice_ref(field.bytes()?)),
            _ => request.merge(frame.slice_ref(encoded))?,
        }
    }
    Ok(request)
}

fn merge_op(op: &mut DtOp, frame: &Bytes, mut rest: &[u8]) -> Result<(), DecodeError> {
    while !rest.is_empty() {
        let (field, encoded) = Field::take_with_encoding(&mut rest)?;
        match field.number {
            3 => op.map_op.get_or_insert_default().merge_part(frame, field.bytes()?)?,
            _ => op.merge(frame.slice_ref(encoded))?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use prost::encoding::{bytes, uint64};

    use super::*;

    /// Nested fields, of which many are repeated, unknown, mistyped or broken.
    fn message(likely_numbers: &[u32]) -> BoxedStrategy<Vec<u8>> {
        let Some((&likely, inner)) = likely_numbers.split_first() else { return vec(any::<u8>(), 0..140).boxed() };
        let field =
            (prop_oneof![Just(likely), 1..16_u32], 0..10, message(inner)).prop_map(|(number, kind, content)| {
                let mut encoded = Vec::new();
                match kind {
                    0 => encoded = content,
                    1 => uint64::encode(number, &(content.len() as u64), &mut encoded),
                    _ => bytes::encode(number, &content, &mut encoded),
                }
                encoded
            });
        vec(field, 0..3).prop_map(|fields| fields.concat()).boxed()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn the_result_equals_that_of_the_generated_decoder(frame in message(&[5, 3, 2]).prop_map(Bytes::from)) {
            prop_assert_eq!(decode(&frame).ok().map(|request| *request), DtUpdateReq::decode(frame).ok());
        }
    }
}
