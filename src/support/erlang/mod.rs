//! Job: handle Erlang's terms, which Riak's protocol contains. Compares them as Erlang does, prints them, and converts
//! them to and from external terms and JSON.
//! Knows: nothing but terms.
//! Must not know: the meaning of a term in a request.
#![deny(clippy::indexing_slicing)]

pub(crate) mod external;
pub(crate) mod json;
pub(crate) mod print;

use std::cmp::Ordering;

use bytes::Bytes;

/// A value of Erlang. Requests can have only these kinds, so there are no integers beyond 128 bits, and no maps, bit
/// strings, functions or processes.
#[derive(Clone, Debug)]
pub enum Term {
    Integer(i128),
    /// A finite number.
    Float(f64),
    /// A name, in UTF-8.
    Atom(Bytes),
    /// A fixed number of terms.
    Tuple(Vec<Term>),
    /// A record of Riak's own. It is compared and printed like a tuple, but cannot be sent to clients.
    Record(Vec<Term>),
    /// Any number of terms. Erlang calls a list of characters a string.
    List(Vec<Term>),
    /// A list that ends in a term other than a list, as in `[a|b]`. It has at least one term before the end.
    Improper(Vec<Term>, Box<Term>),
    Binary(Bytes),
}

/// The rank of lists in the order of kinds.
const LIST_RANK: u8 = 3;

/// The order of an integer and a float with the same value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Numbers {
    /// They are equal.
    ByValue,
    /// The integer comes first.
    ByValueThenKind,
}

impl Term {
    /// The atom with this name.
    pub const fn atom(name: &'static str) -> Self {
        Self::Atom(Bytes::from_static(name.as_bytes()))
    }

    /// A binary with a copy of the bytes.
    pub fn binary(bytes: &[u8]) -> Self {
        Self::Binary(Bytes::copy_from_slice(bytes))
    }

    /// A list of characters.
    pub fn characters(bytes: &[u8]) -> Self {
        Self::List(bytes.iter().map(|&byte| Self::Integer(byte.into())).collect())
    }

    /// Whether this is the atom with this name.
    pub fn is_atom(&self, name: &str) -> bool {
        matches!(self, Self::Atom(atom) if atom == name.as_bytes())
    }

    /// The bytes, if this is a binary.
    pub fn as_binary(&self) -> Option<&Bytes> {
        match self {
            Self::Binary(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Both parts, if this is a tuple of two.
    pub fn as_pair(&self) -> Option<(&Self, &Self)> {
        let Self::Tuple(parts) = self else { return None };
        match &parts[..] {
            [first, second] => Some((first, second)),
            _ => None,
        }
    }

    /// The bytes, if this is a list of characters up to 255.
    pub fn as_characters(&self) -> Option<Vec<u8>> {
        let Self::List(terms) = self else { return None };
        let character = |term: &Term| match term {
            Self::Integer(integer) => u8::try_from(*integer).ok(),
            _ => None,
        };
        terms.iter().map(character).collect()
    }

    /// The text, if Erlang's functions take this for one: a binary, or a list of bytes, binaries and such lists.
    pub fn as_text(&self) -> Option<Bytes> {
        fn add(terms: &[Term], text: &mut Vec<u8>) -> Option<()> {
            for term in terms {
                match term {
                    Term::Integer(byte) => text.push(u8::try_from(*byte).ok()?),
                    Term::Binary(bytes) => text.extend_from_slice(bytes),
                    Term::List(terms) => add(terms, text)?,
                    _ => return None,
                }
            }
            Some(())
        }
        match self {
            Self::Binary(bytes) => Some(bytes.clone()),
            Self::List(terms) => {
                let mut text = Vec::new();
                add(terms, &mut text)?;
                Some(text.into())
            }
            _ => None,
        }
    }

    /// About how much memory the term takes, in bytes.
    pub fn size_bytes(&self) -> usize {
        let inside = match self {
            Self::Integer(_) | Self::Float(_) => 0,
            Self::Atom(bytes) | Self::Binary(bytes) => bytes.len(),
            Self::Tuple(terms) | Self::Record(terms) | Self::List(terms) => terms.iter().map(Self::size_bytes).sum(),
            Self::Improper(terms, end) => terms.iter().map(Self::size_bytes).sum::<usize>() + end.size_bytes(),
        };
        size_of::<Self>() + inside
    }

    /// Compares terms like Erlang's `<` and `==`. For these, 1 equals 1.0.
    pub fn compare(&self, other: &Self) -> Ordering {
        self.compare_with(other, Numbers::ByValue)
    }

    /// Compares terms in the same order, but with 1 before 1.0. So terms are equal exactly if Erlang's `=:=` says so.
    pub fn compare_exactly(&self, other: &Self) -> Ordering {
        self.compare_with(other, Numbers::ByValueThenKind)
    }

    fn compare_with(&self, other: &Self, numbers: Numbers) -> Ordering {
        let kinds = match numbers {
            Numbers::ByValue => Ordering::Equal,
            Numbers::ByValueThenKind => Ordering::Less,
        };
        match (self, other) {
            (Self::Integer(a), Self::Integer(b)) => a.cmp(b),
            // Floats are finite.
            (Self::Float(a), Self::Float(b)) => a.partial_cmp(b).unwrap_or(Ordering::Equal),
            (Self::Integer(a), Self::Float(b)) => compare_integer(*a, *b).then(kinds),
            (Self::Float(a), Self::Integer(b)) => compare_integer(*b, *a).then(kinds).reverse(),
            (Self::Atom(a), Self::Atom(b)) | (Self::Binary(a), Self::Binary(b)) => a.cmp(b),
            (Self::Tuple(a) | Self::Record(a), Self::Tuple(b) | Self::Record(b)) => {
                a.len().cmp(&b.len()).then_with(|| compare_each(a, b, numbers))
            }
            _ => match (self.as_list(), other.as_list()) {
                (Some(a), Some(b)) => compare_lists(a, b, numbers),
                _ => self.rank().cmp(&other.rank()),
            },
        }
    }

    /// The terms of a list, and its end if it is improper.
    fn as_list(&self) -> Option<(&[Self], Option<&Self>)> {
        match self {
            Self::List(terms) => Some((terms, None)),
            Self::Improper(terms, end) => Some((terms, Some(end))),
            _ => None,
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Self::Integer(_) | Self::Float(_) => 0,
            Self::Atom(_) => 1,
            Self::Tuple(_) | Self::Record(_) => 2,
            Self::List(_) | Self::Improper(..) => LIST_RANK,
            Self::Binary(_) => 4,
        }
    }
}

impl PartialEq for Term {
    fn eq(&self, other: &Self) -> bool {
        self.compare_exactly(other).is_eq()
    }
}

/// Finds a value in a property list of Erlang. The first property with the name counts. An atom alone is a property
/// with the value `true`.
pub(crate) fn property<'a>(properties: &'a [Term], name: &str) -> Option<&'a Term> {
    static TRUE: Term = Term::atom("true");
    properties.iter().find_map(|property| match property {
        Term::Tuple(parts) => match &parts[..] {
            [key, value] if key.is_atom(name) => Some(Some(value)),
            [key, ..] if key.is_atom(name) => Some(None),
            _ => None,
        },
        atom => atom.is_atom(name).then_some(Some(&TRUE)),
    })?
}

/// Compares two lists term by term, up to the end of the shorter one.
fn compare_each(a: &[Term], b: &[Term], numbers: Numbers) -> Ordering {
    let differs = a.iter().zip(b).map(|(a, b)| a.compare_with(b, numbers)).find(|order| order.is_ne());
    differs.unwrap_or(Ordering::Equal)
}

/// Compares lists. When one of them ends, its end is compared with the rest of the other.
fn compare_lists(
    (a, a_end): (&[Term], Option<&Term>),
    (b, b_end): (&[Term], Option<&Term>),
    numbers: Numbers,
) -> Ordering {
    use Ordering::{Equal, Greater, Less};
    compare_each(a, b, numbers).then_with(|| match (a.len().cmp(&b.len()), a_end, b_end) {
        (Equal, Some(a), Some(b)) => a.compare_with(b, numbers),
        (Less | Equal, Some(a), _) => a.rank().cmp(&LIST_RANK),
        (Greater | Equal, _, Some(b)) => LIST_RANK.cmp(&b.rank()),
        (lengths, ..) => lengths,
    })
}

fn compare_integer(integer: i128, float: f64) -> Ordering {
    // The conversion below saturates, so floats outside of the integers' range come first. Both bounds are exact as
    // floats.
    if float >= i128::MAX as f64 {
        return Ordering::Less;
    }
    if float < i128::MIN as f64 {
        return Ordering::Greater;
    }
    let fraction = float.fract().partial_cmp(&0.0).unwrap_or(Ordering::Equal);
    integer.cmp(&(float.trunc() as i128)).then(fraction.reverse())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    /// Any terms that can be sent to clients.
    pub(crate) fn terms() -> impl Strategy<Value = Term> {
        let leaf = prop_oneof![
            any::<i128>().prop_map(Term::Integer),
            any::<i16>().prop_map(|integer| Term::Integer(integer.into())),
            any::<f64>().prop_filter("finite", |float| float.is_finite()).prop_map(Term::Float),
            "[a-zA-Z_éあ]{0,8}".prop_map(|name| Term::Atom(name.into())),
            vec(any::<u8>(), 0..12).prop_map(|bytes| Term::Binary(bytes.into())),
            vec(any::<u8>(), 0..12).prop_map(|bytes| Term::characters(&bytes)),
        ];
        leaf.prop_recursive(4, 40, 6, |inner| {
            let end = inner.clone().prop_filter("no list", |end| end.as_list().is_none());
            prop_oneof![
                vec(inner.clone(), 0..6).prop_map(Term::List),
                (vec(inner.clone(), 1..4), end).prop_map(|(terms, end)| Term::Improper(terms, Box::new(end))),
                vec(inner, 0..6).prop_map(Term::Tuple),
            ]
        })
    }

    #[test]
    fn kinds_come_in_erlangs_order() {
        let order = [
            Term::Integer(-1),
            Term::Float(0.5),
            Term::Integer(1),
            Term::Integer(i128::MAX),
            Term::Float(1e300),
            Term::atom("a"),
            Term::atom("b"),
            Term::Tuple(vec![Term::Integer(9)]),
            Term::Tuple(vec![Term::Integer(1), Term::Integer(1)]),
            Term::List(vec![]),
            Term::Improper(vec![Term::Integer(1)], Box::new(Term::Integer(7))),
            Term::Improper(vec![Term::Integer(1)], Box::new(Term::atom("a"))),
            Term::List(vec![Term::Integer(1)]),
            Term::List(vec![Term::Integer(1), Term::Integer(0)]),
            Term::Improper(vec![Term::Integer(1)], Box::new(Term::binary(b""))),
            Term::List(vec![Term::Integer(2)]),
            Term::binary(b""),
            Term::binary(b"a"),
        ];
        for (i, a) in order.iter().enumerate() {
            for (j, b) in order.iter().enumerate() {
                assert_eq!(a.compare(b), i.cmp(&j), "{a:?} {b:?}");
            }
        }
    }

    #[test]
    fn one_equals_one_point_zero_but_not_exactly() {
        let (integer, float) = (Term::Integer(1), Term::Float(1.0));
        assert_eq!(integer.compare(&float), Ordering::Equal);
        assert_eq!(integer.compare_exactly(&float), Ordering::Less);
        assert_eq!(float.compare_exactly(&integer), Ordering::Greater);
        assert_ne!(integer, float);
        assert_eq!(Term::Integer(i128::MAX).compare(&Term::Float(i128::MAX as f64)), Ordering::Less);
        assert_eq!(Term::Integer(i128::MIN).compare(&Term::Float(-1e300)), Ordering::Greater);
        assert_eq!(Term::Integer(-2).compare(&Term::Float(-1.5)), Ordering::Less);
        assert_eq!(Term::Integer(-1).compare(&Term::Float(-1.5)), Ordering::Greater);
    }

    #[test]
    fn properties_are_those_of_erlang() {
        let pair = |value| Term::Tuple(vec![Term::atom("a"), Term::Integer(value)]);
        let triple = Term::Tuple(vec![Term::atom("a"), Term::Integer(1), Term::Integer(2)]);
        assert_eq!(property(&[Term::Integer(1), pair(1), pair(2)], "a"), Some(&Term::Integer(1)));
        assert_eq!(property(&[Term::atom("a"), pair(1)], "a"), Some(&Term::atom("true")));
        assert_eq!(property(&[triple, pair(1)], "a"), None);
        assert_eq!(property(&[pair(1)], "b"), None);
    }

    proptest! {
        #[test]
        fn the_order_is_total(a in terms(), b in terms(), c in terms()) {
            prop_assert_eq!(a.compare_exactly(&b), b.compare_exactly(&a).reverse());
            prop_assert_eq!(a.compare(&b), b.compare(&a).reverse());
            if a.compare_exactly(&b).is_le() && b.compare_exactly(&c).is_le() {
                prop_assert!(a.compare_exactly(&c).is_le());
            }
        }
    }
}
