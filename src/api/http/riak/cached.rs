//! A value that takes time to make. It is made again when it is old.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The greatest age of a value.
const NEW: Duration = Duration::from_secs(1);

/// The last value. Clones share it.
#[derive(Clone, Debug, Default)]
pub(in crate::api::http) struct Cached<T>(Arc<Mutex<Made<T>>>);

/// A value with its creation time. `None` if there has been none yet.
type Made<T> = Option<(Instant, Arc<T>)>;

impl<T> Cached<T> {
    /// The last value. If it is old, `make` makes a new one, and other callers wait for it.
    pub(super) fn get(&self, make: impl FnOnce() -> T) -> Arc<T> {
        let mut last = self.0.lock();
        match &*last {
            Some((made, kept)) if made.elapsed() < NEW => kept.clone(),
            _ => {
                let made = Arc::new(make());
                *last = Some((Instant::now(), made.clone()));
                made
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_old_is_made_again() {
        let cached = Cached::default();
        let kept = cached.get(|| 1);
        *cached.0.lock() = Instant::now().checked_sub(NEW).map(|made| (made, kept));
        assert_eq!(*cached.clone().get(|| 2), 2);
    }
}
