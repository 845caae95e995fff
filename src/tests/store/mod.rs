//! The stores against their contract, against the model, and against crashes.

mod concurrent_removals;
mod contract;
mod crash_points;
mod data_types;
mod dropped;
mod durability;
mod expiry;
mod faults;
mod fixtures;
mod full_disk;
mod histories;
mod maps;
mod parts;
mod relaxed;
mod replicas;
mod servers;
pub mod slow;
mod suites;
pub mod support;

use super::{sized, wait_until};
