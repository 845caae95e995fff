//! Map and link phases. They read the objects that their inputs name, and call a function with each.

use std::sync::Arc;

use super::budget::{Batch, Charge};
use super::builtin::{self, MapFunction, Mapped};
use super::error::{Failure, Fault, JobError};
use super::guard::ReadGuard;
use super::input::MapInput;
use super::javascript::{self, JavaScript};
use super::job::Script;
use super::plan::{Run, Stage, phase_number};
use crate::domain::key::ObjectName;
use crate::engine::{Engine, ObjectView};
use crate::support::erlang::Term;
use crate::support::receipt::Receipt;

/// A map or link phase. A clone is another handle to the same phase.
#[derive(Clone)]
pub(super) struct Mapper {
    pub(super) engine: Engine,
    pub(super) guard: ReadGuard,
    pub(super) javascript: Option<JavaScript>,
    pub(super) stages: Arc<[Stage]>,
    /// The index of this phase in `stages`.
    pub(super) index: usize,
}

impl Mapper {
    /// Maps some inputs. The results come in the order of the inputs.
    ///
    /// # Errors
    /// When the function fails, or the results take too much memory.
    pub(super) async fn map(
        &self,
        inputs: Vec<Term>,
        mut charge: Charge,
        receipt: &mut Receipt,
    ) -> Result<Batch, JobError> {
        let mut terms = Vec::new();
        let (function, arg) = match (self.stages.get(self.index).map(|stage| &stage.run), &self.javascript) {
            (Some(Run::Map { function, arg }), _) => (function, arg),
            (Some(Run::ScriptMap { script, arg }), Some(javascript)) => {
                return self.map_by_script(javascript, script, arg, inputs, charge, receipt).await;
            }
            _ => return Err(JobError::Interrupted),
        };
        for input in inputs {
            // A read often completes without waiting. This gives other tasks and the job's timeout their turn.
            tokio::task::consume_budget().await;
            let mapped = self.map_one(function, arg, input, receipt).await?;
            charge.add(&mapped)?;
            receipt.memory.release();
            terms.extend(mapped);
        }
        Ok(Batch { terms, charge })
    }

    async fn map_one(
        &self,
        function: &MapFunction,
        arg: &Term,
        input: Term,
        receipt: &mut Receipt,
    ) -> Result<Vec<Term>, JobError> {
        let (input, found) = self.read(&input, receipt).await?;
        let object = match found {
            None => Mapped::NotFound,
            Some((_, view)) if view.typed.is_some() => Mapped::DataType,
            Some((_, view)) => Mapped::Found(view.siblings.into_iter().map(|(_, content)| content).collect()),
        };
        let given = || builtin::given(&input, &object);
        let made = function.apply(&input, &object, arg).map_err(|fault| self.failed(fault, given()))?;
        check_made(&self.engine, &self.stages, self.index, &made, || Some(given()))?;
        Ok(made)
    }

    /// Maps some inputs in one run of JavaScript. The function is not called for objects that do not exist.
    async fn map_by_script(
        &self,
        javascript: &JavaScript,
        script: &Script,
        arg: &Term,
        inputs: Vec<Term>,
        mut charge: Charge,
        receipt: &mut Receipt,
    ) -> Result<Batch, JobError> {
        let mut reading = charge.another();
        // `made` has the inputs with their results, `called` the indexes of those for which the function is called, and
        // `calls` its arguments.
        let (mut made, mut called, mut calls) = (Vec::new(), Vec::new(), Vec::new());
        for input in inputs {
            let (named, found) = self.read(&input, receipt).await?;
            let Some((name, view)) = found else {
                made.push((input, vec![javascript::marker(named)]));
                continue;
            };
            if view.typed.is_some() {
                return Err(
                    self.failed(javascript::fault("a JavaScript map function cannot process CRDT values"), input)
                );
            }
            let arguments = [javascript::object(&name, view), named.key_data, arg.clone()];
            reading.add(&arguments)?;
            receipt.memory.release();
            calls.push(arguments);
            called.push(made.len());
            made.push((input, Vec::new()));
        }
        if !calls.is_empty() {
            match javascript.map(script.code(), calls).await? {
                Ok(results) => {
                    for (index, results) in called.into_iter().zip(results) {
                        if let Some((_, made)) = made.get_mut(index) {
                            *made = results;
                        }
                    }
                }
                Err(broken) => {
                    let at = called.get(broken.index).copied().unwrap_or_default();
                    return Err(self.failed(broken.fault, made.swap_remove(at).0));
                }
            }
        }
        for (input, results) in &made {
            check_made(&self.engine, &self.stages, self.index, results, || Some(input.clone()))?;
        }
        let terms: Vec<_> = made.into_iter().flat_map(|(_, results)| results).collect();
        charge.add(&terms)?;
        Ok(Batch { terms, charge })
    }

    /// Reads the object that an input names, if it exists.
    async fn read(
        &self,
        input: &Term,
        receipt: &mut Receipt,
    ) -> Result<(MapInput, Option<(ObjectName, ObjectView)>), JobError> {
        // Other terms were refused before.
        let Some(named) = MapInput::of(input) else { return Err(JobError::Interrupted) };
        let Some(name) = named.object() else { return Ok((named, None)) };
        self.guard.check(&name.bucket).map_err(|fault| self.failed(fault, input.clone()))?;
        match self.engine.look(&name, None, receipt).await {
            Ok(view) if view.typed.is_none() && view.siblings.is_empty() => Ok((named, None)),
            Ok(view) => Ok((named, Some((name, view)))),
            Err(error) => {
                let reason = Term::binary(error.to_string().as_bytes());
                Err(self.failed(Fault::error(reason, ("riak_kv_pipe_get", "process"), Vec::new()), input.clone()))
            }
        }
    }

    fn failed(&self, fault: Fault, input: Term) -> JobError {
        Failure { phase: phase_number(self.index), fault, input: Some(input) }.into()
    }
}

/// Checks whether a term can be an input of a map or link phase. Returns the fault if it cannot. Riak sends an input to
/// the node of its object, so the phase that sends it reports the fault.
pub(super) fn misfit(engine: &Engine, term: &Term) -> Option<Fault> {
    let Some(input) = MapInput::of(term) else {
        return Some(Fault::error(Term::atom("function_clause"), ("riak_kv_pipe_get", "bkey"), vec![term.clone()]));
    };
    let Term::Tuple(typed) = input.bucket else { return None };
    match &typed[..] {
        [Term::Binary(name), _] if engine.buckets().type_props(name).is_some() => None,
        [Term::Binary(_), _] => {
            let no_type = Term::Tuple(vec![Term::atom("error"), Term::atom("no_type")]);
            let arguments = vec![Term::atom("chash_keyfun"), Term::Integer(1), no_type];
            Some(Fault::error(Term::atom("badarg"), ("lists", "keyfind"), arguments))
        }
        [name, _] => {
            Some(Fault::error(Term::atom("function_clause"), ("riak_core_bucket_type", "get"), vec![name.clone()]))
        }
        _ => None,
    }
}

/// Checks that the results of a phase can be inputs of the next one. `given` returns the input that led to them.
///
/// # Errors
/// A failure of the phase whose results these are.
pub(super) fn check_made(
    engine: &Engine,
    stages: &[Stage],
    index: usize,
    made: &[Term],
    given: impl FnOnce() -> Option<Term>,
) -> Result<(), JobError> {
    if !stages.get(index + 1).is_some_and(Stage::reads_objects) {
        return Ok(());
    }
    let Some((term, fault)) = made.iter().find_map(|term| Some((term, misfit(engine, term)?))) else { return Ok(()) };
    // When results are kept, Riak has another step between the phases. The input of that step is the result itself.
    let is_kept = stages.get(index).is_some_and(|stage| stage.keep);
    let input = if is_kept { Some(term.clone()) } else { given() };
    Err(Failure { phase: phase_number(index), fault, input }.into())
}
