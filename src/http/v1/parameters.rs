//! The parameters in a query: how they are read, and how the OpenAPI document describes them.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use serde_json::{Value as Json, json};

use super::schemas::schema;
use crate::domain::cell::{FieldName, Path};
use crate::domain::key::quoted;
use crate::domain::part::DEPTH_MAX;
use crate::http::problem::{Code, Problem};
use crate::http::request::Head;
use crate::json::{Dialect, field};

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1000;
const EVENTS_MAX: usize = u32::MAX as usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Parameter {
    Prefix,
    After,
    AfterField,
    Limit,
    Field,
    Context,
    ReturnBody,
    Events,
}

impl Parameter {
    fn name(self) -> &'static str {
        match self {
            Self::Prefix => "prefix",
            Self::After | Self::AfterField => "after",
            Self::Limit => "limit",
            Self::Field => "field",
            Self::Context => "context",
            Self::ReturnBody => "return_body",
            Self::Events => "events",
        }
    }

    /// The parameter object of OpenAPI.
    pub(super) fn describe(self) -> Json {
        const AFTER: &str = "Begin after this. For the next page, pass the `next` of the last one.";
        let text = json!({ "type": "string" });
        let (schema, description) = match self {
            Self::Prefix => (text, "Only names that begin with these bytes."),
            Self::After => (text, AFTER),
            Self::AfterField => (schema("FieldName"), AFTER),
            Self::Limit => (
                json!({ "type": "integer", "minimum": 1, "maximum": LIMIT_MAX, "default": LIMIT_DEFAULT }),
                "The most items in the page. One with large items may have fewer, and still a `next`.",
            ),
            Self::Field => (
                json!({ "type": "array", "items": schema("FieldName"), "maxItems": DEPTH_MAX }),
                "A field of the map. Each further one goes one map deeper.",
            ),
            Self::Context => (text, "The context of the whole object. What was written after it stays."),
            Self::ReturnBody => (
                json!({ "type": "boolean", "default": false }),
                "Answer with the object as it is afterwards. This also needs the permission riak_kv.get.",
            ),
            Self::Events => {
                (json!({ "type": "integer", "minimum": 1, "maximum": EVENTS_MAX }), "End after so many events.")
            }
        };
        json!({ "name": self.name(), "in": "query", "description": description, "schema": schema })
    }
}

/// The parameters of a request.
#[derive(Debug, Default)]
pub(super) struct Parameters {
    pub(super) prefix: Bytes,
    pub(super) after: Option<Bytes>,
    pub(super) after_field: Option<FieldName>,
    pub(super) limit: usize,
    pub(super) path: Path,
    pub(super) context: Option<Bytes>,
    pub(super) returns_body: bool,
    pub(super) events: Option<usize>,
}

impl Parameters {
    /// Unknown parameters are refused. A delete that overlooked one could remove more than its client meant.
    pub(super) fn read(head: &Head, known: &[Parameter]) -> Result<Self, Problem> {
        let (mut read, mut given) = (Self { limit: LIMIT_DEFAULT, ..Self::default() }, Vec::new());
        for (name, value) in head.parameters() {
            let refuse =
                |reason: &str| Problem::new(Code::MALFORMED, format!("the parameter `{}` {reason}", quoted(name)));
            let Some(&parameter) = known.iter().find(|known| known.name() == name) else {
                let names: Vec<_> = known.iter().map(|known| known.name()).collect();
                let takes = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
                return Err(refuse(&format!("is unknown: this request takes {takes}")));
            };
            if parameter != Parameter::Field && given.contains(&parameter) {
                return Err(refuse("is there twice"));
            }
            given.push(parameter);
            let number = |max: usize| {
                let number = std::str::from_utf8(value).ok().and_then(|digits| digits.parse().ok());
                number.filter(|number| (1..=max).contains(number)).ok_or_else(|| refuse(&format!("must be 1 to {max}")))
            };
            let field =
                || field::parse(value, Dialect::Web).map_err(|error| refuse(&format!("is no field: {}", error.fault)));
            match parameter {
                Parameter::Prefix => read.prefix = value.clone(),
                Parameter::After => read.after = Some(value.clone()),
                Parameter::AfterField => read.after_field = Some(field()?),
                Parameter::Limit => read.limit = number(LIMIT_MAX)?,
                Parameter::Events => read.events = Some(number(EVENTS_MAX)?),
                Parameter::Field if read.path.fields().len() == DEPTH_MAX => return Err(refuse("is there too often")),
                Parameter::Field => read.path = read.path.child(field()?),
                Parameter::Context => read.context = Some(context(value)?),
                Parameter::ReturnBody if value == "true" || value == "false" => read.returns_body = value == "true",
                Parameter::ReturnBody => return Err(refuse("must be true or false")),
            }
        }
        Ok(read)
    }
}

fn context(value: &[u8]) -> Result<Bytes, Problem> {
    // A plus that was not percent-encoded has become a blank.
    let text: Vec<u8> = value.iter().map(|&byte| if byte == b' ' { b'+' } else { byte }).collect();
    BASE64_STANDARD.decode(text).map(Bytes::from).map_err(|_| Problem::new(Code::INVALID, "the context is not base64"))
}
