//! Parses sizes, durations and switches as people write them, for configuration keys, flags and bucket properties.

use std::time::Duration;

use clap::builder::{BoolishValueParser, TypedValueParser};

/// The bucket properties that accept a duration with units.
pub(crate) const DURATION_PROPERTIES: [&str; 2] = ["expire_after_ms", "changes_retention_ms"];

const UNITS: &str = "The units are ms, s, m (minutes), h, d, w, months and y";

/// Parses a number of bytes, such as `4096`, `512MB`, `1.5 GiB` or `64k`. All units are powers of 1024, as in riak.conf.
pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    refuse_bare_fraction(text)?;
    let size = parse_size::Config::new().with_binary().parse_size(text.trim().trim_start_matches('+'));
    size.map_err(|_| format!("{text:?} is not a valid size: use a value such as 4096, \"64KB\" or \"1.5GB\""))
}

/// Parses a duration, such as `500ms`, `30s` or `1h 30m`. A number without a unit counts in `unit`, such as `s`.
pub(crate) fn parse_duration(text: &str, unit: &str) -> Result<Duration, String> {
    // For the library, `M` is a month. In a timeout, people mean minutes.
    let mut lower = text.trim().trim_start_matches('+').replace('_', "").to_lowercase();
    if lower.parse::<f64>().is_ok() {
        lower += unit;
    }
    humantime::parse_duration(&lower).map_err(|_| {
        format!("{text:?} is not a valid duration: use a value such as \"500ms\", \"30s\" or \"1h 30m\". {UNITS}")
    })
}

/// Parses a duration into a number of `unit`. Nothing is rounded, since 0 often means forever.
pub(crate) fn parse_duration_in(text: &str, unit: &str) -> Result<u64, String> {
    refuse_bare_fraction(text)?;
    let (nanos, of_unit) = (parse_duration(text, unit)?.as_nanos(), parse_duration("1", unit)?.as_nanos());
    if nanos % of_unit != 0 {
        return Err(format!("{text:?} is not a multiple of 1{unit}"));
    }
    u64::try_from(nanos / of_unit).map_err(|_| format!("{text:?} is too long"))
}

/// Parses the value of a key or property in milliseconds. If the setting decides how long data is kept, `M` is refused:
/// reading months as minutes would delete the data.
pub(crate) fn parse_setting_ms(name: &str, text: &str) -> Result<u64, String> {
    let ms = parse_duration_in(text, "ms")?;
    if name.contains("expire") || name.contains("retention") {
        refuse_ambiguous_unit(text)?;
    }
    Ok(ms)
}

pub(crate) fn refuse_ambiguous_unit(text: &str) -> Result<(), String> {
    let with = |unit: &str| -> String {
        let parts = text.as_bytes().chunk_by(|a, b| a.is_ascii_alphabetic() == b.is_ascii_alphabetic());
        parts.map(|part| if part == b"M" { unit.into() } else { String::from_utf8_lossy(part) }).collect()
    };
    match with("m") {
        minutes if minutes == text => Ok(()),
        minutes => {
            Err(format!("{text:?} is ambiguous: write {minutes:?} for minutes, or {:?} for months", with("months")))
        }
    }
}

/// Parses `on`, `true`, `yes`, `1` and their opposites, in any case.
pub(crate) fn parse_switch(text: &str) -> Result<bool, String> {
    let switch = BoolishValueParser::new().parse_ref(&clap::Command::default(), None, text.trim().as_ref());
    switch.map_err(|_| format!("{text:?} is neither on (true, yes, 1) nor off (false, no, 0)"))
}

/// In many countries, `30.000` is thirty thousand.
fn refuse_bare_fraction(text: &str) -> Result<(), String> {
    if text.contains('.') && text.trim().parse::<f64>().is_ok() {
        return Err(format!("{text:?} has a fraction but no unit: add a unit or use a whole number"));
    }
    Ok(())
}
