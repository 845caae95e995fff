//! Writes JSON as Riak does: in ASCII, and with the members of objects in the order in which they are given.

use serde_json::Value;

use crate::api::json::text::{push_ascii, push_list};

/// Some bytes are not UTF-8, so Riak's JSON has no form for them.
#[derive(Debug, thiserror::Error)]
#[error("this API cannot return a name or value that is not UTF-8: use the /v1 API or Protocol Buffers instead")]
pub(in crate::api::http) struct NotText;

impl From<std::str::Utf8Error> for NotText {
    fn from(_: std::str::Utf8Error) -> Self {
        Self
    }
}

/// An object with these members.
pub(super) fn object<'a>(members: impl IntoIterator<Item = (&'a str, &'a Value)>) -> Vec<u8> {
    let mut out = Vec::new();
    push_object(&mut out, members);
    out
}

/// The object that tells of an error.
pub(super) fn error(reason: impl Into<String>) -> Vec<u8> {
    object([("error", &reason.into().into())])
}

fn push_object<'a>(out: &mut Vec<u8>, members: impl IntoIterator<Item = (&'a str, &'a Value)>) {
    out.push(b'{');
    for (index, (name, value)) in members.into_iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        push_ascii(out, name);
        out.push(b':');
        push_value(out, value);
    }
    out.push(b'}');
}

fn push_value(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::String(text) => push_ascii(out, text),
        Value::Array(items) => push_list(out, items, push_value),
        Value::Object(members) => {
            // They are sorted by name. But the Erlang client matches a function by position, and its module comes first.
            let (modules, others): (Vec<_>, Vec<_>) = members.iter().partition(|(name, _)| *name == "mod");
            push_object(out, modules.into_iter().chain(others).map(|(name, value)| (name.as_str(), value)));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => out.extend(value.to_string().bytes()),
    }
}
