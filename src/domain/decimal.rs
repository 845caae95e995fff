//! Compares and adds decimal numbers of any length exactly.

use std::cmp::Ordering;

/// The limit on the digits of a new number, on each side of its decimal point. Every finite double fits.
pub(crate) const DIGITS_MAX: usize = 400;
/// Keys have four digits for the exponent.
const KEY_BIAS: i128 = 5000;

/// A number such as `-12.50` or `1e21`.
#[derive(Clone, Copy)]
pub(crate) struct Decimal<'a> {
    /// -1, 0 or 1.
    sign: i8,
    /// The digits from the first to the last one that is not zero. They may include the decimal point.
    digits: &'a [u8],
    /// The power of ten by which the digits are multiplied if a decimal point precedes them.
    exponent: i128,
}

impl<'a> Decimal<'a> {
    /// Accepts JSON's numbers, and also leading zeros.
    pub(crate) fn parse(text: &'a [u8]) -> Option<Self> {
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

    /// Like [`parse`](Self::parse), within the [limit](DIGITS_MAX).
    pub(crate) fn parse_limited(text: &'a [u8]) -> Option<Self> {
        let max = DIGITS_MAX as i128;
        let number = Self::parse(text).filter(|_| text.len() <= 3 * DIGITS_MAX)?;
        (number.exponent <= max && number.places().all(|(place, _)| place >= -max)).then_some(number)
    }

    /// The sum of two numbers, with as many decimals as the longer fraction. Time and memory grow with the exponents.
    pub(crate) fn add(a: &[u8], b: &[u8]) -> String {
        let decimals = |text: &[u8]| match text.iter().rposition(|byte| !byte.is_ascii_digit()) {
            Some(at) if text[at] == b'.' => text.len() - at - 1,
            _ => 0,
        };
        let lowest = -(decimals(a).max(decimals(b)) as i128);
        let [a, b] = [a, b].map(|text| Decimal::parse(text).unwrap_or(Decimal { sign: 0, digits: &[], exponent: 0 }));
        let places = || a.places().chain(b.places());
        let lowest = places().map(|(place, _)| place).fold(lowest, i128::min);
        let sign = if a.compare(Decimal { sign: -b.sign, ..b }).is_lt() { -1 } else { 1 };
        let mut digits = vec![0_i8; (a.exponent.max(b.exponent).max(0) + 1 - lowest) as usize];
        places().for_each(|(place, digit)| digits[(place - lowest) as usize] += sign * digit);
        let mut carry = 0;
        for digit in &mut digits {
            (carry, *digit) = ((*digit + carry).div_euclid(10), (*digit + carry).rem_euclid(10));
        }
        let (fraction, whole) = digits.split_at(lowest.unsigned_abs() as usize);
        let whole = &whole[..=whole.iter().rposition(|digit| *digit != 0).unwrap_or(0)];
        let text = |digits: &[i8]| String::from_iter(digits.iter().rev().map(|digit| char::from(b'0' + *digit as u8)));
        [if sign < 0 { "-" } else { "" }, &text(whole), if fraction.is_empty() { "" } else { "." }, &text(fraction)]
            .concat()
    }

    /// A text that sorts as the number does.
    pub(crate) fn key(self) -> String {
        let mut magnitude = format!("{:04}", (self.exponent + KEY_BIAS).clamp(0, 2 * KEY_BIAS - 1));
        magnitude.extend(self.digits.iter().filter(|byte| **byte != b'.').map(|digit| char::from(*digit)));
        match self.sign {
            0 => "1".to_owned(),
            1 => format!("2{magnitude}"),
            _ => format!("0{}~", complement(&magnitude)),
        }
    }

    /// The number that has this [key](Self::key).
    pub(crate) fn of_key(key: &str) -> Option<String> {
        let (sign, magnitude) = match key.split_at_checked(1)? {
            ("1", _) => return Some("0".to_owned()),
            ("2", magnitude) => ("", magnitude.to_owned()),
            (_, inverted) => ("-", complement(inverted.strip_suffix('~')?)),
        };
        let (exponent, digits) = magnitude.split_at_checked(4)?;
        let exponent = i128::from(exponent.parse::<u16>().ok()?) - KEY_BIAS;
        Some(Self::add(format!("{sign}0.{digits}e{exponent}").as_bytes(), b"0"))
    }

    pub(crate) fn compare(self, other: Self) -> Ordering {
        let digits = |number: Self| number.digits.iter().filter(|byte| **byte != b'.');
        let magnitude = self.exponent.cmp(&other.exponent).then_with(|| digits(self).cmp(digits(other)));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { magnitude.reverse() } else { magnitude })
    }

    /// Adds an integer, and compares the sum. Large exponents cost no extra time.
    pub(crate) fn compare_sum(self, addend: i128, other: Self) -> Ordering {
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

/// Replaces each digit with its distance from 9.
fn complement(digits: &str) -> String {
    digits.chars().filter_map(|digit| char::from_digit(9 - digit.to_digit(10)?, 10)).collect()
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
