//! Reduce phases. They gather their inputs, and return their result at the end.

use super::budget::{Batch, Budget, Charge};
use super::builtin::ReduceFunction;
use super::error::{Failure, JobError};
use super::javascript::{JavaScript, ReduceCall, Reduction};
use super::plan::{Run, Stage};
use crate::support::erlang::Term;
use crate::support::telemetry::task::spawn_blocking;

/// The smallest number of inputs for which the function is called, except at the end.
const BATCH_MIN: usize = 1000;
/// A call with more inputs than this runs on a blocking thread.
const INLINE_MAX: usize = 4000;

/// A reduce phase that is running.
///
/// Riak calls the function after every 20 inputs, with these and its last results. The built-in functions return the
/// same for batches of any size. So here they are called only when the number of inputs has doubled, which keeps the
/// work linear. A function in JavaScript may depend on the size of its batches. So `reduce.js` calls it with Riak's
/// batches, but itself runs only when the inputs have doubled.
pub(super) struct Reducer {
    function: Reduce,
    budget: Budget,
    /// The inputs since the last call. Before them are the results of a built-in function, or the inputs that did not
    /// fill a batch of a script.
    terms: Vec<Term>,
    charge: Charge,
    /// The number of terms after the last call.
    offered: usize,
}

enum Reduce {
    BuiltIn(ReduceFunction),
    Script { javascript: JavaScript, call: ReduceCall, reduction: Reduction },
}

impl Reducer {
    /// The reducer of a stage, or `None` if it is not a reduce phase.
    pub(super) fn of(stage: &Stage, javascript: Option<&JavaScript>, budget: &Budget) -> Option<Self> {
        let function = match (&stage.run, javascript) {
            (Run::Reduce(function), _) => Reduce::BuiltIn(*function),
            (Run::ScriptReduce { script, arg }, Some(javascript)) => Reduce::Script {
                javascript: javascript.clone(),
                call: ReduceCall { code: script.code(), arg: arg.clone() },
                reduction: Reduction::default(),
            },
            _ => return None,
        };
        Some(Self { function, budget: budget.clone(), terms: Vec::new(), charge: budget.charge(), offered: 0 })
    }

    /// Adds inputs.
    pub(super) async fn add(&mut self, batch: Batch, phase: u32) -> Result<(), JobError> {
        self.terms.extend(batch.terms);
        self.charge.absorb(batch.charge);
        let pending = self.terms.len() - self.offered;
        if pending >= self.offered.max(BATCH_MIN) { self.reduce(phase, false).await } else { Ok(()) }
    }

    /// Calls the function. `ends` says that there are no more inputs.
    async fn reduce(&mut self, phase: u32, ends: bool) -> Result<(), JobError> {
        let failed = |fault| JobError::from(Failure { phase, fault, input: None });
        let inputs = std::mem::take(&mut self.terms);
        let mut charge = self.budget.charge();
        match &mut self.function {
            Reduce::BuiltIn(function) => {
                let function = *function;
                let reduced = if inputs.len() > INLINE_MAX {
                    let reduced = spawn_blocking("a reduce phase", move || function.apply(inputs)).await;
                    reduced.map_err(|_| JobError::Interrupted)?
                } else {
                    function.apply(inputs)
                };
                self.terms = reduced.map_err(failed)?;
            }
            Reduce::Script { javascript, call, reduction } => {
                let reduced = javascript.reduce(call.clone(), std::mem::take(reduction), inputs, ends).await?;
                (*reduction, self.terms) = reduced.map_err(failed)?;
                self.charge = self.budget.charge();
                charge.add(&reduction.made)?;
            }
        }
        // The inputs are gone, so their memory is free before the results are charged.
        self.charge = self.budget.charge();
        charge.add(&self.terms)?;
        self.charge.absorb(charge);
        self.offered = self.terms.len();
        Ok(())
    }

    /// Ends the phase, and returns its result. The function is called once more, even if there were no inputs.
    pub(super) async fn finish(mut self, phase: u32) -> Result<Batch, JobError> {
        self.reduce(phase, true).await?;
        let terms = match self.function {
            Reduce::BuiltIn(_) => self.terms,
            Reduce::Script { reduction, .. } => reduction.made,
        };
        Ok(Batch { terms, charge: self.charge })
    }
}
