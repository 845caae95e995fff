//! Solr's standard query language.

mod conditions;
mod lexer;
mod parser;
mod pattern;
mod tree;

pub(crate) use self::parser::Parser;
pub(crate) use self::tree::{Condition, Occur, Query, Slot, Target};
