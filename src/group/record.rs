//! The record of a membership in the store.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::membership::Membership;
use crate::engine::atomix::Maps;
use crate::support::receipt::StoreError;

const DAMAGED: StoreError = StoreError::Damaged { what: "record of the maps' group" };

#[derive(Serialize, Deserialize)]
struct Record {
    name: String,
    /// The identity of the store. A copy has another one.
    store: u64,
    /// The positions at the first start without the group, if the last start was such.
    left_at: Option<Vec<u64>>,
    membership: Membership,
}

async fn read(maps: &Maps) -> Result<Option<Record>, StoreError> {
    maps.membership().await?.map(|record| serde_json::from_slice(&record).map_err(|_| DAMAGED)).transpose()
}

/// What a backup of a stopped server may lack, given the record of its membership.
pub(crate) fn doubt_of_stopped(record: &[u8]) -> Option<String> {
    let Record { name, left_at, membership, .. } = serde_json::from_slice(record).ok()?;
    let lack = match membership.was_in_sync() {
        true => {
            "is not running. If the group has acknowledged any writes since this member was last in sync, the backup \
             does not contain those writes"
        }
        false => "was not in sync when it stopped, so some or all of the group's keys may be missing from the backup",
    };
    left_at.is_none().then(|| format!("this member of the group {name} {lack}"))
}

async fn write(maps: &Maps, record: &Record) -> Result<(), StoreError> {
    maps.put_membership(serde_json::to_vec(record).map_err(|_| DAMAGED)?.into()).await
}

#[derive(Debug, Error)]
pub(super) enum LoadError {
    #[error(
        "this data directory contains Atomix maps; these maps belong to the group {0}, but group_name specifies a \
         different group. Nothing was changed. Correct group_name, or restore a backup of the maps to create a new \
         group"
    )]
    OtherGroup(String),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The membership with which a member starts. Maps that were written to without their group no longer belong to it.
pub(super) async fn load(maps: &Maps, name: &str) -> Result<Membership, LoadError> {
    let random = || getrandom::u64().map_err(|error| StoreError::failed(error.to_string()));
    let is_untouched = |record: &Record| record.left_at.as_ref().is_none_or(|then| *then == maps.positions());
    let has_maps = maps.positions().iter().any(|position| *position > 0);
    Ok(match read(maps).await?.filter(is_untouched) {
        Some(record) if record.name == name && record.store == maps.node() => record.membership,
        // A copy may lack writes that its original has acknowledged since.
        Some(record) if record.name == name => Membership { incarnation: random()?, ..record.membership },
        Some(record) if has_maps && record.membership.has_seen_view() => {
            return Err(LoadError::OtherGroup(record.name));
        }
        _ => Membership::new(random()?, random()?),
    })
}

pub(super) async fn save(maps: &Maps, name: &str, membership: Membership) -> Result<(), StoreError> {
    write(maps, &Record { name: name.to_owned(), store: maps.node(), left_at: None, membership }).await
}

/// For a server without a group: if its maps belong to one, this notes their state, so that the group can tell later
/// whether they were written to.
pub(crate) async fn note_start_alone(maps: &Maps) -> Result<(), StoreError> {
    let lacking = maps.left_out().await?;
    if !lacking.is_empty() {
        tracing::warn!(
            partitions = %lacking,
            "this data directory lacks partitions of the Atomix maps: reads will not find the keys in those partitions"
        );
    }
    let Some(record) = read(maps).await?.filter(|record| record.membership.has_seen_view()) else { return Ok(()) };
    let positions = maps.positions();
    if record.left_at.as_ref().is_none_or(|then| *then == positions) {
        let group = &record.name;
        tracing::warn!(
            group,
            "the stored Atomix maps belong to a group that is not configured on this server. If you write to the \
             maps, this data directory cannot rejoin the group"
        );
    }
    match (&record.left_at, maps.failure()) {
        (Some(_), _) => {}
        (None, Some(_)) => maps.seal(),
        (None, None) => write(maps, &Record { left_at: Some(positions), ..record }).await?,
    }
    Ok(())
}
