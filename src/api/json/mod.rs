//! Job: the JSON form of objects, and of the operations and values of data types, for all front ends and commands.
//! Knows: the domain's operations and values, and JSON as Riak reads it.
//! Must not know: connections, messages, the engine, Riak's error texts.

pub(crate) mod condition;
pub(crate) mod content;
pub(crate) mod document;
mod document_writer;
pub(crate) mod error;
pub(crate) mod field;
pub(crate) mod indent;
pub(crate) mod literal;
pub(crate) mod operation;
pub(crate) mod query;
pub(crate) mod shape;
pub(crate) mod text;
pub(crate) mod url_name;
pub(crate) mod value;

/// The spellings that are read and written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// The JSON forms of Riak's HTTP API. There is no form for bytes that are not UTF-8.
    Riak,
    /// Riak's forms, and also: base64 for any bytes, `true` and `false` for flags, `adds` and `removes`, a member
    /// or a list after each verb of a set, numbers and booleans as the texts of members and registers, and strings of
    /// digits as integers.
    Extended,
    /// The forms of `Extended`, for clients whose numbers are floats: an integer beyond 2^53 - 1 is written as a string.
    Web,
}
