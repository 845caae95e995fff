//! Decodes requests within the limits on their elements.

use bytes::Bytes;

use super::refusal::Refusal;
use crate::domain::datatype::limits::LimitError;
use crate::engine::{Engine, EngineError};
use crate::message::code::Code;
use crate::message::{Request, has_more_elements};

/// Decodes a request, unless it has so many elements that the engine would refuse it.
pub(super) fn decode(engine: &Engine, code: u8, payload: &Bytes) -> Result<Request, Refusal> {
    let is_update = code == Code::DtUpdateReq.number();
    let max = if is_update { engine.update_elements_max() } else { engine.metadata_limits().elements_max };
    if !has_more_elements(code, payload, max)? {
        return Ok(Request::decode(code, payload.clone())?);
    }
    Err(match Code::from_number(code) {
        Some(Code::DtUpdateReq) => EngineError::from(LimitError::Elements { max }).into(),
        Some(Code::RpbPutReq) => Refusal::Metadata(LimitError::Elements { max }),
        _ => Refusal::TooManyElements { max },
    })
}
