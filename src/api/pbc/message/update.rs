//! Decodes `DtUpdateReq` and `DtFetchReq`. Slicing the names and the set or map operation directly out of the frame
//! takes half the time of the generated decoder, which handles all other fields.

use bytes::Bytes;
use prost::{DecodeError, Message};

use super::fields::Field;
use super::generated::DtUpdateReq;
use super::generated::{DtFetchReq, DtOp};
use super::map_op::merge_set;

pub(super) fn decode(frame: &Bytes) -> Result<Box<DtUpdateReq>, DecodeError> {
    let mut request = Box::<DtUpdateReq>::default();
    merge(
        &mut *request,
        frame,
        frame,
        #[inline(always)]
        |request, field| match field.number {
            5 => merge_op(request.op.get_or_insert_default(), frame, field.bytes()?).map(|()| true),
            _ => take_name([&mut request.bucket, &mut request.key, &mut request.r#type], frame, field),
        },
    )?;
    Ok(request)
}

#[inline]
pub(super) fn decode_fetch(frame: &Bytes) -> Result<DtFetchReq, DecodeError> {
    let mut request = DtFetchReq::default();
    merge(
        &mut request,
        frame,
        frame,
        #[inline(always)]
        |request, field| take_name([&mut request.bucket, &mut request.key, &mut request.r#type], frame, field),
    )?;
    Ok(request)
}

fn merge_op(op: &mut DtOp, frame: &Bytes, encoded: &[u8]) -> Result<(), DecodeError> {
    merge(op, frame, encoded, |op, field| match field.number {
        2 => merge_set(op.set_op.get_or_insert_default(), frame, field.bytes()?).map(|()| true),
        3 => op.map_op.get_or_insert_default().merge_part(frame, field.bytes()?).map(|()| true),
        _ => Ok(false),
    })
}

/// Offers each field to `take`. If `take` returns false, the generated decoder gets the field.
#[inline(always)]
fn merge<M: Message>(
    message: &mut M,
    frame: &Bytes,
    mut rest: &[u8],
    take: impl Fn(&mut M, Field<'_>) -> Result<bool, DecodeError>,
) -> Result<(), DecodeError> {
    while !rest.is_empty() {
        let (field, encoded) = Field::take_with_encoding(&mut rest)?;
        if !take(message, field)? {
            message.merge(frame.slice_ref(encoded))?;
        }
    }
    Ok(())
}

/// Both requests have the object's names in fields 1 to 3.
#[inline(always)]
fn take_name(mut names: [&mut Option<Bytes>; 3], frame: &Bytes, field: Field<'_>) -> Result<bool, DecodeError> {
    let Some(name) = names.get_mut(field.number as usize - 1) else { return Ok(false) };
    **name = Some(frame.slice_ref(field.bytes()?));
    Ok(true)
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
        fn the_result_equals_that_of_the_generated_decoder(
            frame in prop_oneof![message(&[5, 1, 1]), message(&[5, 2, 1]), message(&[5, 2, 2]), message(&[5, 3, 2])],
        ) {
            let frame = Bytes::from(frame);
            prop_assert_eq!(decode(&frame).ok().map(|request| *request), DtUpdateReq::decode(frame).ok());
        }
    }
}
