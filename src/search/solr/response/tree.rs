//! The parts of a response, which both formats have.

use crate::search::solr::answer::{Answer, Hit, ValueCounts};
use crate::search::solr::value::Scalar;

pub(super) enum Node<'a> {
    Null,
    Int(u64),
    Value(Scalar, &'a str),
    Str(&'a str),
    Array(Vec<Node<'a>>),
    List(Members<'a>),
    Result(HitList<'a>),
    Counts(&'a ValueCounts),
}

pub(super) struct HitList<'a> {
    pub(super) answer: &'a Answer,
    pub(super) found: u64,
    pub(super) start: usize,
    pub(super) max_score: Option<f32>,
    pub(super) hits: &'a [Hit],
}

pub(super) type Members<'a> = Vec<(&'a str, Node<'a>)>;
