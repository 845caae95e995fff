//! The steps of an unconditional write that need other datacenters. The engine runs them without the object's lock.

use std::collections::HashSet;

use super::{Datacenters, OPTIONAL_READ_TIME, REQUIRED_READ_TIME, unreachable};
use crate::domain::context::CausalContext;
use crate::domain::key::ObjectName;
use crate::domain::object;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::cassandra::check::PAGE_ROWS;
use crate::store::cassandra::reads::PAGE_CHUNKS;
use crate::store::cassandra::requests::{Effort, Stream};
use crate::store::cassandra::sections::CONTENT;
use crate::store::cassandra::write_copies::Copies;
use crate::store::cassandra::writer::Writer;
use crate::store::cassandra::writes::PIECES_TOGETHER;
use crate::store::cassandra::{entries, rows};
use crate::support::receipt::StoreError;

const MUTATIONS_TOGETHER: usize = 64;

impl Datacenters {
    /// See [`OtherDatacenters::fetch_listed`](crate::store::OtherDatacenters::fetch_listed).
    pub(super) async fn fetch_listed(
        &self,
        name: &ObjectName,
        context: &CausalContext,
        effort: Effort,
    ) -> Result<(), StoreError> {
        let (Some(listed), arrived) = (context.listed(), self.arrived(name)) else { return Ok(()) };
        if listed.datacenter == self.id.0 || arrived.includes(&listed.latest().iter().copied().collect()) {
            return Ok(());
        }
        self.copy(name, self.everywhere(effort, REQUIRED_READ_TIME)?).await.map(drop).map_err(unreachable)
    }

    /// See [`OtherDatacenters::fetch_replaced`](crate::store::OtherDatacenters::fetch_replaced).
    pub(super) async fn fetch_replaced(
        &self,
        writer: &Writer,
        name: &ObjectName,
        context: Option<CausalContext>,
        effort: Effort,
    ) -> Result<CausalContext, StoreError> {
        let mut context = match context {
            Some(context) => context,
            None => object::context_of(&values(writer, name, effort).await?),
        };
        self.fetch_listed(name, &context, effort).await?;
        let has_arrived = self.arrived(name).includes(&context);
        if has_arrived && context.listed().is_none() {
            return Ok(context);
        }
        let time_max = OPTIONAL_READ_TIME.min(self.requests.time_left(effort) / 2);
        if let Ok(effort) = self.everywhere(effort, time_max)
            && let Ok(all) = values(writer, name, effort).await
        {
            cover_listed_siblings(&mut context, &all);
        } else if !has_arrived {
            // The write may replace values that have not arrived. A sweep will remove their index entries.
            writer.unfinished.abandon(self.now());
        }
        Ok(context)
    }
}

async fn values(writer: &Writer, name: &ObjectName, effort: Effort) -> Result<LiveCells, StoreError> {
    Ok(LiveCells::new(writer.reader.find(name, &Selection::values(), false, effort).await?.cells))
}

/// Covers each listed sibling unless that would also cover unseen data, so that its index entries need no sweep.
fn cover_listed_siblings(context: &mut CausalContext, values_everywhere: &LiveCells) {
    let is_exact = context.listed().is_some_and(|listed| listed.is_complete());
    let mut with_unseen_data = HashSet::new();
    // The root's presence comes first, and then the siblings from oldest to newest.
    for cell in values_everywhere.all().iter().filter(|_| is_exact) {
        if cell.key.is_root_presence() || !context.may_have_shown(&cell.key, cell.dot) {
            with_unseen_data.insert(cell.dot.actor);
        } else if !with_unseen_data.contains(&cell.dot.actor) {
            context.see(cell.dot);
        }
    }
}

/// Sends the mutations of writes to the replicas that `effort` selects. Without any, this copies the whole object.
pub(super) async fn replicate(
    writer: &Writer,
    name: &ObjectName,
    copies: Copies,
    effort: Effort,
) -> Result<(), StoreError> {
    if copies.iter().all(Vec::is_empty) {
        return replicate_object(writer, name, effort).await;
    }
    writer.names.replicate(name, effort).await?;
    for (step, mutations) in copies.into_iter().enumerate() {
        for together in mutations.chunks(if step == 0 { PIECES_TOGETHER } else { MUTATIONS_TOGETHER }) {
            writer.reader.requests.write_all(together, effort).await?;
        }
    }
    Ok(())
}

async fn replicate_object(writer: &Writer, name: &ObjectName, effort: Effort) -> Result<(), StoreError> {
    let (requests, object) = (&writer.reader.requests, rows::partition(name));
    let siblings = writer.reader.stored_siblings(name, requests.read_within(requests.time_left(effort))).await?;
    for sibling in siblings.iter().filter(|sibling| sibling.is_chunked()) {
        requests.repair(Stream::new(object.clone(), rows::chunk_rows(sibling.dot), PAGE_CHUNKS), effort).await?;
    }
    let entries = entries::of_siblings(name, writer.options.entry_shards, &siblings);
    let cells = Stream::new(object, rows::sections_to(CONTENT), PAGE_ROWS);
    tokio::try_join!(
        writer.names.replicate(name, effort),
        requests.write_all(&entries, effort),
        requests.repair(cells, effort)
    )
    .map(drop)
}
