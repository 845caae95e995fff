//! What a word, phrase, range or pattern means for the type of its field.

use std::ops::Bound;
use std::time::Duration;

use super::tree::{Condition, Occur, Query, Slot, Target};
use super::{mistakes, pattern};
use crate::search::solr::error::QueryError;
use crate::search::solr::request::Dialect;
use crate::search::solr::schema::{Field, Text};
use crate::search::solr::value::Scalar;

const SIZE_BYTES_MAX: usize = 2 * 1024 * 1024;
const NODE_BYTES: usize = 128;
const PATTERN_CHARACTERS_MAX: usize = 1024;

/// The memory of a request's parsed queries. Analysis and long names can make it much more than that of their text.
#[derive(Default)]
pub(super) struct Size(usize);

impl Size {
    pub(super) fn add(&mut self, text_bytes: usize) -> Result<(), QueryError> {
        self.0 += NODE_BYTES + text_bytes;
        if self.0 > SIZE_BYTES_MAX { Err(QueryError("the query has too many terms".into())) } else { Ok(()) }
    }
}

pub(super) struct Conditions<'a> {
    pub(super) field: &'a Field,
    pub(super) target: Target,
    pub(super) dialect: Dialect,
    pub(super) now: Duration,
    pub(super) size: &'a mut Size,
}

impl Conditions<'_> {
    /// Each token of the word is a clause that has `occur`.
    pub(super) fn word(&mut self, word: &str, occur: Occur) -> Result<Option<Query>, QueryError> {
        let Some(text) = self.field.text().filter(|text| !text.makes_phrases) else { return self.phrase(word, 0) };
        let slots = self.slots(text, word)?;
        Ok(join(occur, slots.into_iter().filter_map(|slot| self.any_of(slot))))
    }

    pub(super) fn phrase(&mut self, phrase: &str, slop: u32) -> Result<Option<Query>, QueryError> {
        let Some(text) = self.field.text() else {
            let term = self.term(phrase)?;
            return Ok(Some(self.query(Condition::Term(term))));
        };
        let slots = self.slots(text, phrase)?;
        Ok(self.in_order(slots, slop))
    }

    /// Requires each run of adjacent tokens as a phrase.
    pub(super) fn all_words(&mut self, words: &str) -> Result<Option<Query>, QueryError> {
        let Some(text) = self.field.text() else { return self.phrase(words, 0) };
        let slots = self.slots(text, words)?;
        let runs = slots.chunk_by(|slot, next| slot.position + 1 == next.position);
        Ok(join(Occur::Required, runs.filter_map(|run| self.in_order(run.into(), 0))))
    }

    pub(super) fn range(&mut self, mut lower: Bound<String>, mut upper: Bound<String>) -> Result<Query, QueryError> {
        self.count("")?;
        for bound in [&mut lower, &mut upper] {
            if let Bound::Included(text) | Bound::Excluded(text) = bound {
                *text = self.term(text)?;
            }
        }
        Ok(self.query(Condition::Range(lower, upper)))
    }

    pub(super) fn prefix(&mut self, prefix: &str) -> Result<Query, QueryError> {
        let prefix = self.normalize(prefix)?;
        Ok(self.by_spelling(Condition::Prefix(prefix)))
    }

    pub(super) fn wildcard(&mut self, text: &str) -> Result<Query, QueryError> {
        let text = self.normalize(short(text)?)?;
        Ok(self.by_spelling(Condition::Pattern(pattern::of_wildcard(&text))))
    }

    pub(super) fn regex(&mut self, text: &str) -> Result<Query, QueryError> {
        let text = self.normalize(short(text)?)?;
        Ok(self.by_spelling(Condition::Pattern(pattern::of_regex(&text)?)))
    }

    /// `distance` is a number of edits, or below 1 a similarity.
    pub(super) fn fuzzy(&mut self, word: &str, distance: f32) -> Result<Query, QueryError> {
        let (term, distance) = (self.normalize(short(word)?)?, f64::from(distance));
        let edits =
            if distance > 0.0 && distance < 1.0 { (1.0 - distance) * term.chars().count() as f64 } else { distance };
        Ok(self.by_spelling(match edits.min(2.0) as u8 {
            0 => Condition::Term(term),
            edits => Condition::Fuzzy { term, edits },
        }))
    }

    fn query(&self, condition: Condition) -> Query {
        Query::Field(self.target.clone(), condition)
    }

    /// Numbers and dates have no spelling.
    fn by_spelling(&self, condition: Condition) -> Query {
        if self.target.scalar.is_numeric() { Query::Nothing } else { self.query(condition) }
    }

    fn in_order(&self, mut slots: Vec<Slot>, slop: u32) -> Option<Query> {
        match slots.len() {
            0 | 1 => slots.pop().and_then(|slot| self.any_of(slot)),
            _ => Some(self.query(Condition::Phrase { slots, slop })),
        }
    }

    fn any_of(&self, slot: Slot) -> Option<Query> {
        join(Occur::Optional, slot.terms.into_iter().map(|term| self.query(Condition::Term(term))))
    }

    fn count(&mut self, term: &str) -> Result<(), QueryError> {
        self.size.add(self.target.name.len() + term.len())
    }

    fn normalize(&mut self, value: &str) -> Result<String, QueryError> {
        self.count(value)?;
        Ok(self.field.normalize(value))
    }

    fn term(&mut self, value: &str) -> Result<String, QueryError> {
        let (scalar, is_checked) = (self.target.scalar, self.dialect != Dialect::Solr);
        let value =
            if is_checked && scalar == Scalar::Bool { mistakes::boolean(&self.target.name, value)? } else { value };
        scalar.term(&self.normalize(value)?, self.now).map(Into::into).ok_or_else(|| {
            let error = scalar.invalid(value);
            if is_checked { mistakes::invalid_value(error, &self.target.name, value) } else { error }
        })
    }

    fn slots(&mut self, text: &Text, value: &str) -> Result<Vec<Slot>, QueryError> {
        let mut slots: Vec<Slot> = Vec::new();
        let error = |reason: &str| QueryError(reason.into());
        text.query.tokens(value, error, |position, token| {
            match slots.last_mut() {
                Some(slot) if slot.position == position => slot.terms.push(token.into()),
                _ => slots.push(Slot { position, terms: vec![token.into()] }),
            }
            self.count(token)
        })?;
        Ok(slots)
    }
}

fn join(occur: Occur, queries: impl Iterator<Item = Query>) -> Option<Query> {
    let mut clauses: Vec<_> = queries.map(|query| (occur, query)).collect();
    if clauses.len() > 1 { Some(Query::Clauses(clauses)) } else { clauses.pop().map(|(_, query)| query) }
}

fn short(text: &str) -> Result<&str, QueryError> {
    match text.chars().nth(PATTERN_CHARACTERS_MAX) {
        Some(_) => {
            Err(QueryError(format!("a pattern or fuzzy term has more than {PATTERN_CHARACTERS_MAX} characters")))
        }
        None => Ok(text),
    }
}
