//! Resolves the header of a client's `MapService` request to a map and a partition.

use tonic::Status;

use super::error::status;
use super::generated::atomix::pb::headers::RequestHeader;
use super::header;
use crate::domain::atomix::{MapKey, MapName, Partition};
use crate::engine::atomix::{MapError, Maps};

/// The map and partition that a request addresses.
pub(super) struct Target {
    /// A missing or empty header means the default map, whose names are empty. Servers with `grpc_partition_auto` have
    /// always stored such requests there, so the names must not change.
    pub(super) map: MapName,
    /// `None` if the server picks the partition of each key.
    pub(super) partition: Option<u32>,
}

impl Target {
    pub(super) fn of(header: Option<RequestHeader>, partition_auto: bool) -> Self {
        let (number, map) = header::parse(header);
        let is_default_map = map.parts().iter().all(|part| part.is_empty());
        let is_automatic = number == 0 && (is_default_map || partition_auto);
        Self { map, partition: (!is_automatic).then_some(number) }
    }

    /// Returns the partition and the full name of a key, after checking the key against the header.
    pub(super) fn locate(self, maps: &Maps, key: String) -> Result<(Partition, MapKey), Status> {
        let key = MapKey { map: self.map, key: key.into() };
        let number = self.partition.unwrap_or_else(|| maps.partitions().home_of(&key.key).number());
        match maps.locate(number, &key) {
            Ok(partition) => Ok((partition, key)),
            Err(error) => Err(Self { map: key.map, partition: self.partition }.status(maps, &error)),
        }
    }

    /// Converts an error. If an incomplete header caused it, the message says what is missing.
    pub(super) fn status(&self, maps: &Maps, error: &MapError) -> Status {
        let MapName { protocol_namespace, protocol_name, .. } = &self.map;
        let lacks_protocol = protocol_name.is_empty() && !maps.knows_protocol(protocol_namespace, protocol_name);
        let advice = match error {
            MapError::MapNotFound if lacks_protocol => {
                "header.protocol is missing; set it to one of the server's grpc_protocols"
            }
            MapError::MapNotFound if self.partition == Some(0) => {
                "header.partition is missing; set it to the key's partition (numbered from 1), or enable \
                 grpc_partition_auto on the server"
            }
            _ => return status(error),
        };
        Status::not_found(format!("{error}: {advice}"))
    }
}
