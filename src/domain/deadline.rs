//! Parses the deadline that a client stores in an object (`docs/coding/expiry.md`).

use std::ops::RangeInclusive;
use std::time::{Duration, UNIX_EPOCH};

/// From September 2001 to the year 5138. Smaller numbers are probably durations, and larger ones milliseconds.
const UNIX_SECONDS: RangeInclusive<u64> = 1_000_000_000..=100_000_000_000;
const TEXT_BYTES_MAX: usize = 64;

/// What a value that is not a deadline looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidDeadline {
    #[error("looks like milliseconds")]
    Milliseconds,
    #[error("looks like a duration")]
    Duration,
    #[error("is before September 2001 and so looks like an unset time")]
    Unset,
    #[error("is not a valid time")]
    Other,
}

/// Returns the time since 1970, or `None` for an empty value.
pub(crate) fn parse(value: &[u8]) -> Result<Option<Duration>, InvalidDeadline> {
    if value.is_empty() {
        return Ok(None);
    }
    if value.len() > TEXT_BYTES_MAX {
        return Err(InvalidDeadline::Other);
    }
    match number(value) {
        Some(time) if UNIX_SECONDS.contains(&time.as_secs()) => Ok(Some(time)),
        Some(time) if time.as_secs() < *UNIX_SECONDS.start() => Err(InvalidDeadline::Duration),
        Some(_) => Err(InvalidDeadline::Milliseconds),
        None => rfc_3339(value).map(Some).ok_or_else(|| classify(value)),
    }
}

/// Refuses a new deadline that is probably an unset time, because it would delete the object at once.
pub(crate) fn check_new(deadline: Option<Duration>) -> Result<(), InvalidDeadline> {
    if deadline.is_some_and(|time| time.as_secs() < *UNIX_SECONDS.start()) {
        Err(InvalidDeadline::Unset)
    } else {
        Ok(())
    }
}

/// Parses seconds with an optional fraction. Of too many seconds, the result shows only that they are too many.
fn number(text: &[u8]) -> Option<Duration> {
    let (mut seconds, mut rest) = (0_u64, text);
    while let [digit @ b'0'..=b'9', after @ ..] = rest {
        (seconds, rest) = (seconds.min(*UNIX_SECONDS.end()) * 10 + u64::from(digit - b'0'), after);
    }
    Some(Duration::new(seconds, fraction_nanos(rest)?))
}

/// Parses an empty text, or a decimal point with digits.
fn fraction_nanos(text: &[u8]) -> Option<u32> {
    match text {
        [] => Some(0),
        [b'.', digits @ ..] if !digits.is_empty() && digits.iter().all(u8::is_ascii_digit) => {
            Some((0..9).fold(0, |nanos, at| nanos * 10 + digits.get(at).map_or(0, |digit| u32::from(digit - b'0'))))
        }
        _ => None,
    }
}

/// Every request parses a deadline, and chrono is not compiled for speed. humantime is, but it lacks offsets.
fn rfc_3339(text: &[u8]) -> Option<Duration> {
    let (&(mut local), rest) = text.split_first_chunk::<19>()?;
    local[10].make_ascii_uppercase();
    let (fraction, offset_s) = match *rest {
        [ref fraction @ .., b'Z' | b'z'] => (fraction, 0),
        [ref fraction @ .., sign @ (b'+' | b'-'), h1, h2, b':', m1, m2] => {
            let seconds = two_digits([h1, h2], 23)? * 3600 + two_digits([m1, m2], 59)? * 60;
            (fraction, if sign == b'+' { seconds } else { -seconds })
        }
        _ => return None,
    };
    let local = humantime::parse_rfc3339_weak(str::from_utf8(&local).ok()?).ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(Duration::new(local.as_secs().saturating_add_signed(-offset_s), fraction_nanos(fraction)?))
}

fn two_digits(digits: [u8; 2], max: i64) -> Option<i64> {
    let [tens @ b'0'..=b'9', ones @ b'0'..=b'9'] = digits else { return None };
    Some(i64::from((tens - b'0') * 10 + (ones - b'0'))).filter(|number| *number <= max)
}

#[cold]
fn classify(value: &[u8]) -> InvalidDeadline {
    let text = String::from_utf8_lossy(value).to_lowercase();
    // These prefixes cover "+30m" and the durations of ISO 8601, such as "PT30M".
    let amount = text.trim_start_matches(['+', 'p', 't']);
    let is_small = amount.parse().is_ok_and(|seconds: u64| seconds < *UNIX_SECONDS.start());
    if is_small || humantime::parse_duration(amount).is_ok() {
        InvalidDeadline::Duration
    } else {
        InvalidDeadline::Other
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_agree_with_chrono() {
        for date in ["1970-01-02T00:00:00", "2028-02-29t23:59:59", "2100-03-01 12:30:45", "9999-12-31T23:59:59"] {
            for fraction in ["", ".5", ".123456", ".1234567891"] {
                for offset in ["Z", "z", "+00:00", "-00:00", "+05:45", "-23:59"] {
                    let text = format!("{date}{fraction}{offset}");
                    let time = chrono::DateTime::parse_from_rfc3339(&text).unwrap();
                    let expected = Duration::new(time.timestamp().cast_unsigned(), time.timestamp_subsec_nanos());
                    assert_eq!(parse(text.as_bytes()), Ok(Some(expected)), "{text}");
                }
            }
        }
    }

    #[test]
    fn unix_seconds_have_a_range_and_other_values_are_classified() {
        assert_eq!(parse(b""), Ok(None));
        assert_eq!(parse(b"1000000000.25"), Ok(Some(Duration::from_millis(1_000_000_000_250))));
        assert_eq!(parse(b"100000000000"), Ok(Some(Duration::from_secs(100_000_000_000))));
        let others = [
            "never",
            "-1",
            "1800000000.",
            " 1800000000",
            "2030-01-01",
            "2030-01-01T00:00:00",
            "2030-02-30T00:00:00Z",
            "2030-01-01T00:00:00ZZ",
            "2030-01-01T00:00:00+24:00",
            "2030-01-01T00:00:0é+01:00",
            "0001-01-01T00:00:00Z",
        ];
        for (values, expected) in [
            (&["100000000001", "1800000000000", "99999999999999999999999"][..], InvalidDeadline::Milliseconds),
            (&["0", "3600", "999999999", "+60", "30m", "1 day", "PT1H"], InvalidDeadline::Duration),
            (&others, InvalidDeadline::Other),
        ] {
            values.iter().for_each(|value| assert_eq!(parse(value.as_bytes()), Err(expected), "{value}"));
        }
    }
}
