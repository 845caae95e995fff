//! Which properties a bucket still inherits from its type after properties were set on the bucket.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{BucketProps, CHANGES_RETENTION_MS, Property, PropsChange};
use crate::support::sorting::CollectTree;

const SEARCH_INDEX: &str = "search_index";

/// The properties that a bucket inherits from its type.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Inherits {
    Nothing,
    SearchIndex,
    AllExcept(BTreeSet<String>),
}

impl Inherits {
    pub(crate) const ALL: Self = Self::AllExcept(BTreeSet::new());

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

    /// Stops inheriting everything but `search_index`, as Riak does whenever a property is set on a bucket
    /// (`riak-behaviour.md#bucket-properties`).
    pub(crate) fn detached(&self) -> Self {
        if self.has_search_index() { Self::SearchIndex } else { Self::Nothing }
    }

    /// What a bucket inherits after `change` has turned its properties from `old` into `new`. A change that only
    /// configures search or the change feed does not detach the bucket. Some clients also send all unchanged properties.
    pub(crate) fn after(&self, change: &PropsChange, old: &BucketProps, new: &BucketProps) -> Self {
        let (given, old) = (&change.properties, old.properties());
        let is_feature = |property: &Property| [SEARCH_INDEX, CHANGES_RETENTION_MS].contains(&property.name());
        let only_features = given.iter().any(is_feature) && given.iter().all(|it| is_feature(it) || old.contains(it));
        let sets_index = given.iter().any(|property| property.name() == SEARCH_INDEX);
        match self {
            Self::AllExcept(own) if only_features => {
                // The bucket's n_val must continue to match that of its index.
                let n_val = (sets_index && new.index_name().is_some()).then_some("n_val");
                let names = given.iter().map(Property::name).chain(n_val).map(str::to_owned);
                Self::AllExcept(names.chain(own.iter().cloned()).collect_tree())
            }
            _ if sets_index => Self::Nothing,
            _ => self.detached(),
        }
    }

    /// The bucket's properties, with the inherited ones taken from `of_type`.
    pub(crate) fn apply(&self, of_bucket: &BucketProps, of_type: &BucketProps) -> BucketProps {
        match self {
            Self::Nothing => of_bucket.clone(),
            Self::SearchIndex => BucketProps { search_index: of_type.search_index.clone(), ..of_bucket.clone() },
            Self::AllExcept(own) => {
                let mut props = of_type.clone();
                of_bucket.properties().into_iter().filter(|it| own.contains(it.name())).for_each(|it| props.set(it));
                props
            }
        }
    }
}
