//! Checks, repairs, reads and fills a data directory that no server uses.

mod audit;
mod bulk_load;
mod check;
mod findings;
mod repair;
mod snapshot;
mod staging;
mod stored_identity;

pub(crate) use self::check::{check, current_format};
pub(crate) use self::findings::Observer;
pub(crate) use self::repair::{LINEAGE_FILE, REPAIRED_FILE, RepairOptions, Repaired, repair};
pub(crate) use self::snapshot::snapshot;
pub(crate) use self::staging::Staging;
pub(crate) use self::stored_identity::identity;
