//! The requests of clients at the primary of a group.

use super::error::MapError;
use super::gate::{Gate, REFUSED};
use super::partitions::{Held, Inner, Mutated, Mutation};
use crate::domain::atomix::{Condition, MapEntry, MapKey, Partition};
use crate::support::fault;
use crate::support::receipt::Receipt;
use crate::support::receipt::StoreError::{Closed, Failed, ReadOnly};

impl Gate {
    /// Reads an entry as the primary.
    pub(super) async fn get(
        &self,
        maps: &Inner,
        partition: Partition,
        key: &MapKey,
        receipt: &mut Receipt,
    ) -> Result<Option<MapEntry>, MapError> {
        let term = self.admit_to(partition).map_err(|_| REFUSED)?;
        let entry = maps.store.map_entry(partition, key, receipt).await?;
        // A write holds the lock until its position is there.
        let position = maps.cell(partition).ledger.lock().await.numbers.position;
        if self.confirm(term, partition, position).await { Ok(entry) } else { Err(REFUSED) }
    }

    /// Changes a key as the primary.
    pub(super) async fn mutate(
        &self,
        maps: &Inner,
        mut held: Held,
        key: MapKey,
        mutation: Mutation,
        condition: Condition,
        receipt: &mut Receipt,
    ) -> Result<Mutated, MapError> {
        // This is under the lock, which the next primary takes before it compares its keys with ours.
        let term = self.admit_to(held.partition).map_err(|_| REFUSED)?;
        if held.numbers.term < term && fault::is_planted("reset-timestamp") {
            held.numbers.timestamp = 0;
        }
        held.numbers.lead(term, self.standing.borrow().version_floor);
        let (partition, seen) = (held.partition, held.numbers.position);
        let mutated = maps.mutate(held, partition, key, mutation, condition, receipt).await;
        let (position, failure) = match &mutated {
            Ok(Mutated { digest: Some(_), .. }) => (seen + 1, MapError::Interrupted),
            // These tell what the key holds, as a read does.
            Ok(_) | Err(MapError::OptimisticLockFailure(_)) => (seen, REFUSED),
            // The backups may have a write that this disk has not taken.
            Err(MapError::Store(Closed | Failed { .. } | ReadOnly { .. })) if maps.position(partition) > seen => {
                *receipt = Receipt::default();
                return Err(MapError::Interrupted);
            }
            Err(_) => return mutated,
        };
        fault::crash_point("after-append");
        let is_confirmed = self.confirm(term, partition, position).await;
        fault::crash_point("before-reply");
        if is_confirmed { mutated } else { Err(failure) }
    }
}
