//! Checks changes of the property `indexes`, and tells which indexes the stores must maintain.
//!
//! A new unique index is first *pending*: it is built and enforced, but is in no record. The property changes only after
//! the index has shown no duplicates, so a failure or a crash leaves nothing to undo.

use std::time::Duration;

use tokio::sync::MutexGuard;
use tokio::time::timeout;

use super::Buckets;
use super::records::Change;
use crate::domain::expiry_rules::{Rule, Scope};
use crate::domain::key::BucketName;
use crate::domain::props::{BucketProps, INDEXES, PropertyError, PropsError, Reason};
use crate::domain::query::QueryError;
use crate::domain::query::definition::{Definition, FieldIndex};
use crate::support::receipt::StoreError;

const RULES_PATIENCE: Duration = Duration::from_secs(60);

/// Keeps the pending indexes of a change.
pub(super) struct Declaring<'a> {
    buckets: &'a Buckets,
    _turn: MutexGuard<'a, ()>,
}

impl Drop for Declaring<'_> {
    fn drop(&mut self) {
        self.buckets.set_pending(None);
    }
}

impl Declaring<'_> {
    /// Drops the pending indexes, and waits until the store has stopped enforcing those that are no longer wanted.
    pub(super) async fn finish(self) {
        let (buckets, mut changes) = (self.buckets, self.buckets.changes());
        buckets.set_pending(None);
        let is_outdated = |rule: &Rule| {
            let wanted = buckets.wanted_indexes(&rule.scope);
            rule.indexes.iter().any(|index| index.definition.unique && !wanted.contains(&index.definition))
        };
        let updated =
            async { while buckets.expiry_rules().all().any(is_outdated) && changes.changed().await.is_ok() {} };
        // A store that cannot write its rules refuses the clients' writes too.
        let _ = timeout(RULES_PATIENCE, updated).await;
    }
}

fn definitions(props: Option<&BucketProps>) -> Vec<Definition> {
    props.into_iter().flat_map(BucketProps::indexes).map(|(_, definition)| definition.clone()).collect()
}

fn refusal(reason: String) -> PropsError {
    PropsError(vec![PropertyError::new(INDEXES, Reason::Text(reason))])
}

impl Buckets {
    /// Why the store cannot maintain indexes.
    pub(in crate::engine) fn index_obstacle(&self) -> Option<&'static str> {
        let shared = self.shared.store.mode().shared()?;
        if shared.datacenters().is_some() {
            return Some("indexes on fields are unavailable with cassandra_datacenters = \"local\"");
        }
        (!shared.has_global_conditions()).then_some("indexes on fields need cassandra_conditional = \"cluster\"")
    }

    fn declared(&self, scope: &Scope) -> Vec<Definition> {
        let props = scope.bucket_name().map_or_else(|| self.type_props(&scope.bucket_type), |name| self.props(&name));
        definitions(props.as_deref())
    }

    /// The indexes that a bucket declares, and that its writes maintain.
    pub(in crate::engine) fn maintained_indexes(&self, bucket: &BucketName) -> Vec<FieldIndex> {
        let known = self.shared.known();
        let props = known.props(bucket, &self.default_props);
        let is_declared = |index: &&FieldIndex| {
            props.iter().flat_map(|props| props.indexes()).any(|(_, it)| it.fields == index.definition.fields)
        };
        known.expiry_rules.indexes_of(bucket).iter().filter(is_declared).cloned().collect()
    }

    /// The declared and the pending indexes of a scope.
    pub(super) fn wanted_indexes(&self, scope: &Scope) -> Vec<Definition> {
        let store = &self.shared.store;
        // A shared store cannot predict the values after the writes that a standby copies.
        if self.index_obstacle().is_some() || (store.mode().shared().is_some() && store.fence().cause().is_some()) {
            return Vec::new();
        }
        // A change stores its properties before it drops its pending indexes, so these are read first.
        let pending = self.declarations.pending.lock().clone().filter(|(of, _)| self.follows(scope, of));
        let mut wanted = self.declared(scope);
        for definition in pending.into_iter().flat_map(|(_, pending)| pending) {
            wanted.retain(|declared| declared.fields != definition.fields);
            wanted.push(definition);
        }
        wanted.sort_by_cached_key(|definition| definition.fields.to_string());
        wanted
    }

    pub(super) fn pending_scope(&self) -> Option<Scope> {
        self.declarations.pending.lock().as_ref().map(|(scope, _)| scope.clone())
    }

    fn set_pending(&self, pending: Option<(Scope, Vec<Definition>)>) {
        *self.declarations.pending.lock() = pending;
        self.shared.changed.send_replace(());
    }

    /// Whether a change of the indexes of `source` reaches a scope.
    fn follows(&self, scope: &Scope, source: &Scope) -> bool {
        if source.bucket.is_some() || scope.bucket_type != source.bucket_type {
            return scope == source;
        }
        let (of_type, known) = (self.type_props(&scope.bucket_type), self.shared.known());
        let entry = scope.bucket_name().and_then(|name| known.buckets.get(&name));
        entry.zip(of_type).is_none_or(|(entry, of_type)| entry.inherits.has_indexes(&entry.props, &of_type))
    }

    /// The scope itself, and the buckets with their own properties that inherit its indexes.
    pub(in crate::engine) fn following_indexes_of(&self, source: &Scope) -> Vec<Scope> {
        let buckets: Vec<_> = self.shared.known().buckets.keys().cloned().map(Scope::from).collect();
        let inheriting = buckets.into_iter().filter(|scope| scope != source && self.follows(scope, source));
        [source.clone()].into_iter().chain(inheriting).collect()
    }

    /// The scope of a change and its indexes afterwards, if the change affects indexes.
    fn indexes_after(&self, change: Change) -> Option<(Scope, Vec<Definition>)> {
        let of_type = |bucket_type| Scope { bucket_type, bucket: None };
        let (scope, after, is_reset) = match change {
            Change::Type(name, record) if record.active => (of_type(name), definitions(Some(&record.props)), false),
            Change::Bucket(name, Some(entry)) => (name.into(), definitions(Some(&entry.props)), false),
            Change::Bucket(name, None) => (name.clone().into(), self.declared(&of_type(name.bucket_type)), true),
            Change::Type(..) | Change::Catalog(_) => return None,
        };
        let begins_to_inherit = is_reset && !self.follows(&scope, &of_type(scope.bucket_type.clone()));
        (begins_to_inherit || after != self.declared(&scope)).then_some((scope, after))
    }

    /// Checks the indexes of the change that `decide` returns. The caller keeps the result until it has made the change.
    pub(super) async fn prepare_indexes<E: From<StoreError> + From<PropsError>>(
        &self,
        decide: &mut (dyn FnMut() -> Result<Option<Change>, E> + Send + Sync),
    ) -> Result<Option<Declaring<'_>>, E> {
        let mut affected = || self.indexes_after(decide().ok()??);
        if affected().is_none() {
            return Ok(None);
        }
        let declaring = Declaring { _turn: self.declarations.turn.lock().await, buckets: self };
        let Some((scope, mut new)) = affected() else { return Ok(Some(declaring)) };
        let (before, _) = (self.declared(&scope), self.shared.store.fence().enter()?);
        new.retain(|definition| !before.contains(definition));
        if let Some(shared) = self.shared.store.mode().shared().filter(|_| !new.is_empty()) {
            let unique = new.iter().any(|definition| definition.unique).then_some(QueryError::NO_UNIQUE_INDEXES);
            let older = shared.has_older_servers().await?.then_some("upgrade all servers before you declare indexes");
            if let Some(reason) = self.index_obstacle().or(unique).or(older) {
                return Err(refusal(reason.to_owned()).into());
            }
        }
        new.retain(|definition| definition.unique);
        self.set_pending(Some((scope.clone(), new.clone())));
        for definition in new {
            let fields = definition.fields.in_words();
            let find = self.declarations.find_violations.get().ok_or(StoreError::Closed)?;
            let examples = find(scope.clone(), definition).await?;
            if !examples.is_empty() {
                declaring.finish().await;
                return Err(refusal(format!("the index on {fields} cannot be unique: {}", examples.join("; "))).into());
            }
        }
        Ok(Some(declaring))
    }
}
