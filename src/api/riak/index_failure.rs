//! Riak's texts for invalid index entries, bounds and patterns.

use crate::domain::index::IndexFailure;
use crate::domain::pattern::PatternError;
use crate::support::erlang::print::{binary, string};

/// The number of invalid index entries that an error lists.
pub(crate) const FAILURES_SHOWN_MAX: usize = 100;

/// The failure, printed as an Erlang term.
pub(crate) fn index_failure(failure: &IndexFailure) -> String {
    match failure {
        IndexFailure::UnknownType { name } => format!("{{unknown_field_type,{}}}", binary(name)),
        IndexFailure::NoValue { name } => format!("{{field_parsing_failed,{{{},undefined}}}}", binary(name)),
        IndexFailure::Parsing { name, value } => {
            format!("{{field_parsing_failed,{{{},{}}}}}", binary(name), binary(value))
        }
    }
}

/// The text for a pattern that does not compile. Each protocol prints the pattern in its own way.
pub(crate) fn pattern_failure(printed: &str, error: &PatternError) -> String {
    format!("Invalid term regular expression {printed} : {{{},{}}}", string(&error.to_string()), error.offset())
}
