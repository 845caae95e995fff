//! Job: run MapReduce jobs. Parses a job, finds its functions, reads its inputs when they are needed, and sends its
//! results.
//! Knows: the engine, the domain, Erlang's terms, JavaScript.
//! Must not know: messages, connections, front ends, the texts of errors.
#![deny(clippy::indexing_slicing)]

mod budget;
mod builtin;
mod error;
mod filter;
mod guard;
mod input;
mod javascript;
mod job;
mod map;
mod output;
mod parse;
mod plan;
mod reduce;
mod run;
mod search_input;
mod source;

use std::time::Duration;

pub(crate) use self::budget::{Busy, Charge, reserve};
#[cfg(test)]
pub(crate) use self::error::PhaseName;
pub(crate) use self::error::{Caller, Failure, Fault, InputsError, JobError, PhaseRefusal, QueryError, SendingError};
pub(crate) use self::filter::FilterError;
pub(crate) use self::guard::ReadGuard;
pub(crate) use self::javascript::{JavaScript, JavaScriptLimits, host_javascript_workers};
pub use self::job::Job;
pub(crate) use self::job::{Inputs, PhaseKind};
pub(crate) use self::output::{PhaseResults, Sent};
pub(crate) use self::run::start;
pub(crate) use self::search_input::{Matches, SearchInput};
use crate::support::erlang::external::TermLimits;

/// Limits on each job. The default values are given below.
#[derive(Clone, Debug)]
pub struct MapReduceOptions {
    /// Whether jobs are run. By default they are.
    pub enabled: bool,
    /// The longest timeout of a job: 24 hours. A job without one has 60 seconds.
    pub timeout_max: Duration,
    /// The largest number of inputs of a job: 10,000,000. Inputs from listings are counted when they are read.
    pub inputs_max: usize,
    /// The largest memory between phases, in bytes: 256 MiB. This includes results on their way to the next phase, and
    /// the inputs that reduce phases have gathered.
    pub intermediate_bytes_max: usize,
    /// The largest number of values in the text of a job, nested ones included: 2,000,000.
    pub terms_max: usize,
    /// The largest number of phases: 64. It also limits the nesting of lists and tuples in an external term. JSON has
    /// its own limit.
    pub depth_max: usize,
    /// The number of tasks that read and map the objects of one job at the same time: 8.
    pub map_tasks_max: usize,
    /// Runs JavaScript phases. By default this is `None`, and they are refused as in Riak 3.
    pub javascript: Option<JavaScript>,
}

impl Default for MapReduceOptions {
    fn default() -> Self {
        Self {
            enabled: true,
            timeout_max: Duration::from_secs(24 * 60 * 60),
            inputs_max: 10_000_000,
            intermediate_bytes_max: 256 * 1024 * 1024,
            terms_max: 2_000_000,
            depth_max: 64,
            map_tasks_max: 8,
            javascript: None,
        }
    }
}

impl MapReduceOptions {
    /// The limits on the text of a job.
    pub fn term_limits(&self) -> TermLimits {
        TermLimits { depth_max: self.depth_max, terms_max: self.terms_max }
    }
}
