//! Decides whether an import may write an object. The decision is made under the object's lock.

use super::Inner;
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::expiry::Expiry;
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
    /// The new value has already expired.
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
    pub(super) fn reason_to_skip(
        &self,
        condition: &ReplaceCondition,
        expiry: &Expiry,
        props: &BucketProps,
        seen: &LiveCells,
    ) -> Option<Skipped> {
        match condition {
            ReplaceCondition::Always => None,
            ReplaceCondition::Missing => {
                let absent = PutCondition { if_none_match: true, if_not_modified: false };
                let exists = absent.check(&CausalContext::new(), seen, props).is_err();
                (exists && !self.has_expired(expiry, seen)).then_some(Skipped::Exists)
            }
            ReplaceCondition::Unchanged(written) => {
                let current = object::context_of(seen);
                (current.is_empty() || !written.covers_all(&current)).then_some(Skipped::Changed)
            }
        }
    }
}
