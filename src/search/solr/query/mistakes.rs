//! Explains common mistakes in the syntax of a query. Solr accepts most of them silently.

use std::ops::Bound;

use super::lexer::Token;
use crate::domain::datatype::document::STRING_TERM;
use crate::search::solr::error::{QueryError, excerpt};
use crate::search::solr::value::boolean_word;

const COMPARISON_SIGNS: [char; 4] = ['<', '>', '=', '!'];

/// A valid query probably does not mean what its author intended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Warning {
    pub(crate) code: &'static str,
    pub(crate) message: String,
}

impl Warning {
    pub(crate) fn refusal(&self) -> QueryError {
        QueryError(format!("{} (to run the query as Solr would, set the option `solr`)", self.message))
    }

    /// For syntax of other regular expression languages, which has another meaning in Lucene's.
    pub(super) fn regex_syntax(text: &str) -> Option<Self> {
        let (mut characters, mut closing) = (text.chars(), None);
        let advice = loop {
            match (characters.next()?, closing) {
                (character, Some(end)) if character == end => closing = None,
                (_, Some('"')) => {}
                ('\\', _) if "dDwWsSbB".contains(characters.next()?) => {
                    break r"classes such as \d match only that letter: write a class such as [0-9]";
                }
                ('[', None) => closing = Some(']'),
                ('"', None) => closing = Some('"'),
                ('^' | '$', None) => {
                    break "^ and $ match only themselves: omit them, because the whole term must match, or escape them";
                }
                ('@', None) => break r"@ matches any text: write \@ or .*",
                _ => {}
            }
        };
        Some(Self { code: "regex_syntax", message: format!("in the regular expression /{}/, {advice}", excerpt(text)) })
    }

    pub(super) fn numeric_pattern(field: &str) -> Self {
        let message = format!(
            "the field '{}' contains numbers or dates, so a pattern or fuzzy term matches nothing: use a range, as in \
             [10 TO 19]",
            excerpt(field)
        );
        Self { code: "numeric_pattern", message }
    }

    pub(super) fn negative_group() -> Self {
        let message =
            "parentheses that contain only negated clauses match nothing: write (*:* NOT b) instead of (NOT b)";
        Self { code: "negation", message: message.into() }
    }

    /// For a word that is searched as text, although it looks like an operator or a comparison.
    pub(super) fn literal_word(word: &str) -> Option<Self> {
        Some(Self::literal(word, &correction(word)?))
    }

    /// For a field's value that starts with a single quote or a comparison sign.
    pub(super) fn literal_value(field: &str, value: &str) -> Option<Self> {
        if value.starts_with('\'') {
            let message = format!("single quotes do not delimit a value: write {}:\"VALUE\"", excerpt(field));
            return Some(Self { code: "literal_operator", message });
        }
        Some(Self::literal(value, &comparison(field, value)?))
    }

    fn literal(word: &str, advice: &str) -> Self {
        Self { code: "literal_operator", message: format!("'{}' is searched as text: {advice}", excerpt(word)) }
    }

    /// For a range of numbers on a string field. Zero-padded numbers sort correctly, so they cause no warning.
    pub(super) fn string_range(field: &str, token: Token<'_>) -> Option<Self> {
        let Token::Range(lower, upper) = token else { return None };
        let mut bounds = [lower, upper].into_iter().filter_map(|bound| match bound {
            Bound::Included(text) | Bound::Excluded(text) => Some(text),
            Bound::Unbounded => None,
        });
        let is_number = |text: &str| is_number(text) && !is_zero_padded(text);
        (is_number(bounds.next()?) && bounds.all(is_number)).then(|| Self::numbers_as_text("string_range", field))
    }

    /// For a sort by a string field, if most of a sample of its values are numbers without a fixed width.
    pub(crate) fn string_sort(field: &str, sample: &[String]) -> Option<Self> {
        let numbers: Vec<_> = sample.iter().filter(|value| is_number(value)).collect();
        let width = |number: &str| number.bytes().take_while(u8::is_ascii_digit).count();
        let first_width = width(numbers.first()?);
        // Unix times have at least ten digits.
        let has_fixed_width = numbers.iter().all(|it| width(it) == first_width && !it.contains(['e', 'E']))
            && (first_width >= 10 || numbers.iter().any(|number| is_zero_padded(number)));
        (numbers.len() * 2 > sample.len() && !has_fixed_width).then(|| Self::numbers_as_text("string_sort", field))
    }

    /// For a sort by a name of a document. `sample` has its terms. Strings of equal length, like postcodes, sort well.
    pub(crate) fn document_sort(name: &str, sample: &[String]) -> Option<Self> {
        let strings: Vec<_> =
            sample.iter().filter_map(|term| Some(term.strip_prefix(STRING_TERM)?.to_owned())).collect();
        Self::string_sort(name, &strings).filter(|_| strings.iter().any(|it| it.len() != strings[0].len()))
    }

    pub(super) fn wrong_type(name: &str, held: &str) -> Self {
        let message = format!("'{}' holds {held}, which this value, pattern or range can never match", excerpt(name));
        Self { code: "wrong_type", message }
    }

    pub(super) fn relative_time_on_strings(name: &str) -> Self {
        let message = format!(
            "'{}' holds times as strings, which NOW and date arithmetic would miss: write the time in the same format \
             as the stored values",
            excerpt(name)
        );
        Self { code: "string_date", message }
    }

    fn numbers_as_text(code: &'static str, field: &str) -> Self {
        let message = format!(
            "the field '{}' contains strings, so 100 sorts between 10 and 30: to compare numbers, store them as a \
             document's numbers and use the name without a suffix, or give the field a numeric type in the schema",
            excerpt(field)
        );
        Self { code, message }
    }

    /// For `NOW` or date arithmetic on a string field.
    pub(super) fn string_date(field: &str, token: Token<'_>) -> Option<Self> {
        let text = match token {
            Token::Range(lower, upper) => [lower, upper].into_iter().find_map(|bound| match bound {
                Bound::Included(text) | Bound::Excluded(text) if is_date_arithmetic(&text.to_ascii_uppercase()) => {
                    Some(text)
                }
                _ => None,
            })?,
            // Outside a range, NOW alone may be an ordinary word.
            Token::Word(text) | Token::Quoted(text) if text != "NOW" && is_date_arithmetic(text) => text,
            _ => return None,
        };
        let message = format!(
            "the field '{}' contains strings, so '{}' is compared as text: NOW and date arithmetic need a date field \
             in the schema. Otherwise, write the time in the same format as the stored values",
            excerpt(field),
            excerpt(text)
        );
        Some(Self { code: "string_date", message })
    }

    pub(super) fn lone_star() -> Self {
        let message = r"a * after a blank is a separate clause that matches everything: write a prefix as Ann\ *";
        Self { code: "lone_star", message: message.into() }
    }
}

fn is_number(text: &str) -> bool {
    text.parse().is_ok_and(f64::is_finite)
}

fn is_zero_padded(number: &str) -> bool {
    matches!(number.as_bytes(), [b'0', b'0'..=b'9', ..])
}

fn is_date_arithmetic(text: &str) -> bool {
    let after_date = || text.split_once('Z').filter(|(date, _)| date.contains(':')).map(|(_, steps)| steps);
    let steps = text.strip_prefix("NOW").or_else(after_date);
    text == "NOW" || steps.is_some_and(|steps| steps.trim_start_matches('\\').starts_with(['+', '-', '/', '(']))
}

/// The error for a star directly after a phrase, a regular expression or a bracket.
pub(super) fn attached_star(previous: Token<'_>) -> QueryError {
    let prefix = match previous {
        Token::Quoted(text) => text.to_owned(),
        Token::Regex(text) => format!("/{text}/"),
        _ => "two words".to_owned(),
    };
    let (mut escaped, mut is_escaped) = (String::new(), false);
    for character in prefix.chars() {
        if !is_escaped && " +-!():^[]{}~*?/\"".contains(character) {
            escaped.push('\\');
        }
        is_escaped = !is_escaped && character == '\\';
        escaped.push(character);
    }
    QueryError(format!(
        "a * after a phrase, a regular expression or a bracket would match everything: to search for a prefix, escape \
         its special characters, as in FIELD:{}*",
        excerpt(escaped)
    ))
}

/// The operators in one list of clauses.
#[derive(Default)]
pub(super) struct Operators {
    has_and: bool,
    has_or: bool,
    has_plus: bool,
    has_implicit_or: bool,
    has_negated_alternative: bool,
    /// `None` before the first clause.
    is_last_negated: Option<bool>,
}

impl Operators {
    /// Records the tokens that precede a clause. `requires_all` is true if the default operator is `AND`.
    pub(super) fn add(&mut self, conjunction: Option<Token<'_>>, mark: Option<Token<'_>>, requires_all: bool) {
        let is_negated = mark == Some(Token::Not);
        self.has_plus |= mark == Some(Token::Plus) && !requires_all;
        let Some(was_negated) = self.is_last_negated.replace(is_negated) else { return };
        match conjunction {
            Some(Token::And) => self.has_and = true,
            Some(_) => {
                self.has_or = true;
                self.has_negated_alternative |= is_negated || was_negated;
            }
            None if mark.is_some() || was_negated => {}
            None if requires_all => self.has_and = true,
            None => self.has_implicit_or = true,
        }
    }

    pub(super) fn warning(&self) -> Option<Warning> {
        let (code, message) = if self.has_and && self.has_or {
            (
                "mixed_operators",
                "AND and OR are mixed without parentheses, and neither takes precedence: write (a AND b) OR c, or a \
                 AND (b OR c)",
            )
        } else if self.has_and && self.has_implicit_or {
            (
                "mixed_operators",
                "AND is mixed with clauses that have no operator between them: add the missing operator, and use \
                 parentheses if it is OR",
            )
        } else if self.has_plus && self.has_or {
            ("mixed_operators", "+ makes a clause required, so +a OR b finds the same objects as a: write a OR b")
        } else if self.has_negated_alternative {
            ("negation", "a OR NOT b finds the same objects as a AND NOT b: write a OR (*:* NOT b)")
        } else {
            return None;
        };
        Some(Warning { code, message: message.into() })
    }
}

/// Translates a common word for the state of a flag to `true` or `false`.
pub(super) fn boolean(field: &str, word: &str) -> Result<&'static str, QueryError> {
    match boolean_word(word) {
        Some(true) => Ok("true"),
        Some(false) => Ok("false"),
        None => Err(not_boolean(field, &format!("'{}'", excerpt(word)))),
    }
}

pub(super) fn not_boolean(field: &str, found: &str) -> QueryError {
    QueryError(format!("the field '{}' is a flag or boolean: use true or false instead of {found}", excerpt(field)))
}

/// The error for a term without a field, if there is no default field.
pub(super) fn missing_field(token: Token<'_>) -> QueryError {
    let term = match token {
        Token::Word(text) | Token::Wildcard(text) => excerpt(text),
        Token::Quoted(text) => format!("\"{}\"", excerpt(text)),
        Token::Regex(text) => format!("/{}/", excerpt(text)),
        _ => "[... TO ...]".to_owned(),
    };
    let advice = matches!(token, Token::Word(_) | Token::Wildcard(_)).then(|| correction(&term)).flatten();
    let advice = advice.as_deref().unwrap_or(r#"write FIELD:VALUE, FIELD:"several words" or FIELD:[LOW TO HIGH]"#);
    QueryError(format!("no field name is specified for '{term}': {advice}"))
}

/// Adds the correct form to the error for a clause such as `age_counter:>5`.
pub(super) fn invalid_value(error: QueryError, field: &str, value: &str) -> QueryError {
    match comparison(field, value) {
        Some(advice) => QueryError(format!("{error}: {advice}")),
        None => error,
    }
}

/// Adds the correct forms to the error for a clause such as `age_counter:-5`.
pub(super) fn negated_value(error: &QueryError, field: &str) -> QueryError {
    let field = excerpt(field);
    QueryError(format!("{error}: escape a minus sign, as in {field}:\\-5, or exclude a value with -{field}:VALUE"))
}

/// Advice for a word that is an operator or a comparison in other query languages.
fn correction(word: &str) -> Option<String> {
    if let Some(operator) = ["AND", "OR", "NOT"].into_iter().find(|operator| operator.eq_ignore_ascii_case(word)) {
        return Some(format!("write the operator in uppercase, as {operator}"));
    }
    let (field, rest) = word.split_at(word.find(COMPARISON_SIGNS)?);
    comparison(if field.is_empty() { "FIELD" } else { field }, rest)
}

/// Translates a condition such as `>=5` to Solr's syntax.
fn comparison(field: &str, condition: &str) -> Option<String> {
    let value = condition.trim_start_matches(COMPARISON_SIGNS);
    let sign = condition.strip_suffix(value)?;
    let (field, value) = (excerpt(field), excerpt(if value.is_empty() { "VALUE" } else { value }));
    let escape = if value.starts_with('-') { "\\" } else { "" };
    Some(match sign {
        "=" | "==" => format!("write {field}:{escape}{value}"),
        "!=" | "<>" => format!("write -{field}:{escape}{value}"),
        ">" => format!("write {field}:{{{value} TO *]"),
        ">=" => format!("write {field}:[{value} TO *]"),
        "<" => format!("write {field}:[* TO {value}}}"),
        "<=" => format!("write {field}:[* TO {value}]"),
        _ => return None,
    })
}
