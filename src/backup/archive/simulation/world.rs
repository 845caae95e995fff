//! The state that all parts of one schedule share.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::{Instant, sleep};

use super::bucket::Bucket;
use crate::support::telemetry::task::{self, JoinHandle};

pub(super) type Counts = BTreeMap<&'static str, u64>;

/// A schedule runs on one thread, so contention would be a deadlock. This panics instead.
#[derive(Default)]
pub(super) struct Shared<T>(Mutex<T>);

impl<T> Shared<T> {
    pub(super) fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    #[track_caller]
    pub(super) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.try_lock().unwrap()
    }
}

#[derive(Default)]
pub(super) struct RunOutcome {
    pub(super) counts: Counts,
    pub(super) violation: Option<String>,
    pub(super) trace: Option<String>,
}

pub(super) struct World {
    rng: Shared<fastrand::Rng>,
    pub(super) began: Instant,
    pub(super) has_exclusive_create: bool,
    pub(super) bucket: Shared<Bucket>,
    pub(super) outcome: Shared<RunOutcome>,
}

impl World {
    pub(super) fn new(seed: u64, has_exclusive_create: Option<bool>, is_traced: bool) -> Arc<Self> {
        let mut rng = fastrand::Rng::with_seed(seed);
        Arc::new(Self {
            has_exclusive_create: has_exclusive_create.unwrap_or(rng.u8(..8) > 0),
            rng: Shared::new(rng),
            began: Instant::now(),
            bucket: Shared::default(),
            outcome: Shared::new(RunOutcome { trace: is_traced.then(String::new), ..RunOutcome::default() }),
        })
    }

    pub(super) fn below(&self, limit: u64) -> u64 {
        self.rng.lock().u64(..limit)
    }

    pub(super) fn one_in(&self, count: u64) -> bool {
        self.below(count) == 0
    }

    pub(super) fn pick<T: Clone>(&self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize].clone()
    }

    pub(super) fn id(&self) -> u64 {
        1 + self.below(1 << 32)
    }

    pub(super) fn duration(&self, ms_max: u64) -> Duration {
        Duration::from_millis(self.below(ms_max + 1))
    }

    pub(super) async fn pause(&self, ms_max: u64) {
        if ms_max > 0 {
            sleep(self.duration(ms_max)).await;
        }
    }

    pub(super) fn count(&self, what: &'static str) {
        *self.outcome.lock().counts.entry(what).or_default() += 1;
    }

    pub(super) fn trace(&self, text: fmt::Arguments<'_>) {
        if let Some(trace) = &mut self.outcome.lock().trace {
            writeln!(trace, "{:7.3} {text}", self.began.elapsed().as_secs_f64()).unwrap();
        }
    }

    pub(super) fn require(&self, holds: bool, violation: &str) {
        if !holds {
            self.trace(format_args!("VIOLATION: {violation}"));
            self.outcome.lock().violation.get_or_insert_with(|| violation.to_owned());
        }
    }

    pub(super) fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        let (world, task) = (self.clone(), AssertUnwindSafe(task.boxed()).catch_unwind());
        task::spawn("a simulated task", task.map(move |result| world.require(result.is_ok(), "a task panicked")))
    }
}
