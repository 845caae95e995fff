//! Adapts the CQL driver: connections, node selection, errors, lightweight transactions and administrative statements.

pub(super) mod admin_statements;
pub(super) mod connection;
pub(super) mod errors;
pub(super) mod health;
pub(super) mod spurious_wakeups;
pub(super) mod transactions;
pub(super) mod values;
