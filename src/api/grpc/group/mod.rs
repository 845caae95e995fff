//! The calls between the members of a group.

mod primary;
mod replica;

pub(crate) use self::primary::dial;
pub(super) use self::replica::GroupServer;
