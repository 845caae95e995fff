//! Why new properties are refused.

use thiserror::Error;

use crate::support::erlang::print;

/// Why a property's new value is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropertyError {
    pub property: String,
    pub reason: Reason,
}

impl PropertyError {
    /// Refuses the new value of a property.
    pub fn new(property: &str, reason: Reason) -> Self {
        Self { property: property.to_owned(), reason }
    }
}

/// The reason of a refusal, in Riak's words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// An atom, which is printed as it is.
    Atom(&'static str),
    /// A text, which is printed in quotes.
    Text(String),
}

/// All refused properties, in the order in which Riak lists them.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}", self.to_term())]
pub struct PropsError(pub Vec<PropertyError>);

impl PropsError {
    /// The list as Riak prints it: `[{n_val,not_integer}]`.
    fn to_term(&self) -> String {
        let item = |error: &PropertyError| match &error.reason {
            Reason::Atom(atom) => format!("{{{},{atom}}}", error.property),
            Reason::Text(text) => format!("{{{},{}}}", error.property, print::string(text)),
        };
        format!("[{}]", self.0.iter().map(item).collect::<Vec<_>>().join(","))
    }
}
