//! RpbPingReq.

use crate::api::pbc::message::Reply;

pub(in crate::api::pbc::service) fn ping() -> Reply {
    Reply::Ping
}
