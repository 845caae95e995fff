//! Limits on one update. The data type itself can grow without limits.

use bytes::Bytes;
use thiserror::Error;

use super::document::{Change, Patch};
use super::{FieldOperation, MapOperation, Operation, SetOperation};
use crate::domain::cell::FieldName;

/// The number of outer fields that the limit on elements allows for.
const SHALLOW_DEPTH_MAX: usize = 4;
/// The bytes of names that each further outer field counts as. Every field has its own copies of its path.
const PATH_STEP_BYTES: usize = 128;

/// Limits on one update.
#[derive(Clone, Copy, Debug)]
pub struct UpdateLimits {
    /// The greatest number of members and fields in the update, including those of inner maps.
    pub elements_max: usize,
    /// The greatest length of a member, in bytes.
    pub member_size_bytes_max: usize,
    /// The greatest length of a field's name, in bytes.
    pub field_name_size_bytes_max: usize,
    /// The limit on the names of outer fields, in bytes. Each of these names counts again for every member and field
    /// inside it, because the key of each cell has these names. Deeply nested fields also count their paths.
    pub names_size_bytes_max: usize,
}

/// The limit that an update exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LimitError {
    /// The update names too many members and fields.
    #[error("an update is limited to {max} members and fields")]
    Elements {
        /// The limit.
        max: usize,
    },
    /// A member is too long.
    #[error("a member is limited to {max} bytes")]
    Member {
        /// The limit.
        max: usize,
    },
    /// A field's name is too long.
    #[error("a field name is limited to {max} bytes")]
    FieldName {
        /// The limit.
        max: usize,
    },
    /// The names of outer fields have too many bytes.
    #[error("the update is too large: the full paths of its members and fields are limited to {max} bytes in total")]
    Names {
        /// The limit.
        max: usize,
    },
}

impl UpdateLimits {
    /// Checks an update, and counts the members and fields that it names.
    pub fn check(self, operation: &Operation) -> Result<usize, LimitError> {
        self.measure(operation).map(|(elements, _)| elements)
    }

    /// Like [`check`](Self::check), but also returns the bytes of the names around the members and fields.
    pub(crate) fn measure(self, operation: &Operation) -> Result<(usize, usize), LimitError> {
        let mut check = Check { limits: self, elements: 0, depth: 0, around_bytes: 0, names_bytes: 0 };
        match operation {
            Operation::Counter(_) => {}
            Operation::Set(operation) => check.set(operation)?,
            Operation::GSet(adds) | Operation::Hll(adds) => check.members(adds)?,
            Operation::Map(operation) => check.map(operation)?,
            Operation::Document(patch) => check.patch(patch)?,
        }
        Ok((check.elements, check.names_bytes))
    }
}

/// The state of a check.
struct Check {
    limits: UpdateLimits,
    /// The number of members and fields so far.
    elements: usize,
    /// The number of fields around the current one.
    depth: usize,
    /// The length of the names of all fields around the current one, in bytes.
    around_bytes: usize,
    /// The sum of this length over all members and fields so far.
    names_bytes: usize,
}

impl Check {
    fn set(&mut self, operation: &SetOperation) -> Result<(), LimitError> {
        self.members(&operation.adds)?;
        self.members(&operation.removes)
    }

    fn map(&mut self, operation: &MapOperation) -> Result<(), LimitError> {
        for FieldName { name, .. } in operation.adds.iter().chain(&operation.removes) {
            self.field(name)?;
        }
        for update in &operation.updates {
            self.inside(&update.name, |check| match &update.operation {
                FieldOperation::Set(operation) => check.set(operation),
                FieldOperation::Map(operation) => check.map(operation),
                _ => Ok(()),
            })?;
        }
        Ok(())
    }

    fn patch(&mut self, patch: &Patch) -> Result<(), LimitError> {
        let change = |check: &mut Self, change: &Change| match change {
            Change::AssignSet(members) => check.members(members),
            Change::Object(inner) => check.patch(inner),
            Change::Items(items) => {
                check.members(items.added.as_deref().unwrap_or_default())?;
                check.count(items.removed.len())
            }
            _ => Ok(()),
        };
        patch.changes.iter().try_for_each(|(name, of_name)| {
            self.inside(name, |check| of_name.parts().iter().try_for_each(|part| change(check, part)))
        })
    }

    /// Checks a field, and then its content.
    #[inline(always)]
    fn inside(
        &mut self,
        name: &Bytes,
        content: impl FnOnce(&mut Self) -> Result<(), LimitError>,
    ) -> Result<(), LimitError> {
        self.field(name)?;
        self.around_bytes += name.len();
        self.depth += 1;
        content(self)?;
        self.depth -= 1;
        self.around_bytes -= name.len();
        Ok(())
    }

    fn members(&mut self, members: &[Bytes]) -> Result<(), LimitError> {
        let max = self.limits.member_size_bytes_max;
        if members.iter().any(|member| member.len() > max) {
            return Err(LimitError::Member { max });
        }
        self.count(members.len())
    }

    fn field(&mut self, name: &Bytes) -> Result<(), LimitError> {
        let max = self.limits.field_name_size_bytes_max;
        if name.len() > max {
            return Err(LimitError::FieldName { max });
        }
        let path_bytes = self.depth.saturating_sub(SHALLOW_DEPTH_MAX) * PATH_STEP_BYTES;
        self.names_bytes = self.names_bytes.saturating_add(path_bytes);
        self.count(1)
    }

    fn count(&mut self, elements: usize) -> Result<(), LimitError> {
        self.elements += elements;
        self.names_bytes = self.names_bytes.saturating_add(elements.saturating_mul(self.around_bytes));
        let (max, names_max) = (self.limits.elements_max, self.limits.names_size_bytes_max);
        if self.elements > max {
            return Err(LimitError::Elements { max });
        }
        if self.names_bytes > names_max { Err(LimitError::Names { max: names_max }) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::datatype::FieldUpdate;

    const LIMITS: UpdateLimits = UpdateLimits {
        elements_max: 3,
        member_size_bytes_max: 2,
        field_name_size_bytes_max: 1,
        names_size_bytes_max: 3,
    };

    fn set(members: &[&'static str]) -> SetOperation {
        SetOperation { adds: members.iter().map(|member| Bytes::from(*member)).collect(), removes: Vec::new() }
    }

    #[test]
    fn the_elements_of_all_depths_count_together() {
        let nested = |members: &[&'static str]| {
            let inside = FieldUpdate { name: "s".into(), operation: FieldOperation::Set(set(members)) };
            let inside = MapOperation { updates: vec![inside], ..MapOperation::default() };
            let field = FieldUpdate { name: "m".into(), operation: FieldOperation::Map(inside) };
            Operation::Map(MapOperation { updates: vec![field], ..MapOperation::default() })
        };
        assert_eq!(LIMITS.check(&nested(&["a"])), Ok(3));
        assert_eq!(LIMITS.check(&nested(&["a", "b"])), Err(LimitError::Elements { max: 3 }));
    }

    #[test]
    fn names_count_for_all_that_they_are_around() {
        let limits = UpdateLimits { elements_max: 100, field_name_size_bytes_max: 100, ..LIMITS };
        let sets = |names: &[&'static str]| {
            let field = |name: &&'static str| FieldUpdate {
                name: (*name).into(),
                operation: FieldOperation::Set(set(&["a", "b"])),
            };
            Operation::Map(MapOperation { updates: names.iter().map(field).collect(), ..MapOperation::default() })
        };
        assert_eq!(limits.check(&sets(&["f"])), Ok(3));
        assert_eq!(limits.check(&sets(&["f", "g"])), Err(LimitError::Names { max: 3 }));
        assert_eq!(limits.check(&sets(&["fg"])), Err(LimitError::Names { max: 3 }));
    }

    #[test]
    fn names_and_members_have_their_own_lengths() {
        assert_eq!(LIMITS.check(&Operation::Set(set(&["ab"]))), Ok(1));
        assert_eq!(LIMITS.check(&Operation::Hll(vec!["abc".into()])), Err(LimitError::Member { max: 2 }));
        let field = FieldUpdate { name: "ab".into(), operation: FieldOperation::Counter(1) };
        let operation = Operation::Map(MapOperation { updates: vec![field], ..MapOperation::default() });
        assert_eq!(LIMITS.check(&operation), Err(LimitError::FieldName { max: 1 }));
    }
}
