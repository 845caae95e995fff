//! Reads the shapes of Erlang's terms that Riak's states are made of. A tree of terms would take ten times the memory of
//! the state, so they are read token by token.

use std::io::Read;

use bytes::{BufMut, Bytes};
use flate2::bufread::ZlibDecoder;

use super::error::{Budget, StateError};
use crate::support::erlang::external::{Reader, Token};

const VERSION: u8 = 131;
/// The tag of a compressed term. Its inflated length and a zlib stream follow.
const COMPRESSED: u8 = 80;

pub(super) fn malformed<T>(reason: &'static str) -> Result<T, StateError> {
    Err(StateError::Malformed(reason))
}

/// The plain form of an external term. Its length is checked before it is inflated.
pub(super) fn inflated(term: Bytes, bytes: &mut Budget) -> Result<Bytes, StateError> {
    let [VERSION, COMPRESSED, a, b, c, d, ref stream @ ..] = term[..] else { return Ok(term) };
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    bytes.spend(length)?;
    let (mut plain, mut decoder) = (Vec::new(), ZlibDecoder::new(stream));
    plain.put_u8(VERSION);
    match decoder.by_ref().take(length as u64 + 1).read_to_end(&mut plain) {
        Ok(read) if read == length && decoder.into_inner().is_empty() => Ok(plain.into()),
        _ => malformed("the compressed Erlang term is corrupt"),
    }
}

/// The rest of a term.
pub(super) struct Terms<'a> {
    reader: Reader<'a>,
    /// A token that was put back.
    ahead: Option<Token>,
    items: &'a mut Budget,
}

impl<'a> Terms<'a> {
    /// Reads a term, and makes sure that nothing follows it.
    pub(super) fn whole<T>(
        term: &'a Bytes,
        items: &'a mut Budget,
        read: impl FnOnce(&mut Self) -> Result<T, StateError>,
    ) -> Result<T, StateError> {
        let mut terms = Self { reader: Reader::new(term)?, ahead: None, items };
        let value = read(&mut terms)?;
        if terms.reader.bytes_left() == 0 { Ok(value) } else { malformed("unexpected bytes after the Erlang term") }
    }

    pub(super) fn token(&mut self) -> Result<Token, StateError> {
        Ok(self.ahead.take().map_or_else(|| self.reader.token(), Ok)?)
    }

    pub(super) fn any_tuple(&mut self) -> Result<usize, StateError> {
        if let Token::Tuple(length) = self.token()? { Ok(length) } else { malformed("a tuple is missing") }
    }

    pub(super) fn tuple(&mut self, length: usize) -> Result<(), StateError> {
        if self.any_tuple()? == length { Ok(()) } else { malformed("a tuple has the wrong length") }
    }

    pub(super) fn binary(&mut self) -> Result<Bytes, StateError> {
        if let Token::Binary(bytes) = self.token()? { Ok(bytes) } else { malformed("a binary is missing") }
    }

    pub(super) fn atom(&mut self) -> Result<Bytes, StateError> {
        if let Token::Atom(name) = self.token()? { Ok(name) } else { malformed("an atom is missing") }
    }

    pub(super) fn word(&mut self, word: &str) -> Result<(), StateError> {
        if self.atom()? == word { Ok(()) } else { malformed("the value contains an unknown Erlang record") }
    }

    /// An integer that is not negative.
    pub(super) fn number<T: TryFrom<u128>>(&mut self) -> Result<T, StateError> {
        let number = match self.token()? {
            Token::Integer(number @ 0..) => Some(number.unsigned_abs()),
            Token::Big { is_negative: false, magnitude } => {
                magnitude.iter().rev().try_fold(0_u128, |high, &low| Some(high.checked_mul(256)? | u128::from(low)))
            }
            _ => return malformed("a number is missing or negative"),
        };
        number.and_then(|number| number.try_into().ok()).ok_or(StateError::TooLarge("a number has too many digits"))
    }

    /// Calls `item` for each element of a list.
    pub(super) fn list(&mut self, mut item: impl FnMut(&mut Self) -> Result<(), StateError>) -> Result<(), StateError> {
        loop {
            // The tail of a list may be another list.
            let length = match self.token()? {
                Token::Nil => return Ok(()),
                Token::List(length) => length,
                _ => return malformed("a list is missing"),
            };
            for _ in 0..length {
                self.items.spend(1)?;
                item(self)?;
            }
        }
    }

    /// Calls `entry` to read the key and then the value of each entry of a `dict` or a list of pairs. Releases of Riak
    /// mix both, whatever their version byte says.
    pub(super) fn entries<K>(
        &mut self,
        key: impl Fn(&mut Self) -> Result<K, StateError>,
        mut value: impl FnMut(&mut Self, K) -> Result<(), StateError>,
    ) -> Result<(), StateError> {
        let first = self.token()?;
        if first != Token::Tuple(9) {
            self.ahead = Some(first);
            return self.list(|terms| {
                terms.tuple(2)?;
                let key = key(terms)?;
                value(terms, key)
            });
        }
        self.word("dict")?;
        let size: usize = self.number()?;
        for _ in 0..5 {
            self.number::<u64>()?;
        }
        for _ in 0..self.any_tuple()? {
            self.list(|_| malformed("an Erlang dict has entries in a segment that must be empty"))?;
        }
        let mut found = 0;
        for _segment in 0..self.any_tuple()? {
            for _slot in 0..self.any_tuple()? {
                self.list(|terms| {
                    found += 1;
                    // An entry is `[Key | Value]`. If the value is a list, its elements follow the key.
                    let Token::List(length @ 1..) = terms.token()? else {
                        return malformed("a dict entry is not a key-value pair");
                    };
                    let key = key(terms)?;
                    terms.ahead = (length > 1).then(|| Token::List(length - 1));
                    value(terms, key)
                })?;
            }
        }
        if found == size { Ok(()) } else { malformed("a dict does not match its declared size") }
    }
}
