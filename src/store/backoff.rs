//! The pauses between the attempts to change a record. All records have one version, so any two changes conflict.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::support::receipt::StoreError;

/// How long a change is tried after its first conflict.
const TIME_MAX: Duration = Duration::from_secs(30);
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Exponential backoff with jitter. The first retry comes at once.
#[derive(Default)]
pub(crate) struct Backoff {
    deadline: Option<Instant>,
    pause: Duration,
}

impl Backoff {
    /// Waits for the next attempt.
    ///
    /// # Errors
    /// [`StoreError::Overtaken`] when the time is over.
    pub(crate) async fn wait(&mut self) -> Result<(), StoreError> {
        match self.deadline {
            None => self.deadline = Some(Instant::now() + TIME_MAX),
            Some(deadline) if Instant::now() > deadline => return Err(StoreError::Overtaken),
            Some(_) => {
                self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
                sleep(self.pause.mul_f32(fastrand::f32())).await;
            }
        }
        Ok(())
    }
}
