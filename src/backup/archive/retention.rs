//! Deletes what no restore within the retention needs.
//!
//! This has two steps. First an old base is *withdrawn*: its manifest goes, so that no restore begins with it. Its parts
//! and its log go only later, so that a restore which has begun can end.

use std::time::Duration;

use super::base::Manifest;
use super::decide::standing::needed_from;
use super::directory::intended_key;
use super::error::{ArchiveError, collect_fault};
use super::history::History;
use super::names::{LOG, PARTS, Point, Segment};
use super::time::Moment;
use super::tree::TreeReader;

/// The longest time between the two steps.
const GRACE_MAX: Duration = Duration::from_secs(24 * 3600);

/// `withdrawn` is the result of the last call: since when the bases before a position are withdrawn.
pub(super) async fn prune(
    history: &History,
    retention: Duration,
    mut withdrawn: Option<(Moment, u64)>,
) -> Result<Option<(Moment, u64)>, ArchiveError> {
    let bases = history.bases().await?;
    let (old, kept) = bases.split_at(count_obsolete(history, &bases, retention).await?);
    let Some(first_kept) = kept.iter().map(|base| base.position).min() else { return Ok(withdrawn) };
    history.delete(old.iter().map(|base| base.manifest_key())).await?;
    if let Some((_, before)) = withdrawn.take_if(|(since, _)| since.age() >= retention.min(GRACE_MAX)) {
        delete_before(history, before.min(first_kept), kept).await?;
        // Others may have been withdrawn meanwhile.
        withdrawn = (before < first_kept).then(|| (Moment::now(), first_kept));
    }
    Ok(withdrawn.or((!old.is_empty()).then(|| (Moment::now(), first_kept))))
}

/// The number of base backups that no restore needs.
async fn count_obsolete(history: &History, bases: &[Point], retention: Duration) -> Result<usize, ArchiveError> {
    // The oldest point in time within the retention needs the last base backup before it.
    let mut first = bases.iter().rposition(|base| base.time.age() >= retention).unwrap_or(0);
    if first == 0 {
        return Ok(0);
    }
    let tree = TreeReader::new(history.storage()).read_all().await?;
    if let Some(position) = needed_from(&tree, history.id, Moment::now(), retention.max(GRACE_MAX)) {
        first = first.min(bases.iter().rposition(|base| base.position <= position).unwrap_or(first));
    }
    // Never delete a base backup in favour of one that has lost a part.
    while let Some(&base) = bases.get(first).filter(|_| first > 0)
        && collect_fault(Manifest::get_with_parts(history, base).await, &mut Vec::new())?.is_none()
    {
        first -= 1;
    }
    Ok(first)
}

async fn delete_before(history: &History, position: u64, kept: &[Point]) -> Result<(), ArchiveError> {
    delete_parts(history, |base| base.position <= position && !kept.contains(&base)).await?;
    let is_old = move |key: &str, _| {
        let (segment, _) = Segment::parse(intended_key(key))?;
        (segment.end.position <= position).then(|| key.to_owned())
    };
    history.delete(history.list(LOG, None, is_old).await?).await
}

/// Deletes the parts of some bases, complete or not.
pub(super) async fn delete_parts(history: &History, is_doomed: impl Fn(Point) -> bool) -> Result<(), ArchiveError> {
    let parts =
        history.list(PARTS, None, |key, _| Some((Point::parse(key.split('/').nth(1)?)?, key.to_owned()))).await?;
    let doomed: Vec<_> = parts.into_iter().filter(|(base, _)| is_doomed(*base)).map(|(_, key)| key).collect();
    history.delete(doomed).await
}
