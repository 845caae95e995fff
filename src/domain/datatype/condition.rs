//! Conditions on the value of a data type, which must hold before a write is applied.

use std::cmp::Ordering;
use std::fmt;

use bytes::Bytes;
use thiserror::Error;

use super::document::Test;
use super::value::Kind;
use super::{DataType, ELEMENT_BYTES};
use crate::domain::cell::{CellKey, CounterShare, Element, FieldKind, Path, Payload};
use crate::domain::decimal::Decimal;
use crate::domain::dot::Time;
use crate::domain::key::quoted;
use crate::domain::part::DEPTH_MAX;
use crate::domain::selection::{LiveCells, Selection};

pub(crate) const CONDITIONS_MAX: usize = 100;
/// The limit on the field names and operands of all conditions in an update.
pub(crate) const CONDITIONS_BYTES_MAX: usize = 1024 * 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Condition {
    /// The root path selects the object itself.
    pub(crate) path: Path,
    pub(crate) predicate: Predicate,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Predicate {
    CounterEquals(i64),
    RegisterEquals(Bytes),
    FlagEquals(bool),
    AtLeast(i64),
    AtMost(i64),
    /// The operands are decimal numbers.
    RegisterAtLeast(Bytes),
    RegisterAtMost(Bytes),
    /// These compare the sum of a register and the counter of the same name. Each is 0 if it is missing.
    SumAtLeast(Bytes),
    SumAtMost(Bytes),
    Contains(Bytes),
    Lacks(Bytes),
    Exists(bool),
    /// The path has the names of a document, and the kind of its last field does not matter.
    Document(Test),
}

/// Why a list of conditions cannot be evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum ConditionError {
    #[error("invalid condition require[{index}]: {reason}")]
    Invalid { index: usize, reason: &'static str },
    #[error("an update is limited to {CONDITIONS_MAX} conditions, with {CONDITIONS_BYTES_MAX} bytes in total")]
    OverLimit,
}

/// A condition that does not hold, and its position in the request.
#[derive(Debug, Error)]
#[error("precondition failed: require[{index}] is not met: {condition}")]
pub(crate) struct FailedCondition {
    pub(crate) index: usize,
    condition: Condition,
}

/// Conditions that fit their data type and are within the limits.
#[derive(Clone, Debug, Default)]
pub(crate) struct Conditions(Vec<Condition>);

impl Conditions {
    pub(crate) const NONE: &Self = &Self(Vec::new());

    pub(crate) fn new(conditions: Vec<Condition>, data_type: DataType) -> Result<Self, ConditionError> {
        let size_bytes: usize = conditions.iter().map(Condition::size_bytes).sum();
        if conditions.len() > CONDITIONS_MAX || size_bytes > CONDITIONS_BYTES_MAX {
            return Err(ConditionError::OverLimit);
        }
        for (index, condition) in conditions.iter().enumerate() {
            condition.validate(data_type).map_err(|reason| ConditionError::Invalid { index, reason })?;
        }
        Ok(Self(conditions))
    }

    pub(crate) fn all(&self) -> &[Condition] {
        &self.0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the cells that [`check`](Self::check) needs.
    pub(crate) fn plan(&self, selections: &mut Vec<Selection>) {
        for condition in &self.0 {
            if let Predicate::Document(test) = &condition.predicate {
                test.plan(&condition.path, selections);
                continue;
            }
            selections.push(Selection::Key(condition.key()));
            selections.extend(condition.added_counter().map(Selection::Key));
            if matches!(&condition.predicate, Predicate::RegisterEquals(value) if value.is_empty()) {
                selections.push(Selection::Key(condition.presence()));
            }
        }
    }

    /// Fails with the first condition that does not hold.
    pub(crate) fn check(&self, seen: &LiveCells, now: impl Fn() -> Time) -> Result<(), FailedCondition> {
        self.0.iter().position(|it| !it.holds(seen, &now)).and_then(|index| self.failed(index)).map_or(Ok(()), Err)
    }

    pub(crate) fn failed(&self, index: usize) -> Option<FailedCondition> {
        Some(FailedCondition { index, condition: self.0.get(index)?.clone() })
    }
}

impl Condition {
    fn validate(&self, data_type: DataType) -> Result<(), &'static str> {
        if self.path.fields().len() > DEPTH_MAX {
            return Err("the field is nested too deeply");
        }
        let mut kind = Kind::Root(data_type);
        for field in self.path.fields() {
            if !kind.is_map() {
                return Err("only a map has fields");
            }
            kind = Kind::Field(field.kind);
        }
        let (fits, reason) = match &self.predicate {
            Predicate::CounterEquals(_) | Predicate::AtLeast(_) | Predicate::AtMost(_) => (
                matches!(kind, Kind::Root(DataType::Counter) | Kind::Field(FieldKind::Counter)),
                "only a counter or a register can be compared with a number",
            ),
            Predicate::RegisterAtLeast(bound)
            | Predicate::RegisterAtMost(bound)
            | Predicate::SumAtLeast(bound)
            | Predicate::SumAtMost(bound)
                if Decimal::parse(bound).is_none() =>
            {
                return Err("a register can be compared only with a decimal number");
            }
            Predicate::RegisterEquals(_)
            | Predicate::RegisterAtLeast(_)
            | Predicate::RegisterAtMost(_)
            | Predicate::SumAtLeast(_)
            | Predicate::SumAtMost(_) => (kind == Kind::Field(FieldKind::Register), "the field must be a register"),
            Predicate::FlagEquals(_) => (kind == Kind::Field(FieldKind::Flag), "the field must be a flag"),
            Predicate::Contains(_) | Predicate::Lacks(_) => (kind.is_set(), "`contains` and `lacks` require a set"),
            Predicate::Exists(_) | Predicate::Document(_) => return Ok(()),
        };
        if fits { Ok(()) } else { Err(reason) }
    }

    fn size_bytes(&self) -> usize {
        let operand_bytes = match &self.predicate {
            Predicate::RegisterEquals(bytes)
            | Predicate::RegisterAtLeast(bytes)
            | Predicate::RegisterAtMost(bytes)
            | Predicate::SumAtLeast(bytes)
            | Predicate::SumAtMost(bytes)
            | Predicate::Contains(bytes)
            | Predicate::Lacks(bytes) => bytes.len(),
            Predicate::Document(test) => {
                test.operands.iter().flatten().map(|it| ELEMENT_BYTES + it.content().len()).sum()
            }
            _ => 0,
        };
        operand_bytes + self.path.fields().iter().map(|field| field.name.len()).sum::<usize>()
    }

    fn key(&self) -> CellKey {
        let element = match &self.predicate {
            Predicate::CounterEquals(_) | Predicate::AtLeast(_) | Predicate::AtMost(_) => Element::Counter,
            Predicate::RegisterEquals(_)
            | Predicate::RegisterAtLeast(_)
            | Predicate::RegisterAtMost(_)
            | Predicate::SumAtLeast(_)
            | Predicate::SumAtMost(_) => Element::Register,
            Predicate::FlagEquals(_) => Element::Flag,
            Predicate::Contains(member) | Predicate::Lacks(member) => Element::Member(member.clone()),
            Predicate::Exists(_) | Predicate::Document(_) => Element::Presence,
        };
        CellKey { path: self.path.clone(), element }
    }

    /// The counter that a sum adds to its register.
    fn added_counter(&self) -> Option<CellKey> {
        let is_sum = matches!(self.predicate, Predicate::SumAtLeast(_) | Predicate::SumAtMost(_));
        let mut fields = is_sum.then(|| self.path.fields().to_vec())?;
        fields.last_mut()?.kind = FieldKind::Counter;
        Some(CellKey { path: fields.into(), element: Element::Counter })
    }

    fn presence(&self) -> CellKey {
        CellKey { path: self.path.clone(), element: Element::Presence }
    }

    fn holds(&self, seen: &LiveCells, now: impl Fn() -> Time) -> bool {
        let cells = seen.at(&self.key());
        let (mut counter, mut register) = (CounterShare::default(), None);
        for cell in cells.iter().chain(self.added_counter().map_or(&[][..], |key| seen.at(&key))) {
            match &cell.payload {
                Payload::Counter(share) => counter = counter.and(*share),
                Payload::Register(value) => register = register.max(Some(value)),
                _ => {}
            }
        }
        let compared = |bound: &[u8]| Some(Decimal::parse(register?.value.as_ref()?)?.compare(Decimal::parse(bound)?));
        let compared_sum = |bound: &[u8]| {
            // A document stores null as this text.
            let text = register.and_then(|register| register.value.as_deref()).filter(|text| text != b"null");
            Some(Decimal::parse(text.unwrap_or(b"0"))?.compare_sum(counter.value(), Decimal::parse(bound)?))
        };
        match &self.predicate {
            Predicate::Document(test) => test.holds(&self.path, seen, now()),
            Predicate::SumAtLeast(bound) => compared_sum(bound).is_some_and(Ordering::is_ge),
            Predicate::SumAtMost(bound) => compared_sum(bound).is_some_and(Ordering::is_le),
            Predicate::RegisterAtLeast(bound) => compared(bound).is_some_and(Ordering::is_ge),
            Predicate::RegisterAtMost(bound) => compared(bound).is_some_and(Ordering::is_le),
            Predicate::CounterEquals(number) => counter.value() == i128::from(*number),
            Predicate::AtLeast(number) => counter.value() >= i128::from(*number),
            Predicate::AtMost(number) => counter.value() <= i128::from(*number),
            Predicate::RegisterEquals(expected) => match register {
                Some(register) => register.value.as_ref() == Some(expected),
                // A register that was added but never assigned is read as empty.
                None => expected.is_empty() && !seen.at(&self.presence()).is_empty(),
            },
            Predicate::FlagEquals(true) | Predicate::Exists(true) | Predicate::Contains(_) => !cells.is_empty(),
            Predicate::FlagEquals(false) | Predicate::Exists(false) | Predicate::Lacks(_) => cells.is_empty(),
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (depth, field) in (1..).zip(self.path.fields()) {
            let separator = if depth < self.path.fields().len() { '.' } else { ' ' };
            let kind = format!("{:?}", field.kind).to_lowercase();
            let suffix =
                if matches!(self.predicate, Predicate::Document(_)) { String::new() } else { format!("_{kind}") };
            write!(out, "{}{suffix}{separator}", quoted(&field.name))?;
        }
        match &self.predicate {
            Predicate::CounterEquals(number) => write!(out, "equals {number}"),
            Predicate::RegisterEquals(value) => write!(out, "equals `{}`", quoted(value)),
            Predicate::FlagEquals(is_enabled) => write!(out, "equals {is_enabled}"),
            Predicate::AtLeast(number) => write!(out, "at_least {number}"),
            Predicate::AtMost(number) => write!(out, "at_most {number}"),
            Predicate::RegisterAtLeast(bound) => write!(out, "at_least {}", quoted(bound)),
            Predicate::RegisterAtMost(bound) => write!(out, "at_most {}", quoted(bound)),
            Predicate::SumAtLeast(bound) => write!(out, "sum_at_least {}", quoted(bound)),
            Predicate::SumAtMost(bound) => write!(out, "sum_at_most {}", quoted(bound)),
            Predicate::Contains(member) => write!(out, "contains `{}`", quoted(member)),
            Predicate::Lacks(member) => write!(out, "lacks `{}`", quoted(member)),
            Predicate::Exists(exists) => write!(out, "exists {exists}"),
            Predicate::Document(test) => test.fmt(out),
        }
    }
}
