//! Describes objects that an index lacks entirely or in part.

use crate::domain::key::ObjectName;

const REASONS_MAX: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProblemKind {
    /// No query finds the object.
    Missing,
    /// The object is indexed without some of its values.
    Incomplete,
}

impl ProblemKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Incomplete => "incomplete",
        }
    }
}

/// Numbers of objects in a whole index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProblemCounts {
    pub(crate) missing: u64,
    pub(crate) incomplete: u64,
}

#[derive(Debug)]
pub(crate) struct ObjectProblem {
    pub(crate) name: ObjectName,
    pub(crate) kind: ProblemKind,
    /// Reasons contain field names, but never values.
    pub(crate) reasons: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct ProblemPage {
    pub(crate) counts: ProblemCounts,
    pub(crate) problems: Vec<ObjectProblem>,
    /// The cursor for the next page, if there is one.
    pub(crate) next: Option<Vec<u8>>,
}

/// Adds a reason to those of one object, keeping the list short and free of duplicates.
pub(crate) fn add_reason(reasons: &mut Vec<String>, reason: String) {
    if reasons.len() <= REASONS_MAX && !reasons.contains(&reason) {
        reasons.push(if reasons.len() < REASONS_MAX { reason } else { "further reasons are omitted".to_owned() });
    }
}
