//! The codec of all services. It refuses messages that consist of very many empty elements, before it decodes them.
//! Each would take fifty times its size in memory.

use std::iter;
use std::marker::PhantomData;

use bytes::Buf;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic_prost::{ProstDecoder, ProstEncoder};

/// The number of fields that a message of any size may have.
const FIELDS_FREE: usize = 4096;
/// Each further field needs so many bytes of the message. No entry or key with a digest has fewer.
const FIELD_BYTES_MIN: usize = 8;

/// Encodes messages of type `T`, and decodes those of type `U`.
#[derive(Default)]
pub(super) struct BoundedCodec<T, U>(PhantomData<(T, U)>);

pub(super) struct BoundedDecoder<U>(ProstDecoder<U>);

impl<T: Message + 'static, U: Message + Default + 'static> Codec for BoundedCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = BoundedDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        BoundedDecoder(ProstDecoder::default())
    }
}

impl<U: Message + Default> Decoder for BoundedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        let size_bytes = message.remaining();
        let max = FIELDS_FREE + size_bytes / FIELD_BYTES_MIN;
        if size_bytes > max && fields(message.chunk()).nth(max).is_some() {
            return Err(Status::resource_exhausted(format!(
                "a message of {size_bytes} bytes is limited to {max} fields"
            )));
        }
        self.0.decode(message)
    }
}

/// The fields of a message, up to the first malformed one. No request has repeated fields in nested messages.
fn fields(mut rest: &[u8]) -> impl Iterator<Item = ()> {
    iter::from_fn(move || {
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()
    })
}
