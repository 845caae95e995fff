//! Checks and repairs a data directory that no server uses.

mod audit;
mod check;
mod findings;
mod repair;

pub(crate) use self::check::{check, current_format};
pub(crate) use self::findings::Observer;
pub(crate) use self::repair::{RepairOptions, Repaired, repair};
