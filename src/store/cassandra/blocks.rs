//! Reads the content of a large object in *blocks* of rows, which together show each update whole or not at all.
//!
//! Cassandra has no snapshots across pages. So after each block, the heads must show that no
//! [compound write](super::compound_writes) has happened since the read began. If one disturbs the first block, that
//! block is read again as a single page, which each replica reads at one moment. If the heads show that the object
//! is deleted, the caller starts again. A later block is not read again, so the read fails.
//!
//! Pages can come from different quorums, and one of them may have a write that the others lack. All replicas therefore
//! take part. If one of them is slow, the reader instead waits until a quorum has each actor's last write.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::clock::later;
use super::database::{Consistency, Part, Row, Slice};
use super::page_size::bytes_of;
use super::precautions::Precaution;
use super::read_context::{Beginning, Shown};
use super::reads::{PAGE_ROWS, Reader};
use super::requests::{Effort, Merged, Stream};
use super::rows::{self, ObjectRow};
use super::sections::{CONTENT, HEADS};
use crate::domain::cell::Path;
use crate::domain::dot::Dot;
use crate::domain::key::ObjectName;
use crate::store::CellRange;
use crate::support::receipt::StoreError;

/// A block ends after this many rows or bytes. A single page of that size is still small enough to be repaired.
const ROWS_MAX: usize = 100_000;
const BYTES_MAX: usize = 8 * 1024 * 1024;
/// How many blocks of more than one page a server holds at a time.
pub(super) const LARGE_BLOCKS_MAX: usize = 16;
const ATTEMPTS_MAX: usize = 8;

pub(super) struct Blocks {
    reader: Arc<Reader>,
    name: ObjectName,
    path: Path,
    /// The place at which the next block begins, unless that is the beginning of `path`.
    pub(super) from: Option<Bytes>,
    is_ended: bool,
    /// The size of a block in rows. It is lower if the caller needs only a few keys.
    rows_max: usize,
    /// The heads that all blocks must agree with, and the state of this server before they were read.
    heads: (Beginning, Shown),
    is_first: bool,
    consistency: Consistency,
    memory: Option<OwnedSemaphorePermit>,
    pub(super) patience: Duration,
}

/// Rows in the order of their places, and the place of the next row, if there is one.
struct Block {
    rows: Vec<Row>,
    until: Option<Bytes>,
}

impl Blocks {
    pub(super) fn new(
        reader: Arc<Reader>,
        (name, range): (&ObjectName, &CellRange),
        heads: (Beginning, Shown),
        patience: Duration,
    ) -> Self {
        let rows_max = ROWS_MAX.min(range.keys_max.saturating_mul(heads.1.writers_of_content().count()));
        Self {
            reader,
            name: name.clone(),
            path: range.path.clone(),
            from: range.from.as_ref().map(rows::first_place),
            is_ended: false,
            rows_max,
            heads,
            is_first: true,
            consistency: Consistency::AllIfHealthy,
            memory: None,
            patience,
        }
    }

    /// The next rows. The list is empty at the end. If `is_hurried`, this fails rather than wait for memory.
    pub(super) async fn next(&mut self, is_hurried: bool) -> Result<Vec<Row>, StoreError> {
        self.memory = None;
        while !self.is_ended {
            match Box::pin(self.read(is_hurried)).await {
                Ok(Block { rows, until }) => {
                    (self.is_ended, self.from, self.is_first) = (until.is_none(), until, false);
                    if !rows.is_empty() {
                        return Ok(rows);
                    }
                }
                Err(StoreError::Unavailable { .. }) if self.consistency == Consistency::AllIfHealthy => {
                    self.consistency = Consistency::Quorum;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Vec::new())
    }

    /// Whether the latest heads show that the object is deleted.
    pub(super) fn is_deleted(&self) -> bool {
        self.writers().next().is_none()
    }

    fn effort(&self) -> Effort {
        Effort { consistency: self.consistency, ..self.reader.requests.read_within(self.patience) }
    }

    fn is_of_all_replicas(&self) -> bool {
        self.consistency == Consistency::AllIfHealthy
    }

    async fn read(&mut self, is_hurried: bool) -> Result<Block, StoreError> {
        let mut torn: Option<Block> = None;
        for attempt in 0..ATTEMPTS_MAX {
            self.await_last_writes().await?;
            let block = match &torn {
                Some(torn) => self.read_at_once(torn, attempt).await?,
                None => Some(self.read_pages(is_hurried).await?),
            };
            let at = self.reader.begin(&self.name);
            let after = Shown::by(&self.reader.rows(&self.name, rows::section(HEADS), self.effort()).await?)?;
            let (before, bounds) = (&self.heads.1, self.reader.bounds);
            let is_atomic = match (&block, &torn) {
                (None, _) => false,
                (Some(_), Some(_)) => {
                    self.is_whole(torn.as_ref()) || before.writers_of_content().eq(after.writers_of_content())
                }
                (Some(block), None) => {
                    let lacks_head =
                        |row: &Row| ObjectRow::read(row.clone()).is_ok_and(|row| after.lacks_head_of(&row));
                    before.agrees_with(&after, self.heads.0.start, bounds)
                        && (self.is_of_all_replicas()
                            || self.reader.datacenters.is_some()
                            || !block.rows.iter().any(lacks_head))
                }
            };
            match block {
                Some(block) if is_atomic || !bounds.precautions.include(Precaution::PagesAgree) => return Ok(block),
                _ if !self.is_first => break,
                block => torn = block.or(torn),
            }
            self.reader.requests.counters.looks_repeated.count();
            self.heads = (at, after);
            if self.is_deleted() {
                return Err(StoreError::Changing);
            }
        }
        tracing::info!(bucket = ?self.name.bucket, key = ?self.name.key, "a read has failed, because its object kept changing");
        Err(StoreError::Changing)
    }

    /// Without all replicas, a quorum must have the writes of the heads before their rows are read.
    async fn await_last_writes(&self) -> Result<(), StoreError> {
        let Self { reader, name, heads: (at, heads), .. } = self;
        if self.is_of_all_replicas() || !reader.bounds.precautions.include(Precaution::PagesAgree) {
            return Ok(());
        }
        let arrived = reader.datacenters.as_ref().map(|datacenters| datacenters.arrived(name));
        // The catch-up is responsible for the writes of other datacenters.
        let is_local = |actor| arrived.as_ref().is_none_or(|arrived| arrived.is_local(actor));
        for write in heads.unconfirmed(at, None, reader.bounds).iter().filter(|write| is_local(write.ticket.actor)) {
            let deadline = later(reader.requests.clock.wall(), self.patience.min(reader.bounds.write_deadline));
            if !reader.await_whole(name, write, Effort { deadline, ..self.effort() }).await {
                return Err(StoreError::Unanswered { wanted: 1, had: 0 });
            }
        }
        Ok(())
    }

    fn range(&self, until: Option<&Bytes>) -> Slice {
        rows::content_between(&self.path, self.from.as_ref(), until)
    }

    fn writers(&self) -> impl Iterator<Item = Part> {
        self.heads.1.writers_of_content().map(rows::actor_part)
    }

    /// Whether a block covers the whole content.
    fn is_whole(&self, block: Option<&Block>) -> bool {
        self.path.fields().is_empty() && self.from.is_none() && block.is_some_and(|block| block.until.is_none())
    }

    async fn read_pages(&mut self, is_hurried: bool) -> Result<Block, StoreError> {
        let (partition, range) = (rows::partition(&self.name), self.range(None));
        let of_writer = |writer| Slice { prefix: vec![Part::Number(CONTENT), writer], ..range.clone() };
        let streams = self.writers().map(|writer| Stream::new(partition.clone(), of_writer(writer), PAGE_ROWS));
        let (mut pages, mut rows, mut bytes) = (Merged::new(streams.collect(), rows::place_of), Vec::new(), 0);
        loop {
            let page = pages.next(&self.reader.requests, self.effort()).await?;
            bytes += bytes_of(&page);
            rows.extend(page);
            let until = pages.next_place();
            if until.is_none() || rows.len() >= self.rows_max || bytes >= BYTES_MAX {
                return Ok(Block { rows: sorted(rows), until });
            }
            if self.memory.is_none() && (rows.len() > PAGE_ROWS || bytes > BYTES_MAX / 16) {
                let patience = if is_hurried { Duration::ZERO } else { self.patience };
                let permit = timeout(patience, self.reader.large_blocks.clone().acquire_owned()).await;
                self.memory = Some(permit.ok().and_then(Result::ok).ok_or(StoreError::NoMemory)?);
            }
        }
    }

    /// Reads the rows of a torn block again. Returns `None` if they took several pages, may have a part of a write, or
    /// show that the object is deleted.
    async fn read_at_once(&self, torn: &Block, attempt: usize) -> Result<Option<Block>, StoreError> {
        let (reader, partition, at) = (&self.reader, rows::partition(&self.name), self.reader.begin(&self.name));
        // The object may have grown, so each attempt allows more rows.
        let rows_max = (torn.rows.len() << attempt).min(ROWS_MAX * 3 / 2) + PAGE_ROWS;
        let is_whole = self.is_whole(Some(torn));
        let stream = match is_whole {
            true => Stream::new(partition, rows::sections_to(CONTENT), rows_max),
            false => Stream::new(partition, self.range(torn.until.as_ref()), rows_max).among(self.writers().collect()),
        };
        let mut stream = stream.at_once();
        stream.go_on(&reader.requests, self.effort()).await?;
        let mut rows = Vec::from(stream.rows);
        if is_whole && !rows.iter().any(|row| row.key[0] == Part::Number(HEADS)) {
            return Ok(None);
        }
        if is_whole && !self.is_of_all_replicas() {
            let decoded: Vec<_> = rows.iter().cloned().map(ObjectRow::read).collect::<Result<_, _>>()?;
            let shown = Shown::by(&decoded)?;
            let has_waited_for = |dot: Dot| self.heads.1.time_of(dot.actor) == Some(dot.time);
            if shown.unconfirmed(&at, Some(&decoded), reader.bounds).iter().any(|write| !has_waited_for(write.dot))
                || (reader.datacenters.is_none() && decoded.iter().any(|row| shown.lacks_head_of(row)))
            {
                return Ok(None);
            }
        }
        rows.retain(|row| row.key[0] == Part::Number(CONTENT));
        Ok(stream.is_ended.then(|| Block { rows: sorted(rows), until: torn.until.clone() }))
    }
}

fn sorted(mut rows: Vec<Row>) -> Vec<Row> {
    rows.sort_by_cached_key(rows::place_of);
    rows
}
