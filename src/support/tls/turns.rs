//! The turns of handshakes. Only a limited number of them run at the same time, and slow ones end if others wait.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::sleep;

/// The time for a handshake while others wait. Honest clients need only a part of it.
const PATIENCE: Duration = Duration::from_secs(2);

pub(super) struct Turns {
    free: Semaphore,
    crowd: Mutex<Crowd>,
    /// Wakes slow handshakes when another one waits.
    arrived: Notify,
}

/// The handshakes that wait for their turn.
#[derive(Default)]
struct Crowd {
    waiting: usize,
    /// The number of waiting handshakes for which a slow one has already ended.
    served: usize,
}

impl Turns {
    pub(super) fn new(turns: usize) -> Self {
        let free = Semaphore::new(turns.min(Semaphore::MAX_PERMITS));
        Self { free, crowd: Mutex::default(), arrived: Notify::new() }
    }

    /// Waits for a turn, which lasts until the result is dropped.
    pub(super) async fn take(&self) -> Option<SemaphorePermit<'_>> {
        if let Ok(turn) = self.free.try_acquire() {
            return Some(turn);
        }
        self.crowd.lock().waiting += 1;
        let _waiting = Waiting(self);
        self.arrived.notify_one();
        // The semaphore never closes.
        self.free.acquire().await.ok()
    }

    /// Resolves when a running handshake must end, because it is slow and another one waits.
    pub(super) async fn give_way(&self) {
        sleep(PATIENCE).await;
        loop {
            {
                let mut crowd = self.crowd.lock();
                if crowd.waiting > crowd.served {
                    crowd.served += 1;
                    return;
                }
            }
            self.arrived.notified().await;
        }
    }
}

/// A handshake that waits for its turn.
struct Waiting<'a>(&'a Turns);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut crowd = self.0.crowd.lock();
        crowd.waiting -= 1;
        crowd.served = crowd.served.saturating_sub(1);
    }
}
