//! The idempotency keys that all servers share.

pub(super) mod doubts;
pub(super) mod key_rows;
pub(super) mod key_table;
mod used_keys;
