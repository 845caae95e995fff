//! Decides whether an import may write an object. The decision is made under the object's lock.

use std::time::Duration;

use super::Inner;
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::expiry;
use crate::domain::object::{self, PutCondition};
use crate::domain::props::BucketProps;
use crate::domain::selection::LiveCells;

/// The condition for the next write of a replacement.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ReplaceCondition {
    Always,
    /// The object must be absent, deleted or expired.
    Missing,
    /// The object must contain only the earlier writes of this replacement, which the context covers.
    Unchanged(CausalContext),
}

/// Why a replacement was not completed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Skipped {
    /// The new value has already expired. Nothing was written.
    Expired,
    /// The object exists. Nothing was written.
    Exists,
    /// Another writer changed the object between two writes of the replacement.
    Changed,
}

impl ReplaceCondition {
    /// Turns this into the condition for the write that follows `delta`.
    pub(super) fn advance(&mut self, delta: &Delta) {
        if *self == Self::Missing {
            *self = Self::Unchanged(CausalContext::new());
        }
        if let Self::Unchanged(written) = self {
            delta.puts.iter().for_each(|cell| written.see(cell.dot));
        }
    }
}

impl Inner {
    /// `last_modified` is the time of the new value, if its age is to be checked.
    pub(super) fn reason_to_skip(
        &self,
        condition: &ReplaceCondition,
        last_modified: Option<Duration>,
        props: &BucketProps,
        seen: &LiveCells,
    ) -> Option<Skipped> {
        let unmet = match condition {
            ReplaceCondition::Always => None,
            ReplaceCondition::Missing => {
                let absent = PutCondition { if_none_match: true, if_not_modified: false };
                let exists = absent.check(&CausalContext::new(), seen, props).is_err();
                (exists && !self.has_expired(props, seen)).then_some(Skipped::Exists)
            }
            ReplaceCondition::Unchanged(written) => {
                let current = object::context_of(seen);
                (current.is_empty() || !written.covers_all(&current)).then_some(Skipped::Changed)
            }
        };
        let age_max = self.age_max(props).filter(|_| last_modified.is_some());
        let has_expired = age_max.is_some_and(|age_max| !expiry::is_alive(last_modified, age_max, self.clock.wall()));
        unmet.or(has_expired.then_some(Skipped::Expired))
    }
}
