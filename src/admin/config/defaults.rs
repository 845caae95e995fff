//! The defaults that depend on other keys. A key that was set never changes.

use super::check::grpc_overhead_bytes;
use super::keys::Config;
use super::values::{OFF, StoreKind};

/// Moves each default as far as the keys that were set need it.
pub(super) fn adjust(config: &mut Config, is_set: impl Fn(&str) -> bool) {
    // Maps need the embedded store.
    if config.store == StoreKind::Cassandra && !is_set("grpc_listen") {
        OFF.clone_into(&mut config.grpc_listen);
    }
    macro_rules! bound {
        ($key:ident.$bound:ident($value:expr)) => {
            if !is_set(stringify!($key)) {
                config.$key = config.$key.$bound($value);
            }
        };
    }
    bound!(siblings_warn.min(config.siblings_max));
    bound!(frame_size_bytes_max.max(config.object_size_bytes_max.saturating_mul(2)));
    bound!(object_size_bytes_max.min((config.frame_size_bytes_max / 2).max(1)));
    bound!(object_size_bytes_warn.min(config.object_size_bytes_max));
    bound!(key_size_bytes_max.min(config.frame_size_bytes_max / 2));
    let overhead = grpc_overhead_bytes(config);
    bound!(grpc_message_size_bytes_max.max(config.map_value_size_bytes_max.saturating_add(overhead)));
    bound!(map_value_size_bytes_max.min(config.grpc_message_size_bytes_max.saturating_sub(overhead).max(1)));
}
