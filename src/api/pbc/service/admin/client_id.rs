//! RpbGetClientIdReq and RpbSetClientIdReq: the client id of a connection, which has no effect.

use bytes::Bytes;

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::{RpbGetClientIdResp, RpbSetClientIdReq};
use crate::api::pbc::service::ClientState;
use crate::api::pbc::service::fields::required;
use crate::api::pbc::service::refusal::PbcRefusal;

/// The longest client id, in bytes. Each connection keeps one, outside of the memory budget. Riak's own have four bytes.
const CLIENT_ID_BYTES_MAX: usize = 64 * 1024;

pub(in crate::api::pbc::service) fn get(state: &ClientState) -> Reply {
    Reply::ClientId(RpbGetClientIdResp { client_id: state.client_id.clone() })
}

pub(in crate::api::pbc::service) fn set(
    state: &mut ClientState,
    request: RpbSetClientIdReq,
) -> Result<Reply, PbcRefusal> {
    let client_id = required(request.client_id);
    if client_id.len() > CLIENT_ID_BYTES_MAX {
        return Err(PbcRefusal::ClientIdTooLarge { bytes_max: CLIENT_ID_BYTES_MAX });
    }
    // A slice would keep the whole read buffer in memory.
    state.client_id = Bytes::copy_from_slice(&client_id);
    Ok(Reply::SetClientId)
}
