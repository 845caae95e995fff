//! The limit on gets per second, which all readers share.

use std::num::NonZeroU32;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// Under a limit, each second has at least so many turns, or one for each get.
const TURNS_PER_SECOND: u32 = 20;

pub(super) struct Pace {
    rate: Option<NonZeroU32>,
    /// When the next turn begins.
    due: Mutex<Instant>,
}

impl Pace {
    pub(super) fn new(rate: Option<NonZeroU32>) -> Self {
        Self { rate, due: Mutex::new(Instant::now()) }
    }

    /// The number of gets that may be sent in one turn.
    pub(super) fn gets_max(&self) -> usize {
        self.rate.map_or(usize::MAX, |rate| rate.get().div_ceil(TURNS_PER_SECOND) as usize)
    }

    /// Waits for the turn of so many gets. A pause earns no burst.
    pub(super) async fn turn(&self, gets: usize) {
        let Some(rate) = self.rate else { return };
        let turn = {
            let mut due = self.due.lock();
            let turn = (*due).max(Instant::now());
            *due = turn + Duration::from_secs(gets as u64) / rate.get();
            turn
        };
        sleep_until(turn).await;
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn readers_share_the_rate_and_a_pause_earns_no_burst() {
    let pace = Pace::new(NonZeroU32::new(100));
    tokio::time::sleep(Duration::from_secs(60)).await;
    let began = Instant::now();
    futures_util::future::join_all((0..=40).map(|_| pace.turn(pace.gets_max()))).await;
    assert_eq!(began.elapsed(), Duration::from_secs(2));
}
