//! Parses jobs in both encodings.

mod json;
mod term;

use bytes::Bytes;

use super::error::{JobError, QueryError};
use super::job::{Encoding, Inputs, Job};
use super::search_input::{SearchInput, is_search};
use crate::support::erlang::external::TermLimits;

impl Job {
    /// Parses a job. This does not check whether its functions exist.
    ///
    /// # Errors
    /// When the job is malformed or exceeds a limit.
    pub fn parse(request: &Bytes, content_type: &Bytes, limits: TermLimits) -> Result<Self, JobError> {
        let job = match &content_type[..] {
            b"application/json" => json::parse(request, limits)?,
            b"application/x-erlang-binary" => term::parse(request, limits)?,
            _ => return Err(JobError::UnknownContentType(content_type.clone())),
        };
        if job.phases.len() > limits.depth_max {
            return Err(QueryError::TooManyPhases { max: limits.depth_max }.into());
        }
        Ok(job)
    }

    /// The search that is the job's input, if there is one. [`Inputs::Search`] does not keep it, so this reads it
    /// from the job's `request`.
    pub(crate) fn search(&self, request: &Bytes, limits: TermLimits) -> Option<SearchInput> {
        match (&self.inputs, self.encoding) {
            (Inputs::Search, Encoding::Json) => json::search(request, limits),
            (Inputs::Search, Encoding::Term) => term::search(request, limits),
            (Inputs::Function { module, function, arg }, _) if is_search(module, function) => {
                Some(SearchInput::of_function(arg))
            }
            _ => None,
        }
    }
}
