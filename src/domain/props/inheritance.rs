//! Which properties a bucket still inherits from its type after properties were set on the bucket.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{BucketProps, CHANGES_RETENTION_MS, EXPIRE_AFTER_MS, EXPIRE_AT_FIELD, INDEXES, Property, PropsChange};
use crate::support::sorting::CollectTree;

const SEARCH_INDEX: &str = "search_index";

/// The properties that a bucket inherits from its type.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Inherits {
    /// This and the next describe a copy of the type's properties, without saying which were set on the bucket.
    Nothing,
    SearchIndex,
    AllExcept(BTreeSet<String>),
}

/// Whether Riak lacks a property.
fn is_extension(property: &Property) -> bool {
    [EXPIRE_AFTER_MS, EXPIRE_AT_FIELD, CHANGES_RETENTION_MS, INDEXES].contains(&property.name())
}

/// Whether a property follows the type until it is set on the bucket itself.
fn is_independent(property: &Property) -> bool {
    is_extension(property) || property.name() == SEARCH_INDEX
}

/// The entry among a bucket's own properties that says that an earlier release may have copied this one from the type.
/// The user may also have set it, so it follows the type only where that keeps objects longer.
fn possibly_copied(name: &str) -> String {
    format!("copied:{name}")
}

/// Whether the type's value of an expiry property is certain to keep objects longer than the bucket's.
fn keeps_longer(name: &str, of_type: &BucketProps, of_bucket: &BucketProps) -> bool {
    if name == EXPIRE_AT_FIELD {
        return of_type.deadline_field().is_none();
    }
    let is_longer = |ttl| of_bucket.expire_after().is_some_and(|own| !own.is_zero() && ttl > own);
    of_type.expire_after().is_some_and(|ttl| ttl.is_zero() || is_longer(ttl))
}

impl Inherits {
    pub(crate) const ALL: Self = Self::AllExcept(BTreeSet::new());

    /// For a bucket that has copied Riak's properties from its type.
    pub(crate) fn copy_of(of_type: &BucketProps) -> Self {
        let properties = of_type.properties();
        Self::AllExcept(
            properties.iter().filter(|it| !is_independent(it)).map(|it| it.name().to_owned()).collect_tree(),
        )
    }

    /// For a bucket that was last changed by 0.3.0 or earlier.
    pub(crate) fn of_legacy_bucket(props: &BucketProps) -> Self {
        if props.search_index.is_none() { Self::SearchIndex } else { Self::Nothing }
    }

    pub(crate) fn has_search_index(&self) -> bool {
        match self {
            Self::Nothing => false,
            Self::SearchIndex => true,
            Self::AllExcept(own) => !own.contains(SEARCH_INDEX),
        }
    }

    /// Whether a change of the type's indexes reaches a bucket with these properties.
    pub(crate) fn has_indexes(&self, of_bucket: &BucketProps, of_type: &BucketProps) -> bool {
        !self.own(of_bucket, of_type).contains(INDEXES)
    }

    /// Treats the bucket's properties as a copy, except for `search_index`.
    pub(crate) fn detached(&self) -> Self {
        if self.has_search_index() { Self::SearchIndex } else { Self::Nothing }
    }

    /// The names of the properties that the bucket does not inherit.
    pub(crate) fn own(&self, of_bucket: &BucketProps, of_type: &BucketProps) -> BTreeSet<String> {
        if let Self::AllExcept(own) = self {
            return own.clone();
        }
        let names = [of_bucket, of_type].into_iter().flat_map(BucketProps::properties).map(|it| it.name().to_owned());
        let mut own: BTreeSet<_> = names.collect_tree();
        let value = |props: &BucketProps, name: &str| props.extensions.properties().find(|it| it.name() == name);
        let is_equal = |name: &str| value(of_bucket, name) == value(of_type, name);
        for name in [EXPIRE_AFTER_MS, EXPIRE_AT_FIELD] {
            own.insert(name.to_owned());
            own.extend(is_equal(name).then(|| possibly_copied(name)));
        }
        for name in [CHANGES_RETENTION_MS, INDEXES].into_iter().filter(|name| is_equal(name)) {
            own.remove(name);
        }
        if self.has_search_index() {
            own.remove(SEARCH_INDEX);
        }
        own
    }

    /// What a bucket inherits after `change` has turned its properties from `old` into `new`. Setting one of Riak's
    /// properties copies all of them, as in Riak (`riak-behaviour.md#bucket-properties`).
    pub(crate) fn after(
        &self,
        PropsChange { properties: given }: &PropsChange,
        (old, new): (&BucketProps, &BucketProps),
        of_type: &BucketProps,
    ) -> Self {
        let (mut own, old) = (self.own(old, of_type), old.properties());
        // Some clients change one property by reading all properties and writing them back.
        let is_write_back = given.iter().filter(|it| old.contains(it)).count() > old.len() / 2;
        for set in given.iter().filter(|it| !(is_write_back && is_extension(it) && old.contains(it))) {
            own.remove(&possibly_copied(set.name()));
            own.insert(set.name().to_owned());
        }
        if !given.iter().any(is_independent) || given.iter().any(|it| !is_independent(it) && !old.contains(it)) {
            own.extend(old.iter().filter(|it| !is_independent(it)).map(|it| it.name().to_owned()));
        }
        // The bucket's n_val must continue to match that of its index.
        if new.index_name().is_some() && given.iter().any(|it| it.name() == SEARCH_INDEX) {
            own.insert("n_val".to_owned());
        }
        Self::AllExcept(own)
    }

    /// The bucket's properties, with the inherited ones taken from `of_type`.
    pub(crate) fn apply(&self, of_bucket: &BucketProps, of_type: &BucketProps) -> BucketProps {
        match self {
            Self::Nothing => of_bucket.clone(),
            Self::SearchIndex => BucketProps { search_index: of_type.search_index.clone(), ..of_bucket.clone() },
            Self::AllExcept(own) => {
                let follows = |property: &Property| {
                    let name = property.name();
                    !own.contains(name)
                        || (own.contains(&possibly_copied(name)) && keeps_longer(name, of_type, of_bucket))
                };
                let inherited = of_type.properties().into_iter().filter(follows);
                let kept = of_bucket.properties().into_iter().filter(|it| !follows(it));
                // Start without optional properties, so that the bucket loses those that its type has lost.
                let mut props = BucketProps::default();
                inherited.chain(kept).for_each(|it| props.set(it));
                props
            }
        }
    }
}
