//! Converts between `DtCondition` and the domain's conditions.

use super::generated::DtCondition;
use super::generated::MapField;
use super::generated::map_field::MapFieldType;
use super::map_op::{field_kind, field_type};
use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::datatype::DataType;
use crate::domain::datatype::condition::{Condition, ConditionError, Conditions, Predicate};

#[inline]
pub(crate) fn decode(messages: Vec<DtCondition>, data_type: DataType) -> Result<Conditions, ConditionError> {
    if messages.is_empty() {
        return Ok(Conditions::default());
    }
    let decode = |(index, message)| condition(message).map_err(|reason| ConditionError::Invalid { index, reason });
    Conditions::new(messages.into_iter().enumerate().map(decode).collect::<Result<_, _>>()?, data_type)
}

fn condition(message: DtCondition) -> Result<Condition, &'static str> {
    let fields: Option<Vec<_>> = message.field.into_iter().map(field_name).collect();
    let is_register = fields.iter().flatten().last().is_some_and(|field| field.kind == FieldKind::Register);
    let text = |number: i64| number.to_string().into();
    let predicates = [
        message.counter_equals.map(Predicate::CounterEquals),
        message.register_equals.map(Predicate::RegisterEquals),
        message.flag_equals.map(Predicate::FlagEquals),
        message
            .at_least
            .map(|it| if is_register { Predicate::RegisterAtLeast(text(it)) } else { Predicate::AtLeast(it) }),
        message.at_most.map(|it| if is_register { Predicate::RegisterAtMost(text(it)) } else { Predicate::AtMost(it) }),
        message.register_at_least.map(Predicate::RegisterAtLeast),
        message.register_at_most.map(Predicate::RegisterAtMost),
        message.sum_at_least.map(Predicate::SumAtLeast),
        message.sum_at_most.map(Predicate::SumAtMost),
        message.contains.map(Predicate::Contains),
        message.lacks.map(Predicate::Lacks),
        message.exists.map(Predicate::Exists),
    ];
    let mut predicates = predicates.into_iter().flatten();
    let (Some(predicate), None) = (predicates.next(), predicates.next()) else {
        return Err("exactly one comparison must be set");
    };
    Ok(Condition { path: fields.ok_or("each field needs a name and a known type")?.into(), predicate })
}

fn field_name(field: MapField) -> Option<FieldName> {
    Some(FieldName { name: field.name?, kind: field_kind(MapFieldType::try_from(field.r#type?).ok()?) })
}

pub(crate) fn map_field(field: &FieldName) -> MapField {
    MapField { name: Some(field.name.clone()), r#type: Some(field_type(field.kind).into()) }
}

pub(crate) fn encode(condition: &Condition) -> DtCondition {
    let field = condition.path.fields().iter().map(map_field).collect();
    let mut message = DtCondition { field, ..DtCondition::default() };
    match condition.predicate.clone() {
        Predicate::CounterEquals(number) => message.counter_equals = Some(number),
        Predicate::RegisterEquals(value) => message.register_equals = Some(value),
        Predicate::FlagEquals(is_enabled) => message.flag_equals = Some(is_enabled),
        Predicate::AtLeast(number) => message.at_least = Some(number),
        Predicate::AtMost(number) => message.at_most = Some(number),
        Predicate::RegisterAtLeast(bound) => message.register_at_least = Some(bound),
        Predicate::RegisterAtMost(bound) => message.register_at_most = Some(bound),
        Predicate::SumAtLeast(bound) => message.sum_at_least = Some(bound),
        Predicate::SumAtMost(bound) => message.sum_at_most = Some(bound),
        Predicate::Contains(member) => message.contains = Some(member),
        Predicate::Lacks(member) => message.lacks = Some(member),
        Predicate::Exists(exists) => message.exists = Some(exists),
        // The protocol has no documents. The server refuses a condition without a comparison.
        Predicate::Document(_) => {}
    }
    message
}
