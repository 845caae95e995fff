//! Updates the Atomix maps to their state in a dump.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};

use super::batches::Batches;
use super::inventory::Inventory;
use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::replay::{MapTarget, Replay};
use crate::backup::dump::{DumpError, map_delta};
use crate::domain::atomix::{Digest, MapEntry, MapKey, MapName, Numbers, PageLimits, Partition};
use crate::domain::imported::{put_bytes, take_bytes};
use crate::domain::key::{BucketName, ObjectName};
use crate::store::maps::{MapDelta, MapStore, PartitionState};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::sorting::CollectTree;

const PAGE: PageLimits = PageLimits { entries_max: 1000, size_bytes_max: 1024 * 1024 };

type States = BTreeMap<Partition, PartitionState>;

impl Replay {
    pub(super) async fn resync_maps(
        &mut self,
        batches: &mut Batches,
        dumped: States,
        mut inventory: Inventory,
    ) -> Result<(), ArchiveError> {
        self.positions.clear();
        let store = if let MapTarget::Store { store, .. } = &self.maps { Some(store.clone()) } else { None };
        if let Some(store) = &store {
            let stored = states(&**store).await?;
            for state in dumped.values() {
                // Positions are local to a store, and are zero in a dump.
                let numbers = stored.get(&state.partition).map(|stored| Numbers { position: 0, ..stored.numbers });
                if numbers != Some(state.numbers) {
                    self.make_map(map_delta(state, &[])).await?;
                }
            }
        }
        while !batches.is_past_maps() {
            batches.advance().await?;
            let mut changed = BTreeMap::<_, Vec<_>>::new();
            for (partition, key, entry) in std::mem::take(&mut batches.current.map_entries) {
                if let Some(store) = &store {
                    inventory.add_dumped(&encode(partition, &key))?;
                    if !entry.replaces(store.map_entry(partition, &key, &mut Receipt::default()).await?.as_ref()) {
                        continue;
                    }
                }
                changed.entry(partition).or_default().push((partition, key, entry));
            }
            for (partition, entries) in changed {
                self.make_map(map_delta(dumped.get(&partition).ok_or(DumpError::Ended)?, &entries)).await?;
            }
            tokio::task::yield_now().await;
        }
        match store {
            Some(store) => self.purge_map_keys(&*store, inventory).await,
            None => Ok(()),
        }
    }

    /// Deletes the keys whose tombstones the primary has already purged.
    async fn purge_map_keys(&mut self, store: &dyn MapStore, mut inventory: Inventory) -> Result<(), ArchiveError> {
        let states = states(store).await?;
        for &partition in states.keys() {
            let mut next = Some(Bytes::new());
            while let Some(after) = next {
                let page = store.map_keys(partition, after, PAGE, &mut Receipt::default()).await?;
                page.keys.iter().try_for_each(|stored| inventory.add_stored(&encode(partition, &stored.key)))?;
                next = Some(page.next).filter(|next| !next.is_empty());
            }
        }
        let mut obsolete = inventory.into_obsolete()?;
        while let Some(names) = obsolete.next_page().await? {
            for name in names {
                let (state, key) = decode(name, &states).ok_or(StoreError::Damaged { what: "temporary file" })?;
                let Some(stored) = store.map_entry(state.partition, &key, &mut Receipt::default()).await? else {
                    continue;
                };
                // A store purges only tombstones, so one commit writes a tombstone and purges it.
                let digest = Digest { timestamp: stored.digest.timestamp.saturating_add(1), ..stored.digest };
                let removal = map_delta(state, &[(state.partition, key.clone(), MapEntry { digest, value: None })]);
                self.make_map(MapDelta { forgotten: vec![(key, digest)], ..removal }).await?;
            }
        }
        Ok(())
    }
}

async fn states(store: &dyn MapStore) -> Result<States, StoreError> {
    Ok(store
        .map_partitions(&mut Receipt::default())
        .await?
        .into_iter()
        .map(|state| (state.partition, state))
        .collect_tree())
}

/// Encodes a key as a name for the inventory.
fn encode(partition: Partition, key: &MapKey) -> ObjectName {
    let mut map = Vec::new();
    key.map.parts().into_iter().for_each(|part| put_bytes(part, &mut map));
    let bucket_type = Bytes::copy_from_slice(&partition.number().to_be_bytes());
    ObjectName { bucket: BucketName { bucket_type, bucket: map.into() }, key: key.key.clone() }
}

fn decode(ObjectName { mut bucket, key }: ObjectName, states: &States) -> Option<(&PartitionState, MapKey)> {
    let state = states.get(&Partition::of_number(bucket.bucket_type.try_get_u32().ok()?)?)?;
    let mut part = || take_bytes(&mut bucket.bucket);
    let map = MapName {
        protocol_namespace: part()?,
        protocol_name: part()?,
        primitive_namespace: part()?,
        primitive_name: part()?,
    };
    Some((state, MapKey { map, key }))
}
