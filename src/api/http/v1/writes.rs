//! Turns the JSON of a put, an update or a delete into a call of the engine, for single requests and for batches.

use std::time::Duration;

use bytes::Bytes;

use super::call::{Shared, require, text};
use super::endpoints::READ;
use super::parameters::Parameters;
use crate::api::http::problem::{Code, Problem};
use crate::api::json::operation::{Parser, TERMS_MAX, check_elements, take_member};
use crate::api::json::shape::{self, Mismatch};
use crate::api::json::value::JsonValue;
use crate::api::json::{Dialect, condition, content, document, literal};
use crate::domain::content::Content;
use crate::domain::context::ObjectIdentity;
use crate::domain::datatype::condition::Conditions;
use crate::domain::datatype::{DataType, Operation};
use crate::domain::deadline;
use crate::domain::key::ObjectName;
use crate::domain::object::PutCondition;
use crate::domain::part::{PartContext, is_part_context};
use crate::domain::precondition::Unmet;
use crate::engine::{
    Action, DataTypeBucket, DeleteRequest, EngineError, Guarantees, PutRequest, ReadOptions, Update, UpdateGuarantees,
    UpdatedObject, WriteOptions, WriteRequest, decode_aside, text_elements,
};
use crate::security::Access;
use crate::support::erlang::json::Object;
use crate::support::receipt::Receipt;

/// This is more than the most conditions on the deepest fields need.
const CONDITIONS_TERMS_MAX: usize = 30_000;

const NO_FIELDS: &str = "`require` needs a bucket with a data type: for a plain object, use an entity tag";

const CONTEXT_REQUIRED: &str = "replacing an object in a strongly consistent bucket requires a context: read the \
                                object, then send its `context` in the body or its ETag in If-Match";

const MAP_REQUIRED: &str = "this bucket is configured for the data type map: send an object of map fields in `value`, \
                            or send an update with POST instead";

/// A write that fits its bucket.
pub(super) enum Write {
    Put,
    Update(DataTypeBucket, DataType),
    Replace(DataTypeBucket, DataType),
    /// The context is that of the query.
    Delete(Option<Bytes>),
    Check,
}

impl Write {
    pub(super) fn put(shared: &Shared, name: &ObjectName) -> Result<Self, Problem> {
        if let Some(data_type) = shared.engine.declared_data_type(name)? {
            if data_type == DataType::Map {
                let bucket = shared.engine.data_type_bucket(&name.bucket)?;
                bucket.check_siblings()?;
                return check_name(name).map(|()| Self::Replace(bucket, data_type));
            }
            let detail = format!(
                "cannot store a plain value, because this bucket is configured for the data type {}: send an update \
                 with POST instead",
                data_type.name()
            );
            return Err(Problem::new(Code::WRONG_TYPE, detail));
        }
        check_name(name).map(|()| Self::Put)
    }

    pub(super) fn update(shared: &Shared, name: &ObjectName) -> Result<Self, Problem> {
        let bucket = shared.engine.data_type_bucket(&name.bucket)?;
        // A bucket of the default type takes counters if it keeps siblings.
        let Ok(data_type) = bucket.check_siblings().and(bucket.data_type()) else {
            return Err(Problem::new(
                Code::WRONG_TYPE,
                "cannot apply an update, because this bucket has no data type: send a value with PUT",
            ));
        };
        check_name(name).map(|()| Self::Update(bucket, data_type))
    }

    pub(super) fn check(name: &ObjectName) -> Result<Self, Problem> {
        check_name(name).map(|()| Self::Check)
    }

    /// Returns the object if the guarantees ask for it and this request updated a data type. An update is refused if
    /// `result` could not take the object.
    pub(super) async fn make(
        self,
        (shared, asked): (&Shared, &Parameters),
        access: &Access,
        name: &ObjectName,
        body: &[u8],
        (guarantees, result): (Guarantees, Option<&mut JsonValue>),
        receipt: &mut Receipt,
    ) -> Result<Option<UpdatedObject>, Problem> {
        let _turn = shared.engine.turn_to_decode(text_elements(body)).await?;
        let request = self.parse((shared, asked), access, name, body, guarantees)?;
        let lacks_context = request.lacks_context();
        let outcome = shared.engine.write(name, request, result.map(|value| value as _), receipt).await?;
        outcome.into_object().map_err(|unmet| refusal(unmet, lacks_context))
    }

    /// The caller holds a [turn](crate::engine::Engine::turn_to_decode) for the body.
    pub(super) fn parse(
        self,
        (shared @ Shared { engine, service, .. }, asked): (&Shared, &Parameters),
        access: &Access,
        name: &ObjectName,
        body: &[u8],
        mut guarantees: Guarantees,
    ) -> Result<WriteRequest, Problem> {
        if guarantees.is_final && guarantees.idempotency_key.is_none() {
            return Err(Problem::new(Code::INVALID, "final=true requires an idempotency key"));
        }
        let parser = Parser { dialect: Dialect::Web, terms_max: TERMS_MAX, map_depth_max: service.map_depth_max };
        let replaces_value = matches!(self, Self::Replace(..));
        // Only an update takes this parameter by itself. A write of a batch must be repeatable alone with the same key.
        guarantees.ignores_absent &= matches!(self, Self::Update(..));
        let mut expires_at = None;
        let (action, conditions) = decode_aside(body.len(), || {
            Ok::<_, Problem>(match self {
                Self::Put => {
                    let put = read_put(&parser, body)?;
                    guarantees.needs_current_context = asked.keeps_concurrent
                        && put.context.is_some()
                        && !engine.data_type_bucket(&name.bucket)?.keeps_siblings();
                    (Action::Put(put), Conditions::default())
                }
                Self::Update(bucket, data_type) | Self::Replace(bucket, data_type) => {
                    check_elements(body, engine.update_elements_max()).map_err(EngineError::from)?;
                    let is_document = asked.as_document && data_type == DataType::Map;
                    let (mut update, conditions) = match replaces_value {
                        true => read_replacement(&parser, body, is_document, &mut expires_at)?,
                        false => read_update(&parser, (data_type, is_document), name, body)?,
                    };
                    guarantees.ignores_absent |= is_document && !replaces_value;
                    if let (true, Operation::Map(map)) = (guarantees.is_final, &mut update.operation) {
                        literal::keep_library_types(map, replaces_value);
                    }
                    (Action::Update(bucket, update), conditions)
                }
                Self::Delete(context) => {
                    let (in_body, conditions) = read_conditions((shared, asked), name, &parser, body)?;
                    (Action::Delete(delete(context, in_body)?), conditions)
                }
                Self::Check => (Action::Check, read_conditions((shared, asked), name, &parser, body)?.1),
            })
        })?;
        if !conditions.is_empty() {
            require(access, READ, name)?;
        }
        let write = Guarantees { refuses_mistakes: true, ..guarantees };
        let guarantees =
            UpdateGuarantees { write, conditions, replaces_value, expires_at, adds_only_new_fields: false };
        Ok(WriteRequest { action, guarantees })
    }
}

pub(super) fn refusal(unmet: Unmet, lacks_context: bool) -> Problem {
    match unmet {
        Unmet::Stale if lacks_context => Problem::new(Code::CONFLICT, CONTEXT_REQUIRED).into_final(),
        unmet => unmet.into(),
    }
}

fn read_put(parser: &Parser, body: &[u8]) -> Result<PutRequest, Problem> {
    let (sibling, context) = content::parse(parser, text(body)?)?;
    if sibling.deleted {
        return Err(Problem::new(
            Code::INVALID,
            "a PUT request cannot store a tombstone: to delete the object, send DELETE",
        ));
    }
    Ok(PutRequest {
        indexes: sibling.indexes.iter().map(|(name, value)| (name.clone(), Some(value.clone()))).collect(),
        // Riak's clients cannot read a value without a media type.
        content: Content { content_type: sibling.content_type.or(Some("application/octet-stream".into())), ..sibling },
        context: of_whole_object(context)?,
        condition: PutCondition::default(),
        options: WriteOptions::default(),
        return_view: false,
    })
}

fn read_update(
    parser: &Parser,
    (data_type, is_document): (DataType, bool),
    name: &ObjectName,
    body: &[u8],
) -> Result<(Update, Conditions), Problem> {
    let (operation, mut context, conditions) = match is_document {
        true => read_patch(parser, text(body)?)?,
        false => parser.parse_conditional(data_type, text(body)?)?,
    };
    check_given(context.as_ref())?;
    if let Some(bytes) = context.as_mut().filter(|bytes| is_part_context(bytes)) {
        let object = ObjectIdentity::of(name);
        *bytes = PartContext::decode(bytes, object)?.for_operation(&operation)?.encode(object);
    }
    Ok((Update { operation, context, options: WriteOptions::default() }, conditions))
}

fn read_patch(parser: &Parser, body: &str) -> Result<(Operation, Option<Bytes>, Conditions), Problem> {
    let (mut body, context) = parser.body(body)?;
    let conditions = condition::take(&mut body, DataType::Map, true)?;
    let Some((b"update", changes)) = Object::of(&body).and_then(Object::only) else {
        return Err(Mismatch::from("must have the changes in `update`, and optionally `require` and `context`").into());
    };
    let patch = document::patch(changes, false, parser.map_depth_max).map_err(|error| error.within(b"update"))?;
    Ok((Operation::Document(patch), context, conditions))
}

fn read_replacement(
    parser: &Parser,
    body: &[u8],
    is_document: bool,
    expires_at: &mut Option<Duration>,
) -> Result<(Update, Conditions), Problem> {
    let (mut body, context) = parser.body(text(body)?)?;
    let conditions = condition::take(&mut body, DataType::Map, is_document)?;
    let value = take_member(&mut body, "value").filter(|value| Object::of(value).is_some());
    let value = value.ok_or_else(|| Problem::new(Code::WRONG_TYPE, MAP_REQUIRED))?;
    let is_from_read = context.is_some() || Object::of(&body).is_some_and(|body| body.get("type").is_some());
    if let Some(sent) = take_member(&mut body, "expires_at") {
        let time = sent.as_binary().and_then(|text| deadline::parse(text).ok()?).filter(|_| is_from_read);
        *expires_at = Some(time.ok_or(Unmet::EditedExpiry)?);
    }
    shape::members(&body, |name, member| match name {
        b"type" if member.as_binary().is_none_or(|name| name != "map") => Err("must be \"map\"".into()),
        b"etag" if context.is_none() => Err("is not checked: also send `context`, or send the tag in If-Match".into()),
        b"deleted" if !member.is_atom("false") => Err("must be false: use a DELETE to remove the map".into()),
        // Reads and feeds return these members next to the value.
        b"type" | b"siblings" | b"key" | b"etag" | b"deleted" => Ok(()),
        _ => {
            Err("is unknown or repeated: to replace a map, send `value`, and optionally `context` and `require`".into())
        }
    })?;
    let operation = match is_document {
        true => document::patch(&value, true, parser.map_depth_max).map(Operation::Document),
        false => literal::map(&value, parser.map_depth_max).map(Operation::Map),
    };
    let operation = operation.map_err(|error| error.within(b"value"))?;
    let context = of_whole_object(context)?;
    Ok((Update { operation, context, options: WriteOptions::default() }, conditions))
}

/// Reads the body of a delete or a check, which has at most a context and conditions.
fn read_conditions(
    (shared, asked): (&Shared, &Parameters),
    name: &ObjectName,
    parser: &Parser,
    body: &[u8],
) -> Result<(Option<Bytes>, Conditions), Problem> {
    if matches!(body.trim_ascii(), b"" | b"null") {
        return Ok(Default::default());
    }
    let (mut rest, context) = Parser { terms_max: CONDITIONS_TERMS_MAX, ..*parser }.body(text(body)?)?;
    let mut conditions = Conditions::default();
    if Object::of(&rest).is_some_and(|rest| rest.get("require").is_some()) {
        let bucket = shared.engine.data_type_bucket(&name.bucket)?;
        let data_type = bucket.check_siblings().and(bucket.data_type());
        let data_type = data_type.map_err(|_| Problem::new(Code::WRONG_TYPE, NO_FIELDS))?;
        conditions = condition::take(&mut rest, data_type, asked.as_document)?;
    }
    shape::members(&rest, |_, _| {
        Err("is unknown or repeated: the body of a delete may contain only `context` and `require`".into())
    })?;
    Ok((context, conditions))
}

fn delete(in_query: Option<Bytes>, in_body: Option<Bytes>) -> Result<DeleteRequest, Problem> {
    if in_query.is_some() && in_body.is_some() && in_query != in_body {
        return Err(Problem::new(Code::INVALID, "the query string and the body contain different contexts"));
    }
    let context = of_whole_object(in_query.or(in_body))?;
    Ok(DeleteRequest { context, rw: None, read: ReadOptions::default(), write: WriteOptions::default() })
}

fn check_name(name: &ObjectName) -> Result<(), Problem> {
    if name.key.is_empty() || name.bucket.bucket.is_empty() {
        return Err(Problem::new(Code::INVALID, "the bucket name and the key must not be empty"));
    }
    Ok(())
}

/// An empty context comes from a client that has failed to read one. Taken for none, it would remove all that is there.
fn check_given(context: Option<&Bytes>) -> Result<(), Problem> {
    if context.is_some_and(Bytes::is_empty) { Err(Problem::new(Code::INVALID, "the context is empty")) } else { Ok(()) }
}

fn of_whole_object(context: Option<Bytes>) -> Result<Option<Bytes>, Problem> {
    check_given(context.as_ref())?;
    if context.as_deref().is_some_and(is_part_context) {
        return Err(Problem::new(
            Code::OUT_OF_SCOPE,
            "this request requires the context of the whole object, but the supplied context came from a partial \
             read: read the whole object to get a new context",
        ));
    }
    Ok(context)
}
