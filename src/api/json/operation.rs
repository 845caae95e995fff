//! Reads operations on data types. A name may repeat in an object, and counts each time.

use std::collections::HashSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;

use super::error::{Fault, OperationError};
use super::{Dialect, field};
use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::datatype::limits::LimitError;
use crate::domain::datatype::{DataType, FieldOperation, FieldUpdate, MapOperation, Operation, SetOperation};
use crate::support::erlang::Term;
use crate::support::erlang::json::{self, Object, excerpt, has_more_commas};
use crate::support::erlang::print::{self, QUOTED_BYTES_MAX};
use crate::support::raw_json::Raw;

type Result<T, E = OperationError> = std::result::Result<T, E>;

/// The greatest number of values in the body of a request, including nested ones.
pub(crate) const TERMS_MAX: usize = 2_000_000;

/// Refuses a body with far more than `max` members and fields, before it is parsed.
pub(crate) fn check_elements(body: &[u8], max: usize) -> Result<(), LimitError> {
    // Each has a comma, and a field may have another between two empty lists. The context and the like have the rest.
    let commas_max = max.saturating_mul(2).saturating_add(1024);
    if has_more_commas(body, commas_max) { Err(LimitError::Elements { max }) } else { Ok(()) }
}

/// Reads operations in a dialect, within limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parser {
    pub(crate) dialect: Dialect,
    /// The greatest number of values and names in an operation.
    pub(crate) terms_max: usize,
    pub(crate) map_depth_max: usize,
}

impl Parser {
    /// For clients, which leave the limits to the server.
    pub(crate) const CLIENT: Self =
        Self { dialect: Dialect::Extended, terms_max: usize::MAX, map_depth_max: usize::MAX };

    /// Reads an operation, and its context if there is one.
    pub(crate) fn parse(&self, data_type: DataType, text: &str) -> Result<(Operation, Option<Bytes>)> {
        let (term, context) = self.body(text)?;
        Ok((self.operation(data_type, &term)?, context))
    }

    /// Parses the body of a write to a data type, and removes its context.
    pub(crate) fn body(&self, text: &str) -> Result<(Term, Option<Bytes>)> {
        if self.is_extended() {
            // Riak's reader overlooks some mistakes, such as unknown escapes.
            Raw::new(text)?;
        }
        self.term_and_context(text)
    }

    pub(super) fn operation(&self, data_type: DataType, term: &Term) -> Result<Operation> {
        Ok(match data_type {
            DataType::Counter => Operation::Counter(counter(term, self.dialect)?),
            DataType::Set => Operation::Set(self.set(data_type, term)?),
            DataType::GSet => Operation::GSet(self.set(data_type, term)?.adds),
            DataType::Hll => Operation::Hll(self.set(data_type, term)?.adds),
            DataType::Map => Operation::Map(self.map(term, self.map_depth_max)?),
        })
    }

    /// Parses JSON, and takes its member `context` out.
    pub(crate) fn term_and_context(&self, text: &str) -> Result<(Term, Option<Bytes>)> {
        let mut term = self.term(text, self.is_extended())?;
        let context = take_context(&mut term)?;
        Ok((term, context))
    }

    pub(crate) fn term(&self, text: &str, keeps_floats: bool) -> Result<Term> {
        let parse = if keeps_floats { json::parse_keeping_floats } else { json::parse };
        let term = parse(text.as_bytes(), self.terms_max).map_err(|error| match error {
            json::ParseError::TooMany { .. } if self.is_extended() => Fault::TooMany(self.terms_max),
            error => Fault::Syntax(error.to_string()),
        })?;
        Ok(term)
    }

    fn is_extended(&self) -> bool {
        self.dialect != Dialect::Riak
    }

    /// The members to add and, if the type allows it, to remove. The changes apply one after another.
    fn set(&self, data_type: DataType, operation: &Term) -> Result<SetOperation> {
        let mut changes = Vec::new();
        self.changes(data_type, operation, operation, &mut changes)?;
        // A set operation makes all adds before all removes. So a member that is removed and then added again must only be
        // added.
        let mut added = HashSet::new();
        let mut set = SetOperation::default();
        for (is_added, member) in changes.into_iter().rev() {
            if is_added {
                added.insert(member.clone());
                set.adds.push(member);
            } else if !added.contains(&member) {
                set.removes.push(member);
            }
        }
        set.adds.reverse();
        set.removes.reverse();
        Ok(set)
    }

    /// Collects the members in a part of a set's operation, each with whether it is added.
    fn changes(&self, data_type: DataType, whole: &Term, part: &Term, changes: &mut Vec<(bool, Bytes)>) -> Result<()> {
        let (kind, has_removes) = (data_type.name(), data_type == DataType::Set);
        let refuse = |reason: String| invalid(kind, whole, reason);
        let (form, verbs) = if has_removes { (r#", "remove": [...]"#, " or `remove`") } else { ("", "") };
        let object = Object::of(part).ok_or_else(|| refuse(format!(r#"a {kind} takes {{"add": [...]{form}}}"#)))?;
        for (verb, value) in object.members() {
            let is_added = match (verb, self.is_extended()) {
                (b"add" | b"add_all", _) | (b"adds", true) => true,
                (b"remove" | b"remove_all", _) | (b"removes", true) if has_removes => false,
                (b"update", _) => {
                    each(verb, value, |nested| self.changes(data_type, whole, nested, changes))?;
                    continue;
                }
                _ => {
                    return Err(refuse(format!("a {kind} has no `{}` operation: use `add`{verbs}", print::text(verb))));
                }
            };
            if !self.is_extended() && verb.ends_with(b"_all") != matches!(value, Term::List(_)) {
                return Err(refuse(
                    "`add_all` and `remove_all` require a list; `add` and `remove` require a single value".to_owned(),
                ));
            }
            each(verb, value, |member| {
                changes.push((is_added, self.scalar(member).map_err(refuse)?));
                Ok(())
            })?;
        }
        Ok(())
    }

    fn map(&self, operation: &Term, depth_left: usize) -> Result<MapOperation> {
        let depth_left = depth_left.checked_sub(1).ok_or(Fault::TooDeep(self.map_depth_max))?;
        let refuse = |reason| invalid("map", operation, reason);
        let object =
            Object::of(operation).ok_or_else(|| refuse(r#"a map takes {"update": {...}, "remove": [...]}"#))?;
        let mut map = MapOperation::default();
        for (verb, value) in object.members() {
            match verb {
                b"update" => {
                    let updates = Object::of(value).ok_or_else(|| OperationError::from(Fault::Updates).within(verb))?;
                    for (name, operation) in updates.members() {
                        let update = self.update(name, operation, depth_left);
                        map.updates.push(update.map_err(|error| error.within(name).within(verb))?);
                    }
                }
                b"remove" => each(verb, value, |name| {
                    let name = name.as_binary().ok_or_else(|| refuse("must be the name of a field"))?;
                    map.removes.push(field::parse(name, self.dialect)?);
                    Ok(())
                })?,
                _ => {
                    let reason = format!("a map has no `{}` operation: use `update` or `remove`", print::text(verb));
                    return Err(invalid("map", &Term::binary(verb), reason));
                }
            }
        }
        Ok(map)
    }

    fn update(&self, name: &[u8], operation: &Term, depth_left: usize) -> Result<FieldUpdate> {
        let FieldName { name, kind } = field::parse(name, self.dialect)?;
        let operation = match kind {
            FieldKind::Counter => FieldOperation::Counter(counter(operation, self.dialect)?),
            FieldKind::Set => FieldOperation::Set(self.set(DataType::Set, operation)?),
            FieldKind::Map => FieldOperation::Map(self.map(operation, depth_left)?),
            FieldKind::Flag => FieldOperation::Flag(match operation {
                Term::Binary(word) if word == "enable" || word == "disable" => word == "enable",
                Term::Atom(word) if self.is_extended() && (word == "true" || word == "false") => word == "true",
                _ => return Err(invalid("flag", operation, "a flag takes true or false")),
            }),
            FieldKind::Register => {
                let bytes = |value| self.scalar(value).map_err(|reason| invalid("register", operation, reason));
                FieldOperation::Register(Some(match Object::of(operation).and_then(Object::only) {
                    Some((verb @ b"assign", value)) => bytes(value).map_err(|error| error.within(verb))?,
                    _ => bytes(operation)?,
                }))
            }
        };
        Ok(FieldUpdate { name, operation })
    }

    /// A member, or the value of a register.
    fn scalar(&self, term: &Term) -> Result<Bytes, String> {
        match term {
            Term::Integer(number) if self.is_extended() => Ok(number.to_string().into()),
            Term::Atom(text) if self.is_extended() && text != "null" => Ok(text.clone()),
            _ => self.bytes(term),
        }
    }

    pub(super) fn bytes(&self, term: &Term) -> Result<Bytes, String> {
        match (term, Object::of(term).and_then(Object::only)) {
            (Term::Binary(text), _) => Ok(text.clone()),
            (_, Some((b"base64", Term::Binary(text)))) if self.is_extended() => BASE64
                .decode(text)
                .map(Bytes::from)
                .map_err(|error| format!("`{}` is not base64: {error}", print::text(text))),
            _ => Err(r#"must be a string or {"base64": "..."}"#.to_owned()),
        }
    }
}

/// Removes the context from an operation. It is a member next to the operation itself.
fn take_context(operation: &mut Term) -> Result<Option<Bytes>> {
    let Some(context) = take_member(operation, "context") else { return Ok(None) };
    let context = context.as_binary().and_then(|text| BASE64.decode(text).ok());
    context.map(|context| Some(context.into())).ok_or_else(|| Fault::Context.into())
}

/// Removes the first member with this name from an object, and returns its value.
pub(crate) fn take_member(object: &mut Term, name: &str) -> Option<Term> {
    let Term::Tuple(parts) = object else { return None };
    let Term::List(members) = parts.get_mut(1)? else { return None };
    let has_name =
        |member: &Term| matches!(member, Term::Tuple(pair) if pair[0].as_binary().is_some_and(|it| it == name));
    let index = members.iter().position(has_name)?;
    let Term::Tuple(mut pair) = members.remove(index) else { return None };
    pair.pop()
}

/// Some tools write 5 as 5.0. A float beyond 2^53 may have been rounded.
pub(super) fn whole_number(number: f64) -> Option<i64> {
    (number.fract() == 0.0 && number.abs() < 2_f64.powi(53)).then_some(number as i64)
}

/// The amount by which a counter changes.
fn counter(operation: &Term, dialect: Dialect) -> Result<i64> {
    const FORMS: &str = r#"a counter takes a 64-bit integer, {"increment": N} or {"decrement": N}"#;
    let refuse = || invalid("counter", operation, FORMS);
    let amount = |term: &Term| match term {
        Term::Integer(amount) => i64::try_from(*amount).ok(),
        Term::Binary(digits) if dialect != Dialect::Riak => std::str::from_utf8(digits).ok()?.parse().ok(),
        Term::Atom(text) if dialect != Dialect::Riak => whole_number(str::from_utf8(text).ok()?.parse().ok()?),
        _ => None,
    };
    match (operation, Object::of(operation).and_then(Object::only)) {
        (Term::Binary(word), _) if word == "increment" => Ok(1),
        (Term::Binary(word), _) if word == "decrement" => Ok(-1),
        (_, Some((verb @ b"increment", by))) => amount(by).ok_or_else(|| refuse().within(verb)),
        (_, Some((verb @ b"decrement", by))) => {
            amount(by).and_then(i64::checked_neg).ok_or_else(|| refuse().within(verb))
        }
        _ => amount(operation).ok_or_else(refuse),
    }
}

/// Reads what follows a verb: each element of a list, or a single one.
fn each(verb: &[u8], value: &Term, mut read: impl FnMut(&Term) -> Result<()>) -> Result<()> {
    let Term::List(elements) = value else { return read(value).map_err(|error| error.within(verb)) };
    for (index, element) in elements.iter().enumerate() {
        read(element).map_err(|error| error.within(index.to_string().as_bytes()).within(verb))?;
    }
    Ok(())
}

fn invalid(kind: &'static str, operation: &Term, reason: impl Into<String>) -> OperationError {
    let excerpt = excerpt(operation, QUOTED_BYTES_MAX).unwrap_or_default();
    Fault::Invalid { kind, excerpt, reason: reason.into() }.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str, data_type: DataType) -> Operation {
        Parser::CLIENT.parse(data_type, text).unwrap().0
    }

    fn refused(text: &str, data_type: DataType) -> String {
        Parser::CLIENT.parse(data_type, text).unwrap_err().to_string()
    }

    #[test]
    fn counters_take_amounts() {
        for amount in [0, i64::MIN, i64::MAX] {
            assert_eq!(parsed(&amount.to_string(), DataType::Counter), Operation::Counter(amount));
            assert_eq!(parsed(&format!("\"{amount}\""), DataType::Counter), Operation::Counter(amount));
        }
        for text in ["\"5x\"", "null", "[]", r#"{"add": 1}"#, r#"{"decrement": -9223372036854775808}"#] {
            assert!(refused(text, DataType::Counter).contains("a counter takes"), "{text}");
        }
    }

    #[test]
    fn sets_take_members() {
        let set = SetOperation { adds: vec!["a".into(), vec![0xff, 0].into()], removes: vec!["b".into()] };
        for text in [
            r#"{"add": ["a", {"base64": "/wA="}], "remove": "b"}"#,
            r#"{"adds": ["a", {"base64": "/wA="}], "removes": ["b"]}"#,
        ] {
            assert_eq!(parsed(text, DataType::Set), Operation::Set(set.clone()));
        }
        for (text, part) in [
            (r#"{"put": []}"#, "operation: a set has no `put` operation: use `add` or `remove`"),
            (r#"{"add": ["a", null]}"#, r#"operation at add.1: must be a string or {"base64": "..."}"#),
            (r#"{"add": {"base64": "?"}}"#, "is not base64"),
            (r#"{"add": {"base64": "", "x": 1}}"#, "must be a string"),
            ("5", "a set takes"),
            ("{", "operation: is not JSON: "),
            (r#"{1: "a"}"#, "operation: is not JSON: "),
        ] {
            assert!(refused(text, DataType::Set).contains(part), "{text}");
        }
        assert!(refused(r#"{"remove": ["a"]}"#, DataType::GSet).contains("a gset has no `remove`"));
        assert!(refused(r#"["a"]"#, DataType::Hll).contains("a hll takes"));
    }

    #[test]
    fn extended_spellings_mean_what_riaks_do() {
        let riak = Parser { dialect: Dialect::Riak, ..Parser::CLIENT };
        let field = |name, operation| format!(r#"{{"update": {{"{name}": {operation}}}}}"#);
        for (data_type, extended, plain) in [
            (DataType::GSet, r#"{"add": ["a", "b"]}"#.into(), r#"{"add_all": ["a", "b"]}"#.into()),
            (DataType::Hll, r#"{"adds": "a"}"#.into(), r#"{"add": "a"}"#.into()),
            (DataType::Map, field("s_set", r#"{"remove_all": "a"}"#), field("s_set", r#"{"remove": "a"}"#)),
            (DataType::Map, field("f_flag", "true"), field("f_flag", r#""enable""#)),
            (DataType::Map, field("f_flag", "false"), field("f_flag", r#""disable""#)),
            (DataType::Map, field("_register", r#"{"base64": "eA=="}"#), field("_register", r#""x""#)),
            (DataType::Map, field("_register", r#"{"assign": {"base64": "eA=="}}"#), field("_register", r#""x""#)),
        ] {
            assert_eq!(parsed(&extended, data_type), riak.parse(data_type, &plain).unwrap().0);
            assert!(riak.parse(data_type, &extended).is_err(), "{extended}");
        }
    }

    #[test]
    fn what_is_no_map_operation_names_the_place() {
        for (text, line) in [
            ("5", "operation: a map takes {\"update\": {...}, \"remove\": [...]}"),
            (r#"{"n_counter": 1}"#, "operation: a map has no `n_counter` operation: use `update` or `remove`"),
            (r#"{"update": ["n_counter"]}"#, "operation at update: must be a JSON object whose keys are field names"),
            (
                r#"{"update": {"name": "x"}}"#,
                "operation at update.name: `name` does not end in _counter, _set, _register, _flag or _map",
            ),
            (
                r#"{"remove": ["a_map", "b_gset"]}"#,
                "operation at remove.1: `b_gset` does not end in _counter, _set, _register, _flag or _map",
            ),
            (r#"{"remove": {"a_map": 1}}"#, "operation at remove: must be the name of a field"),
            (r#"{"update": {"f_flag": 1}}"#, "operation at update.f_flag: a flag takes true or false"),
            (
                r#"{"update": {"m_map": {"update": {"r_register": null}}}}"#,
                "operation at update.m_map.update.r_register: must be a string or {\"base64\": \"...\"}",
            ),
            (
                r#"{"update": {"r_register": {"assign": "a", "more": 1}}}"#,
                "operation at update.r_register: must be a string or {\"base64\": \"...\"}",
            ),
        ] {
            assert_eq!(refused(text, DataType::Map), line);
        }
    }
}
