//! A search as the input of a job.

use bytes::Bytes;

use super::input::key_term;
use crate::domain::key::ObjectName;
use crate::support::erlang::Term;

/// The objects that a search has found.
pub(crate) type Matches = Box<dyn Iterator<Item = ObjectName> + Send>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SearchInput {
    pub(crate) index: Bytes,
    /// `None` if they are not text. The filter may be empty.
    pub(crate) query_and_filter: Option<(Bytes, Bytes)>,
    /// Whether it is written as a call of `mapred_search`.
    pub(crate) is_function: bool,
}

impl SearchInput {
    /// From an index, a query, and perhaps a filter.
    pub(super) fn new<'a>(arguments: impl IntoIterator<Item = &'a Term>) -> Self {
        let texts: Vec<_> = arguments.into_iter().take(4).map(Term::as_text).collect();
        let query_and_filter = match &texts[..] {
            [Some(_), Some(query)] => Some((query.clone(), Bytes::new())),
            [Some(_), Some(query), Some(filter)] => Some((query.clone(), filter.clone())),
            _ => None,
        };
        Self { index: texts.into_iter().next().flatten().unwrap_or_default(), query_and_filter, is_function: false }
    }

    pub(super) fn of_function(arg: &Term) -> Self {
        Self { is_function: true, ..Self::new(if let Term::List(arguments) = arg { &arguments[..] } else { &[] }) }
    }
}

/// Whether clients request a search by this function.
pub(super) fn is_search(module: &[u8], function: &[u8]) -> bool {
    matches!(module, b"riak_search" | b"yokozuna") && function == b"mapred_search"
}

/// The key data of a match is an empty JSON object.
pub(super) fn match_term(ObjectName { bucket, key }: ObjectName) -> Term {
    let name = match key_term(&bucket, key) {
        Term::Tuple(mut with_data) if !bucket.is_default_type() => with_data.swap_remove(0),
        name => name,
    };
    Term::Tuple(vec![name, Term::Tuple(vec![Term::atom("struct"), Term::List(Vec::new())])])
}
