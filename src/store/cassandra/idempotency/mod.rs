//! The idempotency keys that all servers share.

mod decision;
pub(super) mod key_rows;
pub(super) mod key_table;
pub(super) mod reservation;
mod used_keys;
