//! The description of a job. It is the same for JSON and external terms.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::error::InputsError;
use super::input::{MapInput, bucket_name};
use crate::domain::index::{self, IndexError, IndexRange, Integer, TermKind};
use crate::domain::key::{BucketName, ObjectName};
use crate::support::erlang::Term;
use crate::support::sorting::{CollectTree, DynSort};

/// The timeout of a job that names none.
pub(super) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// The encoding of a job and of its results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Json,
    /// External terms of Erlang.
    Term,
}

/// A job.
#[derive(Clone, Debug, PartialEq)]
pub struct Job {
    /// The source of its inputs.
    pub inputs: Inputs,
    /// Its phases. Each gets the results of the one before it.
    pub phases: Vec<Phase>,
    /// The longest time from its start to its last result.
    pub timeout: Duration,
    /// The encoding of its results.
    pub encoding: Encoding,
}

impl Job {
    /// The buckets of the keys that the job lists, each once. They are in Erlang's order, with the default type at the
    /// end.
    pub fn buckets_of_keys(&self) -> Vec<BucketName> {
        let Inputs::Keys(keys) = &self.inputs else { return Vec::new() };
        let named = keys.iter().filter_map(|key| MapInput::of(key)?.object()).map(|name| name.bucket);
        let buckets: BTreeSet<_> = named.map(|bucket| (bucket.is_default_type(), bucket)).collect_tree();
        buckets.into_iter().map(|(_, bucket)| bucket).collect()
    }
}

/// The source of a job's inputs.
#[derive(Clone, Debug, PartialEq)]
pub enum Inputs {
    /// Keys that the job lists, in the form in which the first phase gets them.
    Keys(Vec<Term>),
    /// All keys of a bucket.
    Bucket(BucketName),
    /// The keys of a bucket that pass key filters.
    Filtered {
        bucket: BucketName,
        /// The steps of the filter.
        filters: Vec<Term>,
    },
    /// The keys that a secondary index query finds.
    Index(IndexInput),
    /// The results of a search. Only a server's own front ends can run it.
    Search,
    /// The results of an Erlang function, which cannot be run.
    Function {
        /// The function's module.
        module: Bytes,
        /// Its name.
        function: Bytes,
        /// Its argument.
        arg: Term,
    },
}

/// A query of a secondary index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexInput {
    pub bucket: BucketName,
    /// The range of the index.
    pub range: IndexRange,
}

impl IndexInput {
    /// Makes a query for one value, or for a range between two. Like Riak, this accepts the bounds in any order.
    ///
    /// # Errors
    /// When the index name is invalid, or the index cannot have the values.
    pub(super) fn new(bucket: BucketName, index: &[u8], values: &[&Term]) -> Result<Self, InputsError> {
        let index = index::lower_case(index);
        let (mut entries, mut misfits) = (Vec::new(), Vec::new());
        for &value in values {
            match index_value(&index, value) {
                Some(text) => entries.push((index.clone(), Some(text))),
                None => misfits.push(value.clone()),
            }
        }
        if !misfits.is_empty() {
            misfits.dyn_sort_by(Term::compare_exactly);
            misfits.dedup();
            return Err(InputsError::IndexValues { index, values: misfits });
        }
        let sorted = index::normalize(entries)?;
        let low = sorted.first().map(|(_, low)| low.clone()).unwrap_or_default();
        let high = sorted.last().map(|(_, high)| high.clone()).unwrap_or_default();
        let index = match &index[..] {
            // For the index of the bucket, a range selects keys. A single value means all of them, as in an index
            // query.
            index::BUCKET_INDEX if low != high => index::KEY_INDEX,
            index => index,
        };
        let range = IndexRange::between(index, low, high).map_err(|failure| IndexError(vec![failure]))?;
        Ok(Self { bucket, range })
    }
}

/// Converts a value to the form of index entries, or returns `None` if the index cannot have it. Only `_int` indexes
/// have integers, so the integer 5 does not stand for the text "5".
fn index_value(index: &[u8], value: &Term) -> Option<Bytes> {
    match (TermKind::of(index), value) {
        (Some(TermKind::Integer), Term::Integer(integer)) => Some(integer.to_string().into()),
        (Some(TermKind::Integer), Term::Binary(_) | Term::List(_)) => {
            let text = value.as_binary().cloned().or_else(|| value.as_characters().map(Bytes::from))?;
            Integer::parse(&text).map(|integer| integer.text().clone())
        }
        (Some(TermKind::Integer), _) => None,
        // The index name is invalid. The caller reports an invalid name, so any value will do.
        (None, _) if !index::is_built_in(index) => Some(Bytes::new()),
        // For the index of the bucket, the value may be the bucket with its type.
        (None, Term::Tuple(_)) if index == index::BUCKET_INDEX => bucket_name(value).map(|name| name.bucket),
        _ => value.as_text(),
    }
}

/// A phase.
#[derive(Clone, Debug, PartialEq)]
pub struct Phase {
    /// What the phase does.
    pub kind: PhaseKind,
    /// Whether the client gets the results.
    pub keep: bool,
}

/// What a phase does.
#[derive(Clone, Debug, PartialEq)]
pub enum PhaseKind {
    /// Calls a function with each object.
    Map {
        function: Function,
        /// The additional argument of the function.
        arg: Term,
    },
    /// Calls a function with all inputs.
    Reduce {
        function: Function,
        /// The additional argument of the function. The built-in functions ignore it.
        arg: Term,
    },
    /// Follows links.
    Link(LinkMatch),
}

/// The links that a phase follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkMatch {
    /// Only links into this bucket.
    pub bucket: Option<Bytes>,
    /// Only links with this tag.
    pub tag: Option<Bytes>,
}

/// The function of a map or reduce phase.
#[derive(Clone, Debug, PartialEq)]
pub enum Function {
    /// An exported function of an Erlang module.
    Module { module: Bytes, function: Bytes },
    /// A function in Erlang source, in the job or in an object.
    ErlangSource,
    /// A function in JavaScript.
    JavaScript(Script),
    /// The description of the function is malformed.
    Invalid,
}

/// A function in JavaScript.
#[derive(Clone, Debug, PartialEq)]
pub enum Script {
    /// An expression: the name of the function, or its source.
    Code(Bytes),
    /// The object whose value is the expression.
    Stored(ObjectName),
}

impl Script {
    /// The expression. It is empty if it must still be read from an object.
    pub(super) fn code(&self) -> String {
        match self {
            Self::Code(code) => String::from_utf8_lossy(code).into_owned(),
            Self::Stored(_) => String::new(),
        }
    }
}
