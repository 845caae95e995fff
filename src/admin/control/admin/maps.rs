//! Reads and changes keys of Atomix maps.

use bytes::Bytes;

use super::types::map::{MapPlace, MapValue};
use super::types::wire_bytes::WireBytes;
use super::{Admin, AdminError, MapAdmin};
use crate::domain::atomix::{Condition, MapKey, MapName, PageLimits, Partition, Versioned};
use crate::engine::atomix::{MapError, Maps};
use crate::support::receipt::Receipt;

type Result<T> = std::result::Result<T, AdminError>;

/// Where a listing goes on: the number of a partition, and a place in it.
type Cursor = (u32, WireBytes);

const PAGE_LIMITS: PageLimits = PageLimits { entries_max: 1024, size_bytes_max: 256 * 1024 };

impl Admin {
    pub(crate) fn maps(&self) -> Result<&MapAdmin> {
        self.maps.as_ref().ok_or(AdminError::NoMaps)
    }

    pub(crate) async fn map_get(&self, at: MapPlace, receipt: &mut Receipt) -> Result<Option<MapValue>> {
        let (maps, partition, key) = self.locate(at)?;
        Ok(explained(maps, partition, maps.get(partition, &key, receipt).await)?.map(value_of))
    }

    /// Stores a value if the key has this version, or `version` is 0. Returns the new version.
    pub(crate) async fn map_put(&self, at: MapPlace, value: Bytes, version: u64, receipt: &mut Receipt) -> Result<u64> {
        let (maps, partition, key) = self.locate(at)?;
        explained(maps, partition, maps.put(partition, key, value, Condition::of_version(version), receipt).await)
    }

    /// Removes a key if it has this version, or `version` is 0. Returns what it held.
    pub(crate) async fn map_remove(
        &self,
        at: MapPlace,
        version: u64,
        receipt: &mut Receipt,
    ) -> Result<Option<MapValue>> {
        let (maps, partition, key) = self.locate(at)?;
        Ok(explained(maps, partition, maps.remove(partition, key, Condition::of_version(version), receipt).await)?
            .map(value_of))
    }

    /// A page of the keys of all maps, and where the next one begins. It has only what is on disk, and may be empty.
    pub(crate) async fn map_keys(&self, at: Option<Cursor>) -> Result<(Vec<MapPlace>, Option<Cursor>)> {
        let maps = &self.maps()?.maps;
        let (number, after) = at.map_or((1, Bytes::new()), |(number, after)| (number, after.0));
        let Some(partition) = maps.partitions().get(number) else { return Ok((Vec::new(), None)) };
        let page = maps.keys(partition, after, PAGE_LIMITS).await?;
        let keys = page.keys.iter().filter(|state| !state.removed).map(|state| place_of(&state.key)).collect();
        Ok((keys, Some((number + u32::from(page.next.is_empty()), WireBytes(page.next)))))
    }

    fn locate(&self, place: MapPlace) -> Result<(&Maps, Partition, MapKey)> {
        let (maps, key) = (&self.maps()?.maps, key_of(place));
        Ok((maps, maps.locate(maps.partitions().home_of(&key.key).number(), &key)?, key))
    }
}

/// Gives the refusal of a group's member its reason.
fn explained<T>(maps: &Maps, partition: Partition, outcome: std::result::Result<T, MapError>) -> Result<T> {
    outcome.map_err(|error| {
        maps.refusal(partition, &error).map_or_else(|| error.into(), |refusal| AdminError::Refused { refusal })
    })
}

pub(crate) fn key_of(place: MapPlace) -> MapKey {
    let map = MapName {
        protocol_namespace: place.protocol.0.into(),
        protocol_name: place.protocol.1.into(),
        primitive_namespace: place.map.0.into(),
        primitive_name: place.map.1.into(),
    };
    MapKey { map, key: place.key.into() }
}

pub(crate) fn place_of(key: &MapKey) -> MapPlace {
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    let [protocol_namespace, protocol, namespace, name] = key.map.parts().map(text);
    MapPlace { protocol: (protocol_namespace, protocol), map: (namespace, name), key: text(&key.key) }
}

pub(crate) fn value_of(found: Versioned) -> MapValue {
    MapValue { value: WireBytes(found.value), version: found.version }
}
