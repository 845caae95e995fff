//! Converts JSON to terms and back, as Riak's own library does. An object is the term `{struct,[{Name,Value}]}`, and a
//! string is a binary. A list that begins with a pair becomes an object, and names may repeat.

mod read;

use bytes::Bytes;
use thiserror::Error;

pub(crate) use self::read::ParseError;
pub use self::read::parse;
pub(crate) use self::read::{
    has_more_commas, parse_counting_all, parse_counting_all_keeping_floats, parse_keeping_floats,
};
use super::{Term, print};

/// A term has no JSON form.
#[derive(Clone, Debug, PartialEq, Error)]
pub enum RenderError {
    /// JSON has no form for this term at this place.
    #[error("a result cannot be represented as JSON")]
    NoForm(Term),
    /// A text is not UTF-8.
    #[error("a result is not UTF-8")]
    NotUtf8(Bytes),
}

/// A parsed JSON object. If a name repeats, the first one counts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Object<'a>(&'a [Term]);

impl<'a> Object<'a> {
    /// Returns the term as an object, if it is one.
    pub(crate) fn of(term: &'a Term) -> Option<Self> {
        match term.as_pair()? {
            (kind, Term::List(pairs)) if kind.is_atom("struct") => Some(Self(pairs)),
            _ => None,
        }
    }

    /// The value under a name.
    pub(crate) fn get(self, name: &str) -> Option<&'a Term> {
        self.members().find(|(member, _)| *member == name.as_bytes()).map(|(_, value)| value)
    }

    /// The only member, if there is exactly one.
    pub(crate) fn only(self) -> Option<(&'a [u8], &'a Term)> {
        if self.0.len() == 1 { self.members().next() } else { None }
    }

    /// All names and values, in order.
    pub(crate) fn members(self) -> impl Iterator<Item = (&'a [u8], &'a Term)> {
        self.shared_members().map(|(name, value)| (&name[..], value))
    }

    /// The same, with names that can be kept without a copy.
    pub(crate) fn shared_members(self) -> impl Iterator<Item = (&'a Bytes, &'a Term)> {
        self.0.iter().filter_map(|pair| match pair.as_pair()? {
            (Term::Binary(name), value) => Some((name, value)),
            _ => None,
        })
    }
}

/// Renders a term as JSON, in ASCII.
///
/// # Errors
/// When the term has no JSON form.
pub fn render(term: &Term) -> Result<String, RenderError> {
    excerpt(term, usize::MAX)
}

/// Renders the first `length_max` bytes of a term's JSON.
///
/// # Errors
/// When this part has no JSON form.
pub(crate) fn excerpt(term: &Term, length_max: usize) -> Result<String, RenderError> {
    let mut out = String::new();
    write(term, &mut out, length_max)?;
    // The text is ASCII, so it can be cut anywhere.
    out.truncate(length_max);
    Ok(out)
}

/// Renders a list with these terms as JSON, in ASCII.
pub(crate) fn render_list(terms: &[Term]) -> Result<String, RenderError> {
    let mut out = String::new();
    write_list(terms, &mut out, usize::MAX)?;
    Ok(out)
}

/// Renders a term, or enough of it to fill `length_max` bytes.
fn write(term: &Term, out: &mut String, length_max: usize) -> Result<(), RenderError> {
    match term {
        Term::Integer(integer) => out.push_str(&integer.to_string()),
        Term::Float(float) => out.push_str(&print::float(*float)),
        Term::Atom(name) => match &name[..] {
            b"true" | b"false" | b"null" => out.push_str(&String::from_utf8_lossy(name)),
            _ => write_string(name, out, length_max)?,
        },
        Term::Binary(bytes) => write_string(bytes, out, length_max)?,
        Term::List(terms) => write_list(terms, out, length_max)?,
        Term::Tuple(parts) => match &parts[..] {
            [kind, Term::List(pairs)] if kind.is_atom("struct") => write_object(pairs, out, length_max)?,
            [kind, Term::List(terms)] if kind.is_atom("array") => write_array(terms, out, length_max)?,
            _ => return Err(RenderError::NoForm(term.clone())),
        },
        Term::Record(_) | Term::Improper(..) => return Err(RenderError::NoForm(term.clone())),
    }
    Ok(())
}

fn write_list(terms: &[Term], out: &mut String, length_max: usize) -> Result<(), RenderError> {
    if terms.first().is_some_and(is_member) {
        write_object(terms, out, length_max)
    } else {
        write_array(terms, out, length_max)
    }
}

/// Whether a term is a pair. In JSON, pairs can only be members of an object.
pub(crate) fn is_member(term: &Term) -> bool {
    term.as_pair().is_some_and(|(name, _)| !["struct", "array", "json"].iter().any(|kind| name.is_atom(kind)))
}

fn write_array(terms: &[Term], out: &mut String, length_max: usize) -> Result<(), RenderError> {
    out.push('[');
    for (index, term) in terms.iter().enumerate() {
        if out.len() >= length_max {
            break;
        }
        if index > 0 {
            out.push(',');
        }
        write(term, out, length_max)?;
    }
    out.push(']');
    Ok(())
}

fn write_object(pairs: &[Term], out: &mut String, length_max: usize) -> Result<(), RenderError> {
    out.push('{');
    for (index, pair) in pairs.iter().enumerate() {
        if out.len() >= length_max {
            break;
        }
        if index > 0 {
            out.push(',');
        }
        let no_form = || RenderError::NoForm(pair.clone());
        let Term::Tuple(parts) = pair else { return Err(no_form()) };
        let [name, value] = &parts[..] else { return Err(no_form()) };
        match name {
            Term::Atom(name) | Term::Binary(name) => write_string(name, out, length_max)?,
            Term::Integer(integer) => {
                out.push('"');
                out.push_str(&integer.to_string());
                out.push('"');
            }
            _ => return Err(no_form()),
        }
        out.push(':');
        write(value, out, length_max)?;
    }
    out.push('}');
    Ok(())
}

fn write_string(bytes: &Bytes, out: &mut String, length_max: usize) -> Result<(), RenderError> {
    let text = std::str::from_utf8(bytes).map_err(|_| RenderError::NotUtf8(bytes.clone()))?;
    // A long text gets its room at once, with some for the brackets after it. Growing would take twice as much.
    out.reserve(text.chars().take(length_max).map(escaped_bytes).sum::<usize>().min(length_max) + 256);
    out.push('"');
    for character in text.chars() {
        if out.len() >= length_max {
            break;
        }
        escape(character, |byte| out.push(byte.into()));
    }
    out.push('"');
    Ok(())
}

/// The letter that stands for a character after a backslash, if there is one.
fn short_escape(character: char) -> Option<u8> {
    Some(match character {
        '"' => b'"',
        '\\' => b'\\',
        '\n' => b'n',
        '\r' => b'r',
        '\t' => b't',
        '\u{8}' => b'b',
        '\u{c}' => b'f',
        _ => return None,
    })
}

/// The length of what [`escape`] writes.
pub(crate) fn escaped_bytes(character: char) -> usize {
    match (short_escape(character), character) {
        (Some(_), _) => 2,
        (None, ' '..='~') => 1,
        (None, _) => 6 * character.len_utf16(),
    }
}

/// Writes a character of a string as Riak does: in printable ASCII. Old clients read its JSON as Latin-1.
pub(crate) fn escape(character: char, mut push: impl FnMut(u8)) {
    match (short_escape(character), character) {
        (Some(letter), _) => [b'\\', letter].into_iter().for_each(push),
        (None, ' '..='~') => push(character as u8),
        (None, _) => {
            for unit in character.encode_utf16(&mut [0; 2]) {
                let digit = |shift: u16| char::from_digit((*unit >> shift & 15).into(), 16).map_or(b'0', |it| it as u8);
                [b'\\', b'u', digit(12), digit(8), digit(4), digit(0)].into_iter().for_each(&mut push);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Term {
        parse(text.as_bytes(), 1000).unwrap()
    }

    #[test]
    fn texts_come_back_with_their_order_and_repeated_names() {
        for text in [
            r#"{"b":1,"a":[],"b":2.5}"#,
            r#"[1,-2,true,false,null,"x",{"a":{}},18446744073709551615]"#,
            r#""\u00e9\ud83d\ude00\"\\\n\u0001\u007f""#,
            "1.0e300",
        ] {
            assert_eq!(render(&read(text)).unwrap(), text);
        }
    }

    #[test]
    fn floats_come_back_exactly() {
        let term = read("66666666666666666666666666666666666626666");
        assert!(matches!(term, Term::Float(_)));
        assert_eq!(read(&render(&term).unwrap()), term);
    }

    #[test]
    fn the_first_of_repeated_names_counts() {
        let term = read(r#"{"a":1,"a":2}"#);
        assert_eq!(Object::of(&term).unwrap().get("a"), Some(&Term::Integer(1)));
        assert!(Object::of(&term).unwrap().only().is_none());
        assert!(Object::of(&read("[1]")).is_none());
    }

    #[test]
    fn a_list_that_begins_with_a_pair_is_an_object() {
        let pair = |a: &str, b: &str| Term::Tuple(vec![Term::binary(a.as_bytes()), Term::binary(b.as_bytes())]);
        assert_eq!(render_list(&[pair("b", "k0"), pair("b", "k1")]).unwrap(), r#"{"b":"k0","b":"k1"}"#);
        let mixed = render_list(&[pair("b", "k0"), Term::Integer(1)]);
        assert_eq!(mixed, Err(RenderError::NoForm(Term::Integer(1))));
        let plain = render_list(&[Term::Integer(1), pair("b", "k0")]);
        assert_eq!(plain, Err(RenderError::NoForm(pair("b", "k0"))));
    }

    #[test]
    fn what_json_cannot_say_is_an_error() {
        let record = Term::Record(vec![Term::atom("r_object")]);
        assert_eq!(render(&record), Err(RenderError::NoForm(record.clone())));
        let bytes = Bytes::from_static(&[0xff]);
        assert_eq!(render(&Term::Binary(bytes.clone())), Err(RenderError::NotUtf8(bytes)));
        assert_eq!(render(&Term::atom("undefined")).unwrap(), r#""undefined""#);
    }
}
