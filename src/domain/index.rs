//! Secondary indexes: the entries of objects, and the ranges that queries ask for (`riak-behaviour.md#index-entries`,
//! `riak-behaviour.md#index-queries`).

use std::cmp::Ordering;
use std::ops::Bound;

use bytes::Bytes;
use thiserror::Error;

use super::latin_1;

/// The longest integer in an index, in decimal digits. Riak has no such limit. Here there is one, because a
/// continuation holds integers in binary, and the time to convert them grows with the square of their length.
pub(crate) const INTEGER_DIGITS_MAX: usize = 1024;

/// The index of the keys of a bucket. Every object is in it.
pub(crate) const KEY_INDEX: &[u8] = b"$key";
/// The index of a bucket. It has every object, and the result of a query is always all of them. The value in the query
/// has no effect.
pub(crate) const BUCKET_INDEX: &[u8] = b"$bucket";

/// The reason why an entry cannot be indexed, or why a query is impossible.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Error)]
pub enum IndexFailure {
    /// The entry has no value, not even an empty one.
    #[error("{name:?} has no value")]
    NoValue {
        /// The index.
        name: Bytes,
    },
    /// The index is an `_int` index, and the value is not an integer.
    #[error("{name:?} has an invalid value: {value:?}")]
    Parsing {
        /// The index.
        name: Bytes,
        value: Bytes,
    },
    /// The name of the index ends neither in `_bin` nor in `_int`.
    #[error("{name:?} does not end in _bin or _int")]
    UnknownType {
        /// The index.
        name: Bytes,
    },
}

/// Why the entries of an object cannot be indexed: all reasons, sorted.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{} index entries are invalid", .0.len())]
pub struct IndexError(pub Vec<IndexFailure>);

/// An entry of an object: it is in this index under this term.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IndexEntry {
    /// The index's name, in lower case.
    pub index: Bytes,
    pub term: Term,
}

/// A term of an index. All terms of one index are of the same kind, and the derived order is that of the index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Term {
    /// A term of an `_int` index.
    Integer(Integer),
    /// A term of a `_bin` index. It may be any bytes, or empty.
    Binary(Bytes),
}

impl Term {
    /// The term as clients see it. An integer is a decimal text.
    pub fn as_bytes(&self) -> &Bytes {
        match self {
            Self::Integer(integer) => &integer.0,
            Self::Binary(value) => value,
        }
    }
}

/// The kind of the terms of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TermKind {
    Integer,
    /// Bytes.
    Binary,
}

impl TermKind {
    /// The kind that the name of an index implies; `None` if there cannot be such an index. A suffix alone is not a
    /// name.
    pub fn of(index: &[u8]) -> Option<Self> {
        match index.split_last_chunk()? {
            ([], _) => None,
            (_, b"_int") => Some(Self::Integer),
            (_, b"_bin") => Some(Self::Binary),
            _ => None,
        }
    }
}

/// A whole number as a decimal text, without leading zeros or a plus sign.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Integer(Bytes);

impl Integer {
    /// Parses an optional sign and at least one digit. The number may have at most [`INTEGER_DIGITS_MAX`] digits,
    /// without leading zeros.
    pub fn parse(text: &Bytes) -> Option<Self> {
        let (negative, digits) = match text.split_first()? {
            (b'-', digits) => (true, digits),
            (b'+', digits) => (false, digits),
            _ => (false, &text[..]),
        };
        if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
            return None;
        }
        let zeros = digits.iter().take_while(|&&digit| digit == b'0').count();
        let digits = text.slice_ref(&digits[zeros..]);
        if digits.len() > INTEGER_DIGITS_MAX {
            return None;
        }
        Some(Self(match (negative, digits.is_empty()) {
            (_, true) => Bytes::from_static(b"0"),
            (false, false) => digits,
            (true, false) => [b"-", &digits[..]].concat().into(),
        }))
    }

    /// The decimal text.
    pub fn text(&self) -> &Bytes {
        &self.0
    }

    /// Whether it is below zero.
    pub fn is_negative(&self) -> bool {
        self.0.starts_with(b"-")
    }

    /// The decimal digits, without the sign.
    pub fn digits(&self) -> &[u8] {
        &self.0[usize::from(self.is_negative())..]
    }
}

impl Ord for Integer {
    fn cmp(&self, other: &Self) -> Ordering {
        let magnitude = |a: &Self, b: &Self| (a.digits().len(), a.digits()).cmp(&(b.digits().len(), b.digits()));
        match (self.is_negative(), other.is_negative()) {
            (false, false) => magnitude(self, other),
            (true, true) => magnitude(other, self),
            (negative, _) => {
                if negative {
                    Ordering::Less
                } else {
                    Ordering::Greater
                }
            }
        }
    }
}

impl PartialOrd for Integer {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl IndexEntry {
    /// Makes an entry of a value and the name of an index in lower case.
    fn parse(index: Bytes, value: Option<Bytes>) -> Result<Self, IndexFailure> {
        let kind = match TermKind::of(&index) {
            Some(kind) => kind,
            // An object may have entries for the two built-in indexes. Queries of these indexes ignore them.
            None if is_built_in(&index) => TermKind::Binary,
            None => return Err(IndexFailure::UnknownType { name: index }),
        };
        let Some(value) = value else { return Err(IndexFailure::NoValue { name: index }) };
        let term = match kind {
            TermKind::Binary => Term::Binary(value),
            TermKind::Integer => match Integer::parse(&value) {
                Some(integer) => Term::Integer(integer),
                None => return Err(IndexFailure::Parsing { name: index, value }),
            },
        };
        Ok(Self { index, term })
    }
}

/// Whether this is the name, in lower case, of an index that every object is in.
pub(crate) fn is_built_in(index: &[u8]) -> bool {
    index == KEY_INDEX || index == BUCKET_INDEX
}

/// Converts a name to lower case, as Riak does.
pub(crate) fn lower_case(name: &[u8]) -> Bytes {
    name.iter().copied().map(latin_1::lower_case).collect()
}

/// Puts entries into the form in which they are stored: names in lower case, integers without leading zeros, sorted,
/// and none twice.
///
/// # Errors
/// When some of them cannot be indexed. The error names all of these.
pub fn normalize(entries: Vec<(Bytes, Option<Bytes>)>) -> Result<Vec<(Bytes, Bytes)>, IndexError> {
    let mut kept: Vec<IndexEntry> = Vec::with_capacity(entries.len());
    let mut failures = Vec::new();
    for (name, value) in entries {
        // Over HTTP, all entries of a header share one name. A copy for each would multiply it.
        let is_lower = name.iter().all(|&byte| latin_1::lower_case(byte) == byte);
        match IndexEntry::parse(if is_lower { name } else { lower_case(&name) }, value) {
            Ok(entry) => kept.push(entry),
            Err(failure) => failures.push(failure),
        }
    }
    if !failures.is_empty() {
        failures.sort();
        failures.dedup();
        return Err(IndexError(failures));
    }
    kept.sort();
    kept.dedup();
    Ok(kept.into_iter().map(|entry| (entry.index, entry.term.as_bytes().clone())).collect())
}

/// The entries under which queries find an object that has these pairs. The pairs come from [`normalize`].
pub(crate) fn entries(pairs: &[(Bytes, Bytes)]) -> impl Iterator<Item = IndexEntry> {
    let queried = pairs.iter().filter(|(name, _)| !is_built_in(name));
    queried.filter_map(|(name, value)| IndexEntry::parse(name.clone(), Some(value.clone())).ok())
}

/// The part of an index for one entry: the key of the object, under the entry's term. The derived order is that of the
/// index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Posting {
    /// The term; `None` in an index of keys.
    pub term: Option<Term>,
    /// The object's key.
    pub key: Bytes,
}

/// The direction in which an index is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    #[default]
    Ascending,
    Descending,
}

impl Order {
    pub(crate) fn reversed_if(is_reversed: bool) -> Self {
        if is_reversed { Self::Descending } else { Self::Ascending }
    }

    /// Compares two items by their places in this order.
    pub(crate) fn compare<T: Ord>(self, first: &T, second: &T) -> Ordering {
        if self == Self::Ascending { first.cmp(second) } else { second.cmp(first) }
    }

    /// Whether an item comes after `last`, if there is one.
    pub(crate) fn follows<T: Ord>(self, item: &T, last: Option<&T>) -> bool {
        last.is_none_or(|last| self.compare(item, last).is_gt())
    }
}

/// The range of an index for a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IndexRange {
    /// The keys of the bucket between two bounds.
    Keys {
        /// The lower bound.
        from: Bound<Bytes>,
        /// The upper bound.
        to: Bound<Bytes>,
    },
    /// The entries of an index between two terms, both included.
    Terms {
        /// The index's name, in lower case.
        index: Bytes,
        /// The lowest term.
        from: Term,
        /// The highest term.
        to: Term,
    },
}

impl IndexRange {
    /// All keys of the bucket.
    pub const BUCKET: Self = Self::Keys { from: Bound::Unbounded, to: Bound::Unbounded };

    /// The range of an index from `min` to `max`, both included. It is empty when `min` is greater. The name of the
    /// index may be in any case.
    ///
    /// # Errors
    /// When there cannot be such an index, or a bound is not an integer where it must be one.
    pub fn between(index: &[u8], min: Bytes, max: Bytes) -> Result<Self, IndexFailure> {
        let index = lower_case(index);
        if index == KEY_INDEX {
            return Ok(Self::Keys { from: Bound::Included(min), to: Bound::Included(max) });
        }
        if index == BUCKET_INDEX {
            return Ok(Self::BUCKET);
        }
        let from = IndexEntry::parse(index.clone(), Some(min))?.term;
        let to = IndexEntry::parse(index.clone(), Some(max))?.term;
        Ok(Self::Terms { index, from, to })
    }

    /// The range of a single value. The name of the index may be in any case.
    ///
    /// # Errors
    /// When there cannot be such an index, or the value is not an integer where it must be one.
    pub fn exact(index: &[u8], value: Bytes) -> Result<Self, IndexFailure> {
        Self::between(index, value.clone(), value)
    }

    /// Whether a posting of the index is in the range.
    pub fn contains(&self, posting: &Posting) -> bool {
        match self {
            Self::Keys { from, to } => {
                let above = match from {
                    Bound::Unbounded => true,
                    Bound::Included(from) => posting.key >= *from,
                    Bound::Excluded(from) => posting.key > *from,
                };
                let below = match to {
                    Bound::Unbounded => true,
                    Bound::Included(to) => posting.key <= *to,
                    Bound::Excluded(to) => posting.key < *to,
                };
                above && below
            }
            Self::Terms { from, to, .. } => posting.term.as_ref().is_some_and(|term| term >= from && term <= to),
        }
    }

    /// The kind of the terms; `None` for an index of keys.
    pub fn term_kind(&self) -> Option<TermKind> {
        match self {
            Self::Keys { .. } => None,
            Self::Terms { from: Term::Integer(_), .. } => Some(TermKind::Integer),
            Self::Terms { from: Term::Binary(_), .. } => Some(TermKind::Binary),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pair(name: &'static str, value: &'static str) -> (Bytes, Bytes) {
        (Bytes::from_static(name.as_bytes()), Bytes::from_static(value.as_bytes()))
    }

    fn given(name: &'static str, value: &'static str) -> (Bytes, Option<Bytes>) {
        (name.into(), Some(value.into()))
    }

    fn integer(text: &str) -> Option<Integer> {
        Integer::parse(&Bytes::copy_from_slice(text.as_bytes()))
    }

    #[test]
    fn entries_are_lower_cased_sorted_and_unique() {
        let given = vec![given("B_int", "10"), given("b_INT", "9"), given("a_bin", "x"), given("b_int", "010")];
        assert_eq!(normalize(given).unwrap(), vec![pair("a_bin", "x"), pair("b_int", "9"), pair("b_int", "10")]);
        assert_eq!(&lower_case(b"A\xc3\xd7\xdf_BIN")[..], b"a\xe3\xd7\xdf_bin");
    }

    #[test]
    fn all_failures_are_reported_once_in_one_sorted_list() {
        let given =
            vec![given("age", "1"), given("age_int", "abc"), given("age", "2"), given("_bin", ""), given("_int", "1")];
        let failures = normalize(given).unwrap_err().0;
        let parsing = IndexFailure::Parsing { name: "age_int".into(), value: "abc".into() };
        let unknown = |name: &'static str| IndexFailure::UnknownType { name: name.into() };
        assert_eq!(failures, vec![parsing, unknown("_bin"), unknown("_int"), unknown("age")]);
    }

    #[test]
    fn an_entry_needs_a_value_where_there_can_be_an_index() {
        for name in ["a_bin", "A_INT", "$key", "$bucket"] {
            let failures = normalize(vec![given("a_bin", ""), (name.into(), None)]).unwrap_err().0;
            assert_eq!(failures, [IndexFailure::NoValue { name: lower_case(name.as_bytes()) }]);
        }
        let failures = normalize(vec![("a".into(), None)]).unwrap_err().0;
        assert_eq!(failures, [IndexFailure::UnknownType { name: "a".into() }]);
    }

    #[test]
    fn integers_are_signs_and_digits_and_nothing_else() {
        for (text, canonical) in [("0", "0"), ("-0", "0"), ("+7", "7"), ("-007", "-7"), ("000", "0")] {
            assert_eq!(integer(text).unwrap().text(), canonical, "{text}");
        }
        for text in ["", "-", "+", "+-1", "1.0", " 1", "1 ", "0x1", "\u{661}"] {
            assert_eq!(integer(text), None, "{text}");
        }
        assert!(integer(&"9".repeat(INTEGER_DIGITS_MAX)).is_some());
        assert!(integer(&"9".repeat(INTEGER_DIGITS_MAX + 1)).is_none());
        assert!(integer(&("0".repeat(INTEGER_DIGITS_MAX) + "9")).is_some());
    }

    #[test]
    fn the_built_in_indexes_are_ranges_of_keys() {
        let value = Bytes::from_static(b"k");
        let key = Bound::Included(value.clone());
        let exact = IndexRange::exact(b"$KEY", value.clone()).unwrap();
        assert_eq!(exact, IndexRange::Keys { from: key.clone(), to: key });
        assert_eq!(IndexRange::exact(b"$bucket", value).unwrap(), IndexRange::BUCKET);
    }

    #[test]
    fn a_range_needs_an_index_and_its_kind_of_bounds() {
        let bytes = |text: &'static str| Bytes::from_static(text.as_bytes());
        let between = |index: &str| IndexRange::between(index.as_bytes(), bytes("1"), bytes("x"));
        assert_eq!(between("foo").unwrap_err(), IndexFailure::UnknownType { name: bytes("foo") });
        let parsing = IndexFailure::Parsing { name: bytes("x_int"), value: bytes("x") };
        assert_eq!(between("X_int").unwrap_err(), parsing);
        assert_eq!(between("x_bin").unwrap().term_kind(), Some(TermKind::Binary));
    }

    #[test]
    fn what_is_written_down_of_built_in_indexes_is_in_no_index() {
        let pairs = [pair("$key", "fake"), pair("a_bin", "x")];
        let found: Vec<_> = entries(&pairs).collect();
        assert_eq!(found, [IndexEntry { index: "a_bin".into(), term: Term::Binary("x".into()) }]);
    }

    proptest! {
        #[test]
        fn integers_sort_as_numbers(a in any::<i128>(), b in any::<i128>(), small in -20_i128..20) {
            for (a, b) in [(a, b), (a, small), (small, -small), (a, -a.saturating_add(1))] {
                let (x, y) = (integer(&a.to_string()).unwrap(), integer(&b.to_string()).unwrap());
                prop_assert_eq!(x.cmp(&y), a.cmp(&b), "{} {}", a, b);
            }
        }
    }
}
