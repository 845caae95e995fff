//! Solr's standard query language.

mod conditions;
mod lexer;
mod mistakes;
mod names;
mod parser;
mod pattern;
mod review;
mod tree;

pub(crate) use self::mistakes::Warning;
pub(crate) use self::names::Names;
pub(crate) use self::parser::Parser;
pub(crate) use self::review::{SUGGESTED_NAME_BYTES_MAX, Usage};
pub(crate) use self::tree::{Condition, Occur, Query, Slot, Target};
