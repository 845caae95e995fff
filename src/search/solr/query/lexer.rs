//! Cuts a query into tokens. Their texts keep their escapes.

use std::fmt::Display;
use std::ops::Bound;

use crate::search::solr::error::{QueryError, SYNTAX_ERROR, excerpt};

const BLANKS: [char; 5] = [' ', '\t', '\n', '\r', '\u{3000}'];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Token<'a> {
    And,
    Or,
    Plus,
    /// `-`, `!` or `NOT`.
    Not,
    Open,
    Close,
    Colon,
    Boost(f32),
    Tilde(Option<f32>),
    Word(&'a str),
    Wildcard(&'a str),
    Quoted(&'a str),
    Regex(&'a str),
    Range(Bound<&'a str>, Bound<&'a str>),
    End,
}

#[derive(Clone)]
pub(super) struct Lexer<'a> {
    query: &'a str,
    /// The query from the current token on.
    from_token: &'a str,
    rest: &'a str,
    pub(super) token: Token<'a>,
    pub(super) previous: Token<'a>,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(query: &'a str) -> Result<Self, QueryError> {
        let mut lexer = Self { query, from_token: query, rest: query, token: Token::End, previous: Token::End };
        lexer.advance()?;
        Ok(lexer)
    }

    /// Passes the current token, and returns it.
    pub(super) fn advance(&mut self) -> Result<Token<'a>, QueryError> {
        self.skip_blanks();
        self.from_token = self.rest;
        let next = self.read()?;
        self.previous = std::mem::replace(&mut self.token, next);
        Ok(self.previous)
    }

    /// Whether the current token is a star that is not the start of `*:*`.
    pub(super) fn is_at_lone_star(&self) -> bool {
        self.token == Token::Wildcard("*") && !self.rest.trim_start_matches(BLANKS).starts_with(':')
    }

    pub(super) fn follows_blank(&self) -> bool {
        self.query[..self.query.len() - self.from_token.len()].ends_with(BLANKS)
    }

    pub(super) fn error(&self, reason: impl Display) -> QueryError {
        QueryError(format!("{SYNTAX_ERROR}Cannot parse '{}': {reason}", excerpt(self.query)))
    }

    fn error_here(&self, reason: impl Display) -> QueryError {
        let column = self.query[..self.query.len() - self.from_token.len()].chars().count();
        self.error(format_args!("{reason} at column {column}"))
    }

    pub(super) fn unexpected(&self) -> QueryError {
        let text = &self.from_token[..self.from_token.len() - self.rest.len()];
        self.error_here(format_args!("Encountered \"{}\"", excerpt(if text.is_empty() { "<EOF>" } else { text })))
    }

    /// A token's text without its escapes.
    pub(super) fn unescape(&self, text: &str) -> Result<String, QueryError> {
        // Java's escapes are units of UTF-16, so two of them may be one character.
        let (mut units, mut characters) = (Vec::new(), text.chars());
        let invalid = || self.error("invalid escape sequence");
        while let Some(character) = characters.next() {
            let is_escape = character == '\\';
            match if is_escape { characters.next().ok_or_else(invalid)? } else { character } {
                'u' if is_escape => {
                    let unit = (0..4).try_fold(0, |unit, _| Some(unit * 16 + characters.next()?.to_digit(16)? as u16));
                    units.push(unit.ok_or_else(invalid)?);
                }
                character => units.extend_from_slice(character.encode_utf16(&mut [0; 2])),
            }
        }
        String::from_utf16(&units).map_err(|_| invalid())
    }

    fn skip_blanks(&mut self) {
        self.rest = self.rest.trim_start_matches(BLANKS);
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn read(&mut self) -> Result<Token<'a>, QueryError> {
        let Some(first) = self.rest.chars().next() else { return Ok(Token::End) };
        if !ends_word(first) && !"+-!/".contains(first) {
            return Ok(self.word());
        }
        let sign = self.take(first.len_utf8());
        Ok(match first {
            '+' | '-' | '!' if self.rest.starts_with(BLANKS) => Token::Word(sign),
            '+' => Token::Plus,
            '-' | '!' => Token::Not,
            '(' => Token::Open,
            ')' => Token::Close,
            ':' => Token::Colon,
            '^' => Token::Boost(self.number().ok_or_else(|| self.error_here("a number must follow the ^"))?),
            '~' => Token::Tilde(self.number()),
            '"' => Token::Quoted(self.until('"')?),
            '/' => Token::Regex(self.until('/')?),
            '{' if self.rest.starts_with('!') => return Err(QueryError::unsupported("the syntax {!...}")),
            '[' | '{' => self.range(first == '[')?,
            _ => return Err(self.unexpected()),
        })
    }

    fn word(&mut self) -> Token<'a> {
        match self.take(find_unescaped(self.rest, ends_word).unwrap_or(self.rest.len())) {
            "AND" | "&&" => Token::And,
            "OR" | "||" => Token::Or,
            "NOT" => Token::Not,
            word if first_wildcard(word).is_some() => Token::Wildcard(word),
            word => Token::Word(word),
        }
    }

    fn number(&mut self) -> Option<f32> {
        let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
        let whole = digits(self.rest);
        let fraction = self.rest[whole..].strip_prefix('.').map_or(0, digits);
        self.take(if whole > 0 && fraction > 0 { whole + 1 + fraction } else { whole }).parse().ok()
    }

    fn until(&mut self, delimiter: char) -> Result<&'a str, QueryError> {
        let end = find_unescaped(self.rest, |character| character == delimiter);
        let text = self.take(end.ok_or_else(|| self.error_here(format_args!("unclosed {delimiter}")))?);
        self.take(1);
        Ok(text)
    }

    fn range(&mut self, includes_lower: bool) -> Result<Token<'a>, QueryError> {
        let lower = self.bound()?;
        self.rest = self.rest.strip_prefix("TO ").unwrap_or(self.rest);
        let upper = self.bound()?;
        if !self.rest.starts_with([']', '}']) {
            let error = self.error_here("a range must end with ] or } after its two bounds");
            let has_lowercase_to = upper.is_some_and(|word| word.eq_ignore_ascii_case("to"));
            return Err(if has_lowercase_to { QueryError(format!("{error}: write TO in uppercase")) } else { error });
        }
        let bound = |text: Option<_>, includes| {
            text.map_or(Bound::Unbounded, if includes { Bound::Included } else { Bound::Excluded })
        };
        Ok(Token::Range(bound(lower, includes_lower), bound(upper, self.take(1) == "]")))
    }

    fn bound(&mut self) -> Result<Option<&'a str>, QueryError> {
        self.skip_blanks();
        // As in Solr, the longer token wins. Quotes that do not form a quoted bound are ordinary characters.
        let unquoted_bytes = self.rest.find([' ', ']', '}']).unwrap_or(self.rest.len());
        let text = if let Some(quoted) = quoted_bound(self.rest).filter(|quoted| quoted.len() + 2 >= unquoted_bytes) {
            self.take(quoted.len() + 2);
            Some(quoted)
        } else {
            match self.take(unquoted_bytes) {
                "" | "TO" => return Err(self.error_here("a bound is missing in the range")),
                "*" => None,
                text => Some(text),
            }
        };
        self.skip_blanks();
        Ok(text)
    }
}

/// The content of the quoted range bound at the start of `text`. It must have at least one character. It ends at the
/// first quote that does not follow a backslash or, if there is none, at the last quote.
fn quoted_bound(text: &str) -> Option<&str> {
    let text = text.strip_prefix('"')?;
    let mut candidates = text.match_indices('"').map(|(end, _)| &text[..end]);
    let content = candidates.clone().find(|content| !content.ends_with('\\')).or_else(|| candidates.next_back());
    content.filter(|content| !content.is_empty())
}

fn ends_word(character: char) -> bool {
    BLANKS.contains(&character) || "():^[]\"{}~".contains(character)
}

pub(super) fn first_wildcard(word: &str) -> Option<usize> {
    find_unescaped(word, |character| matches!(character, '*' | '?'))
}

fn find_unescaped(text: &str, is_wanted: impl Fn(char) -> bool) -> Option<usize> {
    let mut is_escaped = false;
    text.find(|character| {
        let is_found = !is_escaped && is_wanted(character);
        is_escaped = !is_escaped && character == '\\';
        is_found
    })
}
