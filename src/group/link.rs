//! How a primary makes a backup equal to itself, and keeps it so (`group-design.md#replica-catch-up`).
//!
//! The traits stand for everything that does I/O or knows the time.

use std::convert::Infallible;

use futures_util::future::try_join_all;

use super::machine::LinkError;
use crate::domain::atomix::{Change, ChangePage, KeyState, Partition, Partitions};
use crate::support::fault;

/// A round takes no further partition once it has so many bytes.
const ROUND_BYTES: usize = 4 * 1024 * 1024;
/// The bytes of names and keys at which a listing takes no further key.
const LISTING_BYTES: usize = 1024 * 1024;
const PARTITIONS_AT_ONCE: usize = 16;

/// Changes by partition. No key comes twice.
pub(crate) type Round = Vec<(Partition, Vec<Change>)>;

/// A page of the keys that a backup has changed.
#[derive(Clone, Debug)]
pub(crate) struct Listing {
    pub(crate) keys: Vec<KeyState>,
    /// The position after which the next page begins, if there is one.
    pub(crate) next: Option<u64>,
    /// Whether the backup has forgotten removals that the primary may never have had.
    pub(crate) has_forgotten: bool,
}

/// The maps of this member. The methods are those of `Replicated`.
pub(super) trait Replica {
    fn partitions(&self) -> Partitions;
    fn position(&self, partition: Partition) -> u64;
    fn forgotten_to(&self, partition: Partition) -> u64;
    async fn keep_removals(&self) -> impl Send;
    async fn timestamp(&self, partition: Partition) -> u64;
    async fn changes(&self, partition: Partition, after: u64) -> Result<ChangePage, LinkError>;
    async fn overrule(&self, term: u64, partition: Partition, theirs: KeyState) -> Result<(), LinkError>;
    async fn raise(&self, term: u64, partition: Partition, timestamp: u64) -> Result<(), LinkError>;
    async fn sync(&self) -> Result<(), LinkError>;
}

/// The state machine of the primary, for one backup.
pub(super) trait Primary {
    fn term(&self) -> u64;
    /// Our mark for the backup.
    fn mark(&self, partition: Partition) -> u64;
    /// Notes that a long listing goes on.
    fn hear(&self);
    /// Notes a round that both disks have.
    fn acknowledge(&self, positions: &[u64], is_complete: bool);
    /// The members that have our changes up to these positions, with this one.
    fn holders(&self, positions: &[u64]) -> Vec<u64>;
    /// Notes that the backup has taken marks for these members.
    fn note_marks(&self, holders: Vec<u64>);
    /// Waits for a change beyond these positions, or for the next heartbeat. Returns whether that is due.
    async fn wait(&mut self, positions: &[u64]) -> bool;
}

/// A backup at the other end of one stream. It takes no more entries from earlier streams. If it starts again,
/// [`send`](Self::send) must fail from then on.
pub(crate) trait Backup {
    /// Has the backup run [`list`].
    async fn list(&self, partition: Partition, after: Option<u64>, timestamp: u64) -> Result<Listing, LinkError>;
    /// Returns when the backup has the changes on disk. Even an empty round needs its answer.
    async fn send(&mut self, round: Round) -> Result<(), LinkError>;
    /// Has the backup mark that some members have its changes up to some positions. Returns its present positions.
    async fn mark(&self, positions: Vec<u64>, holders: Vec<u64>) -> Result<Vec<u64>, LinkError>;
}

/// Runs a link until it fails.
pub(super) async fn replicate(
    maps: &impl Replica,
    primary: &mut impl Primary,
    backup: &mut impl Backup,
) -> Result<Infallible, LinkError> {
    let mut kept = Some(maps.keep_removals().await);
    let partitions: Vec<Partition> = maps.partitions().all().collect();
    let mut sent = Vec::new();
    for some in partitions.chunks(PARTITIONS_AT_ONCE) {
        let mut reconciled = Vec::new();
        for partition in some {
            reconciled.push(reconcile(maps, &*primary, &*backup, *partition));
        }
        sent.extend(try_join_all(reconciled).await?);
    }
    let mut cursor = Cursor { is_cut: vec![true; sent.len()], sent, first: 0 };
    // Positions of the backup, and ours with which we had everything up to them.
    let mut probe: Option<(Vec<u64>, Vec<u64>)> = None;
    loop {
        let round = cursor.read(maps, &partitions, kept.is_some()).await?;
        backup.send(round).await?;
        fault::crash_point("after-first-ack");
        maps.sync().await?;
        let is_complete = !cursor.is_cut.contains(&true);
        primary.acknowledge(&cursor.sent, is_complete);
        if is_complete {
            kept = None;
            if primary.wait(&cursor.sent).await {
                let (theirs, holders) =
                    probe.map(|(theirs, ours)| (theirs, primary.holders(&ours))).unwrap_or_default();
                let theirs = backup.mark(theirs, holders.clone()).await?;
                primary.note_marks(holders);
                // The link that replaces this one may have sent more.
                let ours =
                    partitions.iter().zip(&cursor.sent).map(|(partition, sent)| maps.position(*partition).max(*sent));
                probe = Some((theirs, ours.collect()));
            }
        }
    }
}

/// Overrules what the backup has and we lack. Returns the position after which it needs our changes.
async fn reconcile(
    maps: &impl Replica,
    primary: &impl Primary,
    backup: &impl Backup,
    partition: Partition,
) -> Result<u64, LinkError> {
    let (term, mut mark) = (primary.term(), primary.mark(partition));
    // A removal that we have forgotten may be of any key of the backup.
    let mut after = (maps.forgotten_to(partition) > mark).then_some(0);
    let timestamp = maps.timestamp(partition).await;
    loop {
        let listing = backup.list(partition, after, timestamp).await?;
        if listing.has_forgotten {
            mark = 0;
        }
        for theirs in listing.keys {
            if !fault::is_planted("merge-by-digest") {
                maps.overrule(term, partition, theirs).await?;
            }
        }
        after = listing.next;
        if after.is_none() {
            return Ok(mark);
        }
        primary.hear();
    }
}

/// The backup's side of that. `mark` is its own for the primary.
pub(super) async fn list(
    maps: &impl Replica,
    term: u64,
    partition: Partition,
    (after, mark): (Option<u64>, u64),
    timestamp: u64,
) -> Result<Listing, LinkError> {
    maps.raise(term, partition, timestamp).await?;
    let page = maps.changes(partition, after.unwrap_or(mark)).await?;
    let has_forgotten = maps.forgotten_to(partition) > mark;
    maps.sync().await?;
    let (mut keys, mut size_bytes, mut next) = (Vec::new(), 0, page.is_cut.then_some(page.end));
    for change in page.changes {
        let (position, key) = (change.position, change.into_state());
        size_bytes += key.size_bytes();
        keys.push(key);
        if size_bytes >= LISTING_BYTES {
            next = Some(position);
            break;
        }
    }
    Ok(Listing { keys, next, has_forgotten })
}

/// How far each partition was sent.
struct Cursor {
    sent: Vec<u64>,
    /// Whether the backup may lack a change up to there.
    is_cut: Vec<bool>,
    /// The partition that comes first in the next round, so that none has to wait for ever.
    first: usize,
}

impl Cursor {
    async fn read(&mut self, maps: &impl Replica, all: &[Partition], are_kept: bool) -> Result<Round, LinkError> {
        let (mut round, mut size_bytes) = (Round::new(), 0);
        for at in (self.first..all.len()).chain(0..self.first) {
            let partition = all[at];
            self.is_cut[at] |= maps.position(partition) > self.sent[at];
            if self.is_cut[at] && size_bytes < ROUND_BYTES {
                let page = maps.changes(partition, self.sent[at]).await?;
                if !are_kept && maps.forgotten_to(partition) > self.sent[at] {
                    return Err(LinkError::Other(
                        "the replica is too far behind: some tombstones expired before the replica received them"
                            .to_owned(),
                    ));
                }
                size_bytes += page.changes.iter().map(Change::size_bytes).sum::<usize>();
                (self.sent[at], self.is_cut[at]) = (page.end.max(self.sent[at]), page.is_cut);
                round.push((partition, page.changes));
                self.first = (at + 1) % all.len();
            }
        }
        Ok(round)
    }
}
