//! The replies that Ombak sends.

use bytes::Bytes;

use super::code::Code;
use super::error::MessageError;
use super::generated::*;
use super::payload::{decode_optional, encode};
use super::value::EncodedReply;

/// A reply that Ombak sends. Listings and queries can have several.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// Code 0. It can answer any request.
    Error(RpbErrorResp),
    /// Code 2.
    Ping,
    /// Code 4.
    ClientId(RpbGetClientIdResp),
    /// Code 6.
    SetClientId,
    /// Code 8.
    ServerInfo(RpbGetServerInfoResp),
    /// Code 10.
    Get(RpbGetResp),
    /// Code 12.
    Put(RpbPutResp),
    /// Code 14.
    Delete,
    /// Code 16.
    ListBuckets(RpbListBucketsResp),
    /// Code 18.
    ListKeys(RpbListKeysResp),
    /// Code 20, for buckets and bucket types. Large replies are boxed, because every reply is moved several times.
    Bucket(Box<RpbGetBucketResp>),
    /// Code 22, for buckets and bucket types.
    SetBucket,
    /// Code 24.
    MapReduce(RpbMapRedResp),
    /// Code 26.
    Index(RpbIndexResp),
    /// Code 30.
    ResetBucket,
    /// Code 34.
    Preflist(RpbGetBucketKeyPreflistResp),
    /// Code 41.
    CsBucket(RpbCsBucketResp),
    /// Code 51.
    CounterUpdate(RpbCounterUpdateResp),
    /// Code 53.
    CounterGet(RpbCounterGetResp),
    /// Code 81.
    DtFetch(Box<DtFetchResp>),
    /// Code 83.
    DtUpdate(Box<DtUpdateResp>),
    /// A reply that is encoded already, such as the value of a data type.
    Value(EncodedReply),
    /// Code 254: the client has logged in.
    Auth,
    /// Code 255. The client may begin its handshake.
    StartTls,
}

impl Reply {
    /// The text, if this is an error.
    pub(crate) fn error_text(&self) -> Option<Bytes> {
        if let Self::Error(error) = self { Some(error.errmsg.clone()) } else { None }
    }

    /// The message code of this reply.
    pub fn code(&self) -> Code {
        match self {
            Reply::Error(_) => Code::RpbErrorResp,
            Reply::Ping => Code::RpbPingResp,
            Reply::ClientId(_) => Code::RpbGetClientIdResp,
            Reply::SetClientId => Code::RpbSetClientIdResp,
            Reply::ServerInfo(_) => Code::RpbGetServerInfoResp,
            Reply::Get(_) => Code::RpbGetResp,
            Reply::Put(_) => Code::RpbPutResp,
            Reply::Delete => Code::RpbDelResp,
            Reply::ListBuckets(_) => Code::RpbListBucketsResp,
            Reply::ListKeys(_) => Code::RpbListKeysResp,
            Reply::Bucket(_) => Code::RpbGetBucketResp,
            Reply::SetBucket => Code::RpbSetBucketResp,
            Reply::MapReduce(_) => Code::RpbMapRedResp,
            Reply::Index(_) => Code::RpbIndexResp,
            Reply::ResetBucket => Code::RpbResetBucketResp,
            Reply::Preflist(_) => Code::RpbGetBucketKeyPreflistResp,
            Reply::CsBucket(_) => Code::RpbCSBucketResp,
            Reply::CounterUpdate(_) => Code::RpbCounterUpdateResp,
            Reply::CounterGet(_) => Code::RpbCounterGetResp,
            Reply::DtFetch(_) => Code::DtFetchResp,
            Reply::DtUpdate(_) => Code::DtUpdateResp,
            Reply::Value(reply) => reply.code(),
            Reply::Auth => Code::RpbAuthResp,
            Reply::StartTls => Code::RpbStartTls,
        }
    }

    /// Encodes the payload, without the code.
    ///
    /// The time and the stack that this needs grow with the depth of a map. Most protobuf libraries refuse more than
    /// 100 nested messages.
    pub fn encode(&self) -> Bytes {
        match self {
            Reply::Ping
            | Reply::SetClientId
            | Reply::Delete
            | Reply::SetBucket
            | Reply::ResetBucket
            | Reply::Auth
            | Reply::StartTls => Bytes::new(),
            Reply::Error(message) => encode(message),
            Reply::ClientId(message) => encode(message),
            Reply::ServerInfo(message) => encode(message),
            Reply::Get(message) => encode(message),
            Reply::Put(message) => encode(message),
            Reply::ListBuckets(message) => encode(message),
            Reply::ListKeys(message) => encode(message),
            Reply::Bucket(message) => encode(message),
            Reply::MapReduce(message) => encode(message),
            Reply::Index(message) => encode(message),
            Reply::Preflist(message) => encode(message),
            Reply::CsBucket(message) => encode(message),
            Reply::CounterUpdate(message) => encode(message),
            Reply::CounterGet(message) => encode(message),
            Reply::DtFetch(message) => encode(message),
            Reply::DtUpdate(message) => encode(message),
            Reply::Value(reply) => reply.parts().concat().into(),
        }
    }

    /// Encodes the payload in two parts, so that a large value is not copied.
    pub fn encode_parts(&self) -> [Bytes; 2] {
        match self {
            Reply::Value(reply) => reply.parts(),
            other => [other.encode(), Bytes::new()],
        }
    }

    /// Decodes a reply, for clients. If the reply has no fields, its payload is ignored.
    ///
    /// # Errors
    /// - [`MessageError::UnknownCode`] when the code is not that of a reply that Ombak sends
    /// - [`MessageError::Malformed`] when the payload does not decode, or its maps are nested too deep
    pub fn decode(number: u8, payload: Bytes) -> Result<Reply, MessageError> {
        let unknown = MessageError::UnknownCode { code: number };
        let Some(code) = Code::from_number(number) else {
            return Err(unknown);
        };
        Ok(match code {
            Code::RpbErrorResp => Reply::Error(decode_optional(code, payload)?),
            Code::RpbPingResp => Reply::Ping,
            Code::RpbGetClientIdResp => Reply::ClientId(decode_optional(code, payload)?),
            Code::RpbSetClientIdResp => Reply::SetClientId,
            Code::RpbGetServerInfoResp => Reply::ServerInfo(decode_optional(code, payload)?),
            Code::RpbGetResp => Reply::Get(decode_optional(code, payload)?),
            Code::RpbPutResp => Reply::Put(decode_optional(code, payload)?),
            Code::RpbDelResp => Reply::Delete,
            Code::RpbListBucketsResp => Reply::ListBuckets(decode_optional(code, payload)?),
            Code::RpbListKeysResp => Reply::ListKeys(decode_optional(code, payload)?),
            Code::RpbGetBucketResp => Reply::Bucket(decode_optional(code, payload)?),
            Code::RpbSetBucketResp => Reply::SetBucket,
            Code::RpbMapRedResp => Reply::MapReduce(decode_optional(code, payload)?),
            Code::RpbIndexResp => Reply::Index(decode_optional(code, payload)?),
            Code::RpbResetBucketResp => Reply::ResetBucket,
            Code::RpbGetBucketKeyPreflistResp => Reply::Preflist(decode_optional(code, payload)?),
            Code::RpbCSBucketResp => Reply::CsBucket(decode_optional(code, payload)?),
            Code::RpbCounterUpdateResp => Reply::CounterUpdate(decode_optional(code, payload)?),
            Code::RpbCounterGetResp => Reply::CounterGet(decode_optional(code, payload)?),
            Code::DtFetchResp => Reply::DtFetch(decode_optional(code, payload)?),
            Code::DtUpdateResp => Reply::DtUpdate(decode_optional(code, payload)?),
            Code::RpbAuthResp => Reply::Auth,
            Code::RpbStartTls => Reply::StartTls,
            _ => return Err(unknown),
        })
    }
}
