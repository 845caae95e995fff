//! Job: what the two front ends for Riak clients share: the rules of index queries and data types, error texts, the
//! values of data types for plain requests, the operations and jobs that are allowed, and the statistics.
//! Knows: the domain, the engine, jobs, permissions, the messages that hold values.
//! Must not know: connections, how a request is encoded, stores.
#![deny(clippy::indexing_slicing)]

pub(crate) mod content_message;
pub(crate) mod continuation;
pub(crate) mod datatype;
mod index_failure;
pub(crate) mod index_query;
mod job_access;
pub(crate) mod job_error;
mod job_start;
mod metadata_limit;
mod options;
mod props;
pub(crate) mod props_message;
pub(crate) mod search;
pub(crate) mod stats;
mod store_error;
mod sum;
mod switch;
mod update_error;
mod value;

pub(crate) use index_failure::index_failure;
pub(crate) use index_failure::{FAILURES_SHOWN_MAX, pattern_failure};
pub(crate) use job_access::check_job_or_search;
pub(crate) use job_start::{NotStarted, start_job};
pub(crate) use metadata_limit::metadata_limit;
pub use options::ServiceOptions;
pub use props::PropsProblem;
pub(crate) use props::parse_props;
pub(crate) use props::{known_change, property_json, props_reasons};
pub(crate) use store_error::{riak_text, store_error, stream_error};
pub(crate) use sum::Sum;
pub(crate) use switch::Off;
pub use switch::{IndexQueries, Listings};
pub(crate) use switch::{LIST_BUCKETS_TIMEOUT_DEFAULT, LIST_KEYS_TIMEOUT_DEFAULT, Switch};
pub(crate) use update_error::applied_but;
pub(crate) use update_error::update_error;
pub(crate) use value::{ReplyValue, type_number};
