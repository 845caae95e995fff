//! Builds new indexes, removes dropped ones, and tells which are complete.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Deserialize;

use super::progress::{Build, IndexProgress};
use crate::domain::expiry_rules::{Rule, Rules};
use crate::domain::key::{BucketName, quoted};
use crate::domain::query::QueryError;
use crate::domain::query::definition::FieldIndex;
use crate::engine::rule_scan::next_names;
use crate::engine::{Engine, EngineError, Inner};
use crate::store::expiry_queue::{Gap, RebuildState};
use crate::support::fault;
use crate::support::receipt::StoreError;
use crate::support::telemetry::health::Notice;

/// The name of the notice about a build.
pub(crate) const INDEX_BUILD: &str = "index build";
const LISTED_BUILDS_MAX: usize = 5;

impl IndexProgress {
    /// Indexes one page of objects, or deletes some entries. All servers must follow the [due](Self::due_serial) rule.
    pub(in crate::engine) async fn step(&mut self, inner: &Inner, rules: &Arc<Rules>) -> Result<(), StoreError> {
        let store = inner.store.field_indexes();
        if let Some(rule) = self.next_rule(rules) {
            let indexes: Vec<_> = rule.indexes.iter().filter(|index| !self.has(index)).cloned().collect();
            let Build { position, count } = self.builds.entry(rule.serial).or_default();
            if let Some(mut names) = next_names(&*inner.store, position, rule, rules).await? {
                *count += names.len() as u64;
                names.retain(|_| !fault::is_planted("build_omits_entries"));
                store.add_entries(names, &indexes).await?;
            }
        } else {
            let from = self.cleanup.take().filter(|(latest, _)| *latest == rules.latest).unwrap_or_default().1;
            self.cleanup = store.remove_dropped(rules.clone(), from).await?.map(|next| (rules.latest, next));
            if self.cleanup.is_none() {
                self.cleaned = rules.latest;
            }
        }
        // A bucket's rule can share an index with that of its type.
        let ids = |rule: &Rule| rule.indexes.iter().map(|index| index.id).collect::<Vec<_>>();
        let open: BTreeSet<_> = self.open_rules(rules).flat_map(ids).collect();
        let complete = rules.all().flat_map(ids).filter(|id| self.complete.contains(id) || !open.contains(id));
        self.complete = complete.chain(self.complete.range(rules.latest + 1..).copied()).collect();
        let needed: BTreeSet<_> = rules.all().filter(|rule| !self.has_all_of(rule)).map(|rule| rule.serial).collect();
        self.builds.retain(|serial, _| needed.contains(serial) || *serial > rules.latest);
        Ok(())
    }
}

/// The part of the stored progress that concerns indexes.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredProgress {
    gaps: Vec<Gap>,
    indexes: IndexProgress,
}

impl Inner {
    /// Reads the progress from the store, and publishes it.
    pub(in crate::engine) async fn read_index_progress(&self) -> Result<Arc<IndexProgress>, StoreError> {
        let RebuildState { progress, gaps } = self.store.expiry_queue().current_rebuild_state().await?;
        let mut stored: StoredProgress = progress.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default();
        gaps.iter().filter(|gap| !stored.gaps.contains(gap)).for_each(|gap| stored.indexes.go_back(gap));
        let progress = Arc::new(stored.indexes);
        self.index_progress.send_replace(progress.clone());
        Ok(progress)
    }

    /// The declared indexes of a bucket that have all entries.
    pub(super) async fn complete_indexes(&self, bucket: &BucketName) -> Result<Vec<FieldIndex>, EngineError> {
        let mut indexes = self.buckets.maintained_indexes(bucket);
        if !indexes.is_empty() {
            let known = self.index_progress.borrow().clone();
            let progress = if self.is_shared() { self.read_index_progress().await? } else { known };
            indexes.retain(|index| progress.has(index));
        }
        Ok(indexes)
    }

    /// Call this after reading an index, whose entries may have been deleted meanwhile.
    pub(super) async fn check_kept(&self, bucket: &BucketName, index: &FieldIndex) -> Result<(), EngineError> {
        self.buckets.catch_up().await;
        let is_kept = self.buckets.maintained_indexes(bucket).iter().any(|kept| kept.id == index.id);
        if is_kept && self.store.mode().knows_records() { Ok(()) } else { Err(QueryError::IndexChanged.into()) }
    }

    /// Why a declared index cannot be used.
    pub(super) fn unusable(&self, name: &str) -> EngineError {
        let building = || QueryError::Building { name: name.into() };
        self.buckets.index_obstacle().map_or_else(building, QueryError::Unsupported).into()
    }
}

impl Engine {
    /// The names of a bucket's declared indexes that are not complete, and how many maps the running build has read.
    pub(crate) async fn index_builds(&self, bucket: &BucketName) -> Result<Vec<(String, u64)>, EngineError> {
        let (inner, props) = (&self.inner, self.inner.buckets.props(bucket).ok_or(EngineError::NoSuchType)?);
        let complete = inner.complete_indexes(bucket).await?;
        let rules = inner.buckets.expiry_rules();
        let count = rules.applying(bucket).map_or(0, |rule| inner.index_progress.borrow().count_for(rule));
        let open = props.indexes().filter(|(_, it)| complete.iter().all(|index| index.definition.fields != it.fields));
        Ok(open.map(|(name, _)| (name.clone(), count)).collect())
    }

    pub(crate) fn index_notice(&self) -> Option<Notice> {
        let (rules, progress) = (self.inner.buckets.expiry_rules(), self.inner.index_progress.borrow().clone());
        let mut open: Vec<_> = progress.open_rules(&rules).collect();
        open.sort_by_key(|rule| rule.serial);
        let describe = |rule: &&Rule| {
            let bucket = rule.scope.bucket.as_ref().map_or("*".to_owned(), |bucket| quoted(bucket).to_string());
            format!("{}/{bucket}, {} maps read", quoted(&rule.scope.bucket_type), progress.count_for(rule))
        };
        let more = (open.len() > LISTED_BUILDS_MAX).then(|| format!("{} more", open.len() - LISTED_BUILDS_MAX));
        let text = open.iter().take(LISTED_BUILDS_MAX).map(describe).chain(more).collect::<Vec<_>>().join("; ");
        (!open.is_empty()).then(|| Notice { name: INDEX_BUILD.to_owned(), text, problem: None })
    }
}
