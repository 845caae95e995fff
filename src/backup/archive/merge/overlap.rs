//! Compares the stranded log with the primary's log, to find retried writes and objects that cannot merge exactly. The store
//! alone cannot tell, because it forgets idempotency keys and expired objects.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use super::source::ConcurrentLog;
use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::plan::Leg;
use crate::backup::archive::tree::Tree;
use crate::domain::cell::Path;
use crate::domain::delta::Delta;
use crate::domain::divergence::{Divergence, ReplacementMarks};
use crate::domain::dot::Time;
use crate::domain::idempotency::{KeyId, UsedKey};
use crate::domain::key::{LEDGER_TYPE, ObjectName};
use crate::domain::stranded::KeyUse;
use crate::engine::Engine;
use crate::store::embedded::LogEntry;

#[derive(Default)]
pub(super) struct Overlap {
    keys: HashMap<KeyId, FirstUse>,
    /// The objects with stranded writes, by the hashes of their names.
    objects: HashMap<u64, Divergence>,
    /// For the hash of a client's key and an object, a hash of the fields that the stranded write has changed.
    fields: HashMap<u64, u64>,
    hasher: RandomState,
    is_complete: bool,
    /// The objects that may have a conflict which a log without marks hides.
    uncertain: HashSet<u64>,
}

/// The first stranded write with a key.
struct FirstUse {
    position: u64,
    fingerprint: u64,
    /// The fingerprint with which the primary has used the key.
    on_primary: Option<u64>,
}

impl Overlap {
    /// `earlier` is the stranded log before `round`.
    pub(super) async fn find(
        engine: &Engine,
        tree: &Tree,
        earlier: &[Leg],
        round: &Leg,
        concurrent: &ConcurrentLog,
    ) -> Result<Self, ArchiveError> {
        let has_marks = |leg: &Leg| tree.node(leg.history.id).is_some_and(|node| node.record.marks_replacements);
        let marks = ReplacementMarks { stranded: has_marks(round), primary: concurrent.legs.iter().all(has_marks) };
        let mut found = Self { is_complete: concurrent.is_complete, ..Self::default() };
        visit(std::slice::from_ref(round), |position, key, deltas| {
            let Some((_, delta)) = deltas.first() else { return };
            let key = found.key_for(position, key, delta);
            found.keys.entry(key.id).or_insert(FirstUse { position, fingerprint: key.fingerprint, on_primary: None });
            for (name, delta) in deltas {
                let rules = engine.merge_rules(&name.bucket);
                found.objects.entry(found.hasher.hash_one(name)).or_default().add_stranded(delta, &rules);
                if key.is_from_client() {
                    let fields = fields_hash(&found.hasher, delta);
                    found.fields.entry(found.hasher.hash_one((key.id, name))).or_insert(fields);
                }
            }
        })
        .await?;
        visit(earlier, |position, key, deltas| {
            let is_same = |first: &&mut FirstUse| first.fingerprint == key.fingerprint && !deltas.is_empty();
            if let Some(first) = found.keys.get_mut(&key.id).filter(is_same) {
                first.position = position;
            }
        })
        .await?;
        visit(&concurrent.legs, |_, key, deltas| {
            let mut first = found.keys.get_mut(&key.id);
            first.iter_mut().for_each(|first| first.on_primary = Some(key.fingerprint));
            let is_repeated = first.is_some_and(|first| first.fingerprint == key.fingerprint);
            for (name, delta) in deltas {
                let Some(object) = found.objects.get_mut(&found.hasher.hash_one(name)) else { continue };
                match found.fields.get(&found.hasher.hash_one((key.id, name))).filter(|_| is_repeated) {
                    Some(fields) => object.add_retry(delta, *fields == fields_hash(&found.hasher, delta)),
                    None if is_repeated && !key.is_from_client() => {}
                    None => {
                        object.add_concurrent(delta);
                        object.note_lifetime(delta, &engine.merge_rules(&name.bucket));
                    }
                }
            }
        })
        .await?;
        if !(concurrent.is_complete && marks.stranded && marks.primary) {
            found.examine_objects(engine, round, Time(concurrent.branch_time.0), marks).await?;
        }
        Ok(found)
    }

    /// Considers what the logs do not show. This must precede the merge, which changes the stored objects.
    async fn examine_objects(
        &mut self,
        engine: &Engine,
        round: &Leg,
        branch_time: Time,
        marks: ReplacementMarks,
    ) -> Result<(), ArchiveError> {
        let mut writes = round.writes();
        while let Some((_, _, entry)) = writes.next().await? {
            for (name, delta) in entry.into_deltas().1 {
                let hash = self.hasher.hash_one(&name);
                let Some(object) = self.objects.get_mut(&hash) else { continue };
                let bucket_type = &name.bucket.bucket_type;
                if bucket_type == LEDGER_TYPE || engine.unmergeable_type(bucket_type).is_some() {
                    continue;
                }
                if !self.is_complete && !object.has_stored() {
                    object.add_stored(&engine.stored_values(&name).await?, delta.dot.actor, branch_time);
                }
                if object.hides_conflict(&engine.merge_rules(&name.bucket), marks) {
                    self.uncertain.insert(hash);
                }
            }
        }
        Ok(())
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

    pub(super) fn is_uncertain(&self, name: &ObjectName) -> bool {
        self.uncertain.contains(&self.hasher.hash_one(name))
    }

    pub(super) fn has_uncertain_objects(&self) -> bool {
        !self.uncertain.is_empty()
    }

    pub(super) fn divergence(&self, name: &ObjectName) -> Option<&Divergence> {
        self.objects.get(&self.hasher.hash_one(name))
    }
}

/// A hash of the map fields and members that a delta writes.
fn fields_hash(hasher: &RandomState, delta: &Delta) -> u64 {
    let keys: BTreeSet<_> = delta.puts.iter().map(|cell| &cell.key).filter(|key| key.path != Path::root()).collect();
    hasher.hash_one(keys)
}

/// The deltas of an entry, with the key that identifies them.
pub(super) fn keyed_deltas(entry: LogEntry) -> Option<(UsedKey, Vec<(ObjectName, Delta)>)> {
    let (key, deltas) = entry.into_deltas();
    Some((key.or_else(|| Some(UsedKey::of_dot(deltas.first()?.1.dot)))?, deltas))
}

/// Visits each use of a key. A request that changed nothing, such as one with a final refusal, has no deltas.
async fn visit(
    legs: &[Leg],
    mut each: impl FnMut(u64, UsedKey, &[(ObjectName, Delta)]) + Send,
) -> Result<(), ArchiveError> {
    for leg in legs {
        let mut writes = leg.writes();
        while let Some((position, _, entry)) = writes.next().await? {
            if let LogEntry::UsedKeys(keys) = entry {
                keys.into_iter().for_each(|key| each(position, key, &[]));
            } else if let Some((key, deltas)) = keyed_deltas(entry) {
                each(position, key, &deltas);
            }
        }
    }
    Ok(())
}
