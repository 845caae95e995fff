//! The calls between the members of a group.

mod backup;
mod primary;

pub(super) use self::backup::GroupServer;
pub(crate) use self::primary::dial;
