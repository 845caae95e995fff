//! Whole objects as JSON Lines (`docs/export.md`).

mod read;
mod weight;
mod write;

pub(crate) use self::read::{LINE_BYTES_MAX, parse};
pub(crate) use self::weight::Weight;
pub(crate) use self::write::{LINE_START, ValueLines, write_plain};
