//! Job: report the state of the running server: metrics, health, panics, slow requests, spans.
//! Knows: tasks and their panics, the names of requests, the work that they cost the store, the names of metrics.
//! Must not know: any other module, so that every module may use it.

pub(crate) mod clients;
pub(crate) mod clock;
mod counter;
pub(crate) mod exposition;
pub(crate) mod health;
pub(crate) mod histogram;
pub(crate) mod log_queue;
pub(crate) mod measure;
pub mod metrics;
pub(crate) mod monitor;
pub(crate) mod operation;
pub(crate) mod process;
pub(crate) mod rate_limit;
pub(crate) mod refused;
pub(crate) mod registry;
pub(crate) mod report;
pub(crate) mod request;
pub(crate) mod requests;
pub(crate) mod tally;
pub(crate) mod task;
pub(crate) mod top;
pub(crate) mod traffic;
pub(crate) mod work;
