//! Parses documents, their changes and their conditions (`docs/coding/documents.md`).

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;

use super::shape::{self, Mismatch};
use crate::domain::cell::Path;
use crate::domain::datatype::document::{
    Change, Comparison, Items, LIST_DEPTH_MAX, Leaf, Patch, Test, name_text, parse_name,
};
use crate::domain::decimal::DIGITS_MAX;
use crate::support::erlang::Term;
use crate::support::erlang::json::Object;

type Result<T> = std::result::Result<T, Mismatch>;

const RESERVED: &str = "is unknown here. Under a name, a value may be $time, $bytes, $set or $now, and an update may also have \
                        $increment, $add, $append, $remove, $unset or $replace. Write a name that starts with $ as $$";

/// Parses the changes of an object. If it `replaces` the object, it can contain only values.
pub(crate) fn patch(term: &Term, replaces: bool, depth_left: usize) -> Result<Patch> {
    let depth_left = depth_left.checked_sub(1).ok_or("is nested deeper than map_depth_max")?;
    let object = Object::of(term).ok_or("must be a JSON object")?;
    let mut changes = Vec::new();
    for (key, value) in object.shared_members() {
        let read = name(key).and_then(|name| Ok((name, change(value, replaces, depth_left)?)));
        changes.push(read.map_err(|error| error.within(key))?);
    }
    changes.sort_by(|(a, _), (b, _)| a.cmp(b));
    match changes.array_windows().find(|[(a, _), (b, _)]| a == b) {
        Some([(name, _), _]) => Err(Mismatch::from("appears more than once").within(name)),
        None => Ok(Patch { changes, replaces }),
    }
}

pub(crate) fn name(key: &Bytes) -> Result<Bytes> {
    Ok(parse_name(key).ok_or(RESERVED)?)
}

/// The reserved key of an object, such as `$time`, with its value.
fn keyword(term: &Term) -> Option<(&[u8], &Term)> {
    let (key, value) =
        Object::of(term)?.shared_members().find(|(key, _)| key.starts_with(b"$") && parse_name(key).is_none())?;
    Some((key, value))
}

fn check_alone(term: &Term) -> Result<()> {
    if Object::of(term).and_then(Object::only).is_some() {
        Ok(())
    } else {
        Err("must be the only key of its object".into())
    }
}

fn change(term: &Term, replaces: bool, depth_left: usize) -> Result<Change> {
    let Some((key, operand)) = keyword(term) else {
        return match term {
            Term::Tuple(_) => patch(term, replaces, depth_left).map(Change::Object),
            _ => leaf(term, LIST_DEPTH_MAX).map(Change::Assign),
        };
    };
    let is_true = || if operand.is_atom("true") { Ok(()) } else { Err("must be true".into()) };
    let change = match key {
        b"$add" | b"$append" | b"$remove" | b"$increment" | b"$unset" if replaces => {
            Err("changes a stored value, so it cannot be part of a replacement".into())
        }
        b"$add" | b"$append" | b"$remove" => return items(term).map(|items| Change::Items(Box::new(items))),
        b"$increment" => match leaf(operand, 0) {
            Ok(Leaf::Number(amount)) => Ok(Change::Increment(amount)),
            _ => Err(format!("must be a number of at most {DIGITS_MAX} digits").into()),
        },
        b"$unset" => is_true().map(|()| Change::Unset),
        b"$now" => is_true().map(|()| Change::Now),
        b"$replace" => patch(operand, true, depth_left).map(Change::Object),
        b"$set" => shape::list(operand, member).map(Change::AssignSet),
        b"$siblings" => siblings(operand, depth_left),
        _ => tagged(key, operand).map(Change::Assign),
    };
    change.and_then(|change| check_alone(term).map(|()| change)).map_err(|error| error.within(key))
}

fn items(term: &Term) -> Result<Items> {
    let mut items = Items::default();
    let leaves = |list| shape::list(list, |item| leaf(item, LIST_DEPTH_MAX - 1));
    shape::members(term, |key, list| {
        match key {
            b"$add" if items.appended.is_none() => items.added = Some(shape::list(list, member)?),
            b"$append" if items.added.is_none() => items.appended = Some(leaves(list)?),
            b"$remove" => items.removed = leaves(list)?,
            _ => return Err("is not allowed here: $remove can be combined with either $add or $append".into()),
        }
        Ok(())
    })?;
    Ok(items)
}

fn member(term: &Term) -> Result<Bytes> {
    Ok(leaf(term, 0)
        .ok()
        .as_ref()
        .and_then(Leaf::as_member)
        .ok_or("must be a string, because it is a set member")?
        .clone())
}

fn siblings(list: &Term, depth_left: usize) -> Result<Change> {
    // Each sibling needs a field of another kind. An integer can use the counter.
    let siblings = shape::list(list, |value| change(value, true, depth_left))?;
    let kind = |sibling: &Change| match sibling {
        Change::Assign(Leaf::Boolean(_)) => Some("flag"),
        Change::Assign(Leaf::Number(text)) if super::literal::number::<i64>(text).is_some() => Some("counter"),
        Change::Assign(Leaf::Number(_))
            if siblings.iter().filter(|it| matches!(it, Change::Assign(Leaf::Number(_)))).count() > 1 =>
        {
            None
        }
        Change::Assign(_) => Some("register"),
        Change::AssignSet(_) => Some("set"),
        Change::Object(_) => Some("map"),
        _ => None,
    };
    let kinds: Option<std::collections::BTreeSet<_>> = siblings.iter().take(5).map(kind).collect();
    if siblings.is_empty() || kinds.is_none_or(|kinds| kinds.len() != siblings.len()) {
        return Err("must be a list that a read has returned".into());
    }
    Ok(Change::Siblings(siblings))
}

/// Parses a value that is stored whole. It may contain lists and objects up to this depth.
fn leaf(term: &Term, depth_left: usize) -> Result<Leaf> {
    let number = |text: Bytes| {
        Leaf::number(text)
            .ok_or_else(|| format!("has more than {DIGITS_MAX} digits before or after the decimal point").into())
    };
    match term {
        Term::Binary(text) => Ok(Leaf::String(text.clone())),
        Term::Integer(integer) => Ok(Leaf::Number(integer.to_string().into())),
        Term::Atom(text) => match &text[..] {
            b"null" => Ok(Leaf::Null),
            b"true" | b"false" => Ok(Leaf::Boolean(text == "true")),
            _ => number(text.clone()),
        },
        _ => match keyword(term) {
            Some((key, operand)) => check_alone(term).and_then(|()| tagged(key, operand)).map_err(|it| it.within(key)),
            None => {
                let mut json = Vec::new();
                write_nested(term, depth_left, &mut json)?;
                Ok(if matches!(term, Term::List(_)) { Leaf::List(json.into()) } else { Leaf::Object(json.into()) })
            }
        },
    }
}

fn tagged(key: &[u8], operand: &Term) -> Result<Leaf> {
    let text = operand.as_binary().and_then(|text| str::from_utf8(text).ok());
    Ok(match key {
        b"$time" => {
            text.and_then(Leaf::time).ok_or("must be an RFC 3339 time with an offset, such as 2030-01-31T12:00:00Z")?
        }
        b"$bytes" => {
            Leaf::Bytes(text.and_then(|text| BASE64_STANDARD.decode(text).ok()).ok_or("must be base64")?.into())
        }
        b"$set" | b"$now" | b"$add" | b"$append" | b"$remove" | b"$increment" | b"$unset" | b"$replace" => {
            return Err("cannot be used inside a list or as an operand".into());
        }
        _ => return Err(RESERVED.into()),
    })
}

/// Appends the compact JSON of a list, or of an object in a list.
fn write_nested(term: &Term, depth_left: usize, out: &mut Vec<u8>) -> Result<()> {
    let too_deep = || format!("is nested too deeply: a list may contain {LIST_DEPTH_MAX} levels of lists and objects");
    let depth_left = depth_left.checked_sub(1).ok_or_else(too_deep)?;
    let start = out.len() + 1;
    let write = |key: Option<&Bytes>, value: &Term, out: &mut Vec<u8>| {
        out.extend((out.len() > start).then_some(b','));
        if let Some(key) = key {
            // Writes to memory never fail.
            _ = serde_json::to_writer(&mut *out, &name_text(&name(key)?));
            out.push(b':');
        }
        match value {
            Term::List(_) | Term::Tuple(_) if keyword(value).is_none() => write_nested(value, depth_left, out),
            _ => leaf(value, 0).map(|leaf| leaf.write(out)),
        }
    };
    if let Term::List(items) = term {
        out.push(b'[');
        for (at, item) in items.iter().enumerate() {
            write(None, item, out).map_err(|error| error.within(at.to_string().as_bytes()))?;
        }
        out.push(b']');
    } else {
        out.push(b'{');
        shape::members(term, |key, value| write(Some(&Bytes::copy_from_slice(key)), value, out))?;
        out.push(b'}');
    }
    Ok(())
}

/// Parses the `field` of a condition.
pub(super) fn path(term: &Term) -> Result<Path> {
    let read = |term: &Term| name(term.as_binary().ok_or("must be a name")?);
    let names = if matches!(term, Term::List(_)) { shape::list(term, read)? } else { vec![read(term)?] };
    if names.is_empty() { Err("must not be empty".into()) } else { Ok(Path::of_names(names)) }
}

pub(super) fn test(name: &[u8], operand: &Term) -> Result<Test> {
    let unknown = || format!("is unknown: use one of {}", Comparison::NAMES.map(|(_, name)| name).join(", "));
    let (comparison, _) =
        Comparison::NAMES.into_iter().find(|(_, known)| known.as_bytes() == name).ok_or_else(unknown)?;
    let read = |operand: &Term| {
        if matches!(Object::of(operand).and_then(Object::only), Some((b"$now", value)) if value.is_atom("true")) {
            return Ok(None);
        }
        match (comparison, leaf(operand, LIST_DEPTH_MAX)?) {
            (Comparison::Contains | Comparison::Lacks, item) => Ok(Some(item)),
            (_, Leaf::Object(_)) => Err("cannot be an object: compare its values instead".into()),
            (Comparison::Equals | Comparison::NotEquals | Comparison::OneOf, value)
            | (_, value @ (Leaf::Number(_) | Leaf::Time(_) | Leaf::String(_))) => Ok(Some(value)),
            _ => Err("must be a number, a time or a string".into()),
        }
    };
    let operands = match comparison {
        Comparison::OneOf => shape::list(operand, read)?,
        Comparison::Exists => vec![Some(Leaf::Boolean(shape::boolean(operand)?))],
        _ => vec![read(operand)?],
    };
    Ok(Test { comparison, operands })
}
