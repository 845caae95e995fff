//! Job: move objects out of a store and into it: as JSON Lines, and from a running Riak.
//! Knows: the engine, the JSON form of objects, and how a client reads from Riak.
//! Must not know: the control socket, commands, which store it is.

pub(crate) mod jsonl;
pub(crate) mod riak;

use crate::domain::datatype::limits::LimitError;
use crate::domain::object::ObjectError;
use crate::engine::EngineError;

/// The reason for a refusal, with the key of the configuration that it comes from.
fn with_setting(error: &EngineError) -> String {
    let key = match error {
        EngineError::Object(ObjectError::TooManySiblings(_)) => "siblings_max",
        EngineError::Object(ObjectError::TooLarge(_)) => "object_size_bytes_max",
        EngineError::KeyTooLarge { .. } | EngineError::BucketTooLarge { .. } => "key_size_bytes_max",
        EngineError::TooManyActors(_) => "context_actors_max",
        EngineError::UpdateLimit(LimitError::Elements { .. }) => "update_elements_max",
        EngineError::UpdateLimit(LimitError::Member { .. }) => "member_size_bytes_max",
        EngineError::UpdateLimit(LimitError::FieldName { .. }) => "field_name_size_bytes_max",
        EngineError::UpdateLimit(LimitError::Names { .. }) => "update_names_bytes_max",
        _ => return error.to_string(),
    };
    format!("{error}: see {key}")
}
