//! Writes the record of a new history.

use tokio::time::{Instant, sleep};

use super::server::{Local, Server, WAIT_INTERVAL};
use crate::backup::archive::chain::{Chain, Clones};
use crate::backup::archive::decide::placement::{Comparison, Placement, Step};
use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::history::{History, RECORD, SUCCESSOR};
use crate::backup::archive::marks::Mark;
use crate::backup::archive::names::Point;
use crate::backup::archive::record::{Branch, Record, Source};
use crate::backup::archive::tree::{Tree, TreeReader};
use crate::backup::archive::write_count::WriteCounter;

/// Places a history in the tree. It can be repeated after a failure or a crash.
pub(super) async fn register(
    server: &Server<impl Local>,
    history: &History,
    reader: &mut TreeReader,
    mut tree: Tree,
    mut source: Source,
) -> Result<Record, ArchiveError> {
    let storage = history.storage();
    let mut own_until = find_branch(&server.local, history, &tree, &mut source).await?;
    let mut placement = Placement::new(history.id, source, &server.options.origin);
    let (began, mut counter) = (Instant::now(), WriteCounter::default());
    let mut read_at = began.elapsed();
    loop {
        let (incumbent, mut comparison) = (placement.incumbent(&tree), Comparison::default());
        if let Some(incumbent) = incumbent {
            let parent = placement.source.parent.filter(|it| it.history == incumbent.id);
            let own_until = own_until.filter(|_| parent.is_some());
            let written = counter.after(storage, incumbent, own_until.unwrap_or(incumbent.known_end())).await?;
            let is_complete = own_until.is_some() && parent.is_some_and(|parent| parent.is_complete);
            let has_all_writes = is_complete && written.count == 0;
            comparison = Comparison { has_all_writes, inherited_until: own_until, log_end: written.end };
        }
        // A segment can arrive after its server has exited, so the store may have writes that were counted as missing.
        if !comparison.has_all_writes {
            let found = find_branch(&server.local, history, &tree, &mut placement.source).await?;
            if std::mem::replace(&mut own_until, found) != found {
                continue;
            }
        }
        match placement.next(read_at, &tree, comparison) {
            Step::Ping { history: other, number } => {
                history.sibling(other).mark(Mark::Ping(number)).await?;
                placement.note_ping_sent(began.elapsed());
            }
            Step::Wait => sleep(WAIT_INTERVAL).await,
            Step::Claim(other, claim) => drop(history.sibling(other).create_json(SUCCESSOR, &claim).await?),
            Step::Record(record) => return history.create_json(RECORD, &record).await,
        }
        let incumbent = incumbent.map(|node| node.id);
        read_at = began.elapsed();
        tree = reader.read(|node| Some(node.id) == incumbent).await?;
    }
}

/// Sets the branch point of a copied store to the last state that it shares with the archived log of its parent.
/// Returns the position up to which the parent's writes are in the store, which is later if that log has a gap.
async fn find_branch(
    local: &impl Local,
    history: &History,
    tree: &Tree,
    source: &mut Source,
) -> Result<Option<u64>, ArchiveError> {
    let Some((parent, lineage)) = source.continues.and_then(|id| tree.node(id)).zip(local.lineage()) else {
        return Ok(source.parent.map(|parent| parent.point.position));
    };
    let (shipped, position) = local.backlog();
    let is_own = |point: &Point| lineage.owns(*point, position);
    let from = parent.folder.bases.iter().copied().rfind(is_own).or(parent.record.start.filter(is_own));
    let listed = history.sibling(parent.id).segments(from.map_or(0, |from| from.position)).await?;
    let own_until = listed.iter().map(|segment| segment.end).filter(is_own).chain(from).map(|it| it.position).max();
    let point = from.map(|from| {
        let segments = Chain::follow(from, listed, &mut Clones::default()).segments;
        segments.iter().map(|segment| segment.end).take_while(is_own).last().unwrap_or(from)
    });
    let is_complete = !source.is_damaged;
    source.start = point.filter(|point| is_complete && shipped.is_some_and(|shipped| shipped <= point.position));
    // A repair deletes the backlog. After a clean stop, the rest of that run's log contained only bookkeeping.
    if let Some((point, position)) = point.zip(shipped).filter(|_| source.is_damaged)
        && parent.folder.marks.stopped_at() == Some(point.position)
        && lineage.run_of(position) == point.run
    {
        source.start = Some(Point { position, ..point });
    }
    source.parent = Some(Branch { history: parent.id, point: point.unwrap_or_default(), is_complete });
    Ok(Some(own_until.unwrap_or(0)))
}
