//! The requests that the client sends. This type is public, so it cannot gain variants or fields. The server uses
//! `DecodedRequest` instead.

use bytes::Bytes;

use super::code::Code;
use super::generated::*;
use super::payload::encode;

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
