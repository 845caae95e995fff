//! The grammar. Operators have no precedence: they only mark their neighbours in a flat list of clauses.

use std::ops::Bound;

use super::conditions::{Conditions, Size};
use super::lexer::{Lexer, Token, first_wildcard};
use super::mistakes::{self, Operators, Warning};
use super::names::{self, Names};
use super::review::{Review, Usage};
use super::tree::{Condition, Occur, Query, Target};
use crate::search::solr::error::QueryError;
use crate::search::solr::map_fields::{WORDS, WORDS_FIELD};
use crate::search::solr::request::{Dialect, SolrRequest};
use crate::search::solr::schema::{Field, Schema};
use crate::search::solr::value::Scalar;

/// Solr's limit for one list.
const CLAUSES_MAX: usize = 1024;
const DEPTH_MAX: usize = 64;

/// Parses the queries of one request, which share a limit on their size.
pub(crate) struct Parser<'a> {
    schema: &'a Schema,
    pub(crate) names: Names<'a>,
    request: &'a SolrRequest,
    /// What a clause is without an operator.
    unmarked: Occur,
    size: Size,
    /// Present only during [`review`](Self::review).
    review: Option<Review>,
}

impl<'a> Parser<'a> {
    pub(crate) fn new(names: Names<'a>, request: &'a SolrRequest) -> Self {
        let schema = names.schema;
        let unmarked =
            if request.requires_all.unwrap_or(schema.requires_all) { Occur::Required } else { Occur::Optional };
        Self { schema, names, request, unmarked, size: Size::default(), review: None }
    }

    /// Parses the request only to collect its warnings and the fields that it uses.
    pub(crate) fn review(mut self) -> Result<Review, QueryError> {
        self.review = Some(Review::new(self.schema, self.request));
        if self.filtered_query()?.has_negative_group() {
            self.warn(|| Some(Warning::negative_group()));
        }
        Ok(self.review.unwrap_or_default())
    }

    fn warn(&mut self, warning: impl FnOnce() -> Option<Warning>) {
        if let Some(review) = &mut self.review
            && let Some(warning) = warning()
        {
            review.warn(warning);
        }
    }

    /// The request's query together with its filters, which add nothing to a score.
    pub(crate) fn filtered_query(&mut self) -> Result<Query, QueryError> {
        let mut clauses = vec![(Occur::Required, self.parse(&self.request.query)?)];
        if let Some(text) = &self.request.words {
            clauses.push((Occur::Required, self.words(text)?));
        }
        for filter in &self.request.filters {
            clauses.push((Occur::Required, Query::Boost(Box::new(self.parse(filter)?), 0.0)));
        }
        for (field, name) in
            self.request.bucket.iter().flat_map(|it| [("_yz_rt", &it.bucket_type), ("_yz_rb", &it.bucket)])
        {
            let is_named = Query::Field(
                Target::named(self.names.schema, field)?,
                Condition::Term(String::from_utf8_lossy(name).into()),
            );
            clauses.push((Occur::Required, Query::Boost(Box::new(is_named), 0.0)));
        }
        Ok(Query::Clauses(clauses))
    }

    fn words(&mut self, text: &str) -> Result<Query, QueryError> {
        let (field, SolrRequest { dialect, now, .. }) = (&*WORDS_FIELD, self.request);
        let target = Target::new(WORDS, field);
        let mut conditions = Conditions { field, target, dialect: *dialect, now: *now, size: &mut self.size };
        Ok(conditions.all_words(text)?.unwrap_or(Query::Nothing))
    }

    pub(crate) fn parse(&mut self, text: &str) -> Result<Query, QueryError> {
        if text.is_empty() {
            return Ok(Query::Nothing);
        }
        let mut lexer = Lexer::new(text)?;
        let mut query = self.list(&mut lexer, None, 0)?.unwrap_or(Query::Nothing);
        if lexer.token != Token::End {
            return Err(lexer.unexpected());
        }
        complete_negation(&mut query);
        Ok(query)
    }

    /// Here and below, `None` is a clause that drops out, since it has no tokens.
    fn list(&mut self, lexer: &mut Lexer<'_>, field: Option<&str>, depth: usize) -> Result<Option<Query>, QueryError> {
        if depth > DEPTH_MAX {
            return Err(lexer.error(format_args!("brackets are nested more than {DEPTH_MAX} deep")));
        }
        let mut clauses: Vec<(Occur, Query)> = Vec::new();
        let (mut is_first, mut begins_unmarked) = (true, false);
        let mut operators = Operators::default();
        while is_first || !matches!(lexer.token, Token::Close | Token::End) {
            let conjunction =
                if !is_first && matches!(lexer.token, Token::And | Token::Or) { Some(lexer.advance()?) } else { None };
            let joined = match conjunction {
                Some(Token::And) => Some(Occur::Required),
                Some(_) if self.unmarked == Occur::Required => Some(Occur::Optional),
                _ => None,
            };
            if let (Some(joined), Some((last @ (Occur::Required | Occur::Optional), _))) = (joined, clauses.last_mut())
            {
                *last = joined;
            }
            let mark = if matches!(lexer.token, Token::Plus | Token::Not) { Some(lexer.advance()?) } else { None };
            operators.add(conjunction, mark, self.unmarked == Occur::Required);
            if !is_first
                && conjunction.is_none()
                && mark.is_none()
                && self.request.dialect != Dialect::Solr
                && lexer.is_at_lone_star()
            {
                if !lexer.follows_blank() {
                    return Err(mistakes::attached_star(lexer.previous));
                }
                self.warn(|| Some(Warning::lone_star()));
            }
            let occur = match mark {
                Some(Token::Not) => Occur::Forbidden,
                Some(_) => joined.unwrap_or(Occur::Required),
                None => joined.unwrap_or(self.unmarked),
            };
            if let Some(query) = self.clause(lexer, field, depth)? {
                begins_unmarked |= is_first && mark.is_none();
                clauses.push((occur, query));
            }
            if clauses.len() > CLAUSES_MAX {
                return Err(lexer.error("too many boolean clauses"));
            }
            is_first = false;
        }
        self.warn(|| operators.warning());
        Ok(match clauses.len() {
            0 => None,
            1 if begins_unmarked => clauses.pop().map(|(_, query)| query),
            _ => Some(Query::Clauses(clauses)),
        })
    }

    fn clause(
        &mut self,
        lexer: &mut Lexer<'_>,
        field: Option<&str>,
        depth: usize,
    ) -> Result<Option<Query>, QueryError> {
        let own_field = field_name(lexer)?;
        let field = own_field.as_deref().or(field);
        self.size.add(field.map_or(0, str::len))?;
        if let Token::Word(word) = lexer.token {
            self.warn(|| {
                let as_value = field.and_then(|field| Warning::literal_value(field, word));
                if own_field.is_some() { as_value } else { as_value.or_else(|| Warning::literal_word(word)) }
            });
        }
        let (query, boost) = match lexer.token {
            Token::Open => {
                lexer.advance()?;
                let query = self.list(lexer, field, depth + 1)?;
                if lexer.token != Token::Close {
                    return Err(lexer.unexpected());
                }
                lexer.advance()?;
                (query, boost(lexer)?)
            }
            Token::Word(_) | Token::Wildcard(_) | Token::Regex(_) | Token::Quoted(_) | Token::Range(..) => {
                let token = lexer.advance()?;
                let mut distance = if matches!(token, Token::Range(..)) { None } else { tilde(lexer)? };
                let boost = boost(lexer)?;
                if boost.is_some() && !matches!(token, Token::Range(..) | Token::Quoted(_)) {
                    distance = tilde(lexer)?.or(distance);
                }
                (self.condition(lexer, field, token, distance)?, boost)
            }
            Token::Not if own_field.is_some() && self.request.dialect != Dialect::Solr => {
                return Err(mistakes::negated_value(&lexer.unexpected(), field.unwrap_or_default()));
            }
            _ => return Err(lexer.unexpected()),
        };
        Ok(match boost {
            Some(factor) => query.map(|query| Query::Boost(Box::new(query), factor)),
            None => query,
        })
    }

    fn condition(
        &mut self,
        lexer: &Lexer<'_>,
        field: Option<&str>,
        token: Token<'_>,
        distance: Option<Distance>,
    ) -> Result<Option<Query>, QueryError> {
        let Some(name) = field.or(self.request.default_field.as_deref()).or(self.schema.default_field.as_deref())
        else {
            return match self.request.dialect {
                Dialect::Solr => {
                    Err(QueryError("no field name specified in query and no default specified via 'df' param".into()))
                }
                _ if token == Token::Wildcard("*") => Ok(Some(Query::All)),
                _ => Err(mistakes::missing_field(token)),
            };
        };
        if token == Token::Wildcard("*") && matches!(field, None | Some("*")) {
            return Ok(Some(Query::All));
        }
        if matches!(name, "_query_" | "_val_") {
            return Err(QueryError::unsupported(name));
        }
        let Some(target) = self.names.document(name) else { return self.on_field(lexer, name, token, distance) };
        if let Some(review) = &mut self.review {
            review.fields.entry(name.into()).or_insert(Usage::Searched);
        }
        let (names, (query, is_relative)) = (self.names, self.on_document(lexer, name, &target, token, distance)?);
        let others: Vec<_> = names.text_fields(name).chain(names.used_field(name)).collect();
        if others.is_empty() {
            self.warn(|| names.wrong_type(name, &target, &query, is_relative));
        }
        let mut queries = vec![query];
        for other in others {
            queries.extend(self.on_field(lexer, &other.name, token, distance)?);
        }
        Ok(Some(names::any_of(queries)))
    }

    /// Also returns whether a bound of a range is a computed time.
    fn on_document(
        &mut self,
        lexer: &Lexer<'_>,
        name: &str,
        target: &Target,
        token: Token<'_>,
        distance: Option<Distance>,
    ) -> Result<(Query, bool), QueryError> {
        let now = self.request.now;
        self.size.add(3 * name.len())?;
        let bounds = match (token, distance) {
            (Token::Word(text), None) => return Ok((names::equal(target, &lexer.unescape(text)?, false, now), false)),
            (Token::Quoted(text), _) => return Ok((names::equal(target, &lexer.unescape(text)?, true, now), false)),
            (Token::Wildcard("*"), _) => [Bound::Unbounded, Bound::Unbounded],
            (Token::Range(lower, upper), _) => [unescaped(lexer, lower)?, unescaped(lexer, upper)?],
            _ => {
                let token = if token == Token::Regex(".*") { Token::Wildcard("**") } else { token };
                let query = self.on(lexer, (name, &Field::hidden(true)), token, distance)?;
                return Ok((names::by_spelling(target, query.unwrap_or(Query::Nothing)), false));
            }
        };
        let is_relative = |bound: &_| matches!(bound, Bound::<String>::Included(it) | Bound::Excluded(it) if names::is_relative(it, now));
        Ok((names::range(target, bounds.each_ref(), now), bounds.iter().any(is_relative)))
    }

    fn on_field(
        &mut self,
        lexer: &Lexer<'_>,
        name: &str,
        token: Token<'_>,
        distance: Option<Distance>,
    ) -> Result<Option<Query>, QueryError> {
        if let Some(review) = &mut self.review {
            review.add_field(self.schema, name, Usage::Searched);
            // An undefined field is reported later, when the index can suggest another name.
            let Some(field) = self.schema.field(name) else { return Ok(Some(Query::Nothing)) };
            match (field.scalar(), is_pattern(token, distance.is_some())) {
                (Scalar::Bool, true) => return Err(mistakes::not_boolean(name, "a pattern or fuzzy term")),
                (scalar, true) if scalar.is_numeric() => review.warn(Warning::numeric_pattern(name)),
                (Scalar::Str, false) if field.is_indexed => {
                    self.warn(|| Warning::string_range(name, token).or_else(|| Warning::string_date(name, token)))
                }
                _ => {}
            }
        }
        self.on(lexer, (name, self.schema.searchable(name)?), token, distance)
    }

    fn on(
        &mut self,
        lexer: &Lexer<'_>,
        (name, field): (&str, &Field),
        token: Token<'_>,
        distance: Option<Distance>,
    ) -> Result<Option<Query>, QueryError> {
        if let Token::Regex(text) = token {
            self.warn(|| Warning::regex_syntax(text));
        }
        let mut on = Conditions {
            field,
            target: Target::new(name, field),
            dialect: self.request.dialect,
            now: self.request.now,
            size: &mut self.size,
        };
        Ok(Some(match (token, distance) {
            (Token::Word(text), None) => return on.word(&lexer.unescape(text)?, self.unmarked),
            (Token::Word(_), Some(Distance(Some(edits)))) if edits > 1.0 && edits.fract() != 0.0 => {
                return Err(lexer.error("Fractional edit distances are not allowed!"));
            }
            (Token::Word(text), Some(Distance(edits))) => on.fuzzy(&lexer.unescape(text)?, edits.unwrap_or(2.0))?,
            (Token::Quoted(text), slop) => {
                return on.phrase(&lexer.unescape(text)?, slop.and_then(|slop| slop.0).unwrap_or(0.0) as u32);
            }
            (Token::Wildcard("*") | Token::Regex(".*"), _) => on.range(Bound::Unbounded, Bound::Unbounded)?,
            (Token::Wildcard(text), _) => match first_wildcard(text).map(|at| text.split_at(at)) {
                Some((prefix, "*")) => on.prefix(&lexer.unescape(prefix)?)?,
                _ => lexer.unescape(text).and_then(|_| on.wildcard(text))?,
            },
            (Token::Regex(text), _) => on.regex(text)?,
            (Token::Range(lower, upper), _) => on.range(unescaped(lexer, lower)?, unescaped(lexer, upper)?)?,
            _ => return Err(lexer.unexpected()),
        }))
    }
}

fn unescaped(lexer: &Lexer<'_>, bound: Bound<&str>) -> Result<Bound<String>, QueryError> {
    match bound {
        Bound::Included(text) => lexer.unescape(text).map(Bound::Included),
        Bound::Excluded(text) => lexer.unescape(text).map(Bound::Excluded),
        Bound::Unbounded => Ok(Bound::Unbounded),
    }
}

/// Whether a term matches values by their spelling.
fn is_pattern(token: Token<'_>, has_tilde: bool) -> bool {
    match token {
        Token::Wildcard(text) => text != "*",
        Token::Regex(text) => text != ".*",
        Token::Word(_) => has_tilde,
        _ => false,
    }
}

/// A tilde, with its number if it has one.
#[derive(Clone, Copy)]
struct Distance(Option<f32>);

fn tilde(lexer: &mut Lexer<'_>) -> Result<Option<Distance>, QueryError> {
    let Token::Tilde(number) = lexer.token else { return Ok(None) };
    lexer.advance().map(|_| Some(Distance(number)))
}

fn boost(lexer: &mut Lexer<'_>) -> Result<Option<f32>, QueryError> {
    let Token::Boost(factor) = lexer.token else { return Ok(None) };
    lexer.advance().map(|_| Some(factor))
}

fn field_name(lexer: &mut Lexer<'_>) -> Result<Option<String>, QueryError> {
    let (Token::Word(name) | Token::Wildcard(name @ "*")) = lexer.token else { return Ok(None) };
    let mut ahead = lexer.clone();
    ahead.advance()?;
    if ahead.token != Token::Colon {
        return Ok(None);
    }
    ahead.advance()?;
    *lexer = ahead;
    lexer.unescape(name).map(Some)
}

/// A whole query that only forbids means all other documents. An inner one does not.
fn complete_negation(query: &mut Query) {
    match query {
        Query::Boost(query, _) => complete_negation(query),
        Query::Clauses(clauses) if clauses.iter().all(|(occur, _)| *occur == Occur::Forbidden) => {
            clauses.push((Occur::Required, Query::All));
        }
        _ => {}
    }
}
