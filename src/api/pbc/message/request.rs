//! The requests that Ombak serves, and their encoding.

use bytes::Bytes;

use super::code::{Code, Direction};
use super::error::MessageError;
use super::generated::*;
use super::payload::{decode_optional, decode_required, encode};
use super::update;

/// A request that Ombak serves.
///
/// Fields of type `bytes` are slices of the frame. Large messages are boxed, because a request is moved several times.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    Ping,
    GetClientId,
    SetClientId(RpbSetClientIdReq),
    GetServerInfo,
    StartTls,
    /// The server decodes this only during a login, with `decode_login`.
    Auth(RpbAuthReq),

    DtFetch(DtFetchReq),
    DtUpdate(Box<DtUpdateReq>),
    CounterGet(RpbCounterGetReq),
    CounterUpdate(RpbCounterUpdateReq),

    Get(RpbGetReq),
    Put(Box<RpbPutReq>),
    Delete(RpbDelReq),
    ListBuckets(RpbListBucketsReq),
    ListKeys(RpbListKeysReq),
    MapReduce(RpbMapRedReq),
    Index(Box<RpbIndexReq>),
    CsBucket(Box<RpbCsBucketReq>),

    GetBucket(RpbGetBucketReq),
    SetBucket(Box<RpbSetBucketReq>),
    ResetBucket(RpbResetBucketReq),
    GetBucketType(RpbGetBucketTypeReq),
    SetBucketType(Box<RpbSetBucketTypeReq>),
    Preflist(RpbGetBucketKeyPreflistReq),

    Search(Box<RpbSearchQueryReq>),
    GetSearchIndex(RpbYokozunaIndexGetReq),
    PutSearchIndex(RpbYokozunaIndexPutReq),
    DeleteSearchIndex(RpbYokozunaIndexDeleteReq),
    GetSchema(RpbYokozunaSchemaGetReq),
    PutSchema(RpbYokozunaSchemaPutReq),
}

/// The names in a request. Each is `None` if the request does not have it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place<'a> {
    /// The bucket type. `None` means the default type.
    pub bucket_type: Option<&'a Bytes>,
    pub bucket: Option<&'a Bytes>,
    pub key: Option<&'a Bytes>,
}

impl Request {
    /// Decodes a payload. As in Riak, required fields may be missing, so the handlers check for them. The payload of a
    /// request without fields is ignored.
    pub fn decode(code: Code, payload: &Bytes) -> Result<Self, MessageError> {
        // If a fast decoder fails, the generated one names the malformed field.
        match code {
            Code::DtFetchReq
                if !payload.is_empty()
                    && let Ok(request) = update::decode_fetch(payload) =>
            {
                Ok(Self::DtFetch(request))
            }
            Code::DtUpdateReq
                if !payload.is_empty()
                    && let Ok(request) = update::decode(payload) =>
            {
                Ok(Self::DtUpdate(request))
            }
            _ => Self::decode_generated(code, payload.clone()),
        }
    }

    fn decode_generated(code: Code, payload: Bytes) -> Result<Self, MessageError> {
        Ok(match code {
            Code::RpbPingReq => Self::Ping,
            Code::RpbGetClientIdReq => Self::GetClientId,
            Code::RpbSetClientIdReq => Self::SetClientId(decode_required(code, payload)?),
            Code::RpbGetServerInfoReq => Self::GetServerInfo,
            Code::RpbStartTls => Self::StartTls,

            Code::DtFetchReq => Self::DtFetch(decode_required(code, payload)?),
            Code::DtUpdateReq => Self::DtUpdate(decode_required(code, payload)?),
            Code::RpbCounterGetReq => Self::CounterGet(decode_required(code, payload)?),
            Code::RpbCounterUpdateReq => Self::CounterUpdate(decode_required(code, payload)?),

            Code::RpbGetReq => Self::Get(decode_required(code, payload)?),
            Code::RpbPutReq => Self::Put(decode_required(code, payload)?),
            Code::RpbDelReq => Self::Delete(decode_required(code, payload)?),
            Code::RpbListBucketsReq => Self::ListBuckets(decode_optional(code, payload)?),
            Code::RpbListKeysReq => Self::ListKeys(decode_required(code, payload)?),
            Code::RpbMapRedReq => Self::MapReduce(decode_required(code, payload)?),
            Code::RpbIndexReq => Self::Index(decode_required(code, payload)?),
            Code::RpbCSBucketReq => Self::CsBucket(decode_required(code, payload)?),

            Code::RpbGetBucketReq => Self::GetBucket(decode_required(code, payload)?),
            Code::RpbSetBucketReq => Self::SetBucket(decode_required(code, payload)?),
            Code::RpbResetBucketReq => Self::ResetBucket(decode_required(code, payload)?),
            Code::RpbGetBucketTypeReq => Self::GetBucketType(decode_required(code, payload)?),
            Code::RpbSetBucketTypeReq => Self::SetBucketType(decode_required(code, payload)?),
            Code::RpbGetBucketKeyPreflistReq => Self::Preflist(decode_required(code, payload)?),

            Code::RpbSearchQueryReq => Self::Search(decode_required(code, payload)?),
            Code::RpbYokozunaIndexGetReq => Self::GetSearchIndex(decode_optional(code, payload)?),
            Code::RpbYokozunaIndexPutReq => Self::PutSearchIndex(decode_required(code, payload)?),
            Code::RpbYokozunaIndexDeleteReq => Self::DeleteSearchIndex(decode_required(code, payload)?),
            Code::RpbYokozunaSchemaGetReq => Self::GetSchema(decode_required(code, payload)?),
            Code::RpbYokozunaSchemaPutReq => Self::PutSchema(decode_required(code, payload)?),

            _ if code.direction() == Direction::Reply => return Err(MessageError::NotARequest { code: code.number() }),
            _ => return Err(MessageError::UnknownCode { code: code.number() }),
        })
    }

    /// The message code of this request.
    pub fn code(&self) -> Code {
        match self {
            Self::Ping => Code::RpbPingReq,
            Self::GetClientId => Code::RpbGetClientIdReq,
            Self::SetClientId(_) => Code::RpbSetClientIdReq,
            Self::GetServerInfo => Code::RpbGetServerInfoReq,
            Self::Get(_) => Code::RpbGetReq,
            Self::Put(_) => Code::RpbPutReq,
            Self::Delete(_) => Code::RpbDelReq,
            Self::ListBuckets(_) => Code::RpbListBucketsReq,
            Self::ListKeys(_) => Code::RpbListKeysReq,
            Self::GetBucket(_) => Code::RpbGetBucketReq,
            Self::SetBucket(_) => Code::RpbSetBucketReq,
            Self::MapReduce(_) => Code::RpbMapRedReq,
            Self::Index(_) => Code::RpbIndexReq,
            Self::ResetBucket(_) => Code::RpbResetBucketReq,
            Self::GetBucketType(_) => Code::RpbGetBucketTypeReq,
            Self::SetBucketType(_) => Code::RpbSetBucketTypeReq,
            Self::Preflist(_) => Code::RpbGetBucketKeyPreflistReq,
            Self::CsBucket(_) => Code::RpbCSBucketReq,
            Self::CounterUpdate(_) => Code::RpbCounterUpdateReq,
            Self::CounterGet(_) => Code::RpbCounterGetReq,
            Self::DtFetch(_) => Code::DtFetchReq,
            Self::DtUpdate(_) => Code::DtUpdateReq,
            Self::Search(_) => Code::RpbSearchQueryReq,
            Self::GetSearchIndex(_) => Code::RpbYokozunaIndexGetReq,
            Self::PutSearchIndex(_) => Code::RpbYokozunaIndexPutReq,
            Self::DeleteSearchIndex(_) => Code::RpbYokozunaIndexDeleteReq,
            Self::GetSchema(_) => Code::RpbYokozunaSchemaGetReq,
            Self::PutSchema(_) => Code::RpbYokozunaSchemaPutReq,
            Self::Auth(_) => Code::RpbAuthReq,
            Self::StartTls => Code::RpbStartTls,
        }
    }

    /// Encodes the payload, without the code.
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Ping | Self::GetClientId | Self::GetServerInfo | Self::StartTls => Bytes::new(),
            Self::SetClientId(message) => encode(message),
            Self::Get(message) => encode(message),
            Self::Put(message) => encode(message),
            Self::Delete(message) => encode(message),
            Self::ListBuckets(message) => encode(message),
            Self::ListKeys(message) => encode(message),
            Self::GetBucket(message) => encode(message),
            Self::SetBucket(message) => encode(message),
            Self::MapReduce(message) => encode(message),
            Self::Index(message) => encode(message),
            Self::ResetBucket(message) => encode(message),
            Self::GetBucketType(message) => encode(message),
            Self::SetBucketType(message) => encode(message),
            Self::Preflist(message) => encode(message),
            Self::CsBucket(message) => encode(message),
            Self::CounterUpdate(message) => encode(message),
            Self::CounterGet(message) => encode(message),
            Self::DtFetch(message) => encode(message),
            Self::DtUpdate(message) => encode(message),
            Self::Search(message) => encode(message),
            Self::GetSearchIndex(message) => encode(message),
            Self::PutSearchIndex(message) => encode(message),
            Self::DeleteSearchIndex(message) => encode(message),
            Self::GetSchema(message) => encode(message),
            Self::PutSchema(message) => encode(message),
            Self::Auth(message) => encode(message),
        }
    }

    /// The bucket type, bucket and key that the request names.
    pub(crate) fn place(&self) -> Place<'_> {
        let (bucket_type, bucket, key) = match self {
            Self::DtFetch(message) => (&message.r#type, &message.bucket, &message.key),
            Self::DtUpdate(message) => (&message.r#type, &message.bucket, &message.key),
            Self::CounterGet(message) => (&None, &message.bucket, &message.key),
            Self::CounterUpdate(message) => (&None, &message.bucket, &message.key),
            Self::Get(message) => (&message.r#type, &message.bucket, &message.key),
            Self::Put(message) => (&message.r#type, &message.bucket, &message.key),
            Self::Delete(message) => (&message.r#type, &message.bucket, &message.key),
            Self::ListBuckets(message) => (&message.r#type, &None, &None),
            Self::ListKeys(message) => (&message.r#type, &message.bucket, &None),
            Self::Index(message) => (&message.r#type, &message.bucket, &None),
            Self::CsBucket(message) => (&message.r#type, &message.bucket, &None),
            Self::GetBucket(message) => (&message.r#type, &message.bucket, &None),
            Self::SetBucket(message) => (&message.r#type, &message.bucket, &None),
            Self::ResetBucket(message) => (&message.r#type, &message.bucket, &None),
            Self::GetBucketType(message) => (&message.r#type, &None, &None),
            Self::SetBucketType(message) => (&message.r#type, &None, &None),
            Self::Preflist(message) => (&message.r#type, &message.bucket, &message.key),
            Self::Ping
            | Self::GetClientId
            | Self::SetClientId(_)
            | Self::GetServerInfo
            | Self::StartTls
            | Self::Auth(_)
            | Self::MapReduce(_)
            | Self::Search(_)
            | Self::GetSearchIndex(_)
            | Self::PutSearchIndex(_)
            | Self::DeleteSearchIndex(_)
            | Self::GetSchema(_)
            | Self::PutSchema(_) => return Place::default(),
        };
        Place { bucket_type: bucket_type.as_ref(), bucket: bucket.as_ref(), key: key.as_ref() }
    }
}

/// Decodes the credentials that a client sends to log in.
pub(crate) fn decode_login(payload: Bytes) -> Result<RpbAuthReq, MessageError> {
    decode_required(Code::RpbAuthReq, payload)
}
