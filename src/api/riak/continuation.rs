//! Converts continuations: the positions at which pages of index queries end (`riak-behaviour.md#index-queries`). They
//! are encoded as in Riak, because clients store them. The Protocol Buffers and the HTTP front end accept each other's.
#![deny(clippy::indexing_slicing)]

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;

use crate::domain::index::{INTEGER_DIGITS_MAX, IndexRange, Integer, Posting, Term};
use crate::support::erlang::external::{Reader, Token, encode_tokens};

/// The continuation after this posting: a term and a key, or only the key.
pub(crate) fn encode(last: &Posting) -> Bytes {
    let key = Token::Binary(last.key.clone());
    let parts = match &last.term {
        None => vec![key],
        Some(Term::Binary(value)) => vec![Token::Tuple(2), Token::Binary(value.clone()), key],
        Some(Term::Integer(integer)) => vec![Token::Tuple(2), integer_token(integer), key],
    };
    // Keys and terms came in frames, so they are not too long for the format.
    BASE64.encode(encode_tokens(&parts).unwrap_or_default()).into()
}

/// Parses a continuation. Returns `None` if it is malformed. Like Riak, this ignores blanks, and everything behind the
/// term.
pub(crate) fn decode(token: &[u8]) -> Option<Posting> {
    let digits: Vec<u8> = token.iter().copied().filter(|byte| !b" \t\r\n".contains(byte)).collect();
    let bytes = Bytes::from(BASE64.decode(digits).ok()?);
    let mut reader = Reader::new(&bytes).ok()?;
    match reader.token().ok()? {
        Token::Binary(key) => Some(Posting { term: None, key }),
        Token::Tuple(2) => {
            let term = match reader.token().ok()? {
                Token::Binary(value) => Term::Binary(value),
                Token::Integer(integer) => Term::Integer(Integer::parse(&integer.to_string().into())?),
                Token::Big { is_negative, magnitude } => Term::Integer(big_integer(is_negative, &magnitude)?),
                _ => return None,
            };
            let Token::Binary(key) = reader.token().ok()? else { return None };
            Some(Posting { term: Some(term), key })
        }
        _ => None,
    }
}

/// The continuation of a query whose page ended with this posting. In an `exact` query, for a single term, it consists
/// of the key only.
pub(crate) fn of_page(last: Posting, exact: bool) -> Bytes {
    encode(&Posting { term: last.term.filter(|_| !exact), ..last })
}

/// The position in a continuation. Returns `None` if it does not belong to such a query.
pub(crate) fn position(token: &[u8], range: &IndexRange, exact: bool) -> Option<Posting> {
    match (range, decode(token)?) {
        (IndexRange::Keys { .. }, posting @ Posting { term: None, .. }) => Some(posting),
        (IndexRange::Terms { from, .. }, Posting { term: None, key }) if exact => {
            Some(Posting { term: Some(from.clone()), key })
        }
        (IndexRange::Terms { from, .. }, posting @ Posting { term: Some(_), .. }) if !exact => {
            // A term of another kind belongs to another index.
            let is_same_kind =
                posting.term.as_ref().is_some_and(|term| std::mem::discriminant(term) == std::mem::discriminant(from));
            is_same_kind.then_some(posting)
        }
        _ => None,
    }
}

fn integer_token(integer: &Integer) -> Token {
    match std::str::from_utf8(integer.text()).map(str::parse) {
        Ok(Ok(small)) => Token::Integer(small),
        _ => Token::Big { is_negative: integer.is_negative(), magnitude: binary_magnitude(integer.digits()).into() },
    }
}

fn big_integer(is_negative: bool, magnitude: &[u8]) -> Option<Integer> {
    // Each byte is worth more than two decimal digits, so this number is longer than any term of an index.
    if magnitude.len() > INTEGER_DIGITS_MAX / 2 {
        return None;
    }
    let mut text = decimal_digits(magnitude);
    if is_negative {
        text.insert(0, b'-');
    }
    Integer::parse(&text.into())
}

/// Converts decimal digits to bytes, with the least significant first and without zeros at the end.
fn binary_magnitude(digits: &[u8]) -> Vec<u8> {
    let mut bytes: Vec<u8> = Vec::new();
    for digit in digits {
        let mut carry = u32::from(digit - b'0');
        for byte in &mut bytes {
            carry += u32::from(*byte) * 10;
            *byte = (carry & 0xff) as u8;
            carry >>= 8;
        }
        if carry > 0 {
            // Below 10.
            bytes.push(carry as u8);
        }
    }
    bytes
}

/// Converts bytes, with the least significant first, to decimal digits. The result may begin with zeros.
fn decimal_digits(magnitude: &[u8]) -> Vec<u8> {
    let mut bytes = magnitude.to_vec();
    let mut digits = Vec::new();
    loop {
        let mut remainder = 0;
        for byte in bytes.iter_mut().rev() {
            let dividend = remainder << 8 | u32::from(*byte);
            // The quotient is below 256, because the remainder before it was below 10.
            *byte = (dividend / 10) as u8;
            remainder = dividend % 10;
        }
        digits.push(b'0' + remainder as u8);
        while bytes.last() == Some(&0) {
            bytes.pop();
        }
        if bytes.is_empty() {
            digits.reverse();
            return digits;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    // Tags of Erlang's external term format.
    const VERSION: u8 = 131;
    const SMALL_INTEGER: u8 = 97;
    const SMALL_TUPLE: u8 = 104;
    const BINARY: u8 = 109;
    const LARGE_BIG: u8 = 111;

    fn integer(text: &str) -> Term {
        Term::Integer(Integer::parse(&Bytes::copy_from_slice(text.as_bytes())).unwrap())
    }

    #[test]
    fn tokens_are_those_of_riak() {
        let binary = |text: &'static str| Term::Binary(text.into());
        for (term, key, token) in [
            (None, "obj49", "g20AAAAFb2JqNDk="),
            (Some(binary("val1")), "obj01", "g2gCbQAAAAR2YWwxbQAAAAVvYmowMQ=="),
            (Some(integer("42")), "obj42", "g2gCYSptAAAABW9iajQy"),
            (Some(integer("-1")), "k", "g2gCYv////9tAAAAAWs="),
            (Some(integer("1362400142028")), "k", "g2gCbgYAzGJgNT0BbQAAAAFr"),
        ] {
            let posting = Posting { term, key: key.into() };
            assert_eq!(encode(&posting), token);
            assert_eq!(decode(token.as_bytes()), Some(posting));
        }
    }

    #[test]
    fn the_longest_integers_come_back() {
        for text in ["9".repeat(INTEGER_DIGITS_MAX), format!("-1{}", "0".repeat(INTEGER_DIGITS_MAX - 1))] {
            let posting = Posting { term: Some(integer(&text)), key: Bytes::new() };
            assert_eq!(decode(&encode(&posting)), Some(posting));
        }
    }

    #[test]
    fn what_stands_beside_a_token_is_ignored() {
        let posting = Posting { term: None, key: "abc".into() };
        for token in ["g20AAAADYWJj\n", " g20A AAAD\tYWJj\r\n", "g20AAAADYWJjg20AAAADYWJj", "g20AAAADYWJjAA=="] {
            assert_eq!(decode(token.as_bytes()), Some(posting.clone()), "{token:?}");
        }
    }

    #[test]
    fn what_is_no_token_is_none() {
        let large = [&[VERSION, SMALL_TUPLE, 2, LARGE_BIG, 0, 0, 16, 0, 0], &[0xff; 4096][..], &[BINARY, 0, 0, 0, 0]];
        for bytes in [
            &b""[..],
            &[VERSION],
            &[VERSION, SMALL_INTEGER, 7],
            &[VERSION, SMALL_TUPLE, 3],
            &[VERSION, BINARY, 0xff, 0xff, 0xff, 0xff, 1],
            &large.concat(),
        ] {
            assert_eq!(decode(BASE64.encode(bytes).as_bytes()), None, "{bytes:?}");
        }
        assert_eq!(decode(b"###"), None);
    }

    proptest! {
        #[test]
        fn tokens_come_back(
            term in prop_oneof![
                Just(None),
                proptest::collection::vec(any::<u8>(), 0..9).prop_map(|value| Some(Term::Binary(value.into()))),
                any::<i128>().prop_map(|number| Some(integer(&number.to_string()))),
                any::<i16>().prop_map(|number| Some(integer(&number.to_string()))),
                "-?[0-9]{1,700}".prop_map(|text| Some(integer(&text))),
            ],
            key in proptest::collection::vec(any::<u8>(), 0..9),
        ) {
            let posting = Posting { term, key: key.into() };
            prop_assert_eq!(decode(&encode(&posting)), Some(posting));
        }

        #[test]
        fn strange_tokens_are_none_and_no_panic(bytes in proptest::collection::vec(any::<u8>(), 0..24)) {
            let _ = decode(&bytes);
            let _ = decode(BASE64.encode([&[VERSION, SMALL_TUPLE, 2], &bytes[..]].concat()).as_bytes());
        }
    }
}
