//! Turns the JSON of a put, an update or a delete into a call of the engine, for single requests and for batches.

use std::time::Duration;

use bytes::Bytes;

use super::call::{Shared, require, text};
use super::endpoints::READ;
use crate::api::http::problem::{Code, Problem};
use crate::api::json::operation::{Parser, TERMS_MAX, check_elements, take_member};
use crate::api::json::raw::Raw;
use crate::api::json::{Dialect, condition, content, literal, shape};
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
    DataTypeBucket, DeleteRequest, EngineError, Guarantees, PutRequest, ReadOptions, Update, UpdateGuarantees,
    UpdateOutcome, UpdatedObject, WriteOptions, decode_aside, text_elements,
};
use crate::security::Access;
use crate::support::erlang::json::Object;
use crate::support::receipt::Receipt;

/// The body of a delete has three terms. A few more give a better error than their number.
const DELETE_TERMS_MAX: usize = 1000;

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

    /// Returns the object if the guarantees ask for it and this request updated a data type.
    pub(super) async fn make(
        self,
        Shared { engine, service, .. }: &Shared,
        access: &Access,
        name: &ObjectName,
        body: &[u8],
        guarantees: &Guarantees,
        receipt: &mut Receipt,
    ) -> Result<Option<UpdatedObject>, Problem> {
        let parser = Parser { dialect: Dialect::Web, terms_max: TERMS_MAX, map_depth_max: service.map_depth_max };
        let _turn = engine.turn_to_decode(text_elements(body)).await?;
        let replaces_value = matches!(self, Self::Replace(..));
        let made = match self {
            Self::Put => {
                let request = decode_aside(body.len(), || read_put(&parser, body))?;
                let has_context = request.context.is_some();
                match engine.put_with(name, request, guarantees, None, receipt).await?.into_result() {
                    Err(Unmet::Stale) if !has_context => return Err(Problem::new(Code::CONFLICT, CONTEXT_REQUIRED)),
                    made => made.map(drop),
                }
            }
            Self::Update(bucket, data_type) | Self::Replace(bucket, data_type) => {
                let mut expires_at = None;
                let (update, conditions) = decode_aside(body.len(), || {
                    check_elements(body, engine.update_elements_max()).map_err(EngineError::from)?;
                    if replaces_value {
                        read_replacement(&parser, body, &mut expires_at)
                    } else {
                        read_update(&parser, data_type, name, body)
                    }
                })?;
                if !conditions.is_empty() {
                    require(access, READ, name)?;
                }
                let guarantees = &UpdateGuarantees {
                    write: guarantees.clone(),
                    conditions,
                    replaces_value,
                    expires_at,
                    checks_dotted_names: true,
                };
                match engine.update_with(name, &bucket, update, guarantees, None, receipt).await? {
                    UpdateOutcome::AppliedAndOpened(object) => return Ok(Some(object)),
                    outcome => outcome.into_result().map(drop),
                }
            }
            Self::Delete(context) => {
                let request = decode_aside(body.len(), || read_delete(&parser, body, context))?;
                engine.delete_with(name, request, guarantees, receipt).await?.into_result().map(drop)
            }
        };
        match made {
            Ok(()) | Err(Unmet::Missing(_)) => Ok(None),
            Err(unmet) => Err(unmet.into()),
        }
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
    data_type: DataType,
    name: &ObjectName,
    body: &[u8],
) -> Result<(Update, Conditions), Problem> {
    let (operation, mut context, conditions) = parser.parse_conditional(data_type, text(body)?)?;
    check_given(context.as_ref())?;
    if let Some(bytes) = context.as_mut().filter(|bytes| is_part_context(bytes)) {
        let object = ObjectIdentity::of(name);
        *bytes = PartContext::decode(bytes, object)?.for_operation(&operation)?.encode(object);
    }
    Ok((Update { operation, context, options: WriteOptions::default() }, conditions))
}

fn read_replacement(
    parser: &Parser,
    body: &[u8],
    expires_at: &mut Option<Duration>,
) -> Result<(Update, Conditions), Problem> {
    let (mut body, context) = parser.body(text(body)?)?;
    let conditions = condition::take(&mut body, DataType::Map)?;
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
    let map = literal::map(&value, parser.map_depth_max).map_err(|error| error.within(b"value"))?;
    let context = of_whole_object(context)?;
    Ok((Update { operation: Operation::Map(map), context, options: WriteOptions::default() }, conditions))
}

fn read_delete(parser: &Parser, body: &[u8], mut context: Option<Bytes>) -> Result<DeleteRequest, Problem> {
    if !matches!(body.trim_ascii(), b"" | b"null") {
        let parser = Parser { terms_max: DELETE_TERMS_MAX, ..*parser };
        let (rest, in_body) = parser.term_and_context(Raw::new(text(body)?)?.text(), false)?;
        shape::members(&rest, |_, _| {
            Err("is unknown: the body of a delete may contain only a single `context`".into())
        })?;
        if context.is_some() && in_body.is_some() && context != in_body {
            return Err(Problem::new(Code::INVALID, "the query string and the body contain different contexts"));
        }
        context = context.or(in_body);
    }
    let context = of_whole_object(context)?;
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
