//! Parses JSON. Like Riak's library, this accepts more than the standard: control characters and unknown escapes in
//! strings, a comma after the last element, and names that are not strings.

use thiserror::Error;

use crate::support::erlang::Term;

/// The largest depth of nested lists and objects.
const DEPTH_MAX: usize = 128;

/// A text is not valid JSON, or exceeds a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ParseError {
    /// The text is malformed, or ends too early.
    #[error("the JSON is malformed at byte {offset}")]
    Malformed {
        /// The position of the error.
        offset: usize,
    },
    /// A string is not UTF-8, or does not end.
    #[error("the JSON string that begins at byte {offset} is unterminated or not UTF-8")]
    String {
        /// The offset of the string.
        offset: usize,
    },
    /// Lists and objects are nested too deep.
    #[error("the JSON is too deep at byte {offset}")]
    TooDeep {
        /// The offset at which the limit was reached.
        offset: usize,
    },
    /// There are too many values.
    #[error("too many values at byte {offset}")]
    TooMany {
        /// The offset at which the limit was reached.
        offset: usize,
    },
}

/// Parses a JSON text of at most `terms_max` values. Names count as values.
///
/// # Errors
/// When the text is malformed or exceeds a limit.
pub fn parse(text: &[u8], terms_max: usize) -> Result<Term, ParseError> {
    read(Reader { text, offset: 0, terms_left: terms_max, counts_wrappers: false, keeps_floats: false })
}

/// Like [`parse`], but counts all terms that are made: three for an object, and three for a name with its value.
pub(crate) fn parse_counting_all(text: &[u8], terms_max: usize) -> Result<Term, ParseError> {
    read(Reader { text, offset: 0, terms_left: terms_max, counts_wrappers: true, keeps_floats: false })
}

/// Like [`parse`], but a number that is no integer of 128 bits becomes an atom with its text. So no digit is lost.
pub(crate) fn parse_keeping_floats(text: &[u8], terms_max: usize) -> Result<Term, ParseError> {
    read(Reader { text, offset: 0, terms_left: terms_max, counts_wrappers: false, keeps_floats: true })
}

/// Combines [`parse_counting_all`] and [`parse_keeping_floats`].
pub(crate) fn parse_counting_all_keeping_floats(text: &[u8], terms_max: usize) -> Result<Term, ParseError> {
    read(Reader { text, offset: 0, terms_left: terms_max, counts_wrappers: true, keeps_floats: true })
}

fn read(mut reader: Reader<'_>) -> Result<Term, ParseError> {
    let term = reader.value(DEPTH_MAX)?;
    match reader.next() {
        None => Ok(term),
        Some(_) => Err(reader.malformed()),
    }
}

/// Whether a text has more than `max` commas outside of its strings. This takes no memory.
pub(crate) fn has_more_commas(text: &[u8], max: usize) -> bool {
    let (mut in_string, mut is_escaped) = (false, false);
    let mut commas = text.iter().filter(|&&byte| {
        in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        byte == b',' && !in_string
    });
    text.len() > max && commas.nth(max).is_some()
}

struct Reader<'a> {
    text: &'a [u8],
    offset: usize,
    terms_left: usize,
    /// Whether the terms count that only give an object its form.
    counts_wrappers: bool,
    keeps_floats: bool,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a [u8] {
        self.text.get(self.offset..).unwrap_or_default()
    }

    /// Skips white space, and returns the next byte without consuming it.
    fn next(&mut self) -> Option<u8> {
        let is_space = |byte: &&u8| matches!(byte, b' ' | b'\t' | b'\r' | b'\n');
        self.offset += self.rest().iter().take_while(is_space).count();
        self.rest().first().copied()
    }

    /// Skips white space, and then this byte if it is next. Returns whether it was.
    fn skip(&mut self, byte: u8) -> bool {
        let is_next = self.next() == Some(byte);
        self.offset += usize::from(is_next);
        is_next
    }

    fn malformed(&self) -> ParseError {
        ParseError::Malformed { offset: self.offset }
    }

    fn value(&mut self, depth_left: usize) -> Result<Term, ParseError> {
        let too_deep = ParseError::TooDeep { offset: self.offset };
        if self.skip(b'[') {
            let depth_left = depth_left.checked_sub(1).ok_or(too_deep)?;
            self.count()?;
            return Ok(Term::List(self.elements(b']', |reader| reader.value(depth_left))?));
        }
        if self.skip(b'{') {
            let depth_left = depth_left.checked_sub(1).ok_or(too_deep)?;
            self.count()?;
            self.count_wrappers(2)?;
            let members = self.elements(b'}', |reader| {
                reader.count_wrappers(1)?;
                let name = reader.scalar()?;
                if !reader.skip(b':') {
                    return Err(reader.malformed());
                }
                Ok(Term::Tuple(vec![name, reader.value(depth_left)?]))
            })?;
            return Ok(Term::Tuple(vec![Term::atom("struct"), Term::List(members)]));
        }
        self.scalar()
    }

    /// Reads the elements of a list or object up to its end.
    fn elements(
        &mut self,
        end: u8,
        mut element: impl FnMut(&mut Self) -> Result<Term, ParseError>,
    ) -> Result<Vec<Term>, ParseError> {
        let mut elements = Vec::new();
        while !self.skip(end) {
            if elements.is_empty() {
                // A push would take room for four, which multiplies the memory of nested lists.
                elements.reserve_exact(1);
            }
            elements.push(element(self)?);
            if !self.skip(b',') {
                return if self.skip(end) { Ok(elements) } else { Err(self.malformed()) };
            }
        }
        Ok(elements)
    }

    /// Reads a value that is neither a list nor an object. Names may be any of these.
    fn scalar(&mut self) -> Result<Term, ParseError> {
        self.count()?;
        match self.next() {
            Some(b'"') => self.string().map(|text| Term::Binary(text.into())),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ => {
                let word = ["null", "true", "false"].into_iter().find(|word| self.rest().starts_with(word.as_bytes()));
                let word = word.ok_or_else(|| self.malformed())?;
                self.offset += word.len();
                Ok(Term::atom(word))
            }
        }
    }

    fn count(&mut self) -> Result<(), ParseError> {
        let left = self.terms_left.checked_sub(1);
        self.terms_left = left.ok_or(ParseError::TooMany { offset: self.offset })?;
        Ok(())
    }

    fn count_wrappers(&mut self, wrappers: usize) -> Result<(), ParseError> {
        if self.counts_wrappers { (0..wrappers).try_for_each(|_| self.count()) } else { Ok(()) }
    }

    fn string(&mut self) -> Result<Vec<u8>, ParseError> {
        let begin = self.offset;
        self.offset += 1;
        let mut text = Vec::new();
        loop {
            let rest = self.rest();
            let end = rest.iter().position(|byte| matches!(byte, b'"' | b'\\'));
            let (plain, rest) = rest.split_at(end.unwrap_or(rest.len()));
            if !is_utf8(plain) {
                return Err(ParseError::String { offset: begin });
            }
            text.extend_from_slice(plain);
            self.offset += plain.len();
            let (byte, length) = match rest {
                [] => return Err(ParseError::String { offset: begin }),
                [b'"', ..] => {
                    self.offset += 1;
                    return Ok(text);
                }
                [_, byte @ (b'"' | b'\\' | b'/'), ..] => (*byte, 2),
                [_, b'b', ..] => (8, 2),
                [_, b'f', ..] => (12, 2),
                [_, b'n', ..] => (b'\n', 2),
                [_, b'r', ..] => (b'\r', 2),
                [_, b't', ..] => (b'\t', 2),
                [_, b'u', _, _, _, _, ..] => {
                    let character = self.character()?;
                    text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                    continue;
                }
                // The escape is unknown, so the backslash stays.
                _ => (b'\\', 1),
            };
            text.push(byte);
            self.offset += length;
        }
    }

    /// Reads an escaped character: one code, or a surrogate pair.
    fn character(&mut self) -> Result<char, ParseError> {
        let malformed = self.malformed();
        let high = self.code().ok_or(malformed)?;
        let code = match high {
            0xd800..=0xdbff => match self.code() {
                Some(low @ 0xdc00..=0xdfff) => 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00),
                _ => return Err(malformed),
            },
            _ => high,
        };
        char::from_u32(code).ok_or(malformed)
    }

    fn code(&mut self) -> Option<u32> {
        let digits = self.rest().strip_prefix(b"\\u")?.get(..4)?;
        self.offset += 6;
        u32::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    }

    /// Reads a number. It is an integer if it has neither a fraction nor an exponent.
    fn number(&mut self) -> Result<Term, ParseError> {
        let malformed = self.malformed();
        let begin = self.offset;
        let digits = |reader: &mut Self| {
            let count = reader.rest().iter().take_while(|byte| byte.is_ascii_digit()).count();
            reader.offset += count;
            count
        };
        self.offset += usize::from(self.rest().starts_with(b"-"));
        if self.rest().starts_with(b"0") {
            self.offset += 1;
        } else if digits(self) == 0 {
            return Err(malformed);
        }
        let whole = self.offset;
        if matches!(self.rest(), [b'.', b'0'..=b'9', ..]) {
            self.offset += 1;
            digits(self);
        }
        if let [b'e' | b'E', rest @ ..] = self.rest() {
            self.offset += 1 + usize::from(matches!(rest, [b'+' | b'-', ..]));
            if digits(self) == 0 {
                return Err(malformed);
            }
        }
        let text =
            self.text.get(begin..self.offset).and_then(|text| std::str::from_utf8(text).ok()).ok_or(malformed)?;
        if whole == self.offset
            && let Ok(integer) = text.parse()
        {
            return Ok(Term::Integer(integer));
        }
        if self.keeps_floats {
            return Ok(Term::Atom(text.to_owned().into()));
        }
        // An integer beyond 128 bits becomes the nearest float.
        let float = text.parse().ok().filter(|float: &f64| float.is_finite());
        float.map(Term::Float).ok_or(malformed)
    }
}

/// Whether the bytes are UTF-8 for Riak's library. It checks how many bytes each character has, but not its code.
fn is_utf8(mut bytes: &[u8]) -> bool {
    loop {
        bytes = match bytes {
            [] => return true,
            [0..=127, rest @ ..]
            | [194..=223, 128..=191, rest @ ..]
            | [224..=239, 128..=191, 128..=191, rest @ ..]
            | [240..=244, 128..=191, 128..=191, 128..=191, rest @ ..] => rest,
            _ => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;
    use crate::support::erlang::json::render;

    fn read(text: &str) -> Result<Term, ParseError> {
        parse(text.as_bytes(), 1000)
    }

    #[track_caller]
    fn check_string(text: &[u8], want: &[u8]) {
        let quoted = [b"\"", text, b"\""].concat();
        assert_eq!(parse(&quoted, 1), Ok(Term::binary(want)), "{}", text.escape_ascii());
    }

    #[test]
    fn strings_are_as_riak_reads_them() {
        check_string(br#"\"\\\/\b\f\n\r\t"#, b"\"\\/\x08\x0c\n\r\t");
        check_string(br"\u0041\u00e9\uD83D\ude00", "Aé😀".as_bytes());
        // Unknown escapes keep their backslash.
        check_string(br"\w+\d{3}\'\x41\U0041", br"\w+\d{3}\'\x41\U0041");
        check_string(br"\u12", br"\u12");
        check_string(b"a\n\tb\0\x7f", b"a\n\tb\0\x7f");
        // This is half of a surrogate pair in UTF-8.
        check_string(b"\xed\xa0\x80", b"\xed\xa0\x80");
        for text in [r"\ud83d", r"\ud83dx", r"\ud83d\u0041", r"\ude00", r"\u12g4"] {
            assert!(matches!(read(&format!("[\"{text}    \"]")), Err(ParseError::Malformed { .. })), "{text}");
        }
        for text in [&b"\"a"[..], b"\"a\\", b"\"a\\\"", b"\"\xff\"", b"\"\xc3\"", b"\"\xc3\\n\"", b"\"\xc0\x80\""] {
            assert_eq!(parse(text, 1), Err(ParseError::String { offset: 0 }), "{}", text.escape_ascii());
        }
    }

    #[test]
    fn numbers_are_integers_or_floats() {
        for (text, integer) in [("0", 0), ("-0", 0), ("-12", -12), ("18446744073709551616", 1 << 64)] {
            assert_eq!(read(text), Ok(Term::Integer(integer)), "{text}");
        }
        for (text, float) in [("-0.5", -0.5), ("1e2", 100.0), ("1.5E+3", 1500.0), ("0e-1", 0.0), ("1e-400", 0.0)] {
            assert_eq!(read(text), Ok(Term::Float(float)), "{text}");
        }
        let digits = "66666666666666666666666666666666666626666";
        assert_eq!(read(digits), Ok(Term::Float(digits.parse().unwrap())));
        for text in ["-", "01", "1.", ".5", "+1", "1e", "1e+", "1e400", "-x", "1.e2", "0x1"] {
            assert!(matches!(read(text), Err(ParseError::Malformed { .. })), "{text}");
        }
    }

    #[test]
    fn the_last_comma_may_have_nothing_behind_it() {
        assert_eq!(read("[1,[2,],]"), read("[1,[2]]"));
        assert_eq!(read(r#"{"a":{},"b":1 , }"#), read(r#"{"a":{},"b":1}"#));
        for text in ["[,]", "[1,,]", "{,}", "[1 2]", "[1}", "{\"a\":1]", "[1]]", "[1],", "[", "[1", "[1,", "{\"a\""] {
            assert!(matches!(read(text), Err(ParseError::Malformed { .. })), "{text}");
        }
    }

    #[test]
    fn names_may_be_numbers_and_words() {
        let member = |name| Term::Tuple(vec![name, Term::Integer(1)]);
        let members = vec![member(Term::Integer(7)), member(Term::atom("null")), member(Term::Float(1.5))];
        let object = Term::Tuple(vec![Term::atom("struct"), Term::List(members)]);
        assert_eq!(read("{7:1,null:1,1.5:1}"), Ok(object));
        for text in ["{[1]:2}", "{{}:2}", "{a:2}", "{\"a\"}", "{\"a\" 1}"] {
            assert!(matches!(read(text), Err(ParseError::Malformed { .. })), "{text}");
        }
    }

    #[test]
    fn hostile_texts_are_errors() {
        assert!(matches!(read(&"[".repeat(1_000_000)), Err(ParseError::TooDeep { offset: DEPTH_MAX })));
        let deep = |depth: usize| read(&("[".repeat(depth) + &"]".repeat(depth)));
        assert!(deep(DEPTH_MAX).is_ok());
        assert!(deep(DEPTH_MAX + 1).is_err());
        assert!(parse(b"[1,2,3]", 4).is_ok());
        assert!(parse(b"[1,2,3]", 3).is_err());
        assert!(parse(br#"{"a":1}"#, 2).is_err());
        for text in ["", " ", "x", "nul", "nullx", "\u{1}", "\u{feff}1"] {
            assert!(matches!(read(text), Err(ParseError::Malformed { .. })), "{text}");
        }
    }

    const PARTS: [&str; 17] =
        ["[", "]", "{", "}", ",", ":", "\"", "a", "\\", "\\u00e9", "\\ud83d", "-", "7", ".5", "e1", "null", " "];

    proptest! {
        #[test]
        fn no_text_panics_and_what_is_read_can_be_written(
            parts in vec(select(&PARTS), 0..20),
        ) {
            if let Ok(term) = read(&parts.concat())
                && let Ok(text) = render(&term)
            {
                // Names that were not strings have become strings.
                prop_assert_eq!(render(&read(&text).unwrap()), Ok(text));
            }
        }
    }
}
