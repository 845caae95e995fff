//! Finds the stranded writes that the primary's log also contains. The store alone cannot tell, because its keys expire.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::plan::Leg;
use crate::domain::cell::Path;
use crate::domain::delta::Delta;
use crate::domain::idempotency::{KeyId, UsedKey};
use crate::domain::key::ObjectName;
use crate::domain::stranded::KeyUse;
use crate::store::embedded::LogEntry;

#[derive(Default)]
pub(super) struct Retries {
    keys: HashMap<KeyId, FirstUse>,
    /// Hashes of the names of maps in which a retry wrote other cells than its original. A replacement writes only its
    /// difference from the stored map, so such a retry cannot stand in for the original.
    diverged: HashSet<u64>,
    hasher: RandomState,
    is_complete: bool,
}

/// The first stranded write with a key.
struct FirstUse {
    position: u64,
    fingerprint: u64,
    fields_hash: u64,
    /// The fingerprint with which the primary has used the key.
    on_primary: Option<u64>,
}

impl Retries {
    /// `earlier` is the stranded log before `round`. `is_complete` tells whether `concurrent` has no gaps.
    pub(super) async fn find(
        earlier: &[Leg],
        round: &Leg,
        concurrent: &[Leg],
        is_complete: bool,
    ) -> Result<Self, ArchiveError> {
        let mut found = Self { is_complete, ..Self::default() };
        visit(std::slice::from_ref(round), |position, key, _, delta| {
            let (key, fields_hash) = (found.key_for(position, key, delta), fields_hash(&found.hasher, delta));
            let first = FirstUse { position, fingerprint: key.fingerprint, fields_hash, on_primary: None };
            found.keys.entry(key.id).or_insert(first);
        })
        .await?;
        visit(earlier, |position, key, _, _| {
            if let Some(first) = found.keys.get_mut(&key.id).filter(|it| it.fingerprint == key.fingerprint) {
                first.position = position;
            }
        })
        .await?;
        visit(concurrent, |_, key, name, delta| {
            let Some(first) = found.keys.get_mut(&key.id) else { return };
            first.on_primary = Some(key.fingerprint);
            let is_retry = key.is_from_client() && key.fingerprint == first.fingerprint;
            if is_retry && first.fields_hash != fields_hash(&found.hasher, delta) {
                found.diverged.insert(found.hasher.hash_one(name));
            }
        })
        .await?;
        Ok(found)
    }

    /// The key under which a write is merged. If one log has a request twice, its key had expired in between, so the
    /// second request is a new write.
    pub(super) fn key_for(&self, position: u64, key: UsedKey, delta: &Delta) -> UsedKey {
        match self.keys.get(&key.id) {
            Some(first) if first.position < position && first.fingerprint == key.fingerprint => {
                UsedKey::of_dot(delta.dot)
            }
            _ => key,
        }
    }

    pub(super) fn use_of(&self, key: UsedKey) -> KeyUse {
        let unused = if self.is_complete { KeyUse::Unused } else { KeyUse::Unknown };
        self.keys.get(&key.id).and_then(|first| first.on_primary).map_or(unused, KeyUse::Used)
    }

    pub(super) fn has_diverged(&self, name: &ObjectName) -> bool {
        self.diverged.contains(&self.hasher.hash_one(name))
    }
}

/// A hash of the map fields and members that a delta writes.
fn fields_hash(hasher: &RandomState, delta: &Delta) -> u64 {
    let keys: BTreeSet<_> = delta.puts.iter().map(|cell| &cell.key).filter(|key| key.path != Path::root()).collect();
    hasher.hash_one(keys)
}

async fn visit(
    legs: &[Leg],
    mut each: impl FnMut(u64, UsedKey, &ObjectName, &Delta) + Send,
) -> Result<(), ArchiveError> {
    for leg in legs {
        let mut writes = leg.writes();
        while let Some((position, _, entry)) = writes.next().await? {
            match entry {
                LogEntry::Keyed(key, name, delta) => each(position, key, &name, &delta),
                LogEntry::Delta(name, delta) => each(position, UsedKey::of_dot(delta.dot), &name, &delta),
                _ => {}
            }
        }
    }
    Ok(())
}
