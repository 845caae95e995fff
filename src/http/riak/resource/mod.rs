//! The resources of URLs, with a file for each.

mod content;
pub(in crate::http) mod counter;
pub(in crate::http) mod datatype;
pub(in crate::http) mod fold;
pub(in crate::http) mod health;
pub(in crate::http) mod index;
mod link;
pub(in crate::http) mod listing;
pub(in crate::http) mod mapred;
pub(in crate::http) mod metrics;
pub(in crate::http) mod object;
mod operation;
pub(in crate::http) mod ping;
pub(in crate::http) mod props;
pub(in crate::http) mod replication;
pub(in crate::http) mod root;
pub(in crate::http) mod stats;
mod value;
pub(in crate::http) mod walk;
