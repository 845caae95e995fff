//! The fields of `proto/` that the generated types lack. Programs build these with literals, so they cannot grow. Each type
//! here is decoded from the same bytes as the generated one, and is encoded behind it.

use bytes::Bytes;
use prost::Message;
use prost::encoding::bytes::encode;

use super::code::Code;
use super::generated::{RpbBucketProps, RpbGetBucketResp};
use super::payload::decode_any;
use super::value::EncodedReply;
use super::{MessageError, Reply, fields};

/// The field `idempotency_key` of `DtUpdateReq`.
const IDEMPOTENCY_KEY: u32 = 1000;

/// The idempotency key in the payload of a `DtUpdateReq`.
pub(crate) fn idempotency_key(payload: &Bytes) -> Result<Option<Bytes>, MessageError> {
    let mut key = None;
    let read = fields::for_each(payload, |field| {
        if field.number == IDEMPOTENCY_KEY {
            key = Some(field.bytes()?);
        }
        Ok(())
    });
    read.map_err(|error| MessageError::Malformed { code: Code::DtUpdateReq.number(), reason: error.into() })?;
    Ok(key.map(|key| payload.slice_ref(key)))
}

/// Appends an idempotency key to the payload of a `DtUpdateReq`.
pub(crate) fn with_idempotency_key(payload: Bytes, key: Option<&Bytes>) -> Bytes {
    let mut payload = Vec::from(payload);
    key.inspect(|key| encode(IDEMPOTENCY_KEY, *key, &mut payload));
    payload.into()
}

/// The rest of `RpbBucketProps`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LaterProps {
    #[prost(uint32, optional, tag = "30")]
    pub(crate) node_confirms: Option<u32>,
    #[prost(bytes = "bytes", optional, tag = "31")]
    pub(crate) sync_on_write: Option<Bytes>,
    #[prost(bool, optional, tag = "32")]
    pub(crate) aae_tree_exclude: Option<bool>,
}

/// The rest of `RpbSetBucketReq` and of `RpbSetBucketTypeReq`.
#[derive(Message)]
struct LaterSet {
    #[prost(message, optional, tag = "2")]
    props: Option<LaterProps>,
}

/// The rest of `RpbGetBucketResp`.
#[derive(Message)]
struct LaterGet {
    #[prost(message, optional, tag = "1")]
    props: Option<LaterProps>,
}

/// All fields of `RpbBucketProps`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Props(pub(crate) RpbBucketProps, pub(crate) LaterProps);

impl Props {
    /// Completes the properties of a request that sets them.
    pub(crate) fn of_request(props: Option<RpbBucketProps>, code: Code, payload: &Bytes) -> Result<Self, MessageError> {
        let later: LaterSet = decode_any(code, payload.clone())?;
        Ok(Self(props.unwrap_or_default(), later.props.unwrap_or_default()))
    }

    pub(crate) fn of_reply(reply: RpbGetBucketResp, payload: &Bytes) -> Result<Self, MessageError> {
        let later: LaterGet = decode_any(Code::RpbGetBucketResp, payload.clone())?;
        Ok(Self(reply.props, later.props.unwrap_or_default()))
    }

    pub(crate) fn into_reply(self) -> Reply {
        if self.1 == LaterProps::default() {
            return Reply::Bucket(Box::new(RpbGetBucketResp { props: self.0 }));
        }
        // Some clients do not merge a field that comes twice.
        let mut payload = Vec::new();
        encode(1, &self.encode(), &mut payload);
        Reply::Value(EncodedReply::whole(Code::RpbGetBucketResp, payload.into()))
    }

    pub(crate) fn encode(&self) -> Bytes {
        [self.0.encode_to_vec(), self.1.encode_to_vec()].concat().into()
    }

    pub(crate) fn decode(bytes: Bytes) -> Option<Self> {
        Some(Self(Message::decode(bytes.clone()).ok()?, Message::decode(bytes).ok()?))
    }
}
