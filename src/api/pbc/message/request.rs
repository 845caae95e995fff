//! The requests that Ombak serves.

use bytes::Bytes;

use super::code::{Code, Direction};
use super::error::MessageError;
use super::generated::*;
use super::payload::{decode_any, decode_some, encode};

/// The names in a request. Each is `None` if the request does not have it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Place<'a> {
    /// The bucket type. `None` means the default type.
    pub bucket_type: Option<&'a Bytes>,
    /// The bucket.
    pub bucket: Option<&'a Bytes>,
    /// The key.
    pub key: Option<&'a Bytes>,
}

/// A request that Ombak serves. Large messages are boxed, because requests are moved often.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// Code 1.
    Ping,
    /// Code 3.
    GetClientId,
    /// Code 5.
    SetClientId(RpbSetClientIdReq),
    /// Code 7.
    GetServerInfo,
    /// Code 9.
    Get(RpbGetReq),
    /// Code 11.
    Put(Box<RpbPutReq>),
    /// Code 13.
    Delete(RpbDelReq),
    /// Code 15.
    ListBuckets(RpbListBucketsReq),
    /// Code 17.
    ListKeys(RpbListKeysReq),
    /// Code 19.
    GetBucket(RpbGetBucketReq),
    /// Code 21.
    SetBucket(Box<RpbSetBucketReq>),
    /// Code 23.
    MapReduce(RpbMapRedReq),
    /// Code 25.
    Index(Box<RpbIndexReq>),
    /// Code 29.
    ResetBucket(RpbResetBucketReq),
    /// Code 31, answered by [`Reply::Bucket`](super::Reply::Bucket).
    GetBucketType(RpbGetBucketTypeReq),
    /// Code 32, answered by [`Reply::SetBucket`](super::Reply::SetBucket).
    SetBucketType(Box<RpbSetBucketTypeReq>),
    /// Code 33.
    Preflist(RpbGetBucketKeyPreflistReq),
    /// Code 40.
    CsBucket(Box<RpbCsBucketReq>),
    /// Code 50.
    CounterUpdate(RpbCounterUpdateReq),
    /// Code 52.
    CounterGet(RpbCounterGetReq),
    /// Code 80.
    DtFetch(DtFetchReq),
    /// Code 82.
    DtUpdate(Box<DtUpdateReq>),
    /// Code 253. It is a request only until the client has logged in: see [`Request::decode_auth`].
    Auth(RpbAuthReq),
    /// Code 255.
    StartTls,
}

impl Request {
    /// Decodes a request. Its bytes fields are slices of the payload.
    ///
    /// Required fields may be missing, unless all fields are. If the request has no fields, its payload is ignored.
    ///
    /// # Errors
    /// - [`MessageError::UnknownCode`] when the code is not that of a request that Ombak serves
    /// - [`MessageError::NotARequest`] when the code is that of a reply
    /// - [`MessageError::Malformed`] when the payload does not decode. This includes a known field with a wrong wire
    ///   type, which Riak skips.
    pub fn decode(number: u8, payload: Bytes) -> Result<Request, MessageError> {
        let unknown = MessageError::UnknownCode { code: number };
        let Some(code) = Code::from_number(number) else {
            return Err(unknown);
        };
        Ok(match code {
            Code::RpbPingReq => Request::Ping,
            Code::RpbGetClientIdReq => Request::GetClientId,
            Code::RpbSetClientIdReq => Request::SetClientId(decode_some(code, payload)?),
            Code::RpbGetServerInfoReq => Request::GetServerInfo,
            Code::RpbGetReq => Request::Get(decode_some(code, payload)?),
            Code::RpbPutReq => Request::Put(decode_some(code, payload)?),
            Code::RpbDelReq => Request::Delete(decode_some(code, payload)?),
            // All fields of this request are optional.
            Code::RpbListBucketsReq => Request::ListBuckets(decode_any(code, payload)?),
            Code::RpbListKeysReq => Request::ListKeys(decode_some(code, payload)?),
            Code::RpbGetBucketReq => Request::GetBucket(decode_some(code, payload)?),
            Code::RpbSetBucketReq => Request::SetBucket(decode_some(code, payload)?),
            Code::RpbMapRedReq => Request::MapReduce(decode_some(code, payload)?),
            Code::RpbIndexReq => Request::Index(decode_some(code, payload)?),
            Code::RpbResetBucketReq => Request::ResetBucket(decode_some(code, payload)?),
            Code::RpbGetBucketTypeReq => Request::GetBucketType(decode_some(code, payload)?),
            Code::RpbSetBucketTypeReq => Request::SetBucketType(decode_some(code, payload)?),
            Code::RpbGetBucketKeyPreflistReq => Request::Preflist(decode_some(code, payload)?),
            Code::RpbCSBucketReq => Request::CsBucket(decode_some(code, payload)?),
            Code::RpbCounterUpdateReq => Request::CounterUpdate(decode_some(code, payload)?),
            Code::RpbCounterGetReq => Request::CounterGet(decode_some(code, payload)?),
            Code::DtFetchReq => Request::DtFetch(decode_some(code, payload)?),
            Code::DtUpdateReq => Request::DtUpdate(decode_some(code, payload)?),
            Code::RpbStartTls => Request::StartTls,
            reply if reply.is_served() && reply.direction() == Direction::Reply => {
                return Err(MessageError::NotARequest { code: number });
            }
            _ => return Err(unknown),
        })
    }

    /// Decodes the login of a client.
    ///
    /// # Errors
    /// [`MessageError::Malformed`] when the payload does not decode.
    pub fn decode_auth(payload: Bytes) -> Result<RpbAuthReq, MessageError> {
        decode_some(Code::RpbAuthReq, payload)
    }

    /// The message code of this request.
    pub fn code(&self) -> Code {
        match self {
            Request::Ping => Code::RpbPingReq,
            Request::GetClientId => Code::RpbGetClientIdReq,
            Request::SetClientId(_) => Code::RpbSetClientIdReq,
            Request::GetServerInfo => Code::RpbGetServerInfoReq,
            Request::Get(_) => Code::RpbGetReq,
            Request::Put(_) => Code::RpbPutReq,
            Request::Delete(_) => Code::RpbDelReq,
            Request::ListBuckets(_) => Code::RpbListBucketsReq,
            Request::ListKeys(_) => Code::RpbListKeysReq,
            Request::GetBucket(_) => Code::RpbGetBucketReq,
            Request::SetBucket(_) => Code::RpbSetBucketReq,
            Request::MapReduce(_) => Code::RpbMapRedReq,
            Request::Index(_) => Code::RpbIndexReq,
            Request::ResetBucket(_) => Code::RpbResetBucketReq,
            Request::GetBucketType(_) => Code::RpbGetBucketTypeReq,
            Request::SetBucketType(_) => Code::RpbSetBucketTypeReq,
            Request::Preflist(_) => Code::RpbGetBucketKeyPreflistReq,
            Request::CsBucket(_) => Code::RpbCSBucketReq,
            Request::CounterUpdate(_) => Code::RpbCounterUpdateReq,
            Request::CounterGet(_) => Code::RpbCounterGetReq,
            Request::DtFetch(_) => Code::DtFetchReq,
            Request::DtUpdate(_) => Code::DtUpdateReq,
            Request::Auth(_) => Code::RpbAuthReq,
            Request::StartTls => Code::RpbStartTls,
        }
    }

    /// The names in the request.
    pub fn place(&self) -> Place<'_> {
        static NONE: Option<Bytes> = None;
        let (bucket_type, bucket, key) = match self {
            Request::Ping
            | Request::GetClientId
            | Request::SetClientId(_)
            | Request::GetServerInfo
            | Request::MapReduce(_)
            | Request::Auth(_)
            | Request::StartTls => (&NONE, &NONE, &NONE),
            Request::Get(message) => (&message.r#type, &message.bucket, &message.key),
            Request::Put(message) => (&message.r#type, &message.bucket, &message.key),
            Request::Delete(message) => (&message.r#type, &message.bucket, &message.key),
            Request::ListBuckets(message) => (&message.r#type, &NONE, &NONE),
            Request::ListKeys(message) => (&message.r#type, &message.bucket, &NONE),
            Request::GetBucket(message) => (&message.r#type, &message.bucket, &NONE),
            Request::SetBucket(message) => (&message.r#type, &message.bucket, &NONE),
            Request::Index(message) => (&message.r#type, &message.bucket, &NONE),
            Request::ResetBucket(message) => (&message.r#type, &message.bucket, &NONE),
            Request::GetBucketType(message) => (&message.r#type, &NONE, &NONE),
            Request::SetBucketType(message) => (&message.r#type, &NONE, &NONE),
            Request::Preflist(message) => (&message.r#type, &message.bucket, &message.key),
            Request::CsBucket(message) => (&message.r#type, &message.bucket, &NONE),
            Request::CounterUpdate(message) => (&NONE, &message.bucket, &message.key),
            Request::CounterGet(message) => (&NONE, &message.bucket, &message.key),
            Request::DtFetch(message) => (&message.r#type, &message.bucket, &message.key),
            Request::DtUpdate(message) => (&message.r#type, &message.bucket, &message.key),
        };
        Place { bucket_type: bucket_type.as_ref(), bucket: bucket.as_ref(), key: key.as_ref() }
    }

    /// Encodes the payload, without the code.
    pub fn encode(&self) -> Bytes {
        match self {
            Request::Ping | Request::GetClientId | Request::GetServerInfo | Request::StartTls => Bytes::new(),
            Request::SetClientId(message) => encode(message),
            Request::Get(message) => encode(message),
            Request::Put(message) => encode(message),
            Request::Delete(message) => encode(message),
            Request::ListBuckets(message) => encode(message),
            Request::ListKeys(message) => encode(message),
            Request::GetBucket(message) => encode(message),
            Request::SetBucket(message) => encode(message),
            Request::MapReduce(message) => encode(message),
            Request::Index(message) => encode(message),
            Request::ResetBucket(message) => encode(message),
            Request::GetBucketType(message) => encode(message),
            Request::SetBucketType(message) => encode(message),
            Request::Preflist(message) => encode(message),
            Request::CsBucket(message) => encode(message),
            Request::CounterUpdate(message) => encode(message),
            Request::CounterGet(message) => encode(message),
            Request::DtFetch(message) => encode(message),
            Request::DtUpdate(message) => encode(message),
            Request::Auth(message) => encode(message),
        }
    }
}
