//! The times of an archive.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use chrono::{DateTime, SecondsFormat};
use serde::{Deserialize, Serialize};

use crate::domain::dot::Time;
use crate::support::wall_clock;

/// Microseconds since 1970, by the clock of the server that has written the archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Moment(pub(super) u64);

impl Moment {
    pub(super) const MAX: Self = Self(u64::MAX);

    pub(crate) fn now() -> Self {
        Self::of(wall_clock::system_time())
    }

    pub(super) fn of(time: SystemTime) -> Self {
        Self(Time::of(time).0)
    }

    pub(crate) fn age(self) -> Duration {
        Self::now().since(self)
    }

    pub(super) fn plus(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration.as_micros().try_into().unwrap_or(u64::MAX)))
    }

    pub(super) fn minus(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(duration.as_micros().try_into().unwrap_or(u64::MAX)))
    }

    pub(super) fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }

    /// Whether this is later than now, by more than the clocks of two hosts usually differ.
    pub(super) fn is_in_future(self) -> bool {
        self.since(Self::now()) > wall_clock::JUMP_MIN
    }

    /// The age for people, such as `3m 2s`.
    pub(crate) fn age_text(self) -> String {
        humantime::format_duration(Duration::from_secs(self.age().as_secs())).to_string()
    }
}

impl FromStr for Moment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let time = DateTime::parse_from_rfc3339(text);
        let time = time
            .map_err(|_| "must be a time with its zone, such as 2030-01-31T14:05:00Z or 2030-01-31T15:05:00+01:00")?;
        Ok(Self(time.timestamp_micros().try_into().unwrap_or_default()))
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = i64::try_from(self.0).ok().and_then(DateTime::from_timestamp_micros).unwrap_or(DateTime::UNIX_EPOCH);
        f.write_str(&time.to_rfc3339_opts(SecondsFormat::Micros, true))
    }
}
