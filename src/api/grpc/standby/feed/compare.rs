//! Compares the keys of a standby with the local ones, and sends the differences.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::connect::Standby;
use super::error::{FeedError, Lost};
use super::progress::Progress;
use super::stream::{BackupStream, REQUEST};
use crate::api::grpc::generated::ombak::standby::standby_service_client::StandbyServiceClient;
use crate::api::grpc::generated::ombak::standby::{
    AdoptRequest, FindMissingRequest, ListDigestsRequest, ListDigestsResponse,
};
use crate::api::grpc::standby::service::{KEY_PAGE, from_wire, to_wire};
use crate::domain::atomix::{Change, Partition};
use crate::engine::atomix::Maps;

/// How long a standby may take to answer for one page of keys.
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Compares the keys of one partition.
pub(super) struct Comparison<'a, 'b> {
    pub(super) maps: &'a Maps,
    pub(super) standby: StandbyServiceClient<Standby>,
    pub(super) stream: &'a mut BackupStream,
    /// Entries that the standby has acknowledged, over all partitions.
    pub(super) acknowledged: &'a AtomicU64,
    pub(super) progress: &'a mut Progress<'b>,
}

impl Comparison<'_, '_> {
    /// Makes the standby equal to this server. Returns the position after which changes must still be sent.
    pub(super) async fn run(mut self) -> Result<u64, Lost> {
        let position = *self.maps.synced_position(self.stream.partition).borrow();
        // This must come first. Otherwise, a key that is put and sent meanwhile would look unknown here.
        if !self.remove_unknown(position).await? {
            return Ok(0);
        }
        self.send_missing(position).await?;
        Ok(position)
    }

    /// Removes keys from the standby that do not exist here. Returns false if the backup cannot list its keys, because
    /// it is not an Ombak server. Such a backup gets all changes from the first one on.
    async fn remove_unknown(&mut self, position: u64) -> Result<bool, Lost> {
        let partition = self.stream.partition;
        let mut after = Bytes::new();
        loop {
            let Some(page) = list_digests(&mut self.standby, partition, after).await? else { return Ok(false) };
            let removed: Vec<bool> = page.keys.iter().map(|key| key.removed).collect();
            let mut removals = Vec::new();
            for ((key, digest), removed) in from_wire(page.maps, page.keys)?.into_iter().zip(removed) {
                if self.maps.is_outranked_by(partition, digest).await {
                    let reason = "the standby contains entries with newer versions, and this server cannot overwrite \
                        those entries: add --replace, or use an empty standby";
                    return Err(Status::failed_precondition(reason).into());
                }
                match self.maps.entry(partition, &key).await? {
                    None if !removed => self.maps.bury(partition, key).await?,
                    // The removal is sent now, because this server may forget it before `send_missing` reaches its key.
                    Some(entry) if entry.value.is_none() && entry.digest > digest => {
                        removals.push(Change { position, key, entry });
                    }
                    _ => {}
                }
            }
            for removals in removals.chunks(REQUEST.entries_max) {
                self.send(removals.to_vec()).await?;
            }
            after = page.next;
            if after.is_empty() {
                return Ok(true);
            }
        }
    }

    /// Sends the entries that the standby lacks or has in an older version.
    async fn send_missing(&mut self, position: u64) -> Result<(), Lost> {
        let partition = self.stream.partition;
        let mut after = Bytes::new();
        loop {
            let page = self.maps.keys(partition, after, KEY_PAGE).await?;
            let (maps, keys) = to_wire(&page.keys);
            let request = FindMissingRequest { partition: partition.number(), maps, keys };
            let missing = timeout(PAGE_TIMEOUT, self.standby.find_missing(request)).await;
            let missing = missing.map_err(|_| Lost::no_answer())??.into_inner().missing;
            let mut changes = Vec::new();
            let mut size_bytes = 0;
            for at in missing {
                let Some(state) = page.keys.get(at as usize) else { continue };
                let Some(entry) = self.maps.entry(partition, &state.key).await? else { continue };
                size_bytes += state.key.key.len() + entry.value.as_ref().map_or(0, Bytes::len);
                changes.push(Change { position, key: state.key.clone(), entry });
                if changes.len() >= REQUEST.entries_max || size_bytes >= REQUEST.size_bytes_max {
                    self.send(std::mem::take(&mut changes)).await?;
                    size_bytes = 0;
                }
            }
            self.send(changes).await?;
            self.progress.change(|progress| {
                progress.compared += page.keys.len() as u64;
                progress.acknowledged = self.acknowledged.load(Ordering::Acquire);
            });
            after = page.next;
            if after.is_empty() {
                return Ok(());
            }
        }
    }

    /// Sends changes and waits until the standby has them.
    async fn send(&mut self, changes: Vec<Change>) -> Result<(), Lost> {
        for batch in self.stream.batches(changes) {
            let entries = batch.request.entries.len() as u64;
            self.stream.send(batch.request).await?;
            self.stream.receive().await?;
            self.acknowledged.fetch_add(entries, Ordering::AcqRel);
        }
        Ok(())
    }
}

/// Refuses a standby with maps of another origin, or with `replace` has it remove all its keys.
pub(super) async fn adopt(maps: &Maps, standby: &Standby, node: u64, replace: bool) -> Result<(), Lost> {
    if replace {
        maps.forget_standby(node).await?;
    }
    let (mut standby, is_known) = (StandbyServiceClient::new(standby.clone()), maps.knows_standby(node).await?);
    let request = AdoptRequest { node: maps.node(), origin: maps.origin().await?, is_known, replace };
    // This has no timeout, because the standby may have many keys to remove.
    let Err(status) = standby.adopt(request).await else { return Ok(()) };
    let refusal = match status.code() {
        Code::AlreadyExists => FeedError::OtherOrigin,
        Code::Unimplemented if replace => FeedError::CannotReplace,
        // Releases before 0.7.0 record no origin.
        Code::Unimplemented if is_known || !has_keys(maps, &mut standby).await? => return Ok(()),
        Code::Unimplemented => FeedError::OtherOrigin,
        _ => return Err(status.into()),
    };
    Err(Lost::ForGood(refusal))
}

async fn has_keys(maps: &Maps, standby: &mut StandbyServiceClient<Standby>) -> Result<bool, Lost> {
    for partition in maps.partitions().all() {
        if list_digests(standby, partition, Bytes::new()).await?.is_some_and(|page| !page.keys.is_empty()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Refuses a standby that has changes which these maps lack. A comparison would remove its new keys and leave its new
/// values.
pub(super) async fn refuse_if_ahead(maps: &Maps, standby: &Standby) -> Result<(), Lost> {
    let mut standby = StandbyServiceClient::new(standby.clone());
    for partition in maps.partitions().all() {
        let mut after = Bytes::new();
        while let Some(page) = list_digests(&mut standby, partition, after).await? {
            let removed: Vec<bool> = page.keys.iter().map(|key| key.removed).collect();
            for ((key, digest), removed) in from_wire(page.maps, page.keys)?.into_iter().zip(removed) {
                let is_ahead = match maps.entry(partition, &key).await? {
                    // A restored primary may get its lost changes back from a standby, and keeps its own later values.
                    Some(here) => digest > here.digest && maps.is_copy(),
                    None => !removed && !maps.has_seen(partition, digest).await,
                };
                if is_ahead {
                    let reason = "the standby is ahead of this server, which may have been restored or copied. To keep \
                        the standby's changes, first replicate from the standby to this server. To delete all maps \
                        on the standby, add --replace";
                    return Err(Status::failed_precondition(reason).into());
                }
            }
            after = page.next;
            if after.is_empty() {
                break;
            }
        }
    }
    Ok(())
}

/// A page of the standby's keys. `None` if it is not an Ombak server.
async fn list_digests(
    standby: &mut StandbyServiceClient<Standby>,
    partition: Partition,
    after: Bytes,
) -> Result<Option<ListDigestsResponse>, Lost> {
    let page = standby.list_digests(ListDigestsRequest { partition: partition.number(), after });
    match timeout(PAGE_TIMEOUT, page).await.map_err(|_| Lost::no_answer())? {
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        page => Ok(Some(page?.into_inner())),
    }
}
