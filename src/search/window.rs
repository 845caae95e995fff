//! A stretch of the search feed. It is read once for all indexes whose positions are in it.

use std::collections::hash_map::Entry;
use std::time::{Duration, Instant};

use ahash::HashMap;

use super::error::UpdateError;
use super::limits::WINDOW_BYTES;
use crate::domain::feed::Position;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::search::{Catalog, IndexId};
use crate::engine::SearchFeed;
use crate::support::fault;
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;

const ENTRIES_TOGETHER: usize = 1000;
const READ_TIME: Duration = Duration::from_millis(100);

pub(super) struct Window {
    after: Position,
    pub(super) end: Position,
    pub(super) has_more: bool,
    /// In the order of their first entries.
    objects: Vec<(ObjectName, Entries)>,
}

/// The entries of one object.
struct Entries {
    index: IndexId,
    first: Position,
    last: Position,
}

impl Window {
    pub(super) async fn read(feed: SearchFeed<'_>, catalog: &Catalog, after: Position) -> Result<Self, UpdateError> {
        let gap = || UpdateError::Unusable("the index has fallen behind by more than search_retention_ms".to_owned());
        let (mut objects, began) = (HashMap::<ObjectName, Entries>::default(), Instant::now());
        let (mut end, mut bytes) = (after, 0);
        let has_more = loop {
            let written = match feed.read(end, ENTRIES_TOGETHER).await {
                // A new build begins behind the damage.
                Err(error @ StoreError::Damaged { .. }) => return Err(UpdateError::Unusable(error.to_string())),
                read => read?.ok_or_else(gap)?,
            };
            for (position, name) in written.objects {
                let is_lost = fault::is_planted("search_skips_entries") && position % 5 == 0;
                let Some(index) = catalog.index_of(&name.bucket).filter(|_| !is_lost) else { continue };
                match objects.entry(name) {
                    Entry::Occupied(known) => known.into_mut().last = position,
                    Entry::Vacant(new) => {
                        let ObjectName { bucket: BucketName { bucket_type, bucket }, key } = new.key();
                        bytes += size_of::<(ObjectName, Entries)>() + bucket_type.len() + bucket.len() + key.len();
                        new.insert(Entries { index, first: position, last: position });
                    }
                }
            }
            end = written.next;
            if !written.has_more || bytes >= WINDOW_BYTES || began.elapsed() >= READ_TIME {
                break written.has_more;
            }
        };
        let mut objects = Vec::from_iter(objects);
        objects.dyn_sort_by_key(|(_, entries)| entries.first);
        Ok(Self { after, end, has_more, objects })
    }

    /// Whether an index at this position needs no other window.
    pub(super) fn serves(&self, position: Position) -> bool {
        (self.after..self.end).contains(&position) || (position == self.end && !self.has_more)
    }

    /// The objects that an index lacks, each with the position that it has reached once it has those before.
    pub(super) fn changes(&self, index: IndexId, position: Position) -> (Vec<&ObjectName>, Vec<Position>) {
        let lacking = self.objects.iter().filter(|(_, entries)| entries.index == index && entries.last > position);
        lacking.map(|(name, entries)| (name, position.max(entries.first - 1))).unzip()
    }
}
