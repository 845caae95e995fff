//! Prints terms as Riak does in error texts (`riak-behaviour.md#error-texts`): always on one line.

use std::fmt::Write;

use super::Term;

/// The number of bytes of a client's name or value that an error text or a log shows.
pub(crate) const QUOTED_BYTES_MAX: usize = 64 * 1024;

/// Prints bytes of a client. Of long ones, this prints the beginning and three dots.
fn quote(bytes: &[u8], print: impl Fn(&[u8]) -> String) -> String {
    let shown = head(bytes, QUOTED_BYTES_MAX);
    print(shown) + if shown.len() < bytes.len() { "..." } else { "" }
}

/// Prints bytes as plain text. Long ones are cut off.
pub(crate) fn text(bytes: &[u8]) -> String {
    quote(bytes, |bytes| String::from_utf8_lossy(bytes).into_owned())
}

/// Prints a binary. A long one is cut off.
pub(crate) fn binary(bytes: &[u8]) -> String {
    quote(bytes, whole_binary)
}

/// Prints a term. The text is cut off after `length_max` bytes.
pub fn term(term: &Term, length_max: usize) -> String {
    let mut out = String::new();
    write(term, &mut out, length_max);
    if out.len() > length_max {
        out.truncate(out.floor_char_boundary(length_max));
        out.push_str("...");
    }
    out
}

/// Prints a term, or enough of it to fill `length_max` bytes.
fn write(term: &Term, out: &mut String, length_max: usize) {
    if out.len() > length_max {
        return;
    }
    match term {
        Term::Integer(integer) => {
            let _ = write!(out, "{integer}");
        }
        Term::Float(float) => out.push_str(&self::float(*float)),
        Term::Atom(name) => out.push_str(&atom(name)),
        Term::Tuple(terms) | Term::Record(terms) => write_each('{', terms, '}', out, length_max),
        Term::List(terms) => match characters(terms, length_max) {
            Some(text) => out.push_str(&string(&text)),
            None => write_each('[', terms, ']', out, length_max),
        },
        Term::Improper(terms, end) => {
            write_each('[', terms, '|', out, length_max);
            write(end, out, length_max);
            out.push(']');
        }
        Term::Binary(bytes) => out.push_str(&whole_binary(head(bytes, length_max))),
    }
}

fn write_each(open: char, terms: &[Term], close: char, out: &mut String, length_max: usize) {
    out.push(open);
    for (index, term) in terms.iter().enumerate() {
        if out.len() > length_max {
            return;
        }
        if index > 0 {
            out.push(',');
        }
        write(term, out, length_max);
    }
    out.push(close);
}

/// The text of a list, if all are printable characters. Of a long list this looks only at the part that is printed.
fn characters(terms: &[Term], length_max: usize) -> Option<String> {
    let character = |term: &Term| match term {
        Term::Integer(integer) => u8::try_from(*integer).ok().filter(is_printable).map(char::from),
        _ => None,
    };
    let text: Option<String> = terms.iter().take(length_max.saturating_add(1)).map(character).collect();
    text.filter(|text| !text.is_empty())
}

/// The part of the bytes that is printed. A character is never cut.
fn head(bytes: &[u8], length_max: usize) -> &[u8] {
    let Some(head) = bytes.get(..length_max.saturating_add(1)) else { return bytes };
    match std::str::from_utf8(head) {
        Err(error) if error.error_len().is_none() => head.get(..error.valid_up_to()).unwrap_or(head),
        _ => head,
    }
}

/// Prints a float. It always has a fraction, and an exponent if that makes it shorter.
pub(crate) fn float(float: f64) -> String {
    let whole = |digits: &str| if digits.contains('.') { "" } else { ".0" };
    let plain = format!("{float}");
    let plain = format!("{plain}{}", whole(&plain));
    match format!("{float:e}").split_once('e') {
        Some((digits, exponent)) if digits.len() + whole(digits).len() + 1 + exponent.len() < plain.len() => {
            format!("{digits}{}e{exponent}", whole(digits))
        }
        _ => plain,
    }
}

fn is_printable(byte: &u8) -> bool {
    matches!(byte, 32..=126 | 160..=255 | 8..=13 | 27)
}

/// Prints a binary: as text if Riak does so, and otherwise as a list of bytes. Clients decode error texts as UTF-8, so
/// other binaries are never printed as text.
fn whole_binary(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok("") => "<<>>".into(),
        Ok(text) if bytes.iter().all(is_printable) => format!("<<\"{}\">>", escaped(text)),
        _ => {
            let numbers: Vec<_> = bytes.iter().map(u8::to_string).collect();
            format!("<<{}>>", numbers.join(","))
        }
    }
}

/// Prints a list of characters.
pub(crate) fn string(text: &str) -> String {
    format!("\"{}\"", escaped(text))
}

fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\t' => out.push_str("\\t"),
            '\r' => out.push_str("\\r"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\u{b}' => out.push_str("\\v"),
            '\u{1b}' => out.push_str("\\e"),
            other => out.push(other),
        }
    }
    out
}

/// Erlang's reserved words.
const WORDS: [&str; 27] = [
    "after", "and", "andalso", "band", "begin", "bnot", "bor", "bsl", "bsr", "bxor", "case", "catch", "cond", "div",
    "end", "fun", "if", "let", "not", "of", "or", "orelse", "receive", "rem", "try", "when", "xor",
];

/// Prints an atom. It is quoted if Erlang needs the quotes to read it.
pub(crate) fn atom(name: &[u8]) -> String {
    let text = text(name);
    let is_bare = text.starts_with(|first: char| first.is_ascii_lowercase())
        && !WORDS.contains(&&text[..])
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '@');
    if is_bare {
        return text;
    }
    let mut out = String::from("'");
    for character in text.chars() {
        if matches!(character, '\'' | '\\') {
            out.push('\\');
        }
        let _ = out.write_char(character);
    }
    out.push('\'');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binaries_print_as_riak_prints_them() {
        assert_eq!(binary(b""), "<<>>");
        assert_eq!(binary(b"abc"), r#"<<"abc">>"#);
        assert_eq!(binary(b"a\"\\\n\x1b"), r#"<<"a\"\\\n\e">>"#);
        assert_eq!(binary(&[0, 1, 2, 255]), "<<0,1,2,255>>");
        assert_eq!(binary(&[200, 201]), "<<200,201>>");
    }

    #[test]
    fn terms_print_on_one_line_and_are_cut() {
        let key = Term::Tuple(vec![Term::binary(b"b"), Term::binary(b"k")]);
        let input = Term::Tuple(vec![key, Term::atom("undefined"), Term::List(vec![Term::Integer(300)])]);
        assert_eq!(term(&input, 500), r#"{{<<"b">>,<<"k">>},undefined,[300]}"#);
        assert_eq!(term(&input, 8), r#"{{<<"b">..."#);
        assert_eq!(term(&Term::characters(b"a\"b"), 500), r#""a\"b""#);
        assert_eq!(term(&Term::List(vec![]), 500), "[]");
        let improper = Term::Improper(vec![Term::Integer(97), Term::Integer(98)], Box::new(Term::atom("c")));
        assert_eq!(term(&improper, 500), "[97,98|c]");
        let long = Term::binary("é".repeat(1000).as_bytes());
        assert!(term(&long, 10).starts_with("<<"));
        assert!(term(&long, 10).len() <= 13);
    }

    #[test]
    fn floats_are_as_short_as_they_can_be() {
        for (float, text) in [
            (1.0, "1.0"),
            (-0.0, "-0.0"),
            (100.0, "100.0"),
            (1000.0, "1.0e3"),
            (123456.0, "123456.0"),
            (0.0001, "0.0001"),
            (0.00012, "1.2e-4"),
            (1e300, "1.0e300"),
            (1.5e-7, "1.5e-7"),
        ] {
            assert_eq!(self::float(float), text);
        }
    }

    #[test]
    fn atoms_are_quoted_where_they_must_be() {
        assert_eq!(atom(b"riak_kv@1"), "riak_kv@1");
        assert_eq!(atom(b"No Such"), "'No Such'");
        assert_eq!(atom(b"it's"), r"'it\'s'");
        assert_eq!(atom(b""), "''");
        assert_eq!(atom(b"end"), "'end'");
    }
}
