//! The clock for the age of removed keys.
//!
//! It counts the time in which the server runs, and nobody can set it. The wall clock could jump ahead, and then all
//! removals would be forgotten at once. The count is stored from time to time, and the next start continues it. So time
//! without a running server does not count.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::store::maps::MapStore;
use crate::store::records::MAP_RETENTION as RECORD;
use crate::support::receipt::{Receipt, StoreError};

/// The record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Counted {
    /// The count, in milliseconds. It starts with the wall clock's time since 1970, because earlier releases stored
    /// that time with removals.
    now_ms: u64,
    /// The first value of the count.
    began_ms: u64,
}

/// Counts the time in which the server runs.
pub(super) struct RetentionClock {
    started: Instant,
    /// The count when this process started.
    counted: Counted,
}

impl RetentionClock {
    /// Continues the stored count. The first count starts with the time of the wall clock.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] when the record does not decode.
    pub(super) fn start(records: &[(Bytes, Bytes)], wall_ms: u64) -> Result<Self, StoreError> {
        let counted = match records.iter().find(|(key, _)| *key == RECORD) {
            Some((_, value)) => serde_json::from_slice(value).map_err(|_| damaged())?,
            None => Counted { now_ms: wall_ms, began_ms: wall_ms },
        };
        Ok(Self { started: Instant::now(), counted })
    }

    /// The count. It never goes back while the server runs.
    pub(super) fn now_ms(&self) -> u64 {
        self.counted.now_ms.saturating_add(millis(self.started.elapsed()))
    }

    /// The count minus `retention`. Removals before this time are old. It is 0 until the clock has counted for this
    /// long, because earlier removals may have the time of any clock.
    pub(super) fn before_ms(&self, retention: Duration) -> u64 {
        let before_ms = self.now_ms().saturating_sub(millis(retention));
        if before_ms < self.counted.began_ms { 0 } else { before_ms }
    }

    /// Stores the count. It need not be durable. After a crash, some removals are only remembered for longer.
    ///
    /// # Errors
    /// When the store takes no writes.
    pub(super) async fn keep(&self, store: &dyn MapStore) -> Result<(), StoreError> {
        let counted = Counted { now_ms: self.now_ms(), ..self.counted };
        let value = serde_json::to_vec(&counted).map_err(|_| damaged())?;
        let record = Bytes::from_static(RECORD.as_bytes());
        store.put_record(record, Some(value.into()), None, &mut Receipt::default()).await?;
        Ok(())
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn damaged() -> StoreError {
    StoreError::Damaged { what: "tombstone retention time of the Atomix maps" }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(counted: Counted) -> Vec<(Bytes, Bytes)> {
        vec![(RECORD.into(), serde_json::to_vec(&counted).unwrap().into())]
    }

    const HOUR: Duration = Duration::from_secs(3600);

    #[tokio::test(start_paused = true)]
    async fn the_count_goes_by_time_that_passes_and_not_by_the_wall_clock() {
        let clock = RetentionClock::start(&[], 5_000_000_000).unwrap();
        assert_eq!((clock.now_ms(), clock.before_ms(HOUR)), (5_000_000_000, 0));
        tokio::time::advance(HOUR - Duration::from_millis(1)).await;
        assert_eq!((clock.now_ms(), clock.before_ms(HOUR)), (5_003_599_999, 0), "no hour has passed");
        tokio::time::advance(Duration::from_millis(3)).await;
        assert_eq!(clock.before_ms(HOUR), 5_000_000_002);
    }

    #[tokio::test(start_paused = true)]
    async fn a_start_goes_on_with_the_count_wherever_the_wall_clock_is() {
        let counted = Counted { now_ms: 20_000_000, began_ms: 10_000_000 };
        for wall_ms in [0, 20_000_001, u64::MAX] {
            let clock = RetentionClock::start(&records(counted), wall_ms).unwrap();
            assert_eq!((clock.now_ms(), clock.before_ms(HOUR)), (20_000_000, 16_400_000));
        }
        let damaged = [(RECORD.into(), "{".into())];
        assert!(RetentionClock::start(&damaged, 0).is_err());
    }
}
