//! Compares decimal numbers of any length exactly.

use std::cmp::Ordering;

/// A number such as `-12.50` or `1e21`.
#[derive(Clone, Copy)]
pub(super) struct Decimal<'a> {
    /// -1, 0 or 1.
    sign: i8,
    /// The digits from the first to the last one that is not zero. They may include the decimal point.
    digits: &'a [u8],
    /// The power of ten by which the digits are multiplied if a decimal point precedes them.
    exponent: i128,
}

impl<'a> Decimal<'a> {
    /// Accepts JSON's numbers, and also leading zeros.
    pub(super) fn parse(text: &'a [u8]) -> Option<Self> {
        let unsigned = text.strip_prefix(b"-").unwrap_or(text);
        let (mantissa, power) = match unsigned.iter().position(|byte| matches!(byte, b'e' | b'E')) {
            Some(at) => (&unsigned[..at], str::from_utf8(&unsigned[at + 1..]).ok()?.parse::<i64>().ok()?),
            None => (unsigned, 0),
        };
        let are_digits = |part: &[u8]| !part.is_empty() && part.iter().all(u8::is_ascii_digit);
        if !mantissa.splitn(2, |byte| *byte == b'.').all(are_digits) {
            return None;
        }
        let is_significant = |byte: &u8| !matches!(byte, b'0' | b'.');
        let Some(first) = mantissa.iter().position(is_significant) else {
            return Some(Self { sign: 0, digits: &[], exponent: 0 });
        };
        let last = mantissa.iter().rposition(is_significant)?;
        let point = mantissa.iter().position(|byte| *byte == b'.').unwrap_or(mantissa.len());
        let exponent = i128::from(power) + point as i128 - first as i128 + i128::from(first > point);
        Some(Self { sign: if unsigned.len() < text.len() { -1 } else { 1 }, digits: &mantissa[first..=last], exponent })
    }

    pub(super) fn compare(self, other: Self) -> Ordering {
        let digits = |number: Self| number.digits.iter().filter(|byte| **byte != b'.');
        let magnitude = self.exponent.cmp(&other.exponent).then_with(|| digits(self).cmp(digits(other)));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { magnitude.reverse() } else { magnitude })
    }

    /// Adds an integer, and compares the sum. Large exponents cost no extra time.
    pub(super) fn compare_sum(self, addend: i128, other: Self) -> Ordering {
        let digits = addend.unsigned_abs().to_string();
        let addend = Decimal { sign: addend.signum() as i8, digits: digits.as_bytes(), exponent: digits.len() as i128 };
        let mut terms = [self, addend, Self { sign: -other.sign, ..other }].map(|term| term.places().peekable());
        // The terms are added from the highest place down. All lower places together add less than 3 to `sum`.
        let (mut sum, mut place) = (0_i8, 0);
        while sum.abs() < 3
            && let Some(next) = terms.iter_mut().filter_map(|term| Some(term.peek()?.0)).max()
        {
            place = if sum == 0 { next } else { place - 1 };
            let digits = terms.iter_mut().filter_map(|term| Some(term.next_if(|(at, _)| *at == place)?.1));
            sum = sum * 10 + digits.sum::<i8>();
        }
        sum.cmp(&0)
    }

    /// The power of ten and the signed value of each digit.
    fn places(self) -> impl Iterator<Item = (i128, i8)> {
        let digits = self.digits.iter().filter(|byte| **byte != b'.');
        (1..).zip(digits).map(move |(at, digit)| (self.exponent - at, self.sign * (digit - b'0') as i8))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_ordered_by_their_exact_values() {
        let ascending: &[&[&str]] = &[
            &["-1e30"],
            &["-10", "-1.0E1"],
            &["-9.99"],
            &["-1e-400"],
            &["0", "-0", "0.00", "0e9"],
            &["0.05", "5e-2", "00.050"],
            &["0.3"],
            &["0.30000000000000000001"],
            &["2", "2.0", "0.2e+1", "200e-2"],
            &["10", "010"],
            &["10.01"],
            &["9007199254740992"],
            &["9007199254740993"],
            &["1e9223372036854775807"],
        ];
        let all = || ascending.iter().enumerate().flat_map(|(rank, texts)| texts.iter().map(move |text| (rank, text)));
        for ((rank, text), (other_rank, other)) in all().flat_map(|one| all().map(move |other| (one, other))) {
            let [number, other_number] = [text, other].map(|text| Decimal::parse(text.as_bytes()).unwrap());
            assert_eq!(number.compare(other_number), rank.cmp(&other_rank), "{text} and {other}");
        }
    }

    #[test]
    fn a_sum_is_compared_exactly() {
        use Ordering::{Equal, Greater, Less};
        for (number, addend, bound, expected) in [
            ("100", -30, "7e1", Equal),
            ("0.30000000000000004", i64::MAX.into(), "9223372036854775807.3", Greater),
            ("5.551115123125783e-17", 2_000_000, "1", Greater),
            ("0", 5, "1e400", Less),
            ("1e400", 1, "1e400", Greater),
            ("-1e-9223372036854775807", 1, "1", Less),
            ("1e50", -1, &"9".repeat(50), Equal),
        ] {
            let [left, right] = [number, bound].map(|text| Decimal::parse(text.as_bytes()).unwrap());
            assert_eq!(left.compare_sum(addend, right), expected, "{number} + {addend} and {bound}");
        }
        let tenths = [0, 1, 9, 10, 19, 90, 99, 100, 101, 199, 999, 1000].into_iter().flat_map(|it: i128| [it, -it]);
        for (number, bound) in tenths.clone().flat_map(|number| tenths.clone().map(move |bound| (number, bound))) {
            let texts = [number, bound].map(|tenths| format!("{tenths}e-1"));
            let [left, right] = texts.each_ref().map(|text| Decimal::parse(text.as_bytes()).unwrap());
            for addend in -200..=200 {
                assert_eq!(left.compare_sum(addend, right), (number + 10 * addend).cmp(&bound), "{texts:?} {addend}");
            }
        }
    }

    #[test]
    fn other_texts_are_not_numbers() {
        for text in ["", "-", "+1", " 1", "1 ", "1.", ".5", "1.2.3", "1,5", "1e", "e1", "1e1.5", "--1", "0x1", "NaN"] {
            assert!(Decimal::parse(text.as_bytes()).is_none(), "{text}");
        }
    }
}
