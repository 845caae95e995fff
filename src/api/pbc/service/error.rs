//! The texts of errors in Riak's protocol.

use bytes::Bytes;

use super::refusal::{AskedBy, Name, QueryFault, Refusal, SearchTask};
use crate::api::pbc::message::generated::RpbErrorResp;
use crate::api::pbc::message::map_op::MapOpError;
use crate::api::pbc::message::{MessageError, Reply};
use crate::api::riak::search::error_text;
use crate::api::riak::{
    FAILURES_SHOWN_MAX, applied_but, index_failure, job_error, pattern_failure, store_error, update_error,
};
use crate::domain::index::IndexFailure;
use crate::domain::object::ObjectError;
use crate::domain::props::Hook;
use crate::engine::{EngineError, TypeError};
use crate::mapreduce::{JobError, SendingError};
use crate::search::SearchError;
use crate::security::NoAccess;
use crate::support::erlang::print::{self, atom, binary};

/// The reply for an error.
pub(super) fn reply(refusal: &Refusal) -> Reply {
    // The code is always 0, because clients parse errors with another code differently.
    Reply::Error(RpbErrorResp { errmsg: Bytes::from(text(refusal)), errcode: 0 })
}

/// Whether the connection is closed after the reply. This is so if the request was malformed
/// (`riak-behaviour.md#connections`), or if the client is not allowed to log in or its login has ended.
pub(super) fn closes(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::Message(MessageError::NotARequest { .. } | MessageError::Malformed { .. })
            | Refusal::Defect(_)
            | Refusal::LoginFailed { is_last: true }
            | Refusal::NoAccess(NoAccess::NoUser(_) | NoAccess::Expired)
            | Refusal::MapOperation(MapOpError::Malformed(_))
    ) || matches!(refusal, Refusal::NoAccess(NoAccess::Denied(denied)) if denied.ends_login())
}

/// The text of an error.
pub(super) fn text(refusal: &Refusal) -> String {
    match refusal {
        Refusal::Message(MessageError::UnknownCode { code }) => format!("Unknown message code: {code}"),
        Refusal::Message(error) => crashed(error),
        Refusal::Defect(defect) => crashed(defect),
        Refusal::MapOperation(MapOpError::Malformed(defect)) => crashed(defect),
        Refusal::MapOperation(error) => error.to_string(),
        Refusal::FrameTooLarge => "Invalid message packet, reason: invalid".into(),
        Refusal::FrameOverLimit { .. }
        | Refusal::TooManyElements { .. }
        | Refusal::Busy(_)
        | Refusal::Metadata(_)
        | Refusal::ClientIdTooLarge { .. } => refusal.to_string(),
        Refusal::SecurityOff => "Security not enabled; STARTTLS not allowed.".into(),
        Refusal::TlsFirst => "Security is enabled, please STARTTLS first".into(),
        Refusal::NoCertificate => "Security is enabled, but this server has no certificate for TLS".into(),
        Refusal::LoginFirst => "Security is enabled, please authenticate first".into(),
        Refusal::LoginFailed { .. } => "Authentication failed".into(),
        Refusal::NoAccess(NoAccess::Unknown) => "all_nodes_down".into(),
        Refusal::NoAccess(error) => error.to_string(),
        Refusal::Links => "\"Link walking is deprecated in Riak 2.0 and is not compatible with security.\"".into(),
        Refusal::EmptyName(Name::Type) => "Type cannot be zero-length".into(),
        Refusal::EmptyName(Name::Bucket) => "Bucket cannot be zero-length".into(),
        Refusal::EmptyName(Name::Key) => "Key cannot be zero-length".into(),
        Refusal::Off(off) => off.to_string(),
        Refusal::NoBucketType { bucket_type, asked_by } => no_bucket_type(bucket_type.as_ref(), *asked_by),
        Refusal::Type(TypeError::Undefined | TypeError::NotActive) => "Invalid bucket properties: not_active".into(),
        Refusal::Type(TypeError::Default) => "Invalid bucket properties: no_default_update".into(),
        Refusal::Type(TypeError::Props(error)) => format!("Invalid bucket properties: {error}"),
        Refusal::Type(TypeError::Store(error)) => store_error(error),
        Refusal::CounterWithoutSiblings => "\"Counters require bucket property 'allow_mult=true'\"".into(),
        Refusal::IdempotencyKey(error) => error.to_string(),
        Refusal::Condition(text) => text.clone(),
        Refusal::Stale => "failed".into(),
        Refusal::CountersOnly => "\"non-counter operation on default bucket\"".into(),
        // Riak's text differs from that for a fetch.
        Refusal::UpdateWithoutDataType => "Bucket datatype `undefined` is not a supported type".into(),
        Refusal::Query(fault) => query(fault),
        // Riak also closes the connection, which helps nobody.
        Refusal::Index(failure) => index_failure(failure),
        // In a single reply, a timeout has another text.
        Refusal::StreamTimeout => "{error,timeout}".into(),
        Refusal::Applied(refusal) => applied_but(&text(refusal)),
        Refusal::Engine(error) => engine(error),
        Refusal::Job(JobError::Sending(SendingError::NoSuchType(bucket_type))) => {
            no_bucket_type(Some(bucket_type), AskedBy::Bucket)
        }
        Refusal::Job(error) => job_error::job(error),
        Refusal::JobSearch(reason) => format!("Error sending inputs: {{error,{}}}", print::string(reason)),
        Refusal::MissingQuery => "Missing query".into(),
        Refusal::Search { task, name, error } => search(*task, name, error),
        // The connection stays open, unlike Riak's.
        Refusal::Panicked(_) => crashed(&"internal_error"),
    }
}

/// Riak's text after a request handler has crashed.
fn crashed(reason: &impl std::fmt::Display) -> String {
    format!("Error processing incoming message: error:{reason}")
}

fn no_bucket_type(bucket_type: Option<&Bytes>, asked_by: AskedBy) -> String {
    let bytes = bucket_type.map(|name| &name[..]).unwrap_or_default();
    match asked_by {
        AskedBy::Bucket => format!("No bucket-type named '{}'", print::text(bytes)),
        AskedBy::Type => format!("Invalid bucket type: {}", binary(bytes)),
        AskedBy::DataType if bucket_type.is_none() => "Error no bucket type `undefined`".into(),
        AskedBy::DataType => format!("Error no bucket type `{}`", binary(bytes)),
    }
}

fn search(task: SearchTask, name: &[u8], error: &SearchError) -> String {
    let reason = error_text(error, name);
    match (task, error) {
        (SearchTask::Find, SearchError::NoIndex | SearchError::NoSchema(_)) => "notfound".into(),
        (SearchTask::StoreSchema, _) => format!("Error storing schema {reason}\n"),
        (_, SearchError::Query(_)) => format!("Query unsuccessful check the logs. {reason}"),
        (_, SearchError::NoSchema(_)) => "Schema not found".into(),
        (_, SearchError::UnusableSchema(_)) => format!("Error creating index '{}': {reason}", print::text(name)),
        (_, SearchError::NotCreatedInTime(_)) => reason + "\n",
        _ => reason,
    }
}

fn query(fault: &QueryFault) -> String {
    match fault {
        QueryFault::NoValue => "Invalid equality query undefined".into(),
        QueryFault::NoBound { from, to } => {
            let bound = |bound: &Option<Bytes>| bound.as_ref().map_or("undefined".into(), |bound| binary(bound));
            format!("Invalid range query: {} -> {}", bound(from), bound(to))
        }
        QueryFault::Pattern { pattern, error } => pattern_failure(&binary(pattern), error),
        QueryFault::PatternOfIntegers => "Can not use term regular expression in integer query".into(),
        QueryFault::Continuation(token) => format!("{{invalid_continuation,{}}}", binary(token)),
        QueryFault::TooLarge => fault.to_string(),
    }
}

/// The text for a failed operation. For a missing bucket type it is that of get, put and delete; other requests have
/// their own.
fn engine(error: &EngineError) -> String {
    match error {
        EngineError::NoSuchType => "no_type".into(),
        EngineError::Quorum(error) => error.to_string(),
        EngineError::Object(error) => object(error),
        EngineError::Update(error) => update_error(error),
        EngineError::UpdateLimit(error) => error.to_string(),
        EngineError::BucketTooLarge { .. } => error.to_string(),
        EngineError::Context(_) => "invalid_context".into(),
        EngineError::TooManyActors(count) => format!("{{too_many_actors,{count}}}"),
        EngineError::Index(error) => match &error.0[..] {
            // Riak's check crashes in this case, whatever else is wrong.
            [IndexFailure::NoValue { .. }, ..] => {
                "{precommit_fail,{hook_crashed,{riak_index,parse_object_hook,error,function_clause}}}".into()
            }
            failures => {
                let failures: Vec<_> = failures.iter().take(FAILURES_SHOWN_MAX).map(index_failure).collect();
                format!("{{precommit_fail,[{}]}}", failures.join(","))
            }
        },
        EngineError::KeyTooLarge { .. } => "Error processing incoming message: {error,key_too_large}".into(),
        EngineError::Precommit(hook) => precommit(hook),
        EngineError::ConsistentUnavailable => "unavailable".into(),
        EngineError::MustAllowMult => "\"Bucket must be allow_mult=true\"".into(),
        EngineError::NoDataType => "`undefined` is not a supported type".into(),
        EngineError::DataTypeMismatch { operation, bucket } => {
            // The two blanks are Riak's.
            let (operation, bucket) = (operation.name(), bucket.name());
            format!("Operation type is `{operation}` but  bucket type is `{bucket}`.")
        }
        EngineError::ValueTooLarge => error.to_string(),
        EngineError::Props(error) => format!("Invalid bucket properties: {error}"),
        EngineError::LaterRelease { .. } => error.to_string(),
        EngineError::Timeout => "timeout".into(),
        EngineError::Store(error) => store_error(error),
        EngineError::Random(_) => error.to_string(),
    }
}

fn object(error: &ObjectError) -> String {
    match error {
        ObjectError::MatchFound => "match_found".into(),
        ObjectError::Modified => "modified".into(),
        ObjectError::NotFound => "notfound".into(),
        ObjectError::TooManySiblings(count) => format!("{{too_many_siblings,{count}}}"),
        ObjectError::TooLarge(bytes) => format!("{{too_large,{bytes}}}"),
    }
}

fn precommit(hook: &Hook) -> String {
    match hook {
        Hook::ModFun(hook) => {
            let (module, function) = (atom(&hook.module), atom(&hook.function));
            format!("{{precommit_fail,{{hook_crashed,{{{module},{function},error,undef}}}}}}")
        }
        Hook::Name(name) => {
            format!("{{precommit_fail,{{invalid_hook_def,{{struct,[{{<<\"name\">>,{}}}]}}}}}}", binary(name))
        }
    }
}
