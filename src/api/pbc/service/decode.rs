//! Decodes requests within the limits on their elements.

use bytes::Bytes;

use super::refusal::Refusal;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::{MessageError, Request, count_elements};
use crate::domain::datatype::limits::LimitError;
use crate::engine::{Engine, EngineError, LARGE_ELEMENTS_MIN, Turn, decode_aside, text_elements};

/// Decodes a request when it has its turn, which is left in `turn`.
pub(super) fn decode(
    engine: &Engine,
    code: u8,
    payload: &Bytes,
    turn: &mut Turn,
) -> impl Future<Output = Result<Request, Refusal>> {
    decode_with(engine, code, payload, turn, move || Request::decode(code, payload.clone()))
}

pub(super) async fn decode_with<R>(
    engine: &Engine,
    code: u8,
    payload: &Bytes,
    turn: &mut Turn,
    decode: impl FnOnce() -> Result<R, MessageError>,
) -> Result<R, Refusal> {
    let elements = decode_aside(payload.len(), || elements(engine, code, payload))?;
    *turn = engine.turn_to_decode(elements).await?;
    Ok(decode_aside(payload.len(), decode)?)
}

/// Counts the elements of a request, unless it has so many that the engine would refuse it.
fn elements(engine: &Engine, code: u8, payload: &[u8]) -> Result<usize, Refusal> {
    if code == Code::RpbMapRedReq.number() {
        return Ok(text_elements(payload));
    }
    let is_update = code == Code::DtUpdateReq.number();
    let max = if is_update { engine.update_elements_max() } else { engine.metadata_limits().elements_max };
    let elements = count_elements(code, payload, LARGE_ELEMENTS_MIN, max)?;
    if elements <= max {
        return Ok(elements);
    }
    Err(match Code::from_number(code) {
        Some(Code::DtUpdateReq) => EngineError::from(LimitError::Elements { max }).into(),
        Some(Code::RpbPutReq) => Refusal::Metadata(LimitError::Elements { max }),
        _ => Refusal::TooManyElements { max },
    })
}
