//! What runs beside the writers. A job runs repeatedly, and checks its own results.

pub mod administration;
pub mod batches;
pub mod changes;
pub mod consistent;
pub mod copies;
pub mod deadlines;
pub mod field_indexes;
pub mod health;
pub mod import;
pub mod layouts;
pub mod monitors;
pub mod parts;
pub mod properties;
pub mod queries;
pub mod queues;
pub mod readers;
pub mod removals;
pub mod rewrites;
pub mod sales;
pub mod search;
pub mod space;
pub mod transactions;
pub mod watches;

use std::thread;
use std::time::Duration;

use fastrand::Rng;

use crate::clients::Outcome;
use crate::program::Place;
use crate::round::Round;

pub struct Job {
    /// A wrong result is a panic. A failed request is an error, which [`Round::attempt_large`] judges.
    pub run: fn(&Round, &Place, &mut Rng) -> Outcome,
    /// The longest pause before a run. Zero marks a job whose single run lasts until the round is over.
    pub pause_max: Duration,
}

impl Job {
    /// The successful runs that a fixed round waits for. Expensive jobs have long pauses, and get fewer runs.
    pub fn fixed_runs(&self) -> Option<u64> {
        3000_u64.checked_div(self.pause_max.as_millis() as u64).map(|runs| runs.clamp(1, 3))
    }
}

/// A job that lasts for the whole round compares its results at least this often, however slow the machine is.
const PASSES_MIN: usize = 3;

/// Asks until a server answers.
fn insist<T>(round: &Round, mut ask: impl FnMut(&Place) -> Outcome<T>) -> T {
    let attempts = std::iter::from_fn(|| (!round.has_failed()).then(|| round.attempt_large(&mut ask)));
    attempts.flatten().next().expect("the round has failed")
}

/// Runs each input in a thread. Returns the first error.
fn at_once<T: Send>(round: &Round, inputs: impl IntoIterator<Item = T>, run: impl Fn(T) -> Outcome + Sync) -> Outcome {
    let name = thread::current().name().unwrap_or_default().to_owned();
    let run = |input| round.guard(&name, || run(input));
    thread::scope(|scope| {
        let threads: Vec<_> = inputs.into_iter().map(|input| scope.spawn(|| run(input))).collect();
        let outcomes: Vec<_> = threads.into_iter().filter_map(|thread| thread.join().unwrap()).collect();
        outcomes.into_iter().collect()
    })
}
