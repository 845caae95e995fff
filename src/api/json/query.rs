//! Parses the body of a query.

use super::shape::{self, Mismatch};
use super::{condition, document};
use crate::domain::cell::Path;
use crate::domain::datatype::DataType;
use crate::domain::datatype::condition::{CONDITIONS_BYTES_MAX, CONDITIONS_MAX, ConditionError, Conditions};
use crate::domain::index::Order;
use crate::domain::query::definition::{FIELDS_MAX, Field, Fields};
use crate::domain::query::plan::{Cursor, Query};
use crate::support::erlang::Term;
use crate::support::erlang::json::Object;

pub(crate) struct QueryBody {
    pub(crate) query: Query,
    pub(crate) limit: Option<i64>,
    pub(crate) counts: bool,
}

pub(crate) fn parse(body: &Term) -> Result<QueryBody, Mismatch> {
    let mut parsed = QueryBody { query: Query::default(), limit: None, counts: false };
    let query = &mut parsed.query;
    shape::members(body, |name, value| {
        match name {
            b"where" => query.conditions = conditions(value)?,
            b"sort" => query.sort = sort(value)?,
            b"reverse" => query.direction = Order::reversed_if(shape::boolean(value)?),
            b"limit" => parsed.limit = Some(shape::integer(value)?),
            b"count" => parsed.counts = shape::boolean(value)?,
            b"after" if value.is_atom("null") => {}
            b"after" => {
                let cursor = value.as_binary().and_then(|text| Cursor::decode(text));
                query.after = Some(cursor.ok_or("must be the `next` value of an earlier response")?);
            }
            _ => return Err("is unknown: use where, sort, reverse, limit, after and count".into()),
        }
        Ok(())
    })?;
    Ok(parsed)
}

fn conditions(list: &Term) -> Result<Conditions, Mismatch> {
    let condition = |term: &Term| {
        let field = Object::of(term).ok_or("must be a JSON object")?.get("field").ok_or("must have a `field`")?;
        path(field).map_err(|error| error.within(b"field"))?;
        condition::condition(term, true)
    };
    Conditions::new(shape::list(list, condition)?, DataType::Map).map_err(|error| match error {
        ConditionError::Invalid { index, reason } => format!("has an invalid condition at {index}: {reason}").into(),
        ConditionError::OverLimit => {
            format!("is limited to {CONDITIONS_MAX} conditions, with {CONDITIONS_BYTES_MAX} bytes in total").into()
        }
    })
}

fn path(field: &Term) -> Result<Path, Mismatch> {
    if let Some(name) = field.as_binary() {
        Field::check_bare_name(&String::from_utf8_lossy(name)).map_err(|advice| format!("is invalid: {advice}"))?;
    }
    document::path(field)
}

fn sort(list: &Term) -> Result<Fields, Mismatch> {
    let fields = shape::list(list, |field| path(field).map(Field::new))?;
    if fields.len() > FIELDS_MAX {
        Err(format!("is limited to {FIELDS_MAX} fields").into())
    } else {
        Ok(Fields(fields))
    }
}
