//! The parameters in a query: how they are read, and how the OpenAPI document describes them.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use serde_json::{Value as Json, json};

use crate::api::http::problem::{Code, Problem};
use crate::api::http::request::Head;
use crate::api::json::{Dialect, document, field};
use crate::domain::cell::{FieldKind, FieldName, Path};
use crate::domain::key::{BucketName, quoted};
use crate::domain::part::DEPTH_MAX;
use crate::domain::selection::Selection;

pub(super) const LIMIT_DEFAULT: usize = 100;
pub(super) const LIMIT_MAX: usize = 1000;
const VALUE_BYTES_MAX: usize = 8 * 1024 * 1024;
const WAIT_MS_MAX: usize = 300_000;
const START_MAX: usize = i32::MAX as usize;
const EVENTS_MAX: usize = u32::MAX as usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Parameter {
    Prefix,
    After,
    AfterField,
    Reverse,
    Limit,
    LimitOrZero,
    Field,
    Context,
    ReturnBody,
    Events,
    Values,
    ValueBytesMax,
    Etags,
    PlainJson,
    Document,
    KeepConcurrent,
    IgnoreAbsent,
    Final,
    Term,
    From,
    To,
    Since,
    Wait,
    Query,
    Words,
    Filter,
    DefaultField,
    Sort,
    StoredFields,
    Start,
    Facet,
    FacetLimit,
    Consistent,
    Solr,
    Type,
    Bucket,
}

impl Parameter {
    fn name(self) -> &'static str {
        match self {
            Self::Prefix => "prefix",
            Self::After | Self::AfterField => "after",
            Self::Limit | Self::LimitOrZero => "limit",
            Self::Reverse => "reverse",
            Self::Field => "field",
            Self::Context => "context",
            Self::ReturnBody => "return_body",
            Self::Events => "events",
            Self::Values => "values",
            Self::ValueBytesMax => "value_bytes_max",
            Self::Etags => "etags",
            Self::PlainJson => "json",
            Self::Document => "document",
            Self::KeepConcurrent => "keep_concurrent",
            Self::IgnoreAbsent => "ignore_absent",
            Self::Final => "final",
            Self::Term => "term",
            Self::From => "from",
            Self::To => "to",
            Self::Since => "since",
            Self::Wait => "wait_ms",
            Self::Query => "q",
            Self::Words => "words",
            Self::Filter => "filter",
            Self::DefaultField => "default_field",
            Self::Sort => "sort",
            Self::StoredFields => "fields",
            Self::Start => "start",
            Self::Facet => "facet",
            Self::FacetLimit => "facet_limit",
            Self::Consistent => "consistent",
            Self::Solr => "solr",
            Self::Type => "type",
            Self::Bucket => "bucket",
        }
    }

    /// The parameter object of OpenAPI.
    pub(super) fn describe(self) -> Json {
        const AFTER: &str = "Return items after this position. To get the next page, pass the `next` value from the \
                             previous response.";
        let text = json!({ "type": "string" });
        let switch = json!({ "type": "boolean", "default": false });
        let name = json!({ "type": "string", "examples": ["likes_set"] });
        let texts = json!({ "type": "array", "items": text });
        let limit =
            |min: usize| json!({ "type": "integer", "minimum": min, "maximum": LIMIT_MAX, "default": LIMIT_DEFAULT });
        let (schema, description) = match self {
            Self::Prefix => (text, "Return only names that start with this prefix."),
            Self::After => (text, AFTER),
            Self::AfterField => (name, AFTER),
            Self::Reverse => (switch, "Return the items in reverse order."),
            Self::Limit => (
                limit(1),
                "Maximum number of items per page. A page of large items may be shorter, even if it is not the last \
                 page.",
            ),
            Self::LimitOrZero => (limit(0), "Maximum number of items per page. With 0, only the counts are returned."),
            Self::Field => (
                json!({ "type": "array", "items": name, "maxItems": DEPTH_MAX }),
                "The name of a map field, with its suffix unless `document` is true. Repeat the parameter to select a field in a nested map.",
            ),
            Self::Context => (
                text,
                "The causal context that was returned when you read the whole object. Any data written since then is \
                 kept.",
            ),
            Self::ReturnBody => (switch, "Return the updated object. Also requires the riak_kv.get permission."),
            Self::Values => {
                (switch, "Include each key's object in the response. Also requires the riak_kv.get permission.")
            }
            Self::ValueBytesMax => (
                json!({ "type": "integer", "minimum": 1, "maximum": VALUE_BYTES_MAX, "default": VALUE_BYTES_MAX }),
                "Size limit per object, in bytes. For a larger object, the response contains `too_large` instead of \
                 the value.",
            ),
            Self::Etags => (switch, "Include an `etag` with each returned object."),
            Self::PlainJson => {
                (switch, "If a plain value contains JSON, return it in the `json` field instead of the `value` field.")
            }
            Self::Document => (switch, "Read and write maps as JSON documents, whose names have no suffixes."),
            Self::KeepConcurrent => (
                switch,
                "Refuse to store a plain value with an outdated context, unless the bucket keeps the newer value as a \
                 sibling.",
            ),
            Self::IgnoreAbsent => (
                switch,
                "Ignore attempts to remove a field or member that does not exist. By default, such a \
                     request fails unless it has a context.",
            ),
            Self::Final => (
                switch,
                "If the write is refused because of the stored data, refuse every other attempt with its idempotency \
                 key too.",
            ),
            Self::Term => (text, "Match exactly this term. Required unless `from` and `to` are given."),
            Self::From => (text, "The first term of a range."),
            Self::To => (text, "The last term of a range."),
            Self::Since => (
                text,
                "The `next` token from the previous response, or `now`. If omitted, the feed starts by listing all \
                 existing keys.",
            ),
            Self::Query => (text, "A query in Solr syntax, such as `age:[18 TO *]`. If empty, all documents match."),
            Self::Words => {
                (text, "The text of a search box, without any syntax. A map's strings must have all its words.")
            }
            Self::Filter => (texts, "Additional queries that results must match. They do not affect the score."),
            Self::Facet => (texts, "Fields whose values are counted over all matches."),
            Self::FacetLimit => (limit(1), "Maximum number of values per facet. The most frequent are returned."),
            Self::Consistent => (switch, "Wait until the index contains all acknowledged writes, or fail with 503."),
            Self::Solr => (
                switch,
                "Run a query that has a probable mistake as Solr would, and return `warnings`. By default, such a \
                 query fails with 422.",
            ),
            Self::Type => (text, "The type of `bucket`. The default is `default`."),
            Self::Bucket => (text, "Consider only this bucket of the index."),
            Self::DefaultField => (text, "The field to search when a query term does not specify one."),
            Self::Sort => (text, "The sort order, such as `age desc,name asc`. The default is `score desc`."),
            Self::StoredFields => (text, "A comma-separated list of stored fields to return. The default is `*`."),
            Self::Start => (
                json!({ "type": "integer", "minimum": 0, "maximum": START_MAX, "default": 0 }),
                "Number of results to skip. To get the next page, pass the `next` value from the previous response.",
            ),
            Self::Wait => (
                json!({ "type": "integer", "minimum": 0, "maximum": WAIT_MS_MAX, "default": 0 }),
                "Maximum time to wait for a change, in milliseconds.",
            ),
            Self::Events => (
                json!({ "type": "integer", "minimum": 1, "maximum": EVENTS_MAX }),
                "Close the stream after this many events.",
            ),
        };
        json!({ "name": self.name(), "in": "query", "description": description, "schema": schema })
    }
}

/// The parameters of a request.
#[derive(Clone, Debug, Default)]
pub(super) struct Parameters {
    pub(super) prefix: Bytes,
    pub(super) after: Option<Bytes>,
    pub(super) after_field: Option<FieldName>,
    pub(super) is_reversed: bool,
    pub(super) limit: usize,
    pub(super) path: Path,
    pub(super) context: Option<Bytes>,
    pub(super) returns_body: bool,
    pub(super) events: Option<usize>,
    pub(super) values: bool,
    pub(super) value_bytes_max: usize,
    pub(super) etags: bool,
    pub(super) plain_json: bool,
    pub(super) as_document: bool,
    pub(super) keeps_concurrent: bool,
    pub(super) ignores_absent: bool,
    pub(super) is_final: bool,
    pub(super) term: Option<Bytes>,
    pub(super) from: Option<Bytes>,
    pub(super) to: Option<Bytes>,
    pub(super) since: Option<Bytes>,
    pub(super) wait: Duration,
    pub(super) start: usize,
    pub(super) is_consistent: bool,
    pub(super) follows_solr: bool,
    /// The bucket to which a search is restricted.
    pub(super) bucket: Option<BucketName>,
    /// The parameters of a search, under Solr's names.
    pub(super) search: Vec<(&'static str, Bytes)>,
    /// The cells that a query needs of each object that it reads.
    pub(super) observed: Option<Arc<[Selection]>>,
}

impl Parameters {
    /// Unknown parameters are refused. A delete that overlooked one could remove more than its client meant.
    pub(super) fn read(head: &Head, known: &[Parameter]) -> Result<Self, Problem> {
        let mut read = Self { limit: LIMIT_DEFAULT, value_bytes_max: VALUE_BYTES_MAX, ..Self::default() };
        let (mut given, mut bucket_type, mut bucket) = (Vec::new(), None, None);
        // This parameter decides how names are read, wherever it stands.
        let as_document = || head.parameters().iter().any(|(name, value)| name == "document" && value == "true");
        for (name, value) in head.parameters() {
            let refuse =
                |reason: &str| Problem::new(Code::MALFORMED, format!("the parameter `{}` {reason}", quoted(name)));
            let Some(&parameter) = known.iter().find(|known| known.name() == name) else {
                let names: Vec<_> = known.iter().map(|known| known.name()).collect();
                let takes = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
                return Err(refuse(&format!("is unknown; supported parameters: {takes}")));
            };
            let may_repeat = matches!(parameter, Parameter::Field | Parameter::Filter | Parameter::Facet);
            if !may_repeat && given.contains(&parameter) {
                return Err(refuse("appears more than once"));
            }
            given.push(parameter);
            let number = |min: usize, max: usize| {
                let number = std::str::from_utf8(value).ok().and_then(|digits| digits.parse().ok());
                number
                    .filter(|number| (min..=max).contains(number))
                    .ok_or_else(|| refuse(&format!("must be between {min} and {max}")))
            };
            let field = || {
                if as_document() {
                    let name = document::name(value).map_err(|_| refuse("starts with a single $: write it as $$"))?;
                    return Ok(FieldName { name, kind: FieldKind::Map });
                }
                field::parse(value, Dialect::Web)
                    .map_err(|error| refuse(&format!("is not a valid field name: {}", error.fault)))
            };
            let switch = || {
                (value == "true" || value == "false")
                    .then(|| value == "true")
                    .ok_or_else(|| refuse("must be true or false"))
            };
            match parameter {
                Parameter::Prefix => read.prefix = value.clone(),
                Parameter::After => read.after = Some(value.clone()),
                Parameter::AfterField => read.after_field = Some(field()?),
                Parameter::Reverse => read.is_reversed = switch()?,
                Parameter::Limit => read.limit = number(1, LIMIT_MAX)?,
                Parameter::LimitOrZero => read.limit = number(0, LIMIT_MAX)?,
                Parameter::Events => read.events = Some(number(1, EVENTS_MAX)?),
                Parameter::Field if read.path.fields().len() == DEPTH_MAX => {
                    return Err(refuse("is repeated too many times"));
                }
                Parameter::Field => read.path = read.path.child(field()?),
                Parameter::Context => read.context = Some(context(value)?),
                Parameter::ReturnBody => read.returns_body = switch()?,
                Parameter::Values => read.values = switch()?,
                Parameter::ValueBytesMax => read.value_bytes_max = number(1, VALUE_BYTES_MAX)?,
                Parameter::Etags => read.etags = switch()?,
                Parameter::PlainJson => read.plain_json = switch()?,
                Parameter::Document => read.as_document = switch()?,
                Parameter::KeepConcurrent => read.keeps_concurrent = switch()?,
                Parameter::IgnoreAbsent => read.ignores_absent = switch()?,
                Parameter::Final => read.is_final = switch()?,
                Parameter::Term => read.term = Some(value.clone()),
                Parameter::From => read.from = Some(value.clone()),
                Parameter::Since => read.since = Some(value.clone()),
                Parameter::Wait => read.wait = Duration::from_millis(number(0, WAIT_MS_MAX)? as u64),
                Parameter::To => read.to = Some(value.clone()),
                Parameter::Start => read.start = number(0, START_MAX)?,
                Parameter::Query => read.search.push(("q", value.clone())),
                Parameter::Words => read.search.push(("words", value.clone())),
                Parameter::Filter => read.search.push(("fq", value.clone())),
                Parameter::DefaultField => read.search.push(("df", value.clone())),
                Parameter::Facet => read.search.push(("facet.field", value.clone())),
                Parameter::FacetLimit => read.search.push(("facet.limit", number(1, LIMIT_MAX)?.to_string().into())),
                Parameter::Consistent => read.is_consistent = switch()?,
                Parameter::Solr => read.follows_solr = switch()?,
                Parameter::Type => bucket_type = Some(value.clone()),
                Parameter::Bucket => bucket = Some(value.clone()),
                Parameter::Sort => read.search.push(("sort", value.clone())),
                Parameter::StoredFields => read.search.push(("fl", value.clone())),
            }
        }
        if bucket_type.is_some() && bucket.is_none() {
            return Err(Problem::new(Code::MALFORMED, "the parameter `type` requires `bucket`"));
        }
        Ok(Self { bucket: bucket.map(|bucket| BucketName::new(bucket_type, bucket)), ..read })
    }
}

/// Base64 as it was meant: a plus that was not percent-encoded has become a blank.
pub(super) fn with_pluses(value: &[u8]) -> Vec<u8> {
    value.iter().map(|&byte| if byte == b' ' { b'+' } else { byte }).collect()
}

fn context(value: &[u8]) -> Result<Bytes, Problem> {
    BASE64_STANDARD
        .decode(with_pluses(value))
        .map(Bytes::from)
        .map_err(|_| Problem::new(Code::INVALID, "the context is not base64"))
}
