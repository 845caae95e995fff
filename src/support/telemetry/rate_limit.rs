//! Limits how often a log line is repeated.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tracing::callsite::Identifier;

const WINDOW: Duration = Duration::from_secs(60);
/// The lines of one kind in a window.
pub(crate) const LINES_MAX: u32 = 100;
/// The lines in a window about one client and subject, so that they do not hide the others.
const REPEATS_MAX: u32 = 5;

#[derive(Default)]
pub(crate) struct RateLimit(Mutex<Window>);

#[derive(Default)]
struct Window {
    ends: Option<Instant>,
    lines: u32,
    /// The keys are hashes, because a subject may be large.
    repeats: HashMap<u64, u32>,
    hasher: RandomState,
    suppressed: u64,
}

impl RateLimit {
    /// Like [`Self::admit`], for a line that is not about a client.
    pub(crate) fn admit_subject(&self, subject: impl Hash) -> Option<u64> {
        self.admit(Ipv4Addr::UNSPECIFIED.into(), subject, Instant::now())
    }

    /// If a line may be logged, returns the number of those that were left out since the last one.
    pub(super) fn admit(&self, address: IpAddr, subject: impl Hash, now: Instant) -> Option<u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).admit((address, subject), LINES_MAX, REPEATS_MAX, now)
    }
}

/// Whether a logging statement may write another line, if it is allowed `lines_max` in each window.
pub(crate) fn admit_statement(statement: Identifier, lines_max: u32) -> bool {
    static WINDOWS: LazyLock<Mutex<HashMap<Identifier, Window>>> = LazyLock::new(Mutex::default);
    let mut windows = WINDOWS.lock().unwrap_or_else(PoisonError::into_inner);
    windows.entry(statement).or_default().admit((), lines_max, lines_max, Instant::now()).is_some()
}

impl Window {
    fn admit(&mut self, subject: impl Hash, lines_max: u32, repeats_max: u32, now: Instant) -> Option<u64> {
        if self.ends.is_none_or(|ends| now >= ends) {
            *self = Self { ends: Some(now + WINDOW), suppressed: self.suppressed, ..Self::default() };
        }
        if self.lines < lines_max {
            let repeats = self.repeats.entry(self.hasher.hash_one(subject)).or_default();
            if *repeats < repeats_max {
                *repeats += 1;
                self.lines += 1;
                return Some(std::mem::take(&mut self.suppressed));
            }
        }
        self.suppressed += 1;
        super::log_queue::note_repeated();
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_limited_and_the_others_counted() {
        let (limit, now) = (RateLimit::default(), Instant::now());
        let admit = |host: u8, at| limit.admit([10, 0, 0, host].into(), "bob", at);
        assert_eq!((0..20).filter_map(|_| admit(0, now)).count(), 5);
        assert_eq!(admit(1, now), Some(15));
        assert_eq!((2..202).filter_map(|host| admit(host, now)).count(), 94);
        assert_eq!(admit(0, now + WINDOW), Some(106));
    }
}
