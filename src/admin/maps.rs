//! Reads and changes keys of Atomix maps.

use bytes::Bytes;

use super::types::map::{MapPlace, MapValue};
use super::types::wire_bytes::WireBytes;
use super::{Admin, AdminError, MapAdmin};
use crate::domain::atomix::{Condition, MapKey, MapName, Partition, Versioned};
use crate::engine::atomix::Maps;
use crate::receipt::Receipt;

type Result<T> = std::result::Result<T, AdminError>;

impl Admin {
    pub(crate) fn maps(&self) -> Result<&MapAdmin> {
        self.maps.as_ref().ok_or(AdminError::NoMaps)
    }

    pub(crate) async fn map_get(&self, at: MapPlace, receipt: &mut Receipt) -> Result<Option<MapValue>> {
        let (maps, partition, key) = self.locate(at)?;
        Ok(maps.get(partition, &key, receipt).await?.map(value_of))
    }

    /// Stores a value if the key has this version, or `version` is 0. Returns the new version.
    pub(crate) async fn map_put(&self, at: MapPlace, value: Bytes, version: u64, receipt: &mut Receipt) -> Result<u64> {
        let (maps, partition, key) = self.locate(at)?;
        Ok(maps.put(partition, key, value, Condition::of_version(version), receipt).await?)
    }

    /// Removes a key if it has this version, or `version` is 0. Returns what it held.
    pub(crate) async fn map_remove(
        &self,
        at: MapPlace,
        version: u64,
        receipt: &mut Receipt,
    ) -> Result<Option<MapValue>> {
        let (maps, partition, key) = self.locate(at)?;
        Ok(maps.remove(partition, key, Condition::of_version(version), receipt).await?.map(value_of))
    }

    fn locate(&self, place: MapPlace) -> Result<(&Maps, Partition, MapKey)> {
        let (maps, key) = (&self.maps()?.maps, key_of(place));
        Ok((maps, maps.locate(maps.partitions().home_of(&key.key).number(), &key)?, key))
    }
}

fn key_of(place: MapPlace) -> MapKey {
    let map = MapName {
        protocol_namespace: place.protocol.0.into(),
        protocol_name: place.protocol.1.into(),
        primitive_namespace: place.map.0.into(),
        primitive_name: place.map.1.into(),
    };
    MapKey { map, key: place.key.into() }
}

fn value_of(found: Versioned) -> MapValue {
    MapValue { value: WireBytes(found.value), version: found.version }
}
