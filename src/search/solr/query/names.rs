//! Resolves the names of a map's document in a query, and matches its values by type.

use std::ops::Bound;
use std::time::Duration;

use super::mistakes::Warning;
use super::tree::{Condition, Occur, Query, Target};
use crate::domain::datatype::document::{BOOLEAN_TERM, Leaf, NUMBER_TERM, STRING_TERM, TIME_TERM};
use crate::search::solr::date;
use crate::search::solr::error::{QueryError, excerpt};
use crate::search::solr::map_fields::{self, MARKS};
use crate::search::solr::schema::Schema;
use crate::search::solr::value::Scalar;

type HasTerms<'a> = dyn Fn(&Target, &str) -> bool + 'a;

/// Decides what a name means from the schema and from the fields that occur in the index.
#[derive(Clone, Copy)]
pub(crate) struct Names<'a> {
    pub(crate) schema: &'a Schema,
    /// Whether a field has a term with this prefix. `None` if the request cannot use the names of documents.
    pub(crate) has_terms: Option<&'a HasTerms<'a>>,
    /// Whether the client reads maps as documents, and so does not expect the fields of the schema.
    pub(crate) reads_documents: bool,
}

fn hidden(name: &str) -> Target {
    Target { name: name.into(), scalar: Scalar::Json, is_text: false, is_sortable: false }
}

impl<'a> Names<'a> {
    pub(crate) fn of_schema(schema: &'a Schema) -> Self {
        Self { schema, has_terms: None, reads_documents: false }
    }

    fn has(&self, target: &Target, prefix: &str) -> bool {
        self.has_terms.is_some_and(|has_terms| has_terms(target, prefix))
    }

    /// The field of the schema with this name, if any object has it.
    pub(super) fn used_field(&self, name: &str) -> Option<Target> {
        Target::named(self.schema, name).ok().filter(|target| self.has(target, ""))
    }

    fn suffixed(name: &str, suffix: &str) -> String {
        name.replace('.', "_map.") + suffix
    }

    /// The suffixed fields of a name that the schema splits into words.
    pub(super) fn text_fields(&self, name: &str) -> impl Iterator<Item = Target> {
        let fields = ["_register", "_set"].map(|suffix| self.used_field(&Self::suffixed(name, suffix)));
        fields.into_iter().flatten().filter(|target| target.is_text)
    }

    /// Whether any map has a value under this name.
    pub(crate) fn is_used(&self, name: &str) -> bool {
        self.has(&hidden(&map_fields::field_name(name)), "") || self.text_fields(name).next().is_some()
    }

    /// The hidden field for a name of a document. A name that no object has counts if maps could have it.
    pub(crate) fn document(&self, name: &str) -> Option<Target> {
        // A map must not be able to pose as an object with another key or bucket.
        self.has_terms.filter(|_| !name.starts_with("_yz_"))?;
        let is_indexed = |name: &str| self.schema.field(name).is_some_and(|field| field.is_indexed);
        let is_possible = || {
            !is_indexed(name)
                && !name.split('.').any(|part| part.ends_with("_map"))
                && ["_register", "_counter", "_flag", "_set"].iter().any(|it| is_indexed(&Self::suffixed(name, it)))
                && (self.has(&hidden(MARKS), "") || self.used_field("_yz_rk").is_none())
        };
        (self.is_used(name) || is_possible()).then(|| hidden(&map_fields::field_name(name)))
    }

    /// The same for sorting and counting, which need all values in one field.
    pub(crate) fn only_document(&self, name: &str) -> Result<Option<Target>, QueryError> {
        let Some(target) = self.document(name) else { return Ok(None) };
        match self.text_fields(name).next().or_else(|| self.used_field(name)) {
            Some(other) => Err(QueryError(format!(
                "cannot sort or count by '{}', because some of its values are in the schema's field '{}': use a suffixed \
                 name",
                excerpt(name),
                excerpt(&*other.name)
            ))),
            None => Ok(Some(target)),
        }
    }

    /// Refuses to return a name of a document, unless the schema stores a field of the same name.
    pub(crate) fn check_returned(&self, name: &str) -> Result<(), QueryError> {
        if self.schema.field(name).is_some_and(|field| field.is_stored) {
            return Ok(());
        }
        Err(QueryError(format!(
            "'{}' is a name in a document, but `fields` selects only the stored fields of the schema: use values=true",
            excerpt(name)
        )))
    }

    /// A warning if the suffixed name selects only a part of some number.
    pub(crate) fn partial_number(&self, name: &str) -> Option<Warning> {
        let stem = name.strip_suffix("_counter").or_else(|| name.strip_suffix("_register"))?;
        let message = || {
            let whole = excerpt(stem.replace("_map.", "."));
            format!(
                "'{}' has only a part of a number that was assigned and then incremented: use '{whole}'",
                excerpt(name)
            )
        };
        self.has(&hidden(MARKS), &map_fields::split_term(stem))
            .then(|| Warning { code: "partial_number", message: message() })
    }

    /// A warning if the query matches only types that the name does not hold. `is_relative` says that it uses `NOW`.
    pub(super) fn wrong_type(&self, name: &str, target: &Target, query: &Query, is_relative: bool) -> Option<Warning> {
        if is_relative && ["19", "20"].iter().any(|century| self.has(target, &[STRING_TERM, century].concat())) {
            return Some(Warning::relative_time_on_strings(name));
        }
        let types =
            [(BOOLEAN_TERM, "booleans"), (NUMBER_TERM, "numbers"), (TIME_TERM, "times"), (STRING_TERM, "strings")];
        let held: Vec<_> = types.into_iter().filter(|(prefix, _)| self.has(target, prefix)).collect();
        let fits = held.iter().any(|(prefix, _)| can_match(query, prefix)) || can_match(query, &Leaf::Null.term());
        held.first().filter(|_| !fits).map(|(_, held)| Warning::wrong_type(name, held))
    }
}

/// Whether a query from this module can match terms of the type with this prefix.
fn can_match(query: &Query, prefix: &str) -> bool {
    match query {
        Query::Clauses(clauses) => clauses.iter().any(|(_, query)| can_match(query, prefix)),
        Query::Field(_, Condition::Term(term) | Condition::Range(Bound::Included(term) | Bound::Excluded(term), _)) => {
            term.starts_with(prefix)
        }
        _ => prefix == STRING_TERM,
    }
}

pub(super) fn any_of(queries: impl IntoIterator<Item = Query>) -> Query {
    Query::Clauses(queries.into_iter().map(|query| (Occur::Optional, query)).collect())
}

/// The first and the last term that a value in a query stands for.
type Span = [String; 2];

fn only(value: &Leaf) -> Span {
    let term = map_fields::term(value);
    [term.clone(), term]
}

/// A date stands for the whole day in UTC.
fn day(prefix: &str, text: &str) -> Option<Span> {
    Leaf::time(&format!("{text}T00:00:00Z")).map(|_| [format!("{prefix}{text}"), format!("{prefix}{text}U")])
}

fn time(text: &str, now: Duration) -> Option<Span> {
    let of_solr = || Leaf::time(&date::print(date::parse(text, now)?));
    day(TIME_TERM, text).or_else(|| Leaf::time(text).or_else(of_solr).as_ref().map(only))
}

fn number(text: &str) -> Option<Leaf> {
    Leaf::number(text.to_owned().into())
}

fn string(text: &str) -> Leaf {
    Leaf::String(text.to_owned().into())
}

/// Whether the text is a time that is computed, so that it cannot be compared with strings.
pub(super) fn is_relative(text: &str, now: Duration) -> bool {
    Leaf::time(text).is_none() && day("", text).is_none() && date::parse(text, now).is_some()
}

/// Matches the string, and every other value that has this spelling. A quoted text is only a string or a time.
pub(super) fn equal(target: &Target, text: &str, is_quoted: bool, now: Duration) -> Query {
    let other = match text {
        _ if is_quoted => None,
        "null" => Some(Leaf::Null),
        "true" | "false" => Some(Leaf::Boolean(text == "true")),
        _ => number(text),
    };
    let values = [string(text)].into_iter().chain(other).map(|value| Condition::Term(map_fields::term(&value)));
    let times = time(text, now).map(|[first, last]| Condition::Range(Bound::Included(first), Bound::Included(last)));
    any_of(values.chain(times).map(|condition| Query::Field(target.clone(), condition)))
}

/// Matches values of the type of the bounds.
pub(super) fn range(target: &Target, bounds: [&Bound<String>; 2], now: Duration) -> Query {
    let of_type = |prefix: &str, read: &dyn Fn(&str) -> Option<Span>| {
        let term = |end: usize, open| match bounds[end] {
            Bound::Included(text) => Some(Bound::Included(read(text)?[end].clone())),
            Bound::Excluded(text) => Some(Bound::Excluded(read(text)?[1 - end].clone())),
            Bound::Unbounded => Some(open),
        };
        let next_type = prefix.bytes().map(|byte| char::from(byte + 1)).collect();
        let range = Condition::Range(term(0, Bound::Included(prefix.into()))?, term(1, Bound::Excluded(next_type))?);
        Some(Query::Field(target.clone(), range))
    };
    if bounds == [&Bound::Unbounded; 2] {
        return Query::Field(target.clone(), Condition::Range(Bound::Excluded(Leaf::Null.term()), Bound::Unbounded));
    }
    of_type(NUMBER_TERM, &|text| number(text).as_ref().map(only)).unwrap_or_else(|| {
        let as_string = |text: &str| day(STRING_TERM, text).unwrap_or_else(|| only(&string(text)));
        let strings = of_type(STRING_TERM, &|text| (!is_relative(text, now)).then(|| as_string(text)));
        any_of(strings.into_iter().chain(of_type(TIME_TERM, &|text| time(text, now))))
    })
}

/// Turns a condition on the spelling of a text into one on the strings of a document.
pub(super) fn by_spelling(target: &Target, query: Query) -> Query {
    let Query::Field(_, condition) = query else { return query };
    let on = |condition| Query::Field(target.clone(), condition);
    match condition {
        Condition::Term(text) => on(Condition::Term(STRING_TERM.to_owned() + &text)),
        Condition::Prefix(text) => on(Condition::Prefix(STRING_TERM.to_owned() + &text)),
        Condition::Pattern(pattern) => on(Condition::Pattern(format!("{STRING_TERM}(?:{pattern})"))),
        Condition::Fuzzy { term, edits } => {
            let is_string = Query::Boost(Box::new(on(Condition::Prefix(STRING_TERM.into()))), 0.0);
            let is_near = on(Condition::Fuzzy { term: STRING_TERM.to_owned() + &term, edits });
            Query::Clauses(vec![(Occur::Required, is_near), (Occur::Required, is_string)])
        }
        other => on(other),
    }
}
