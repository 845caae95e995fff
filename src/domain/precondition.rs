//! Conditions on the entity tag and the time of the last change, checked in the order of webmachine.

use std::time::Duration;

use bytes::Bytes;

use super::datatype::condition::FailedCondition;
use super::datatype::dotted::DottedName;

/// What conditions are held against. Times count from 1970.
#[derive(Clone, Debug, Default)]
pub(crate) struct Version {
    pub(crate) tag: Option<Bytes>,
    pub(crate) modified: Option<Duration>,
}

/// The entity tags that a condition names.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Tags {
    Any,
    OneOf(Vec<Bytes>),
}

/// The conditions of a request, named as in HTTP.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Preconditions {
    pub(crate) if_match: Option<Tags>,
    pub(crate) if_unmodified_since: Option<Duration>,
    pub(crate) if_none_match: Option<Tags>,
    pub(crate) if_modified_since: Option<Duration>,
}

/// The condition that does not hold.
#[derive(Debug)]
pub enum Unmet {
    /// `if_match` or `if_unmodified_since`.
    Changed,
    /// A condition on the value of a data type.
    Condition(FailedCondition),
    /// The update names a nested field with a dot.
    DottedName(DottedName),
    /// The context belongs to another object, so the write would remove nothing.
    ForeignContext,
    /// A replacement tries to change the read-only expiry time.
    EditedExpiry,
    /// A replacement's expiry time does not match the TTL, which may have changed since the client's read.
    OtherTtl,
    /// `if_none_match`.
    Matches(Version),
    /// `if_modified_since`.
    Unchanged(Version),
    /// The bucket is strongly consistent, and the write lacks the object's current context.
    Stale,
    /// There is nothing to delete. A tombstone has a context.
    Missing(Option<Bytes>),
}

impl Preconditions {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self { if_match: None, if_unmodified_since: None, if_none_match: None, if_modified_since: None })
    }

    /// Whether they hold only if the client knows all that is there: one version, or nothing.
    pub(crate) fn name_a_state(&self) -> bool {
        matches!(self.if_match, Some(Tags::OneOf(_))) || self.if_none_match == Some(Tags::Any)
    }

    /// Checks the conditions. What does not exist has no version.
    pub(crate) fn check(&self, version: Option<&Version>) -> Result<(), Unmet> {
        let Some(version) = version else { return if self.if_match.is_some() { Err(Unmet::Changed) } else { Ok(()) } };
        let matches = |tags: &Tags| match tags {
            Tags::Any => true,
            Tags::OneOf(tags) => version.tag.as_ref().is_some_and(|tag| tags.contains(tag)),
        };
        // The dates of clients have no fractions of a second.
        let is_newer = |since: Option<Duration>| Some(version.modified?.as_secs() > since?.as_secs());
        // A tag is more exact than a date, and overrules it (RFC 9110, 13.2.2).
        if !self.if_match.as_ref().map_or(is_newer(self.if_unmodified_since) != Some(true), matches) {
            return Err(Unmet::Changed);
        }
        if self.if_none_match.as_ref().is_some_and(matches) {
            return Err(Unmet::Matches(version.clone()));
        }
        if self.if_none_match.is_none() && is_newer(self.if_modified_since) == Some(false) {
            Err(Unmet::Unchanged(version.clone()))
        } else {
            Ok(())
        }
    }
}
