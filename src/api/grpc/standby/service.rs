//! `StandbyService`, with which a primary compares the keys of a standby with its own.

use std::collections::HashMap;

use tonic::{Request, Response, Status};

use crate::api::grpc::error::{read_status, status};
use crate::api::grpc::generated::ombak::standby::standby_service_server::StandbyService;
use crate::api::grpc::generated::ombak::standby::{
    AdoptRequest, AdoptResponse, FindMissingRequest, FindMissingResponse, KeyDigest, ListDigestsRequest,
    ListDigestsResponse, MapName as WireName,
};
use crate::api::grpc::header;
use crate::api::grpc::login::{permit_at, sender};
use crate::domain::atomix::{Digest, KeyState, MapKey, MapName, PageLimits, Partition};
use crate::engine::atomix::{Adopter, Maps};
use crate::security::{Permission, Place};

/// The limits of a page of keys. A page is smaller than the largest message.
pub(in crate::api::grpc) const KEY_PAGE: PageLimits = PageLimits { entries_max: 1000, size_bytes_max: 1024 * 1024 };

/// The greatest number of keys that a primary may ask for at once.
const KEYS_MAX: usize = 16 * KEY_PAGE.entries_max;

pub(in crate::api::grpc) struct StandbyServer {
    pub(in crate::api::grpc) maps: Maps,
}

impl StandbyServer {
    fn partition(&self, number: u32) -> Result<Partition, Status> {
        self.maps.partitions().get(number).ok_or_else(|| Status::not_found("there is no such partition"))
    }
}

/// A comparison covers all maps, so the permission must be on `any`.
fn permit<T>(request: &Request<T>) -> Result<(), Status> {
    permit_at(&sender(request.extensions())?, Permission::ATOMIX_BACKUP, Place::Any)
}

#[tonic::async_trait]
impl StandbyService for StandbyServer {
    async fn adopt(&self, request: Request<AdoptRequest>) -> Result<Response<AdoptResponse>, Status> {
        permit(&request)?;
        let AdoptRequest { node, origin, is_known, replace } = request.into_inner();
        if origin == 0 {
            return Err(Status::invalid_argument("the request has no origin"));
        }
        match self.maps.adopt(Adopter { node, origin, is_known, replaces: replace }).await {
            Ok(true) => Ok(Response::new(AdoptResponse {})),
            Ok(false) => Err(Status::already_exists("this server has the maps of another database")),
            Err(error) => Err(status(&error)),
        }
    }

    async fn list_digests(
        &self,
        request: Request<ListDigestsRequest>,
    ) -> Result<Response<ListDigestsResponse>, Status> {
        permit(&request)?;
        let ListDigestsRequest { partition, after } = request.into_inner();
        let partition = self.partition(partition)?;
        let page = self.maps.keys(partition, after, KEY_PAGE).await.map_err(|error| read_status(&error))?;
        let (maps, keys) = to_wire(&page.keys);
        Ok(Response::new(ListDigestsResponse { maps, keys, next: page.next }))
    }

    async fn find_missing(
        &self,
        request: Request<FindMissingRequest>,
    ) -> Result<Response<FindMissingResponse>, Status> {
        permit(&request)?;
        let FindMissingRequest { partition, maps, keys } = request.into_inner();
        let partition = self.partition(partition)?;
        if maps.len().max(keys.len()) > KEYS_MAX {
            return Err(Status::resource_exhausted(format!("a request is limited to {KEYS_MAX} keys")));
        }
        let keys = from_wire(maps, keys)?;
        let missing = self.maps.find_missing(partition, &keys).await.map_err(|error| read_status(&error))?;
        let missing = missing.into_iter().filter_map(|at| u32::try_from(at).ok()).collect();
        Ok(Response::new(FindMissingResponse { missing }))
    }
}

/// Encodes keys for a message. Each map's name is sent once.
pub(in crate::api::grpc) fn to_wire(keys: &[KeyState]) -> (Vec<WireName>, Vec<KeyDigest>) {
    let mut maps = Vec::new();
    let mut places: HashMap<&MapName, u32> = HashMap::new();
    let mut digests = Vec::with_capacity(keys.len());
    for KeyState { key, digest, removed } in keys {
        let next = u32::try_from(maps.len()).unwrap_or(u32::MAX);
        let map = *places.entry(&key.map).or_insert_with(|| {
            let [protocol_namespace, protocol_name, primitive_namespace, primitive_name] =
                key.map.parts().map(header::text);
            maps.push(WireName { protocol_namespace, protocol_name, primitive_namespace, primitive_name });
            next
        });
        let digest = Some(header::digest(*digest));
        digests.push(KeyDigest { map, key: header::text(&key.key), digest, removed: *removed });
    }
    (maps, digests)
}

/// Decodes the keys in a message.
pub(in crate::api::grpc) fn from_wire(
    maps: Vec<WireName>,
    keys: Vec<KeyDigest>,
) -> Result<Vec<(MapKey, Digest)>, Status> {
    let name = |map: WireName| MapName {
        protocol_namespace: map.protocol_namespace.into(),
        protocol_name: map.protocol_name.into(),
        primitive_namespace: map.primitive_namespace.into(),
        primitive_name: map.primitive_name.into(),
    };
    let maps: Vec<MapName> = maps.into_iter().map(name).collect();
    let key = |KeyDigest { map, key, digest, .. }: KeyDigest| {
        let map = maps
            .get(map as usize)
            .ok_or_else(|| Status::invalid_argument("a key refers to a map that is not in the request"))?;
        Ok((MapKey { map: map.clone(), key: key.into() }, header::parse_digest(digest)))
    };
    keys.into_iter().map(key).collect()
}
