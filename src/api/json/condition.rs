//! Parses `require`, the list of conditions in a write.

use bytes::Bytes;

use super::error::{Fault, OperationError};
use super::operation::{Parser, take_member};
use super::shape::{self, Mismatch};
use super::{Dialect, document, field, literal};
use crate::domain::cell::{FieldKind, FieldName, Path};
use crate::domain::datatype::condition::{Condition, Conditions, Predicate};
use crate::domain::datatype::{DataType, Operation};
use crate::support::erlang::Term;
use crate::support::erlang::json::Object;

const PREDICATES: &str =
    "exactly one of equals, at_least, at_most, sum_at_least, sum_at_most, contains, lacks and exists";

impl Parser {
    /// Like [`parse`](Self::parse), but also accepts conditions.
    pub(crate) fn parse_conditional(
        &self,
        data_type: DataType,
        text: &str,
    ) -> Result<(Operation, Option<Bytes>, Conditions), OperationError> {
        let (mut term, context) = self.body(text)?;
        let conditions = take(&mut term, data_type, false)?;
        Ok((self.operation(data_type, &term)?, context, conditions))
    }

    /// The same, but returns no operation if the text has `"delete": true` instead of one.
    pub(crate) fn parse_update_or_delete(
        &self,
        data_type: DataType,
        text: &str,
    ) -> Result<(Option<Operation>, Option<Bytes>, Conditions), OperationError> {
        let (mut term, context) = self.body(text)?;
        let conditions = take(&mut term, data_type, false)?;
        let deletes = Object::of(&term).is_some_and(|object| {
            object.members().count() == 1 && object.get("delete").is_some_and(|value| value.is_atom("true"))
        });
        Ok(((!deletes).then(|| self.operation(data_type, &term)).transpose()?, context, conditions))
    }
}

/// Removes `require` from a request body, and parses it.
pub(crate) fn take(body: &mut Term, data_type: DataType, as_document: bool) -> Result<Conditions, OperationError> {
    let condition = |term: &Term| condition(term, as_document && data_type == DataType::Map);
    let Some(list) = take_member(body, "require") else { return Ok(Conditions::default()) };
    let conditions =
        shape::list(&list, condition).map_err(|error| Fault::ConditionShape(error.within(b"require").to_string()))?;
    Ok(Conditions::new(conditions, data_type).map_err(Fault::Condition)?)
}

pub(super) fn condition(term: &Term, of_document: bool) -> Result<Condition, Mismatch> {
    let wrong_count = || match of_document {
        true => Mismatch::from("must have one `field` and one comparison"),
        false => Mismatch::from(format!("must have {PREDICATES}, and may have one `field`")),
    };
    let (mut field, mut test) = (None, None);
    for (name, value) in Object::of(term).ok_or("must be a JSON object")?.members() {
        let slot = if name == b"field" { &mut field } else { &mut test };
        if slot.replace((name, value)).is_some() {
            return Err(wrong_count());
        }
    }
    if let (true, Some((_, field))) = (of_document, field) {
        let (name, operand) = test.ok_or("must have a comparison, such as `equals`")?;
        let path = document::path(field).map_err(|error| error.within(b"field"))?;
        let test = document::test(name, operand).map_err(|error| error.within(name))?;
        return Ok(Condition { path, predicate: Predicate::Document(test) });
    }
    let path = field.map_or(Ok(Path::root()), |(name, value)| path(value).map_err(|error| error.within(name)))?;
    let (name, operand) = test.ok_or_else(wrong_count)?;
    let predicate = predicate(&path, name, operand).map_err(|error| error.within(name))?;
    Ok(Condition { path, predicate })
}

fn path(term: &Term) -> Result<Path, Mismatch> {
    match term {
        Term::List(_) => shape::list(term, field_name).map(Path::from),
        // Search names nested fields in this way. As a top-level name, it would silently refer to a missing field.
        Term::Binary(name) if name.windows(5).any(|part| part == b"_map.") => {
            Err(r#"must be a list to name a nested field, as in ["stock_map", "left_counter"]"#.into())
        }
        _ => field_name(term).map(|name| Path::root().child(name)),
    }
}

fn field_name(term: &Term) -> Result<FieldName, Mismatch> {
    field::parse(term.as_binary().ok_or("must be a field name")?, Dialect::Extended)
        .map_err(|error| format!("is not a valid field name: {}", error.fault).into())
}

fn predicate(path: &Path, name: &[u8], operand: &Term) -> Result<Predicate, Mismatch> {
    let kind = path.fields().last().map(|field| field.kind);
    Ok(match name {
        b"equals" => match kind {
            None | Some(FieldKind::Counter) => Predicate::CounterEquals(literal::counter(operand)?),
            Some(FieldKind::Register) => Predicate::RegisterEquals(literal::scalar(operand)?),
            Some(FieldKind::Flag) => Predicate::FlagEquals(shape::boolean(operand)?),
            Some(FieldKind::Set | FieldKind::Map) => return Err("requires a counter, a register or a flag".into()),
        },
        b"at_least" if kind == Some(FieldKind::Register) => Predicate::RegisterAtLeast(literal::scalar(operand)?),
        b"at_most" if kind == Some(FieldKind::Register) => Predicate::RegisterAtMost(literal::scalar(operand)?),
        b"at_least" => Predicate::AtLeast(literal::counter(operand)?),
        b"at_most" => Predicate::AtMost(literal::counter(operand)?),
        b"sum_at_least" => Predicate::SumAtLeast(literal::scalar(operand)?),
        b"sum_at_most" => Predicate::SumAtMost(literal::scalar(operand)?),
        b"contains" => Predicate::Contains(literal::scalar(operand)?),
        b"lacks" => Predicate::Lacks(literal::scalar(operand)?),
        b"exists" => Predicate::Exists(shape::boolean(operand)?),
        _ => return Err(format!("is unknown: a condition has {PREDICATES}").into()),
    })
}
