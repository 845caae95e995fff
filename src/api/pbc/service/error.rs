//! The texts of errors in Riak's protocol.

use bytes::Bytes;

use super::refusal::{AskedBy, Name, PbcRefusal, QueryFault, SearchTask};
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
pub(super) fn reply(refusal: &PbcRefusal) -> Reply {
    // The code is always 0, because clients parse errors with another code differently.
    Reply::Error(RpbErrorResp { errmsg: Bytes::from(text(refusal)), errcode: 0 })
}

/// Whether the connection is closed after the reply. This is so if the request was malformed
/// (`riak-behaviour.md#connections`), or if the client is not allowed to log in or its login has ended.
pub(super) fn closes(refusal: &PbcRefusal) -> bool {
    matches!(
        refusal,
        PbcRefusal::Message(MessageError::NotARequest { .. } | MessageError::Malformed { .. })
            | PbcRefusal::Defect(_)
            | PbcRefusal::LoginFailed { is_last: true }
            | PbcRefusal::NoAccess(NoAccess::NoUser(_) | NoAccess::Expired)
            | PbcRefusal::MapOperation(MapOpError::Malformed(_))
    ) || matches!(refusal, PbcRefusal::NoAccess(NoAccess::Denied(denied)) if denied.ends_login())
}

/// The text of an error.
pub(super) fn text(refusal: &PbcRefusal) -> String {
    match refusal {
        PbcRefusal::Message(MessageError::UnknownCode { code }) => format!("Unknown message code: {code}"),
        PbcRefusal::Message(error) => crashed(error),
        PbcRefusal::Defect(defect) => crashed(defect),
        PbcRefusal::MapOperation(MapOpError::Malformed(defect)) => crashed(defect),
        PbcRefusal::MapOperation(error) => error.to_string(),
        PbcRefusal::FrameTooLarge => "Invalid message packet, reason: invalid".into(),
        PbcRefusal::FrameOverLimit { .. }
        | PbcRefusal::TooManyElements { .. }
        | PbcRefusal::Busy(_)
        | PbcRefusal::Metadata(_)
        | PbcRefusal::ClientIdTooLarge { .. } => refusal.to_string(),
        PbcRefusal::SecurityOff => "Security not enabled; STARTTLS not allowed.".into(),
        PbcRefusal::TlsFirst => "Security is enabled, please STARTTLS first".into(),
        PbcRefusal::NoCertificate => "Security is enabled, but this server has no certificate for TLS".into(),
        PbcRefusal::LoginFirst => "Security is enabled, please authenticate first".into(),
        PbcRefusal::LoginFailed { .. } => "Authentication failed".into(),
        PbcRefusal::NoAccess(NoAccess::Unknown) => "all_nodes_down".into(),
        PbcRefusal::NoAccess(error) => error.to_string(),
        PbcRefusal::Links => "\"Link walking is deprecated in Riak 2.0 and is not compatible with security.\"".into(),
        PbcRefusal::EmptyName(Name::Type) => "Type cannot be zero-length".into(),
        PbcRefusal::EmptyName(Name::Bucket) => "Bucket cannot be zero-length".into(),
        PbcRefusal::EmptyName(Name::Key) => "Key cannot be zero-length".into(),
        PbcRefusal::Off(off) => off.to_string(),
        PbcRefusal::NoBucketType { bucket_type, asked_by } => no_bucket_type(bucket_type.as_ref(), *asked_by),
        PbcRefusal::Type(TypeError::Undefined | TypeError::NotActive) => "Invalid bucket properties: not_active".into(),
        PbcRefusal::Type(TypeError::Default) => "Invalid bucket properties: no_default_update".into(),
        PbcRefusal::Type(TypeError::Props(error)) => format!("Invalid bucket properties: {error}"),
        PbcRefusal::Type(TypeError::Store(error)) => store_error(error),
        PbcRefusal::CounterWithoutSiblings => "\"Counters require bucket property 'allow_mult=true'\"".into(),
        PbcRefusal::IdempotencyKey(error) => error.to_string(),
        PbcRefusal::Condition(text) => text.clone(),
        PbcRefusal::Stale => "failed".into(),
        PbcRefusal::CountersOnly => "\"non-counter operation on default bucket\"".into(),
        // Riak's text differs from that for a fetch.
        PbcRefusal::UpdateWithoutDataType => "Bucket datatype `undefined` is not a supported type".into(),
        PbcRefusal::Query(fault) => query(fault),
        // Riak also closes the connection, which helps nobody.
        PbcRefusal::Index(failure) => index_failure(failure),
        // In a single reply, a timeout has another text.
        PbcRefusal::StreamTimeout => "{error,timeout}".into(),
        PbcRefusal::Applied(refusal) => applied_but(&text(refusal)),
        PbcRefusal::Engine(error) => engine(error),
        PbcRefusal::Job(JobError::Sending(SendingError::NoSuchType(bucket_type))) => {
            no_bucket_type(Some(bucket_type), AskedBy::Bucket)
        }
        PbcRefusal::Job(error) => job_error::job(error),
        PbcRefusal::JobSearch(reason) => format!("Error sending inputs: {{error,{}}}", print::string(reason)),
        PbcRefusal::MissingQuery => "Missing query".into(),
        PbcRefusal::Search { task, name, error } => search(*task, name, error),
        // The connection stays open, unlike Riak's.
        PbcRefusal::Panicked(_) => crashed(&"internal_error"),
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
        EngineError::Object(error) => object(error),
        EngineError::Update(error) => update_error(error),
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
        EngineError::Props(error) => format!("Invalid bucket properties: {error}"),
        EngineError::Timeout => "timeout".into(),
        EngineError::Store(error) => store_error(error),
        _ => error.to_string(),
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
