//! Translates wildcards and Lucene's regular expressions into the syntax of the crate `regex`.

use crate::search::solr::error::{QueryError, excerpt};

const DEPTH_MAX: usize = 16;

fn push_literal(out: &mut String, character: char) {
    if character.is_ascii_punctuation() && !matches!(character, '<' | '>') {
        out.push('\\');
    }
    out.push(character);
}

pub(super) fn of_wildcard(text: &str) -> String {
    let (mut out, mut characters) = (String::new(), text.chars());
    while let Some(character) = characters.next() {
        match character {
            '*' => out += ".*",
            '?' => out += ".",
            '\\' => push_literal(&mut out, characters.next().unwrap_or('\\')),
            _ => push_literal(&mut out, character),
        }
    }
    out
}

pub(super) fn of_regex(text: &str) -> Result<String, QueryError> {
    let mut reader = Reader { text, rest: text, out: String::new() };
    if !text.is_empty() {
        reader.alternatives(0)?;
    }
    if reader.rest.is_empty() { Ok(reader.out) } else { Err(reader.expected("the end")) }
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    out: String,
}

impl Reader<'_> {
    fn expected(&self, what: &str) -> QueryError {
        let position = self.text.chars().count() - self.rest.chars().count();
        QueryError(format!("expected {what} at position {position} of /{}/", excerpt(self.text)))
    }

    fn skip(&mut self, sign: char) -> bool {
        self.rest.strip_prefix(sign).map(|rest| self.rest = rest).is_some()
    }

    /// Passes on a sign that means the same in both dialects.
    fn copy(&mut self, sign: char) -> bool {
        self.skip(sign).then(|| self.out.push(sign)).is_some()
    }

    fn close(&mut self, sign: char) -> Result<(), QueryError> {
        if self.copy(sign) { Ok(()) } else { Err(self.expected(&format!("'{sign}'"))) }
    }

    fn alternatives(&mut self, depth: usize) -> Result<(), QueryError> {
        if depth > DEPTH_MAX {
            return Err(self.expected("fewer brackets"));
        }
        loop {
            let start = self.out.len();
            self.atom(depth)?;
            while self.repetition()? {
                // Without the brackets, a following `?` would only make it lazy.
                self.out.insert(start, '(');
                self.out.push(')');
            }
            if !self.copy('|') && (self.rest.is_empty() || self.rest.starts_with(')')) {
                return Ok(());
            }
        }
    }

    fn repetition(&mut self) -> Result<bool, QueryError> {
        if !self.copy('{') {
            return Ok(self.copy('*') || self.copy('+') || self.copy('?'));
        }
        if !self.digits() {
            return Err(self.expected("a number"));
        }
        if self.copy(',') {
            self.digits();
        }
        self.close('}').map(|()| true)
    }

    fn digits(&mut self) -> bool {
        let (digits, rest) = self.rest.split_at(self.rest.bytes().take_while(u8::is_ascii_digit).count());
        self.out += digits;
        self.rest = rest;
        !digits.is_empty()
    }

    fn atom(&mut self, depth: usize) -> Result<(), QueryError> {
        if let Some(operator) = self.rest.chars().next().filter(|sign| "&~#<".contains(*sign)) {
            Err(QueryError::unsupported(format_args!("the regular expression operator {operator}")))
        } else if self.skip('@') {
            self.out += "(.*)";
            Ok(())
        } else if self.copy('.') {
            Ok(())
        } else if self.copy('(') {
            if !self.rest.starts_with(')') {
                self.alternatives(depth + 1)?;
            }
            self.close(')')
        } else if self.copy('[') {
            self.class()
        } else if self.skip('"') {
            let (quoted, rest) = self.rest.split_once('"').ok_or_else(|| self.expected("'\"'"))?;
            self.out.push('(');
            quoted.chars().for_each(|character| push_literal(&mut self.out, character));
            self.out.push(')');
            self.rest = rest;
            Ok(())
        } else {
            self.literal()
        }
    }

    fn class(&mut self) -> Result<(), QueryError> {
        self.copy('^');
        loop {
            self.literal()?;
            if self.copy('-') {
                self.literal()?;
            }
            if self.rest.is_empty() || self.rest.starts_with(']') {
                return self.close(']');
            }
        }
    }

    fn literal(&mut self) -> Result<(), QueryError> {
        self.skip('\\');
        let character = self.rest.chars().next().ok_or_else(|| self.expected("a character"))?;
        self.skip(character);
        push_literal(&mut self.out, character);
        Ok(())
    }
}
