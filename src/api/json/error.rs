//! The reasons why a text is no operation.

use thiserror::Error;

use crate::domain::datatype::condition::ConditionError;
use crate::support::erlang::print;

/// An operation is malformed. `place` is the path to the error, as names and positions.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("operation{}{}: {fault}", if place.is_empty() { "" } else { " at " }, place.join("."))]
pub(crate) struct OperationError {
    place: Vec<String>,
    pub(crate) fault: Fault,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum Fault {
    #[error("is not JSON: {0}")]
    Syntax(String),
    #[error("has more than {0} values and names in total")]
    TooMany(usize),
    #[error("the context is not base64")]
    Context,
    #[error("must be a JSON object whose keys are field names")]
    Updates,
    #[error("`{0}` does not end in _counter, _set, _register, _flag or _map")]
    FieldName(String),
    #[error("maps may be nested at most {0} levels deep")]
    TooDeep(usize),
    #[error("invalid condition: {0}")]
    ConditionShape(String),
    #[error(transparent)]
    Condition(ConditionError),
    /// The JSON that begins with `excerpt` is no operation for this kind of value.
    #[error("{reason}")]
    Invalid { kind: &'static str, excerpt: String, reason: String },
}

impl From<Fault> for OperationError {
    fn from(fault: Fault) -> Self {
        Self { place: Vec::new(), fault }
    }
}

impl From<serde_json::Error> for OperationError {
    fn from(error: serde_json::Error) -> Self {
        Fault::Syntax(error.to_string()).into()
    }
}

impl OperationError {
    pub(super) fn within(mut self, name: &[u8]) -> Self {
        self.place.insert(0, print::text(name));
        self
    }
}
