//! The errors of MapReduce jobs.

use bytes::Bytes;
use thiserror::Error;

use super::filter::FilterError;
use crate::domain::index::IndexError;
use crate::engine::EngineError;
use crate::support::erlang::Term;
use crate::support::erlang::external::{DecodeError, EncodeError};
use crate::support::erlang::json::{ParseError, RenderError};

/// A job was refused or has failed.
#[derive(Debug, Error)]
pub enum JobError {
    /// The job is neither JSON nor an external term.
    #[error("the job's content type {0:?} is not supported")]
    UnknownContentType(Bytes),
    /// The JSON is malformed.
    #[error("the job is not JSON: {0}")]
    InvalidJson(#[from] ParseError),
    /// The JSON is not an object.
    #[error("the job is not a JSON object")]
    NotAnObject,
    /// The job has no inputs or no query.
    #[error("the job must have both inputs and a query")]
    MissingField,
    /// The external term is malformed.
    #[error(transparent)]
    InvalidTerm(#[from] DecodeError),
    /// The external term is not a property list.
    #[error("the job is not a property list")]
    NotAPropertyList,
    /// The timeout in a property list is not an integer, or is negative.
    #[error("{0:?} is not a valid timeout")]
    NotATimeout(Term),
    /// The inputs are malformed.
    #[error("the inputs are malformed")]
    Inputs(#[from] InputsError),
    /// The query is malformed.
    #[error(transparent)]
    Query(#[from] QueryError),
    /// A phase cannot be run.
    #[error("phase {phase} cannot be run: {reason}")]
    Phase { phase: PhaseName, reason: PhaseRefusal },
    /// A phase has a function in Erlang source, which cannot be run.
    #[error("Erlang source code is not supported")]
    ErlangSource,
    /// The inputs cannot be read.
    #[error("the inputs cannot be read: {0}")]
    Sending(#[from] SendingError),
    /// A function failed.
    #[error("phase {} failed", .0.phase)]
    Failed(Box<Failure>),
    /// A result cannot be written as JSON.
    #[error(transparent)]
    Render(#[from] RenderError),
    /// A result cannot be written as an external term.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The timeout of the job has passed.
    #[error("timeout")]
    Timeout,
    /// The job has too many inputs.
    #[error("the job has more than {max} inputs")]
    TooManyInputs {
        /// The limit.
        max: usize,
    },
    /// The job takes too much memory between its phases.
    #[error("the job needs more than {max} bytes of memory for intermediate results")]
    TooMuchMemory {
        /// The limit, in bytes.
        max: usize,
    },
    /// A part of the server has failed.
    #[error("the job was interrupted")]
    Interrupted,
}

/// The inputs of a job are malformed.
#[derive(Debug, PartialEq, Error)]
pub enum InputsError {
    /// The list of inputs is empty.
    #[error("there are none")]
    None,
    /// This JSON value does not describe inputs.
    #[error("{0:?} is not a valid input specification")]
    Unrecognized(Term),
    /// This external term does not describe inputs.
    #[error("{0:?} is not a valid input specification")]
    UnrecognizedTerm(Term),
    /// A list of keys in an external term contains another term. This is the list from there on.
    #[error("the input list contains an element that is not a key, starting at {0:?}")]
    NotKeys(Term),
    /// The index query is invalid.
    #[error(transparent)]
    Index(#[from] IndexError),
    /// The index cannot have these values.
    #[error("{values:?} are not valid values for the index {index:?}")]
    IndexValues {
        index: Bytes,
        /// The values, sorted.
        values: Vec<Term>,
    },
}

/// The query of a job is malformed.
#[derive(Debug, PartialEq, Error)]
pub enum QueryError {
    /// The query is not a list.
    #[error("the query must be a list of phases")]
    NotAList(Term),
    /// In an external term, this is neither a list of phases nor a phase.
    #[error("{0:?} is neither a phase nor a list of phases")]
    NotSteps(Term),
    /// This is not a phase.
    #[error("{0:?} is not a phase")]
    UnrecognizedPhase(Term),
    /// The value of `keep` is neither true nor false.
    #[error("the `keep` field must be true or false")]
    Keep(Term),
    /// The bucket or tag of a link phase is not a string.
    #[error("a link phase's bucket and tag must be strings")]
    Link(Term),
    /// A phase has no language.
    #[error("a phase has no language")]
    NoLanguage(Term),
    /// The language of a phase is unknown.
    #[error("a phase's language is not known")]
    UnknownLanguage(Term),
    /// A phase names no function.
    #[error("a phase has no {language} function")]
    NoFunction {
        /// The phase's language.
        language: &'static str,
        phase: Term,
    },
    /// There are too many phases.
    #[error("there are more than {max} phases")]
    TooManyPhases {
        /// The limit.
        max: usize,
    },
}

/// The name of a phase in Riak's errors. The last phase is named by its number alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PhaseName {
    /// The number of the phase, from 0.
    pub index: usize,
    /// The kind of phase.
    pub caller: Caller,
    /// Whether it is the last one.
    pub is_last: bool,
}

impl std::fmt::Display for PhaseName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let index = self.index;
        match (self.is_last, self.caller) {
            (true, _) => write!(f, "{index}"),
            (false, Caller::Map) => write!(f, "{{xform_map,{index}}}"),
            (false, Caller::Reduce) => write!(f, "{{reduce,{index}}}"),
        }
    }
}

/// A kind of phase that calls functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// A map phase.
    Map,
    /// A reduce phase.
    Reduce,
}

/// The function of a phase cannot be called.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PhaseRefusal {
    /// There is no such module.
    #[error("there is no module {module:?}")]
    NoModule {
        /// The name.
        module: Bytes,
    },
    /// The module has no such function for this kind of phase.
    #[error("the function {function:?} of module {module:?} is not available in Ombak")]
    NotExported { module: Bytes, function: Bytes },
    /// The function is in an unsupported language, or its description is malformed.
    #[error("the function is not callable")]
    NotCallable,
}

/// The inputs of a job cannot be read.
#[derive(Debug, Error)]
pub enum SendingError {
    /// A key filter is invalid or has failed.
    #[error(transparent)]
    Filter(#[from] FilterError),
    /// The bucket type does not exist.
    #[error("there is no bucket type {0:?}")]
    NoSuchType(Bytes),
    /// A key cannot be an input of the first phase.
    #[error("one of the keys is not a valid input for the first phase")]
    Key(Fault),
    /// The listing or the index query has failed.
    #[error(transparent)]
    Engine(EngineError),
    /// The inputs are the results of a search, and search is off.
    #[error("search not enabled")]
    SearchUnavailable,
    /// The inputs come from an Erlang function, which cannot be run.
    #[error("there is no function {module:?}:{function:?}")]
    Function {
        module: Bytes,
        /// The name.
        function: Bytes,
        /// The argument.
        arg: Term,
    },
}

/// The failure of a phase.
#[derive(Clone, Debug, PartialEq)]
pub struct Failure {
    /// The number of the phase, from 0.
    pub phase: u32,
    pub fault: Fault,
    /// The input on which the function failed; `None` for a reduce phase.
    pub input: Option<Term>,
}

impl From<Failure> for JobError {
    fn from(failure: Failure) -> Self {
        Self::Failed(Box::new(failure))
    }
}

/// The way in which a function has failed.
#[derive(Clone, Debug, PartialEq)]
pub enum Fault {
    /// It raised an error.
    Error {
        /// The reason, in Erlang's terms.
        reason: Term,
        /// The call that raised it, as in a stack trace of Erlang.
        place: Term,
    },
    /// It failed in another way, for this reason.
    Other(Term),
}

impl Fault {
    /// An error that a call of Riak's function `module:function` has raised.
    pub(super) fn error(reason: Term, (module, function): (&'static str, &'static str), arguments: Vec<Term>) -> Self {
        let place = [Term::atom(module), Term::atom(function), Term::List(arguments), Term::List(Vec::new())];
        Self::Error { reason, place: Term::Tuple(place.into()) }
    }

    /// The result of the function is not a list.
    pub(super) fn no_list() -> Self {
        Self::Other(Term::atom("non_list_result"))
    }
}
