//! Stores the [rules](crate::domain::expiry_rules) that the properties call for.

use std::sync::Arc;

use bytes::Bytes;

use super::Buckets;
use super::records::Known;
use crate::domain::dot::Time;
use crate::domain::expiry_rules::{Policy, Rule, Rules, Scope};
use crate::domain::key::DEFAULT_TYPE;
use crate::domain::props::BucketProps;
use crate::domain::query::definition::{Definition, FieldIndex};
use crate::support::receipt::{Receipt, StoreError};

/// What the properties of a scope call for.
#[derive(Clone, Default, PartialEq)]
struct Wanted {
    policy: Policy,
    indexes: Vec<Definition>,
}

impl Wanted {
    fn of(rule: &Rule) -> Self {
        Self { policy: rule.policy.clone(), indexes: rule.indexes.iter().map(|it| it.definition.clone()).collect() }
    }

    /// An index keeps its id, and so its entries, as long as the scope has one with the same fields.
    fn into_rule(self, scope: &Scope, rules: &Rules, now: Time) -> Rule {
        let (previous, mut serial) = (rules.applying_in(scope), now.0.max(rules.latest + 1));
        let old = previous.map_or(&[][..], |rule| &rule.indexes);
        let index = |definition: Definition| {
            let kept = old.iter().find(|index| index.definition.fields == definition.fields);
            serial += u64::from(kept.is_none());
            FieldIndex { id: kept.map_or(serial, |index| index.id), definition }
        };
        let indexes = self.indexes.into_iter().map(index).collect();
        let had_indexes = !old.is_empty() || previous.is_some_and(|rule| rule.had_indexes);
        Rule { scope: scope.clone(), policy: self.policy, serial, indexes, had_indexes }
    }
}

impl Buckets {
    pub(in crate::engine) fn expiry_rules(&self) -> Arc<Rules> {
        self.shared.known().expiry_rules.clone()
    }

    /// Writes the rules that differ from the properties. The rules up to the serial number `built` have their entries.
    /// Without `policy_of`, the policies stay. Returns the number of scopes that were compared.
    pub(in crate::engine) async fn update_rules(
        &self,
        policy_of: Option<impl Fn(&BucketProps) -> Policy + Send>,
        built: u64,
        now: Time,
    ) -> Result<usize, StoreError> {
        let mut scopes = self.shared.known().expiry_scopes();
        scopes.extend(self.pending_scope().filter(|pending| !scopes.contains(pending)));
        let mut changes = Vec::new();
        let rules = self.expiry_rules();
        let wanted_in = |scope: &Scope| {
            let props = scope.bucket_name().map_or_else(|| self.type_props(&scope.bucket_type), |it| self.props(&it));
            let policy = match &policy_of {
                Some(policy_of) => props.map(|props| policy_of(&props)),
                None => rules.applying_in(scope).map(|rule| rule.policy.clone()),
            };
            Wanted { policy: policy.unwrap_or_default(), indexes: self.wanted_indexes(scope) }
        };
        for scope in &scopes {
            let of_type = Scope { bucket: None, ..scope.clone() };
            let inherited = if scope.bucket.is_some() { wanted_in(&of_type) } else { Wanted::default() };
            let wanted = wanted_in(scope);
            match rules.own(scope) {
                own if own.map_or_else(|| inherited.clone(), |rule| Wanted::of(rule)) != wanted => {
                    changes.push((scope, Some(wanted)));
                }
                // The latest rule stays, so that serial numbers keep increasing.
                Some(own)
                    if scope.bucket.is_some()
                        && wanted == inherited
                        && own.indexes == rules.own(&of_type).map_or(&[][..], |rule| &rule.indexes)
                        && own.serial <= built.min(rules.latest - 1) =>
                {
                    changes.push((scope, None));
                }
                _ => {}
            }
        }
        drop(policy_of);
        // A bucket that keeps an index of its type takes the index over before the type drops it.
        changes.sort_by_key(|(scope, wanted)| {
            scope.bucket.is_none() || wanted.as_ref().is_none_or(|it| it.indexes.is_empty())
        });
        let has_indexes = |scope| rules.applying_in(scope).is_some_and(|rule| !rule.indexes.is_empty());
        if let Some(records) = self.shared.store.mode().shared_records()
            && changes.iter().any(|(scope, _)| has_indexes(scope))
        {
            // No server may query an index after a write has stopped maintaining it.
            records.propagate().await;
        }
        for (scope, wanted) in changes {
            let written = self.write_rule(scope, wanted, rules.own(scope).map(|rule| rule.serial), now).await;
            if let Err(StoreError::Overtaken) = written {
                self.shared.reload().await?;
            }
            written?;
        }
        Ok(scopes.len())
    }

    /// Replaces or deletes the rule with the serial number `replaced`, unless another server has done so. Rules belong to
    /// one store, so a standby writes them too.
    async fn write_rule(
        &self,
        scope: &Scope,
        wanted: Option<Wanted>,
        replaced: Option<u64>,
        now: Time,
    ) -> Result<(), StoreError> {
        let _turn = self.shared.turn().await;
        let rules = self.expiry_rules();
        if rules.own(scope).map(|rule| rule.serial) != replaced {
            return Ok(());
        }
        let rule = wanted.map(|wanted| wanted.into_rule(scope, &rules, now));
        let value = rule.as_ref().map(serde_json::to_vec).transpose();
        let value = value.map_err(|error| StoreError::failed(error.to_string()))?.map(Bytes::from);
        let since = Some(self.shared.known().version);
        // No entry that depends on the rule is durable before it, so nobody needs the receipt.
        let version = self.shared.store.put_record(scope.record_name(), value, since, &mut Receipt::default()).await?;
        let bucket = scope.bucket_name();
        self.shared.update(bucket.as_ref(), |known| {
            let rules = Arc::make_mut(&mut known.expiry_rules);
            match rule {
                Some(rule) => rules.insert(rule),
                None => bucket.iter().for_each(|bucket| rules.remove(bucket)),
            }
            known.version = version;
        });
        Ok(())
    }
}

impl Known {
    /// All types, and then the buckets that have their own properties or rule.
    fn expiry_scopes(&self) -> Vec<Scope> {
        let types = self.types.keys().cloned().chain([Bytes::from_static(DEFAULT_TYPE)]);
        let buckets = self.buckets.keys().cloned().map(Scope::from);
        let has_no_props = |scope: &&Scope| scope.bucket_name().is_some_and(|it| !self.buckets.contains_key(&it));
        let reset = self.expiry_rules.all().map(|rule| &rule.scope).filter(has_no_props).cloned();
        types.map(|bucket_type| Scope { bucket_type, bucket: None }).chain(buckets).chain(reset).collect()
    }
}
