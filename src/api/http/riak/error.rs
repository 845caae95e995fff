//! The reasons to refuse a request, each with Riak's status and text. Only this module maps errors to HTTP answers.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use hyper::header::{ALLOW, HeaderValue};
use hyper::{Method, StatusCode};
use thiserror::Error;

use super::json::{self as riak_json, NotText};
use crate::api::http::api::ApiError;
use crate::api::http::error::HttpError;
use crate::api::http::login::CHALLENGE;
use crate::api::http::response::{self, HEADERS_MAX, Response, set};
use crate::api::riak::{
    FAILURES_SHOWN_MAX, NotStarted, Off, applied_but, job_error, metadata_limit, riak_text, update_error,
};
use crate::domain::datatype::DataType;
use crate::domain::datatype::limits::LimitError;
use crate::domain::index::IndexFailure;
use crate::domain::object::ObjectError;
use crate::domain::props::{PropsError, Reason};
use crate::domain::quorum::QuorumError;
use crate::engine::{EngineError, TypeError};
use crate::mapreduce::{Busy, JobError};
use crate::search::{IndexError, SearchError};
use crate::security::NoAccess;
use crate::support::erlang::Term;
use crate::support::erlang::json;
use crate::support::receipt::{ErrorClass, StoreError};
use crate::support::telemetry::request::Severity;
use crate::support::telemetry::task::Panicked;

/// The reason to refuse a request. Some of Riak's texts end with a line break.
#[derive(Debug, Error)]
pub(in crate::api::http) enum HttpRefusal {
    #[error("No resource exists at this path.\n")]
    NoResource,
    #[error("Unknown HTTP method.\n")]
    UnknownMethod,
    #[error("Ombak does not support {0}, so this request has done nothing.\n")]
    Unsupported(&'static str),
    #[error("This method is not allowed for this path.\n")]
    Method(&'static [Method]),
    /// The request is malformed. The text has the reason.
    #[error("{0}")]
    Malformed(Cow<'static, str>),
    #[error("{0}\n")]
    Http(#[from] HttpError),
    #[error(transparent)]
    Off(#[from] Off),
    /// The client accepts no form of the answer.
    #[error("No available response format matches the request's Accept headers.\n")]
    NotAcceptable,
    #[error("{0}")]
    ContentType(Cow<'static, str>),
    #[error("Precondition failed.\n")]
    Precondition,
    /// A write to a strongly consistent bucket lacks the current vclock.
    #[error("failed")]
    Stale,
    /// The client already has the current value. This has the entity tag, if there is one.
    #[error("not modified")]
    NotModified(Option<Bytes>),
    /// The object does not exist. If it was deleted, this has its vclock.
    #[error("not found\n")]
    NotFound(Option<Bytes>),
    /// Clients must log in, which needs TLS.
    #[error("Security is enabled and Riak does not accept credentials over HTTP. Try HTTPS instead.")]
    Insecure,
    #[error("Invalid user name or password.\n")]
    NoLogin,
    #[error(transparent)]
    NoAccess(#[from] NoAccess),
    /// The data type has no value.
    #[error("notfound")]
    NoValue(DataType),
    /// The default bucket type has only counters of Riak 1.4, which have another URL.
    #[error("Counters in the default bucket-type should use the legacy URL\n")]
    Moved(String),
    /// There is no resource of this name.
    #[error("{0}")]
    Missing(Cow<'static, str>),
    /// The data type does not exist, or the bucket has none.
    #[error("{0}")]
    Forbidden(&'static str),
    #[error("Counters require bucket property 'allow_mult=true'")]
    CounterWithoutSiblings,
    /// The metadata of a put exceeds a limit.
    #[error("{}\n", metadata_limit(*.0))]
    Metadata(LimitError),
    /// The properties of a bucket or a type cannot be set.
    #[error(transparent)]
    Props(#[from] PropsError),
    #[error(transparent)]
    Type(#[from] TypeError),
    #[error("the response exceeds the size limit\n")]
    AnswerTooLarge,
    #[error("{0}\n")]
    NotText(#[from] NotText),
    #[error(
        "The response would need more than {HEADERS_MAX} metadata and index headers, which is too many: read the \
         object with Protocol Buffers instead.\n"
    )]
    TooManyHeaders,
    /// The quorums of a request are impossible. For a write, the answer has the media type of the written object.
    #[error("Specified w/dw/pw/node_confirms values invalid for bucket n value of {n_val}\n")]
    Quorum { n_val: u32, media_type: Option<Bytes> },
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Job(#[from] JobError),
    #[error("{0}\n")]
    Busy(#[from] Busy),
    /// The search that is the input of a job has failed.
    #[error("{0}")]
    JobSearch(String),
    /// A request of search has failed. Each resource has its own body for that.
    #[error("{error}")]
    Search { error: Box<SearchError>, body: Bytes },
    /// No extractor can read the value.
    #[error("{0}\n")]
    Extract(String),
    #[error("The search fields extracted from this value would exceed the limit of {bytes_max} bytes.\n")]
    ExtractTooLarge { bytes_max: usize },
    #[error("cannot encode the metrics: {0}\n")]
    Metrics(String),
    #[error("{0}\n")]
    Panicked(#[from] Panicked),
}

impl HttpRefusal {
    pub(super) fn malformed(text: impl Into<Cow<'static, str>>) -> Self {
        Self::Malformed(text.into())
    }

    pub(super) fn of_search(error: SearchError, body: impl Into<Bytes>) -> Self {
        match error {
            SearchError::Engine(error) => error.into(),
            error => Self::Search { error: Box::new(error), body: body.into() },
        }
    }

    /// The refusal for a failed operation on an object.
    pub(super) fn of_object(error: EngineError, media_type: Option<&Bytes>) -> Self {
        match error {
            EngineError::Quorum(QuorumError::NVal(n_val)) => Self::Quorum { n_val, media_type: media_type.cloned() },
            EngineError::UpdateLimit(limit) => Self::Metadata(limit),
            other => other.into(),
        }
    }
}

impl From<NotStarted> for HttpRefusal {
    fn from(error: NotStarted) -> Self {
        match error {
            NotStarted::Job(error) => error.into(),
            NotStarted::Busy(busy) => busy.into(),
            NotStarted::Search(reason) => Self::JobSearch(reason),
        }
    }
}

impl ApiError for HttpRefusal {
    fn response(&self, is_applied: bool) -> Response {
        if !is_applied {
            return response(self);
        }
        let text = applied_but(self.to_string().trim_end());
        response::text(StatusCode::INTERNAL_SERVER_ERROR, format!("Error:\n{text}\n"))
    }

    fn severity(&self) -> Severity {
        match self {
            Self::Panicked(_) | Self::Metrics(_) | Self::Job(JobError::Interrupted) => Severity::Fault,
            Self::Engine(error) => error.severity(),
            Self::Type(TypeError::Store(error)) => error.severity(),
            Self::Busy(_) => Severity::Limit,
            Self::Search { error, .. } => error.severity(),
            _ => Severity::None,
        }
    }
}

/// The answer for a refusal.
fn response(refusal: &HttpRefusal) -> Response {
    let (status, text) = match refusal {
        HttpRefusal::Engine(error) => engine(error),
        HttpRefusal::Job(error) => return job(error),
        HttpRefusal::JobSearch(reason) => return response::json(status(refusal), riak_json::error(reason)),
        HttpRefusal::Search { body, .. } => return response::text(status(refusal), body.clone()),
        HttpRefusal::Props(error) => return response::json(StatusCode::BAD_REQUEST, props(error)),
        HttpRefusal::Type(error) => return type_error(error),
        HttpRefusal::NoValue(data_type) => {
            let members = [("type", &data_type.name().into()), ("error", &refusal.to_string().into())];
            return response::json(StatusCode::NOT_FOUND, riak_json::object(members));
        }
        other => (status(other), other.to_string()),
    };
    let mut response = match refusal {
        HttpRefusal::NotModified(_) | HttpRefusal::Stale => response::empty(status),
        _ => response::text(status, text),
    };
    let headers = response.headers_mut();
    match refusal {
        HttpRefusal::Method(allowed) => {
            let names: Vec<_> = allowed.iter().map(Method::as_str).collect();
            headers.extend(HeaderValue::from_str(&names.join(", ")).ok().map(|names| (ALLOW, names)));
        }
        HttpRefusal::NoLogin => {
            headers.insert("www-authenticate", HeaderValue::from_static(CHALLENGE));
        }
        HttpRefusal::Moved(location) => set(headers, "location", location.clone()),
        HttpRefusal::Quorum { media_type, .. } => match media_type {
            Some(media_type) => set(headers, "content-type", media_type.clone()),
            None => drop(headers.remove("content-type")),
        },
        HttpRefusal::NotModified(Some(tag)) => response::set_tag(headers, tag),
        HttpRefusal::NotFound(Some(vclock)) => {
            headers.insert("x-riak-deleted", HeaderValue::from_static("true"));
            set(headers, "x-riak-vclock", BASE64_STANDARD.encode(vclock));
        }
        _ => {}
    }
    response
}

fn status(refusal: &HttpRefusal) -> StatusCode {
    match refusal {
        HttpRefusal::Insecure => StatusCode::UPGRADE_REQUIRED,
        HttpRefusal::NoLogin => StatusCode::UNAUTHORIZED,
        HttpRefusal::Moved(_) => StatusCode::MOVED_PERMANENTLY,
        HttpRefusal::NoResource | HttpRefusal::NotFound(_) | HttpRefusal::NoValue(_) | HttpRefusal::Missing(_) => {
            StatusCode::NOT_FOUND
        }
        HttpRefusal::UnknownMethod | HttpRefusal::Unsupported(_) => StatusCode::NOT_IMPLEMENTED,
        HttpRefusal::Method(_) => StatusCode::METHOD_NOT_ALLOWED,
        HttpRefusal::Malformed(_) | HttpRefusal::Quorum { .. } => StatusCode::BAD_REQUEST,
        HttpRefusal::Http(error) => error.status(),
        HttpRefusal::NoAccess(NoAccess::Unknown) | HttpRefusal::Busy(_) => StatusCode::SERVICE_UNAVAILABLE,
        HttpRefusal::NoAccess(_) | HttpRefusal::Off(_) | HttpRefusal::Forbidden(_) => StatusCode::FORBIDDEN,
        HttpRefusal::NotAcceptable => StatusCode::NOT_ACCEPTABLE,
        HttpRefusal::ContentType(_) => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        HttpRefusal::Precondition | HttpRefusal::Stale => StatusCode::PRECONDITION_FAILED,
        HttpRefusal::NotModified(_) => StatusCode::NOT_MODIFIED,
        HttpRefusal::CounterWithoutSiblings => StatusCode::CONFLICT,
        HttpRefusal::Metadata(_) | HttpRefusal::ExtractTooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
        HttpRefusal::Search { error, .. } => search_status(error),
        HttpRefusal::Props(_)
        | HttpRefusal::JobSearch(_)
        | HttpRefusal::Extract(_)
        | HttpRefusal::Type(_)
        | HttpRefusal::AnswerTooLarge
        | HttpRefusal::NotText(_)
        | HttpRefusal::TooManyHeaders
        | HttpRefusal::Engine(_)
        | HttpRefusal::Job(_)
        | HttpRefusal::Metrics(_)
        | HttpRefusal::Panicked(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

pub(super) fn search_status(error: &SearchError) -> StatusCode {
    match error {
        SearchError::NoIndex => StatusCode::NOT_FOUND,
        SearchError::Attached(_) => StatusCode::CONFLICT,
        SearchError::NotCreatedInTime(_) => StatusCode::ACCEPTED,
        SearchError::Unavailable(_) | SearchError::Engine(_) | SearchError::Query(IndexError::TooSlow) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        _ => StatusCode::BAD_REQUEST,
    }
}

/// The status and text of a failed operation on an object.
fn engine(error: &EngineError) -> (StatusCode, String) {
    let other = |status, reason: String| (status, format!("Error:\n{reason}\n"));
    match error {
        EngineError::Quorum(QuorumError::NVal(n_val)) => {
            (StatusCode::BAD_REQUEST, HttpRefusal::Quorum { n_val: *n_val, media_type: None }.to_string())
        }
        EngineError::Quorum(QuorumError::NodeConfirms { want }) => {
            (StatusCode::SERVICE_UNAVAILABLE, format!("node_confirms-value unsatisfied: 1/{want}\n"))
        }
        EngineError::Quorum(error @ QuorumError::InsufficientNodes { .. }) => {
            other(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
        }
        EngineError::Object(ObjectError::MatchFound) => (StatusCode::PRECONDITION_FAILED, format!("{error}\n")),
        EngineError::Object(ObjectError::Modified | ObjectError::NotFound) => {
            (StatusCode::CONFLICT, format!("{error}\n"))
        }
        EngineError::Object(ObjectError::TooLarge(bytes)) => {
            other(StatusCode::PAYLOAD_TOO_LARGE, format!("{{too_large,{bytes}}}"))
        }
        EngineError::Object(ObjectError::TooManySiblings(count)) => {
            other(StatusCode::INTERNAL_SERVER_ERROR, format!("{{too_many_siblings,{count}}}"))
        }
        EngineError::Update(error) => other(StatusCode::INTERNAL_SERVER_ERROR, update_error(error)),
        EngineError::Index(error) => (StatusCode::BAD_REQUEST, index_entries(&error.0)),
        EngineError::KeyTooLarge { .. } | EngineError::BucketTooLarge { .. } => {
            (StatusCode::BAD_REQUEST, format!("{error}\n"))
        }
        EngineError::Precommit(_) => (StatusCode::FORBIDDEN, format!("{error}\n")),
        EngineError::MustAllowMult => (StatusCode::FORBIDDEN, "Bucket must be allow_mult=true\n".into()),
        EngineError::NoDataType => {
            (StatusCode::FORBIDDEN, "Bucket datatype 'undefined' is not a supported type.\n".into())
        }
        EngineError::NoSuchType => (StatusCode::NOT_FOUND, "Unknown bucket type\n".into()),
        EngineError::Timeout => (StatusCode::SERVICE_UNAVAILABLE, TIMED_OUT.into()),
        EngineError::Store(StoreError::Incomparable { .. }) => (StatusCode::CONFLICT, format!("{error}\n")),
        EngineError::Store(error) => store(error),
        EngineError::ConsistentUnavailable => other(StatusCode::INTERNAL_SERVER_ERROR, "unavailable".into()),
        EngineError::DataTypeMismatch { .. }
        | EngineError::ValueTooLarge
        | EngineError::Props(_)
        | EngineError::LaterRelease { .. }
        | EngineError::Random(_) => other(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        _ => (status_of(error.class()), format!("{error}\n")),
    }
}

const TIMED_OUT: &str = "request timed out\n";

/// The status and text of a failure of the store.
fn store(error: &StoreError) -> (StatusCode, String) {
    let text = match error {
        StoreError::Unanswered { .. } => TIMED_OUT.into(),
        StoreError::Shortfall { quorum, wanted, had } => {
            format!("{}-value unsatisfied: {had}/{wanted}\n", quorum.to_string().to_uppercase())
        }
        _ => riak_text(error).map_or_else(|| format!("{error}\n"), |text| format!("Error:\n{text}\n")),
    };
    (status_of(error.class()), text)
}

fn status_of(class: ErrorClass) -> StatusCode {
    match class {
        ErrorClass::Invalid => StatusCode::BAD_REQUEST,
        ErrorClass::NoSuchType => StatusCode::NOT_FOUND,
        ErrorClass::KeyReused => StatusCode::UNPROCESSABLE_ENTITY,
        ErrorClass::Conflict | ErrorClass::NotPresent | ErrorClass::Duplicate | ErrorClass::NeedsIndex => {
            StatusCode::CONFLICT
        }
        ErrorClass::OverLimit => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorClass::WrongType | ErrorClass::ResponseTooLarge | ErrorClass::Fault => StatusCode::INTERNAL_SERVER_ERROR,
        ErrorClass::Unavailable | ErrorClass::Uncertain => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// The invalid index entries, one per line.
pub(super) fn index_entries(failures: &[IndexFailure]) -> String {
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    let line = |failure: &IndexFailure| match failure {
        IndexFailure::UnknownType { name } => format!("Unknown field type for field: '{}'.\n", text(name)),
        IndexFailure::NoValue { name } => format!("Could not parse field '{}', value ''.\n", text(name)),
        IndexFailure::Parsing { name, value } => {
            format!("Could not parse field '{}', value '{}'.\n", text(name), text(value))
        }
    };
    failures.iter().take(FAILURES_SHOWN_MAX).map(line).collect()
}

/// The refused properties, each with its reason.
fn props(error: &PropsError) -> String {
    let member = |error: &crate::domain::props::PropertyError| {
        let reason = match &error.reason {
            Reason::Atom(word) => *word,
            Reason::Text(text) => text,
        };
        Term::Tuple(vec![Term::binary(error.property.as_bytes()), Term::binary(reason.as_bytes())])
    };
    // All parts are text, so this does not fail.
    json::render_list(&error.0.iter().map(member).collect::<Vec<_>>()).unwrap_or_default()
}

fn type_error(error: &TypeError) -> Response {
    let word = match error {
        TypeError::Props(error) => return response::json(StatusCode::BAD_REQUEST, props(error)),
        TypeError::Store(error) => {
            let (status, text) = store(error);
            return response::text(status, text);
        }
        TypeError::Undefined | TypeError::NotActive => r#""not_active""#,
        TypeError::Default => r#""no_default_update""#,
    };
    response::json(StatusCode::BAD_REQUEST, word)
}

/// The answer for a job that is invalid or has failed.
fn job(error: &JobError) -> Response {
    let text = |text: String| response::text(StatusCode::BAD_REQUEST, text);
    let of_field =
        |field: &str, reason: &str| text(format!("An error occurred parsing the \"{field}\" field.\n{reason}"));
    match error {
        JobError::InvalidJson(error) => {
            text(format!("The POST body was not valid JSON.\nThe error from the parser was:\n{error}\n"))
        }
        JobError::NotAnObject => text("The POST body was not a JSON object.\n".into()),
        JobError::MissingField => text("The post body was missing the \"inputs\" or \"query\" field.\n".into()),
        JobError::Inputs(error) => of_field("inputs", &job_error::inputs(error).text),
        JobError::Query(error) => of_field("query", &job_error::query(error).text),
        JobError::Phase { phase, reason } => {
            let reason = job_error::phase_refusal(reason, phase.caller);
            response::json(StatusCode::BAD_REQUEST, failure_of_phase(phase.index, &reason))
        }
        JobError::ErlangSource => {
            // The Python client looks for the first word.
            response::json(StatusCode::BAD_REQUEST, failure_of_phase(0, &format!("worker_startup_failed: {error}")))
        }
        other => response::json(StatusCode::INTERNAL_SERVER_ERROR, job_failure(other)),
    }
}

/// The error of a job that failed while it ran, as a JSON object.
pub(super) fn job_failure(error: &JobError) -> Vec<u8> {
    match error {
        JobError::Failed(failure) => job_error::failed(failure).into(),
        JobError::Sending(error) => riak_json::error(job_error::sending(error)),
        other => riak_json::error(other.to_string()),
    }
}

fn failure_of_phase(phase: usize, reason: &str) -> Vec<u8> {
    riak_json::object([("phase", &phase.into()), ("error", &reason.into())])
}

#[cfg(test)]
#[test]
fn failures_of_replicas_have_the_words_of_riak() {
    use crate::support::receipt::QuorumName;

    let unmet = |quorum| StoreError::Shortfall { quorum, wanted: 3, had: 2 };
    for (error, status, text) in [
        (unmet(QuorumName::Pr), 503, "PR-value unsatisfied: 2/3\n"),
        (unmet(QuorumName::Dw), 503, "DW-value unsatisfied: 2/3\n"),
        (StoreError::NotGranted, 503, "Error:\nall_nodes_down\n"),
        (StoreError::Unanswered { wanted: 1, had: 0 }, 503, "request timed out\n"),
        (StoreError::TooLarge { size_bytes_max: 9 }, 413, "Error:\n{too_large,9}\n"),
    ] {
        let (found, told) = engine(&error.into());
        assert_eq!((found.as_u16(), &told[..]), (status, text));
    }
    let timed_out = || EngineError::Store(StoreError::Unanswered { wanted: 1, had: 0 });
    assert_eq!(crate::api::riak::stream_error(&timed_out()), "timeout");
    let failed = JobError::Sending(crate::mapreduce::SendingError::Engine(timed_out()));
    assert_eq!(job_failure(&failed), br#"{"error":"{error,timeout}"}"#);
}

#[test]
fn a_search_timeout_has_a_retryable_status() {
    assert_eq!(search_status(&SearchError::Query(IndexError::TooSlow)), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(search_status(&SearchError::Query(IndexError::TooLarge(1))), StatusCode::BAD_REQUEST);
}
