//! The errors of `/v1` and of the console, as `application/problem+json` (RFC 9457).

use std::fmt::Display;

use hyper::{Method, StatusCode};
use serde_json::json;

use super::api::ApiError;
use super::error::HttpError;
use super::login::{CHALLENGE, NoLogin};
use super::response::{self, Response, set};
use crate::api::json::error::{Fault, OperationError};
use crate::api::json::shape::Mismatch;
use crate::api::riak::{FAILURES_SHOWN_MAX, Off, applied_but, props_reasons};
use crate::domain::datatype::UpdateError;
use crate::domain::datatype::condition::ConditionError;
use crate::domain::idempotency::KeyError;
use crate::domain::index::IndexFailure;
use crate::domain::key::quoted;
use crate::domain::object::ObjectError;
use crate::domain::part::PartError;
use crate::domain::precondition::Unmet;
use crate::engine::{EngineError, FeedError, InspectError, WatchError};
use crate::search::{IndexError, SearchError};
use crate::security::NoAccess;
use crate::support::receipt::{ErrorClass, StoreError};
use crate::support::telemetry::request::Severity;
use crate::support::telemetry::task::Panicked;

pub(super) const PROBLEM: &str = "application/problem+json";

/// The kind of a problem: its name for programs, and its status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Code(pub(super) &'static str, pub(super) StatusCode);

macro_rules! codes {
    ($($constant:ident $name:literal $status:ident;)*) => {
        impl Code {
            $(pub(super) const $constant: Self = Self($name, StatusCode::$status);)*
            pub(super) const ALL: &[Self] = &[$(Self::$constant),*];
        }
    };
}

codes! {
    MALFORMED "malformed" BAD_REQUEST;
    NO_LOGIN "no_login" UNAUTHORIZED;
    FORBIDDEN "forbidden" FORBIDDEN;
    DISABLED "disabled" FORBIDDEN;
    FOREIGN_ORIGIN "foreign_origin" FORBIDDEN;
    NO_SUCH_ROUTE "no_such_route" NOT_FOUND;
    NO_SUCH_TYPE "no_such_type" NOT_FOUND;
    NOT_FOUND "not_found" NOT_FOUND;
    NO_SUCH_INDEX "no_such_index" NOT_FOUND;
    NO_SUCH_FIELD "no_such_field" NOT_FOUND;
    NO_SUCH_MEMBER "no_such_member" NOT_FOUND;
    WRONG_METHOD "wrong_method" METHOD_NOT_ALLOWED;
    SLOW_BODY "slow_body" REQUEST_TIMEOUT;
    WRONG_TYPE "wrong_type" CONFLICT;
    NOT_PRESENT "not_present" CONFLICT;
    OUT_OF_SCOPE "out_of_scope" CONFLICT;
    CONFLICT "conflict" CONFLICT;
    DUPLICATE "duplicate" CONFLICT;
    NEEDS_INDEX "needs_index" CONFLICT;
    KEY_EXPIRED "idempotency_key_expired" CONFLICT;
    NO_FEED "no_feed" CONFLICT;
    GONE "gone" GONE;
    PRECONDITION_FAILED "precondition_failed" PRECONDITION_FAILED;
    OVER_LIMIT "over_limit" PAYLOAD_TOO_LARGE;
    NOT_JSON "not_json" UNSUPPORTED_MEDIA_TYPE;
    MISDIRECTED "misdirected" MISDIRECTED_REQUEST;
    INVALID "invalid" UNPROCESSABLE_ENTITY;
    KEY_REUSED "idempotency_key_reused" UNPROCESSABLE_ENTITY;
    TOO_LARGE "too_large" UNPROCESSABLE_ENTITY;
    SKIPPED "skipped" FAILED_DEPENDENCY;
    INSECURE "insecure" UPGRADE_REQUIRED;
    HEADERS_TOO_LARGE "headers_too_large" REQUEST_HEADER_FIELDS_TOO_LARGE;
    APPLIED "applied" INTERNAL_SERVER_ERROR;
    FAULT "fault" INTERNAL_SERVER_ERROR;
    UNAVAILABLE "unavailable" SERVICE_UNAVAILABLE;
    UNCERTAIN "uncertain" SERVICE_UNAVAILABLE;
}

/// What is known about a write and its earlier attempts.
#[derive(Clone, Copy, Debug, serde::Serialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    Refused,
    Applied,
    Unknown,
    KeyUsed,
}

impl Code {
    /// What the code shows about a write and its earlier attempts. `None` means only that this attempt wrote nothing.
    fn outcome(self) -> Option<Outcome> {
        match self {
            Self::PRECONDITION_FAILED
            | Self::NOT_PRESENT
            | Self::MALFORMED
            | Self::INVALID
            | Self::OVER_LIMIT
            | Self::WRONG_TYPE => Some(Outcome::Refused),
            Self::UNCERTAIN | Self::FAULT | Self::KEY_EXPIRED => Some(Outcome::Unknown),
            Self::APPLIED => Some(Outcome::Applied),
            Self::KEY_REUSED => Some(Outcome::KeyUsed),
            _ => None,
        }
    }
}

/// Why a request is refused.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{detail}")]
pub(super) struct Problem {
    code: Code,
    detail: String,
    severity: Severity,
    /// The methods of the path, if the request has another.
    allowed: Option<String>,
    /// The position in `require` of the condition that failed.
    condition: Option<usize>,
    /// The position of the write that made a transaction fail.
    entry: Option<usize>,
    outcome: Option<Outcome>,
}

impl Problem {
    pub(super) fn new(code: Code, detail: impl Display) -> Self {
        let (detail, outcome) = (detail.to_string(), code.outcome());
        Self { code, detail, severity: Severity::None, allowed: None, condition: None, entry: None, outcome }
    }

    /// The same problem, for a refusal that is stored under the idempotency key if the write has `final=true`.
    pub(super) fn into_final(self) -> Self {
        Self { outcome: Some(Outcome::Refused), ..self }
    }

    pub(super) fn no_such_route() -> Self {
        Self::new(Code::NO_SUCH_ROUTE, "no route matches this path: see /v1/openapi.json for the available routes")
    }

    pub(super) fn wrong_method<'a>(allowed: impl IntoIterator<Item = &'a Method>) -> Self {
        let allowed = allowed.into_iter().map(Method::as_str).collect::<Vec<_>>().join(", ");
        let problem = Self::new(Code::WRONG_METHOD, format_args!("method not allowed: this path supports {allowed}"));
        Self { allowed: Some(allowed), ..problem }
    }

    /// The same problem, for a request whose write was applied.
    pub(super) fn after_write(&self) -> Self {
        Self::new(Code::APPLIED, applied_but(&self.detail))
    }

    /// The same problem, for a write of a transaction.
    pub(super) fn in_entry(self, index: usize) -> Self {
        Self { entry: Some(index), detail: format!("writes[{index}]: {}", self.detail), ..self }
    }

    pub(super) fn code(&self) -> Code {
        self.code
    }

    pub(super) fn status(&self) -> StatusCode {
        self.code.1
    }

    /// The JSON text, in one line.
    pub(super) fn json(&self) -> String {
        let Code(code, status) = self.code;
        let mut json = json!({ "title": status.canonical_reason(), "status": status.as_u16(), "code": code, "detail": self.detail });
        if let Some(outcome) = self.outcome {
            json["outcome"] = json!(outcome);
        }
        if let Some(index) = self.condition {
            json["condition"] = index.into();
        }
        if let Some(index) = self.entry {
            json["entry"] = index.into();
        }
        json.to_string()
    }

    fn of_engine(error: &EngineError) -> Self {
        let code = match error.class() {
            _ if matches!(error, EngineError::KeyExpired) => Code::KEY_EXPIRED,
            ErrorClass::Invalid => Code::INVALID,
            ErrorClass::NoSuchType => Code::NO_SUCH_TYPE,
            ErrorClass::WrongType => Code::WRONG_TYPE,
            ErrorClass::NotPresent => Code::NOT_PRESENT,
            ErrorClass::ResponseTooLarge => Code::TOO_LARGE,
            ErrorClass::Fault => Code::FAULT,
            ErrorClass::KeyReused => Code::KEY_REUSED,
            ErrorClass::Conflict => Code::CONFLICT,
            ErrorClass::Duplicate => Code::DUPLICATE,
            ErrorClass::NeedsIndex => Code::NEEDS_INDEX,
            ErrorClass::OverLimit => Code::OVER_LIMIT,
            ErrorClass::Unavailable => Code::UNAVAILABLE,
            ErrorClass::Uncertain => Code::UNCERTAIN,
        };
        let detail = match error {
            EngineError::Update(UpdateError::MemberNotPresent(member)) => {
                format!("the set has no member `{}`", quoted(member))
            }
            EngineError::Update(UpdateError::FieldNotPresent(field)) => {
                format!("the map has no such field `{}`", quoted(&field.name))
            }
            EngineError::Index(error) => {
                error.0.iter().take(FAILURES_SHOWN_MAX).map(index_reason).collect::<Vec<_>>().join("; ")
            }
            EngineError::ValueTooLarge => format!("{error}: read the object in parts"),
            EngineError::Props(error) => props_reasons(error).join("; "),
            _ => error.with_setting(),
        };
        let problem = Self { severity: error.severity(), ..Self::new(code, detail) };
        match error {
            EngineError::KeyInDoubt => Self { outcome: Some(Outcome::Unknown), ..problem },
            _ if error.is_final_refusal() => problem.into_final(),
            _ => problem,
        }
    }
}

impl ApiError for Problem {
    fn of_receipt(failure: StoreError) -> Self {
        Self::new(Code::UNCERTAIN, failure)
    }

    fn severity(&self) -> Severity {
        self.severity
    }

    fn response(&self, is_applied: bool) -> Response {
        if is_applied {
            return self.after_write().response(false);
        }
        let mut response = response::with_body(self.code.1, PROBLEM, bytes::Bytes::from(self.json() + "\n"));
        if let Some(allowed) = &self.allowed {
            set(response.headers_mut(), "allow", allowed.clone());
        }
        if self.code == Code::NO_LOGIN {
            set(response.headers_mut(), "www-authenticate", CHALLENGE);
        }
        response
    }
}

impl From<EngineError> for Problem {
    fn from(error: EngineError) -> Self {
        Self::of_engine(&error)
    }
}

impl From<SearchError> for Problem {
    fn from(error: SearchError) -> Self {
        let code = match &error {
            SearchError::Engine(error) => return Self::of_engine(error),
            SearchError::NoIndex => Code::NO_SUCH_INDEX,
            SearchError::Attached(buckets) => {
                let shown = buckets.iter().take(FAILURES_SHOWN_MAX);
                let names: Vec<_> =
                    shown.map(|name| format!("{}/{}", quoted(&name.bucket_type), quoted(&name.bucket))).collect();
                let advice = "set search_index to \"_dont_index_\" on";
                return Self::new(Code::CONFLICT, format_args!("{error}: {advice} {}", names.join(", ")));
            }
            SearchError::Limit(_) => Code::OVER_LIMIT,
            SearchError::NotCreatedInTime(_) => Code::UNCERTAIN,
            SearchError::Unavailable(_) | SearchError::Query(IndexError::TooSlow) => Code::UNAVAILABLE,
            SearchError::Query(IndexError::TooLarge(_)) => Code::TOO_LARGE,
            SearchError::Query(IndexError::Query(error)) => return Self::new(Code::INVALID, error.without_class()),
            _ => Code::INVALID,
        };
        Self { severity: error.severity(), ..Self::new(code, &error) }
    }
}

impl From<Unmet> for Problem {
    fn from(unmet: Unmet) -> Self {
        let detail = match unmet {
            Unmet::Condition(failed) => {
                return Self { condition: Some(failed.index), ..Self::new(Code::PRECONDITION_FAILED, &failed) };
            }
            Unmet::EditedExpiry => {
                let detail = "`expires_at` is read-only, and differs from the expiry time of the stored map: omit it. To set \
                              a deadline, assign the register that expire_at_field names";
                return Self::new(Code::INVALID, detail);
            }
            Unmet::DottedName(name) => return Self::new(Code::INVALID, name),
            Unmet::ForeignContext => {
                let detail = "nothing was written, because the context is not from a read of this object";
                return Self::new(Code::INVALID, detail);
            }
            Unmet::Stale => return EngineError::from(ObjectError::Modified).into(),
            Unmet::OtherTtl => "the bucket's TTL has changed since the read, or the read-only `expires_at` was edited",
            Unmet::Changed | Unmet::Missing(_) => "the object has changed or does not exist",
            Unmet::Matches(_) | Unmet::Unchanged(_) => "the object exists and matches If-None-Match",
        };
        Self::new(Code::PRECONDITION_FAILED, format_args!("precondition failed: {detail}"))
    }
}

impl From<KeyError> for Problem {
    fn from(error: KeyError) -> Self {
        Self::new(Code::MALFORMED, error)
    }
}

impl From<IndexFailure> for Problem {
    fn from(failure: IndexFailure) -> Self {
        Self::new(Code::INVALID, index_reason(&failure))
    }
}

impl From<Mismatch> for Problem {
    fn from(error: Mismatch) -> Self {
        Self::new(Code::INVALID, format_args!("invalid request body: {error}"))
    }
}

impl From<InspectError> for Problem {
    fn from(error: InspectError) -> Self {
        match error {
            InspectError::Engine(error) => error.into(),
            InspectError::NotFound => {
                Self::new(Code::NOT_FOUND, "this key does not contain a counter, set, map or hll")
            }
            InspectError::NoSuchField => Self::new(Code::NO_SUCH_FIELD, error),
            InspectError::NotAMap | InspectError::NotASet | InspectError::NotACollection | InspectError::Siblings => {
                Self::new(Code::WRONG_TYPE, error)
            }
        }
    }
}

impl From<WatchError> for Problem {
    fn from(error: WatchError) -> Self {
        match &error {
            WatchError::Engine(error) => Self::of_engine(error),
            WatchError::Crowded => Self { severity: Severity::Limit, ..Self::new(Code::UNAVAILABLE, error) },
            WatchError::Ended => Self::new(Code::FAULT, error),
        }
    }
}

impl From<FeedError> for Problem {
    fn from(error: FeedError) -> Self {
        match error {
            FeedError::Engine(error) => error.into(),
            FeedError::Off => Self::new(Code::NO_FEED, error),
            FeedError::Gone(_) => Self::new(Code::GONE, error),
        }
    }
}

impl From<PartError> for Problem {
    fn from(error: PartError) -> Self {
        match error {
            PartError::Foreign => Self::new(Code::INVALID, error),
            PartError::NotShown(_) => Self::new(
                Code::OUT_OF_SCOPE,
                format_args!(
                    "{error}: read the object through its /members or /value endpoint, then retry with the context \
                     from that response"
                ),
            ),
        }
    }
}

impl From<OperationError> for Problem {
    fn from(error: OperationError) -> Self {
        match &error.fault {
            Fault::Syntax(_) => Self::new(Code::MALFORMED, format_args!("the body {}", error.fault)),
            Fault::TooMany(_) => Self::new(Code::OVER_LIMIT, format_args!("the body {}", error.fault)),
            Fault::Invalid { kind: "object", reason, .. } => {
                Self::new(Code::INVALID, format_args!("invalid request body: {reason}"))
            }
            Fault::Condition(ConditionError::OverLimit) => Self::new(Code::OVER_LIMIT, error.fault),
            Fault::Context | Fault::Condition(_) | Fault::ConditionShape(_) => Self::new(Code::INVALID, error.fault),
            Fault::FieldName(_) => Self::new(
                Code::INVALID,
                format_args!("{error}: to use names without suffixes, add document=true to the URL"),
            ),
            _ => Self::new(Code::INVALID, error),
        }
    }
}

impl From<HttpError> for Problem {
    fn from(error: HttpError) -> Self {
        let code = match error {
            HttpError::Misdirected => Code::MISDIRECTED,
            HttpError::Stranger => Code::FOREIGN_ORIGIN,
            HttpError::HeadTooLarge { .. } => Code::HEADERS_TOO_LARGE,
            HttpError::BodyTooLarge { .. } => Code::OVER_LIMIT,
            HttpError::BodyTimeout => Code::SLOW_BODY,
            HttpError::Body(_) | HttpError::Checksum | HttpError::Utf16 => Code::MALFORMED,
        };
        Self::new(code, error)
    }
}

impl From<NoLogin> for Problem {
    fn from(error: NoLogin) -> Self {
        match error {
            NoLogin::Insecure => {
                Self::new(Code::INSECURE, "authentication is required and is only available over HTTPS")
            }
            NoLogin::Refused => Self::new(Code::NO_LOGIN, "credentials are missing or invalid"),
        }
    }
}

impl From<NoAccess> for Problem {
    fn from(error: NoAccess) -> Self {
        Self::new(if error == NoAccess::Unknown { Code::UNAVAILABLE } else { Code::FORBIDDEN }, error)
    }
}

impl From<Off> for Problem {
    fn from(error: Off) -> Self {
        Self::new(Code::DISABLED, error)
    }
}

impl From<Panicked> for Problem {
    fn from(error: Panicked) -> Self {
        Self { severity: Severity::Fault, ..Self::new(Code::FAULT, error) }
    }
}

fn index_reason(failure: &IndexFailure) -> String {
    match failure {
        IndexFailure::UnknownType { name } => format!("the index `{}` must end in _bin or _int", quoted(name)),
        IndexFailure::NoValue { name } | IndexFailure::Parsing { name, .. } => {
            format!("invalid value for the index `{}`", quoted(name))
        }
    }
}

#[cfg(test)]
#[test]
fn a_retry_whose_key_is_in_doubt_has_an_unknown_outcome() {
    let problem: serde_json::Value = serde_json::from_str(&Problem::from(EngineError::KeyInDoubt).json()).unwrap();
    assert_eq!(json!([problem["code"], problem["outcome"]]), json!(["conflict", "unknown"]));
}
