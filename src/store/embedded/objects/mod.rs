//! Objects as rows: their encoding, and how they are read, listed, indexed, changed and swept.

pub(crate) mod ages;
mod cell_rows;
pub(crate) mod change;
pub(crate) mod copy;
pub(super) mod floors;
pub(crate) mod header;
pub(crate) mod index;
pub(crate) mod listing;
mod packed;
mod packed_v4;
pub(crate) mod read;
mod scan;
pub(crate) mod sweep;
pub(crate) mod tombstones;
