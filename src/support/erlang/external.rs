//! Encodes and decodes Erlang's external term format, which Erlang clients use.
//!
//! Terms come from clients. So their nesting and number are checked before memory is allocated. Some kinds are refused,
//! because the server has no use for them: compressed terms, functions, processes and maps.

use bytes::Bytes;
use thiserror::Error;

use super::Term;

/// The first byte of every external term.
const VERSION: u8 = 131;

// The tags that begin a term and give its kind.
const NEW_FLOAT: u8 = 70;
const SMALL_INTEGER: u8 = 97;
const INTEGER: u8 = 98;
const FLOAT: u8 = 99;
const ATOM: u8 = 100;
const SMALL_TUPLE: u8 = 104;
const LARGE_TUPLE: u8 = 105;
const NIL: u8 = 106;
const STRING: u8 = 107;
const LIST: u8 = 108;
const BINARY: u8 = 109;
const SMALL_BIG: u8 = 110;
const LARGE_BIG: u8 = 111;
const SMALL_ATOM: u8 = 115;
const ATOM_UTF8: u8 = 118;
const SMALL_ATOM_UTF8: u8 = 119;

/// The length of a float in its old form: a text, padded with zeros.
const FLOAT_TEXT_BYTES: usize = 31;
/// The longest name of an atom, in characters.
const ATOM_CHARACTERS_MAX: usize = 255;

/// Limits on a term from a client.
#[derive(Clone, Copy, Debug)]
pub struct TermLimits {
    /// The largest depth of nested lists and tuples.
    pub depth_max: usize,
    /// The largest number of terms, nested ones included.
    pub terms_max: usize,
}

/// The bytes are not a valid term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The bytes do not begin like an external term.
    #[error("not in Erlang's external term format")]
    NotATerm,
    /// The bytes end inside the term.
    #[error("the external term is truncated at byte {offset}")]
    Truncated {
        /// The offset at which more bytes were needed.
        offset: usize,
    },
    /// A term has an unsupported kind.
    #[error("terms with tag {tag} are not supported (byte {offset})")]
    Unsupported {
        /// The tag of the kind.
        tag: u8,
        /// The offset of the term.
        offset: usize,
    },
    /// A part has an impossible value.
    #[error("the external term is malformed at byte {offset}")]
    Malformed {
        /// The offset of the part.
        offset: usize,
    },
    /// The term is too deep or has too many parts.
    #[error("the external term is too deep or too large (byte {offset})")]
    TooLarge {
        /// The offset at which the limit was reached.
        offset: usize,
    },
}

/// A term cannot be encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum EncodeError {
    /// The term contains a [`Term::Record`].
    #[error("an internal record cannot be encoded as an external term")]
    Record,
    /// A part is longer than the format allows.
    #[error("a part of the term is too long for the external format")]
    TooLong,
}

/// Decodes the term at the beginning of the bytes. Like Erlang, this ignores the rest. Binaries are slices of the
/// bytes.
///
/// # Errors
/// When the term is malformed, has an unsupported kind, or exceeds a limit.
pub fn decode(bytes: &Bytes, limits: TermLimits) -> Result<Term, DecodeError> {
    let mut reader = TermReader { tokens: Reader::new(bytes)?, terms_left: limits.terms_max };
    reader.count(1)?;
    reader.term(limits.depth_max)
}

/// The beginning of a term, without the terms inside it. At this level, integers can have any size.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Token {
    Integer(i128),
    /// An integer of any size: its sign, and its bytes with the least significant first.
    Big {
        /// Whether it is below zero.
        is_negative: bool,
        magnitude: Bytes,
    },
    /// A finite number.
    Float(f64),
    /// A name, in UTF-8.
    Atom(Bytes),
    Binary(Bytes),
    /// A list of small integers.
    String(Bytes),
    /// An empty list, or the end of a list.
    Nil,
    /// A tuple. This number of terms follows.
    Tuple(usize),
    /// A list. This number of terms follows, and then its end.
    List(usize),
}

/// Decodes external terms token by token. It allocates no memory for declared lengths.
#[derive(Debug)]
pub(crate) struct Reader<'a> {
    bytes: &'a Bytes,
    offset: usize,
}

impl<'a> Reader<'a> {
    /// Starts to decode a term.
    ///
    /// # Errors
    /// [`DecodeError::NotATerm`].
    pub(crate) fn new(bytes: &'a Bytes) -> Result<Self, DecodeError> {
        if bytes.first() == Some(&VERSION) { Ok(Self { bytes, offset: 1 }) } else { Err(DecodeError::NotATerm) }
    }

    /// Reads the next token.
    ///
    /// # Errors
    /// When the token is truncated, malformed or unsupported.
    pub(crate) fn token(&mut self) -> Result<Token, DecodeError> {
        let offset = self.offset;
        let tag = self.byte()?;
        Ok(match tag {
            SMALL_INTEGER => Token::Integer(self.byte()?.into()),
            INTEGER => Token::Integer(i32::from_be_bytes(self.array()?).into()),
            SMALL_BIG => {
                let length = self.length_u8()?;
                self.big(length)?
            }
            LARGE_BIG => {
                let length = self.length_u32()?;
                self.big(length)?
            }
            NEW_FLOAT => finite(f64::from_be_bytes(self.array()?), offset)?,
            FLOAT => {
                let text = self.take(FLOAT_TEXT_BYTES)?;
                let text = text.split(|&byte| byte == 0).next().unwrap_or_default();
                let float = std::str::from_utf8(text).ok().and_then(|text| text.trim().parse().ok());
                finite(float.unwrap_or(f64::NAN), offset)?
            }
            ATOM | SMALL_ATOM => {
                let length = if tag == ATOM { self.length_u16()? } else { self.length_u8()? };
                // The name is in Latin-1, where each byte is one character.
                let name: String = self.take(length)?.iter().map(|&byte| char::from(byte)).collect();
                atom(name.into(), offset)?
            }
            ATOM_UTF8 | SMALL_ATOM_UTF8 => {
                let length = if tag == ATOM_UTF8 { self.length_u16()? } else { self.length_u8()? };
                atom(self.take(length)?, offset)?
            }
            SMALL_TUPLE => Token::Tuple(self.length_u8()?),
            LARGE_TUPLE => Token::Tuple(self.length_u32()?),
            NIL => Token::Nil,
            STRING => {
                let length = self.length_u16()?;
                Token::String(self.take(length)?)
            }
            LIST => Token::List(self.length_u32()?),
            BINARY => {
                let length = self.length_u32()?;
                Token::Binary(self.take(length)?)
            }
            _ => return Err(DecodeError::Unsupported { tag, offset }),
        })
    }

    fn take(&mut self, count: usize) -> Result<Bytes, DecodeError> {
        if count > self.bytes_left() {
            return Err(DecodeError::Truncated { offset: self.bytes.len() });
        }
        let start = self.offset;
        self.offset += count;
        Ok(self.bytes.slice(start..self.offset))
    }

    pub(crate) fn bytes_left(&self) -> usize {
        self.bytes.len() - self.offset
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let mut array = [0; N];
        array.copy_from_slice(&self.take(N)?);
        Ok(array)
    }

    fn byte(&mut self) -> Result<u8, DecodeError> {
        let [byte] = self.array()?;
        Ok(byte)
    }

    fn length_u8(&mut self) -> Result<usize, DecodeError> {
        Ok(self.byte()?.into())
    }

    fn length_u16(&mut self) -> Result<usize, DecodeError> {
        Ok(u16::from_be_bytes(self.array()?).into())
    }

    fn length_u32(&mut self) -> Result<usize, DecodeError> {
        let offset = self.offset;
        usize::try_from(u32::from_be_bytes(self.array()?)).map_err(|_| DecodeError::TooLarge { offset })
    }

    fn big(&mut self, length: usize) -> Result<Token, DecodeError> {
        let offset = self.offset;
        let is_negative = match self.byte()? {
            0 => false,
            1 => true,
            _ => return Err(DecodeError::Malformed { offset }),
        };
        Ok(Token::Big { is_negative, magnitude: self.take(length)? })
    }
}

fn finite(float: f64, offset: usize) -> Result<Token, DecodeError> {
    if float.is_finite() { Ok(Token::Float(float)) } else { Err(DecodeError::Malformed { offset }) }
}

fn atom(name: Bytes, offset: usize) -> Result<Token, DecodeError> {
    match std::str::from_utf8(&name) {
        Ok(text) if text.chars().count() <= ATOM_CHARACTERS_MAX => Ok(Token::Atom(name)),
        _ => Err(DecodeError::Malformed { offset }),
    }
}

/// Builds a term from its tokens, within the limits.
struct TermReader<'a> {
    tokens: Reader<'a>,
    terms_left: usize,
}

impl TermReader<'_> {
    /// Counts terms before memory is allocated for them.
    fn count(&mut self, terms: usize) -> Result<(), DecodeError> {
        let left = self.terms_left.checked_sub(terms);
        self.terms_left = left.ok_or(DecodeError::TooLarge { offset: self.tokens.offset })?;
        Ok(())
    }

    /// Reads a term that has been counted.
    fn term(&mut self, depth_left: usize) -> Result<Term, DecodeError> {
        let token = self.tokens.token()?;
        self.term_from(token, depth_left)
    }

    /// Reads the rest of a term that begins with this token.
    fn term_from(&mut self, token: Token, depth_left: usize) -> Result<Term, DecodeError> {
        Ok(match token {
            Token::Integer(integer) => Term::Integer(integer),
            Token::Big { is_negative, magnitude } => {
                let offset = self.tokens.offset - magnitude.len() - 1;
                Term::Integer(small_integer(is_negative, &magnitude).ok_or(DecodeError::TooLarge { offset })?)
            }
            Token::Float(float) => Term::Float(float),
            Token::Atom(name) => Term::Atom(name),
            Token::Binary(bytes) => Term::Binary(bytes),
            Token::String(bytes) => {
                self.count(bytes.len())?;
                Term::characters(&bytes)
            }
            Token::Nil => Term::List(Vec::new()),
            Token::Tuple(length) => Term::Tuple(self.terms(length, depth_left)?),
            Token::List(length) => {
                let mut terms = self.terms(length, depth_left)?;
                let end = self.tokens.token()?;
                if end == Token::Nil {
                    return Ok(Term::List(terms));
                }
                self.count(1)?;
                match self.term_from(end, depth_left.saturating_sub(1))? {
                    Term::List(rest) => {
                        terms.extend(rest);
                        Term::List(terms)
                    }
                    Term::Improper(rest, end) => {
                        terms.extend(rest);
                        Term::Improper(terms, end)
                    }
                    end if terms.is_empty() => end,
                    end => Term::Improper(terms, Box::new(end)),
                }
            }
        })
    }

    fn terms(&mut self, length: usize, depth_left: usize) -> Result<Vec<Term>, DecodeError> {
        let offset = self.tokens.offset;
        let depth_left = depth_left.checked_sub(1).ok_or(DecodeError::TooLarge { offset })?;
        // Every term takes at least one byte, so there cannot be more terms than bytes.
        if length > self.tokens.bytes_left() {
            return Err(DecodeError::Truncated { offset: self.tokens.bytes.len() });
        }
        // The terms are counted before memory is allocated for them. Otherwise each of many nested lists could declare
        // the rest of the bytes, and get memory for them again.
        self.count(length)?;
        let mut terms = Vec::with_capacity(length);
        for _ in 0..length {
            terms.push(self.term(depth_left)?);
        }
        Ok(terms)
    }
}

/// Converts bytes to an integer, if it has at most 128 bits.
fn small_integer(is_negative: bool, magnitude: &[u8]) -> Option<i128> {
    let magnitude = magnitude.iter().rev().try_fold(0_u128, |number, &byte| {
        let shifted = number.checked_mul(256)?;
        Some(shifted | u128::from(byte))
    })?;
    if is_negative { 0_i128.checked_sub_unsigned(magnitude) } else { i128::try_from(magnitude).ok() }
}

/// Encodes a term.
///
/// # Errors
/// When the term has no external form.
pub fn encode(term: &Term) -> Result<Vec<u8>, EncodeError> {
    let mut out = vec![VERSION];
    write(term, &mut out)?;
    Ok(out)
}

/// Encodes a list with these terms.
pub fn encode_list(terms: &[Term]) -> Result<Vec<u8>, EncodeError> {
    let mut out = vec![VERSION];
    write_list(terms, &mut out)?;
    Ok(out)
}

/// Encodes a term that is given by its tokens.
///
/// # Errors
/// [`EncodeError::TooLong`].
pub(crate) fn encode_tokens(tokens: &[Token]) -> Result<Vec<u8>, EncodeError> {
    let mut out = vec![VERSION];
    tokens.iter().try_for_each(|token| write_token(token, &mut out))?;
    Ok(out)
}

fn write_token(token: &Token, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    match token {
        Token::Integer(integer) => write_integer(*integer, out),
        Token::Big { is_negative, magnitude } => write_big(*is_negative, magnitude, out)?,
        Token::Float(float) => write_float(*float, out),
        Token::Atom(name) => write_atom(name, out)?,
        Token::Binary(bytes) => write_binary(bytes, out)?,
        Token::String(bytes) => write_string(bytes, out)?,
        Token::Nil => out.push(NIL),
        Token::Tuple(terms) => write_tuple_head(*terms, out)?,
        Token::List(terms) => write_list_head(*terms, out)?,
    }
    Ok(())
}

fn write(term: &Term, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    match term {
        Term::Integer(integer) => write_integer(*integer, out),
        Term::Float(float) => write_float(*float, out),
        Term::Atom(name) => write_atom(name, out)?,
        Term::Tuple(terms) => {
            write_tuple_head(terms.len(), out)?;
            terms.iter().try_for_each(|term| write(term, out))?;
        }
        Term::List(terms) => write_list(terms, out)?,
        Term::Improper(terms, end) => {
            write_list_head(terms.len(), out)?;
            terms.iter().try_for_each(|term| write(term, out))?;
            write(end, out)?;
        }
        Term::Binary(bytes) => write_binary(bytes, out)?,
        Term::Record(_) => return Err(EncodeError::Record),
    }
    Ok(())
}

fn write_list(terms: &[Term], out: &mut Vec<u8>) -> Result<(), EncodeError> {
    let byte = |term: &Term| match term {
        Term::Integer(integer) => u8::try_from(*integer).ok(),
        _ => None,
    };
    if !terms.is_empty() {
        if terms.len() <= usize::from(u16::MAX)
            && let Some(bytes) = terms.iter().map(byte).collect::<Option<Vec<u8>>>()
        {
            return write_string(&bytes, out);
        }
        write_list_head(terms.len(), out)?;
        terms.iter().try_for_each(|term| write(term, out))?;
    }
    out.push(NIL);
    Ok(())
}

fn write_tuple_head(terms: usize, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    match u8::try_from(terms) {
        Ok(length) => out.extend([SMALL_TUPLE, length]),
        Err(_) => {
            out.push(LARGE_TUPLE);
            out.extend(length_u32(terms)?);
        }
    }
    Ok(())
}

fn write_list_head(terms: usize, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    out.push(LIST);
    out.extend(length_u32(terms)?);
    Ok(())
}

fn write_binary(bytes: &[u8], out: &mut Vec<u8>) -> Result<(), EncodeError> {
    out.push(BINARY);
    out.extend(length_u32(bytes.len())?);
    out.extend_from_slice(bytes);
    Ok(())
}

fn write_string(bytes: &[u8], out: &mut Vec<u8>) -> Result<(), EncodeError> {
    out.push(STRING);
    out.extend(length_u16(bytes.len())?);
    out.extend_from_slice(bytes);
    Ok(())
}

fn write_float(float: f64, out: &mut Vec<u8>) {
    out.push(NEW_FLOAT);
    out.extend(float.to_be_bytes());
}

fn write_integer(integer: i128, out: &mut Vec<u8>) {
    if let Ok(byte) = u8::try_from(integer) {
        out.extend([SMALL_INTEGER, byte]);
    } else if let Ok(small) = i32::try_from(integer) {
        out.push(INTEGER);
        out.extend(small.to_be_bytes());
    } else {
        let magnitude = integer.unsigned_abs();
        // There are at most 16 bytes.
        let length = (u128::BITS - magnitude.leading_zeros()).div_ceil(u8::BITS) as u8;
        out.extend([SMALL_BIG, length, u8::from(integer < 0)]);
        out.extend(magnitude.to_le_bytes().into_iter().take(length.into()));
    }
}

fn write_big(is_negative: bool, magnitude: &[u8], out: &mut Vec<u8>) -> Result<(), EncodeError> {
    match u8::try_from(magnitude.len()) {
        Ok(length) => out.extend([SMALL_BIG, length]),
        Err(_) => {
            out.push(LARGE_BIG);
            out.extend(length_u32(magnitude.len())?);
        }
    }
    out.push(u8::from(is_negative));
    out.extend_from_slice(magnitude);
    Ok(())
}

fn write_atom(name: &[u8], out: &mut Vec<u8>) -> Result<(), EncodeError> {
    // Names are sent in Latin-1 where that is possible, because old clients read no atoms in UTF-8.
    let latin1: Option<Vec<u8>> =
        std::str::from_utf8(name).ok().and_then(|text| text.chars().map(|c| u8::try_from(c).ok()).collect());
    let (tag, bytes) = match &latin1 {
        Some(bytes) => (ATOM, &bytes[..]),
        None => (ATOM_UTF8, name),
    };
    out.push(tag);
    out.extend(length_u16(bytes.len())?);
    out.extend_from_slice(bytes);
    Ok(())
}

fn length_u16(length: usize) -> Result<[u8; 2], EncodeError> {
    u16::try_from(length).map(u16::to_be_bytes).map_err(|_| EncodeError::TooLong)
}

fn length_u32(length: usize) -> Result<[u8; 4], EncodeError> {
    u32::try_from(length).map(u32::to_be_bytes).map_err(|_| EncodeError::TooLong)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::erlang::tests::terms;
    use proptest::prelude::*;

    const LIMITS: TermLimits = TermLimits { depth_max: 32, terms_max: 10_000 };

    fn read(bytes: &[u8]) -> Result<Term, DecodeError> {
        decode(&Bytes::copy_from_slice(bytes), LIMITS)
    }

    #[test]
    fn the_forms_of_old_clients_are_read() {
        let cases: [(&[u8], Term); 11] = [
            (&[131, 100, 0, 2, b'o', b'k'], Term::atom("ok")),
            (&[131, 115, 2, b'o', 0xe9], Term::Atom("oé".into())),
            (&[131, 119, 3, b'o', 0xc3, 0xa9], Term::Atom("oé".into())),
            (&[131, 107, 0, 1, 3], Term::List(vec![Term::Integer(3)])),
            (&[131, 98, 255, 255, 255, 255], Term::Integer(-1)),
            (&[131, 110, 2, 1, 0, 1], Term::Integer(-256)),
            (&[131, 111, 0, 0, 0, 1, 0, 7], Term::Integer(7)),
            (&[131, 106, 0], Term::List(vec![])),
            (&[131, 108, 0, 0, 0, 1, 97, 1, 107, 0, 1, 2], Term::characters(&[1, 2])),
            (&[131, 108, 0, 0, 0, 1, 106, 97, 1], Term::Improper(vec![Term::List(vec![])], Box::new(Term::Integer(1)))),
            (b"\x83c1.50000000000000000000e+00\0\0\0\0\0", Term::Float(1.5)),
        ];
        for (bytes, term) in cases {
            assert_eq!(read(bytes), Ok(term), "{bytes:?}");
        }
    }

    #[test]
    fn what_riak_writes_is_written() {
        assert_eq!(encode_list(&[Term::Integer(3)]).unwrap(), [131, 107, 0, 1, 3]);
        assert_eq!(encode_list(&[Term::binary(b"0")]).unwrap(), [131, 108, 0, 0, 0, 1, 109, 0, 0, 0, 1, b'0', 106]);
        assert_eq!(encode_list(&[]).unwrap(), [131, 106]);
        assert_eq!(encode_list(&[Term::Record(vec![])]), Err(EncodeError::Record));
    }

    #[test]
    fn unknown_kinds_and_impossible_values_are_refused() {
        assert_eq!(read(b""), Err(DecodeError::NotATerm));
        assert_eq!(read(b"no term"), Err(DecodeError::NotATerm));
        assert_eq!(read(&[131, 80, 0]), Err(DecodeError::Unsupported { tag: 80, offset: 1 }));
        assert_eq!(read(&[131, 70, 127, 240, 0, 0, 0, 0, 0, 0]), Err(DecodeError::Malformed { offset: 1 }));
        let big = [&[131, 110, 17, 0][..], &[1; 17]].concat();
        assert_eq!(read(&big), Err(DecodeError::TooLarge { offset: 3 }));
    }

    #[test]
    fn depth_and_size_are_bounded_before_memory_is_taken() {
        let nested = |depth: usize| [&[131][..], &[104, 1].repeat(depth), &[106]].concat();
        assert!(read(&nested(LIMITS.depth_max)).is_ok());
        assert!(matches!(read(&nested(LIMITS.depth_max + 1)), Err(DecodeError::TooLarge { .. })));
        assert!(matches!(read(&nested(1_000_000)), Err(DecodeError::TooLarge { .. })));
        assert!(matches!(read(&[131, 108, 255, 255, 255, 255, 106]), Err(DecodeError::Truncated { .. })));
        let wide = [&[131, 105, 0, 0, 0x27, 0x10][..], &[106; 10_000]].concat();
        assert!(matches!(read(&wide), Err(DecodeError::TooLarge { .. })));
        let string = [&[131, 107, 0x27, 0x10][..], &[1; 10_000]].concat();
        assert!(matches!(read(&string), Err(DecodeError::TooLarge { .. })));
    }

    #[test]
    fn lists_inside_each_other_cannot_announce_the_same_terms_again() {
        let list_of_4000 = [108, 0, 0, 0x0f, 0xa0];
        let bytes = [&[131][..], &list_of_4000.repeat(30), &[106; 10_000]].concat();
        assert_eq!(read(&bytes), Err(DecodeError::TooLarge { offset: 16 }));
    }

    proptest! {
        #[test]
        fn terms_come_back(terms in prop::collection::vec(terms(), 0..6)) {
            let bytes = Bytes::from(encode_list(&terms).unwrap());
            prop_assert_eq!(decode(&bytes, LIMITS), Ok(Term::List(terms)));
        }

        #[test]
        fn a_term_cut_off_anywhere_is_an_error(terms in prop::collection::vec(terms(), 0..4)) {
            let bytes = Bytes::from(encode_list(&terms).unwrap());
            for end in 0..bytes.len() {
                prop_assert!(decode(&bytes.slice(..end), LIMITS).is_err());
            }
        }

        #[test]
        fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = read(&[&[131][..], &bytes].concat());
        }
    }
}
