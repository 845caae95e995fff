//! Limits how often a log line is repeated.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::panic::Location;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const WINDOW: Duration = Duration::from_secs(60);
/// The lines of one statement in a window.
pub(crate) const LINES_MAX: u32 = 100;
/// The lines in a window about one subject, such as a client, so that they do not hide other subjects.
const REPEATS_MAX: u32 = 5;

#[derive(Default)]
struct Window {
    ends: Option<Instant>,
    lines: u32,
    /// The keys are hashes, because a subject may be large.
    repeats: HashMap<u64, u32>,
    hasher: RandomState,
    suppressed: u64,
}

/// Whether the calling statement may log a line about `subject`. If so, returns the number of lines that were left out
/// since its last one.
#[track_caller]
pub(crate) fn admit(subject: impl Hash) -> Option<u64> {
    admit_within(Location::caller(), subject, LINES_MAX, REPEATS_MAX)
}

/// Whether a logging statement may write another line, if it is allowed `lines_max` in each window.
pub(crate) fn admit_statement(statement: impl Hash, lines_max: u32) -> bool {
    admit_within(statement, (), lines_max, lines_max).is_some()
}

fn admit_within(statement: impl Hash, subject: impl Hash, lines_max: u32, repeats_max: u32) -> Option<u64> {
    static WINDOWS: LazyLock<Mutex<HashMap<u64, Window>>> = LazyLock::new(Mutex::default);
    let mut windows = WINDOWS.lock();
    let statement = windows.hasher().hash_one(statement);
    windows.entry(statement).or_default().admit(subject, lines_max, repeats_max, Instant::now())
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
        let (mut window, now) = (Window::default(), Instant::now());
        let mut admit = |host: u8, at| window.admit((host, "bob"), LINES_MAX, REPEATS_MAX, at);
        assert_eq!((0..20).filter_map(|_| admit(0, now)).count(), 5);
        assert_eq!(admit(1, now), Some(15));
        assert_eq!((2..202).filter_map(|host| admit(host, now)).count(), 94);
        assert_eq!(admit(0, now + WINDOW), Some(106));
    }
}
