//! Building blocks that do not depend on the data model: listeners, TLS, telemetry, memory budgets and Erlang terms.

pub(crate) mod activity;
mod aliases;
pub(crate) mod budget;
pub mod door;
pub mod erlang;
pub(crate) mod fault;
pub(crate) mod file_lock;
pub(crate) mod join;
#[cfg(feature = "otlp")]
pub mod otlp;
pub mod receipt;
pub(crate) mod slices;
pub(crate) mod sorting;
pub(crate) mod spill;
pub mod telemetry;
#[cfg(test)]
#[path = "../../tests/support/sizes.rs"]
pub(crate) mod test_sizes;
pub(crate) mod text_file;
pub mod tls;
pub(crate) mod units;
pub(crate) mod wall_clock;

pub(crate) use self::aliases::aliases;
