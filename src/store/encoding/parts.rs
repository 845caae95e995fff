//! The encoding of names and terms inside keys. Encoded keys have the same order as the names and terms.
//!
//! A name or a binary term is escaped: the byte 0x00 becomes 0x00 0xFF, and 0x00 0x01 ends the name. An integer
//! consists of its sign, the number of its digits, and the digits. If it is negative, the number of digits and the
//! digits are inverted.

use bytes::Bytes;

use crate::domain::index::{Integer, Term, TermKind};

const ESCAPE: u8 = 0x00;
const ESCAPED_ZERO: u8 = 0xff;
const END_OF_PART: u8 = 0x01;

/// The size of the mark at the end of a part, in bytes.
pub(crate) const PART_END_BYTES: usize = 2;

/// The size of an encoded part, in bytes.
pub(crate) fn part_bytes(part: &[u8]) -> usize {
    part.len() + part.iter().filter(|&&byte| byte == ESCAPE).count() + PART_END_BYTES
}

/// Appends a part.
#[inline(always)]
pub(crate) fn put_part(key: &mut Vec<u8>, part: &[u8]) {
    if find_escape(part).is_none() {
        key.extend_from_slice(part)
    } else {
        put_escaped(key, part)
    }
    key.extend_from_slice(&[ESCAPE, END_OF_PART]);
}

/// Zeros often come in runs, which are escaped in steps of this size.
const ZEROS: [u8; 16] = [ESCAPE; _];
const ESCAPED_ZEROS: &[u8] = [[ESCAPE, ESCAPED_ZERO]; ZEROS.len()].as_flattened();

fn put_escaped(key: &mut Vec<u8>, part: &[u8]) {
    let mut rest = part;
    while let Some(zero) = find_escape(rest) {
        let (before, after) = rest.split_at(zero + 1);
        key.extend_from_slice(before);
        key.push(ESCAPED_ZERO);
        rest = after;
        while let Some(after) = rest.strip_prefix(&ZEROS) {
            key.extend_from_slice(ESCAPED_ZEROS);
            rest = after;
        }
    }
    key.extend_from_slice(rest);
}

/// The index of the first zero byte. Most parts are too short for `memchr` to pay, so this tests eight bytes at a time.
#[inline(always)]
fn find_escape(bytes: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let (words, rest) = bytes.as_chunks();
    for (number, &word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(word);
        // The lowest bit of this is in the first zero byte.
        let zeros = word.wrapping_sub(ONES) & !word & ONES << 7;
        if zeros != 0 {
            return Some(8 * number + zeros.trailing_zeros() as usize / 8);
        }
    }
    rest.iter().position(|&byte| byte == ESCAPE).map(|at| 8 * words.len() + at)
}

/// The part at the beginning of the bytes, and the rest.
pub(crate) fn take_part(bytes: &[u8]) -> Option<(Bytes, &[u8])> {
    borrow_part(bytes, &mut Vec::new()).map(|(part, rest)| (Bytes::copy_from_slice(part), rest))
}

/// The same without a copy. Only a part with escaped bytes is put together, in `unescaped`.
#[inline(always)]
pub(crate) fn borrow_part<'a: 'b, 'b>(bytes: &'a [u8], unescaped: &'b mut Vec<u8>) -> Option<(&'b [u8], &'a [u8])> {
    match bytes.split_at_checked(find_escape(bytes)?)? {
        (part, [_, END_OF_PART, rest @ ..]) => Some((part, rest)),
        _ => unescape(bytes, unescaped).map(|rest| (&unescaped[..], rest)),
    }
}

/// The part that the bytes are, if it has no escaped bytes.
#[inline(always)]
pub(crate) fn plain_part(bytes: &[u8]) -> Option<&[u8]> {
    bytes.strip_suffix(&[ESCAPE, END_OF_PART]).filter(|part| find_escape(part).is_none())
}

fn unescape<'a>(mut rest: &'a [u8], part: &mut Vec<u8>) -> Option<&'a [u8]> {
    part.clear();
    loop {
        let (piece, marked) = rest.split_at_checked(find_escape(rest)?)?;
        part.extend_from_slice(piece);
        let (&[_, mark], after) = marked.split_first_chunk()?;
        rest = after;
        match mark {
            ESCAPED_ZERO => part.push(ESCAPE),
            END_OF_PART => return Some(rest),
            _ => return None,
        }
        while let Some(after) = rest.strip_prefix(ESCAPED_ZEROS) {
            part.extend_from_slice(&ZEROS);
            rest = after;
        }
    }
}

const NEGATIVE: u8 = 0x01;
const NOT_NEGATIVE: u8 = 0x02;

/// Appends a term.
pub(crate) fn put_term(key: &mut Vec<u8>, term: &Term) {
    match term {
        Term::Binary(value) => put_part(key, value),
        Term::Integer(integer) => put_integer(key, integer),
    }
}

/// The term at the beginning of the bytes, and the rest. `kind` comes from the name of the index.
pub(crate) fn take_term(bytes: &[u8], kind: TermKind) -> Option<(Term, &[u8])> {
    match kind {
        TermKind::Binary => take_part(bytes).map(|(value, rest)| (Term::Binary(value), rest)),
        TermKind::Integer => take_integer(bytes).map(|(integer, rest)| (Term::Integer(integer), rest)),
    }
}

fn put_integer(key: &mut Vec<u8>, integer: &Integer) {
    let digits = integer.digits();
    #[expect(clippy::expect_used, reason = "the domain refuses longer integers")]
    let count = u16::try_from(digits.len()).expect("an integer has a count of two bytes");
    if integer.is_negative() {
        key.push(NEGATIVE);
        key.extend_from_slice(&(!count).to_be_bytes());
        key.extend(digits.iter().map(turned));
    } else {
        key.push(NOT_NEGATIVE);
        key.extend_from_slice(&count.to_be_bytes());
        key.extend_from_slice(digits);
    }
}

fn take_integer(bytes: &[u8]) -> Option<(Integer, &[u8])> {
    let (&sign, rest) = bytes.split_first()?;
    let (&count, rest) = rest.split_first_chunk()?;
    let count = u16::from_be_bytes(count);
    let (count, negative) = match sign {
        NEGATIVE => (!count, true),
        NOT_NEGATIVE => (count, false),
        _ => return None,
    };
    let (digits, rest) = rest.split_at_checked(count.into())?;
    if !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let text: Vec<u8> = match negative {
        true => std::iter::once(b'-').chain(digits.iter().map(turned)).collect(),
        false => digits.to_vec(),
    };
    let text = Bytes::from(text);
    // An integer must have only one encoding, so that it has only one row.
    Integer::parse(&text).filter(|integer| *integer.text() == text).map(|integer| (integer, rest))
}

/// The inverted digit, which sorts the other way round: 0 becomes 9.
fn turned(digit: &u8) -> u8 {
    b'0' + (b'9' - digit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_zero_is_found_at_every_place_among_any_bytes() {
        for other in [0x01, 0x7f, 0x80, 0xff] {
            for length in 0..20 {
                let mut bytes = vec![other; length];
                assert_eq!(find_escape(&bytes), None);
                for at in (0..length).rev() {
                    bytes[at] = 0;
                    assert_eq!(find_escape(&bytes), Some(at));
                    bytes[at] = if at % 3 == 0 { 0 } else { other };
                }
            }
        }
    }

    #[test]
    fn each_zero_of_a_run_is_escaped_whatever_its_length() {
        for (zeros, tail) in (0..60).flat_map(|zeros| [(zeros, &[][..]), (zeros, &[0xff][..])]) {
            let (part, mut key) = ([&[7], &vec![0; zeros][..], tail].concat(), Vec::new());
            put_part(&mut key, &part);
            assert_eq!(key, [&[7], &[ESCAPE, ESCAPED_ZERO].repeat(zeros)[..], tail, &[ESCAPE, END_OF_PART]].concat());
            key.extend(ESCAPED_ZEROS);
            assert_eq!(take_part(&key), Some((part.into(), ESCAPED_ZEROS)));
        }
    }

    #[test]
    fn an_integer_is_encoded_in_one_way() {
        assert!(take_integer(&[NOT_NEGATIVE, 0, 1, b'7']).is_some());
        assert!(take_integer(&[NEGATIVE, 0xff, 0xfe, b'2']).is_some());
        for strange in [
            &[NOT_NEGATIVE, 0, 2, b'0', b'7'][..],
            &[NOT_NEGATIVE, 0, 0],
            &[NEGATIVE, 0xff, 0xfe, b'9'],
            &[NOT_NEGATIVE, 0, 1, b'x'],
            &[NEGATIVE, 0, 1, b'7'],
            &[3, 0, 1, b'7'],
        ] {
            assert!(take_integer(strange).is_none(), "{strange:?}");
        }
    }
}
