//! Solr's dates, with their arithmetic, as milliseconds since 1970 in UTC.

use std::time::Duration;

use chrono::{DateTime, Datelike, Months, NaiveDate, NaiveTime};

const DAY_MS: i64 = 86_400_000;

enum Unit {
    Months(i64),
    Milliseconds(i64),
}

/// Reads `NOW` or a date, followed by steps such as `+1DAY` and `/YEAR`.
pub(super) fn parse(text: &str, now: Duration) -> Option<i64> {
    let (date, steps) = match text.strip_prefix("NOW") {
        Some(steps) => (i64::try_from(now.as_millis()).ok()?, steps),
        None => text.split_once('Z').and_then(|(date, steps)| Some((literal(date)?, steps)))?,
    };
    apply_steps(date, steps)
}

pub(super) fn apply_steps(mut date: i64, mut steps: &str) -> Option<i64> {
    while !steps.is_empty() {
        let (operator, rest) = steps.split_at_checked(1)?;
        let (step, rest) = rest.split_at(rest.find(['+', '-', '/']).unwrap_or(rest.len()));
        let (count, name) = step.split_at(step.find(|character: char| !character.is_ascii_digit())?);
        date = match operator {
            "+" => add(date, number(count)?, unit(name)?)?,
            "-" => add(date, -number(count)?, unit(name)?)?,
            "/" if count.is_empty() => round(date, unit(name)?)?,
            _ => return None,
        };
        steps = rest;
    }
    DateTime::from_timestamp_millis(date).map(|_| date)
}

/// Prints a date without trailing zeros. Like Solr, it prints a year BC without a sign, so that such a date does not
/// parse back to the same value.
pub(super) fn print(date: i64) -> String {
    let date = DateTime::from_timestamp_millis(date).unwrap_or_default();
    let text = date.format("%m-%dT%H:%M:%S%.3f").to_string();
    format!("{:04}-{}Z", date.year_ce().1, text.trim_end_matches('0').trim_end_matches('.'))
}

fn number(digits: &str) -> Option<i64> {
    digits.parse::<u32>().ok().filter(|_| !digits.starts_with('+')).map(i64::from)
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

/// Consumes a number and the separator after it. Java allows blanks and a minus sign before each number.
fn component(text: &mut &str, separator: &str) -> Option<i64> {
    let signed = text.trim_start_matches([' ', '\t']);
    let (sign, unsigned) = signed.strip_prefix('-').map_or((1, signed), |unsigned| (-1, unsigned));
    let (digits, rest) = split_digits(unsigned);
    *text = rest.strip_prefix(separator)?;
    Some(sign * number(digits)?)
}

/// As in Java's calendar, a part that is too large carries over: 30 February is in March. As in Solr, any text after
/// the seconds and their fraction is ignored, even a UTC offset.
fn literal(mut text: &str) -> Option<i64> {
    let mut next = |separator| component(&mut text, separator);
    let (year, month, day) = (next("-")?, next("-")?, next("T")?);
    let (hour, minute, second) = (next(":")?, next(":")?, next("")?);
    let fraction = text.strip_prefix('.').map_or("", |rest| split_digits(rest).0);
    let month = add(0, (year - 1970) * 12 + month - 1, Unit::Months(1))?;
    Some(
        month
            + (day - 1) * DAY_MS
            + ((hour * 60 + minute) * 60 + second) * 1000
            + number(&format!("{fraction:0<3.3}"))?,
    )
}

fn unit(name: &str) -> Option<Unit> {
    Some(match name.strip_suffix('S').unwrap_or(name) {
        "YEAR" => Unit::Months(12),
        "MONTH" => Unit::Months(1),
        "DAY" | "DATE" => Unit::Milliseconds(DAY_MS),
        "HOUR" => Unit::Milliseconds(3_600_000),
        "MINUTE" => Unit::Milliseconds(60_000),
        "SECOND" => Unit::Milliseconds(1000),
        "MILLI" | "MILLISECOND" => Unit::Milliseconds(1),
        _ => return None,
    })
}

fn add(date: i64, count: i64, unit: Unit) -> Option<i64> {
    match unit {
        Unit::Milliseconds(each) => date.checked_add(count * each),
        Unit::Months(each) => {
            let date = DateTime::from_timestamp_millis(date)?;
            let months = Months::new((count * each).abs().try_into().ok()?);
            let date = if count < 0 { date.checked_sub_months(months) } else { date.checked_add_months(months) };
            Some(date?.timestamp_millis())
        }
    }
}

fn round(date: i64, unit: Unit) -> Option<i64> {
    match unit {
        Unit::Milliseconds(each) => date.checked_sub(date.rem_euclid(each)),
        Unit::Months(each) => {
            let date = DateTime::from_timestamp_millis(date)?;
            let first = NaiveDate::from_ymd_opt(date.year(), if each == 1 { date.month() } else { 1 }, 1)?;
            Some(first.and_time(NaiveTime::MIN).and_utc().timestamp_millis())
        }
    }
}
