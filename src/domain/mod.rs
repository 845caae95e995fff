//! Job: say what requests mean, as pure functions: for objects, data types, bucket properties and causality.
//! Knows: actors, dots, contexts, cells, floors, and Riak's rules for what a client sees.
//! Must not know: I/O, clocks, randomness, async, generated types, stores.

pub(crate) mod atomix;
pub(crate) mod base62;
pub(crate) mod cell;
pub(crate) mod content;
pub(crate) mod context;
pub(crate) mod datatype;
pub(crate) mod deadline;
pub(crate) mod decimal;
pub(crate) mod delta;
pub(crate) mod divergence;
pub(crate) mod dot;
pub(crate) mod expiry;
pub(crate) mod expiry_rules;
pub(crate) mod feed;
pub(crate) mod floor;
pub(crate) mod hll;
pub(crate) mod idempotency;
pub(crate) mod imported;
pub(crate) mod index;
pub(crate) mod key;
pub(crate) mod latin_1;
pub(crate) mod listed_cells;
pub(crate) mod metadata;
pub(crate) mod object;
pub(crate) mod object_size;
pub(crate) mod part;
pub(crate) mod pattern;
pub(crate) mod precondition;
pub(crate) mod presence;
pub(crate) mod printable;
pub(crate) mod props;
pub(crate) mod query;
pub(crate) mod quorum;
pub(crate) mod refusal;
pub(crate) mod replacement;
pub(crate) mod riak_clock;
pub(crate) mod riak_object;
pub(crate) mod ring;
pub(crate) mod search;
pub(crate) mod selection;
pub(crate) mod stranded;
pub(crate) mod tag;
