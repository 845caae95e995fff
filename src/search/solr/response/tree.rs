//! The parts of a response, which both formats have.

use crate::search::solr::answer::{Answer, ValueCounts};

pub(super) enum Node<'a> {
    Int(u64),
    Str(&'a str),
    Strs(Vec<&'a str>),
    List(Members<'a>),
    Result(&'a Answer),
    Counts(&'a ValueCounts),
}

pub(super) type Members<'a> = Vec<(&'a str, Node<'a>)>;
