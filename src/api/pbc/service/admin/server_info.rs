//! RpbGetServerInfoReq: the version by which clients decide what they can use.

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::RpbGetServerInfoResp;
use crate::api::pbc::service::Service;

pub(in crate::api::pbc::service) fn server_info(service: &Service) -> Reply {
    Reply::ServerInfo(RpbGetServerInfoResp {
        node: Some(service.options.node_name.clone()),
        server_version: Some(service.options.server_version.clone()),
    })
}
