//! Replication of Atomix maps to a standby. `feed` runs on the primary, and `service` on the standby.

pub(super) mod feed;
pub(super) mod service;
