//! Building blocks that do not depend on the data model: listeners, TLS, telemetry, memory budgets and Erlang terms.

pub(crate) mod activity;
pub(crate) mod budget;
pub(crate) mod disk_reads;
pub(crate) mod erlang;
pub(crate) mod fault;
pub(crate) mod file_lock;
pub(crate) mod join;
pub(crate) mod net;
#[cfg(feature = "otlp")]
pub(crate) mod otlp;
pub(crate) mod raw_json;
pub(crate) mod receipt;
pub(crate) mod slices;
pub(crate) mod sorting;
pub(crate) mod spill;
pub(crate) mod telemetry;
#[cfg(test)]
#[path = "../../tests/support/sizes.rs"]
pub(crate) mod test_sizes;
pub(crate) mod text_file;
pub(crate) mod tls;
pub(crate) mod units;
pub(crate) mod wall_clock;
