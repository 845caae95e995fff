//! Checks the conditions of a delete, or of an object that a transaction only checks.

use super::EngineError;
use super::coordinator::Write;
use crate::domain::datatype::condition::Conditions;
use crate::domain::datatype::dotted::{self, DottedField, Repeatable};
use crate::domain::precondition::Unmet;
use crate::domain::selection::{LiveCells, Selection};

pub(super) struct Requirements<'a> {
    pub(super) conditions: &'a Conditions,
    dotted: Vec<DottedField>,
}

impl<'a> Requirements<'a> {
    pub(super) fn new(conditions: &'a Conditions) -> Self {
        Self { conditions, dotted: dotted::fields(None, Repeatable::Nothing, conditions) }
    }

    pub(super) fn selections(&self) -> Vec<Selection> {
        let mut selections = Selection::values();
        if !self.conditions.is_empty() {
            dotted::plan(&self.dotted, &mut selections);
            self.conditions.plan(&mut selections);
            selections.sort();
            selections.dedup();
        }
        selections
    }

    /// The first precondition or condition that does not hold.
    pub(super) fn unmet(&self, write: &Write<'_>, seen: &LiveCells) -> Result<Option<Unmet>, EngineError> {
        if let Err(name) = dotted::check_cells(&self.dotted, seen) {
            return Ok(Some(Unmet::DottedName(name)));
        }
        Ok(match write.unmet(seen)? {
            // A delete of a missing object succeeds, so a failed condition takes precedence.
            passed @ (None | Some(Unmet::Missing(_))) => write.unmet_among(self.conditions, seen).or(passed),
            unmet => unmet,
        })
    }
}
