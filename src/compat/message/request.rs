//! The methods of the public `Request` that the server no longer uses.

use bytes::Bytes;

use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::generated::RpbAuthReq;
use crate::api::pbc::message::payload::decode_required;
use crate::api::pbc::message::{DecodedRequest, MessageError, Place, Request, decode_login};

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
        let code = Code::from_number(number).filter(|code| code.is_served()).ok_or(unknown.clone())?;
        match code {
            // The public types of these messages lack the extension fields.
            Code::DtUpdateReq => decode_required(code, payload).map(Self::DtUpdate),
            Code::RpbSetBucketReq => decode_required(code, payload).map(Self::SetBucket),
            Code::RpbSetBucketTypeReq => decode_required(code, payload).map(Self::SetBucketType),
            _ => Self::from_decoded(DecodedRequest::decode(code, &payload)?).ok_or(unknown),
        }
    }

    fn from_decoded(request: DecodedRequest) -> Option<Self> {
        Some(match request {
            DecodedRequest::Ping => Self::Ping,
            DecodedRequest::GetClientId => Self::GetClientId,
            DecodedRequest::GetServerInfo => Self::GetServerInfo,
            DecodedRequest::StartTls => Self::StartTls,
            DecodedRequest::SetClientId(message) => Self::SetClientId(message),
            DecodedRequest::DtFetch(message) => Self::DtFetch(message),
            DecodedRequest::CounterGet(message) => Self::CounterGet(message),
            DecodedRequest::CounterUpdate(message) => Self::CounterUpdate(message),
            DecodedRequest::Get(message) => Self::Get(message),
            DecodedRequest::Put(message) => Self::Put(message),
            DecodedRequest::Delete(message) => Self::Delete(message),
            DecodedRequest::ListBuckets(message) => Self::ListBuckets(message),
            DecodedRequest::ListKeys(message) => Self::ListKeys(message),
            DecodedRequest::MapReduce(message) => Self::MapReduce(message),
            DecodedRequest::Index(message) => Self::Index(message),
            DecodedRequest::CsBucket(message) => Self::CsBucket(message),
            DecodedRequest::GetBucket(message) => Self::GetBucket(message),
            DecodedRequest::ResetBucket(message) => Self::ResetBucket(message),
            DecodedRequest::GetBucketType(message) => Self::GetBucketType(message),
            DecodedRequest::Preflist(message) => Self::Preflist(message),
            _ => return None,
        })
    }

    /// Decodes the login of a client.
    ///
    /// # Errors
    /// [`MessageError::Malformed`] when the payload does not decode.
    pub fn decode_auth(payload: Bytes) -> Result<RpbAuthReq, MessageError> {
        decode_login(payload)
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
}
