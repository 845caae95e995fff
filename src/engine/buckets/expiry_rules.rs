//! Stores the [rules of the expiry queue](crate::domain::expiry_rules) that the properties call for.

use std::sync::Arc;

use bytes::Bytes;

use super::Buckets;
use super::records::Known;
use crate::domain::dot::Time;
use crate::domain::expiry_rules::{Policy, Rule, Rules, Scope};
use crate::domain::key::DEFAULT_TYPE;
use crate::domain::props::BucketProps;
use crate::support::receipt::{Receipt, StoreError};

impl Buckets {
    pub(in crate::engine) fn expiry_rules(&self) -> Arc<Rules> {
        self.shared.known().expiry_rules.clone()
    }

    /// Writes the rules that differ from the properties. The rules up to the serial number `built` have their entries.
    /// Returns the number of scopes that were compared.
    pub(in crate::engine) async fn update_expiry_rules(
        &self,
        policy_of: impl Fn(&BucketProps) -> Policy + Send,
        built: u64,
        now: Time,
    ) -> Result<usize, StoreError> {
        let scopes = self.shared.known().expiry_scopes();
        let policy = |props: Option<Arc<BucketProps>>| props.map(|props| policy_of(&props)).unwrap_or_default();
        let mut changes = Vec::new();
        let rules = self.expiry_rules();
        for scope in &scopes {
            let of_type = policy(self.type_props(&scope.bucket_type));
            let (wanted, inherited) = match scope.bucket_name() {
                Some(bucket) => (policy(self.props(&bucket)), of_type),
                None => (of_type, Policy::default()),
            };
            match rules.own(scope) {
                own if *own.map_or(&inherited, |rule| &rule.policy) != wanted => changes.push((scope, Some(wanted))),
                // The latest rule stays, so that serial numbers keep increasing.
                Some(own)
                    if scope.bucket.is_some() && wanted == inherited && own.serial <= built.min(rules.latest - 1) =>
                {
                    changes.push((scope, None));
                }
                _ => {}
            }
        }
        drop(policy_of);
        for (scope, policy) in changes {
            let written = self.write_rule(scope, policy, rules.own(scope).map(|rule| rule.serial), now).await;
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
        policy: Option<Policy>,
        replaced: Option<u64>,
        now: Time,
    ) -> Result<(), StoreError> {
        let _turn = self.shared.turn().await;
        let rules = self.expiry_rules();
        if rules.own(scope).map(|rule| rule.serial) != replaced {
            return Ok(());
        }
        let rule = policy.map(|policy| Rule { scope: scope.clone(), policy, serial: now.0.max(rules.latest + 1) });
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
