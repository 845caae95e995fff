//! Reads and writes a map as a JSON document, in which each name has one value of one type
//! (`docs/internals/documents-design.md`).
//!
//! [`Reader`] turns the parts of a map into a document. [`Patch::lower`] turns a change of a document into an ordinary
//! map operation. [`Test`] evaluates a condition. All three use `stored::Scalars` to combine the fields of a name.

pub(crate) mod component;
mod condition;
mod leaf;
mod list;
mod lower;
mod patch;
mod plan;
mod reader;
mod stored;
mod term;
#[cfg(test)]
mod tests;

pub(crate) use self::condition::{Comparison, Test};
pub(crate) use self::leaf::{Leaf, name_text, parse_name};
pub(crate) use self::list::{DEPTH_MAX as LIST_DEPTH_MAX, items};
pub(crate) use self::lower::{DocumentError, Lowered, Rules};
pub(crate) use self::patch::{Change, Items, Patch};
pub(crate) use self::reader::{Event, Reader};
pub(crate) use self::stored::leaves_of;
pub(crate) use self::term::{BOOLEAN_TERM, NUMBER_TERM, STRING_TERM, TIME_TERM};
