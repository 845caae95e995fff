//! Decodes requests within the limits on their elements.

use bytes::Bytes;

use super::refusal::PbcRefusal;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::{Request, count_elements};
use crate::domain::datatype::limits::LimitError;
use crate::engine::{Engine, EngineError, LARGE_ELEMENTS_MIN, Turn, decode_aside, text_elements};

/// Decodes a request. A request with many elements needs far more memory than its frame, so it first queues behind other
/// large requests. It occupies its share of that memory until `turn` is dropped.
pub(super) async fn decode(
    engine: &Engine,
    code: Code,
    payload: &Bytes,
    turn: &mut Turn,
) -> Result<Request, PbcRefusal> {
    let elements = decode_aside(payload.len(), || elements(engine, code, payload))?;
    *turn = engine.turn_to_decode(elements).await?;
    Ok(decode_aside(payload.len(), || Request::decode(code, payload))?)
}

/// Counts the elements of a request, unless it has so many that the engine would refuse it.
fn elements(engine: &Engine, code: Code, payload: &[u8]) -> Result<usize, PbcRefusal> {
    if code == Code::RpbMapRedReq {
        return Ok(text_elements(payload));
    }
    let is_update = code == Code::DtUpdateReq;
    let max = if is_update { engine.update_elements_max() } else { engine.metadata_limits().elements_max };
    let elements = count_elements(code.number(), payload, LARGE_ELEMENTS_MIN, max)?;
    if elements <= max {
        return Ok(elements);
    }
    Err(match code {
        Code::DtUpdateReq => EngineError::from(LimitError::Elements { max }).into(),
        Code::RpbPutReq => PbcRefusal::Metadata(LimitError::Elements { max }),
        _ => PbcRefusal::TooManyElements { max },
    })
}
