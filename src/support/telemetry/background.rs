//! The background jobs that are running, such as compactions and backups, for `ombak top`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

static JOBS: Mutex<Vec<Arc<(&'static str, Instant)>>> = Mutex::new(Vec::new());

/// A job that is listed until this is dropped.
#[must_use]
pub(crate) struct Job(Arc<(&'static str, Instant)>);

pub(crate) fn begin(name: &'static str) -> Job {
    let job = Arc::new((name, Instant::now()));
    jobs().push(job.clone());
    Job(job)
}

impl Drop for Job {
    fn drop(&mut self) {
        jobs().retain(|job| !Arc::ptr_eq(job, &self.0));
    }
}

/// The name and start time of each job, oldest first.
pub(super) fn running() -> Vec<(&'static str, Instant)> {
    jobs().iter().map(|job| **job).collect()
}

fn jobs() -> MutexGuard<'static, Vec<Arc<(&'static str, Instant)>>> {
    JOBS.lock().unwrap_or_else(PoisonError::into_inner)
}
