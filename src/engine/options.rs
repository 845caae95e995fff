//! The options of an engine.

use std::time::Duration;

use super::{ExpiryOptions, KeyLimits};
use crate::domain::datatype::limits::UpdateLimits;
use crate::domain::object::ObjectLimits;
use crate::domain::props::{BucketProps, PropsChange, PropsError};
use crate::support::budget::MemoryBudget;

/// How long the tombstones of an object stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteMode {
    /// For ever.
    Keep,
    /// This long, unless the object is written again.
    After(Duration),
}

/// The options of an engine. The default has generous limits, keeps tombstones, and creates no bucket types.
#[derive(Clone)]
pub struct EngineOptions {
    /// How objects expire.
    pub expiry: ExpiryOptions,
    /// The limits on idempotency keys.
    pub key_limits: KeyLimits,
    /// The memory for large requests and responses. The front ends share it.
    pub budget: MemoryBudget,
    /// How long tombstones stay.
    pub delete_mode: DeleteMode,
    /// The memory for objects whose tombstones wait to be removed, in bytes. If an object does not fit, its tombstones
    /// wait from the next read on.
    pub tombstones_waiting_bytes_max: usize,
    /// Limits on plain objects.
    pub object_limits: ObjectLimits,
    /// The greatest length of a key and of a bucket's name, in bytes. Only writes are checked.
    pub key_size_bytes_max: usize,
    /// The greatest number of actors in a context. The work for a write grows with this number.
    pub context_actors_max: usize,
    /// Limits on one update of a data type.
    pub update_limits: UpdateLimits,
    /// If a write makes a plain object larger than this, a warning is logged.
    pub object_warnings: ObjectLimits,
    /// The `n_val` of the default type and of new types.
    pub n_val_default: u32,
    /// Further properties of the default type.
    pub bucket_defaults: PropsChange,
    /// Whether a new store gets the bucket types `counters`, `sets`, `gsets`, `hlls` and `maps`.
    pub create_default_types: bool,
    /// The timeout of operations whose requests have none.
    pub request_timeout_default: Duration,
}

impl Default for EngineOptions {
    fn default() -> Self {
        let no_limits = ObjectLimits { siblings_max: usize::MAX, object_size_bytes_max: usize::MAX };
        Self {
            expiry: ExpiryOptions::default(),
            key_limits: KeyLimits::default(),
            budget: MemoryBudget::default(),
            delete_mode: DeleteMode::Keep,
            tombstones_waiting_bytes_max: 1024 * 1024,
            object_limits: no_limits,
            key_size_bytes_max: 65_536,
            context_actors_max: 4096,
            update_limits: UpdateLimits {
                elements_max: usize::MAX,
                member_size_bytes_max: usize::MAX,
                field_name_size_bytes_max: usize::MAX,
                names_size_bytes_max: usize::MAX,
            },
            object_warnings: no_limits,
            n_val_default: 3,
            bucket_defaults: PropsChange::default(),
            create_default_types: false,
            request_timeout_default: Duration::from_secs(60),
        }
    }
}

impl EngineOptions {
    /// The properties of the default type, unless they break a rule.
    pub(crate) fn default_props(&self) -> Result<BucketProps, PropsError> {
        BucketProps::of_default_type(self.n_val_default).changed(self.bucket_defaults.clone(), true)
    }
}
