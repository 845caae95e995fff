//! Limits the memory of jobs: between their phases, and for their inputs, arguments and gathered answers. A job is
//! refused rather than kept waiting, because it would hold its memory meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use thiserror::Error;

use super::MapReduceOptions;
use super::error::{JobError, SendingError};
use super::job::{Inputs, Job, PhaseKind};
use crate::engine::{Engine, LARGE_BYTES_MIN};
use crate::support::budget::NoMemory;
use crate::support::erlang::Term;

/// How many copies of an input or an argument a job may hold at once, in its tasks and in the reports of their errors.
const COPIES_MAX: usize = 8;

/// The memory budget of one job. A clone is another handle to the same budget.
#[derive(Clone, Debug)]
pub(super) struct Budget {
    used: Arc<AtomicUsize>,
    /// What all jobs use. The limit holds for this too, unless the job is small or the only large one.
    used_by_all: Arc<AtomicUsize>,
    max: usize,
}

/// Memory that is in use until this is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    budget: Budget,
    bytes: usize,
}

/// Terms that go from one phase to the next, with the charge for their memory.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) terms: Vec<Term>,
    pub(super) charge: Charge,
}

/// Other jobs hold the memory that a job needs.
#[derive(Debug, Error)]
#[error("too many large jobs are running: try again later")]
pub(crate) struct Busy;

/// Charges for the inputs and arguments of a large job, to a budget that all jobs share. The caller keeps the charge
/// while the job runs. A job that is alone always fits.
///
/// # Errors
/// [`Busy`]. The job does not wait, because the others may be waiting for their clients.
pub(crate) fn reserve(engine: &Engine, job: &Job, options: &MapReduceOptions) -> Result<Charge, Busy> {
    let inputs = match &job.inputs {
        Inputs::Keys(terms) | Inputs::Filtered { filters: terms, .. } => &terms[..],
        _ => &[],
    };
    let bytes: usize = inputs.iter().chain(arguments(job)).map(Term::size_bytes).sum();
    let mut charge = Budget::new(options.intermediate_bytes_max, engine.jobs_bytes()).charge();
    charge.add_bytes(bytes)?;
    Ok(charge)
}

fn arguments(job: &Job) -> impl Iterator<Item = &Term> {
    job.phases.iter().filter_map(|phase| match &phase.kind {
        PhaseKind::Map { arg, .. } | PhaseKind::Reduce { arg, .. } => Some(arg),
        PhaseKind::Link(_) => None,
    })
}

impl Budget {
    pub(super) fn new(max: usize, used_by_all: Arc<AtomicUsize>) -> Self {
        Self { used: Arc::default(), used_by_all, max }
    }

    /// Checks that the copies of each input and argument of a job fit. They are made before they are charged for.
    ///
    /// # Errors
    /// [`JobError::TooMuchMemory`].
    pub(super) fn admit(&self, job: &Job) -> Result<(), JobError> {
        let inputs = if let Inputs::Keys(keys) = &job.inputs { &keys[..] } else { &[] };
        let fit = inputs.iter().chain(arguments(job)).all(|term| term.size_bytes() <= self.max / COPIES_MAX);
        if fit { Ok(()) } else { Err(JobError::TooMuchMemory { max: self.max }) }
    }

    /// An empty charge.
    pub(super) fn charge(&self) -> Charge {
        Charge { budget: self.clone(), bytes: 0 }
    }

    /// Makes a batch of terms, and charges for them.
    ///
    /// # Errors
    /// [`JobError::TooMuchMemory`].
    pub(super) fn batch(&self, terms: Vec<Term>) -> Result<Batch, JobError> {
        let mut charge = self.charge();
        charge.add(&terms)?;
        Ok(Batch { terms, charge })
    }
}

impl Charge {
    /// Charges for these terms as well.
    ///
    /// # Errors
    /// When the job takes too much memory, alone or with the others.
    pub(super) fn add(&mut self, terms: &[Term]) -> Result<(), JobError> {
        let added = self.add_bytes(terms.iter().map(Term::size_bytes).sum());
        if self.budget.used.load(Ordering::Relaxed) > self.budget.max {
            return Err(JobError::TooMuchMemory { max: self.budget.max });
        }
        added.map_err(|Busy| SendingError::Engine(NoMemory.into()).into())
    }

    /// Charges for so many bytes as well.
    ///
    /// # Errors
    /// [`Busy`].
    pub(crate) fn add_bytes(&mut self, bytes: usize) -> Result<(), Busy> {
        self.bytes += bytes;
        // Nothing else depends on these numbers, so no other memory access must be ordered with them.
        let [own, all] =
            [&self.budget.used, &self.budget.used_by_all].map(|used| used.fetch_add(bytes, Ordering::Relaxed) + bytes);
        let is_one_of_several = own > LARGE_BYTES_MIN && all.saturating_sub(own) > LARGE_BYTES_MIN;
        if is_one_of_several && all > self.budget.max { Err(Busy) } else { Ok(()) }
    }

    /// An empty charge to the same budget.
    pub(super) fn another(&self) -> Self {
        self.budget.charge()
    }

    /// Adds another charge to this one.
    pub(super) fn absorb(&mut self, mut other: Self) {
        self.bytes += std::mem::take(&mut other.bytes);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
        self.budget.used_by_all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_taken_and_given_back() {
        let budget = Budget::new(3 * size_of::<Term>(), Arc::default());
        let two = || vec![Term::Integer(1), Term::Integer(2)];
        let batch = budget.batch(two()).unwrap();
        assert!(matches!(budget.batch(two()), Err(JobError::TooMuchMemory { .. })));
        let mut charge = budget.charge();
        charge.absorb(batch.charge);
        assert!(budget.batch(two()).is_err());
        drop(charge);
        assert!(budget.batch(two()).is_ok());
    }

    #[test]
    fn large_jobs_share_the_limit_and_small_ones_pass() {
        let all = Arc::<AtomicUsize>::default();
        let batch = |bytes| Budget::new(5 << 20, all.clone()).batch(vec![Term::Binary(vec![0; bytes].into())]);
        let first = batch(4 << 20).unwrap();
        assert!(matches!(batch(2 << 20), Err(JobError::Sending(_))));
        let small = [batch(900_000).unwrap(), batch(900_000).unwrap()];
        drop((first, small));
        assert!(batch(2 << 20).is_ok());
    }
}
