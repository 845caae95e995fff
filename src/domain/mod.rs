//! Job: say what requests mean, as pure functions: for objects, data types, bucket properties and causality.
//! Knows: actors, dots, contexts, cells, floors, and Riak's rules for what a client sees.
//! Must not know: I/O, clocks, randomness, async, generated types, stores.

pub mod atomix;
#[doc(hidden)]
pub mod base62;
pub mod cell;
pub mod content;
pub mod context;
pub mod datatype;
pub(crate) mod deadline;
pub mod delta;
pub(crate) mod divergence;
pub mod dot;
pub(crate) mod expiry;
pub(crate) mod expiry_rules;
pub(crate) mod feed;
pub mod floor;
pub mod hll;
pub(crate) mod idempotency;
pub(crate) mod imported;
pub mod index;
pub mod key;
pub(crate) mod latin_1;
pub(crate) mod listed_cells;
pub(crate) mod metadata;
pub mod object;
pub(crate) mod object_size;
mod old_names;
pub(crate) mod part;
#[doc(hidden)]
pub mod pattern;
pub(crate) mod precondition;
pub(crate) mod presence;
pub(crate) mod printable;
pub mod props;
pub mod quorum;
pub(crate) mod refusal;
pub(crate) mod replacement;
pub mod replica;
pub(crate) mod riak_clock;
#[doc(hidden)]
pub mod riak_object;
#[doc(hidden)]
pub mod ring;
pub(crate) mod search;
pub mod selection;
pub(crate) mod stranded;

#[doc(hidden)]
pub use self::old_names::root::*;
